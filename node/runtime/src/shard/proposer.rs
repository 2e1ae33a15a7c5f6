//! Proposer. From batches to entries: whatever is pending is proposed as one entry, a few entries at a time
//! (docs/reference/design.md §7).

use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use heronry_broker::{
    link::{ShardId, Term},
    shard::BatchNo,
    split::Cut,
};
use heronry_cluster::{Group, ProposeError, Round, Term as RaftTerm};
use heronry_rows::{Batch, Write};
use tokio::time::Instant;

use super::{
    ShardLimits,
    inbox::{Control, Inboxes},
    metrics,
};

/// How long batches wait for others to share their entry, at most.
const LINGER: Duration = Duration::from_millis(20);

/// Bytes of batches that are worth an entry while another is in flight. An entry costs about as much CPU as a publish.
const PIPELINE_BYTES: usize = 32 << 10;

/// The batches of one shard on their way to its group.
pub(super) struct Proposer {
    shard: ShardId,
    group: Group,
    inboxes: Arc<Inboxes>,
    limits: ShardLimits,
    term: Term,
    /// Evaluated and not proposed yet.
    waiting: VecDeque<(BatchNo, Batch)>,
    waiting_bytes: usize,
    /// An entry that the group had no room for.
    refused: Option<(BatchNo, Vec<Batch>)>,
    /// The last entry of the round, which waits until all others have ended.
    cut: Option<Box<Cut>>,
    /// Entries proposed and not ended.
    in_flight: usize,
    /// Of those of former terms and rounds that have not ended: which, and how many.
    former: Vec<(Term, usize)>,
    /// One of them could not be committed: the others are waited for, and nothing more is proposed in this term.
    failed: bool,
    /// A timer runs that ends with [`Control::Lingered`].
    lingers: bool,
    /// When the batches that linger now will have done so long enough. The timer may be that of earlier ones.
    due: Option<Instant>,
    /// Batches up to this one have lingered long enough.
    overdue: BatchNo,
}

impl Proposer {
    pub(super) fn new(shard: ShardId, group: Group, inboxes: Arc<Inboxes>, limits: ShardLimits) -> Self {
        Self {
            shard,
            group,
            inboxes,
            limits,
            term: Term::default(),
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            refused: None,
            cut: None,
            in_flight: 0,
            former: Vec::new(),
            failed: false,
            lingers: false,
            due: None,
            overdue: BatchNo(0),
        }
    }

    /// Forgets what waits; what is proposed from now on is of this term.
    pub(super) fn begin(&mut self, term: Term) {
        if self.in_flight > 0 {
            self.former.push((self.term, self.in_flight));
        }
        self.term = term;
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.refused = None;
        self.cut = None;
        self.in_flight = 0;
        self.failed = false;
        self.overdue = BatchNo(0);
    }

    /// The term of what it proposes.
    pub(super) fn term(&self) -> Term {
        self.term
    }

    /// Takes a batch; [`Self::propose`] sends it.
    pub(super) fn push(&mut self, no: BatchNo, batch: Batch) {
        if !self.failed {
            self.waiting_bytes += batch.size();
            self.waiting.push_back((no, batch));
        }
    }

    /// Whether more may be evaluated that writes.
    pub(super) fn has_room(&self) -> bool {
        !self.failed && self.refused.is_none() && self.waiting_bytes < self.limits.unproposed_bytes_max
    }

    /// Proposes what is pending, as far as entries may be in flight. Somebody waits for the batches up to `urgent`.
    pub(super) fn propose(&mut self, urgent: BatchNo) {
        while !self.failed && self.in_flight < self.limits.entries_in_flight_max {
            if self.should_linger(urgent) {
                return self.linger();
            }
            self.due = None;
            let Some((no, batches)) = self.refused.take().or_else(|| self.next_entry()) else {
                return self.propose_cut();
            };
            let count = batches.len();
            match self.group.try_propose(self.round(), batches) {
                Ok(proposal) => {
                    metrics::proposed(count);
                    self.in_flight += 1;
                    self.watch(no, count, proposal);
                }
                Err(refused) if refused.error == ProposeError::Busy => {
                    metrics::proposals_held();
                    self.refused = Some((no, refused.batches));
                    return;
                }
                Err(refused) => {
                    tracing::warn!(shard = self.shard.0, error = %refused.error, "a proposal was refused");
                    self.fail();
                }
            }
        }
    }

    /// Takes a cut; [`Self::propose`] sends it after all batches. The round ends with it, as after a failure.
    pub(super) fn cut(&mut self, cut: Box<Cut>) {
        self.cut = Some(cut);
    }

    fn propose_cut(&mut self) {
        let Some(cut) = self.cut.take_if(|_| self.in_flight == 0) else {
            return;
        };
        let Cut { batch, successors } = *cut;
        match self.group.try_cut(self.round(), batch, successors) {
            Ok(proposal) => {
                self.in_flight += 1;
                self.watch(BatchNo(0), 0, proposal);
            }
            Err(refused) => tracing::warn!(shard = self.shard.0, error = %refused.error, "a cut was refused"),
        }
        self.fail();
    }

    fn round(&self) -> Round {
        Round {
            term: RaftTerm(self.term.term),
            round: self.term.round,
        }
    }

    /// Group commit: a few batches wait for the entry in flight, and those that nobody waits for wait for one that is
    /// urgent.
    fn should_linger(&self, urgent: BatchNo) -> bool {
        let Some(&(first, _)) = self.waiting.front() else {
            return false;
        };
        let is_pressing = self.refused.is_some() || first <= self.overdue || self.waiting_bytes >= PIPELINE_BYTES;
        !is_pressing && (first > urgent || self.in_flight > 0)
    }

