//! Durable effects between the shard of a fleet's account and the shards that host its sessions. Not below feature
//! level 11.

use super::{Message, Options};
use crate::engine::hooks::Cause;
use crate::identity::Identity;

/// News about a fleet or one of its clients.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FleetEffect {
    /// The bare JID of the account, or the full JID of the client.
    #[prost(string, tag = "1")]
    pub name: String,
    /// `None` if it is of a kind that this version does not know.
    #[prost(oneof = "News", tags = "2, 3, 4, 5, 6, 7, 8, 9")]
    pub news: Option<News>,
}

/// What a [`FleetEffect`] says.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum News {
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
pub struct FleetRow {
    /// The version of the credentials that hosts admit; 0 after a restore.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// In a host: why its clients are being ended.
    #[prost(enumeration = "Why", tag = "2")]
    pub ends: i32,
    /// In a host: the row is deleted when they have ended.
    #[prost(bool, tag = "3")]
    pub is_removed: bool,
    /// In the account's shard: some shard may not have the row yet.
    #[prost(bool, tag = "4")]
    pub is_new: bool,
    /// The identity of the account. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "120")]
    pub identity: Option<Box<Identity>>,
}

/// Why clients are ended. A later cause ends all that an earlier one does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Why {
    /// No client is ended.
    Nothing = 0,
    /// The account has new credentials.
    PasswordChanged = 1,
    /// The account may not log in.
    AccountDisabled = 2,
    /// An operator has ended them at the admin port.
    EndedByOperator = 3,
    /// An administrator has ended them by a command (XEP-0133).
    EndedByAdmin = 4,
    /// The account is gone.
    AccountRemoved = 5,
}

/// A session in a host, as the account's shard stores it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    /// Whether it has a connection; `None` when it has ended.
    #[prost(bool, optional, tag = "1")]
    pub is_connected: Option<bool>,
    /// Its will, if that has a grace period or may get one.
    #[prost(message, optional, tag = "2")]
    pub will: Option<Arrival>,
    /// Its last connection. Not below feature level 23.
    #[prost(message, optional, boxed, tag = "3")]
    pub contact: Option<Box<crate::devices::Contact>>,
}

/// A connection with a will.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Arrival {
    /// Of the account, the topic and the payload.
    #[prost(fixed64, tag = "1")]
    pub digest: u64,
    /// When it began, in the microseconds of its shard.
    #[prost(uint64, tag = "2")]
    pub at: u64,
}

/// A subscription is added or changed, or removed if there are no options.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Listens {
    /// Its topic filter.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// Its options.
    #[prost(message, optional, tag = "2")]
    pub options: Option<Options>,
}

/// Messages that were lost for one cause.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Lost {
    /// By [`Loss::name`](crate::engine::Loss::name).
    #[prost(string, tag = "1")]
    pub cause: String,
    /// Their number.
    #[prost(uint64, tag = "2")]
    pub messages: u64,
}

impl Why {
    /// Why the clients are ended, if they are.
    pub fn cause(self) -> Option<Cause> {
        match self {
            Self::Nothing => None,
            Self::PasswordChanged => Some(Cause::Expelled("password-changed")),
            Self::AccountDisabled => Some(Cause::Expelled("account-disabled")),
            Self::EndedByOperator => Some(Cause::Ended("ended-by-operator")),
            Self::EndedByAdmin => Some(Cause::Ended("ended-by-admin")),
            Self::AccountRemoved => Some(Cause::Removed),
        }
    }

    /// The stored form of a cause.
    pub fn of(cause: Cause) -> Self {
        match cause {
            Cause::Lost(_) => Self::Nothing,
            Cause::Expelled("account-disabled") => Self::AccountDisabled,
            Cause::Expelled(_) => Self::PasswordChanged,
            Cause::Ended("ended-by-admin") => Self::EndedByAdmin,
            Cause::Ended(_) => Self::EndedByOperator,
            Cause::Removed => Self::AccountRemoved,
        }
    }
}
