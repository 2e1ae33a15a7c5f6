//! Browsing: what operators ask a shard about its topics, things and rooms, and what they find.
//!
//! These types are also the wire format between nodes. They need feature level 13. Times are the shard's microseconds.

use bytes::Bytes;

use crate::link::mqtt::Message;
use crate::rollouts;
use heronry_xmpp::xep::iot::NodeRef;
use heronry_xmpp::xep::payload::Payload;

/// An operator's request to the leader of a shard. A topic is named with its service: `pubsub.example.org/plant/7`.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Browse {
    /// The shard's part of one level of the tree of topics: [`Browsed::topics`], with only their first three fields.
    #[prost(message, tag = "1")]
    Level(Level),
    /// The shard's part of the facts about some topics: one of [`Browsed::topics`] for each name.
    #[prost(message, tag = "2")]
    Topics(Names),
    /// A page of a topic's items, the newest first: [`Browsed::publications`].
    #[prost(message, tag = "3")]
    Items(PageOf),
    /// A page of a topic's XMPP subscribers: [`Browsed::subscribers`].
    #[prost(message, tag = "4")]
    Subscribers(PageOf),
    /// Begins or continues a live view: [`Browsed::publications`] since the previous request.
    #[prost(message, tag = "5")]
    View(View),
    /// Publishes a message as an MQTT client with an owner's rights would.
    #[prost(message, tag = "6")]
    Publish(Publish),
    /// Removes a topic's items and its retained value.
    #[prost(string, tag = "7")]
    Clear(String),
    /// Deletes a topic.
    #[prost(string, tag = "8")]
    Delete(String),
    /// A page of [`Browsed::things`], without their twins.
    #[prost(message, tag = "9")]
    Things(Search),
    /// One of [`Browsed::things`].
    #[prost(message, tag = "10")]
    Thing(ThingName),
    /// Begins or continues a request to the things service: [`Browsed::replies`]. Not below feature level 16.
    #[prost(message, tag = "109")]
    Errand(Errand),
    /// [`Browsed::rollouts`], or a page of [`Browsed::rollout_devices`]. Not below feature level 16.
    #[prost(message, tag = "105")]
    Rollouts(rollouts::Request),
    /// One of [`Browsed::commands`], or a page of them. Not below feature level 23.
    #[prost(message, tag = "400")]
    Commands(crate::commands::Request),
    /// A page of [`Browsed::rooms`].
    #[prost(message, tag = "11")]
    Rooms(Search),
    /// The one of [`Browsed::rooms`] that has this address.
    #[prost(string, tag = "12")]
    Room(String),
    /// A page of a room's [`Browsed::occupants`].
    #[prost(message, tag = "13")]
    Occupants(PageOf),
    /// Destroys a room.
    #[prost(message, tag = "14")]
    Destroy(Destruction),
    /// Publishes a sink's messages in order: [`Browsed::outcomes`]. If one has to wait, those end before it, and
    /// [`Browsed::refusal`] says why. Not below feature level 14.
    #[prost(message, tag = "310")]
    Bridged(Bridged),
    /// A slice of the work by which all shards learn who has some roles: [`Browsed::next`]. As the next two, not below
    /// feature level 23.
    #[prost(message, tag = "120")]
    ShareRoles(crate::policy::RoleSharing),
    /// Registers the first of some things, at least one: [`Browsed::registered`].
    #[prost(message, tag = "121")]
    Register(Registrations),
    /// A step of an erasure.
    #[prost(message, tag = "122")]
    Erase(crate::erasure::Erasing),
    /// The shard's unclaimed things with some labels: [`Browsed::labelled`]. Not below feature level 30.
    #[prost(message, tag = "123")]
    Labels(Labels),
}

/// The messages of one [`Bridged`] that a shard looks at.
pub const BRIDGED_MAX: usize = 64;

/// Messages that a sink brings in from another broker, for topics of one shard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Bridged {
    /// The sink's name. The publisher is `DOMAIN/operator/NAME`, with an operator's rights.
    #[prost(string, tag = "1")]
    pub sink: String,
    /// In their order.
    #[prost(message, repeated, tag = "2")]
    pub publishes: Vec<Publish>,
}

/// A [`Browse`] as a message of its own.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Browsing {
    /// `None` if the request is of a newer version.
    #[prost(
        oneof = "Browse",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 120, 121, 122, 123, 109, 105, 400, 11, 12, 13, 14, 310"
    )]
    pub what: Option<Browse>,
}

/// A page of the names that begin with a prefix and have no further `/`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Level {
    /// The pubsub service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Without the service, as all names of the answer.
    #[prost(string, tag = "2")]
    pub prefix: String,
    /// The last name of the page before.
    #[prost(string, optional, tag = "3")]
    pub after: Option<String>,
    /// The size of the page. The answer has one name more if there is one.
    #[prost(uint32, tag = "4")]
    pub limit: u32,
}

