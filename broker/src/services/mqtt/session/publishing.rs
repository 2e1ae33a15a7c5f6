//! Publishing: a client's messages leave its session.
//!
//! With QoS 1 the topic's shard commits the message and replies. With QoS 2 it only replies whether it would; then the
//! packet identifier and a durable effect are one batch here, so the message is published once however often it is
//! repeated (§4.3.3).

use super::messages::TO_JID;
use super::resources::is_client_barred;
use super::{FrameRef, qualified, transaction_of};
use crate::engine::{Engine, Io, RefusalReason, Transaction};
use crate::link::address::ID_BYTES_MAX;
use crate::link::mqtt as link;
use crate::link::mqtt::Message;
use crate::mqtt::calls::Call;
use crate::mqtt::rows::received_key;
use crate::mqtt::{MqttService, Task};
use crate::pubsub::topic::index::is_reserved;
use crate::pubsub::topic::peer::{EffectBody, PeerBody, Publish};
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::xml::are_chars;

/// Where a message goes.
pub(super) enum Target {
    /// To a qualified topic.
    Topic(String),
    Jid(Jid),
}

impl MqttService<'_> {
    /// PUBLISH. Unless it is refused or has no number, its frame waits for one step.
    pub(super) fn client_publishes(
        &mut self,
        frame_ref: FrameRef,
        repeat: bool,
        publish: link::Publish,
        io: &mut Io<'_>,
    ) -> Result<(), Reason> {
        let id = publish.id;
        if publish.is_first {
            self.release_restored(&frame_ref.client, id, io);
        }
        if publish.message.qos == 2 && self.has_received(&frame_ref.client, id, io) {
            self.accept_exactly_once(frame_ref, id, None, io);
            return Ok(());
        }
        let target = target_of(self.engine, &frame_ref.client, &publish.message);
        let topic = match target.inspect_err(|_| io.count_refusal(RefusalReason::MqttPublish))? {
            Target::Topic(topic) => topic,
            Target::Jid(to) => return self.client_sends(frame_ref, repeat, to, &publish, io),
        };
        let to = self.engine.config().shard_of(&topic);
        if self.would_overtake_will(&frame_ref.client, to) {
            io.count_refusal(RefusalReason::ForwardTimeout);
            return Err(Reason::UNSPECIFIED_ERROR);
        }
        let awaited = (frame_ref.frame != 0).then(|| frame_ref.clone());
        let query = PeerBody::Publish(Publish {
            topic,
            publisher: frame_ref.client,
            message: publish.message,
            connection: frame_ref.connection,
            frame: frame_ref.frame,
            repeat,
        });
        match awaited {
            Some(frame_ref) => self.call_topic(Call::new(to, Some(query), frame_ref, id), io),
            None => self.engine.defer(query.to(to, 0)),
        }
        Ok(())
    }

    fn has_received(&self, client: &str, id: u32, io: &Io<'_>) -> bool {
        self.engine
            .row_or_log::<()>(&received_key(self.engine, client, id), io)
            .is_some()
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

    /// Notes a packet identifier, and has the message published unless the identifier was known.
    pub(in crate::services::mqtt) fn accept_exactly_once(
        &mut self,
        frame_ref: FrameRef,
        id: u32,
        publish: Option<Publish>,
        io: &mut Io<'_>,
    ) {
        let Some(client) = self.mqtt.sessions.holder(&frame_ref) else {
            return;
        };
        client.has_received = true;
        let mut transaction = transaction_of(&frame_ref.client);
        if !self.has_received(&frame_ref.client, id, io) {
            transaction.put(received_key(self.engine, &frame_ref.client, id), &());
            if let Some(publish) = publish {
                let to = self.engine.config().shard_of(&publish.topic);
                self.engine
                    .enqueue_effect(&mut transaction, to, EffectBody::Publish(publish).into(), io);
            }
        }
        self.finish_step(transaction, frame_ref, Reason::SUCCESS, io);
    }

    /// PUBREL: the packet identifier is free again.
    pub(super) fn client_releases(&mut self, frame_ref: FrameRef, repeat: bool, id: u32, io: &mut Io<'_>) {
        let (mut transaction, mut reason) = (transaction_of(&frame_ref.client), Reason::SUCCESS);
        if self.has_received(&frame_ref.client, id, io) {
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
    if is_reserved(topic) || is_client_barred(engine.config(), client) {
        return Err(Reason::NOT_AUTHORIZED);
    }
    qualified(engine.config(), client, topic)
        .map(Target::Topic)
        .ok_or(Reason::NOT_AUTHORIZED)
}
