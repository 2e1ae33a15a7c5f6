//! Rows of a session: its record, and the stanzas that wait for its device.

use bytes::Bytes;

use crate::identity::LoginGrant;
use crate::link::{Addressee, Delivery, Interests, Origin, Serial, SessionFlags, SessionId};
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::Stanza;

use super::Item;

/// The record of a session and its connection. Written at bind, enable, detach and resume; removed at unbind.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SessionRow {
    /// The resourcepart of its address.
    #[prost(string, tag = "1")]
    pub resource: String,
    #[prost(uint64, tag = "2")]
    pub(crate) edge_node: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) edge_start: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) conn: u64,
    #[prost(message, optional, tag = "5")]
    pub(crate) managed: Option<ManagedRow>,
    /// Zero while attached, else when the session ends, in the shard's microseconds.
    #[prost(uint64, tag = "6")]
    pub(crate) detached_until: u64,
    /// The counters as of the last detach: valid until an edge attaches the session.
    #[prost(uint64, tag = "7")]
    pub(crate) accepted: u64,
    #[prost(uint64, tag = "8")]
    pub(crate) last: u64,
    #[prost(uint64, tag = "9")]
    pub(crate) released: u64,
    #[prost(uint32, tag = "10")]
    pub(crate) acknowledged: u32,
    /// The last presence without a `to`, while available, as of the last detach: [`Stanza::encode`].
    #[prost(bytes = "bytes", optional, tag = "11")]
    pub(crate) presence: Option<Bytes>,
    /// As of the last detach.
    #[prost(message, optional, tag = "12")]
    pub(crate) flags: Option<SessionFlagsRow>,
    /// The origins of recent deliveries, as of the last detach.
    #[prost(message, repeated, tag = "13")]
    pub(crate) given: Vec<OriginRow>,
    /// As in [`Session`](super::Session). Not below feature level 7.
    #[prost(uint64, tag = "14")]
    pub(crate) handed_over: u64,
    /// As in [`Session`](super::Session). Not below feature level 8.
    #[prost(uint32, tag = "15")]
    pub(crate) bound_at: u32,
    /// Set when an exposed session is resumed or saved: the counters hold until the holder of this tenure has a copy of it.
    /// Not below feature level 30.
    #[prost(uint64, tag = "16")]
    pub(crate) tenure: u64,
    /// Set when it is saved for a split into so many shards: the counters hold for the successor that gets the session.
    #[prost(uint32, tag = "17")]
    pub(crate) split: u32,
    /// The deliveries that were in flight when it was saved.
    #[prost(message, repeated, tag = "18")]
    pub(crate) unreleased: Vec<DeliveryRow>,
    /// What its last login has given. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "120")]
    pub(crate) grant: Option<Box<LoginGrant>>,
}

/// A [`Delivery`] at rest. Not below feature level 32.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DeliveryRow {
    #[prost(uint64, tag = "1")]
    seq: u64,
    #[prost(message, required, tag = "2")]
    item: QueueRow,
}

impl DeliveryRow {
    pub(crate) fn new(delivery: &Delivery, device: &FullJid) -> Self {
        let (seq, item) = (delivery.seq, QueueRow::new(&Item::of(delivery, device), true));
        Self { seq, item }
    }

    /// `None` if its stanza is damaged.
    pub(crate) fn delivery(&self) -> Option<Delivery> {
        let Item { origin, at, stanza } = self.item.item()?;
        Some(Delivery {
            seq: self.seq,
            origin,
            at,
            stanza,
            to: Addressee::Named,
        })
    }
}

/// [`Origin`] at rest.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct OriginRow {
    /// The session that sent the stanza; empty when it was no frame of a device.
    #[prost(bytes = "vec", tag = "1")]
    session: Vec<u8>,
    /// The sender's frame; without a session, the recipient's own frame that the stanza answers.
    #[prost(uint64, tag = "2")]
    frame: u64,
    /// The stamp of a stored stanza.
    #[prost(uint64, tag = "3")]
    stamp: u64,
    /// The serial of a notification, in place of the other fields. Not below feature level 9.
    #[prost(message, optional, tag = "4")]
    serial: Option<Serial>,
}

