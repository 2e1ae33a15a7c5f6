//! Sequencing: the messages of a connection are sent on in the order of its frames, whichever topic answers first
//! (`docs/decisions/0034-path-of-a-publish.md`).

pub(super) mod births;
pub(super) mod shadows;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::profiles::copy_to_twin;
use super::publishing::note_received;
use super::{Client, FrameRef, Sessions, transaction_of};
use crate::rows::{SequencedRow, sequenced_key};
use crate::{MqttService, Task};
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::{BatchNo, Effect, Engine, Io, Pipeline, RefusalReason, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt as link;
use heronry_broker_engine::link::mqtt::peer::{Audience, EffectBody, PeerBody, Publish, Reply, Routing};
use heronry_broker_engine::link::mqtt::{FRAMES_MAX, LABEL_DENIED};
use heronry_broker_pubsub::topic::recording;
use heronry_broker_pubsub::{Pubsub, PubsubService};
use heronry_mqtt::Reason;

/// The publishes of a connection that are not sent on yet, in order. Its edge bounds their number.
#[derive(Debug, Default)]
pub(super) struct Turns {
    open: VecDeque<Turn>,
    /// How many of them need a commit or an answer: all but those with QoS 0 that are neither retained nor recorded.
    kept: usize,
    /// How many of them are retained.
    retained: usize,
    /// The first one waits for room in an outbox, or until its copy is in the twin.
    is_held: bool,
    /// The batch that the last message which is sent on waits for.
    committing: BatchNo,
}

#[derive(Debug)]
struct Turn {
    /// The number of its call; without a call, of the one before.
    call: u64,
    publish: Publish,
    /// Its packet identifier.
    id: u32,
    /// As in [`link::Publish`].
    is_strict: bool,
    /// A stream records it if its topic takes it.
    is_recorded: bool,
    /// The shard of its account, if that is another and records it for a stream with `unique_by`.
    recorder: Option<ShardId>,
    /// The twin of its account gets it if its topic takes it, and its label allows that.
    is_for_twin: bool,
    /// It has QoS 0 and its topic's shard is silent, so it is dropped rather than waited for.
    is_dispensable: bool,
    since: Duration,
    /// The topic's answer. It has no routing if the topic's shard delivers the message.
    answer: Option<Result<Option<Routing>, Reason>>,
}

impl Turns {
    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// The call of the first one.
    pub(super) fn first_call(&self) -> Option<u64> {
        self.open.front().map(|turn| turn.call)
    }

    /// Whether none needs a row.
    pub(super) fn are_volatile(&self) -> bool {
        self.kept == 0
    }

    /// Whether all messages have left.
    pub(super) fn are_over(&self, pipeline: &Pipeline<Effect>) -> bool {
        self.open.is_empty() && pipeline.is_committed(self.committing)
    }

    /// Whether the first one can be taken.
    pub(super) fn is_due(&self) -> bool {
        let is_answered = |turn: &Turn| turn.answer.is_some();
        let is_due = |first: &Turn| is_answered(first) || (first.is_dispensable && self.open.iter().any(is_answered));
        !self.is_held && self.open.front().is_some_and(is_due)
    }

    /// The topics whose messages go to a shard once a call has this reply.
    pub(super) fn delivered_in<'t>(
        &'t self,
        shard: ShardId,
        call: u64,
        reply: &'t Reply,
    ) -> impl Iterator<Item = &'t str> {
        let due = self.open.iter().map_while(move |turn| match &turn.answer {
            Some(answer) => Some((turn, answer.as_ref().ok().and_then(Option::as_ref))),
            None if turn.call == call => Some((turn, reply.routing.as_ref())),
            None => turn.is_dispensable.then_some((turn, None)),
        });
        due.filter_map(move |(turn, routing)| {
            let is_reached = routing?.audiences.iter().any(|audience| audience.shard() == shard);
            is_reached.then_some(turn.publish.topic.as_str())
        })
    }

    fn insert(&mut self, at: usize, turn: Turn) {
        self.kept += usize::from(!turn.publish.message.is_volatile() || turn.is_recorded);
        self.retained += usize::from(turn.publish.message.retain);
        self.open.insert(at, turn);
    }

    fn of_call(&mut self, call: u64) -> Option<&mut Turn> {
        let at = self.open.partition_point(|turn| turn.call < call);
        self.open
            .get_mut(at)
            .filter(|turn| turn.call == call && turn.answer.is_none())
    }
}

impl Turn {
    /// A shard that the message is for and whose outbox is full.
    fn strained_by(&self, engine: &Engine, elapsed: Duration) -> Option<ShardId> {
        let routing = self
            .answer
            .as_ref()?
            .as_ref()
            .ok()?
            .as_ref()
            .filter(|_| self.publish.message.qos > 0)?;
        let mut shards = routing.audiences.iter().map(Audience::shard).chain(self.recorder);
        shards.find(|shard| is_full(engine, *shard, elapsed))
    }
}

