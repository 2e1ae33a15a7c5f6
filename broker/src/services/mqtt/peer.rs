//! What shards say to each other about MQTT. Topics and filters are qualified by their pubsub service: `pubsub.example.org/plant/7`.

use bytes::Bytes;
use prost::Message as _;

use super::link::{Message, Options};
use super::rows::RouteRow;
use super::topic::Accounts;
use super::{SECOND, Task};
use crate::engine::{Effect, Io, Shard, Transaction};
use crate::link::{Durable, ShardId};
use crate::pubsub::{NodeAddress, event_key};
use heronry_mqtt::Reason;
use heronry_rows::{Rows, Timestamp};
use heronry_xmpp::jid::BareJid;

/// A message that is in no outbox: it is lost with a leader, unless a call repeats it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerMessage {
    /// The number that a query shares with its reply; 0 if no reply is wanted.
    #[prost(uint64, tag = "1")]
    pub(super) call: u64,
    #[prost(oneof = "PeerBody", tags = "2, 3, 4, 5, 6, 7, 8")]
    pub(super) body: Option<PeerBody>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum PeerBody {
    /// With QoS 2 it only asks whether the topic would take the message.
    #[prost(message, tag = "2")]
    Publish(Publish),
    /// Whether an account may subscribe to a topic.
    #[prost(message, tag = "3")]
    MayRead(Read),
    /// Asks for a page of retained values.
    #[prost(message, tag = "4")]
    Retained(Read),
    #[prost(message, tag = "5")]
    Reply(Reply),
    /// A message with QoS 0.
    #[prost(message, tag = "6")]
    Deliver(Deliver),
    /// Answered at once by its echo: what was sent before has been taken.
    #[prost(uint64, tag = "7")]
    Probe(u64),
    #[prost(uint64, tag = "8")]
    Echo(u64),
}

impl PeerBody {
    /// The effect that sends it.
    pub(super) fn to(self, shard: ShardId, call: u64) -> Effect {
        let body = Some(self);
        Effect::Mqtt(Task::Send(shard, Box::new(PeerMessage { call, body })))
    }
}

impl PeerMessage {
    /// For traces: the publisher, the qualified topic and the message, if it carries any.
    pub(crate) fn carried(&self) -> Option<(&str, &str, &Message)> {
        match self.body.as_ref()? {
            PeerBody::Publish(publish) => Some(publish.carried()),
            PeerBody::Deliver(deliver) => deliver.carried(),
            _ => None,
        }
    }
}

impl Publish {
    fn carried(&self) -> (&str, &str, &Message) {
        (&self.publisher, &self.topic, &self.message)
    }
}

/// A message on its way to its topic.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Publish {
    #[prost(string, tag = "1")]
    pub(super) topic: String,
    /// The client's full JID.
    #[prost(string, tag = "2")]
    pub(super) publisher: String,
    #[prost(message, required, tag = "3")]
    pub(super) message: Message,
    /// With `frame`, what a repeat is recognized by.
    #[prost(uint64, tag = "4")]
    pub(super) connection: u64,
    #[prost(uint64, tag = "5")]
    pub(super) frame: u64,
    #[prost(bool, tag = "6")]
    pub(super) repeat: bool,
}

impl Publish {
    /// Whether it is a will, which no connection has sent.
    pub(super) fn is_will(&self) -> bool {
        self.connection == 0
    }
}

/// An account wants what matches a filter.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Read {
    #[prost(string, tag = "1")]
    pub(super) account: String,
    #[prost(string, tag = "2")]
    pub(super) filter: String,
    /// No topic before this one.
    #[prost(string, tag = "3")]
    pub(super) from: String,
}

/// The answer to a query.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Reply {
    #[prost(uint32, tag = "1")]
    code: u32,
    #[prost(message, repeated, tag = "2")]
    pub(super) retained: Vec<Message>,
    /// Where the next page of retained values begins.
    #[prost(string, optional, tag = "3")]
    pub(super) next: Option<String>,
}

impl Reply {
    pub(super) fn of(reason: Reason) -> Self {
        Self {
            code: reason.0.into(),
            ..Self::default()
        }
    }

    pub(super) fn reason(&self) -> Reason {
        u8::try_from(self.code).map_or(Reason::UNSPECIFIED_ERROR, Reason)
    }
}

/// What a topic has taken in one evaluation.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Publication {
    #[prost(string, tag = "1")]
    pub(super) topic: String,
    /// A full JID.
    #[prost(string, tag = "2")]
    pub(super) publisher: String,
    /// One, or the items of a batch. All have the same QoS.
    #[prost(message, repeated, tag = "3")]
    pub(super) messages: Vec<Message>,
}

/// A publication for the subscribers in one shard.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Deliver {
    #[prost(message, required, tag = "1")]
    pub(super) publication: Publication,
    /// Who in that shard may read the topic.
    #[prost(message, required, tag = "2")]
    pub(super) readers: Accounts,
    /// Those whose turn it is in a shared subscription.
    #[prost(message, repeated, tag = "3")]
    pub(super) members: Vec<Member>,
    /// In an outbox: the stamp of the row that holds a large publication for all shards.
    #[prost(uint64, optional, tag = "4")]
    pub(super) event: Option<u64>,
}