/// Topics or branches of one service. Asking about them has their publishes counted for a while.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Names {
    /// The pubsub service.
    #[prost(string, tag = "1")]
    pub service: String,
    /// Without the service.
    #[prost(string, repeated, tag = "2")]
    pub names: Vec<String>,
    /// Values are cut to this length.
    #[prost(uint32, tag = "3")]
    pub payload_bytes_max: u32,
}

/// A page of what a topic or a room has.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PageOf {
    /// The topic or the room.
    #[prost(string, tag = "1")]
    pub entity: String,
    /// [`Browsed::next`] of the page before, or nothing.
    #[prost(bytes = "bytes", tag = "2")]
    pub from: Bytes,
    /// The size of the page.
    #[prost(uint32, tag = "3")]
    pub limit: u32,
}

/// A live view. It ends when it is not asked for any more.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct View {
    /// Names the view; random.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// An MQTT filter, with its service.
    #[prost(string, tag = "2")]
    pub filter: String,
    /// Publications that wait for the next request. Full: further ones are skipped and counted.
    #[prost(uint32, tag = "3")]
    pub publications_max: u32,
}

/// An operator's message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Publish {
    /// With its service.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// What subscribers get.
    #[prost(message, required, tag = "2")]
    pub message: Message,
}

/// A page of a search for things or rooms, in the order of their slots.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Search {
    /// A served domain; `None` for all.
    #[prost(string, optional, tag = "1")]
    pub domain: Option<String>,
    /// In lower case: a part of an address, a name or a tag.
    #[prost(string, tag = "2")]
    pub text: String,
    /// Only things that have a position.
    #[prost(bool, tag = "3")]
    pub needs_position: bool,
    /// [`Browsed::next`] of the page before, or nothing.
    #[prost(bytes = "bytes", tag = "4")]
    pub from: Bytes,
    /// The size of the page.
    #[prost(uint32, tag = "5")]
    pub limit: u32,
}

impl Search {
    /// Whether one of these texts has the wanted one, in whatever case.
    pub fn is_in<'t>(&self, texts: impl IntoIterator<Item = &'t str>) -> bool {
        self.text.is_empty() || texts.into_iter().any(|text| text.to_lowercase().contains(&self.text))
    }
}

/// The name of a thing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ThingName {
    /// Its account.
    #[prost(string, tag = "1")]
    pub address: String,
    /// Its node behind a concentrator.
    #[prost(message, required, tag = "2")]
    pub node: NodeRef,
}

/// A request to the things service or to a twin in the name of an account, for that account's shard. It is asked for
/// until its replies have come.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Errand {
    /// Names the errand; random.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// An encoded iq from the bare JID of the account, or from a served domain if no account is needed.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
    /// Whether it has been asked for before.
    #[prost(bool, tag = "3")]
    pub repeat: bool,
}

/// Things of an import, for the shard of their accounts. No account is among them twice.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Registrations {
    /// In the order of the answer.
    #[prost(message, repeated, tag = "1")]
    pub things: Vec<Registration>,
    /// The number of the generation in which they count as registered and claimed.
    #[prost(uint32, tag = "2")]
    pub generation: u32,
    /// Nothing is written, and only the accounts that do not exist are refused.
    #[prost(bool, tag = "3")]
    pub is_check: bool,
    /// The things are in the registry, and their tags are merged. As the next, from feature level 28 on.
    #[prost(bool, tag = "4")]
    pub merges: bool,
    /// Nothing is written, and the results are those of an import that has made the missing accounts.
    #[prost(bool, tag = "5")]
    pub is_dry_run: bool,
}

/// A thing of an import.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Registration {
    /// Its account.
    #[prost(string, tag = "1")]
    pub address: String,
    /// With its `KEY`, if it has one.
    #[prost(message, repeated, tag = "2")]
    pub tags: Vec<Tag>,
    /// The profile by which it is bridged.
    #[prost(string, optional, tag = "3")]
    pub profile: Option<String>,
    /// Its name in the topics of that.
    #[prost(string, optional, tag = "4")]
    pub name: Option<String>,
    /// The bare JID that gets it.
    #[prost(string, optional, tag = "5")]
    pub owner: Option<String>,
}

/// The result of a [`Registration`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Registered {
    /// It had an owner, and has kept its tags.
    #[prost(bool, tag = "1")]
    pub is_kept: bool,
    /// Why nothing has changed.
    #[prost(string, optional, tag = "2")]
    pub refusal: Option<String>,
    /// It had a label, which no longer claims it.
    #[prost(bool, tag = "3")]
    pub is_relabelled: bool,
}

/// The labels of one [`Labels`] that a shard looks at.
pub const LABELS_MAX: usize = 1024;

