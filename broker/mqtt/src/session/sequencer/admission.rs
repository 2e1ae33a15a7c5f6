//! Admission: all that the publisher's shard decides about a publish.

use super::sending::noted_frames;
use super::turns::Turn;
use crate::MqttService;
use crate::session::messages::{TO_JID, recipient};
use crate::session::{Client, FrameRef, qualified, things};
use heronry_broker_engine::devices::Incident;
use heronry_broker_engine::engine::{Engine, Io, RefusalReason};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::mqtt as link;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Publish};
use heronry_broker_engine::quotas::Quota;
use heronry_broker_engine::topic_index::is_reserved;
use heronry_broker_pubsub::topic::recording;
use heronry_broker_pubsub::topic::things::is_for_service;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::xml::are_chars;

/// Where a message goes.
pub(in crate::session) enum Target {
    /// To a qualified topic.
    Topic(String),
    /// To an address, which is the client's twin for a topic below `$things/`.
    Jid(Jid),
}

/// What follows for a message that is not refused.
enum Admitted {
    /// It goes to its topic, which is in this shard.
    ToTopic(ShardId),
    ToJid(Jid),
    /// It has been published before, and is only acknowledged.
    Before,
}

impl MqttService<'_> {
    /// PUBLISH. If it has a number, its frame waits for one step. Every answer waits for its turn, also a refusal.
    pub(super) fn client_publishes(
        &mut self,
        frame_ref: FrameRef,
        repeat: bool,
        packet: link::Publish,
        io: &mut Io<'_>,
    ) {
        if self.is_received(&frame_ref.client, &packet, io) {
            return self.accept_exactly_once(frame_ref, packet.id, io);
        }
        let mut turn = self.turn_for(frame_ref, repeat, packet, io);
        let admitted = self.admit(&mut turn, io);
        if (turn.is_recorded || repeat) && turn.publish.message.qos > 0 {
            let elsewhere = self.home_of(&turn.publish.publisher);
            turn.recorder = elsewhere.filter(|_| recording::is_unique(self.engine, &turn.publish.topic));
        }
        match admitted {
            Ok(Admitted::ToTopic(home)) if turn.publish.frame == 0 && !turn.publish.is_sequenced => {
                self.engine.defer(PeerBody::Publish(turn.publish).to(home, 0));
            }
            Ok(Admitted::ToTopic(home)) => self.route(turn, home, io),
            Ok(Admitted::ToJid(to)) => {
                if let Err(reason) = self.client_sends(to, &turn.publish, (turn.id, turn.is_strict), io) {
                    report_unanswered(&turn.publish, reason, io);
                    self.mqtt.sequencer.add_answered(turn, Err(reason));
                }
            }
            Ok(Admitted::Before) => self.mqtt.sequencer.add_answered(turn, Ok(())),
            Err(reason) => self.mqtt.sequencer.add_answered(turn, Err(reason)),
        }
    }

    /// The turn of a packet, before anything is decided.
    pub(super) fn turn_for(&self, frame_ref: FrameRef, repeat: bool, packet: link::Publish, io: &Io<'_>) -> Turn {
        let splits = &self.mqtt.sessions.splits;
        let first_shard = splits.first_shard(frame_ref.connection, self.engine.id());
        Turn {
            call: self.mqtt.sequencer.calls.last(),
            publish: Publish {
                publisher: frame_ref.client,
                message: packet.message,
                connection: frame_ref.connection,
                frame: frame_ref.frame,
                repeat,
                is_sequenced: self.engine.feature_level() >= levels::SEQUENCER,
                first_shard: first_shard.map(|shard| shard.0.into()),
                ..Publish::default()
            },
            id: packet.id,
            is_strict: packet.is_strict,
            since: io.elapsed,
            ..Turn::default()
        }
    }

    /// Decides whether a message is taken, and notes its topic and where it is copied.
    ///
    /// # Errors
    /// The reason code of its refusal, which is counted and reported by then.
    fn admit(&mut self, turn: &mut Turn, io: &mut Io<'_>) -> Result<Admitted, Reason> {
        let publish = &mut turn.publish;
        let has_relayed = |it: &Client| it.has_relayed(self.engine, publish, io);
        let is_relayed = !publish.message.properties.is_empty() && self.client_is(&publish.publisher, io, has_relayed);
        let needs_room = publish.message.needs_room() && !publish.repeat;
        if needs_room && self.engine.meter().is_full(self.engine.config(), &publish.publisher) {
            if is_relayed {
                return Ok(Admitted::Before);
            }
            return Err(refuse(
                publish,
                Quota::StoredBytes.refusal(),
                Quota::StoredBytes.reason(),
                io,
            ));
        }
        publish.topic = match target_of(self.engine, &publish.publisher, &publish.message) {
            Ok(Target::Topic(topic)) => topic,
            Ok(Target::Jid(to)) => return Ok(Admitted::ToJid(to)),
            Err(_) if is_relayed => return Ok(Admitted::Before),
            Err(reason) => {
                refuse_target(self.engine, &publish.publisher, &publish.message, reason, io);
                return Err(reason);
            }
        };
        let publish = &turn.publish;
        if is_relayed || (publish.repeat && self.was_published(publish, io)?) {
            return Ok(Admitted::Before);
        }
        let (client, message) = (&*publish.publisher, &publish.message);
        let home = self.engine.config().shard_of(&publish.topic);
        let permit = self.may_publish(client, &publish.topic, message, io);
        let permit = permit.map_err(|denial| self.denied_publish(client, message, &denial, turn.is_strict))?;
        if self.engine.refuses_payload(client, &publish.topic, message, io) {
            return Err(self.refused_payload(client, message, turn.is_strict));
        }
        if self.would_overtake_will(client, home) {
            return Err(refuse(
                publish,
                RefusalReason::ForwardTimeout,
                Reason::UNSPECIFIED_ERROR,
                io,
            ));
        }
        if publish.is_sequenced {
            turn.is_recorded = recording::admit(self.engine, publish).map_err(|quota| {
                io.count_refusal(quota.refusal());
                io.report(Incident::of_mqtt_refusal(client, &message.topic, quota.reason()));
                quota.reason()
            })?;
        }
        turn.is_for_twin = self.mqtt.sessions.report_to_twin(self.engine, &permit, io);
        if self.mqtt.sessions.may_answer(client)
            && self.mqtt.sessions.report_answer(self.engine, publish, io)
            && message.qos > 0
        {
            (turn.is_answer, turn.awaits_answer) = (true, true);
        }
        Ok(Admitted::ToTopic(home))
    }

    /// Whether a former leader has published the message of a repeated frame.
    ///
    /// # Errors
    /// That leader's refusal.
    fn was_published(&self, publish: &Publish, io: &Io<'_>) -> Result<bool, Reason> {
        if let Some(code) = noted_frames(self.engine, publish, true, io).remove(&publish.frame) {
            return Err(Reason(code as u8));
        }
        let last = noted_frames(self.engine, publish, false, io).pop_last();
        Ok(publish.message.qos < 2 && last.is_some_and(|(last, _)| publish.frame <= last))
    }
}

