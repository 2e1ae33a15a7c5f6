//! Lifecycle of tables: what becomes of the rows of each when a backup is restored, and when their account is removed.
//!
//! A backup has all rows of all shards. A restore leaves out what is no longer true in another cluster ([`OnRestore::LeftOut`]), and whoever
//! gets the address of a removed account inherits nothing of it. Neither `match` has a `_`: a new table does not compile without its answers.

use super::Table;

/// What a restore does with the rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRestore {
    /// They come back to the shard that has their slot, before accounts do: nobody is there before what is theirs.
    Belonging,
    /// As [`Belonging`](Self::Belonging), and before those: they say which rows of these tables still count.
    BelongingFirst,
    /// They are the accounts.
    Account,
    /// They come back when all accounts have, to the shards that [`Afterwards`] says.
    Afterwards(Afterwards),
    /// They are made anew, as they were, from rows that come back.
    MadeAnew,
    /// The new cluster has its own: numbers of what shards say to each other, and when they look at something next.
    BeginsAnew,
    /// They are about something that has ended.
    LeftOut(LeftOut),
}

/// Where rows of a shard come back to, which need not have the same slots as before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Afterwards {
    /// Each is done again, by the shard of whoever caused it.
    Effects,
    /// To all shards: it holds in each.
    Everywhere,
    /// To the shard of the pubsub node that they are about.
    WithNode,
    /// To the shard of the subscriber that they are for.
    WithSubscriber,
}

/// What has ended when a backup is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeftOut {
    /// No device is connected, so nothing is remembered of what it has done or was about to do.
    Sessions,
    /// A token (XEP-0484) that was void, or used, when the cluster was lost would be good again.
    Tokens,
    /// Notifications of what was published while the backup was made; the items are there.
    Notifications,
    /// Requests and presence for other servers, whose senders are gone. Messages in the same queues come back.
    Federation,
}

/// What happens to the rows of a table when the account is removed that they are about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRemoval {
    /// Those that begin with the account are deleted with it.
    Deleted,
    /// They are deleted by what the removal causes: sessions end, contacts hear of it, pubsub nodes forget the account.
    Forgotten,
    /// They are about no account, or about what is owed to others, who still get it.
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

/// What a restore leaves out on purpose, in words.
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
    /// What a restore does with its rows.
    pub const fn on_restore(self) -> OnRestore {
        match self {
            Self::Account => OnRestore::Account,
            Self::ForeignMulticast => OnRestore::BeginsAnew,
            Self::Archive | Self::ArchiveMessage | Self::ArchiveWith => OnRestore::Belonging,
            Self::ArchiveExpiry => OnRestore::MadeAnew,
            Self::ArchivePreferences | Self::PushRegistrations => OnRestore::Belonging,
            Self::PushPending | Self::PushDeadline => OnRestore::LeftOut(LeftOut::Notifications),
            Self::PubsubNode | Self::PubsubState => OnRestore::BelongingFirst,
            // What waits for a session comes back as messages that are stored for its account.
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
            Self::MqttRoute => OnRestore::MadeAnew,
            Self::MqttRetained => OnRestore::Afterwards(Afterwards::WithNode),
            Self::MqttProgress => OnRestore::BeginsAnew,
            Self::Room => OnRestore::BelongingFirst,
            Self::RoomAffiliation | Self::RoomNick | Self::RoomHats | Self::RoomVcard => OnRestore::Belonging,
            Self::RoomDirectory | Self::RoomOfUser => OnRestore::MadeAnew,
            Self::RoomState | Self::RoomOccupant | Self::RoomClient | Self::RoomListener => {
                OnRestore::LeftOut(LeftOut::Sessions)
            }
            Self::RoomOutgoing | Self::RoomIncoming | Self::RoomProgress => OnRestore::LeftOut(LeftOut::Notifications),
            Self::Outbox | Self::FederationQueue => OnRestore::Afterwards(Afterwards::Effects),
            Self::AccessList => OnRestore::Afterwards(Afterwards::Everywhere),
            Self::PubsubDeparting | Self::PubsubRooted | Self::Notice => OnRestore::Afterwards(Afterwards::Everywhere),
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
            Self::ThingDevice
            | Self::ThingRecord
            | Self::ThingRules
            | Self::ThingQuestion
            | Self::ThingNotice
            | Self::ThingCall
            | Self::ThingTwin
            | Self::ThingTeds
            | Self::ThingToken
            | Self::ThingCount
            | Self::ThingSearch
            | Self::SoftwarePackage
            | Self::SoftwareSubscriber
            | Self::GeoItem
            | Self::GeoSubscription
            | Self::GeoChange => OnRestore::Belonging,
            Self::ThingIndex => OnRestore::MadeAnew,
            // Deadlines are those of notes about frames.
            Self::Session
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

    /// What happens to its rows when an account is removed.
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
            // Its sessions end, and the nodes that it alone owns are deleted.
            Self::MqttSession | Self::MqttSubscription | Self::MqttQueue | Self::MqttReceived => OnRemoval::Forgotten,
            Self::MqttRoute | Self::MqttRetained => OnRemoval::Forgotten,
            Self::MqttProgress => OnRemoval::Stay,
            // At their deadline.
            Self::PushPending | Self::PushDeadline => OnRemoval::Forgotten,
            // What it has as a thing, and what it is to other things.
            Self::ThingDevice
            | Self::ThingRecord
            | Self::ThingRules
            | Self::ThingQuestion
            | Self::ThingNotice
            | Self::ThingCall
            | Self::ThingTwin
            | Self::ThingTeds
            | Self::ThingToken
            | Self::ThingCount
            | Self::ThingSearch
            | Self::SoftwareSubscriber
            | Self::GeoItem
            | Self::GeoSubscription
            | Self::ThingIndex => OnRemoval::Forgotten,
            Self::SoftwarePackage | Self::GeoChange => OnRemoval::Stay,
            // Its nodes, and what it is to those of others.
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
            // Its sessions; a farewell stays until whoever saw one knows that it is gone.
            | Self::Session
            | Self::Unavailable => OnRemoval::Forgotten,
            Self::Outbox
            | Self::OutboxLast
            | Self::InboxLast
            | Self::FederationQueue
            | Self::ForeignMulticast
            | Self::DelegatedInfo
            | Self::Deadline
            | Self::Restored
            | Self::AccessList
            | Self::PubsubLeftover
            | Self::PubsubNotifying
            | Self::PubsubEvent
            | Self::PubsubDeparting
            | Self::PubsubRooted
            | Self::Notice => OnRemoval::Stay,
        }
    }
}
