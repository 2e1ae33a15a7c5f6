//! Messages between shards for MQTT. Topics and filters are qualified by their pubsub service:
//! `pubsub.example.org/plant/7`.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;

use super::lease::{FilterRoutes, Lacking, Lease, Recall, Renewal};
use super::things::{CommandReceipt, Screened, Subscribed};
use crate::engine::rights::Accounts;
use crate::engine::streams::Inheritance;
use crate::engine::{Effect, Transaction};
use crate::link::address::NodeAddress;
use crate::link::mqtt::fleet::FleetEffect;
use crate::link::mqtt::{DeviceState, Message, Options, SECOND};
use crate::link::{Durable, SessionId, ShardId, ToPeer};
use heronry_mqtt::Reason;
use heronry_rows::Timestamp;
use heronry_xmpp::jid::BareJid;

/// A message that is in no outbox: it is lost with a leader, unless a call repeats it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerMessage {
    /// The number that a query shares with its reply; 0 if no reply is wanted.
    #[prost(uint64, tag = "1")]
    pub call: u64,
    /// `None` if it is of a kind that this version does not know.
    #[prost(
        oneof = "PeerBody",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 100, 380, 381"
    )]
    pub body: Option<PeerBody>,
}

/// What a [`PeerMessage`] says.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum PeerBody {
    /// With QoS 2 it only asks whether the topic would take the message. A sequenced one without a call is the copy of a
    /// message that has been routed under a [`Lease`].
    #[prost(message, tag = "2")]
    Publish(Publish),
    /// Whether an account may subscribe to a topic.
    #[prost(message, tag = "3")]
    MayRead(Read),
    /// Asks for a page of retained values.
    #[prost(message, tag = "4")]
    Retained(Read),
    /// The answer to the query with the same call.
    #[prost(message, tag = "5")]
    Reply(Reply),
    /// A message with QoS 0.
    #[prost(message, tag = "6")]
    Deliver(Deliver),
    /// Answered at once by its echo: all earlier messages have been taken.
    #[prost(uint64, tag = "7")]
    Probe(u64),
    /// The answer to the probe with this number.
    #[prost(uint64, tag = "8")]
    Echo(u64),
    /// Answered when the asking shard has all that this client has published so far, and the rest of the outbox.
    #[prost(string, tag = "9")]
    Flush(String),
    /// The holder of leases wants to keep them.
    #[prost(message, tag = "10")]
    Renew(Renewal),
    /// The answer to [`Self::Renew`].
    #[prost(message, tag = "11")]
    Renewed(Renewal),
    /// A topic is about to change.
    #[prost(message, tag = "12")]
    Recall(Recall),
    /// The answer to the recall with the same call, and to all earlier ones.
    #[prost(message, tag = "13")]
    Recalled(()),
    /// Asks the keeper of a filter for its routes. As the next two, not below feature level 31.
    #[prost(message, tag = "14")]
    AskRoutes(FilterRoutes),
    /// The answer to [`Self::AskRoutes`].
    #[prost(message, tag = "15")]
    Routes(FilterRoutes),
    /// Answered when no lease lacks a route that the shard has by now.
    #[prost(message, tag = "16")]
    AwaitRecalls(()),
    /// A member with QoS 0 may not read a message of its group. Not below feature level 12.
    #[prost(message, tag = "100")]
    HandOn(HandOn),
    /// Asks for what moved clients have published into a stream before a split.
    #[prost(message, boxed, tag = "380")]
    ReadTail(Box<Inheritance>),
    /// The answer to [`Self::ReadTail`].
    #[prost(message, boxed, tag = "381")]
    Tail(Box<Inheritance>),
}