    fn linger(&mut self) {
        let due = *self.due.get_or_insert_with(|| Instant::now() + LINGER);
        if std::mem::replace(&mut self.lingers, true) {
            return;
        }
        let (inboxes, shard) = (Arc::clone(&self.inboxes), self.shard);
        tokio::spawn(async move {
            tokio::time::sleep_until(due).await;
            if let Some(inbox) = inboxes.of(shard) {
                inbox.control(Control::Lingered);
            }
        });
    }

    /// The timer has ended. [`Self::propose`] sends what is due, or starts it again.
    pub(super) fn lingered(&mut self) {
        self.lingers = false;
        if self.due.is_some_and(|due| due <= Instant::now()) {
            self.overdue = self.waiting.back().map_or(self.overdue, |(no, _)| *no);
        }
    }

    /// What is pending, up to the size of an entry; at least one batch.
    fn next_entry(&mut self) -> Option<(BatchNo, Vec<Batch>)> {
        let mut entry = Vec::new();
        let (mut bytes, mut last) = (0, None);
        while let Some((no, batch)) = self
            .waiting
            .pop_front_if(|(_, batch)| entry.is_empty() || bytes + batch.size() <= self.limits.entry_bytes_target)
        {
            bytes += batch.size();
            last = Some(no);
            entry.push(batch);
        }
        self.waiting_bytes -= bytes;
        drop_overwritten(&mut entry);
        Some((last?, entry))
    }

    fn watch(&self, no: BatchNo, batches: usize, proposal: heronry_cluster::Proposal) {
        let (inboxes, shard, term) = (Arc::clone(&self.inboxes), self.shard, self.term);
        tokio::spawn(async move {
            let result = proposal.await.map(drop);
            if let Some(inbox) = inboxes.of(shard) {
                inbox.control(Control::Proposed {
                    term,
                    no,
                    batches,
                    result,
                });
            }
        });
    }

    /// Whether entries that were proposed to Raft in that term, and not in this round, have not ended.
    pub(super) fn is_awaiting(&self, term: u64) -> bool {
        self.former.iter().any(|(former, _)| former.term == term)
    }

    /// A proposal of that term has ended.
    pub(super) fn ended(&mut self, term: Term, result: &Result<(), ProposeError>) {
        if term != self.term {
            if let Some((_, left)) = self.former.iter_mut().find(|(former, _)| *former == term) {
                *left -= 1;
            }
            return self.former.retain(|(_, left)| *left > 0);
        }
        self.in_flight = self.in_flight.saturating_sub(1);
        if let Err(error) = result {
            tracing::warn!(shard = self.shard.0, %error, "a proposal was lost");
            self.fail();
        }
    }

    /// What is evaluated in this term is void: as if a proposal had failed.
    pub(super) fn give_up(&mut self) {
        self.fail();
    }

    fn fail(&mut self) {
        self.failed = true;
        self.waiting.clear();
        self.waiting_bytes = 0;
        self.refused = None;
    }

    /// Whether a proposal has failed and what became of all others is known.
    pub(super) fn has_failed(&self) -> bool {
        self.failed && self.in_flight == 0
    }
}

/// Leaves out writes of a row that the same entry writes again. An entry is applied as a whole, so nobody could read
/// them. A publisher with many stanzas in flight rewrites its node's state and its note of executed frames with each.
fn drop_overwritten(entry: &mut [Batch]) {
    if entry.len() < 2 {
        return;
    }
    let mut later = HashSet::with_capacity(entry.iter().map(|batch| batch.writes.len()).sum());
    let newest_first = entry.iter().flat_map(|batch| &batch.writes).rev();
    let mut keep: Vec<bool> = newest_first
        .map(|write| matches!(write, Write::DeleteRange(..)) || later.insert(&write.key()[..]))
        .collect();
    for batch in entry {
        batch.writes.retain(|_| keep.pop().unwrap_or(true));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use heronry_rows::{Key, Value};
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn batch() -> impl Strategy<Value = Batch> {
        let byte = |byte: u8| Key::from(vec![byte]);
        let write = (0..3, 0..6_u8, 1..4_u8).prop_map(move |(kind, key, other)| match kind {
            0 => Write::Put(byte(key), byte(other)),
            1 => Write::Delete(byte(key)),
            _ => Write::DeleteRange(byte(key), byte(key + other)),
        });
        vec(write, 0..5).prop_map(|writes| Batch {
            writes,
            ..Batch::default()
        })
    }

    fn applied(entry: &[Batch]) -> BTreeMap<Key, Value> {
        let mut rows = (0..6).map(|key| (Key::from(vec![key]), Value::new())).collect();
        entry
            .iter()
            .flat_map(|batch| batch.writes.clone())
            .for_each(|write| write.apply_to(&mut rows));
        rows
    }

    proptest! {
        #[test]
        fn an_entry_writes_each_row_once_with_the_same_result(mut entry in vec(batch(), 2..6)) {
            let expected = applied(&entry);
            drop_overwritten(&mut entry);
            prop_assert_eq!(applied(&entry), expected);
            let mut keys = HashSet::new();
            for write in entry.iter().flat_map(|batch| &batch.writes) {
                prop_assert!(matches!(write, Write::DeleteRange(..)) || keys.insert(write.key().to_vec()));
            }
        }
    }
}
