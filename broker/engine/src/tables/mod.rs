//! Tables: all kinds of rows, the prefixes of their keys, and their treatment on restore and removal.

mod lifecycle;
pub mod mqtt;
mod outward;
pub mod pubsub;
pub mod upload;

pub use lifecycle::{Afterwards, LeftOut, OnRemoval, OnRestore, RestorePlace, UnknownRow, not_restored};
pub use outward::{Outward, restored_stream};

use std::ops::Range;

use crate::link::ShardId;
use heronry_rows::{Key, Write};
use heronry_xmpp::jid;

/// The number of slots of addresses. The slots from this one on hold shards' [own rows](OwnSlot).
pub const SHARD_SLOTS: u16 = 4096;

/// A slot with rows that belong to a shard and to no address.
///
/// Each doubling of the shards gives every shard another one (`ShardMap::own_slot`),
/// so a [split](crate::split) can fill the new slots while the old ones are in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnSlot(u16);

impl OwnSlot {
    pub(crate) const fn new(shard: ShardId, doublings: u8) -> Self {
        Self(SHARD_SLOTS * (1 + doublings as u16) + shard.0)
    }

    /// The slot that a shard keeps through all splits, for its parts of streams and its [`Table::Split`]. Before the first
    /// split it has the shard's other rows too.
    pub const fn lasting(shard: ShardId) -> Self {
        Self::new(shard, 0)
    }

    /// The slot of a key, unless that is an address's.
    pub fn of_key(key: &[u8]) -> Option<Self> {
        let slot = u16::from_be_bytes(*key.first_chunk()?);
        (slot >= SHARD_SLOTS).then_some(Self(slot))
    }

    /// The shard whose rows it has.
    pub const fn shard(self) -> ShardId {
        ShardId(self.0 % SHARD_SLOTS)
    }

    /// The slots of its shard, in a cluster that was founded with so many shards; `None` if there is no such cluster.
    pub(crate) fn slots(self, founded: u16) -> Option<Range<u16>> {
        let shards = founded.checked_mul(1 << (self.0 / SHARD_SLOTS - 1))?;
        let map = crate::shard_map::ShardMap::even(founded).with_shards(shards)?;
        Some(map.slots_of(self.shard()))
    }

    /// Its number, with which its keys begin.
    pub const fn number(self) -> u16 {
        self.0
    }

    /// The key in this slot that equals one of another slot.
    pub fn rebase(self, key: &[u8]) -> Key {
        [&self.0.to_be_bytes(), key.get(2..).unwrap_or_default()]
            .concat()
            .into()
    }

    /// The deletion of its rows in the tables with these numbers.
    pub(crate) fn deletion(self, tables: Range<u8>) -> Write {
        let [high, low] = self.0.to_be_bytes();
        Write::DeleteRange(vec![high, low, tables.start].into(), vec![high, low, tables.end].into())
    }
}