impl PeerBody {
    /// The effect that sends it.
    #[inline]
    pub fn to(self, shard: ShardId, call: u64) -> Effect {
        let body = Some(self);
        Effect::Peer(shard, ToPeer::Mqtt(Box::new(PeerMessage { call, body })))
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
    pub(crate) fn carried(&self) -> (&str, &str, &Message) {
        (&self.publisher, &self.topic, &self.message)
    }
}

/// A message on its way to its topic.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Publish {
    /// The qualified topic.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The client's full JID.
    #[prost(string, tag = "2")]
    pub publisher: String,
    /// What is published.
    #[prost(message, required, tag = "3")]
    pub message: Message,
    /// With `frame`, it identifies a repeat.
    #[prost(uint64, tag = "4")]
    pub connection: u64,
    /// The number of its frame in the connection.
    #[prost(uint64, tag = "5")]
    pub frame: u64,
    /// It may have been taken before.
    #[prost(bool, tag = "6")]
    pub repeat: bool,
    /// The publisher's shard delivers it, and gets its [`Routing`]. Not below feature level 11.
    #[prost(bool, tag = "7")]
    pub is_sequenced: bool,
    /// In the effect that stores a delivered message with QoS 2: its [`Routing::at`].
    #[prost(uint64, optional, tag = "8")]
    pub at: Option<u64>,
    /// The publisher's shard has room for a [`Lease`].
    #[prost(bool, tag = "10")]
    pub wants_lease: bool,
    /// The shard in which its connection began, if a split has given that to another. Not below feature level 15.
    #[prost(uint32, optional, tag = "370")]
    pub first_shard: Option<u32>,
}

impl Publish {
    /// Whether it is a will, which no connection has sent.
    #[inline]
    pub fn is_will(&self) -> bool {
        self.connection == 0
    }
}

/// An account's query about the topics that match a filter.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Read {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub account: String,
    /// A qualified filter, or a topic.
    #[prost(string, tag = "2")]
    pub filter: String,
    /// No topic before this one.
    #[prost(string, tag = "3")]
    pub from: String,
}

/// The answer to a query.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Reply {
    #[prost(uint32, tag = "1")]
    pub(crate) code: u32,
    /// A page of retained values.
    #[prost(message, repeated, tag = "2")]
    pub retained: Vec<Message>,
    /// Where the next page of retained values begins.
    #[prost(string, optional, tag = "3")]
    pub next: Option<String>,
    /// For a sequenced message that its topic takes.
    #[prost(message, optional, tag = "4")]
    pub routing: Option<Routing>,
    /// One for each retained value; none below feature level 11.
    #[prost(message, repeated, tag = "5")]
    pub versions: Vec<Version>,
    /// For a message that wants one, if its topic needs to evaluate none like it.
    #[prost(message, optional, boxed, tag = "6")]
    pub lease: Option<Box<Lease>>,
}

/// Where a message goes that its topic has taken.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Routing {
    /// When the topic took it, or granted the lease for it, as a stamp of its shard.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// One for each shard that has subscribers, in the order of the shards.
    #[prost(message, repeated, tag = "2")]
    pub audiences: Vec<Audience>,
    /// The node does not deliver payloads.
    #[prost(bool, tag = "3")]
    pub drops_payload: bool,
    /// It has QoS 2, and the topic wants it as a durable effect, to store it.
    #[prost(bool, tag = "4")]
    pub is_stored_later: bool,
    /// Not every account of the domain may read the topic. Older programs neither set nor read it.
    #[prost(bool, tag = "250")]
    pub is_closed: bool,
    /// Access rules would not change that.
    #[prost(bool, tag = "259")]
    pub is_private: bool,
    /// The security label of a message that has none. Not below feature level 17.
    #[prost(string, optional, tag = "200")]
    pub default_label: Option<String>,
    /// What the publisher's shard still has to find out.
    #[prost(message, optional, boxed, tag = "5")]
    pub lacking: Option<Box<Lacking>>,
}

impl Routing {
    /// The next filter whose routes it lacks.
    #[inline]
    pub fn lacking(&self) -> Option<&str> {
        self.lacking.as_ref()?.filters.last().map(String::as_str)
    }

