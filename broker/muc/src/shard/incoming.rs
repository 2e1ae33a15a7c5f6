//! Incoming dispatches: the log of the rooms' deliveries to the clients of this shard, in the order of arrival.
//!
//! A dispatch is a row from the batch that notes it until a while after it was delivered. Each of its steps has a
//! stamp, which is the origin of that step's deliveries. The rows of listeners change when the dispatch's row goes:
//! they are the checkpoint from which a new leader [replays](super::replay) the log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::RoomTask;
use crate::RoomService;
use heronry_broker_engine::actors::node_actor::SliceAnswer;
use heronry_broker_engine::actors::session_actor::{Content, Page, PageRequest, Source};
use heronry_broker_engine::actors::{Entity, Request};
use heronry_broker_engine::engine::{Event, Io, Output, Transaction};
use heronry_broker_engine::link::rooms::Dispatch;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Write};
use heronry_xmpp::jid::BareJid;

/// How long a dispatch is kept after its delivery. A link that has lost a delivery has begun another round of the term
/// by then.
const KEEP: Duration = Duration::from_secs(10);

/// Waiting dispatches that are in memory. The others are read when delivery reaches them.
const LOADED: usize = 32;

/// Waiting dispatches beyond which other shards are to keep their durable effects.
pub(super) const WAITING_MAX: usize = 4096;

/// Deliveries after which the shard does other work.
const DELIVERIES_PER_SLICE: usize = 2048;

/// Bytes of the batch that retires dispatches in one slice.
const RETIRED_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct Incoming {
    /// The stamp of each dispatch that is not delivered, with the dispatch if it is in memory. Its steps have the
    /// stamps after it.
    pub(super) waiting: VecDeque<(u64, Option<Arc<Dispatch>>)>,
    /// Dispatches up to this stamp are committed.
    committed: u64,
    /// The step of the first dispatch that is next, and the key of the listener at which it continues.
    position: (usize, Key),
    /// Deliveries since the shard last did something else.
    pub(super) deliveries: usize,
    /// Whether delivery waits for the answer of an actor.
    pub(super) is_paused: bool,
    /// The answer of a room's actor for that position.
    pub(super) slice: Option<SliceAnswer>,
    /// The writes that make delivered steps permanent, and when each was delivered.
    pub(super) checkpoint: VecDeque<(Duration, Write)>,
}

