//! Durable effects between the shard of a fleet's account and the shards that host its sessions. Not below feature
//! level 11.

use super::{Message, Options};
use crate::identity::Identity;

/// News about a fleet or one of its clients.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct FleetEffect {
    /// The bare JID of the account, or the full JID of the client.
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    #[prost(oneof = "News", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub(crate) news: Option<News>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum News {
    /// For all shards: the account is a fleet, has new credentials, or is removed.
    #[prost(message, tag = "2")]
    Fleet(FleetRow),
    /// For a host: the client's session ends.
    #[prost(enumeration = "Why", tag = "3")]
    End(i32),
    /// For a host: a message from a JID, for the clients at the address that have subscribed to it.
    #[prost(message, tag = "4")]
    Message(Message),
    /// From a host: the state of the client's session.
    #[prost(message, tag = "5")]
    Member(Report),
    /// From a host: a subscription of the client below `$xmpp/`, or as a thing.
    #[prost(message, tag = "6")]
    Listens(Listens),
    /// From a host: losses of the session or the account.
    #[prost(message, tag = "7")]
    Lost(Lost),
    /// From a host: it has ended all sessions of the removed account.
    #[prost(message, tag = "8")]
    Disbanded(()),
    /// For a host: a client has connected with a will that is in its grace period there.
    #[prost(message, tag = "9")]
    Returned(Arrival),
}

/// A fleet, as each shard stores it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct FleetRow {
    /// The version of the credentials that hosts admit; 0 after a restore.
    #[prost(uint64, tag = "1")]
    pub(crate) version: u64,
    /// In a host: why its clients are being ended.
    #[prost(enumeration = "Why", tag = "2")]
    pub(crate) ends: i32,
    /// In a host: the row is deleted when they have ended.
    #[prost(bool, tag = "3")]
    pub(crate) is_removed: bool,
    /// In the account's shard: some shard may not have the row yet.
    #[prost(bool, tag = "4")]
    pub(crate) is_new: bool,
    /// The identity of the account. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "120")]
    pub(crate) identity: Option<Box<Identity>>,
}

/// Why clients are ended. A later cause ends all that an earlier one does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum Why {
    Nothing = 0,
    PasswordChanged = 1,
    AccountDisabled = 2,
    EndedByOperator = 3,
    EndedByAdmin = 4,
    AccountRemoved = 5,
}

/// A session in a host, as the account's shard stores it.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Report {
    /// Whether it has a connection; `None` when it has ended.
    #[prost(bool, optional, tag = "1")]
    pub(crate) is_connected: Option<bool>,
    /// Its will, if that has a grace period or may get one.
    #[prost(message, optional, tag = "2")]
    pub(crate) will: Option<Arrival>,
}

/// A connection with a will.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Arrival {
    /// Of the account, the topic and the payload.
    #[prost(fixed64, tag = "1")]
    pub(crate) digest: u64,
    /// When it began, in the microseconds of its shard.
    #[prost(uint64, tag = "2")]
    pub(crate) at: u64,
}

/// A subscription is added or changed, or removed if there are no options.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Listens {
    #[prost(string, tag = "1")]
    pub(crate) filter: String,
    #[prost(message, optional, tag = "2")]
    pub(crate) options: Option<Options>,
}

/// Messages that were lost for one cause.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Lost {
    /// By [`Loss::name`](crate::engine::Loss::name).
    #[prost(string, tag = "1")]
    pub(crate) cause: String,
    #[prost(uint64, tag = "2")]
    pub(crate) messages: u64,
}
