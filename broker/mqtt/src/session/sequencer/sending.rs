//! Sending: the publishes of a connection leave in the order of its frames, each with its record and its note for the next leader.

use std::collections::BTreeMap;

use super::Sequencer;
use super::frames::Frames;
use super::turns::{Turn, is_full};
use crate::rows::{SequencedRow, sequenced_key};
use crate::session::exactly_once::note_received;
use crate::session::profiles::copy_to_twin;
use crate::session::{Client, FrameRef, transaction_of};
use crate::{MqttService, Task};
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::{Engine, Io, RefusalReason, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Publish, Routing};
use heronry_broker_engine::link::mqtt::{FRAMES_MAX, Notice};
use heronry_broker_pubsub::topic::recording;
use heronry_broker_pubsub::{Pubsub, PubsubService};
use heronry_mqtt::Reason;

impl MqttService<'_> {
    /// Takes a client's turns that are due.
    pub(super) fn take_turns(&mut self, name: &str, io: &mut Io<'_>) {
        let Sequencer {
            frames,
            strained,
            checked,
            flushes,
            ..
        } = &mut self.mqtt.sequencer;
        let Some((client, frames)) = self.mqtt.sessions.clients.if_awake_mut(name).zip(frames.get_mut(name)) else {
            frames.remove(name);
            return;
        };
        let timeout = self.engine.forward_timeout();
        let mut turning = Turning {
            engine: self.engine,
            pubsub: self.pubsub,
            client,
            frames,
        };
        while turning.frames.turns.is_due()
            && let Some(mut turn) = turning.frames.turns.open.pop_front()
        {
            if turning.awaits_check(&turn, io) {
                checked.insert(name.to_owned());
                turning.put_back(turn);
                break;
            }
            match turn.strained_by(turning.engine, io.elapsed) {
                Some(shard) if io.elapsed < turn.since + timeout || turning.engine.makes_progress(shard) => {
                    strained.entry(shard).or_default().push_back(name.to_owned());
                    turning.put_back(turn);
                    break;
                }
                Some(_) => {
                    io.count_refusal(RefusalReason::OutboxFull);
                    io.report(Incident::of_mqtt_refusal(
                        name,
                        &turn.publish.message.topic,
                        Reason::SERVER_BUSY,
                    ));
                    turn.answer = Some(Err(Reason::UNSPECIFIED_ERROR));
                }
                None => {}
            }
            let is_accepted = matches!(turn.answer, Some(Ok(Some(_)))) && turning.frames.refusal.is_none();
            let is_copied = std::mem::take(&mut turn.is_for_twin) && is_accepted;
            if is_copied {
                copy_to_twin(turning.engine, name, &turn.publish.message);
            }
            if std::mem::take(&mut turn.awaits_answer) || is_copied {
                // The batch of the things service precedes that of the message, and so its acknowledgement.
                turning.engine.defer(Task::CopiedToTwin(name.to_owned()));
                turning.put_back(turn);
                break;
            }
            turning.take(turn, io);
        }
        if !flushes.is_empty() {
            self.answer_flushes(name, io);
        }
    }

    /// Goes on with the clients that have waited for an outbox which has room now.
    pub(crate) fn relieve_strained(&mut self, io: &mut Io<'_>) {
        for shard in Vec::from_iter(self.mqtt.sequencer.strained.keys().copied()) {
            while !is_full(self.engine, shard, io.elapsed)
                && let Some(clients) = self.mqtt.sequencer.strained.get_mut(&shard)
                && let Some(name) = clients.pop_front()
            {
                self.try_again(&name, io);
            }
        }
        self.mqtt.sequencer.strained.retain(|_, clients| !clients.is_empty());
    }

    /// Goes on with the turns of a client whose first one was held.
    pub(crate) fn try_again(&mut self, name: &str, io: &mut Io<'_>) {
        if let Some(frames) = self.mqtt.sequencer.frames.get_mut(name) {
            frames.turns.is_held = false;
            self.advance_frames(name, io);
        }
    }

    /// Goes on with the turns of a client whose connection has outlasted a time-out.
    pub(in crate::session) fn connection_lasts(&mut self, name: &str, io: &mut Io<'_>) {
        if let Some(frames) = self.mqtt.sequencer.frames.get_mut(name) {
            frames.checked_until = None;
        }
        if self.mqtt.sequencer.checked.remove(name) {
            self.try_again(name, io);
        }
    }

    /// Refuses publishes that have waited too long for an outbox, and frees the memory that a burst has taken.
    pub(crate) fn tick_sequencer(&mut self, io: &mut Io<'_>) {
        let frames = &mut self.mqtt.sequencer.frames;
        frames.shrink_to(4 * frames.len());
        let strained = std::mem::take(&mut self.mqtt.sequencer.strained)
            .into_values()
            .flatten();
        for name in strained.chain(std::mem::take(&mut self.mqtt.sequencer.checked)) {
            self.try_again(&name, io);
        }
    }
}

