//! Effects that wait in their inbox: an MQTT message that is delivered in slices, and all later effects of its shard.
//!
//! The service keeps them and says when each has its turn. None is acknowledged before it is carried out, so the
//! sender's window bounds them, and a next leader gets them again.

use super::super::{Effect, Io, Transaction};
use super::LastRow;
use crate::engine::{Engine, Hooks, Router};
use crate::link::{Durable, ShardId};

/// What a service says about the first postponed effect of a shard.
#[derive(Debug)]
pub enum Progress {
    /// It may be carried out now, in one step.
    Due(Durable),
    /// Rows follow, of its next slice or of a subscription, which must not overtake earlier effects that have none.
    NeedsRows,
    /// All its slices are delivered without a row, to these clients.
    Delivered(Vec<Box<str>>),
    /// Its last slice is committed, with its note.
    Noted,
}

impl Progress {
    /// The effect that tells the inbox for that shard.
    pub fn of(self, from: ShardId) -> Effect {
        Effect::Postponed(from, Box::new(self))
    }
}

impl Engine {
    /// Notes the first postponed effect of a shard as done, in the transaction of its last slice.
    pub fn note_postponed(&mut self, transaction: &mut Transaction, (from, number): (ShardId, u64)) {
        self.peers.entry(from).inbox.unnoted = None;
        transaction.put(self.inbox_last_key(from), &LastRow { number });
        transaction.cause(Progress::Noted.of(from));
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes what a service says about the first postponed effect of a shard.
    pub(in super::super) fn postponed_proceeds(&mut self, from: ShardId, progress: Progress, io: &mut Io<'_>) {
        let inbox = &mut self.engine.peers.entry(from).inbox;
        let is_over = !matches!(progress, Progress::NeedsRows);
        match (inbox.postponed.pop_front_if(|_| is_over), progress) {
            (Some(number), Progress::Due(effect)) => self.do_next((from, number), effect, true, io),
            (Some(number), Progress::Delivered(clients)) => self.await_clients(from, number, clients, io),
            (_, Progress::Noted) => inbox.confirmed_early = 0,
            _ => self.commit_unconfirmed(from, io),
        }
        self.done_up_to_unconfirmed(from, io);
    }
}