    /// Takes the shards with a route for [that filter](Self::lacking).
    pub fn add_lacking(&mut self, shards: impl IntoIterator<Item = ShardId>) {
        let Some(mut lacking) = self.lacking.take() else { return };
        for shard in shards {
            if let Err(at) = self.audiences.binary_search_by_key(&shard, Audience::shard) {
                let readers = lacking.listed_readers.get(&shard.0.into()).unwrap_or(&lacking.readers);
                self.audiences
                    .insert(at, Audience::new(shard, readers.clone(), Vec::new()));
            }
        }
        lacking.filters.pop();
        self.lacking = Some(lacking).filter(|it| !it.filters.is_empty());
    }
}

/// The subscribers of a message in one shard, as in [`Deliver`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Audience {
    #[prost(uint32, tag = "1")]
    pub(crate) shard: u32,
    /// The accounts in that shard that may read the topic.
    #[prost(message, required, tag = "2")]
    pub readers: Accounts,
    /// The members of shared subscriptions that were chosen there.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<Member>,
}

impl Audience {
    /// The audience in a shard.
    pub fn new(shard: ShardId, readers: Accounts, members: Vec<Member>) -> Self {
        let shard = shard.0.into();
        Self {
            shard,
            readers,
            members,
        }
    }

    /// The shard that delivers to it.
    #[inline]
    pub fn shard(&self) -> ShardId {
        ShardId(self.shard as u16)
    }
}

/// Which publish has set a retained value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Version {
    /// As [`Routing::at`].
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// Only if it is so recent that earlier messages may still be there.
    #[prost(message, optional, tag = "2")]
    pub sequencer: Option<Sequencer>,
    /// No rule with `thing:` gives the value: it is from before the thing's owner, or this shard knows of no owner.
    #[prost(bool, tag = "102")]
    pub is_former: bool,
    /// It is the second reason, so the reader's shard decides by its own copy. Older programs neither set nor read it.
    #[prost(bool, tag = "181")]
    pub is_undated: bool,
    /// Its node admits the reader only as an administrator. Older programs neither set nor read this and the next.
    #[prost(bool, tag = "113")]
    pub is_by_office: bool,
    /// Likewise, only because access rules open it.
    #[prost(bool, tag = "114")]
    pub is_by_rules: bool,
}

impl Reply {
    /// An answer that has only a reason code.
    pub fn of(reason: Reason) -> Self {
        Self {
            code: reason.0.into(),
            ..Self::default()
        }
    }

    /// Its reason code.
    pub fn reason(&self) -> Reason {
        u8::try_from(self.code).map_or(Reason::UNSPECIFIED_ERROR, Reason)
    }
}

/// The messages that a topic has taken in one evaluation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Publication {
    /// The qualified topic.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// A full JID; the bare domain for a dead letter or an imported value.
    #[prost(string, tag = "2")]
    pub publisher: String,
    /// One, or the items of a batch. All have the same QoS.
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<Message>,
    /// As [`Routing::at`]; 0 below feature level 11.
    #[prost(uint64, tag = "4")]
    pub at: u64,
    /// What it sets at a thing, if it is of the things service. Older programs neither set nor read it.
    #[prost(message, repeated, tag = "97")]
    pub commands: Vec<super::things::Commanded>,
}

/// A publication for the subscribers in one shard.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Deliver {
    /// The messages.
    #[prost(message, required, tag = "1")]
    pub publication: Publication,
    /// The accounts in that shard that may read the topic.
    #[prost(message, required, tag = "2")]
    pub readers: Accounts,
    /// The members of shared subscriptions that were chosen for this publication.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<Member>,
    /// In an outbox: the stamp of the row that holds a large publication for all shards.
    #[prost(uint64, optional, tag = "4")]
    pub event: Option<u64>,
    /// It is only for `members`: it is [handed on](Self::is_handed_on), or a [command](Self::is_command).
    #[prost(bool, tag = "5")]
    pub is_for_members: bool,
    /// It is sent again: the [term](crate::link::Term::ordinal) of the receiving shard that may have had it first, or 0
    /// if that is not known. Older programs neither set nor read it.
    #[prost(uint64, optional, tag = "6")]
    pub first_sent_in: Option<u64>,
}