impl OriginRow {
    /// `None` for a stanza that is never repeated.
    pub(crate) fn new(origin: Origin) -> Option<Self> {
        let row = match origin {
            Origin::Frame { session, frame } => Self {
                session: session.to_bytes().to_vec(),
                frame,
                ..Self::default()
            },
            Origin::Answer { frame } => Self {
                frame,
                ..Self::default()
            },
            Origin::Stored { stamp } => Self {
                stamp,
                ..Self::default()
            },
            Origin::Notification(serial) => Self {
                serial: Some(serial),
                ..Self::default()
            },
            Origin::None => return None,
        };
        Some(row)
    }

    pub(crate) fn origin(&self) -> Origin {
        if let Some(serial) = self.serial {
            return Origin::Notification(serial);
        }
        match (SessionId::from_bytes(&self.session), self.frame) {
            (Some(session), frame) => Origin::Frame { session, frame },
            (None, 0) => Origin::Stored { stamp: self.stamp },
            (None, frame) => Origin::Answer { frame },
        }
    }
}

/// [`SessionFlags`] at rest.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct SessionFlagsRow {
    #[prost(bool, tag = "1")]
    roster: bool,
    #[prost(bool, tag = "2")]
    blocklist: bool,
    #[prost(bool, tag = "3")]
    carbons: bool,
    #[prost(string, repeated, tag = "4")]
    directed: Vec<String>,
    #[prost(string, repeated, tag = "5")]
    interests: Vec<String>,
    /// Since when the interests are known; 0: unknown.
    #[prost(uint64, tag = "6")]
    interested_since: u64,
    #[prost(bool, tag = "45")]
    retrieves_stored: bool,
    #[prost(bool, tag = "47")]
    has_inbox: bool,
}

impl From<&SessionFlags> for SessionFlagsRow {
    fn from(flags: &SessionFlags) -> Self {
        Self {
            roster: flags.roster,
            blocklist: flags.blocklist,
            retrieves_stored: flags.retrieves_stored,
            has_inbox: flags.has_inbox,
            carbons: flags.carbons,
            directed: flags.directed.iter().map(|jid| jid.as_str().to_owned()).collect(),
            interests: flags
                .interests
                .iter()
                .flat_map(|interests| interests.nodes.iter())
                .map(|node| node.to_string())
                .collect(),
            interested_since: flags.interests.as_ref().map_or(0, |interests| interests.since.0),
        }
    }
}

impl From<SessionFlagsRow> for SessionFlags {
    fn from(row: SessionFlagsRow) -> Self {
        Self {
            roster: row.roster,
            blocklist: row.blocklist,
            retrieves_stored: row.retrieves_stored,
            has_inbox: row.has_inbox,
            inactive: false,
            carbons: row.carbons,
            directed: row.directed.iter().filter_map(|jid| Jid::parse(jid).ok()).collect(),
            interests: (row.interested_since > 0).then(|| Interests {
                nodes: row.interests.into_iter().map(Into::into).collect(),
                since: Timestamp(row.interested_since),
            }),
        }
    }
}

/// XEP-0198 as agreed.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ManagedRow {
    /// SHA-256 of the SM-ID: the id itself is a bearer secret.
    #[prost(bytes = "vec", tag = "1")]
    pub(crate) id_hash: Vec<u8>,
    /// How long the session outlives its socket, in seconds.
    #[prost(uint32, tag = "2")]
    pub(crate) max: u32,
    /// The frame after which the device's stanzas count.
    #[prost(uint64, tag = "3")]
    pub(crate) frame_base: u64,
    /// The delivery after which the broker's stanzas count.
    #[prost(uint64, tag = "4")]
    pub(crate) delivery_base: u64,
    #[prost(bool, tag = "5")]
    pub(crate) resumable: bool,
    /// The session was resumable, but its progress is unknown. Versions without this field see a session that cannot be
    /// resumed.
    #[prost(bool, tag = "6")]
    pub(crate) lost: bool,
}

impl ManagedRow {
    /// Restores the agreed state once the session's progress is known again.
    pub(crate) fn known_again(self) -> Self {
        Self {
            resumable: self.resumable || self.lost,
            lost: false,
            ..self
        }
    }
}

