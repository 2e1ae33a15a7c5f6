//! Messages with QoS 1 that a client sends again on its next connection (§4.4). One that a stream has recorded is
//! acknowledged and not published again (`docs/promises/once-and-in-order.md`).
//!
//! The [`Tail`] of the stream's part knows. It is read when the first such message comes, and then serves all clients.
//! The frames of a connection wait meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::FrameRef;
use crate::rows::session_key;
use crate::{MqttService, Task};
use heronry_broker_engine::engine::scans::Errand;
use heronry_broker_engine::engine::streams::{Inheritance, Lack, PartId, Resent, Slice, Tail};
use heronry_broker_engine::engine::{Effect, Event, Io, Output};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt as link;
use heronry_broker_engine::link::mqtt::SECOND;
use heronry_broker_engine::link::mqtt::peer::PeerBody;
use heronry_broker_engine::policy::Subject;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_mqtt::Reason;
use heronry_rows::{Rows, RowsError};

/// Messages in all tails of a shard. Full: the tails that nothing waits for are dropped. If that makes no room, a
/// message whose tail would have to grow counts as new.
const MESSAGES_MAX: usize = 4 << 20;

/// What a tail counts besides its messages. It covers a slice that is being read, and bounds the number of scans.
const TAIL_OVERHEAD: usize = 2048;

/// A tail is dropped when no message has asked it for so long.
const UNUSED_MAX: Duration = Duration::from_secs(30);

/// Seconds after its beginning in which a connection has sent its messages again.
const RESENDING_MAX: u64 = 300;

/// Connections that go on in one step.
const RELEASED: usize = 16;

/// How long a tail waits for an ancestor's slice before it asks again.
const ASK_AGAIN: Duration = Duration::from_millis(250);

/// A leader's state of messages that are sent again. It is empty a while after the last one.
#[derive(Debug, Default)]
pub(super) struct Resending {
    tails: BTreeMap<PartId, Asked>,
    /// The connections that have sent a new message. Clients resend in order (§4.6), so all that follows is new, too.
    renewed: BTreeSet<u64>,
}

/// A tail and what waits for it.
#[derive(Debug)]
struct Asked {
    tail: Tail,
    /// At most one for each connection. A slice is being read while there are any.
    waiting: VecDeque<(FrameRef, Resent)>,
    used: Duration,
    /// When an ancestor was first and last asked for that slice, if one has to read it.
    inheriting: Option<(Duration, Duration)>,
}

/// A slice that is read for a tail in another shard.
#[derive(Debug)]
struct Bequest {
    to: ShardId,
    question: Box<Inheritance>,
    slice: Slice,
}

/// Where a message with the DUP flag stands.
pub(super) enum Resend {
    /// It is to be published.
    New,
    /// It is published, and its record is committed.
    Recorded,
    /// The frames of its connection are held. It has to ask again when they go on.
    Waiting,
}

/// The reading of a slice of the tail of a part in this shard.
#[derive(Debug)]
struct TailReading(Slice);

impl Errand for TailReading {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        self.0.read(rows)
    }

    fn end(self: Box<Self>) -> Effect {
        Task::Tail(self.0.part(), Some(Box::new(self.0))).into()
    }
}

impl Errand for Bequest {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        self.slice.read(rows)
    }

    fn end(self: Box<Self>) -> Effect {
        let Self { to, question, slice } = *self;
        PeerBody::Tail(Box::new(question.with(slice))).to(to, 0)
    }
}

impl Resending {
    /// Applies [`MESSAGES_MAX`], and returns whether a tail may grow.
    fn make_room(&mut self) -> bool {
        if self.is_full() {
            self.tails.retain(|_, asked| !asked.waiting.is_empty());
        }
        !self.is_full()
    }

    fn is_full(&self) -> bool {
        let sizes = self.tails.values().map(|asked| asked.tail.messages() + TAIL_OVERHEAD);
        sizes.sum::<usize>() > MESSAGES_MAX
    }
}

