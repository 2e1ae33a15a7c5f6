//! Lifecycle of tables: the treatment of their rows when a backup is restored, and when their account is removed.
//!
//! A backup has all rows of all shards. A restore leaves out rows that are no longer true in another cluster
//! ([`OnRestore::LeftOut`]), and a new account with the address of a removed one inherits nothing. Neither `match` has
//! a `_`: a new table does not compile without its answers.

use super::Table;
use crate::engine::Phase;
use crate::link::ShardId;

/// The treatment of a table's rows in a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRestore {
    /// They are restored to the shard that has their slot, before accounts, so that no account exists without its data.
    Belonging,
    /// As [`Belonging`](Self::Belonging), but earlier: they determine which rows of those tables still count.
    BelongingFirst,
    /// They are the catalogs of streams. The first shard's copy goes to all shards, before the rows of the parts.
    Catalog,
    /// They belong to a part of a stream, and are restored to the shard that has the part.
    WithPart,
    /// They are the accounts.
    Account,
    /// They are restored after all accounts, to the shards that [`Afterwards`] names.
    Afterwards(Afterwards),
    /// They are rebuilt from restored rows.
    MadeAnew,
    /// The new cluster has its own: the numbers of effects between shards, and the shards' deadlines.
    BeginsAnew,
    /// They are about something that has ended.
    LeftOut(LeftOut),
}

/// The destination of a shard's own rows. The new shards need not have the same slots as the old ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Afterwards {
    /// Each effect is performed again, by the shard of the entity that caused it.
    Effects,
    /// To all shards: it holds in each.
    Everywhere,
    /// To the first shard, which alone has such rows.
    FirstShard,
    /// To the shard of the pubsub node that they are about.
    WithNode,
    /// To the shard of the subscriber that they are for.
    WithSubscriber,
    /// To the shard of the account or the topic whose message they are the digest of.
    WithHome,
}

/// The kinds of state that a restore leaves out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeftOut {
    /// No device is connected, so the state of sessions is dropped.
    Sessions,
    /// A token (XEP-0484) that was void, or used, when the cluster was lost would be good again.
    Tokens,
    /// Notifications of items that were published while the backup was made; the items are restored.
    Notifications,
    /// Requests and presence for other servers, whose senders are gone. Messages in the same queues come back.
    Federation,
}

/// The treatment of a table's rows when the account that they are about is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRemoval {
    /// Those that begin with the account are deleted with it.
    Deleted,
    /// They are deleted by the removal's effects: sessions end, contacts are notified, pubsub nodes forget the account.
    Forgotten,
    /// They are about no account, or hold deliveries to others, which are still made.
    Stay,
}

impl LeftOut {
    /// In words, for operators.
    pub const fn in_words(self) -> &'static str {
        match self {
            Self::Sessions => "sessions of devices",
            Self::Tokens => "tokens for logging in without a password",
            Self::Notifications => "notifications that were being delivered",
            Self::Federation => "requests and presence on their way to other servers",
        }
    }
}

/// Descriptions of the state that a restore leaves out on purpose.
pub fn not_restored() -> Vec<&'static str> {
    let mut words = Vec::new();
    for table in Table::ALL {
        if let OnRestore::LeftOut(what) = table.on_restore()
            && !words.contains(&what.in_words())
        {
            words.push(what.in_words());
        }
    }
    words
}

