//! Messages about the leases of topics (`docs/decisions/0056-leases-of-topics.md`). None is sent below feature level 20.

use std::collections::BTreeMap;

use crate::engine::rights::Accounts;
use crate::link::ShardId;

/// Lets the shard of a publisher route the further messages of a topic. It renews all leases between the two shards.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Lease {
    /// What holds at the topic.
    #[prost(message, required, tag = "1")]
    pub terms: Terms,
    /// As in [`Renewal`].
    #[prost(bool, tag = "2")]
    pub is_watched: bool,
}

/// All that only a topic's shard knows of it. Most topics of a fleet have the same.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Terms {
    /// The accounts that may publish.
    #[prost(message, required, tag = "1")]
    pub publishers: Accounts,
    /// The accounts that may read, in all shards but those of `listed_readers`.
    #[prost(message, required, tag = "2")]
    pub readers: Accounts,
    /// The readers in shards that have listed ones.
    #[prost(btree_map = "uint32, message", tag = "3")]
    pub listed_readers: BTreeMap<u32, Accounts>,
    /// The shards with subscribers to the topic itself.
    #[prost(uint32, repeated, tag = "4")]
    pub shards: Vec<u32>,
    /// Bytes of the largest message that needs no evaluation.
    #[prost(uint64, tag = "5")]
    pub bytes_max: u64,
    /// The policy says `keep = 0`.
    #[prost(bool, tag = "6")]
    pub keeps_nothing: bool,
    /// Nobody has configured its node.
    #[prost(bool, tag = "7")]
    pub is_unconfigured: bool,
    /// It has no node.
    #[prost(bool, tag = "8")]
    pub is_unwritten: bool,
    /// The name of its highest security label; `None` in a domain without labels.
    #[prost(string, optional, tag = "9")]
    pub clearance: Option<String>,
    /// The label of a message that has none.
    #[prost(string, optional, tag = "10")]
    pub default_label: Option<String>,
}

/// A request to renew all leases between two shards, or its answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Renewal {
    /// When their holder has asked, in microseconds of its monotonic clock; 0 in an answer that it has not asked for.
    #[prost(uint64, tag = "1")]
    pub asked_at: u64,
    /// An operator watches topics of the lending shard, so that wants a copy of each message.
    #[prost(bool, tag = "2")]
    pub is_watched: bool,
    /// A qualified filter with a wildcard. A request wants the lease that no retained value of the lending shard matches it, and an
    /// answer grants that. Older programs leave it out of their answer.
    #[prost(string, optional, tag = "3")]
    pub vacant_filter: Option<String>,
}

/// A question to the shard that keeps the routes of a filter with a shape, or its answer. Not below feature level 31.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FilterRoutes {
    /// The qualified filter.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// As in [`Renewal`].
    #[prost(uint64, tag = "2")]
    pub asked_at: u64,
    /// The [term](crate::link::Term::ordinal) of the leader whose clock that is.
    #[prost(uint64, tag = "3")]
    pub asked_in: u64,
    /// The question wants a lease, and the answer grants one. That renews all leases between the two shards.
    #[prost(bool, tag = "4")]
    pub is_lent: bool,
    /// In the answer, the shards with subscribers.
    #[prost(uint32, repeated, tag = "5")]
    pub shards: Vec<u32>,
}

impl FilterRoutes {
    /// The shards with subscribers.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> {
        self.shards.iter().map(|shard| ShardId(*shard as u16))
    }
}

/// The filters whose routes a routing lacks, and the readers for the audiences that those add. Not below feature level 31.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Lacking {
    /// Qualified, and at least one.
    #[prost(string, repeated, tag = "1")]
    pub filters: Vec<String>,
    /// As in [`Terms`].
    #[prost(message, required, tag = "2")]
    pub readers: Accounts,
    /// As in [`Terms`].
    #[prost(btree_map = "uint32, message", tag = "3")]
    pub listed_readers: BTreeMap<u32, Accounts>,
}

/// Ends leases. It is answered unless its call is 0.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Recall {
    /// A qualified topic or filter; `None` for all of the sending shard.
    #[prost(string, optional, tag = "1")]
    pub topic: Option<String>,
}