impl Publication {
    /// The incident of its publisher when it is dropped with QoS 0, because a shard or an edge is behind.
    #[cold]
    pub fn dropped(&self) -> crate::devices::Incident {
        let topic = crate::topic_index::unqualified(&self.topic);
        crate::devices::Incident::of_overload(&self.publisher, topic, "limits.mqtt.qos0_bytes_max")
    }
}

impl Deliver {
    pub(crate) fn carried(&self) -> Option<(&str, &str, &Message)> {
        let (publication, message) = (&self.publication, self.publication.messages.first()?);
        Some((&publication.publisher, &publication.topic, message))
    }

    /// The address that has published it, if that is known; empty for the things service.
    #[inline]
    pub fn publisher(&self) -> Option<&str> {
        match self.is_handed_on() {
            // Its publication names the former member.
            true => self.members.first()?.share.as_ref()?.publisher.as_deref(),
            false => Some(self.publication.publisher.as_str()),
        }
    }

    /// The service, which is the entity whose batches keep deliveries in order.
    #[inline]
    pub fn service(&self) -> &str {
        account_of(&self.publication.topic)
    }

    /// An empty transaction of its [service](Self::service).
    pub fn transaction(&self) -> Transaction {
        transaction_of_service(&self.publication.topic)
    }
}

/// A client in a shared subscription.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Member {
    /// Its full JID.
    #[prost(string, tag = "1")]
    pub client: String,
    /// Those of its subscription.
    #[prost(message, required, tag = "2")]
    pub options: Options,
    /// `None` below feature level 11, and for a client that is in no group.
    #[prost(message, optional, tag = "3")]
    pub share: Option<Share>,
}

/// What a member needs to hand a message on to another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Share {
    /// The qualified filter, a zero byte, and the name of the group.
    #[prost(string, tag = "1")]
    pub group: String,
    /// The topic was open, so the message needs no right if the topic is gone.
    #[prost(bool, tag = "2")]
    pub was_open: bool,
    /// Only access rules have opened it to some. Older programs neither set nor read this and the next.
    #[prost(bool, tag = "113")]
    pub is_by_rules: bool,
    /// The account of a former member that would read it without them.
    #[prost(string, optional, tag = "114")]
    pub own_reader: Option<String>,
    /// No other member could take it, so it stays with this one until its session ends.
    #[prost(bool, tag = "3")]
    pub has_returned: bool,
    /// Digests of the members that access rules have kept it from. Not below feature level 12.
    #[prost(fixed64, repeated, tag = "100")]
    pub declined: Vec<u64>,
    /// When the topic took the message, as a stamp of its shard. Only while a policy names things.
    #[prost(uint64, tag = "96")]
    pub at: u64,
    /// It is older than the claim of its thing's present owner, as of when it was handed on.
    #[prost(bool, tag = "97")]
    pub is_former: bool,
    /// As [`Version::is_undated`].
    #[prost(bool, tag = "181")]
    pub is_undated: bool,
    /// The account that has published a message which is handed on, for a member with a profile. Older programs neither
    /// set nor read it.
    #[prost(string, optional, tag = "98")]
    pub publisher: Option<String>,
}

impl Share {
    /// The same for a message that this member may not read.
    pub fn declined_by(mut self, client: &str) -> Self {
        self.declined.push(digest(client));
        self
    }

    /// Whether access rules have kept the message from this client.
    pub fn is_declined_by(&self, client: &str) -> bool {
        !self.declined.is_empty() && self.declined.contains(&digest(client))
    }
}

pub(crate) fn digest(client: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(client)
}

/// A message that a member of a shared subscription gives up.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HandOn {
    /// The message, with its topic, and the member as its publisher.
    #[prost(message, required, tag = "1")]
    pub publication: Publication,
    /// Its group.
    #[prost(message, required, tag = "2")]
    pub share: Share,
}

/// A will that returns from its topic to the shard of its client.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Returned {
    /// Its `frame` is the number of the effect that took it to the topic.
    #[prost(message, required, tag = "1")]
    pub will: Publish,
    /// Without audiences if the topic has refused it.
    #[prost(message, required, tag = "2")]
    pub routing: Routing,
    /// The shard of its client, while it is on the way to the keeper of a route that it lacks. Not below feature level 31.
    #[prost(uint32, optional, tag = "3")]
    pub home: Option<u32>,
}

