//! Publishes with QoS 2. The packet identifier is committed together with the message's durable effects, so the message is
//! published once however often it is repeated (§4.3.3).

use super::{FrameRef, transaction_of};
use crate::MqttService;
use crate::rows::received_key;
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::mqtt as link;
use heronry_mqtt::Reason;

impl MqttService<'_> {
    /// Whether a message has QoS 2 and is published already.
    pub(super) fn is_received(&mut self, client: &str, packet: &link::Publish, io: &mut Io<'_>) -> bool {
        if packet.is_first {
            self.release_restored(client, packet.id, io);
        }
        packet.message.qos == 2 && has_received(self.engine, client, packet.id, io)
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
        let Some(client) = self.mqtt.sessions.holder_if_awake(&frame_ref) else {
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
