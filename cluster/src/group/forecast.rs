//! Forecasts: the rows that a follower would lead with. An elected replica commits its whole log, so it knows them while
//! it still waits for the lease of a silent leader to end (docs/decisions/0059-waking.md).

use heronry_storage::Batch;
use openraft::EntryPayload;

use super::{
    Group,
    convert::Applied,
    cut, decode,
    type_config::{Entry, LogId},
};
use crate::PeerId;

/// Bytes of unapplied entries beyond which there is no forecast.
const BYTES_MAX: usize = 4 << 20;

/// The part of a log that a forecast rests on.
#[derive(Clone, Copy, Debug)]
pub struct Forecast {
    applied: LogId,
    last: LogId,
}

impl Group {
    /// Waits until the leader has missed some pings, and this replica would be the first to stand for election. For one waiter,
    /// who is woken again and again until the promise to that leader has run out.
    pub async fn leader_falls_silent(&self) {
        self.0.state.leader_is_silent.notified().await;
    }

    /// Takes the processes that are silent now.
    pub(crate) fn note_silent(&self, peers: &[PeerId]) {
        let leader = self.0.state.guard.supported();
        if leader.is_some_and(|leader| peers.contains(&leader)) && self.rank() == Some(0) {
            self.0.state.leader_is_silent.notify_one();
        }
    }

    /// The batches that an election of this replica would still apply. `None` if they are many, end in a cut, or cannot
    /// be read.
    pub fn forecast(&self) -> Option<(Forecast, Vec<Batch>)> {
        let mut state = Applied::from_bytes(self.0.store.applied(self.0.shard).ok()??).ok()?;
        let (applied, mut batches) = (state.log_id?, Vec::new());
        let entries = self.entries_after(applied).filter(|all| !all.iter().any(cut::is_cut))?;
        let last = entries.last().map_or(applied, |entry| entry.log_id);
        for entry in entries {
            if let EntryPayload::Normal(normal) = entry.payload {
                let (more, link) = decode(normal.0).ok()?;
                if state.chain.goes_on(*entry.log_id.leader_id, link) {
                    batches.extend(more);
                }
            }
        }
        Some((Forecast { applied, last }, batches))
    }

    /// Whether the log still leads to the rows of a forecast: it has lost no entry, and has got none with batches.
    pub fn confirms(&self, Forecast { applied, last }: Forecast) -> bool {
        self.entries_after(applied).is_some_and(|entries| {
            let (known, new) = entries.split_at(entries.partition_point(|entry| entry.log_id.index <= last.index));
            known.last().map_or(applied, |entry| entry.log_id) == last
                && !new.iter().any(|entry| matches!(entry.payload, EntryPayload::Normal(_)))
        })
    }

    /// The rest of the log; `None` if that is long, or a snapshot has replaced some of it.
    fn entries_after(&self, applied: LogId) -> Option<Vec<Entry>> {
        let (first, end) = (applied.index + 1, self.0.log.last()?.index + 1);
        let entries = self.0.log.read(first, end, BYTES_MAX).ok()?;
        (first + entries.len() as u64 == end).then_some(entries)
    }
}
