//! Messages with QoS 1 that a client sends again on its next connection (§4.4). One that a stream has recorded is
//! acknowledged and not published again (`docs/promises/once-and-in-order.md`).
//!
//! The [`Tail`] of the stream's part knows. It is read when the first such message comes, and then serves all clients.
//! The frames of a connection wait meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::FrameRef;
use crate::engine::scans::{self, Errand};
use crate::engine::streams::{self, Lack, PartId, Resent, Slice, Tail};
use crate::engine::{Effect, Event, Io, Output};
use crate::link::mqtt::{self as link, SECOND};
use crate::mqtt::rows::{SessionRow, session_key};
use crate::mqtt::{MqttService, Task};
use crate::policy::Subject;
use heronry_mqtt::Reason;
use heronry_rows::{Rows, RowsError};

/// Tails in one shard. Full: the messages for other streams count as new.
const TAILS_MAX: usize = 16;

/// A tail is dropped when no message has asked it for so long.
const UNUSED_MAX: Duration = Duration::from_secs(30);

/// Seconds after its beginning in which a connection has sent its messages again.
const RESENDING_MAX: u64 = 300;

/// Connections that go on in one step.
const RELEASED: usize = 16;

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

impl Errand for Slice {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        Self::read(self, rows)
    }

    fn end(self: Box<Self>) -> Effect {
        Task::Tail(self.part(), Some(self)).into()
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
        let has_room = tails.len() < TAILS_MAX || tails.contains_key(&id);
        let Some(part) = streams::parts(self.engine).get(id).filter(|_| has_room) else {
            return Resend::New;
        };
        let asked = tails.entry(id).or_insert_with(|| Asked {
            tail: Tail::of(part),
            waiting: VecDeque::new(),
            used: io.elapsed,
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
        let recording =
            streams::catalogs(self.engine).recording(Subject::at(name, None).domain(), &publish.message.topic);
        // All have got the message in one batch, or else are younger than it.
        let oldest = recording.map(|stream| stream.id).min()?;
        let row: SessionRow = self.engine.row_or_log(&session_key(self.engine, name), io)?;
        let began = if row.was_present { row.began } else { connection };
        let resent = Resent::new(name, publish.id, &publish.message, (began, connection));
        (is_of_edge || row.was_present).then_some((PartId::of_shard(oldest, self.engine.id()), resent))
    }

    fn read_tail(&mut self, id: PartId, lack: Lack, io: &mut Io<'_>) {
        let asked = self.mqtt.sessions.resending.tails.get_mut(&id);
        let slice = asked.zip(streams::parts(self.engine).get(id));
        match slice.map(|(asked, part)| asked.tail.next_slice(part, lack)) {
            Some(slice) => scans::for_service(self.engine, Box::new(slice), Task::Tail(id, None).into(), io),
            None => self.engine.defer(Task::Tail(id, None)),
        }
    }

    /// Takes a slice of a tail, and lets the connections go on for which it is enough. Without one the part cannot be
    /// read, and their messages count as new.
    pub(in crate::services::mqtt) fn tail_is_read(&mut self, id: PartId, slice: Option<Box<Slice>>, io: &mut Io<'_>) {
        let Resending { tails, renewed } = &mut self.mqtt.sessions.resending;
        let Some(asked) = tails.get_mut(&id) else { return };
        let part = streams::parts(self.engine).get(id).filter(|_| slice.is_some());
        if let Some(slice) = slice {
            asked.tail.add(*slice);
        }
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

    /// Drops what no message needs any more.
    pub(in crate::services::mqtt) fn tick_resending(&mut self, io: &Io<'_>) {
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