/// A client whose turns are being taken.
struct Turning<'a> {
    engine: &'a mut Engine,
    pubsub: &'a mut Pubsub,
    client: &'a mut Client,
    frames: &'a mut Frames,
}

impl Turning<'_> {
    fn put_back(&mut self, turn: Turn) {
        self.frames.turns.open.push_front(turn);
        self.frames.turns.is_held = true;
    }

    /// A client that does not hear of a time-out repeats the message, and no later one may pass that. So those are refused if
    /// it has left, and wait if its edge may have died.
    fn timed_out(&mut self, io: &Io<'_>) {
        let has_later = !(self.frames.turns.is_empty() && self.frames.waiting.is_empty());
        if self.frames.disconnect().is_some() {
            self.frames.refusal = Some(Reason::UNSPECIFIED_ERROR);
        } else if has_later && self.frames.checked_until.is_none() && self.engine.feature_level() >= levels::MQTT_CHECK
        {
            self.frames.checked_until = Some(io.elapsed + self.engine.forward_timeout());
            self.engine.defer(self.client.notice(Notice::Check(())));
        }
    }

    /// Whether a turn has to wait for the check after a time-out.
    fn awaits_check(&mut self, turn: &Turn, io: &Io<'_>) -> bool {
        if self.frames.checked_until.is_none() {
            return false;
        }
        if self.frames.disconnect().is_some() {
            self.frames.refusal = Some(Reason::UNSPECIFIED_ERROR);
        }
        (self.frames.checked_until).take_if(|until| *until <= io.elapsed || self.frames.refusal.is_some());
        self.frames.checked_until.is_some() && matches!(turn.answer, Some(Ok(_)))
    }

    /// Sends a message on, or refuses it. Its frame is done when that is committed.
    fn take(&mut self, mut turn: Turn, io: &mut Io<'_>) {
        let (frame, is_volatile) = (turn.publish.frame, turn.publish.message.is_volatile());
        // The packet identifier of QoS 2, an answer, or the twin of a thing with a profile, is in an earlier batch.
        let follows_batch =
            turn.publish.message.qos == 2 || turn.is_answer || self.client.known.has_profile() == Some(true);
        let answer = turn.answer.take().unwrap_or(Err(Reason::UNSPECIFIED_ERROR));
        let answer = self.frames.refusal.map_or(answer, Err);
        let reason = answer.as_ref().err().copied().unwrap_or(Reason::SUCCESS);
        if reason.is_error() && turn.is_strict {
            self.frames.refusal = Some(reason);
        } else if reason == Reason::UNSPECIFIED_ERROR && !is_volatile && self.client.is_persistent {
            self.timed_out(io);
        }
        let turns = &mut self.frames.turns;
        turns.kept -= usize::from(!is_volatile || turn.is_recorded);
        turns.retained -= usize::from(turn.publish.message.retain);
        let committing = turns.committing;
        let waits = turn.publish.message.qos > 0 || !self.engine.pipeline().is_committed(committing);
        let frame_ref = waits.then(|| FrameRef::of(&turn.publish));
        let recorder = turn.recorder.filter(|_| !reason.is_error());
        let mut transaction = self.transaction_for(turn, answer, io);
        let has_work = recorder.is_some() || !(transaction.writes.is_empty() && transaction.effects.is_empty());
        match frame_ref {
            Some(frame_ref) if follows_batch || has_work => {
                transaction.cause(match (frame, recorder) {
                    (0, _) => Task::Sent(frame_ref.client),
                    (_, Some(recorder)) => Task::StepAfterRecord(frame_ref, recorder),
                    _ => Task::Step(frame_ref, reason),
                });
                self.engine.finish(transaction, io);
                self.frames.turns.committing = self.engine.pipeline().waits_for(None);
            }
            _ => {
                self.engine.defer_all(transaction.effects);
                if frame != 0 {
                    self.frames.step(frame, 0, reason);
                }
            }
        }
    }

    fn transaction_for(&mut self, turn: Turn, answer: Result<Option<Routing>, Reason>, io: &mut Io<'_>) -> Transaction {
        let (publish, mut transaction) = (turn.publish, Transaction::of_shard());
        let routing = match answer {
            Err(reason) => {
                self.note_frame(&mut transaction, &publish, reason, io);
                return transaction;
            }
            Ok(routing) => routing,
        };
        if publish.message.qos == 2 {
            self.client.has_received = true;
            transaction = transaction_of(&publish.publisher);
            if !note_received(self.engine, &mut transaction, &publish.publisher, turn.id, io) {
                return transaction;
            }
            if routing.as_ref().is_none_or(|routing| routing.is_stored_later) {
                let (to, at) = (
                    self.engine.config().shard_of(&publish.topic),
                    routing.as_ref().map(|routing| routing.at),
                );
                let effect = EffectBody::Publish(Publish { at, ..publish.clone() });
                self.engine.enqueue_effect(&mut transaction, to, effect.into(), io);
            }
        }
        // The repeat of a retained message could reach a later subscriber that has a newer value.
        let is_noted = turn.is_recorded || publish.message.retain;
        let Some(routing) = routing.filter(|routing| is_noted || !routing.audiences.is_empty()) else {
            return transaction;
        };
        self.note_frame(&mut transaction, &publish, Reason::SUCCESS, io);
        let is_relayed = !publish.message.properties.is_empty()
            && self.client.note_relayed(self.engine, &mut transaction, &publish, io);
        if turn.is_recorded && publish.message.qos > 0 {
            recording::record(
                self.engine,
                &mut transaction,
                (&publish, &routing),
                (turn.id, is_relayed),
                io,
            );
        } else if turn.is_recorded {
            // The delivery waits for no commit.
            let mut own = Transaction::of_shard();
            recording::record(self.engine, &mut own, (&publish, &routing), (0, is_relayed), io);
            self.engine.finish(own, io);
        }
        if !routing.audiences.is_empty() {
            PubsubService::new(self.engine, self.pubsub).send_routed(&mut transaction, publish, routing, io);
        }
        transaction
    }

    /// Notes the answer to a frame for the next leader. A lone node has none that a connection would reach.
    fn note_frame(&mut self, transaction: &mut Transaction, publish: &Publish, reason: Reason, io: &Io<'_>) {
        // The packet identifier of QoS 2 shows that it is published.
        let is_noted = publish.message.qos == 1 || (publish.message.qos == 2 && reason.is_error());
        if !is_noted || !publish.is_sequenced || self.engine.is_alone() {
            return;
        }
        self.client.has_sequenced = true;
        let mut frames = BTreeMap::from([(publish.frame, reason.0.into())]);
        if reason.is_error() {
            let repeatable = publish.frame.saturating_sub(FRAMES_MAX as u64);
            frames.extend(noted_frames(self.engine, publish, true, io).split_off(&repeatable));
        }
        let (key, connection) = (
            sequenced_key(self.engine, &publish.publisher, reason.is_error()),
            publish.connection,
        );
        transaction.put(key, &SequencedRow { connection, frames });
    }
}

/// The frames in a [`SequencedRow`] of the connection that has sent a message.
pub(super) fn noted_frames(engine: &Engine, publish: &Publish, of_refusals: bool, io: &Io<'_>) -> BTreeMap<u64, u32> {
    let row = engine.row_or_log::<SequencedRow>(&sequenced_key(engine, &publish.publisher, of_refusals), io);
    row.filter(|row| row.connection == publish.connection)
        .unwrap_or_default()
        .frames
}