impl Table {
    /// The treatment of its rows in a restore.
    pub const fn on_restore(self) -> OnRestore {
        match self {
            Self::Account => OnRestore::Account,
            Self::ForeignMulticast => OnRestore::BeginsAnew,
            Self::Archive | Self::ArchiveMessage | Self::ArchiveWith => OnRestore::Belonging,
            Self::ArchiveExpiry => OnRestore::MadeAnew,
            Self::ArchivePreferences | Self::PushRegistrations => OnRestore::Belonging,
            Self::PushPending | Self::PushDeadline => OnRestore::LeftOut(LeftOut::Notifications),
            Self::PubsubNode | Self::PubsubState => OnRestore::BelongingFirst,
            // A session's queue is restored as stored messages of its account.
            Self::Queue
            | Self::Stored
            | Self::UploadQuota
            | Self::PrivateXml
            | Self::Losses
            | Self::GatewayRecord
            | Self::Vcard
            | Self::RegistrationKey
            | Self::Reservation
            | Self::LastActivity
            | Self::LastLogin
            | Self::Heard
            | Self::Disabled
            | Self::Contact
            | Self::Roster
            | Self::Blocked
            | Self::PubsubAffiliation
            | Self::PubsubSubscription
            | Self::PubsubPending
            | Self::PubsubChild
            | Self::PubsubHeard
            | Self::PubsubAggregate
            | Self::PubsubLease
            | Self::PubsubItem
            | Self::PubsubItemOrder
            | Self::PubsubGrant => OnRestore::Belonging,
            Self::MqttSession => OnRestore::BelongingFirst,
            Self::MqttSubscription | Self::MqttQueue | Self::MqttReceived => OnRestore::Belonging,
            Self::MqttFleet => OnRestore::Afterwards(Afterwards::Everywhere),
            Self::MqttMember | Self::MqttSessionIndex => OnRestore::MadeAnew,
            Self::MqttRoute | Self::MqttCopiedRoute | Self::MqttKeptRoute | Self::MqttShaped => OnRestore::MadeAnew,
            Self::MqttFilter => OnRestore::MadeAnew,
            Self::MqttFilterLabel => OnRestore::BeginsAnew,
            Self::MqttRetained => OnRestore::Afterwards(Afterwards::WithNode),
            Self::MqttProgress | Self::MqttSplit | Self::MqttWill | Self::MqttClosing => OnRestore::BeginsAnew,
            Self::MqttSequenced => OnRestore::LeftOut(LeftOut::Sessions),
            Self::Exclusion | Self::MqttPayload => OnRestore::Afterwards(Afterwards::Everywhere),
            Self::PubsubSpare | Self::PubsubCreated => OnRestore::MadeAnew,
            Self::PubsubReview => OnRestore::BeginsAnew,
            Self::ThingAccess => OnRestore::Belonging,
            Self::Rollout | Self::RolloutDocument | Self::RolloutMember | Self::ThingJob => OnRestore::Belonging,
            Self::DeviceCommand | Self::CommandLine => OnRestore::Belonging,
            Self::ThingAccessCopy | Self::Delegation => OnRestore::MadeAnew,
            Self::Trust => OnRestore::Belonging,
            Self::TopicGrant | Self::ThingGrant => OnRestore::MadeAnew,
            Self::HeldResult => OnRestore::LeftOut(LeftOut::Sessions),
            Self::Room => OnRestore::BelongingFirst,
            Self::RoomAffiliation | Self::RoomNick | Self::RoomHats | Self::RoomVcard => OnRestore::Belonging,
            Self::RoomDirectory | Self::RoomOfUser => OnRestore::MadeAnew,
            Self::RoomState | Self::RoomOccupant | Self::RoomClient | Self::RoomListener => {
                OnRestore::LeftOut(LeftOut::Sessions)
            }
            Self::RoomOutgoing | Self::RoomIncoming | Self::RoomProgress => OnRestore::LeftOut(LeftOut::Notifications),
            Self::Outbox | Self::FederationQueue => OnRestore::Afterwards(Afterwards::Effects),
            Self::AccessList | Self::Policy | Self::Domain => OnRestore::Afterwards(Afterwards::Everywhere),
            Self::PubsubDeparting | Self::PubsubRooted | Self::Notice => OnRestore::Afterwards(Afterwards::Everywhere),
            Self::ApiKey | Self::Audit | Self::RevokedCertificate => OnRestore::Afterwards(Afterwards::FirstShard),
            Self::Erasure => OnRestore::Afterwards(Afterwards::FirstShard),
            Self::SharedRoles => OnRestore::Afterwards(Afterwards::Everywhere),
            Self::AdminSession => OnRestore::LeftOut(LeftOut::Tokens),
            Self::PubsubLeftover => OnRestore::Afterwards(Afterwards::WithNode),
            Self::PubsubDigest => OnRestore::Afterwards(Afterwards::WithSubscriber),
            Self::StoredCount
            | Self::PubsubNodeOfShard
            | Self::PubsubNodeCount
            | Self::PubsubNodeOfEntity
            | Self::PubsubTerm
            | Self::PubsubSubscriber
            | Self::PubsubFollowed => OnRestore::MadeAnew,
            Self::OutboxLast | Self::InboxLast | Self::Restored | Self::PubsubDeadline => OnRestore::BeginsAnew,
            Self::Split | Self::Standby | Self::Holder | Self::Migration => OnRestore::BeginsAnew,
            Self::ThingDevice
            | Self::ThingRecord
            | Self::ThingRules
            | Self::ThingQuestion
            | Self::ThingNotice
            | Self::ThingCall
            | Self::ThingTwin
            | Self::ThingTeds
            | Self::ThingDescription
            | Self::ThingToken
            | Self::ThingCount
            | Self::ThingSearch
            | Self::SoftwarePackage
            | Self::SoftwareSubscriber
            | Self::GeoItem
            | Self::GeoSubscription
            | Self::GeoChange => OnRestore::Belonging,
            Self::ThingIndex => OnRestore::MadeAnew,
            // Each becomes the event that its device has disconnected.
            Self::Connection => OnRestore::Afterwards(Afterwards::Effects),
            Self::StreamCatalog => OnRestore::Catalog,
            Self::StreamIndex => OnRestore::WithPart,
            Self::StreamDigest => OnRestore::Afterwards(Afterwards::WithHome),
            Self::SinkLease | Self::SinkNote | Self::StreamRepeats | Self::StreamBirth => OnRestore::WithPart,
            Self::StreamRecord | Self::StreamFloor | Self::StreamDeadLetter | Self::StreamPosition => {
                OnRestore::WithPart
            }
            // Deadlines are those of notes about frames.
            Self::Session
            | Self::StreamRequest
            | Self::Executed
            | Self::Deadline
            | Self::Unavailable
            | Self::DelegatedInfo
            | Self::ForeignResource
            | Self::Command
            | Self::PubsubDirectedPresence => OnRestore::LeftOut(LeftOut::Sessions),
            Self::Tokens => OnRestore::LeftOut(LeftOut::Tokens),
            Self::PubsubNotifying | Self::PubsubEvent => OnRestore::LeftOut(LeftOut::Notifications),
        }
    }