impl RoomService<'_> {
    /// A dispatch arrives, as part of the transaction that notes the durable effect.
    pub(crate) fn dispatch_arrives(&mut self, transaction: &mut Transaction, dispatch: Arc<Dispatch>, io: &Io<'_>) {
        let stamp = self.engine.stamp(io).0;
        self.engine.advance_clock(stamp + dispatch.steps.len() as u64);
        transaction.put(self.incoming_key(stamp), &*dispatch);
        transaction.cause(RoomTask::Deliver(stamp));
        let waiting = &mut self.rooms.incoming.waiting;
        waiting.push_back((stamp, (waiting.len() < LOADED).then_some(dispatch)));
    }

    /// Delivers the committed dispatches, until it has to pause. It is only called as an effect, so it never runs
    /// within itself.
    pub(super) fn deliver_dispatches(&mut self, committed: u64, io: &mut Io<'_>) {
        self.rooms.incoming.committed = self.rooms.incoming.committed.max(committed);
        while !self.rooms.incoming.is_paused
            && let Some((stamp, dispatch)) = self.rooms.incoming.waiting.front().cloned()
            && stamp <= self.rooms.incoming.committed
        {
            if !dispatch.is_some_and(|dispatch| self.deliver_dispatch(stamp, &dispatch, io)) {
                return self.pause_delivery(stamp, io);
            }
            let retirement = Write::Delete(self.incoming_key(stamp));
            let incoming = &mut self.rooms.incoming;
            incoming.waiting.pop_front();
            incoming.position = Default::default();
            incoming.checkpoint.push_back((io.elapsed, retirement));
            if !self.rooms.replay.passed(stamp) {
                io.out.push(Output::Count(Event::RoomDelivered(Duration::from_micros(
                    io.now.0.saturating_sub(stamp),
                ))));
            }
        }
    }

    /// Returns whether it has come to the end.
    fn deliver_dispatch(&mut self, stamp: u64, dispatch: &Dispatch, io: &mut Io<'_>) -> bool {
        let Ok(room) = BareJid::parse(&dispatch.room) else {
            tracing::error!(stamp, "a dispatch of a room cannot be read");
            return true;
        };
        // Listeners that cannot be read miss the dispatch, which would otherwise hold up all rooms.
        if !self.read_room(&dispatch.room, io).unwrap_or(true) {
            return false;
        }
        while let Some(step) = dispatch.steps.get(self.rooms.incoming.position.0) {
            if self.rooms.incoming.is_paused || self.rooms.incoming.deliveries >= DELIVERIES_PER_SLICE {
                return false;
            }
            let (index, from) = std::mem::take(&mut self.rooms.incoming.position);
            let rest = self.deliver_step(&room, stamp + 1 + index as u64, step, from, io);
            self.rooms.incoming.position = (index + usize::from(rest.is_none()), rest.unwrap_or_default());
        }
        true
    }

    /// Has the next dispatches read beside the shard's thread, so that the shard does other work meanwhile. That is
    /// needless if a room's actor has been asked.
    fn pause_delivery(&mut self, next: u64, io: &mut Io<'_>) {
        if std::mem::replace(&mut self.rooms.incoming.is_paused, true) {
            return;
        }
        let request = PageRequest {
            source: Source::Dispatches,
            prefix: shard_key(Table::RoomIncoming, self.engine.own_slot(), &[]),
            from: self.incoming_key(next),
            limit: LOADED,
            room: LOADED,
            window: usize::MAX,
        };
        self.engine.actors().ask(Entity::Dispatches, Request::Page(request), io);
    }

    /// Answers the read of [`Self::pause_delivery`].
    pub(super) fn dispatches_read(&mut self, page: Page) {
        if page.entries.is_empty() {
            // The next tick tries again.
            self.rooms.incoming.is_paused = false;
            return;
        }
        for ((_, dispatch), entry) in self.rooms.incoming.waiting.iter_mut().zip(page.entries) {
            dispatch.get_or_insert_with(|| match entry.content {
                Some(Content::Dispatch(dispatch)) => dispatch,
                _ => Arc::default(),
            });
        }
        self.resume_delivery();
    }

    /// Takes the slice of a broadcast that a room's actor has cut.
    pub(super) fn slice_arrives(&mut self, answer: SliceAnswer) {
        self.rooms.incoming.slice = Some(answer);
        self.resume_delivery();
    }

    pub(super) fn resume_delivery(&mut self) {
        (self.rooms.incoming.is_paused, self.rooms.incoming.deliveries) = (false, 0);
        self.engine.defer(RoomTask::Deliver(0));
    }

    /// Moves the checkpoint past the deliveries that no client can have missed any more. Returns whether there may be
    /// more.
    pub(super) fn retire_incoming(&mut self, transaction: &mut Transaction, io: &Io<'_>) -> bool {
        let (mut rows, mut bytes) = (0, 0);
        let is_safe =
            |(since, _): &mut (Duration, Write)| self.engine.is_alone() || io.elapsed.saturating_sub(*since) > KEEP;
        while rows < super::RETIRED && bytes < RETIRED_BYTES {
            let Some((_, write)) = self.rooms.incoming.checkpoint.pop_front_if(is_safe) else {
                return false;
            };
            (rows, bytes) = (rows + 1, bytes + write.size());
            transaction.writes.push(write);
        }
        true
    }

    pub(super) fn tick_incoming(&mut self) {
        self.rooms.incoming.deliveries = 0;
        if !self.rooms.incoming.waiting.is_empty() {
            // A read may have failed.
            self.engine.defer(RoomTask::Deliver(0));
        }
    }

    fn incoming_key(&self, stamp: u64) -> Key {
        shard_key(Table::RoomIncoming, self.engine.own_slot(), &stamp.to_be_bytes())
    }
}