impl Returned {
    /// A will for the shard of its client.
    pub fn new(will: Publish, routing: Routing) -> Self {
        let home = None;
        Self { will, routing, home }
    }
}

/// A route is added or changed, or removed if there is no row.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Route {
    /// Its key in the index of routes, which begins with the qualified filter.
    #[prost(string, tag = "1")]
    pub key: String,
    /// What it is from now on.
    #[prost(message, optional, tag = "2")]
    pub row: Option<RouteRow>,
    /// Its filter has a shape, so only this shard has it. As the next, not below feature level 31.
    #[prost(bool, tag = "3")]
    pub is_kept: bool,
    /// It is for subscriptions that have had their SUBACK, so it is done only when no lease lacks it.
    #[prost(bool, tag = "4")]
    pub is_moved: bool,
}

impl Route {
    /// The route of a topic, or one that every shard has.
    pub fn new(key: String, row: Option<RouteRow>) -> Self {
        Self {
            key,
            row,
            ..Self::default()
        }
    }
}

/// A durable effect: done exactly once, in order.
#[derive(Clone, PartialEq, prost::Message)]
pub struct MqttEffect {
    /// `None` if it is of a kind that this version does not know.
    #[prost(oneof = "EffectBody", tags = "1, 2, 3, 4, 5, 30, 96, 97, 98, 99, 270, 370")]
    pub body: Option<EffectBody>,
}

impl Eq for MqttEffect {}

/// What an [`MqttEffect`] does.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum EffectBody {
    /// For the shards that have the topics of its filter.
    #[prost(message, tag = "1")]
    Route(Route),
    /// A will, or a message with QoS 2.
    #[prost(message, tag = "2")]
    Publish(Publish),
    /// Messages with QoS 1 or 2.
    #[prost(message, tag = "3")]
    Deliver(Deliver),
    /// Not below feature level 11.
    #[prost(message, tag = "4")]
    Returned(Returned),
    /// Not below feature level 11.
    #[prost(message, tag = "5")]
    HandOn(HandOn),
    /// About an account whose clients are in all shards.
    #[prost(message, tag = "30")]
    Fleet(FleetEffect),
    /// A message of the things service. As the next two, not below feature level 16.
    #[prost(message, tag = "96")]
    Told(Deliver),
    /// For the shard of the thing that a topic of a shadow names.
    #[prost(message, tag = "97")]
    Screened(Screened),
    /// For the things service.
    #[prost(message, tag = "98")]
    Subscribed(Subscribed),
    /// For the things service of the same shard. Not below feature level 29.
    #[prost(message, tag = "99")]
    Receipt(CommandReceipt),
    /// Not below feature level 14.
    #[prost(message, tag = "270")]
    State(DeviceState),
    /// The sender has announced all its routes since the last split. Not below feature level 15.
    #[prost(message, tag = "370")]
    Announced(()),
}

impl From<DeviceState> for Durable {
    fn from(state: DeviceState) -> Self {
        EffectBody::State(state).into()
    }
}

impl From<EffectBody> for Durable {
    fn from(body: EffectBody) -> Self {
        Self::Mqtt(Box::new(MqttEffect { body: Some(body) }))
    }
}

impl MqttEffect {
    /// The delivery that it is, if any.
    pub fn delivery(&self) -> Option<&Deliver> {
        match &self.body {
            Some(EffectBody::Deliver(deliver)) => Some(deliver),
            _ => None,
        }
    }

    /// The transaction that carries it out.
    pub(crate) fn transaction(&self) -> Transaction {
        match &self.body {
            Some(EffectBody::Deliver(deliver)) => deliver.transaction(),
            Some(EffectBody::Publish(publish)) => transaction_of_topic(&publish.topic),
            Some(EffectBody::State(state)) => transaction_of_topic(&state.topic),
            Some(
                EffectBody::Fleet(FleetEffect { name, .. }) | EffectBody::Receipt(CommandReceipt { client: name, .. }),
            ) => BareJid::parse(account_of(name))
                .map_or_else(|_| Transaction::of_shard(), |account| Transaction::of(&account)),
            _ => Transaction::of_shard(),
        }
    }