    /// The treatment of its rows when an account is removed.
    pub const fn on_removal(self) -> OnRemoval {
        match self {
            Self::Account
            | Self::Queue
            | Self::Stored
            | Self::StoredCount
            | Self::Executed
            | Self::ForeignResource
            | Self::PrivateXml
            | Self::GatewayRecord
            | Self::Contact
            | Self::Roster
            | Self::Blocked
            | Self::PubsubGrant
            | Self::UploadQuota
            | Self::Tokens
            | Self::Losses
            | Self::Vcard
            | Self::RegistrationKey
            | Self::Reservation
            | Self::LastActivity
            | Self::LastLogin
            | Self::Heard
            | Self::Command
            | Self::Disabled => OnRemoval::Deleted,
            // By range deletions.
            Self::Archive | Self::ArchiveMessage | Self::ArchiveWith | Self::ArchiveExpiry => OnRemoval::Forgotten,
            Self::RoomAffiliation | Self::RoomNick | Self::RoomHats | Self::RoomOfUser => OnRemoval::Forgotten,
            Self::RoomOccupant | Self::RoomClient | Self::RoomListener => OnRemoval::Forgotten,
            Self::Room | Self::RoomVcard | Self::RoomState | Self::RoomDirectory => OnRemoval::Stay,
            Self::RoomOutgoing | Self::RoomIncoming | Self::RoomProgress => OnRemoval::Stay,
            Self::ArchivePreferences | Self::PushRegistrations => OnRemoval::Deleted,
            // Its sessions end, and the nodes that it alone owns are deleted, except open topics.
            Self::MqttSession | Self::MqttSubscription | Self::MqttQueue | Self::MqttReceived => OnRemoval::Forgotten,
            Self::MqttFleet | Self::MqttMember | Self::MqttSessionIndex => OnRemoval::Forgotten,
            Self::MqttFilter => OnRemoval::Forgotten,
            Self::MqttFilterLabel => OnRemoval::Stay,
            Self::MqttRoute | Self::MqttRetained => OnRemoval::Forgotten,
            Self::MqttCopiedRoute | Self::MqttKeptRoute | Self::MqttShaped => OnRemoval::Forgotten,
            Self::MqttSequenced | Self::MqttPayload => OnRemoval::Forgotten,
            Self::MqttProgress | Self::MqttSplit | Self::MqttWill | Self::MqttClosing => OnRemoval::Stay,
            Self::PubsubSpare | Self::PubsubReview => OnRemoval::Stay,
            Self::ThingAccess => OnRemoval::Deleted,
            Self::ThingAccessCopy => OnRemoval::Forgotten,
            Self::SharedRoles | Self::Erasure => OnRemoval::Stay,
            Self::HeldResult | Self::Exclusion | Self::Delegation => OnRemoval::Stay,
            // Its contracts end, and its identities lose their properties.
            Self::Trust | Self::TopicGrant | Self::ThingGrant => OnRemoval::Forgotten,
            Self::Rollout | Self::RolloutDocument => OnRemoval::Stay,
            Self::RolloutMember | Self::ThingJob => OnRemoval::Forgotten,
            Self::DeviceCommand | Self::CommandLine => OnRemoval::Forgotten,
            // Each of its nodes gives its place back.
            Self::PubsubCreated => OnRemoval::Forgotten,
            // At their deadline.
            Self::PushPending | Self::PushDeadline => OnRemoval::Forgotten,
            // Its rows as a thing, and its relations to other things.
            Self::ThingDevice
            | Self::ThingRecord
            | Self::ThingRules
            | Self::ThingQuestion
            | Self::ThingNotice
            | Self::ThingCall
            | Self::ThingTwin
            | Self::ThingTeds
            | Self::ThingDescription
            | Self::ThingToken
            | Self::ThingCount
            | Self::ThingSearch
            | Self::SoftwareSubscriber
            | Self::GeoItem
            | Self::GeoSubscription
            | Self::ThingIndex => OnRemoval::Forgotten,
            Self::SoftwarePackage | Self::GeoChange => OnRemoval::Stay,
            Self::Connection => OnRemoval::Forgotten,
            // Its consumers. What it has published belongs to its domain.
            Self::StreamCatalog => OnRemoval::Forgotten,
            Self::StreamIndex => OnRemoval::Stay,
            Self::SinkLease | Self::SinkNote | Self::StreamDigest | Self::StreamBirth | Self::StreamRepeats => OnRemoval::Stay,
            Self::StreamRecord | Self::StreamFloor | Self::StreamDeadLetter | Self::StreamPosition => OnRemoval::Stay,
            // Its nodes, and its relations to other nodes.
            Self::PubsubNode
            | Self::PubsubState
            | Self::PubsubAffiliation
            | Self::PubsubSubscription
            | Self::PubsubLease
            | Self::PubsubItem
            | Self::PubsubItemOrder
            | Self::PubsubPending
            | Self::PubsubChild
            | Self::PubsubHeard
            | Self::PubsubAggregate
            | Self::PubsubNodeOfShard
            | Self::PubsubNodeCount
            | Self::PubsubNodeOfEntity
            | Self::PubsubTerm
            | Self::PubsubDeadline
            | Self::PubsubSubscriber
            | Self::PubsubFollowed
            | Self::PubsubDigest
            | Self::PubsubDirectedPresence
            // Its sessions. An `Unavailable` row stays until all recipients have the unavailable presence.
            | Self::Session
            | Self::StreamRequest
            | Self::Unavailable => OnRemoval::Forgotten,
            Self::Outbox
            | Self::OutboxLast
            | Self::InboxLast
            | Self::FederationQueue
            | Self::ForeignMulticast
            | Self::DelegatedInfo
            | Self::Deadline
            | Self::Restored
            | Self::Migration
            | Self::Split
            | Self::Standby
            | Self::Holder
            | Self::AccessList
            | Self::Policy
            | Self::Domain
            | Self::ApiKey
            | Self::RevokedCertificate
            | Self::AdminSession
            | Self::Audit
            | Self::PubsubLeftover
            | Self::PubsubNotifying
            | Self::PubsubEvent
            | Self::PubsubDeparting
            | Self::PubsubRooted
            | Self::Notice => OnRemoval::Stay,
        }
    }
}