impl Deliver {
    fn carried(&self) -> Option<(&str, &str, &Message)> {
        let publication = &self.publication;
        Some((
            &publication.publisher,
            &publication.topic,
            publication.messages.first()?,
        ))
    }

    /// The service, which is the entity whose batches keep deliveries in order.
    pub(super) fn service(&self) -> &str {
        self.publication.topic.split('/').next().unwrap_or_default()
    }

    pub(super) fn transaction(&self) -> Transaction {
        BareJid::parse(self.service()).map_or_else(|_| Transaction::of_shard(), |service| Transaction::of(&service))
    }
}

/// A client in a shared subscription.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Member {
    #[prost(string, tag = "1")]
    pub(super) client: String,
    #[prost(message, required, tag = "2")]
    pub(super) options: Options,
}

/// A route is added or changed, or removed if there is no row.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Route {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(message, optional, tag = "2")]
    pub(super) row: Option<RouteRow>,
}

/// A durable effect: done exactly once, in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MqttEffect {
    #[prost(oneof = "EffectBody", tags = "1, 2, 3")]
    body: Option<EffectBody>,
}

impl Eq for MqttEffect {}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(super) enum EffectBody {
    #[prost(message, tag = "1")]
    Route(Route),
    /// A will, or a message with QoS 2.
    #[prost(message, tag = "2")]
    Publish(Publish),
    /// Messages with QoS 1 or 2.
    #[prost(message, tag = "3")]
    Deliver(Deliver),
}

impl From<EffectBody> for Durable {
    fn from(body: EffectBody) -> Self {
        Self::Mqtt(Box::new(MqttEffect { body: Some(body) }))
    }
}

impl MqttEffect {
    /// The transaction that carries it out.
    pub(crate) fn transaction(&self) -> Transaction {
        match &self.body {
            Some(EffectBody::Deliver(deliver)) => deliver.transaction(),
            Some(EffectBody::Publish(publish)) => transaction_of_topic(&publish.topic),
            Some(EffectBody::Route(_)) | None => Transaction::of_shard(),
        }
    }

    /// As [`PeerMessage::carried`].
    pub(crate) fn carried(&self) -> Option<(&str, &str, &Message)> {
        match self.body.as_ref()? {
            EffectBody::Publish(publish) => Some(publish.carried()),
            EffectBody::Deliver(deliver) => deliver.carried(),
            EffectBody::Route(_) => None,
        }
    }

    /// The stamp of the event row that a row of an outbox refers to.
    pub(crate) fn event_of(row: &Bytes) -> Option<u64> {
        match Durable::mqtt_in(row)?.body? {
            EffectBody::Deliver(deliver) => deliver.event,
            EffectBody::Route(_) | EffectBody::Publish(_) => None,
        }
    }
}

pub(super) fn transaction_of_topic(topic: &str) -> Transaction {
    NodeAddress::of_entity(topic).map_or_else(Transaction::of_shard, |address| Transaction::of_node(&address))
}

impl Message {
    /// Whether it is neither acknowledged nor retained, and so needs no row.
    pub(super) fn is_volatile(&self) -> bool {
        self.qos == 0 && !self.retain
    }

    /// Takes the time that it has waited off its expiry (§3.3.2.3.3), and says whether any is left.
    pub(super) fn age(&mut self, since: u64, now: Timestamp) -> bool {
        let waited = u32::try_from(now.0.saturating_sub(since) / SECOND).unwrap_or(u32::MAX);
        self.expiry = self.expiry.map(|expiry| expiry.saturating_sub(waited));
        waited == 0 || self.expiry != Some(0)
    }
}

impl Shard {
    /// Has a shard do something exactly once.
    pub(super) fn enqueue_mqtt(
        &mut self,
        transaction: &mut Transaction,
        to: ShardId,
        body: EffectBody,
        io: &mut Io<'_>,
    ) {
        let effect = Durable::from(body);
        let row = effect.encode();
        self.enqueue_durable(transaction, to, effect, row, io);
    }

    /// The effect of a row of an outbox, with the publication that it refers to.
    pub(crate) fn with_publication(&self, mut effect: MqttEffect, io: &Io<'_>) -> Option<Durable> {
        if let Some(EffectBody::Deliver(deliver)) = &mut effect.body
            && let Some(stamp) = deliver.event.take()
        {
            let row = self.overlay.over(io.rows).row(&event_key(self.id, stamp)).ok()??;
            deliver.publication = Publication::decode(row).ok()?;
        }
        Some(Durable::Mqtt(Box::new(effect)))
    }

    /// Carries out the effect that a shard has sent under a number, in the transaction that notes it.
    pub(crate) fn mqtt_effect_arrives(
        &mut self,
        transaction: &mut Transaction,
        source: (ShardId, u64),
        effect: MqttEffect,
        io: &mut Io<'_>,
    ) {
        match effect.body {
            Some(EffectBody::Route(route)) => self.keep_route(transaction, route),
            Some(EffectBody::Publish(publish)) => self.topic_takes_durably(transaction, &publish, io),
            Some(EffectBody::Deliver(deliver)) => self.durable_delivery_arrives(transaction, source, deliver, io),
            None => {}
        }
    }
}
