//! Incoming dispatches: the log of the rooms' deliveries to the clients of this shard, in the order of arrival.
//!
//! A dispatch is a row from the batch that notes it until a while after it was delivered. Each of its steps has a
//! stamp, which is the origin of that step's deliveries. The rows of listeners change when the dispatch's row goes:
//! they are the checkpoint from which a new leader [replays](super::replay) the log.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use prost::Message;

use super::RoomTask;
use crate::engine::{Event, Io, Output, Read, Reader, Transaction};
use crate::link::rooms::Dispatch;
use crate::muc::RoomService;
use crate::tables::{Table, shard_key};
use heronry_rows::{Key, Value, Write};
use heronry_xmpp::jid::{BareJid, Jid};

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
    /// The step of the first dispatch that is next, and the last listener that has had it.
    position: (usize, Option<Jid>),
    /// Deliveries since the shard last did something else.
    pub(super) deliveries: usize,
    /// The ticket of the read after which delivery continues.
    paused: Option<u64>,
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
        while self.rooms.incoming.paused.is_none()
            && let Some((stamp, dispatch)) = self.rooms.incoming.waiting.front().cloned()
            && stamp <= self.rooms.incoming.committed
        {
            if !dispatch.is_some_and(|dispatch| self.deliver_dispatch(stamp, &dispatch, io)) {
                return self.pause_delivery(stamp, io);
            }
            let retirement = Write::Delete(self.incoming_key(stamp));
            let incoming = &mut self.rooms.incoming;
            incoming.waiting.pop_front();
            incoming.position = (0, None);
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
        while let Some(step) = dispatch.steps.get(self.rooms.incoming.position.0) {
            if self.rooms.incoming.deliveries >= DELIVERIES_PER_SLICE {
                return false;
            }
            let (index, after) = std::mem::take(&mut self.rooms.incoming.position);
            let rest = self.deliver_step(&room, stamp + 1 + index as u64, step, after, io);
            self.rooms.incoming.position = (index + usize::from(rest.is_none()), rest);
        }
        true
    }

    /// Has the next dispatches read beside the shard's thread, so that the shard does other work meanwhile.
    fn pause_delivery(&mut self, next: u64, io: &mut Io<'_>) {
        let ticket = self.engine.stamp(io).0;
        self.rooms.incoming.paused = Some(ticket);
        io.out.push(Output::Read(Read {
            reader: Reader::Rooms,
            ticket,
            prefix: shard_key(Table::RoomIncoming, self.engine.id().0, &[]),
            from: self.incoming_key(next),
            limit: LOADED,
        }));
    }

    /// Answers the read of [`Self::pause_delivery`].
    pub(crate) fn dispatches_read(&mut self, ticket: u64, rows: Vec<(Key, Value)>) {
        let incoming = &mut self.rooms.incoming;
        if incoming.paused.take_if(|awaited| *awaited == ticket).is_none() || rows.is_empty() {
            return;
        }
        incoming.deliveries = 0;
        for ((_, dispatch), (_, row)) in incoming.waiting.iter_mut().zip(rows) {
            dispatch.get_or_insert_with(|| Arc::new(Dispatch::decode(row).unwrap_or_default()));
        }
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
        shard_key(Table::RoomIncoming, self.engine.id().0, &stamp.to_be_bytes())
    }
}
