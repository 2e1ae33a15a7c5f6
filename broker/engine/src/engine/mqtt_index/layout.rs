//! The keys and values of the index. A key has the [`Kind`], a head of fixed length, a name, a zero byte, and the slot of the rows that
//! the entry is derived from. A split divides the entries by that slot.

use crate::link::{Conn, EdgeId, NodeId};
use crate::split::Heirs;
use crate::tables::{OwnSlot, Table, key};
use heronry_rows::Key;

/// Stands for the slot in an entry that is about all slots of the shard.
pub(super) const WHOLE_SHARD: u16 = u16::MAX;

/// The bytes of a key before its head, and those after its name.
const AROUND: (usize, usize) = (4, 3);

/// A kind of entry. Its name is a client's, unless another is given. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// Each session, with its [`Summary`].
    Session = 1,
    /// Each session with a connection, with its [`ConnectedRow`].
    Connected = 2,
    /// Those of them that await retained values, or are members of a shared subscription or a consumer.
    Busy = 3,
    /// A subscription that awaits retained values. The name is the client, a zero byte and the filter.
    Awaiting = 4,
    /// Each session without a connection; the head is its deadline.
    Deadline = 5,
    /// The will of a connection or a member; the head is its digest, and when the connection began.
    Arrival = 6,
    /// A will with a grace period; the head is its digest.
    Grace = 7,
    /// Each connected member of a fleet.
    ConnectedMember = 8,
    /// A member whose will has a grace period; the head is the digest, and the slot that decides the member's host.
    MemberInGrace = 9,
    /// A member's subscription, with its options. The name is the qualified filter, a zero byte and the member.
    Listener = 10,
    /// The number of an account's sessions and members, in the shard of that account.
    OfAccount = 11,
    /// The number of a slot's connections at the edge in the head. It has no name.
    OfEdge = 12,
    /// The sessions and subscriptions that a domain has in a slot.
    OfSlot = 13,
    /// The same in the whole shard. From this kind on, a next leader of an unfinished migration may have other entries than the store.
    Total = 14,
    /// A session whose queue may have rows that a next leader has to send or to hand on. This kind is not derived: the service
    /// writes it with the first such row, and deletes it a while after the last.
    Queued = 15,
}

impl Kind {
    /// What the keys begin with whose head and name begin with these parts.
    pub(super) fn prefix(self, own: OwnSlot, parts: &[&[u8]]) -> Key {
        key(own.number(), Table::MqttSessionIndex, &[&[self as u8], &parts.concat()])
    }

    /// The key of an entry.
    pub fn key(self, own: OwnSlot, head: &[u8], name: &str, slot: u16) -> Key {
        let parts = [&[self as u8][..], head, name.as_bytes(), &[0], &slot.to_be_bytes()];
        key(own.number(), Table::MqttSessionIndex, &parts)
    }
}

/// The name in a key whose head has so many bytes.
pub(super) fn name_in(key: &[u8], head_bytes: usize) -> Option<&str> {
    std::str::from_utf8(key.get(AROUND.0 + head_bytes..key.len().checked_sub(AROUND.1)?)?).ok()
}

/// The number with this index in the head of a key.
pub(super) fn number_in(key: &[u8], index: usize) -> Option<u64> {
    let head = key.get(AROUND.0 + index * size_of::<u64>()..)?;
    head.first_chunk().copied().map(u64::from_be_bytes)
}

pub(super) fn slot_in(key: &[u8]) -> Option<u16> {
    key.last_chunk().copied().map(u16::from_be_bytes)
}

/// A head of two numbers.
pub(super) fn pair(first: u64, second: u64) -> Vec<u8> {
    [first.to_be_bytes(), second.to_be_bytes()].concat()
}

/// The successor that gets an entry, by the end of its key. The cut makes the totals anew.
pub fn heirs(rest: &[u8]) -> Heirs {
    slot_in(rest)
        .filter(|slot| *slot != WHOLE_SHARD)
        .map_or(Heirs::None, Heirs::OfSlot)
}

/// The numbers of a session's subscriptions.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Summary {
    /// All of them.
    #[prost(uint32, tag = "1")]
    pub subscriptions: u32,
    /// The shared ones.
    #[prost(uint32, tag = "2")]
    pub shared: u32,
    /// Those below `$queue/`.
    #[prost(uint32, tag = "3")]
    pub to_consumers: u32,
    /// Those that have not been sent all retained values.
    #[prost(uint32, tag = "4")]
    pub awaiting: u32,
}

impl Summary {
    pub(super) fn is_busy(self) -> bool {
        self.shared > 0 || self.to_consumers > 0 || self.awaiting > 0
    }
}

/// The connection of a session, as in its [row](crate::tables::mqtt::SessionRow).
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct ConnectedRow {
    #[prost(uint64, tag = "1")]
    pub(super) edge_node: u64,
    #[prost(uint64, tag = "2")]
    pub(super) edge_start: u64,
    #[prost(uint64, tag = "3")]
    pub(super) conn: u64,
    /// When it began.
    #[prost(uint64, tag = "4")]
    pub connection: u64,
}

impl ConnectedRow {
    /// Where it is.
    pub fn socket(&self) -> (EdgeId, Conn) {
        let (node, start) = (NodeId(self.edge_node), self.edge_start);
        (EdgeId { node, start }, Conn(self.conn))
    }
}

/// Sessions and subscriptions, or a change of their numbers.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct Counts {
    #[prost(int64, tag = "1")]
    pub(super) connected: i64,
    #[prost(int64, tag = "2")]
    pub(super) absent: i64,
    #[prost(int64, tag = "3")]
    pub(super) subscriptions: i64,
}

impl Counts {
    pub(super) fn add(&mut self, other: Self) {
        self.connected += other.connected;
        self.absent += other.absent;
        self.subscriptions += other.subscriptions;
    }
}
