//! Lookups: what a reader needs besides records, to make sense of them. Not below feature level 22.

use std::collections::BTreeMap;

use bytes::Bytes;
use heronry_payload::Definitions;

/// The messages, and the accounts, of one [`Lookup`] at most.
pub const LOOKUPS_MAX: usize = 512;

/// A question about Sparkplug's births to the shard of a part, or about accounts to theirs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Lookup {
    /// The name of the stream; empty unless it is about births.
    #[prost(string, tag = "1")]
    pub stream: String,
    /// The part.
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// The messages whose births are wanted.
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<DataMessage>,
    /// The time of the birth whose payload is wanted.
    #[prost(uint64, optional, tag = "4")]
    pub payload_at: Option<u64>,
    /// The bare JIDs whose attributes are wanted.
    #[prost(string, repeated, tag = "5")]
    pub accounts: Vec<String>,
    /// Only the domain's formats are wanted. The node that a runner asks takes them from the shard's policy.
    #[prost(bool, tag = "6")]
    pub wants_formats: bool,
}

/// The record of an NDATA or a DDATA, in any part.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DataMessage {
    /// Its topic.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// Its publisher.
    #[prost(string, tag = "2")]
    pub publisher: String,
    /// Its time.
    #[prost(uint64, tag = "3")]
    pub at: u64,
}

/// The answer to a [`Lookup`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Found {
    /// One for each message.
    #[prost(message, repeated, tag = "1")]
    pub births: Vec<LastBirth>,
    /// That of the birth; empty if the part does not have it any more.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// Those of the accounts that exist in the request's domain.
    #[prost(message, repeated, tag = "3")]
    pub accounts: Vec<AccountAttributes>,
    /// The formats and schemas of the domain's topics.
    #[prost(message, optional, tag = "4")]
    pub formats: Option<Definitions>,
}

/// The last birth before a message, of its account and its edge node or device, as far as one part knows.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LastBirth {
    /// Its time; 0 without any.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// Else the part only knows that no birth from before `at` counts.
    #[prost(bool, tag = "2")]
    pub is_kept: bool,
    /// It is of the message's publisher, whose later births would be in this part or in a successor on the way to the
    /// message's.
    #[prost(bool, tag = "3")]
    pub is_final: bool,
}

/// What an administrator has noted about an account.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AccountAttributes {
    /// Its bare JID.
    #[prost(string, tag = "1")]
    pub account: String,
    /// When it was made. An older record is of a former account with its name.
    #[prost(uint64, tag = "2")]
    pub created: u64,
    /// By name.
    #[prost(btree_map = "string, string", tag = "3")]
    pub attributes: BTreeMap<String, String>,
}