impl MqttService<'_> {
    /// Finds out whether a message with QoS 1 and the DUP flag has been published on a former connection. On a lone
    /// node, which notes no frames, the same goes for one that its edge `repeat`s after the shard has started over.
    pub(super) fn recognize(
        &mut self,
        frame_ref: &FrameRef,
        repeat: bool,
        publish: &link::Publish,
        io: &mut Io<'_>,
    ) -> Resend {
        let Some((id, resent)) = self.question(frame_ref, repeat, publish, io) else {
            return Resend::New;
        };
        let Resending { tails, renewed } = &mut self.mqtt.sessions.resending;
        let Some(part) = self.engine.parts().get(id) else {
            return Resend::New;
        };
        let asked = tails.entry(id).or_insert_with(|| Asked {
            tail: Tail::of(part),
            waiting: VecDeque::new(),
            used: io.elapsed,
            inheriting: None,
        });
        asked.used = io.elapsed;
        let lack = match asked.tail.has(part, &resent) {
            Ok(true) => {
                io.out.push(Output::Count(Event::Stream("repeated", 1)));
                return Resend::Recorded;
            }
            Ok(false) => {
                renewed.insert(resent.connection);
                return Resend::New;
            }
            Err(lack) => lack,
        };
        let held = FrameRef {
            frame: 0,
            ..frame_ref.clone()
        };
        asked.waiting.push_back((held, resent));
        if asked.waiting.len() == 1 {
            self.read_tail(id, lack, io);
        }
        self.hold_frames(&frame_ref.client, 1);
        Resend::Waiting
    }

    /// The part that would have a message, and what it is asked; `None` if the message is new in any case.
    fn question(
        &self,
        frame_ref: &FrameRef,
        repeat: bool,
        publish: &link::Publish,
        io: &Io<'_>,
    ) -> Option<(PartId, Resent)> {
        let (name, connection) = (&frame_ref.client, frame_ref.connection);
        let is_of_edge = repeat && publish.message.qos == 1 && self.engine.is_alone();
        let is_of_client = publish.is_resent && is_resending(connection, io);
        if !(is_of_edge || is_of_client) || self.mqtt.sessions.resending.renewed.contains(&connection) {
            return None;
        }
        let recording = self
            .engine
            .catalogs()
            .recording(Subject::at(name, None).domain(), &publish.message.topic);
        // With `unique_by`, the records of a fleet's client are in the shard of its account.
        let recording = recording.filter(|stream| stream.unique.is_none() || self.home_of(name).is_none());
        // All have got the message in one batch, or else are younger than it.
        let oldest = recording.min_by_key(|stream| stream.id)?;
        let row: SessionRow = self.engine.row_or_log(&session_key(self.engine, name), io)?;
        let began = if row.was_present { row.began } else { connection };
        let resent = Resent::new(name, publish.id, &publish.message, (began, connection));
        (is_of_edge || row.was_present).then_some((PartId::of_shard(oldest, self.engine.id()), resent))
    }

    fn read_tail(&mut self, id: PartId, lack: Lack, io: &mut Io<'_>) {
        let has_room = self.mqtt.sessions.resending.make_room();
        let asked = self.mqtt.sessions.resending.tails.get_mut(&id).filter(|_| has_room);
        let Some((asked, part)) = asked.zip(self.engine.parts().get(id)) else {
            return self.engine.defer(Task::Tail(id, None));
        };
        if let Some((shard, question)) = asked.tail.next_inheritance(part).filter(|_| lack == Lack::Inherited) {
            asked.inheriting = Some((asked.inheriting.map_or(io.elapsed, |(first, _)| first), io.elapsed));
            return self.engine.defer(PeerBody::ReadTail(Box::new(question)).to(shard, 0));
        }
        asked.inheriting = None;
        let slice = Box::new(TailReading(asked.tail.next_slice(part, lack)));
        self.engine.scan_for_service(slice, Task::Tail(id, None).into(), io);
    }

    /// Reads a slice for the tail of a part that descends from one of this shard.
    pub(super) fn successor_reads_tail(&mut self, to: ShardId, question: Box<Inheritance>, io: &mut Io<'_>) {
        let ([_, ancestor], nothing) = (question.parts(), PeerBody::Tail(question.clone()).to(to, 0));
        match self.engine.parts().get(ancestor).map(|part| question.slice_of(part)) {
            Some(slice) => self
                .engine
                .scan_for_service(Box::new(Bequest { to, question, slice }), nothing, io),
            None => self.engine.defer(nothing),
        }
    }

    /// Takes the slice of an ancestor.
    pub(super) fn tail_is_inherited(&mut self, slice: &Inheritance, io: &mut Io<'_>) {
        let [id, _] = slice.parts();
        if let Some(asked) = self.mqtt.sessions.resending.tails.get_mut(&id)
            && asked.inheriting.is_some()
            && self
                .engine
                .parts()
                .get(id)
                .is_some_and(|part| asked.tail.inherit(part, slice))
        {
            self.release_resenders(id, true, io);
        }
    }

    /// Takes a slice of a tail. Without one the part cannot be read.
    pub(crate) fn tail_is_read(&mut self, id: PartId, slice: Option<Box<Slice>>, io: &mut Io<'_>) {
        let is_readable = slice.is_some();
        if let Some((asked, slice)) = self.mqtt.sessions.resending.tails.get_mut(&id).zip(slice) {
            asked.tail.add(*slice);
        }
        self.release_resenders(id, is_readable, io);
    }

    /// Lets the connections go on for which a tail is long enough. If it cannot be read, their messages count as new.
    fn release_resenders(&mut self, id: PartId, is_readable: bool, io: &mut Io<'_>) {
        let Resending { tails, renewed } = &mut self.mqtt.sessions.resending;
        let Some(asked) = tails.get_mut(&id) else { return };
        let part = self.engine.parts().get(id).filter(|_| is_readable);
        asked.inheriting = None;
        let (mut released, mut next) = (Vec::new(), None);
        while let Some((_, resent)) = asked.waiting.front() {
            match part.map(|part| asked.tail.has(part, resent)) {
                Some(Err(lack)) => next = Some(lack),
                // The others follow in the next step, after a slice that is hardly needed.
                _ if released.len() == RELEASED => next = Some(Lack::Newer),
                Some(Ok(_)) => {}
                None => drop(renewed.insert(resent.connection)),
            }
            if next.is_some() {
                break;
            }
            released.extend(asked.waiting.pop_front().map(|(frame_ref, _)| frame_ref));
        }
        asked.used = io.elapsed;
        if let Some(lack) = next {
            self.read_tail(id, lack, io);
        }
        for frame_ref in released {
            self.frame_step(&frame_ref, 0, Reason::SUCCESS, io);
        }
    }

    /// Asks silent ancestors again or gives them up, and drops what no message needs any more.
    pub(crate) fn tick_resending(&mut self, io: &mut Io<'_>) {
        let tails = self.mqtt.sessions.resending.tails.iter();
        for (id, (first, last)) in Vec::from_iter(tails.filter_map(|(id, asked)| Some((*id, asked.inheriting?)))) {
            if io.elapsed > first + self.engine.forward_timeout() {
                self.release_resenders(id, false, io);
            } else if io.elapsed >= last + ASK_AGAIN {
                self.read_tail(id, Lack::Inherited, io);
            }
        }
        let Resending { tails, renewed } = &mut self.mqtt.sessions.resending;
        tails.retain(|_, asked| !asked.waiting.is_empty() || io.elapsed < asked.used + UNUSED_MAX);
        while renewed.first().is_some_and(|first| !is_resending(*first, io)) {
            renewed.pop_first();
        }
    }
}

/// Whether the connection that began at this time may still be sending the messages of a former one.
fn is_resending(connection: u64, io: &Io<'_>) -> bool {
    io.now.0 < connection + RESENDING_MAX * SECOND
}
