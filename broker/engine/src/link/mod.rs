//! Link protocol: the messages between edges and shards, and among shards.
//!
//! Edge and core are two parties that exchange these messages, also inside one process. Between any two parties,
//! messages arrive in the order they were sent or not at all. They are lost when a party dies or the link between their
//! nodes cannot be resumed, and nothing follows in the same round. Every message carries the shard it is about and the [`Term`] in
//! which its sender knows that shard. Receivers remember the highest term per shard and refuse lower ones, so a former
//! leader cannot act any more. A message between shards carries two terms: the sender's, and the one in which the
//! sender knows the receiver.
//!
//! One rule keeps both sides simple: **nothing is sent into a term before its leader has sent [`ToEdge::Leading`]** (or
//! has announced itself to other shards). Until then an edge keeps the frames that it has read and a shard keeps its
//! forwards; both then send all unanswered ones again, in order, marked as repeats.

pub mod address;
pub mod admission;
pub mod copies;
mod delivery;
mod durable;
mod edge;
pub mod mqtt;
mod peer;
pub mod pubsub;
pub mod retained;
pub mod rollouts;
pub mod rooms;
pub mod streams;
pub mod trust;

use std::fmt;

pub(crate) use delivery::shared;
pub use delivery::{Addressee, Delivery, Fanout, Recipient, Serial};
pub use durable::Durable;
pub use durable::{ROOM_DISPATCH_ROW, is_room_effect};
pub use edge::{
    Attachment, Binding, Call, Finding, Interests, Lazy, Managed, ResumeRefused, SessionFlags, ToEdge, ToShard,
};
pub use peer::FrameId;
pub use peer::{Forward, Knowledge, LastItemsRequest, PresenceBroadcast, RelationQuery, ToPeer, ToReplica, UnderWay};

/// A set of slots whose entities are evaluated in one place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardId(pub u16);

/// The fencing number of a shard: grows each time evaluation starts over, be it elsewhere (`term`) or in the same place
/// after a batch could not be committed (`round`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Term {
    /// Assigned by the layer that chooses the shard's leader; never decreases.
    pub term: u64,
    /// Counts the fresh starts within `term`.
    pub round: u32,
}

impl Term {
    /// One number that keeps the order of terms, for rows. Rounds beyond 16 million count as one.
    pub fn ordinal(self) -> u64 {
        self.term << 24 | u64::from(self.round.min((1 << 24) - 1))
    }
}

/// A cluster node, by the random id in its data directory.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// As it is displayed.
impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// One life of an edge: a restarted edge is another one, its predecessor's sockets are gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EdgeId {
    /// The cluster node the edge runs on.
    pub node: NodeId,
    /// Random per start of the process.
    pub start: u64,
}

/// A socket of an edge; never used twice in one life of the edge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Conn(pub u64);

/// One bound resource, from bind to unbind, across any number of sockets. Of two sessions with one full JID the higher
/// wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    /// The term in which the session was bound.
    pub term: u64,
    /// Counts the sessions bound in that term by that shard.
    pub counter: u32,
    /// The shard that bound it.
    pub shard: u16,
}

impl SessionId {
    /// The id as it stands in row keys: order-preserving.
    pub fn to_bytes(self) -> [u8; 14] {
        let mut bytes = [0; 14];
        bytes[..8].copy_from_slice(&self.term.to_be_bytes());
        bytes[8..12].copy_from_slice(&self.counter.to_be_bytes());
        bytes[12..].copy_from_slice(&self.shard.to_be_bytes());
        bytes
    }

    /// Reads what [`Self::to_bytes`] wrote.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; 14] = bytes.try_into().ok()?;
        let (term, rest) = bytes.split_first_chunk::<8>()?;
        let (counter, rest) = rest.split_first_chunk::<4>()?;
        let (shard, _) = rest.split_first_chunk::<2>()?;
        Some(Self {
            term: u64::from_be_bytes(*term),
            counter: u32::from_be_bytes(*counter),
            shard: u16::from_be_bytes(*shard),
        })
    }
}

/// The origin of a stanza. The recipient's edge drops a stanza whose origin it has already had, so the device does not
/// see a repeat after a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Origin {
    /// Sent by a device: the `frame`-th stanza of that session.
    Frame {
        /// The sender's session.
        session: SessionId,
        /// The sender's frame number.
        frame: u64,
    },
    /// An answer (result, bounce) to the recipient's own `frame`-th stanza.
    Answer {
        /// The frame that is answered.
        frame: u64,
    },
    /// A stored stanza, by its position in the account's store.
    Stored {
        /// The row's stamp.
        stamp: u64,
    },
    /// A pubsub notification, by its position in its node's order. Not below feature level 9.
    Notification(Serial),
    /// The broker's own, never repeated.
    None,
}
