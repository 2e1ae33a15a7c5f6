//! Durable effects of rollouts: between the things service of a domain, which has the rollout, and the shards of its
//! things. They need feature level 16.

use bytes::Bytes;

use heronry_xmpp::jid;

/// A step of one rollout.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RolloutEffect {
    /// The account or service at which it is evaluated.
    #[prost(string, tag = "1")]
    pub(crate) home: String,
    /// The rollout's name.
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    /// When the rollout was made, which tells it from a deleted one of that name.
    #[prost(uint64, tag = "3")]
    pub(crate) created: u64,
    #[prost(oneof = "Step", tags = "4, 5, 6, 7, 8")]
    pub(crate) step: Option<Step>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum Step {
    /// To the shard that has the next records of the registry.
    #[prost(message, tag = "4")]
    Search(Search),
    /// Its answer.
    #[prost(message, tag = "5")]
    Found(Found),
    /// To a thing whose turn has come, with the document.
    #[prost(string, tag = "6")]
    Offer(String),
    /// To a thing whose job is over.
    #[prost(message, tag = "7")]
    Withdraw(()),
    /// From a thing.
    #[prost(message, tag = "8")]
    Report(Report),
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Search {
    /// A `<search/>`.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) query: Bytes,
    /// The beginning of a key, which has at least the slot.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) from: Bytes,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Found {
    /// Bare JIDs.
    #[prost(string, repeated, tag = "1")]
    pub(crate) things: Vec<String>,
    /// Where the search goes on, unless it has ended.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub(crate) next: Option<Bytes>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Report {
    #[prost(string, tag = "1")]
    pub(crate) thing: String,
    #[prost(enumeration = "Phase", tag = "2")]
    pub(crate) phase: i32,
    #[prost(string, tag = "3")]
    pub(crate) detail: String,
}

/// How far a thing is. Operators see the first four as `queued`. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub(crate) enum Phase {
    /// It has returned, and goes before those that were never tried.
    Woken = 0,
    /// The search has found it.
    Found = 1,
    /// Its shard is asked to give it the job.
    Offered = 2,
    /// Its shard will say when it returns.
    Asleep = 3,
    Sent = 4,
    Running = 5,
    Succeeded = 6,
    Failed = 7,
    TimedOut = 8,
    Cancelled = 9,
}

impl RolloutEffect {
    /// The slot whose shard carries it out.
    pub(crate) fn slot(&self) -> u16 {
        match &self.step {
            Some(Step::Search(search)) => slot_of(&search.from),
            _ => jid::slot(&self.home),
        }
    }
}

/// The slot in which a search goes on.
pub(crate) fn slot_of(from: &[u8]) -> u16 {
    from.first_chunk().map_or(0, |slot| u16::from_be_bytes(*slot))
}
