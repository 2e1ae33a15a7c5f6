//! What shards tell each other about streams.

use super::{Answer, Changing, Read, Referral};
use crate::link::{Durable, ToPeer};

/// A message that is in no outbox: it is lost with the leader of either shard.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerMessage {
    /// `None` if it is of a newer version.
    #[prost(oneof = "PeerBody", tags = "1, 260, 310, 311, 312, 380, 381")]
    pub body: Option<PeerBody>,
}

/// What a [`PeerMessage`] says.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum PeerBody {
    /// For the retention by size.
    #[prost(message, tag = "1")]
    Sizes(Sizes),
    /// Between a member of a consumer and a part.
    #[prost(message, tag = "260")]
    Member(super::MemberMessage),
    /// An account reads a part.
    #[prost(message, boxed, tag = "310")]
    Read(Box<PartRead>),
    /// The answer to that.
    #[prost(message, boxed, tag = "311")]
    Page(Box<PartPage>),
    /// The account waits no longer.
    #[prost(message, tag = "312")]
    StopRead(StopRead),
    /// From a part that a split has added, so not below feature level 15.
    #[prost(message, tag = "380")]
    AskAncestor(Precedence),
    /// The answer to [`Self::AskAncestor`].
    #[prost(message, tag = "381")]
    AncestorSays(Precedence),
}

impl From<PeerBody> for ToPeer {
    fn from(body: PeerBody) -> Self {
        Self::Streams(Box::new(PeerMessage { body: Some(body) }))
    }
}

/// What the sender has of streams with `max_bytes`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Sizes {
    /// One for each stream.
    #[prost(message, repeated, tag = "1")]
    pub sizes: Vec<Size>,
}

/// What one shard, or one part, has of a stream.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Size {
    /// The stream's id.
    #[prost(uint64, tag = "1")]
    pub stream: u64,
    /// The size of its records.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
    /// The times of the oldest and of the newest record; 0 without records.
    #[prost(uint64, tag = "3")]
    pub first_at: u64,
    /// See `first_at`.
    #[prost(uint64, tag = "4")]
    pub last_at: u64,
    /// The time of the newest record that is deleted.
    #[prost(uint64, tag = "5")]
    pub floor_at: u64,
}

/// A read of an account, from the shard of its session to a part. It is answered by a [`PartPage`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartRead {
    /// A stamp of the sender. A read replaces one of the same reader that waits.
    #[prost(uint64, tag = "1")]
    pub reader: u64,
    /// The domain of the stream.
    #[prost(string, tag = "2")]
    pub domain: String,
    /// What is read.
    #[prost(message, required, tag = "3")]
    pub read: Read,
    /// Bytes of records after which the page ends.
    #[prost(uint32, tag = "4")]
    pub bytes: u32,
}

/// The answer to the [`PartRead`] with these first three fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PartPage {
    /// The number of the read in the asking shard.
    #[prost(uint64, tag = "1")]
    pub reader: u64,
    /// The part's number.
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// The time after which records were asked for.
    #[prost(uint64, tag = "3")]
    pub after: u64,
    /// `None` if the part cannot be read now.
    #[prost(message, optional, tag = "4")]
    pub answer: Option<Answer>,
}

/// A [`PartRead`] that waits needs no answer any more.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct StopRead {
    /// As in the [`PartRead`].
    #[prost(uint64, tag = "1")]
    pub reader: u64,
    /// The stream's id.
    #[prost(uint64, tag = "2")]
    pub stream: u64,
    /// As in the [`PartRead`].
    #[prost(uint32, tag = "3")]
    pub part: u32,
}

/// Whether a consumer is done with the records of an [ancestor](super::Stream::ancestors) that precede a part.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Precedence {
    /// The consumer's id.
    #[prost(uint64, tag = "1")]
    pub consumer: u64,
    /// The number of the part that asks.
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// The number of its ancestor.
    #[prost(uint32, tag = "3")]
    pub ancestor: u32,
    /// The time of the part's first record.
    #[prost(uint64, tag = "4")]
    pub before: u64,
    /// The answer.
    #[prost(bool, tag = "5")]
    pub is_done: bool,
}

/// A durable effect: done exactly once, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StreamsEffect {
    /// `None` if it is of a newer version.
    #[prost(oneof = "EffectBody", tags = "1, 2")]
    pub body: Option<EffectBody>,
}

/// What a durable effect of streams does.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum EffectBody {
    /// A catalog changes.
    #[prost(message, tag = "1")]
    Update(Update),
    /// A message is recorded.
    #[prost(message, boxed, tag = "2")]
    Referral(Box<Referral>),
}

impl From<EffectBody> for Durable {
    fn from(body: EffectBody) -> Self {
        Self::Streams(Box::new(StreamsEffect { body: Some(body) }))
    }
}

/// What the first shard has changed in the catalog of a domain.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Update {
    /// The domain.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// Puts with their ids, and removals. None has a condition, and the consumer of a sink has its own.
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<Changing>,
}
