//! What shards tell each other about streams.

use super::{Answer, Changing, Read};
use crate::link::{Durable, ToPeer};

/// A message that is in no outbox: it is lost with the leader of either shard.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PeerMessage {
    /// `None` if it is of a newer version.
    #[prost(oneof = "PeerBody", tags = "1, 260, 310, 311, 312, 380, 381")]
    pub(crate) body: Option<PeerBody>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum PeerBody {
    #[prost(message, tag = "1")]
    Sizes(Sizes),
    #[prost(message, tag = "260")]
    Member(super::MemberMessage),
    #[prost(message, boxed, tag = "310")]
    Read(Box<PartRead>),
    #[prost(message, boxed, tag = "311")]
    Page(Box<PartPage>),
    #[prost(message, tag = "312")]
    StopRead(StopRead),
    /// From a part that a split has added, so not below feature level 15.
    #[prost(message, tag = "380")]
    AskAncestor(Precedence),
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
pub(crate) struct Sizes {
    #[prost(message, repeated, tag = "1")]
    pub(crate) sizes: Vec<Size>,
}

/// What one shard, or one part, has of a stream.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct Size {
    /// The stream's id.
    #[prost(uint64, tag = "1")]
    pub(crate) stream: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    /// The times of the oldest and of the newest record; 0 without records.
    #[prost(uint64, tag = "3")]
    pub(crate) first_at: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) last_at: u64,
    /// The time of the newest record that is deleted.
    #[prost(uint64, tag = "5")]
    pub(crate) floor_at: u64,
}

/// A read of an account, from the shard of its session to a part. It is answered by a [`PartPage`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartRead {
    /// A stamp of the sender. A read replaces one of the same reader that waits.
    #[prost(uint64, tag = "1")]
    pub(crate) reader: u64,
    #[prost(string, tag = "2")]
    pub(crate) domain: String,
    #[prost(message, required, tag = "3")]
    pub(crate) read: Read,
    /// Bytes of records after which the page ends.
    #[prost(uint32, tag = "4")]
    pub(crate) bytes: u32,
}

/// The answer to the [`PartRead`] with these first three fields.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PartPage {
    #[prost(uint64, tag = "1")]
    pub(crate) reader: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) part: u32,
    #[prost(uint64, tag = "3")]
    pub(crate) after: u64,
    /// `None` if the part cannot be read now.
    #[prost(message, optional, tag = "4")]
    pub(crate) answer: Option<Answer>,
}

/// A [`PartRead`] that waits needs no answer any more.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct StopRead {
    #[prost(uint64, tag = "1")]
    pub(crate) reader: u64,
    /// The stream's id.
    #[prost(uint64, tag = "2")]
    pub(crate) stream: u64,
    #[prost(uint32, tag = "3")]
    pub(crate) part: u32,
}

/// Whether a consumer is done with the records of an [ancestor](super::Stream::ancestors) that precede a part.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Precedence {
    /// The consumer's id.
    #[prost(uint64, tag = "1")]
    pub(crate) consumer: u64,
    #[prost(uint32, tag = "2")]
    pub(crate) part: u32,
    #[prost(uint32, tag = "3")]
    pub(crate) ancestor: u32,
    /// The time of the part's first record.
    #[prost(uint64, tag = "4")]
    pub(crate) before: u64,
    /// The answer.
    #[prost(bool, tag = "5")]
    pub(crate) is_done: bool,
}

/// A durable effect: done exactly once, in order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StreamsEffect {
    /// `None` if it is of a newer version.
    #[prost(oneof = "EffectBody", tags = "1")]
    pub(crate) body: Option<EffectBody>,
}

#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub(crate) enum EffectBody {
    #[prost(message, tag = "1")]
    Update(Update),
}

impl From<EffectBody> for Durable {
    fn from(body: EffectBody) -> Self {
        Self::Streams(Box::new(StreamsEffect { body: Some(body) }))
    }
}

/// What the first shard has changed in the catalog of a domain.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct Update {
    #[prost(string, tag = "1")]
    pub(crate) domain: String,
    /// Puts with their ids, and removals. None has a condition, and the consumer of a sink has its own.
    #[prost(message, repeated, tag = "2")]
    pub(crate) changes: Vec<Changing>,
}
