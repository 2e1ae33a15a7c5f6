//! Sending: a publication leaves for the shards of its subscribers, from the shard of its publisher or of its topic.

use prost::Message;

use super::credit::DELIVERY_BYTES;
use crate::PubsubService;
use crate::event_key;
use heronry_broker_engine::engine::{Io, RefusalReason, Transaction};
use heronry_broker_engine::link::Durable;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::MqttEffect;
use heronry_broker_engine::link::mqtt::peer::{Audience, Deliver, EffectBody, PeerBody, Publication, Publish, Routing};
use heronry_rows::Rows as _;

/// Bytes of the copies of a publication in outboxes. Beyond: they refer to one row.
const COPIES_BYTES_MAX: usize = 32 << 10;

impl PubsubService<'_> {
    /// Sends a client's message where its topic has said.
    pub fn send_routed(
        &mut self,
        transaction: &mut Transaction,
        mut publish: Publish,
        routing: Routing,
        io: &mut Io<'_>,
    ) {
        if routing.drops_payload {
            publish.message.payload.clear();
        }
        let is_will = publish.is_will();
        let publication = Publication {
            topic: publish.topic,
            publisher: publish.publisher,
            messages: vec![publish.message],
            at: routing.at,
            commands: Vec::new(),
        };
        match is_will {
            true => self.send_screened(transaction, publication, routing.audiences, io),
            false => self.send_publication(transaction, publication, routing.audiences, io),
        }
    }

    /// Sends a publication to each audience: as a durable effect, unless it has QoS 0.
    pub(super) fn send_publication(
        &mut self,
        transaction: &mut Transaction,
        publication: Publication,
        audiences: Vec<Audience>,
        io: &mut Io<'_>,
    ) {
        let (is_durable, copies) = (
            publication.messages.iter().any(|message| message.qos > 0),
            audiences.len(),
        );
        let is_large = is_durable && copies > 1 && copies * publication.encoded_len() > COPIES_BYTES_MAX;
        let event = is_large.then(|| self.engine.stamp(io).0);
        if let Some(stamp) = event {
            transaction.put(event_key(self.engine.own_slot(), stamp), &publication);
        }
        for (audience, publication) in audiences.into_iter().zip(std::iter::repeat_n(publication, copies)) {
            let to = audience.shard();
            let deliver = Deliver {
                publication,
                readers: audience.readers,
                members: audience.members,
                event: None,
                is_for_members: false,
                first_sent_in: None,
            };
            if is_large {
                let reference = Deliver {
                    publication: Publication::default(),
                    event,
                    ..deliver.clone()
                };
                let row = Durable::from(EffectBody::Deliver(reference)).encode();
                self.engine
                    .enqueue_durable(transaction, to, EffectBody::Deliver(deliver).into(), row, io);
            } else if is_durable {
                self.engine
                    .enqueue_effect(transaction, to, EffectBody::Deliver(deliver).into(), io);
            } else {
                self.send_at_most_once(transaction, to, deliver, io);
            }
        }
    }

    /// Sends a publication to the members of an audience, and to no other subscribers: durably, unless it has
    /// QoS 0.
    pub(crate) fn send_to_members(
        &mut self,
        transaction: &mut Transaction,
        publication: Publication,
        audience: Audience,
        io: &mut Io<'_>,
    ) {
        let to = audience.shard();
        let deliver = Deliver {
            publication,
            readers: audience.readers,
            members: audience.members,
            event: None,
            is_for_members: true,
            first_sent_in: None,
        };
        if deliver.publication.messages.iter().all(|message| message.qos == 0) {
            return self.send_at_most_once(transaction, to, deliver, io);
        }
        self.engine
            .enqueue_effect(transaction, to, EffectBody::Deliver(deliver).into(), io);
    }

    fn send_at_most_once(&mut self, transaction: &mut Transaction, to: ShardId, deliver: Deliver, io: &mut Io<'_>) {
        let bytes = deliver.encoded_len();
        self.send_on_credit(transaction, to, (PeerBody::Deliver(deliver), bytes), io);
    }

    /// Sends a message of so many bytes that nobody answers, unless that shard is too far behind.
    #[inline]
    pub(super) fn send_on_credit(
        &mut self,
        transaction: &mut Transaction,
        to: ShardId,
        (message, bytes): (PeerBody, usize),
        io: &mut Io<'_>,
    ) {
        let max = self.engine.config().limits.mqtt.qos0_bytes_max;
        let credit = self.pubsub.topics.credits.entry(to).or_default();
        if credit.take(DELIVERY_BYTES + bytes, max) {
            transaction.cause(message.to(to, 0));
        } else {
            io.count_refusal(RefusalReason::MqttBehind);
            if let PeerBody::Deliver(deliver) = &message {
                io.report(deliver.publication.dropped());
            }
        }
        let probe = credit.probe(max).map(PeerBody::Probe);
        transaction.effects.extend(probe.map(|probe| probe.to(to, 0)));
    }
}

impl PubsubService<'_> {
    /// The effect of a row of an outbox, with the publication that it refers to.
    pub(crate) fn with_publication(&self, mut effect: MqttEffect, io: &Io<'_>) -> Option<Durable> {
        if let Some(EffectBody::Deliver(deliver)) = &mut effect.body
            && let Some(stamp) = deliver.event.take()
        {
            let row = self
                .engine
                .rows(io)
                .row(&event_key(self.engine.own_slot(), stamp))
                .ok()??;
            deliver.publication = Publication::decode(row).ok()?;
        }
        Some(Durable::Mqtt(Box::new(effect)))
    }
}
