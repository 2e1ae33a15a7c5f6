//! Rows of a room, and the keys of the shard's indexes of rooms.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::config::RoomConfig;
use super::hats::Hat;
use heronry_broker_engine::census::Census;
use heronry_broker_engine::link::rooms::Client;
use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::muc::{Affiliation, Role};

/// [`Table::Room`]: what outlasts the occupants. The default stands for a room that does not exist.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct RoomRow {
    #[prost(message, required, tag = "1")]
    pub(super) config: RoomConfig,
    /// The key of its occupant ids (XEP-0421).
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) secret: Bytes,
    /// It waits for its first configuration.
    #[prost(bool, tag = "3")]
    pub(super) locked: bool,
    /// The message that set the subject, encoded, with its time.
    #[prost(bytes = "bytes", optional, tag = "4")]
    pub(super) subject: Option<Bytes>,
    /// The bare JID whose quota of rooms it counts against.
    #[prost(string, optional, tag = "5")]
    pub(super) creator: Option<String>,
    /// The number of its [`AffiliationRow`]s.
    #[prost(uint32, tag = "6")]
    pub(super) affiliations: u32,
    #[prost(message, repeated, tag = "7")]
    pub(super) hats: Vec<Hat>,
    /// SHA-1 of each photo in its vCard, in hex (XEP-0486).
    #[prost(string, repeated, tag = "8")]
    pub(super) avatar_hashes: Vec<String>,
    /// When it last ceased to be semi-anonymous, in the shard's microseconds: the archive does not reveal earlier
    /// authors.
    #[prost(uint64, tag = "9")]
    pub(super) anonymous_until: u64,
}

impl RoomRow {
    /// Whether the room is in the directory.
    pub(super) fn is_listed(&self) -> bool {
        self.config.public && !self.locked
    }
}

/// [`Table::RoomState`]: what changes with its occupants.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct StateRow {
    #[prost(uint32, tag = "1")]
    pub(super) occupants: u32,
    /// Occupants whose presence is broadcast.
    #[prost(uint32, tag = "2")]
    pub(super) shown: u32,
    /// The number of clients in each shard that has any, by the map of the `census`.
    #[prost(btree_map = "uint32, uint32", tag = "3")]
    pub(super) clients_by_shard: BTreeMap<u32, u32>,
    /// Messages by hour of the Unix epoch, for the last day (XEP-0502).
    #[prost(btree_map = "uint64, uint32", tag = "4")]
    pub(super) messages_by_hour: BTreeMap<u64, u32>,
    /// While a [sweep](super::sweep) is under way: the last client that it has passed.
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub(super) sweep: Option<Bytes>,
    /// The nicknames of the occupants that are admitted only as administrators of the service.
    #[prost(string, repeated, tag = "6")]
    pub(super) by_office: Vec<String>,
    /// `None` without clients, and in a cluster that has not been split.
    #[prost(message, optional, boxed, tag = "370")]
    pub(super) census: Option<Box<Census>>,
}

/// [`Table::RoomAffiliation`]: what a room remembers of a user or a domain.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct AffiliationRow {
    /// A bare JID.
    #[prost(string, tag = "1")]
    pub(super) jid: String,
    #[prost(uint32, tag = "2", default = "1")]
    pub(super) affiliation: u32,
    /// Its reserved nickname.
    #[prost(string, optional, tag = "3")]
    pub(super) nick: Option<String>,
    #[prost(string, optional, tag = "4")]
    pub(super) reason: Option<String>,
    /// Voice that a moderator has granted or revoked in a moderated room: it outlasts the visit (XEP-0045 §5.1).
    #[prost(bool, optional, tag = "5")]
    pub(super) voice: Option<bool>,
}

impl AffiliationRow {
    pub(super) fn affiliation(&self) -> Affiliation {
        numbered(&Affiliation::ALL, self.affiliation)
    }
}

/// [`Table::RoomOccupant`]: a nickname in use.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Occupant {
    #[prost(string, tag = "1")]
    pub(super) nick: String,
    /// Its real bare JID.
    #[prost(string, tag = "2")]
    pub(super) user: String,
    #[prost(uint32, tag = "3")]
    pub(super) role: u32,
    #[prost(uint32, tag = "4")]
    pub(super) affiliation: u32,
    /// Its last presence, encoded, without addresses and without what the room adds.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) presence: Bytes,
    /// The user's clients that share the nickname, the newest last.
    #[prost(message, repeated, tag = "6")]
    pub(super) clients: Vec<Client>,
    /// Whether the other occupants get its presence.
    #[prost(bool, tag = "7")]
    pub(super) shown: bool,
    #[prost(message, repeated, tag = "8")]
    pub(super) hats: Vec<Hat>,
}

impl Occupant {
    pub(super) fn role(&self) -> Role {
        numbered(&Role::ALL, self.role)
    }

    pub(super) fn affiliation(&self) -> Affiliation {
        numbered(&Affiliation::ALL, self.affiliation)
    }

    /// The full JID that stands for it.
    pub(super) fn real_jid(&self) -> &str {
        self.clients.last().map_or(&self.user, |client| &client.jid)
    }
}

fn numbered<T: Copy + Default>(all: &[T], number: u32) -> T {
    all.get(number as usize).copied().unwrap_or_default()
}

/// Why [`Table::RoomOfUser`] names a room for a user. The numbers are on disk.
#[derive(Clone, Copy)]
pub(super) enum Tie {
    Affiliation = 1,
    Hats = 2,
    Creator = 3,
}

/// The key in [`Table::RoomOfUser`]; with an empty `room`, the prefix of all ties of that kind.
pub(super) fn tie_key(slot: OwnSlot, user: &str, tie: Tie, room: &str) -> Key {
    [&ties_prefix(slot, user)[..], &[tie as u8], room.as_bytes()]
        .concat()
        .into()
}

pub(super) fn ties_prefix(slot: OwnSlot, user: &str) -> Key {
    shard_key(Table::RoomOfUser, slot, &[user.as_bytes(), &[0]].concat())
}

pub(super) fn directory_key(slot: OwnSlot, room: &BareJid) -> Key {
    [&directory_prefix(slot, room.domain())[..], room.as_str().as_bytes()]
        .concat()
        .into()
}

pub(super) fn directory_prefix(slot: OwnSlot, service: &str) -> Key {
    shard_key(Table::RoomDirectory, slot, &[service.as_bytes(), &[0]].concat())
}

/// The bare JID that is the rest of a key.
pub(super) fn jid_in(rest: &[u8]) -> Option<BareJid> {
    BareJid::parse(std::str::from_utf8(rest).ok()?).ok()
}

/// A nickname as it is compared: case and spacing make no difference (RFC 8266 §2.4).
pub(super) fn folded(nick: &str) -> String {
    nick.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}
