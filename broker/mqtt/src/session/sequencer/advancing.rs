//! Advancing: the one loop that begins the frames of a connection, sends its publishes on, and answers.

use super::frames::{Frames, Lane, Running, Waiting};
use crate::session::FrameRef;
use crate::session::lifecycle::Ending;
use crate::session::resent::Resend;
use crate::{MqttService, Task};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::mqtt::{Action, Done, Notice};
use heronry_mqtt::Reason;

impl MqttService<'_> {
    /// Takes the next request of a connection.
    pub(in crate::session) fn sequence(&mut self, frame_ref: FrameRef, repeat: bool, action: Action, io: &mut Io<'_>) {
        let (sequencer, name, frame) = (&mut self.mqtt.sequencer, &*frame_ref.client, frame_ref.frame);
        match action {
            Action::Publish(packet) if frame == 0 && sequencer.frames.get(name).is_none_or(Frames::are_direct) => {
                self.client_publishes(frame_ref, false, packet, io);
            }
            action => {
                let frames = sequencer.open(name, frame_ref.connection);
                if frames.is_full() {
                    let ending = Ending::forced(Reason::QUOTA_EXCEEDED, "frames-out-of-order");
                    return self.disconnect_client(name, ending, io);
                }
                frames.waiting.push_back(Waiting { frame, repeat, action });
                self.advance_frames(name, io);
            }
        }
    }

    /// Sends publishes on and answers finished frames, both in order, and begins the waiting frames whose lane is free.
    pub(crate) fn advance_frames(&mut self, name: &str, io: &mut Io<'_>) {
        while let Some(frames) = self.mqtt.sequencer.frames.get_mut(name) {
            if frames.turns.is_due() {
                self.take_turns(name, io);
            } else if let Some((frame, lane, done)) = frames.running.pop_front_if(|(.., running)| running.steps == 0) {
                match done.granted.is_empty() {
                    true => self.answer_frame(name, (frame, lane), done.reasons, done.explanation),
                    false => self.subscriptions_routed(name, frame, done, io),
                }
            } else if let Some(next) = frames.next_to_begin() {
                let (client, connection, frame) = (name.to_owned(), frames.connection, next.frame);
                self.begin_frame(
                    name,
                    FrameRef {
                        client,
                        connection,
                        frame,
                    },
                    next,
                    io,
                );
            } else {
                if frames.are_over(self.engine.pipeline()) {
                    self.mqtt.sequencer.frames.remove(name);
                }
                return;
            }
        }
    }

    fn begin_frame(&mut self, name: &str, frame_ref: FrameRef, next: Waiting, io: &mut Io<'_>) {
        let Waiting { frame, repeat, action } = next;
        let lane = Lane::of(&action);
        let running = match action {
            Action::Publish(publish) => {
                match (publish.is_resent || repeat).then(|| self.recognize(&frame_ref, repeat, &publish, io)) {
                    None | Some(Resend::New) => self.client_publishes(frame_ref, repeat, publish, io),
                    Some(Resend::Recorded) => {
                        let turn = self.turn_for(frame_ref, false, publish, io);
                        self.mqtt.sequencer.add_answered(turn, Ok(()));
                    }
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
            Action::Subscribe(filters) => self.client_subscribes(frame_ref, repeat, filters.filters, io),
            Action::Unsubscribe(filters) => self.client_unsubscribes(frame_ref, repeat, &filters.filters, io),
            Action::Disconnect(wish) => {
                let (reason, why) = (Reason::SUCCESS, if wish.discard_will { "closed" } else { "lost" });
                return self.disconnect_client(name, Ending { wish, reason, why }, io);
            }
            _ => return,
        };
        if frame != 0
            && let Some(frames) = self.mqtt.sequencer.frames.get_mut(name)
        {
            frames.running.push_back((frame, lane, running));
        }
    }

    /// Puts a frame back, to begin again when the frames of its connection are no longer [held](Self::hold_frames).
    fn begin_later(&mut self, frame_ref: &FrameRef, repeat: bool, action: Action) {
        if let Some(frames) = self.mqtt.sequencer.frames_of(frame_ref) {
            let frame = frame_ref.frame;
            frames.waiting.push_front(Waiting { frame, repeat, action });
        }
    }

    /// Lets no request of a connection begin until so many steps of the returned frame have ended.
    pub(in crate::session) fn hold_frames(&mut self, name: &str, steps: usize) -> Option<FrameRef> {
        let client = (steps > 0).then(|| self.mqtt.sessions.clients.if_awake(name))??;
        let frames = self.mqtt.sequencer.open(name, client.connection);
        frames.running.push_back((0, Lane::Last, Running::new(steps)));
        Some(client.frame_ref(name, 0))
    }

    /// A step of a frame ends when this transaction, and those of its account before it, are committed.
    pub(in crate::session) fn finish_step(
        &mut self,
        mut transaction: Transaction,
        frame_ref: FrameRef,
        reason: Reason,
        io: &mut Io<'_>,
    ) {
        transaction.cause(Task::Step(frame_ref, reason));
        self.engine.finish(transaction, io);
    }

    /// As [`Frames::step`], for a connection that may have ended.
    pub(crate) fn frame_step(&mut self, frame_ref: &FrameRef, part: usize, reason: Reason, io: &mut Io<'_>) {
        if let Some(frames) = self.mqtt.sequencer.frames_of(frame_ref) {
            frames.step(frame_ref.frame, part, reason);
            self.advance_frames(&frame_ref.client, io);
        }
    }

    /// Notes the sentence that the answer to a running frame gets as its Reason String (§3.4.2.2.2).
    pub(in crate::session) fn explain_frame(&mut self, frame_ref: &FrameRef, explanation: Option<String>) {
        if let Some(frames) = self.mqtt.sequencer.frames_of(frame_ref)
            && let Some((.., running)) = frames.running.iter_mut().find(|(of, ..)| *of == frame_ref.frame)
        {
            running.explanation = explanation;
        }
    }

    /// Answers the SUBSCRIBE that was [postponed](super::Sequencer::postpone).
    pub(in crate::session) fn answer_first_frame(&mut self, name: &str, io: &Io<'_>) {
        let frames = self.mqtt.sequencer.frames.get_mut(name);
        if let Some((frame, lane, done)) = frames.and_then(|frames| frames.running.pop_front()) {
            self.answer_frame(name, (frame, lane), done.reasons, done.explanation);
            for granted in done.granted {
                self.mqtt.sessions.opening.remove(&*granted.key);
                if granted.awaits_counters() {
                    self.engine.defer(Task::Counters(granted.key));
                }
            }
            self.mqtt.sessions.offer_commands(self.engine, name, io);
        }
    }

    fn answer_frame(&mut self, name: &str, (frame, lane): (u64, Lane), reasons: Vec<u8>, explanation: Option<String>) {
        let refusals = &mut self.mqtt.sessions.consuming.refusals;
        let explanation = explanation.or_else(|| (lane == Lane::Subscribe).then(|| refusals.remove(name))?);
        if let Some(client) = self.mqtt.sessions.clients.if_awake(name).filter(|_| frame != 0) {
            self.engine.defer(client.notice(Notice::Done(Done {
                frame,
                reasons,
                explanation,
            })));
        }
    }
}
