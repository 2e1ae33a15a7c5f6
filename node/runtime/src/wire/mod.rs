//! Wire format. What edges and shards say to each other, as bytes for the connection between two nodes:
//! `proto/heronry/v1/link.proto`.
//!
//! Stanzas travel as [`heronry_xmpp::stanza::Stanza::encode`] puts them, so nobody parses XML again. Several messages
//! make one frame. What cannot be read as a whole is refused as a whole: its sender and its receiver then do not agree
//! on what was said.

pub mod administer;
mod copies;
mod decode;
mod encode;
pub mod federation;
pub mod keys;
mod mqtt;
mod split;
#[cfg(test)]
mod tests;

use bytes::{BufMut, Bytes, BytesMut};
use heronry_broker::link::{ShardId, Term, ToEdge, ToPeer, ToReplica, ToShard};
use heronry_proto::link as proto;
use prost::Message;

/// One message between nodes, with the shard it is about and the term in which its sender knows that shard.
#[derive(Clone, Debug)]
pub enum Item {
    /// From the sender's edge to a shard.
    ToShard {
        /// Which shard.
        to: ShardId,
        /// The term the edge knows.
        term: Term,
        /// What.
        message: ToShard,
    },
    /// From a shard to the receiver's edge.
    ToEdge {
        /// Which shard.
        from: ShardId,
        /// Its term.
        term: Term,
        /// What.
        message: ToEdge,
    },
    /// From a shard to another.
    ToPeer {
        /// Which shard.
        from: ShardId,
        /// Its term.
        term: Term,
        /// To which.
        to: ShardId,
        /// The term in which the other is known.
        known: Term,
        /// What.
        message: ToPeer,
    },
    /// From one replica of a shard to another.
    ToReplica {
        /// Which shard.
        shard: ShardId,
        /// The term it is about.
        term: Term,
        /// What.
        message: ToReplica,
    },
    /// A shard has taken so much of what the receiver's connections had sent it.
    Taken {
        /// Which shard.
        shard: ShardId,
        /// Its term.
        term: Term,
        /// How many messages.
        messages: u64,
        /// Bytes of their stanzas.
        bytes: u64,
    },
    /// The sender leads that shard: to all shards of the receiver.
    Leads {
        /// Which shard.
        shard: ShardId,
        /// Its term.
        term: Term,
    },
    /// The sender does not lead that shard any more.
    Resigned {
        /// Which shard.
        shard: ShardId,
        /// The term it led in.
        term: Term,
    },
    /// The sender's edge asks to be told when a shard has evaluated what it was sent before. Not below feature level 30.
    Probe {
        /// Which shard.
        shard: ShardId,
        /// For the answer.
        number: u64,
    },
    /// Answers [`Self::Probe`], in whichever term.
    Probed {
        /// Which shard.
        shard: ShardId,
        /// That of the probe.
        number: u64,
    },
    /// Usage figures of domains, which are about no shard. Not below feature level 12.
    Figures(crate::quotas::Report),
    /// What follows was sent after the mark of a continuous backup with this number. Not below feature level 25.
    Mark(u64),
}

/// Bytes that are no frame: a fault of the peer's program, or a version from the future.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// They have not the form.
    #[error("not a frame: {0}")]
    Form(String),
    /// They have the form, and a part says nothing.
    #[error("a frame with {0}")]
    Content(&'static str),
}

/// The result of decoding.
type Read<T> = Result<T, WireError>;

/// The refusal of a frame that has the form, and in which there is `what`.
const fn no<T>(what: &'static str) -> Read<T> {
    Err(WireError::Content(what))
}

/// The refusal of bytes that have not the form.
fn form(error: prost::DecodeError) -> WireError {
    WireError::Form(error.to_string())
}

/// A frame to which items are added.
#[derive(Debug, Default)]
pub(crate) struct Writer(BytesMut);

/// The number of [`proto::Frame::items`].
const ITEMS: u32 = 2;

impl Writer {
    /// Adds an item; the first begins a frame for the process of that start. When there is something and it would be
    /// longer than `max` with the item, it is returned and the item begins another: so only an item that is longer by
    /// itself makes a longer frame.
    pub(crate) fn add(&mut self, to: u64, item: &Item, max: usize) -> Option<Bytes> {
        let item = encode::item(item);
        let full = self.0.len() + item.encoded_len() > max;
        let before = if full { self.take() } else { None };
        if self.0.is_empty() {
            let header = proto::Frame {
                to,
                ..Default::default()
            };
            self.0.put_slice(&header.encode_to_vec());
        }
        prost::encoding::message::encode(ITEMS, &item, &mut self.0);
        before
    }

    /// Bytes there are.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The frame; the next item begins another. `None` when there is nothing.
    pub(crate) fn take(&mut self) -> Option<Bytes> {
        (!self.0.is_empty()).then(|| self.0.split().freeze())
    }
}

/// A frame that tells the process of that start only where its sender is.
pub(crate) fn position(to: u64, position: proto::Position) -> Bytes {
    let (items, position) = (Vec::new(), Some(position));
    proto::Frame { to, items, position }.encode_to_vec().into()
}

/// Reads a frame: the start of the process it is for, and what it says.
pub(crate) fn read_all(frame: Bytes) -> Result<(u64, Vec<Item>, Option<proto::Position>), WireError> {
    let frame = proto::Frame::decode(frame).map_err(form)?;
    let items: Result<_, _> = frame.items.into_iter().map(decode::item).collect();
    Ok((frame.to, items?, frame.position))
}

/// As [`read_all`], without the position.
#[cfg(test)]
pub(crate) fn read(frame: Bytes) -> Result<(u64, Vec<Item>), WireError> {
    read_all(frame).map(|(to, items, _)| (to, items))
}
