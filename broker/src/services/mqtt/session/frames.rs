//! Frames: a connection's requests begin in order, run side by side where they cannot overtake each other, and are
//! answered in order (§4.6).

use std::collections::VecDeque;

use super::lifecycle::Ending;
use super::subscribing::Granted;
use super::{Client, FrameRef, notice_to, transaction_of};
use crate::engine::Io;
use crate::link::mqtt::{Action, Disconnect, Done, FRAMES_MAX, Notice, Request};
use crate::link::{Conn, EdgeId, ShardId};
use crate::mqtt::MqttService;
use crate::mqtt::calls::Call;
use heronry_mqtt::Reason;

/// Open requests of one connection, those without a number included. An edge stops reading long before. Beyond: the
/// connection ends.
const WAITING_MAX: usize = 64 * FRAMES_MAX;

/// The unanswered requests of a connection.
#[derive(Debug, Default)]
pub(super) struct Frames {
    running: VecDeque<(u64, Lane, Running)>,
    waiting: VecDeque<Waiting>,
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
    /// Straight to its topic: nothing that begins later gets there first.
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
    /// Waits for one step, unless it is refused.
    fn of(begun: Result<(), Reason>) -> Self {
        Self {
            steps: usize::from(begun.is_ok()),
            reasons: vec![begun.err().unwrap_or(Reason::SUCCESS).0],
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

    fn next_to_begin(&mut self) -> Option<Waiting> {
        let lane = Lane::of(&self.waiting.front()?.action);
        // Only frames of its own lane follow one that is not direct, so the last one decides.
        let may_follow = |last: Lane| lane != Lane::Last && (last == Lane::Direct || last == lane);
        self.waiting
            .pop_front_if(|_| self.running.back().is_none_or(|(_, last, _)| may_follow(*last)))
    }
}

impl MqttService<'_> {
    pub(in crate::services::mqtt) fn client_requests(
        &mut self,
        edge: EdgeId,
        conn: Conn,
        request: Request,
        io: &mut Io<'_>,
    ) {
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
            (Action::Received(seq), _) => self.delivery_received(&name, seq, io),
            (Action::Acknowledged(complete), _) => self.deliveries_complete(&name, &complete, io),
            (Action::Checked(()), _) => self.end_check(&name, false),
            (Action::Flushed(()), _) => self.retained_flushed(&name, io),
            (Action::Publish(publish), Some(client)) if frame == 0 && client.frames.is_none() => {
                let frame_ref = client.frame_ref(name, 0);
                // QoS 0 has no answer that could carry a refusal.
                self.client_publishes(frame_ref, false, publish, io).ok();
            }
            (action, Some(client)) => {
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

    /// Lets no request of a connection begin until these shards have done the durable effects that they have been sent.
    pub(super) fn hold_frames(&mut self, name: &str, shards: Vec<ShardId>, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.clients.get_mut(name).filter(|_| !shards.is_empty()) else {
            return;
        };
        let running = Running {
            steps: shards.len(),
            ..Running::of(Ok(()))
        };
        let frames = client.frames.get_or_insert_default();
        frames.running.push_back((0, Lane::Last, running));
        let frame_ref = client.frame_ref(name, 0);
        for to in shards {
            self.call_topic_after_routes(Call::new(to, None, frame_ref.clone(), 0), io);
        }
    }

    /// A step of a frame has ended. A reason other than success is the answer for that `part`.
    pub(in crate::services::mqtt) fn frame_step(
        &mut self,
        frame_ref: &FrameRef,
        part: usize,
        reason: Reason,
        io: &mut Io<'_>,
    ) {
        let client = self.mqtt.sessions.holder(frame_ref);
        let frames = client.and_then(|client| client.frames.as_mut());
        let mut running = frames.into_iter().flat_map(|frames| &mut frames.running);
        let Some((.., running)) = running.find(|(frame, _, running)| *frame == frame_ref.frame && running.steps > 0)
        else {
            return;
        };
        running.steps -= 1;
        if let Some(answer) = running.reasons.get_mut(part).filter(|_| reason != Reason::SUCCESS) {
            *answer = reason.0;
        }
        self.advance_frames(&frame_ref.client, io);
    }

    /// Answers finished frames in order, and begins the waiting ones whose lane is free.
    fn advance_frames(&mut self, name: &str, io: &mut Io<'_>) {
        while let Some(client) = self.mqtt.sessions.clients.get_mut(name)
            && let Some(frames) = &mut client.frames
        {
            if let Some((frame, _, done)) = frames.running.pop_front_if(|(.., running)| running.steps == 0) {
                let reasons = done.reasons.clone();
                let answer = client.notice(Notice::Done(Done { frame, reasons }));
                self.engine.defer_all((frame != 0).then_some(answer));
                self.subscriptions_answered(name, done, io);
            } else if let Some(next) = frames.next_to_begin() {
                let frame_ref = client.frame_ref(name, next.frame);
                self.begin_frame(name, frame_ref, next, io);
            } else {
                client.frames.take_if(|frames| frames.running.is_empty());
                return;
            }
        }
    }

    fn begin_frame(&mut self, name: &str, frame_ref: FrameRef, next: Waiting, io: &mut Io<'_>) {
        let Waiting { frame, repeat, action } = next;
        let lane = Lane::of(&action);
        let running = match action {
            Action::Publish(publish) => Running::of(self.client_publishes(frame_ref, repeat, publish, io)),
            Action::Release(id) => {
                self.client_releases(frame_ref, repeat, id, io);
                Running::of(Ok(()))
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
