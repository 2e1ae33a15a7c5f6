//! Frames: a connection's requests begin in order, run side by side where they cannot overtake each other, and are
//! answered in order (§4.6).

use std::collections::VecDeque;

use super::lifecycle::Ending;
use super::resent::Resend;
use super::sequencing::Turns;
use super::subscribing::Granted;
use super::{Client, FrameRef, Sessions, notice_to, transaction_of};
use crate::MqttService;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::mqtt::{Action, Disconnect, Done, FRAMES_MAX, Notice, Request};
use heronry_broker_engine::link::{Conn, EdgeId};
use heronry_mqtt::Reason;

/// Open requests of one connection, those without a number included. An edge stops reading long before. Beyond: the
/// connection ends.
const WAITING_MAX: usize = 64 * FRAMES_MAX;

/// The unanswered requests of a connection.
#[derive(Debug, Default)]
pub(super) struct Frames {
    running: VecDeque<(u64, Lane, Running)>,
    waiting: VecDeque<Waiting>,
    /// Publishes that have begun and are not sent on, also those without a number.
    pub(super) turns: Turns,
}

#[derive(Debug)]
struct Waiting {
    frame: u64,
    repeat: bool,
    action: Action,
}

/// A frame that has begun.
#[derive(Debug)]
pub(super) struct Running {
    /// Calls and commits that it waits for.
    pub(super) steps: usize,
    pub(super) reasons: Vec<u8>,
    /// The subscriptions that a SUBSCRIBE has added.
    pub(super) granted: Vec<Granted>,
}

/// The path that a request takes. A request begins when all running ones are direct or in its own lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lane {
    /// Straight to its topic: nothing that begins later gets there first, and no later publish is sent on before it.
    Direct,
    ExactlyOnce,
    Subscribe,
    Unsubscribe,
    /// Waits for everything, and nothing begins while it runs.
    Last,
}

impl Lane {
    fn of(action: &Action) -> Self {
        match action {
            Action::Publish(publish) if publish.message.qos < 2 => Self::Direct,
            Action::Publish(_) | Action::Release(_) => Self::ExactlyOnce,
            Action::Subscribe(_) => Self::Subscribe,
            Action::Unsubscribe(_) => Self::Unsubscribe,
            _ => Self::Last,
        }
    }
}

impl Running {
    fn new(steps: usize) -> Self {
        Self {
            steps,
            reasons: vec![Reason::SUCCESS.0],
            granted: Vec::new(),
        }
    }
}

impl Frames {
    /// The DISCONNECT that waits.
    pub(super) fn disconnect(&self) -> Option<Disconnect> {
        match self.waiting.back()?.action {
            Action::Disconnect(wish) => Some(wish),
            _ => None,
        }
    }

    /// Whether all are publishes on their way to their topics.
    pub(super) fn are_direct(&self) -> bool {
        self.waiting.is_empty() && self.running.back().is_none_or(|(_, lane, _)| *lane == Lane::Direct)
    }

    /// A step of a frame has ended. A reason other than success is the answer for that `part`.
    pub(super) fn step(&mut self, frame: u64, part: usize, reason: Reason) {
        let mut running = self.running.iter_mut();
        if let Some((.., running)) = running.find(|(of, _, running)| *of == frame && running.steps > 0) {
            running.steps -= 1;
            if let Some(answer) = running.reasons.get_mut(part).filter(|_| reason != Reason::SUCCESS) {
                *answer = reason.0;
            }
        }
    }

    /// How many have begun and are not answered.
    pub(super) fn running(&self) -> usize {
        self.running.len()
    }

    /// Puts a finished SUBSCRIBE back, until [`MqttService::answer_first_frame`].
    pub(super) fn postpone(&mut self, frame: u64, done: Running) {
        self.running
            .push_front((frame, Lane::Subscribe, Running { steps: 1, ..done }));
    }

    fn next_to_begin(&mut self) -> Option<Waiting> {
        let lane = Lane::of(&self.waiting.front()?.action);
        // Only frames of its own lane follow one that is not direct, so the last one decides.
        let may_follow = |last: Lane| lane != Lane::Last && (last == Lane::Direct || last == lane);
        let is_free = self.running.back().is_none_or(|(_, last, _)| may_follow(*last));
        self.waiting
            .pop_front_if(|_| is_free && (lane != Lane::Last || self.turns.is_empty()))
    }
}