/// Counts and reports a refusal, and returns its code.
fn refuse(publish: &Publish, counted: RefusalReason, reason: Reason, io: &mut Io<'_>) -> Reason {
    io.count_refusal(counted);
    io.report(Incident::of_mqtt_refusal(
        &publish.publisher,
        &publish.message.topic,
        reason,
    ));
    reason
}

/// Counts and reports that [`target_of`] has refused a message or a will.
#[cold]
pub(in crate::session) fn refuse_target(
    engine: &Engine,
    client: &str,
    message: &Message,
    reason: Reason,
    io: &mut Io<'_>,
) {
    let limits = &engine.config().limits;
    let item = limits.pubsub.payload_bound(engine.feature_level());
    io.count_refusal(RefusalReason::MqttPublish);
    io.report(match message.exceeds(limits.mqtt.payload_bytes_max, item) {
        Some(bound) => Incident::of_size(message.payload.len(), &bound)
            .of(client)
            .about(&message.topic),
        None => Incident::of_mqtt_refusal(client, &message.topic, reason),
    });
}

/// Reports the refusal of a message with QoS 0. The edge reports the others, when it answers them.
#[cold]
fn report_unanswered(publish: &Publish, reason: Reason, io: &mut Io<'_>) {
    if publish.message.qos == 0 {
        io.report(Incident::of_reason_code(&publish.message.topic, reason, None).of(&publish.publisher));
    }
}

/// Where a client's message goes.
///
/// # Errors
/// It is too large, or its topic is invalid or reserved.
pub(in crate::session) fn target_of(engine: &Engine, client: &str, message: &Message) -> Result<Target, Reason> {
    let topic = &message.topic;
    let item = engine.config().limits.pubsub.payload_bound(engine.feature_level());
    let bytes_max = engine.config().limits.mqtt.payload_bytes_max;
    if message.exceeds(bytes_max, item).is_some() {
        return Err(Reason::QUOTA_EXCEEDED);
    }
    if let Some(to) = topic.strip_prefix(TO_JID) {
        return recipient(to).map(Target::Jid).ok_or(Reason::TOPIC_NAME_INVALID);
    }
    if topic.len() > ID_BYTES_MAX || !are_chars(topic) {
        return Err(Reason::TOPIC_NAME_INVALID);
    }
    if is_for_service(topic) {
        return things::own_twin(engine, client).map(Target::Jid);
    }
    if is_reserved(topic) {
        return Err(Reason::NOT_AUTHORIZED);
    }
    qualified(engine.config(), client, topic)
        .map(Target::Topic)
        .ok_or(Reason::NOT_AUTHORIZED)
}