/// A stanza that waits for its session's device.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueueRow {
    /// [`Stanza::encode`].
    #[prost(bytes = "bytes", tag = "1")]
    stanza: Bytes,
    /// When it was accepted, in the shard's microseconds.
    #[prost(uint64, tag = "2")]
    pub(crate) at: u64,
    /// It was under way when the session lost its socket, and counts under XEP-0198. Only older versions read this:
    /// the row's number and [`ManagedRow::delivery_base`] tell it.
    #[prost(bool, tag = "3")]
    pub(crate) counted: bool,
    /// The session that sent it.
    #[prost(bytes = "vec", tag = "4")]
    origin_session: Vec<u8>,
    /// The sender's frame; without a session, the recipient's own frame that the stanza answers.
    #[prost(uint64, tag = "5")]
    origin_frame: u64,
    /// The stamp of a notification, which is brought again after a failover; zero when it is no other than `at`.
    #[prost(uint64, tag = "6")]
    origin_stamp: u64,
    /// In place of any other origin. Not below feature level 9.
    #[prost(message, optional, tag = "7")]
    serial: Option<Serial>,
}

impl QueueRow {
    /// The item in the row; `None` if its stanza is damaged.
    pub(crate) fn item(&self) -> Option<Item> {
        let (origin, at, stanza) = (self.origin(), Timestamp(self.at), self.stanza()?.into());
        Some(Item { origin, at, stanza })
    }

    /// The row of a stanza that waits for a session.
    pub fn new(item: &Item, counted: bool) -> Self {
        let (origin_session, origin_frame) = match item.origin {
            Origin::Frame { session, frame } => (session.to_bytes().to_vec(), frame),
            Origin::Answer { frame } => (Vec::new(), frame),
            Origin::Stored { .. } | Origin::Notification(_) | Origin::None => (Vec::new(), 0),
        };
        let origin_stamp = match item.origin {
            Origin::Stored { stamp } if stamp != item.at.0 => stamp,
            _ => 0,
        };
        Self {
            stanza: item.stanza.encode(),
            at: item.at.0,
            counted,
            origin_session,
            origin_frame,
            origin_stamp,
            serial: match item.origin {
                Origin::Notification(serial) => Some(serial),
                _ => None,
            },
        }
    }

    /// The stanza, unless the row is not one of ours.
    pub(crate) fn stanza(&self) -> Option<Stanza> {
        Stanza::decode(self.stanza.clone()).ok()
    }

    /// The origin by which the edge detects a repeat of the stanza.
    pub fn origin(&self) -> Origin {
        if let Some(serial) = self.serial {
            return Origin::Notification(serial);
        }
        match (SessionId::from_bytes(&self.origin_session), self.origin_frame) {
            (Some(session), frame) => Origin::Frame { session, frame },
            (None, 0) if self.origin_stamp > 0 => Origin::Stored {
                stamp: self.origin_stamp,
            },
            (None, 0) => Origin::Stored { stamp: self.at },
            (None, frame) => Origin::Answer { frame },
        }
    }
}

/// The first order of stanzas that arrived while the session could not take them.
pub const WAITING: u64 = 1 << 63;

/// Whether a row is delivered after all rows that are keyed by a delivery number: it is a stored message, or arrived
/// while the session could not take it.
pub(crate) fn is_waiting(key: &Key) -> bool {
    let order = key.last_chunk::<8>().map_or(0, |order| u64::from_be_bytes(*order));
    order >= WAITING || key.get(2) == Some(&(Table::Stored as u8))
}

/// The key of a session's row.
pub fn session_key(account: &BareJid, session: SessionId) -> Key {
    account_key(Table::Session, account.as_str(), &session.to_bytes())
}

/// The prefix of the keys of a session's queue.
pub(crate) fn queue_prefix(full: &FullJid, session: SessionId) -> Key {
    account_key(Table::Queue, full.bare_str(), &session.to_bytes())
}

/// The key of a queue row. A delivery in flight has its number as `order`; later stanzas sort after all of those.
pub fn queue_key(full: &FullJid, session: SessionId, order: u64) -> Key {
    let mut rest = [0; 22];
    rest[..14].copy_from_slice(&session.to_bytes());
    rest[14..].copy_from_slice(&order.to_be_bytes());
    account_key(Table::Queue, full.bare_str(), &rest)
}
