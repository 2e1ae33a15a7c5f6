//! Publishing: a client's message begins with a question to its topic. The answers are taken in order by `sequencing`.
//!
//! With QoS 2 the packet identifier is committed together with the message's durable effects, so the message is
//! published once however often it is repeated (§4.3.3).

use super::messages::TO_JID;
use super::{FrameRef, qualified, things, transaction_of};
use crate::rows::received_key;
use crate::{MqttService, Task};
use heronry_broker_engine::devices::{Cause, Incident};
use heronry_broker_engine::engine::{Engine, Io, RefusalReason, Transaction};
use heronry_broker_engine::link::address::ID_BYTES_MAX;
use heronry_broker_engine::link::mqtt as link;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::quotas::Quota;
use heronry_broker_engine::topic_index::is_reserved;
use heronry_broker_pubsub::topic::things::is_for_service;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::xml::are_chars;

/// Where a message goes.
pub(super) enum Target {
    /// To a qualified topic.
    Topic(String),
    /// To an address, which is the client's twin for a topic below `$things/`.
    Jid(Jid),
}

impl MqttService<'_> {
    /// PUBLISH. If it has a number, its frame waits for one step.
    pub(super) fn client_publishes(
        &mut self,
        frame_ref: FrameRef,
        repeat: bool,
        publish: link::Publish,
        io: &mut Io<'_>,
    ) {
        if publish.is_first {
            self.release_restored(&frame_ref.client, publish.id, io);
        }
        if publish.message.qos == 2 && has_received(self.engine, &frame_ref.client, publish.id, io) {
            return self.accept_exactly_once(frame_ref, publish.id, io);
        }
        let (meter, config) = (self.engine.meter(), self.engine.config());
        if publish.message.needs_room() && !repeat && meter.is_full(config, &frame_ref.client) {
            io.count_refusal(Quota::StoredBytes.refusal());
            io.report(refusal_of(
                &frame_ref.client,
                &publish.message,
                Quota::StoredBytes.reason(),
            ));
            return self.begin_turn(frame_ref, false, Err(Quota::StoredBytes.reason()), publish, io);
        }
        let refusal = match target_of(self.engine, &frame_ref.client, &publish.message) {
            Ok(Target::Topic(topic)) => return self.begin_turn(frame_ref, repeat, Ok(topic), publish, io),
            Ok(Target::Jid(to)) => self.client_sends(frame_ref.clone(), repeat, to, &publish, io).err(),
            Err(reason) => {
                io.count_refusal(RefusalReason::MqttPublish);
                io.report(refusal_of(&frame_ref.client, &publish.message, reason));
                Some(reason)
            }
        };
        // A message without a number has no answer that could carry a refusal.
        if let Some(reason) = refusal.filter(|_| frame_ref.frame != 0) {
            self.begin_turn(frame_ref, false, Err(reason), publish, io);
        }
    }

    /// Frees a packet identifier that has come from a backup: its client has released it since, and uses it again.
    fn release_restored(&mut self, client: &str, id: u32, io: &mut Io<'_>) {
        let key = received_key(self.engine, client, id);
        if self.engine.row_or_log::<bool>(&key, io) == Some(true) {
            let mut transaction = transaction_of(client);
            transaction.delete(key);
            self.engine.finish(transaction, io);
        }
    }

    /// Notes the packet identifier of a message with QoS 2 that is published, and answers its frame.
    pub(super) fn accept_exactly_once(&mut self, frame_ref: FrameRef, id: u32, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.holder(&frame_ref) else {
            return;
        };
        client.has_received = true;
        let mut transaction = transaction_of(&frame_ref.client);
        note_received(self.engine, &mut transaction, &frame_ref.client, id, io);
        self.finish_step(transaction, frame_ref, Reason::SUCCESS, io);
    }

    /// PUBREL: the packet identifier is free again.
    pub(super) fn client_releases(&mut self, frame_ref: FrameRef, repeat: bool, id: u32, io: &mut Io<'_>) {
        let (mut transaction, mut reason) = (transaction_of(&frame_ref.client), Reason::SUCCESS);
        if has_received(self.engine, &frame_ref.client, id, io) {
            transaction.delete(received_key(self.engine, &frame_ref.client, id));
        } else if !repeat {
            reason = Reason::PACKET_IDENTIFIER_NOT_FOUND;
        }
        self.finish_step(transaction, frame_ref, reason, io);
    }

    /// A step of a frame ends when this transaction, and those of its account before it, are committed.
    pub(super) fn finish_step(
        &mut self,
        mut transaction: Transaction,
        frame_ref: FrameRef,
        reason: Reason,
        io: &mut Io<'_>,
    ) {
        transaction.cause(Task::Step(frame_ref, reason));
        self.engine.finish(transaction, io);
    }
}

/// The incident of a message that is refused before its topic is asked.
fn refusal_of(client: &str, message: &Message, reason: Reason) -> Incident {
    let mut incident = Incident::of_mqtt_refusal(client, &message.topic, reason);
    if reason == Reason::QUOTA_EXCEEDED {
        incident.cause = Cause::TooLarge;
    }
    incident
}

fn has_received(engine: &Engine, client: &str, id: u32, io: &Io<'_>) -> bool {
    engine.row_or_log::<()>(&received_key(engine, client, id), io).is_some()
}

/// Notes the packet identifier of a message with QoS 2, and returns whether it is new.
pub(super) fn note_received(
    engine: &Engine,
    transaction: &mut Transaction,
    client: &str,
    id: u32,
    io: &Io<'_>,
) -> bool {
    let is_new = !has_received(engine, client, id, io);
    if is_new {
        transaction.put(received_key(engine, client, id), &());
    }
    is_new
}

pub(super) fn target_of(engine: &Engine, client: &str, message: &Message) -> Result<Target, Reason> {
    let topic = &message.topic;
    let item = engine.config().limits.pubsub.payload_bound(engine.feature_level());
    let bytes_max = engine.config().limits.mqtt.payload_bytes_max;
    if message.exceeds(bytes_max, item).is_some() {
        return Err(Reason::QUOTA_EXCEEDED);
    }
    if let Some(to) = topic.strip_prefix(TO_JID) {
        return super::messages::recipient(to)
            .map(Target::Jid)
            .ok_or(Reason::TOPIC_NAME_INVALID);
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
