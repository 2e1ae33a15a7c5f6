//! What a connection knows of the leader of its shard.
//!
//! A [listed](crate::edge::connections::Connections::list) connection is told of each change in its turn. Any other catches
//! up when it is listed again: when it has something to say, or is sent something.

use std::cell::Cell;
use std::time::Duration;

use heronry_broker::{
    edge::{Activity, Shards},
    link::{ShardId, Term},
};

use super::{Scratch, Task};
use crate::edge::{
    attaching::Attaching,
    mailbox::ConnectionMailbox,
    registry::{ConnectionRegistry, ShardLeadership, SlotLeadership},
};

/// The shards as one connection knows them: of its own shard, what it has been told in its turn.
pub(super) struct View<'a> {
    pub(super) registry: &'a ConnectionRegistry,
    pub(super) mailbox: &'a ConnectionMailbox,
    pub(super) leadership: &'a Cell<Option<SlotLeadership>>,
    pub(super) is_listed: &'a Cell<bool>,
}

impl View<'_> {
    /// Lists the connection in that slot. If it has missed a change, it has no leader until it has caught up.
    fn list(&self, slot: u16) -> SlotLeadership {
        let told = match self.leadership.get().filter(|told| told.slot == slot) {
            Some(mut told) => {
                let now = self.registry.list(self.mailbox, slot, Some(told));
                told.known.leads &= now == told;
                told
            }
            None => self.registry.enter_slot(self.mailbox, slot),
        };
        self.is_listed.set(true);
        self.leadership.set(Some(told));
        told
    }
}

impl Shards for View<'_> {
    fn leading(&self, slot: u16) -> Option<(ShardId, Term)> {
        let SlotLeadership { shard, known, .. } = match self.leadership.get() {
            Some(told) if told.slot == slot && self.is_listed.get() => told,
            _ => self.list(slot),
        };
        known.leads.then_some((shard, known.term))
    }

    fn is_elsewhere(&self, slot: u16) -> bool {
        let leadership = self.leadership.get();
        leadership.is_some_and(|it| it.slot == slot && it.known.elsewhere)
    }

    fn has_peers(&self) -> bool {
        self.registry.has_peers()
    }

    fn progressed_at(&self, slot: u16) -> Option<Duration> {
        let leadership = self.leadership.get().filter(|it| it.slot == slot)?;
        self.registry.progressed_at(Some(leadership.shard))
    }

    fn any_progressed_at(&self) -> Option<Duration> {
        self.registry.progressed_at(None)
    }
}

impl Task {
    /// A connection that waits for `Leading` stays listed, to hear it.
    pub(super) fn activity(&self) -> Activity {
        match self.leadership.get() {
            Some(told) if told.known.leads => self.connection.activity(),
            _ => Activity::Busy,
        }
    }

    /// Takes a `Lead`, unless the connection has caught up with it or gone on to another shard.
    pub(super) fn lead(&mut self, call: &Attaching) {
        let (shard, known) = (call.shard(), call.known());
        let is_news = |told: &SlotLeadership| call.slots().contains(&told.slot) && told.known.epoch < known.epoch;
        if let Some(told) = self.leadership.get().filter(is_news) {
            self.leadership.set(Some(SlotLeadership { shard, known, ..told }));
            call.add(self.connection.attach(call.slots()));
        }
    }

    /// Repeats what is unanswered if the shard leads in that epoch. A later one says so itself.
    pub(super) fn leading(&mut self, epoch: u32, scratch: &mut Scratch) {
        let Some(told) = self.leadership.get() else { return };
        let now = self.edge.registry.leadership_of(told.slot);
        if (told.known.epoch, now.known.epoch) == (epoch, epoch) && now.known.leads && now != told {
            self.leadership.set(Some(now));
            let slots = now.slot..now.slot + 1;
            self.step(scratch, |connection, io| connection.leading(&slots, io));
        }
    }

    /// Takes what is known of a shard, in place of the messages that the connection has missed.
    pub(super) fn catch_up(&mut self, shard: ShardId, known: ShardLeadership, scratch: &mut Scratch) {
        let Some(mut told) = self
            .leadership
            .get()
            .filter(|told| (told.shard, told.known) != (shard, known))
        else {
            return;
        };
        let now = self.edge.registry.leadership_of(told.slot);
        if told.known.epoch < known.epoch && (shard == told.shard || shard == now.shard) {
            let attach = self.connection.attach_late(&(told.slot..told.slot + 1));
            self.edge.registry.add_attachment(shard, known.epoch, attach);
            (told.shard, told.known) = (shard, known);
            told.known.leads = false;
        }
        told.known.leads &= now == told;
        self.leadership.set(Some(told));
        self.leading(known.epoch, scratch);
    }

    /// Takes a pull or a roll call. The connection has caught up before, since it is listed.
    pub(super) fn called(&mut self, call: &Attaching, scratch: &mut Scratch) {
        let conn = self.mailbox.conn();
        if call.is_pull() {
            self.step(scratch, |connection, io| {
                if connection.pulled(call.slots(), io) {
                    call.is_here(conn);
                }
            });
        }
        self.submit(scratch);
    }
}
