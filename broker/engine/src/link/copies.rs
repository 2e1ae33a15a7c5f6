//! Messages between a shard's leader and the follower that holds copies of its sessions
//! (`docs/decisions/0016-second-copy.md`). Not below feature level 30.

use std::sync::Arc;

use super::{Attachment, Conn, Delivery, EdgeId, Fanout, SessionFlags};
use heronry_xmpp::stanza::Stanza;

/// A message about one *tenure*: the time for which one follower holds the copies without a gap.
#[derive(Clone, Debug)]
pub enum CopyMessage {
    /// The leader looks for a holder.
    Wanted,
    /// The follower would be that holder.
    Offer,
    /// The next changes of the copies.
    Changes {
        /// Counts these messages in the tenure and round, from 1.
        number: u64,
        /// In the order in which they have happened. There are none if the leader only tests its holder.
        changes: Vec<Change>,
    },
    /// The holder has applied all changes up to this number.
    Confirmed(u64),
    /// The follower has copies, and has not heard of them for a while.
    Holds,
    /// All copies are to be dropped, except those that this tenure has made in this round.
    Current,
}

impl CopyMessage {
    /// Whether its sender follows.
    pub fn is_from_follower(&self) -> bool {
        matches!(self, Self::Offer | Self::Confirmed(_) | Self::Holds)
    }
}

/// A change of the copy of the session at a connection.
#[derive(Clone, Debug)]
pub struct Change {
    /// The edge of the connection.
    pub edge: EdgeId,
    /// The connection. A fan-out names its own.
    pub conn: Conn,
    /// What has changed.
    pub what: Changed,
}

/// The content of a [`Change`].
#[derive(Clone, Debug)]
pub enum Changed {
    /// The whole session, in place of any copy so far.
    Whole(Box<Attachment>),
    /// The edge is about to get a stanza.
    Delivery(Delivery),
    /// The edge is about to get a stanza for many devices.
    Fanout(Box<Fanout>),
    /// Frames up to this one are accepted.
    Accepted(u64),
    /// The device's presence, while it is available.
    Presence(Option<Arc<Stanza>>),
    /// The session's flags.
    Flags(Option<Arc<SessionFlags>>),
    /// The edge has reported how far deliveries have come.
    Progress {
        /// Deliveries up to here may be forgotten.
        released: u64,
        /// XEP-0198: what the device had acknowledged at `released`.
        acknowledged: u32,
        /// Deliveries that the edge has dropped: they do not count for the device.
        voided: Vec<u64>,
    },
    /// The session has left the connection, and that is committed.
    Gone,
}

impl Changed {
    /// Its approximate size on a link, in bytes.
    pub(crate) fn size(&self) -> usize {
        const BASE: usize = 64;
        const ITEM: usize = 32;
        let of_presence = |presence: &Option<Arc<Stanza>>| presence.as_ref().map_or(0, |presence| presence.size());
        let of_flags = |flags: &Option<Arc<SessionFlags>>| {
            let Some(flags) = flags else { return 0 };
            let nodes = flags.interests.iter().flat_map(|interests| interests.nodes.iter());
            let directed = flags.directed.iter().map(|jid| jid.as_str().len());
            nodes.map(|node| node.len()).chain(directed).sum::<usize>()
        };
        BASE + match self {
            Self::Whole(whole) => {
                let stanzas = whole.unreleased.iter().map(|delivery| BASE + delivery.stanza.size());
                stanzas.sum::<usize>() + ITEM * whole.seen.len() + of_presence(&whole.presence) + of_flags(&whole.flags)
            }
            Self::Delivery(delivery) => delivery.stanza.size(),
            Self::Fanout(fanout) => fanout.stanza.size() + ITEM * fanout.recipients.len(),
            Self::Presence(presence) => of_presence(presence),
            Self::Flags(flags) => of_flags(flags),
            Self::Accepted(_) | Self::Progress { .. } | Self::Gone => 0,
        }
    }
}