/// Labels of things, each as the term by which a claim finds it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Labels {
    /// In ascending order.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub terms: Vec<Bytes>,
}

/// An unclaimed thing that has one of some [`Labels`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Labelled {
    /// The label.
    #[prost(bytes = "bytes", tag = "1")]
    pub term: Bytes,
    /// The thing.
    #[prost(message, required, tag = "2")]
    pub name: ThingName,
}

/// The end of a room.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Destruction {
    /// The room's address.
    #[prost(string, tag = "1")]
    pub room: String,
    /// What its occupants are told; may be empty.
    #[prost(string, tag = "2")]
    pub reason: String,
}

/// The answer to a [`Browse`]. Fields that the request does not concern are empty.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Browsed {
    /// Topics and branches.
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<Topic>,
    /// Items, the publishes of a live view, or the topics and publishers of what an erasure takes from others.
    #[prost(message, repeated, tag = "2")]
    pub publications: Vec<Publication>,
    /// The addresses of XMPP subscribers.
    #[prost(string, repeated, tag = "3")]
    pub subscribers: Vec<String>,
    /// Records of the registry.
    #[prost(message, repeated, tag = "4")]
    pub things: Vec<Thing>,
    /// The encoded answer to an errand, and the messages with its sensor data; none while it is under way.
    #[prost(bytes = "bytes", repeated, tag = "109")]
    pub replies: Vec<Bytes>,
    /// The rollouts of a domain, or one.
    #[prost(message, repeated, tag = "105")]
    pub rollouts: Vec<rollouts::Rollout>,
    /// Things of a rollout.
    #[prost(message, repeated, tag = "106")]
    pub rollout_devices: Vec<rollouts::Device>,
    /// Commands for devices.
    #[prost(message, repeated, tag = "400")]
    pub commands: Vec<crate::commands::Command>,
    /// Rooms, whether they are public or not.
    #[prost(message, repeated, tag = "5")]
    pub rooms: Vec<Room>,
    /// A room's occupants, moderators first.
    #[prost(message, repeated, tag = "6")]
    pub occupants: Vec<Occupant>,
    /// Where the next page begins, if there may be one.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub next: Option<Bytes>,
    /// Publishes for which the live view had no room.
    #[prost(uint64, tag = "8")]
    pub skipped: u64,
    /// The live view has begun with this request.
    #[prost(bool, tag = "9")]
    pub has_begun: bool,
    /// Why the request is refused.
    #[prost(string, optional, tag = "10")]
    pub refusal: Option<String>,
    /// For each bridged message, why it is refused for good; empty if it is published.
    #[prost(string, repeated, tag = "310")]
    pub outcomes: Vec<String>,
    /// For the first things of an import.
    #[prost(message, repeated, tag = "121")]
    pub registered: Vec<Registered>,
    /// The things that have one of the labels.
    #[prost(message, repeated, tag = "123")]
    pub labelled: Vec<Labelled>,
}

/// A name in the tree of topics, as far as one shard knows it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Topic {
    /// Without its service.
    #[prost(string, tag = "1")]
    pub name: String,
    /// It has a node, or has lately passed a message on without one.
    #[prost(bool, tag = "2")]
    pub exists: bool,
    /// There are topics below it.
    #[prost(bool, tag = "3")]
    pub has_children: bool,
    /// Its latest value.
    #[prost(message, optional, tag = "4")]
    pub last: Option<Publication>,
    /// Its retained value.
    #[prost(message, optional, tag = "5")]
    pub retained: Option<Publication>,
    /// Its subscriptions in all protocols.
    #[prost(uint64, tag = "6")]
    pub subscribers: u64,
    /// They were too many to count them all.
    #[prost(bool, tag = "7")]
    pub has_more_subscribers: bool,
    /// `None` until publishes have been counted for a moment.
    #[prost(message, optional, tag = "8")]
    pub flow: Option<Flow>,
    /// Its node, if it has one.
    #[prost(message, optional, tag = "9")]
    pub node: Option<TopicNode>,
}

/// The publishes of the last seconds.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Flow {
    /// To the topic itself.
    #[prost(uint64, tag = "1")]
    pub own: u64,
    /// To all topics below it.
    #[prost(uint64, tag = "2")]
    pub below: u64,
    /// The time in which they were counted; never 0.
    #[prost(uint64, tag = "3")]
    pub micros: u64,
}

/// The stored part of a topic.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TopicNode {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub creator: String,
    /// When it was made.
    #[prost(uint64, tag = "2")]
    pub created: u64,
    /// The length of its history.
    #[prost(uint64, tag = "3")]
    pub items: u64,
    /// The bound of that length.
    #[prost(uint64, tag = "4")]
    pub items_max: u64,
}