fn is_full(engine: &Engine, to: ShardId, elapsed: Duration) -> bool {
    engine.peers().pressure(to, elapsed).owed >= engine.config().limits.pubsub.outbox_max
}

impl Sessions {
    /// The question of a call for a new leader of its topic's shard. There is none with QoS 0, which is never repeated,
    /// and none of a connection that has ended, which would follow its will.
    pub(crate) fn to_repeat(&mut self, frame_ref: &FrameRef, call: u64) -> Option<Publish> {
        let publish = &self.frames_of(frame_ref)?.turns.of_call(call)?.publish;
        (!publish.message.is_volatile()).then(|| Publish {
            // Only its frame tells a repeat from the next message.
            repeat: publish.frame != 0,
            ..publish.clone()
        })
    }
}

impl MqttService<'_> {
    /// Admits a message for a qualified topic, and finds out where it goes. One that is refused, or was published under a
    /// former leader, only waits for its turn.
    pub(super) fn begin_turn(
        &mut self,
        frame_ref: FrameRef,
        repeat: bool,
        topic: Result<String, Reason>,
        packet: link::Publish,
        io: &mut Io<'_>,
    ) {
        let refusal = topic.as_ref().err().copied();
        let first_shard = self
            .mqtt
            .sessions
            .splits
            .first_shard(frame_ref.connection, self.engine.id());
        let publish = Publish {
            topic: topic.unwrap_or_default(),
            publisher: frame_ref.client,
            message: packet.message,
            connection: frame_ref.connection,
            frame: frame_ref.frame,
            repeat,
            is_sequenced: self.engine.feature_level() >= levels::SEQUENCER,
            first_shard: first_shard.map(|shard| shard.0.into()),
            ..Publish::default()
        };
        let mut turn = Turn {
            call: self.mqtt.calls.last(),
            publish,
            id: packet.id,
            is_strict: packet.is_strict,
            is_recorded: false,
            recorder: None,
            is_for_twin: false,
            is_dispensable: false,
            since: io.elapsed,
            answer: None,
        };
        let home = self.engine.config().shard_of(&turn.publish.topic);
        let admitted = self.admit(&mut turn, home, refusal, io);
        if (turn.is_recorded || repeat) && turn.publish.message.qos > 0 {
            let elsewhere = self.home_of(&turn.publish.publisher);
            turn.recorder = elsewhere.filter(|_| recording::is_unique(self.engine, &turn.publish.topic));
        }
        match (admitted, turn.publish.frame) {
            (Err(_), 0) => {}
            (Ok(()), 0) if !turn.publish.is_sequenced => self.engine.defer(PeerBody::Publish(turn.publish).to(home, 0)),
            (Ok(()), _) => self.route(turn, home, io),
            (Err(reason), _) => {
                turn.answer = Some(if reason == Reason::SUCCESS {
                    Ok(None)
                } else {
                    Err(reason)
                });
                self.add_turn(turn);
            }
        }
    }

    /// Decides all that the publisher's shard can about a message for a topic of the shard `home`, and notes where it is
    /// copied.
    ///
    /// # Errors
    /// Its answer, if that needs no topic: a refusal, or success for a message that has been published before.
    fn admit(
        &mut self,
        turn: &mut Turn,
        home: ShardId,
        refusal: Option<Reason>,
        io: &mut Io<'_>,
    ) -> Result<(), Reason> {
        let publish = &turn.publish;
        let (client, message) = (&*publish.publisher, &publish.message);
        let has_relayed = |it: &Client| it.has_relayed(self.engine, publish, io);
        if !message.properties.is_empty() && self.mqtt.sessions.is(client, has_relayed) {
            return Err(Reason::SUCCESS);
        }
        if let Some(known) = refusal.or_else(|| self.former_answer(publish, io)) {
            return Err(known);
        }
        let permit = self.may_publish(client, &publish.topic, message, io);
        let permit = permit.map_err(|denial| self.denied_publish(client, message, &denial, turn.is_strict))?;
        if self.engine.refuses_payload(client, &publish.topic, message, io) {
            return Err(self.refused_payload(client, message, turn.is_strict));
        }
        if self.would_overtake_will(client, home) {
            io.count_refusal(RefusalReason::ForwardTimeout);
            return Err(Reason::UNSPECIFIED_ERROR);
        }
        if publish.is_sequenced {
            turn.is_recorded = recording::admit(self.engine, publish).map_err(|quota| {
                io.count_refusal(quota.refusal());
                io.report(Incident::of_mqtt_refusal(client, &message.topic, quota.reason()));
                quota.reason()
            })?;
        }
        turn.is_for_twin = self.mqtt.sessions.report_to_twin(self.engine, &permit, io);
        Ok(())
    }

    /// Gets the routing of an admitted message: from a lease, or by a question to its topic or to a twin.
    fn route(&mut self, mut turn: Turn, home: ShardId, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.clients.get(&*turn.publish.publisher) else {
            return;
        };
        let publish = &mut turn.publish;
        let for_twin = shadows::question(self.engine, publish, io);
        let is_birth = births::is_birth(self.engine.config(), &publish.message.topic);
        // A lease has an earlier stamp than a retained value that is under way.
        let follows_value = client.frames.as_ref().is_some_and(|it| it.turns.retained > 0);
        let mut topics = PubsubService::new(self.engine, self.pubsub);
        if for_twin.is_none()
            && !(is_birth || follows_value)
            && let Some(routing) = topics.route_by_lease(home, publish, io)
        {
            let is_next = client.frames.is_none() && client.refusal.is_none();
            if publish.frame == 0 && is_next && !(turn.is_recorded || turn.is_for_twin) {
                let mut transaction = Transaction::of_shard();
                topics.send_routed(&mut transaction, turn.publish, routing, io);
                return self.engine.defer_all(transaction.effects);
            }
            if publish.frame == 0 {
                self.engine.defer(Task::Sent(publish.publisher.clone()));
            }
            turn.answer = Some(Ok(Some(routing)));
            return self.add_turn(turn);
        }
        let (calls, frame_ref) = (
            &mut self.mqtt.calls,
            client.frame_ref(&*publish.publisher, publish.frame),
        );
        let for_twin = match for_twin {
            Some(question) => {
                turn.call = calls.next_number(io);
                Some((question, (frame_ref, publish.repeat), turn.call))
            }
            None => {
                turn.call = calls.ask_topic(self.engine, home, publish, frame_ref, io);
                None
            }
        };
        if is_birth {
            calls.reserve();
        }
        turn.is_dispensable = publish.message.is_volatile() && calls.is_silent(home);
        self.add_turn(turn);
        if let Some((question, frame, call)) = for_twin {
            self.ask_twin(question, frame, call);
        }
    }

    fn add_turn(&mut self, turn: Turn) {
        if let Some(client) = self.mqtt.sessions.clients.get_mut(&*turn.publish.publisher) {
            let turns = &mut client.frames.get_or_insert_default().turns;
            turns.insert(turns.open.len(), turn);
        }
    }

    /// The answer that a former leader has committed for a repeated frame.
    fn former_answer(&self, publish: &Publish, io: &Io<'_>) -> Option<Reason> {
        if !publish.repeat {
            return None;
        }
        let refusal = noted_frames(self.engine, publish, true, io).remove(&publish.frame);
        let is_published = || {
            let last = noted_frames(self.engine, publish, false, io).pop_last();
            publish.message.qos < 2 && last.is_some_and(|(last, _)| publish.frame <= last)
        };
        refusal
            .map(|code| Reason(code as u8))
            .or_else(|| is_published().then_some(Reason::SUCCESS))
    }

    /// Takes the answer of a topic.
    pub(crate) fn topic_answered(&mut self, frame_ref: &FrameRef, call: u64, mut reply: Reply, io: &mut Io<'_>) {
        let Some(turns) = self.mqtt.sessions.frames_of(frame_ref).map(|frames| &mut frames.turns) else {
            return;
        };
        if let Some(turn) = turns.of_call(call) {
            if let Some((lease, routing)) = reply.lease.take().zip(reply.routing.as_ref()) {
                PubsubService::new(self.engine, self.pubsub).take_lease(&turn.publish, turn.since, routing, *lease);
            }
            let reason = reply.reason();
            let default = reply
                .routing
                .as_ref()
                .and_then(|routing| routing.default_label.as_deref());
            turn.publish.message.label_by_default(default);
            let is_ignored = || {
                turn.is_strict
                    && super::rights::ignores_denied(
                        self.engine.config(),
                        &turn.publish.publisher,
                        &turn.publish.message,
                    )
            };
            turn.answer = Some(match reason {
                LABEL_DENIED if is_ignored() => Err(super::rights::IGNORED),
                _ if reason.is_error() => Err(reason),
                _ => Ok(reply.routing),
            });
        }
        let is_due = turns.is_due();
        if self.engine.config().retains_births {
            self.copy_birth(frame_ref, call, io);
        }
        if is_due {
            self.advance_frames(&frame_ref.client, io);
        }
    }

    /// Takes a client's turns that are due.
    pub(super) fn take_turns(&mut self, name: &str, io: &mut Io<'_>) {
        let Sessions {
            clients,
            strained,
            flushes,
            ..
        } = &mut self.mqtt.sessions;
        let Some(client) = clients.get_mut(name) else { return };
        let timeout = self.engine.config().limits.forward_timeout;
        let mut turning = Turning {
            engine: self.engine,
            pubsub: self.pubsub,
            client,
        };
        while let Some(turns) = turning.turns().filter(|turns| turns.is_due())
            && let Some(mut turn) = turns.open.pop_front()
        {
            match turn.strained_by(turning.engine, io.elapsed) {
                Some(shard) if io.elapsed < turn.since + timeout => {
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
            let is_accepted = matches!(turn.answer, Some(Ok(Some(_)))) && turning.client.refusal.is_none();
            if std::mem::take(&mut turn.is_for_twin) && is_accepted {
                // The twin's batch precedes that of the message, and so its acknowledgement.
                copy_to_twin(turning.engine, name, &turn.publish.message);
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
        for shard in Vec::from_iter(self.mqtt.sessions.strained.keys().copied()) {
            while !is_full(self.engine, shard, io.elapsed)
                && let Some(clients) = self.mqtt.sessions.strained.get_mut(&shard)
                && let Some(name) = clients.pop_front()
            {
                self.try_again(&name, io);
            }
        }
        self.mqtt.sessions.strained.retain(|_, clients| !clients.is_empty());
    }

    /// Goes on with the turns of a client whose first one was held.
    pub(crate) fn try_again(&mut self, name: &str, io: &mut Io<'_>) {
        let client = self.mqtt.sessions.clients.get_mut(name);
        if let Some(frames) = client.and_then(|client| client.frames.as_mut()) {
            frames.turns.is_held = false;
            self.advance_frames(name, io);
        }
    }

    /// Refuses publishes that have waited too long for an outbox.
    pub(crate) fn tick_sequencer(&mut self, io: &mut Io<'_>) {
        for name in std::mem::take(&mut self.mqtt.sessions.strained).into_values().flatten() {
            self.try_again(&name, io);
        }
    }
}

/// A client whose turns are being taken.
struct Turning<'a> {
    engine: &'a mut Engine,
    pubsub: &'a mut Pubsub,
    client: &'a mut Client,
}

impl Turning<'_> {
    fn turns(&mut self) -> Option<&mut Turns> {
        self.client.frames.as_mut().map(|frames| &mut frames.turns)
    }

    fn put_back(&mut self, turn: Turn) {
        if let Some(turns) = self.turns() {
            turns.open.push_front(turn);
            turns.is_held = true;
        }
    }

    /// Sends a message on, or refuses it. Its frame is done when that is committed.
    fn take(&mut self, mut turn: Turn, io: &mut Io<'_>) {
        let (frame, is_volatile) = (turn.publish.frame, turn.publish.message.is_volatile());
        // The packet identifier of QoS 2, or the twin of a thing with a profile, is in an earlier batch.
        let follows_batch = turn.publish.message.qos == 2 || self.client.has_profile.get() == Some(true);
        let answer = turn.answer.take().unwrap_or(Err(Reason::UNSPECIFIED_ERROR));
        let answer = self.client.refusal.map_or(answer, Err);
        let reason = answer.as_ref().err().copied().unwrap_or(Reason::SUCCESS);
        if reason.is_error() && turn.is_strict {
            self.client.refusal = Some(reason);
        }
        let Some(turns) = self.turns() else { return };
        turns.kept -= usize::from(!is_volatile || turn.is_recorded);
        turns.retained -= usize::from(turn.publish.message.retain);
        let committing = turns.committing;
        let waits = turn.publish.message.qos > 0 || !self.engine.pipeline().is_committed(committing);
        let frame_ref = waits.then(|| self.client.frame_ref(&*turn.publish.publisher, frame));
        let recorder = turn.recorder.filter(|_| !reason.is_error());
        let mut transaction = self.transaction_for(turn, answer, io);
        let has_work = recorder.is_some() || !(transaction.writes.is_empty() && transaction.effects.is_empty());
        let Some(frames) = &mut self.client.frames else { return };
        match frame_ref {
            Some(frame_ref) if follows_batch || has_work => {
                transaction.cause(match (frame, recorder) {
                    (0, _) => Task::Sent(frame_ref.client),
                    (_, Some(recorder)) => Task::StepAfterRecord(frame_ref, recorder),
                    _ => Task::Step(frame_ref, reason),
                });
                self.engine.finish(transaction, io);
                frames.turns.committing = self.engine.pipeline().waits_for(None);
            }
            _ => {
                self.engine.defer_all(transaction.effects);
                if frame != 0 {
                    frames.step(frame, 0, reason);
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
fn noted_frames(engine: &Engine, publish: &Publish, of_refusals: bool, io: &Io<'_>) -> BTreeMap<u64, u32> {
    let row = engine.row_or_log::<SequencedRow>(&sequenced_key(engine, &publish.publisher, of_refusals), io);
    row.filter(|row| row.connection == publish.connection)
        .unwrap_or_default()
        .frames
}