/// The phase and the shard in which a row of a backup is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestorePlace {
    /// In which phase.
    pub phase: Phase,
    /// Whether it precedes the other rows of that phase, which are refused or dropped without it.
    pub first: bool,
    /// To which shard; `None`: to every one.
    pub shard: Option<ShardId>,
}

/// A row of a backup that cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownRow {
    /// A newer program has written it.
    #[error("a row is of a table that this version does not know, its key is {0}")]
    Table(String),
    /// No version of the program writes such a row.
    #[error("a row cannot be read, its key is {0}")]
    Damaged(String),
}

impl Table {
    /// Whether its rows are in the [lasting](super::OwnSlot::lasting) slot, which a split neither copies nor deletes.
    pub const fn is_lasting(self) -> bool {
        matches!(
            self,
            Self::Split
                | Self::Standby
                | Self::Holder
                | Self::ApiKey
                | Self::RevokedCertificate
                | Self::AdminSession
                | Self::Audit
                | Self::Erasure
                | Self::StreamRecord
                | Self::StreamFloor
                | Self::StreamDeadLetter
                | Self::StreamPosition
                | Self::StreamRepeats
                | Self::StreamIndex
                | Self::SinkLease
                | Self::SinkNote
                | Self::StreamBirth
        )
    }
}