/// A value of a topic, with the bytes that an MQTT client gets.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Publication {
    /// Without its service.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The content, or its beginning.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// The length of the whole content.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// As its publisher has named it.
    #[prost(string, optional, tag = "4")]
    pub media_type: Option<String>,
    /// `None` for an item, which has none.
    #[prost(uint32, optional, tag = "5")]
    pub qos: Option<u32>,
    /// It was published to be retained.
    #[prost(bool, tag = "6")]
    pub retain: bool,
    /// A bare or full JID.
    #[prost(string, tag = "7")]
    pub publisher: String,
    /// When it was published.
    #[prost(uint64, tag = "8")]
    pub at: u64,
}

impl Publication {
    /// The value that an MQTT message is.
    pub fn of_message(message: &Message, publisher: &str, at: u64) -> Self {
        Self {
            qos: Some(message.qos),
            ..Self::of_payload(&message.topic, message.to_payload(), publisher, at)
        }
    }

    /// The value that an item's payload is.
    pub fn of_payload(topic: &str, payload: Payload, publisher: &str, at: u64) -> Self {
        Self {
            topic: topic.to_owned(),
            bytes: payload.bytes.len() as u64,
            payload: payload.bytes,
            media_type: payload.media_type,
            qos: None,
            retain: payload.retain,
            publisher: publisher.to_owned(),
            at,
        }
    }

    /// The value with a copy of only so many bytes, so that it holds no larger buffer.
    pub fn cut(mut self, bytes_max: usize) -> Self {
        self.payload = Bytes::copy_from_slice(&self.payload[..self.payload.len().min(bytes_max)]);
        self.media_type = self.media_type.filter(|name| name.len() <= bytes_max);
        self
    }
}

/// A record of the registry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Thing {
    /// Its account and node.
    #[prost(message, required, tag = "1")]
    pub name: ThingName,
    /// A bare JID; empty while it is not claimed.
    #[prost(string, tag = "2")]
    pub owner: String,
    /// Whether clients find it.
    #[prost(bool, tag = "3")]
    pub is_public: bool,
    /// In the order of their names.
    #[prost(message, repeated, tag = "4")]
    pub tags: Vec<Tag>,
    /// Its tags are left out, because they are enough to claim it (XEP-0347 §6.4).
    #[prost(bool, tag = "5")]
    pub are_tags_secret: bool,
    /// The last value of each field.
    #[prost(message, repeated, tag = "6")]
    pub twin: Vec<TwinField>,
    /// Whether its account has a connection.
    #[prost(bool, tag = "7")]
    pub is_connected: bool,
    /// It has an owner, or a label that claims it. Not below feature level 16.
    #[prost(bool, tag = "8")]
    pub has_label: bool,
}

/// A tag of a thing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Tag {
    /// For example `SN`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its text, or its number in digits.
    #[prost(string, tag = "2")]
    pub value: String,
    /// Which of the two.
    #[prost(bool, tag = "3")]
    pub is_number: bool,
}

/// A field of a thing's twin.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TwinField {
    /// Not localised.
    #[prost(string, tag = "1")]
    pub name: String,
    /// As the thing has written it.
    #[prost(string, tag = "2")]
    pub value: String,
    /// May be empty.
    #[prost(string, tag = "3")]
    pub unit: String,
    /// Whether a control parameter of this name sets it.
    #[prost(bool, tag = "4")]
    pub is_writable: bool,
    /// When the service got it.
    #[prost(uint64, tag = "5")]
    pub received: u64,
    /// Why its value, which is then empty, is unknown.
    #[prost(string, optional, tag = "6")]
    pub unknown: Option<String>,
}

/// A room, without its password.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Room {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub address: String,
    /// Its name, or the localpart of its address.
    #[prost(string, tag = "2")]
    pub name: String,
    /// May be empty, as the next two.
    #[prost(string, tag = "3")]
    pub description: String,
    /// The text of its subject.
    #[prost(string, tag = "4")]
    pub subject: String,
    /// A bare JID.
    #[prost(string, tag = "5")]
    pub creator: String,
    /// Nicknames in use.
    #[prost(uint32, tag = "6")]
    pub occupants: u32,
    /// Those that hold of `persistent`, `public`, `members_only`, `moderated`, `password_protected`, `non_anonymous`,
    /// `archived` and `locked`.
    #[prost(string, repeated, tag = "7")]
    pub features: Vec<String>,
}

/// A nickname in use.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Occupant {
    /// As its user has written it.
    #[prost(string, tag = "1")]
    pub nickname: String,
    /// The real JID of its newest client.
    #[prost(string, tag = "2")]
    pub address: String,
    /// By its name in XEP-0045, as the next.
    #[prost(string, tag = "3")]
    pub role: String,
    /// Its lasting rank.
    #[prost(string, tag = "4")]
    pub affiliation: String,
}