/// Gives the enum [`Table::ALL`] and [`Table::of_number`], so that neither can miss a table.
macro_rules! with_list {
    ($(#[$attribute:meta])* pub enum Table { $($(#[$doc:meta])* $table:ident = $number:literal,)* }) => {
        $(#[$attribute])*
        pub enum Table {
            $($(#[$doc])* $table = $number,)*
        }

        impl Table {
            /// All of them.
            pub const ALL: &'static [Self] = &[$(Self::$table,)*];

            /// The table of that number.
            pub const fn of_number(number: u8) -> Option<Self> {
                match number {
                    $($number => Some(Self::$table),)*
                    _ => None,
                }
            }
        }
    };
}

with_list! {
/// The tables, by the byte that follows the slot in a key. The numbers are on disk: they are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Table {
    /// (account): credentials. Written by the account.
    Account = 1,
    /// (account, session): a bound resource. Written by the session.
    Session = 2,
    /// (account, session, order): stanzas that a session could not hand to its device yet. Written by the session.
    Queue = 3,
    /// (account, stamp): messages stored while no resource could take them. Written by the account.
    Stored = 4,
    /// (account): how many are stored. Written by the account.
    StoredCount = 5,
    /// (account or room): the extent of its archive. Written by the owner, and by the shard when messages expire.
    Archive = 45,
    /// (account or room, class, stamp): an archived message. Written likewise.
    ArchiveMessage = 46,
    /// (account or room, class, week, address, stamp): the index of an archive by the other party. Written likewise.
    ArchiveWith = 47,
    /// (account): which conversations it archives (XEP-0441). Written by the account.
    ArchivePreferences = 48,
    /// (account): where its push notifications go (XEP-0357). Written by the account, and by the shard when one is
    /// answered.
    PushRegistrations = 49,
    /// (account, sender's session): frames whose evaluation wrote something, with their answers. Written by the
    /// account.
    Executed = 6,
    /// (account, element): XEP-0049. Written by the account.
    PrivateXml = 7,
    /// (account, key): records that gateways store about it; under the empty key, their amount. Written by the account.
    GatewayRecord = 220,
    /// (account, contact): an item of the roster, or a request that waits. Written by the account.
    Contact = 8,
    /// (account, contact, resource): the interests of an available resource of a foreign contact. Written by the
    /// account.
    ForeignResource = 70,
    /// (foreign domain): whether it offers multicast (XEP-0033). Written by the domain.
    ForeignMulticast = 71,
    /// (account): the roster as a whole. Written by the account.
    Roster = 9,
    /// (account, address): a blocked address. Written by the account.
    Blocked = 10,
    /// (account, session): an ended resource whose unavailable presence has not reached all recipients. Written by the
    /// account.
    Unavailable = 11,
    /// (node): its configuration, or where it has moved. Written by the pubsub node.
    PubsubNode = 12,
    /// (node): the state that changes with every publish. Written by the pubsub node.
    PubsubState = 13,
    /// (node, incarnation, account): an affiliation. Written by the pubsub node.
    PubsubAffiliation = 14,
    /// (node, incarnation, address, SubID): a subscription. Written by the pubsub node.
    PubsubSubscription = 15,
    /// (node, incarnation, end, address, SubID): when a subscription ends. Written by the pubsub node.
    PubsubLease = 16,
    /// (node, incarnation, generation, item). Written by the pubsub node.
    PubsubItem = 17,
    /// (node, incarnation, generation, position): the item at that position. Written by the pubsub node.
    PubsubItemOrder = 18,
    /// (account, contact, node, incarnation): the contact is subscribed to a node because this account's roster lets
    /// it. Written by the account.
    PubsubGrant = 19,
    /// (node, incarnation, address, SubID): a subscription that waits for approval. Written by the pubsub node.
    PubsubPending = 20,
    /// (collection, incarnation, node): a child of it. Written by the collection.
    PubsubChild = 21,
    /// (collection, incarnation, node): the last that came from a node further below. Written by the collection.
    PubsubHeard = 22,
    /// (aggregator, incarnation, phase, end, group): the reduction of a window. Written by the aggregator.
    PubsubAggregate = 50,
    /// (account, client): the tokens it logs in with. Written by the account.
    Tokens = 23,
    /// (account): XEP-0054. Written by the account.
    Vcard = 24,
    /// (account): when its last session ended. Written by the account.
    LastActivity = 25,
    /// (account, beginning): a command whose form is being filled in. Written by the account.
    Command = 26,
    /// (account): marks it as disabled. Written by the account.
    Disabled = 27,
    /// (account): the time of its last login. Written by the account.
    LastLogin = 28,
    /// (account): the notices that it has received. Written by the account.
    Heard = 29,
    /// (room): its configuration and subject. Written by the room.
    Room = 30,
    /// (room, affiliation, user). Written by the room.
    RoomAffiliation = 31,
    /// (room, nickname): the user that has reserved it. Written by the room.
    RoomNick = 32,
    /// (room, user): the hats it wears. Written by the room.
    RoomHats = 33,
    /// (room): XEP-0486. Written by the room.
    RoomVcard = 34,
    /// (room): counts of its occupants and messages. Written by the room.
    RoomState = 35,
    /// (room, group, nickname): an occupant. Written by the room.
    RoomOccupant = 36,
    /// (room, real JID): the nickname of its occupant. Written by the room.
    RoomClient = 37,
    /// (account): the upload slots of its current quota period. Written by the account.
    UploadQuota = 55,
    /// (issuer, id): a registration key or an invitation. Written by the issuer.
    RegistrationKey = 60,
    /// (account): until when an invitation reserves this address. Written by the account.
    Reservation = 61,
    /// (account, client identifier or nothing): how many acknowledged messages were lost. Written by the shard.
    Losses = 62,
    /// (thing): how the service speaks to it. Written by the things service.
    ThingDevice = 80,
    /// (thing, node): its tags and its owner. Written by the things service.
    ThingRecord = 81,
    /// (thing, node): its owner's rules. Written by the things service.
    ThingRules = 82,
    /// (thing, node, key): a question that its owner has not answered. Written by the things service.
    ThingQuestion = 83,
    /// (thing, subject): a notice that it has not confirmed. Written by the things service.
    ThingNotice = 84,
    /// (thing, number): a request that waits for it. Written by the things service.
    ThingCall = 85,
    /// (thing, node): its last values. Written by the things service.
    ThingTwin = 86,
    /// (thing, node): its data sheets. Written by the things service.
    ThingTeds = 87,
    /// (account, token): a certificate. Written by the things service.
    ThingToken = 88,
    /// (home, table, group): how many rows there are. Written by the things service.
    ThingCount = 89,
    /// (service, id): a distributed search, or a peer's subscription to them. Written by the things service.
    ThingSearch = 90,
    /// (service, file name): a software package. Written by the things service.
    SoftwarePackage = 91,
    /// (service, account): the packages that it has subscribed to. Written by the things service.
    SoftwareSubscriber = 92,
    /// (service, creator, id): an item at a position. Written by the things service.
    GeoItem = 93,
    /// (service, subscriber, id): a subscription to an area. Written by the things service.
    GeoSubscription = 94,
    /// (service, time): a change of an item that is being announced. Written by the things service.
    GeoChange = 95,
    /// (thing, topic or device): what a thing with a profile has said about itself. Written by the things service.
    ThingDescription = 99,
    /// (client): an MQTT session, with its connection and its will. Written by the account.
    MqttSession = 110,
    /// (client, filter). Written by the account.
    MqttSubscription = 111,
    /// (qualified filter, client): the index of the subscriptions that are not shared. Written with each.
    MqttFilter = 164,
    /// The label of the pubsub services in that index, unless it is the usual one. Written by the shard.
    MqttFilterLabel = 165,
    /// (client, position): a delivery with QoS 1 or 2 that is not complete. Written by the account and by the shard.
    MqttQueue = 112,
    /// (client, packet identifier): a message with QoS 2 that the client has not released. Shorter keys have what has crossed a
    /// bridge, and the packet identifiers of records in flight. Written by the account.
    MqttReceived = 113,
    /// (service, topic, shard): where subscribers to a topic of this shard are. Before their migration the copied routes are
    /// here too. Written by the shard.
    MqttRoute = 114,
    /// (service, filter, shard or member): the routes that every shard has. Written by the shard.
    MqttCopiedRoute = 176,
    /// (service, filter, shard): the routes of the filters with a shape that this shard keeps. Written by the shard.
    MqttKeptRoute = 177,
    /// (kind, filter or shape): the filters of this shard's subscribers that have a shape. Written by the shard.
    MqttShaped = 178,
    /// (service, topic): the retained values of the shard's nodes. Written by the pubsub node.
    MqttRetained = 115,
    /// (source shard): how far a delivery is that takes several batches. Written by the shard.
    MqttProgress = 116,
    /// (client): the last frame of its connection that is published, and those that were refused. Written by the shard.
    MqttSequenced = 117,
    /// (client): its will has not returned from its topic. Written by the shard.
    MqttWill = 118,
    /// (edge, connection): the shard has lately ended it with a will; (edge): any of its connections. Written by the shard.
    MqttClosing = 186,
    /// A payload that several queues hold, its holders, and when they are looked at. Written by the shard.
    MqttPayload = 119,
    /// (provider, kind, name): keys, identities, contracts and counts, with their indexes. Written by the trust provider.
    Trust = 96,
    /// (grantee, first levels of filters): the topics that contracts grant, in every shard. Written by the shard.
    TopicGrant = 97,
    /// (thing, grantee): what contracts grant at a thing. Written by the things service.
    ThingGrant = 98,
    /// (thing): its owner and that one's rules, as all shards were told. Written by the shard.
    ThingAccess = 102,
    /// (kind, name): the copies of those rows that the shard needs, the accounts that they name, and the domains
    /// that have them. Written by the shard.
    ThingAccessCopy = 103,
    /// (stamp): an iq result that waits until all shards have a change of rights. Written by the shard.
    HeldResult = 104,
    /// (digest of topic and subscriber): who may still get a node's waiting messages. Written by the shard.
    Exclusion = 109,
    /// (service, name): a rollout with its progress. Written by the things service.
    Rollout = 105,
    /// (service, name): its document. Written by the things service.
    RolloutDocument = 106,
    /// (service, name, thing): how far a thing is in a rollout. Written by the things service.
    RolloutMember = 107,
    /// (thing, rollout): a job that the thing has, or has slept through. Written by the things service.
    ThingJob = 108,
    /// (account, number): a command for it. Written by the things service.
    DeviceCommand = 100,
    /// (account): the order of its open commands. Written by the things service.
    CommandLine = 101,
    /// (domain): its policy. Written by the shard.
    Policy = 120,
    /// (service, queue, time, node): the shard's topics that would make room. Written by the pubsub node.
    PubsubSpare = 121,
    /// (service): how far the shard has reviewed the usage of its nodes. Written by the shard.
    PubsubReview = 122,
    /// (account): how many nodes count towards its quota. Written by the shard.
    PubsubCreated = 123,
    /// (account): an account of any shard whose MQTT sessions are spread over all. Written by the shard.
    MqttFleet = 124,
    /// (client, nothing or filter): a session in another shard, and its subscriptions to messages from JIDs. Written by
    /// the account.
    MqttMember = 125,
    /// (kind, …, slot): the index of MQTT sessions, with their deadlines and counts. Written with their rows.
    MqttSessionIndex = 168,
    /// (digest of an account): its identity, for aggregators that read as it. Written by the shard.
    Delegation = 126,
    /// (domain): the roles whose holders all shards know. Written by the shard.
    SharedRoles = 214,
    /// (domain, account, time): an erasure. Written by the first shard. (): when the shard has last erased something.
    Erasure = 228,
    /// (target shard, number): durable effects not yet done. Written by the shard.
    Outbox = 128,
    /// (target shard): the number of the last durable effect. Written by the shard.
    OutboxLast = 129,
    /// (source shard): the last durable effect of it that was done here. Written by the shard.
    InboxLast = 130,
    /// (time, key): a row to look at when the time has come. Written by the shard.
    Deadline = 131,
    /// (class, domain, stamp, account or room): the oldest message of that class in an archive. Written with the
    /// archive.
    ArchiveExpiry = 160,
    /// (stamp): a stanza that waits for another server. Written by the remote domain.
    FederationQueue = 190,
    /// (id): a push notification that waits for its result. Written with its registration.
    PushPending = 161,
    /// (time, id): when it is repeated or given up. Written likewise.
    PushDeadline = 162,
    /// (migration): how far it is. Written by the shard.
    Migration = 163,
    /// Which backup the shard restores or has restored, and how far that is. Written by the shard.
    Restored = 132,
    /// (component, disco node): its disco#info for a namespace that is delegated to it (XEP-0355 §7.2). Written by the
    /// shard.
    DelegatedInfo = 185,
    /// (service, node): the shard's nodes, as a list shows them. Written by the pubsub node.
    PubsubNodeOfShard = 133,
    /// (service): how many they are. Written by the pubsub node.
    PubsubNodeCount = 134,
    /// (service, account, node, incarnation): the shard's nodes where an account is affiliated or subscribed. Written
    /// by the pubsub node.
    PubsubNodeOfEntity = 135,
    /// (time, node): a node to look at when the time has come. Written by the pubsub node.
    PubsubDeadline = 136,
    /// (stamp): remaining work on a node, which is done in slices. Written by the pubsub node.
    PubsubLeftover = 137,
    /// (node of any shard, incarnation, address, SubID): a subscriber in this shard. Written by the shard.
    PubsubSubscriber = 138,
    /// (stamp): a notification that is being delivered. Written by the shard.
    PubsubNotifying = 139,
    /// (stamp): a message that durable effects refer to. Written by the shard.
    PubsubEvent = 140,
    /// (service, term, node): the shard's nodes that a search finds by a term. Written by the pubsub node.
    PubsubTerm = 143,
    /// (account, node, incarnation, address, SubID): a subscriber for which the account's presence matters. Written by
    /// the shard.
    PubsubFollowed = 141,
    /// (account): a removed account to which nodes of this shard may still refer. Written by the shard.
    PubsubDeparting = 142,
    /// (part, subscriber): notifications that wait for their digest, and when that is due. Written by the shard.
    PubsubDigest = 144,
    /// (service): its root collection has a subscriber; the row identifies that root. Written by the shard.
    PubsubRooted = 145,
    /// (kind): a notice that accounts get at login. Written by the shard.
    Notice = 146,
    /// (account, device): a device without a subscription that has sent directed presence to an account of this shard.
    /// Written by the shard.
    PubsubDirectedPresence = 150,
    /// (service, room): the shard's public rooms. Written by the room.
    RoomDirectory = 151,
    /// (user, tie, room): the shard's rooms that remember a user. Written by the room.
    RoomOfUser = 152,
    /// (stamp): a dispatch that durable effects refer to. Written by the shard.
    RoomOutgoing = 153,
    /// (stamp): a dispatch that is being delivered. Written by the shard.
    RoomIncoming = 154,
    /// (room of any shard, real JID): a client of this shard that is in the room. Written by the shard.
    RoomListener = 155,
    /// (what): unfinished sweeps, and how far dispatches have been routed. Written by the shard.
    RoomProgress = 156,
    /// (which): the blacklist, the whitelist, or the list of administrators. Written by the shard.
    AccessList = 175,
    /// (domain): whether it has been added, and its settings. Written by the shard.
    Domain = 213,
    /// (owner): a named key of the admin port. Written by the first shard.
    ApiKey = 221,
    /// (owner, hash): a session of the console, or a one-time link to it. Written by the first shard.
    AdminSession = 222,
    /// (0, time, id): an audit entry; (1, domain): when that domain was last removed. Written by the first shard.
    Audit = 223,
    /// (id): the certificate of a client that a command has revoked. Written by the first shard.
    RevokedCertificate = 224,
    /// (domain, kind, stream, name): a stream, a consumer or a sink. Written by the shard.
    StreamCatalog = 230,
    /// (stream, part, stamp): a record. Written by the shard.
    StreamRecord = 231,
    /// (stream, part): the last record that retention has deleted. Written by the shard.
    StreamFloor = 232,
    /// (stream, part, stamp): marks that record as a dead letter. Written with it.
    StreamDeadLetter = 233,
    /// (stream, part 0, sink): the runner that has a sink. Written by the first shard.
    SinkLease = 240,
    /// (stream, part 0, sink): what a sink's target keeps in the cluster. Written by the first shard.
    SinkNote = 241,
    /// (stream, part, kind, …): the births of Sparkplug that its records need. Written by the shard.
    StreamBirth = 242,
    /// (domain, protocol, full JID): a connected device, and the streams that have its event. Written with its session.
    Connection = 237,
    /// (stream, part, consumer): how far a consumer or a sink has come. Written by the shard.
    StreamPosition = 234,
    /// (stream, period, slot, digest): when a message was recorded that is not to be recorded again. Written with it.
    StreamDigest = 235,
    /// (stream, part): how many repeats it has met. Written by the shard.
    StreamRepeats = 236,
    /// (stream, part, bucket, stamp): the publishers of the records up to there, as digests. Written by the shard.
    StreamIndex = 238,
    /// (kind, session, frame): a session's member of a consumer, or its read that waits. Written by the account.
    StreamRequest = 244,
    /// The number of shards, and how far a split is. Written by the shard.
    Split = 245,
    /// (kind, number): when the shard's ancestors were cut, and which shards have announced their routes since the last
    /// cut. Written by the shard.
    MqttSplit = 246,
    /// Whether the shard is dormant, and how far a standby is; (number): writes that it has staged. Written by the shard.
    Standby = 247,
    /// The follower that holds copies of the shard's sessions. Written by the shard.
    Holder = 248,
    /// (index term, key): an index entry for a row of the things service. Written with that row.
    ThingIndex = 195,
}
}

impl Table {
    /// The table that a row with this key is in.
    pub fn of_key(key: &[u8]) -> Option<Self> {
        Self::of_number(*key.get(2)?)
    }
}

/// The key of a row that belongs to an account: slot, table, bare JID, a zero byte (no JID contains one), `rest`.
pub fn account_key(table: Table, account: &str, rest: &[u8]) -> Key {
    key(jid::slot(account), table, &[account.as_bytes(), &[0], rest])
}

/// The key of a row that belongs to something of that name, in a slot that is not the name's own.
pub fn named_key(slot: u16, table: Table, name: &str, rest: &[u8]) -> Key {
    key(slot, table, &[name.as_bytes(), &[0], rest])
}

/// The key of a row that belongs to the shard itself.
pub fn shard_key(table: Table, slot: OwnSlot, rest: &[u8]) -> Key {
    key(slot.0, table, &[rest])
}

/// The key of a row from its parts, in one allocation.
pub fn key(slot: u16, table: Table, parts: &[&[u8]]) -> Key {
    let mut key = Vec::with_capacity(3 + parts.iter().map(|part| part.len()).sum::<usize>());
    key.extend(slot.to_be_bytes());
    key.push(table as u8);
    for part in parts {
        key.extend_from_slice(part);
    }
    key.into()
}