    /// As [`PeerMessage::carried`].
    pub(crate) fn carried(&self) -> Option<(&str, &str, &Message)> {
        match self.body.as_ref()? {
            EffectBody::Publish(publish) => Some(publish.carried()),
            EffectBody::Deliver(deliver) | EffectBody::Told(deliver) => deliver.carried(),
            EffectBody::Returned(returned) => Some(returned.will.carried()),
            _ => None,
        }
    }

    /// The stamp of the event row that a row of an outbox refers to.
    pub fn event_of(row: &Bytes) -> Option<u64> {
        Durable::mqtt_in(row)?.delivery()?.event
    }
}

/// A transaction of the service that qualifies a topic or filter.
pub fn transaction_of_service(name: &str) -> Transaction {
    let service = BareJid::parse(name.split('/').next().unwrap_or_default());
    service.map_or_else(|_| Transaction::of_shard(), |service| Transaction::of(&service))
}

/// A transaction of the node of a qualified topic.
pub fn transaction_of_topic(topic: &str) -> Transaction {
    NodeAddress::of_entity(topic).map_or_else(Transaction::of_shard, |address| Transaction::of_node(&address))
}

impl Message {
    /// Whether it is neither acknowledged nor retained, and so needs no row.
    #[inline]
    pub fn is_volatile(&self) -> bool {
        self.qos == 0 && !self.retain
    }

    /// Takes the time that it has waited off its expiry (§3.3.2.3.3), and returns whether any is left.
    pub fn age(&mut self, since: u64, now: Timestamp) -> bool {
        let waited = u32::try_from(now.0.saturating_sub(since) / SECOND).unwrap_or(u32::MAX);
        self.expiry = self.expiry.map(|expiry| expiry.saturating_sub(waited));
        waited == 0 || self.expiry != Some(0)
    }
}

/// The bare JID in a client's full JID.
pub fn account_of(client: &str) -> &str {
    let end = memchr::memchr(b'/', client.as_bytes());
    end.and_then(|end| client.get(..end)).unwrap_or(client)
}

/// The id that stands for a connection where the engine expects a session. XMPP sessions count from 1.
pub fn session_id(shard: ShardId, connection: u64) -> SessionId {
    SessionId {
        term: connection,
        counter: 0,
        shard: shard.0,
    }
}

/// A shard has subscribers to a filter, or a client is in a shared subscription.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RouteRow {
    /// The shard of those subscribers.
    #[prost(uint32, tag = "1")]
    pub shard: u32,
    /// The client's options, if the subscription is shared.
    #[prost(message, optional, tag = "2")]
    pub shared: Option<Options>,
    /// Whether that client is connected.
    #[prost(bool, tag = "3")]
    pub connected: bool,
    /// Whether its window is full. Not below feature level 11.
    #[prost(bool, tag = "4")]
    pub is_busy: bool,
    /// The number of shards when it was made; 0 for the founding.
    #[prost(uint32, tag = "370")]
    pub shards: u32,
}

/// The shard that delivers a client's messages.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Sequencer {
    /// Its number.
    #[prost(uint32, tag = "1")]
    pub shard: u32,
    /// A full JID; empty for messages that no client has published.
    #[prost(string, tag = "2")]
    pub client: String,
    /// In a row, as [`RouteRow::shards`].
    #[prost(uint32, tag = "370")]
    pub shards: u32,
}

impl RouteRow {
    /// The shard that gets the messages.
    pub fn target(&self) -> ShardId {
        ShardId(self.shard as u16)
    }

    /// 0 for a member that is ready, 1 if it is busy, 2 if it is away.
    pub fn rank(&self) -> usize {
        if self.connected { self.is_busy.into() } else { 2 }
    }
}
