//! Backlog of a shard: the work that it has yet to pass on. A backup waits for it (`docs/decisions/0008-backup.md`).
//!
//! Shards are read at different moments, so a message between two of them may be in both or in neither. One that has
//! come to rest in its recipient's shard is read once. A backup therefore asks all shards for their lanes, waits until
//! each lane has passed what was in it, and does so [`HOPS_MAX`] times. Then it has the messages committed that are
//! only in the memory of sessions.

use crate::engine::account::stored::is_storable;
use crate::engine::session::{Item, QueueRow, queue_key};
use crate::engine::{AllAwake, Hooks, Io, Router, Transaction};
use crate::link::ShardId;
use crate::link::pubsub::notice::DEPTH_MAX;

/// Lanes that a message passes at most. A publish with QoS 2 that is stored for an XMPP subscriber passes three, and
/// each collection above its node adds one; the rest is for aggregators, chained nodes and errors.
pub const HOPS_MAX: usize = DEPTH_MAX as usize + 8;

/// The most sessions that one step examines.
const SESSIONS: u32 = 2048;

/// Bytes of rows after which a step ends. A session adds no more than its credit.
const KEPT_BYTES: usize = 256 << 10;

/// A sequence of work that is done in order: an outbox, notifications, or dispatches of rooms. Its numbers grow across
/// terms.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Lane {
    /// Everything up to this number is done, and its outbox does not repeat it.
    #[prost(uint64, tag = "1")]
    pub done: u64,
    /// Nothing has a higher number.
    #[prost(uint64, tag = "2")]
    pub last: u64,
}

impl Lane {
    /// Whether a shard's lanes have finished all the work that they held `earlier`.
    pub fn have_passed(lanes: &[Self], earlier: &[Self]) -> bool {
        lanes.iter().zip(earlier).all(|(now, then)| now.done >= then.last)
    }
}

impl<H: Hooks> Router<'_, H> {
    pub(crate) fn backlog(&mut self, io: &mut Io<'_>) -> Vec<Lane> {
        self.engine.forget_done_effects(io);
        let last = self.engine.stamp(io).0;
        let logs = self.hooks.logs(self.engine).map(|log| Lane {
            done: log.oldest.map_or(last, |stamp| stamp.saturating_sub(1)),
            last,
        });
        let outboxes = (0..self.engine.config.map.shards()).map(|to| self.engine.outbox_lane(ShardId(to), io));
        logs.chain(outboxes).collect()
    }

    /// Writes rows for the messages that are in flight to devices and would be stored if their session ended. Returns
    /// the number of the session with which the next step begins.
    pub(crate) fn keep_unconfirmed(&mut self, all: AllAwake, from: u32, io: &mut Io<'_>) -> Option<u32> {
        let (mut number, mut bytes) = (from, 0);
        while number - from < SESSIONS && bytes < KEPT_BYTES && self.engine.sessions.is_beyond(number) {
            let id = self
                .engine
                .sessions
                .numbered(all, number..number + 1)
                .next()
                .map(|found| found.id);
            number += 1;
            let index = id.and_then(|id| self.engine.sessions.find(id));
            let Some(session) = index.and_then(|index| self.engine.sessions.get_mut(index)) else {
                continue;
            };
            let (full, counted) = (&session.full, session.managed.is_some());
            let mut transaction = Transaction::of(&full.bare());
            for queued in session.outbound.without_rows() {
                if full.local().is_some() && is_storable(&queued.delivery.stanza) {
                    let key = queue_key(full, session.id, queued.delivery.seq);
                    transaction.put(key.clone(), &QueueRow::new(&Item::of(&queued.delivery, full), counted));
                    queued.row = Some(key);
                    bytes += queued.delivery.stanza.size();
                }
            }
            if !transaction.writes.is_empty() {
                self.finish(transaction, io);
            }
        }
        self.engine.sessions.is_beyond(number).then_some(number)
    }
}