impl Sessions {
    /// The frames of a connection that lasts.
    pub(super) fn frames_of(&mut self, frame_ref: &FrameRef) -> Option<&mut Frames> {
        self.holder(frame_ref)?.frames.as_deref_mut()
    }
}

impl MqttService<'_> {
    pub(crate) fn client_requests(&mut self, edge: EdgeId, conn: Conn, request: Request, io: &mut Io<'_>) {
        let Request {
            client: name,
            frame,
            repeat,
            action,
        } = request;
        let Some(action) = action else { return };
        let client = self.mqtt.sessions.clients.get_mut(&*name);
        match (action, client.filter(|client| client.is_at(edge, conn))) {
            (Action::Connect(connect), _) => self.connect_client(edge, conn, &name, *connect, io),
            (Action::Resume(_) | Action::Disconnect(_), None) => {
                // A former leader has ended the connection, and the edge has missed the notice.
                let reason = if self.mqtt.sessions.is(&name, Client::has_connection) {
                    Reason::SESSION_TAKEN_OVER
                } else {
                    Reason::SERVER_BUSY
                };
                let mut transaction = transaction_of(&name);
                transaction.cause(notice_to(edge, conn, Notice::Closed(reason.0.into())));
                self.engine.finish(transaction, io);
            }
            (Action::Echo(probe), _) => self.mqtt.sessions.credits.entry(edge).or_default().echo(probe),
            (_, None) => {}
            (Action::Resume(received), _) => self.resume_client(&name, received, io),
            (Action::Received(seq), Some(client)) => {
                client.may_miss_restore = false;
                self.delivery_received(&name, seq, io);
            }
            (Action::Acknowledged(complete), _) => self.deliveries_complete(&name, &complete, io),
            (Action::Settled(receipts), _) => self.records_answered(&name, &receipts, false, io),
            (Action::Holding(receipts), _) => self.records_answered(&name, &receipts, true, io),
            (Action::Checked(()), _) => self.end_check(&name, false),
            (Action::Flushed(()), _) => self.retained_flushed(&name, io),
            (Action::Publish(publish), Some(client))
                if frame == 0 && client.frames.as_deref().is_none_or(Frames::are_direct) =>
            {
                let frame_ref = client.frame_ref(name, 0);
                self.client_publishes(frame_ref, false, publish, io);
            }
            (action, Some(client)) => {
                client.may_miss_restore &= matches!(action, Action::Disconnect(_));
                let frames = client.frames.get_or_insert_default();
                if frames.waiting.len() + frames.running.len() >= WAITING_MAX {
                    let ending = Ending::forced(Reason::QUOTA_EXCEEDED, "frames-out-of-order");
                    return self.disconnect_client(&name, ending, io);
                }
                frames.waiting.push_back(Waiting { frame, repeat, action });
                self.advance_frames(&name, io);
            }
        }
    }

    /// Lets no request of a connection begin until so many steps of the returned frame have ended.
    pub(super) fn hold_frames(&mut self, name: &str, steps: usize) -> Option<FrameRef> {
        let client = self.mqtt.sessions.clients.get_mut(name).filter(|_| steps > 0)?;
        let running = Running::new(steps);
        let frames = client.frames.get_or_insert_default();
        frames.running.push_back((0, Lane::Last, running));
        Some(client.frame_ref(name, 0))
    }

    /// As [`Frames::step`], for a connection that may have ended.
    pub(crate) fn frame_step(&mut self, frame_ref: &FrameRef, part: usize, reason: Reason, io: &mut Io<'_>) {
        if let Some(frames) = self.mqtt.sessions.frames_of(frame_ref) {
            frames.step(frame_ref.frame, part, reason);
            self.advance_frames(&frame_ref.client, io);
        }
    }

    /// Sends publishes on and answers finished frames, both in order, and begins the waiting frames whose lane is free.
    pub(crate) fn advance_frames(&mut self, name: &str, io: &mut Io<'_>) {
        while let Some(client) = self.mqtt.sessions.clients.get_mut(name)
            && let Some(frames) = &mut client.frames
        {
            if frames.turns.is_due() {
                self.take_turns(name, io);
            } else if let Some((frame, lane, done)) = frames.running.pop_front_if(|(.., running)| running.steps == 0) {
                if done.granted.is_empty() {
                    let refusals = &mut self.mqtt.sessions.consuming.refusals;
                    let answer = client.notice(Notice::Done(Done {
                        frame,
                        reasons: done.reasons,
                        explanation: (lane == Lane::Subscribe).then(|| refusals.remove(name)).flatten(),
                    }));
                    self.engine.defer_all((frame != 0).then_some(answer));
                } else {
                    self.subscriptions_routed(name, frame, done, io);
                }
            } else if let Some(next) = frames.next_to_begin() {
                let frame_ref = client.frame_ref(name, next.frame);
                self.begin_frame(name, frame_ref, next, io);
            } else {
                let pipeline = self.engine.pipeline();
                client
                    .frames
                    .take_if(|frames| frames.running.is_empty() && frames.turns.are_over(pipeline));
                return;
            }
        }
    }

    /// Answers the SUBSCRIBE that was [postponed](Frames::postpone).
    pub(super) fn answer_first_frame(&mut self, name: &str) {
        if let Some(client) = self.mqtt.sessions.clients.get_mut(name)
            && let Some((frame, _, done)) = client.frames.as_mut().and_then(|frames| frames.running.pop_front())
        {
            self.engine.defer(client.notice(Notice::Done(Done {
                frame,
                reasons: done.reasons,
                explanation: self.mqtt.sessions.consuming.refusals.remove(name),
            })));
            for granted in done.granted {
                self.mqtt.sessions.opening.remove(&*granted.key);
                if granted.awaits_counters() {
                    self.engine.defer(crate::Task::Counters(granted.key));
                }
            }
        }
    }

    /// Puts a frame back, to begin again when the frames of its connection are no longer [held](Self::hold_frames).
    fn begin_later(&mut self, frame_ref: &FrameRef, repeat: bool, action: Action) {
        if let Some(frames) = self.mqtt.sessions.frames_of(frame_ref) {
            let frame = frame_ref.frame;
            frames.waiting.push_front(Waiting { frame, repeat, action });
        }
    }

    fn begin_frame(&mut self, name: &str, frame_ref: FrameRef, next: Waiting, io: &mut Io<'_>) {
        let Waiting { frame, repeat, action } = next;
        let lane = Lane::of(&action);
        let running = match action {
            Action::Publish(publish) => {
                match (publish.is_resent || repeat).then(|| self.recognize(&frame_ref, repeat, &publish, io)) {
                    None | Some(Resend::New) => self.client_publishes(frame_ref, repeat, publish, io),
                    // Its answer is known, and waits for its turn as that of a refusal does.
                    Some(Resend::Recorded) => self.begin_turn(frame_ref, false, Err(Reason::SUCCESS), publish, io),
                    Some(Resend::Waiting) => return self.begin_later(&frame_ref, repeat, Action::Publish(publish)),
                }
                Running::new(1)
            }
            Action::Release(id) => {
                self.client_releases(frame_ref, repeat, id, io);
                Running::new(1)
            }
            Action::Renew(grant) => {
                self.client_renews(frame_ref, grant, io);
                Running::new(1)
            }
            Action::Subscribe(filters) if self.await_repeats(name, &filters.filters, io) => {
                return self.begin_later(&frame_ref, repeat, Action::Subscribe(filters));
            }
            Action::Subscribe(filters) => self.client_subscribes(frame_ref, filters.filters, io),
            Action::Unsubscribe(filters) => self.client_unsubscribes(frame_ref, repeat, &filters.filters, io),
            Action::Disconnect(wish) => {
                let (reason, why) = (Reason::SUCCESS, if wish.discard_will { "closed" } else { "lost" });
                return self.disconnect_client(name, Ending { wish, reason, why }, io);
            }
            _ => return,
        };
        if frame != 0
            && let Some(client) = self.mqtt.sessions.clients.get_mut(name)
        {
            let frames = client.frames.get_or_insert_default();
            frames.running.push_back((frame, lane, running));
        }
    }
}
