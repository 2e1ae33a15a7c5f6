//! The rows of MQTT sessions that the engine reads too: for searches, quotas and the actors of sessions.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Table, named_key};
use crate::devices::Remote;
use crate::engine::Engine;
use crate::engine::rights::{Permit, Read};
use crate::identity::LoginGrant;
use crate::link::mqtt::Delivery;
use crate::link::mqtt::peer::{Share, account_of};
use crate::link::mqtt::{Message, Origin, SECOND};
use heronry_rows::Key;
use heronry_xmpp::jid;

/// The key of a row of a session. It begins with the client's full JID.
#[inline]
pub fn client_key(engine: &Engine, table: Table, client: &str, rest: &[u8]) -> Key {
    named_key(slot_of_client(engine, client), table, client, rest)
}

/// The slot of a [`client_key`]: that of the account, or that of the full JID if the account is in another shard.
#[inline]
pub fn slot_of_client(engine: &Engine, client: &str) -> u16 {
    match jid::slot(account_of(client)) {
        slot if engine.config().map.shard_of(slot) == engine.id() => slot,
        _ => jid::slot(client),
    }
}

/// What recognizes the will of a client that returns under another identifier. It is in rows, so it must never change.
pub fn will_digest(client: &str, will: &Message) -> u64 {
    let mut hasher = DefaultHasher::new();
    (account_of(client), &will.topic, &will.payload).hash(&mut hasher);
    hasher.finish()
}

/// A session. Times are the shard's microseconds.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SessionRow {
    /// The cluster node of the edge that holds or last held its connection.
    #[prost(uint64, tag = "1")]
    pub edge_node: u64,
    /// The start of that edge.
    #[prost(uint64, tag = "2")]
    pub edge_start: u64,
    /// The number of the connection there.
    #[prost(uint64, tag = "3")]
    pub conn: u64,
    /// When the last connection began, which identifies it.
    #[prost(uint64, tag = "4")]
    pub connection: u64,
    /// When it ended; 0 while it lasts.
    #[prost(uint64, tag = "5")]
    pub left_at: u64,
    /// Seconds that the session outlives it.
    #[prost(uint32, tag = "6")]
    pub expiry: u32,
    /// Deliveries that may be in flight.
    #[prost(uint32, tag = "7")]
    pub window: u32,
    /// The will of the last connection, until it is published or dropped.
    #[prost(message, optional, tag = "8")]
    pub will: Option<Message>,
    /// In seconds.
    #[prost(uint32, tag = "9")]
    pub will_delay: u32,
    /// Former connections may have been sent the queue up to this `seq`.
    #[prost(uint64, tag = "10")]
    pub sent: u64,
    /// Whether the last connection continued a session.
    #[prost(bool, tag = "11")]
    pub was_present: bool,
    /// Seconds that the will waits because the broker has ended the connection. The row stays for that long, also of a
    /// session that has ended.
    #[prost(uint32, tag = "12")]
    pub will_grace: u32,
    /// When the last connection's CONNECT came to its edge, or a little later; 0 if that is not known.
    #[prost(uint64, tag = "13")]
    pub asked_at: u64,
    /// What the last connection's login has given. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "120")]
    pub grant: Option<Box<LoginGrant>>,
    /// When the first connection of a persistent session began. Not below feature level 14.
    #[prost(uint64, tag = "270")]
    pub began: u64,
    /// The last connection's Receive Maximum; 0 if it named none. Older programs neither set nor read it.
    #[prost(uint32, tag = "260")]
    pub receive_maximum: u32,
    /// It has come from a backup, and its client may not know. Older programs neither set nor read it.
    #[prost(bool, tag = "14")]
    pub is_restored: bool,
    /// It has expired, and is being emptied in slices.
    #[prost(bool, tag = "15")]
    pub is_ending: bool,
    /// It is ending, and its queue may have messages of groups that it has left.
    #[prost(bool, tag = "16")]
    pub hands_on: bool,
    /// The other end of the last connection. Not below feature level 23.
    #[prost(message, optional, boxed, tag = "23")]
    pub remote: Option<Box<Remote>>,
    /// Its last contact, if a restore has moved `left_at`; otherwise 0. Older programs neither set nor read it.
    #[prost(uint64, tag = "24")]
    pub contact_at: u64,
    /// The [term](crate::link::Term::ordinal) in which a connection has last ended. Older programs neither set nor read it.
    #[prost(uint64, tag = "31")]
    pub left_in: u64,
}

impl SessionRow {
    /// When its last connection began or, if that is over, ended.
    pub fn last_contact(&self) -> u64 {
        if self.contact_at > 0 {
            self.contact_at
        } else {
            self.connection.max(self.left_at)
        }
    }

    /// When it ends, if no connection returns.
    pub fn expires_at(&self) -> u64 {
        self.left_at.saturating_add(u64::from(self.expiry) * SECOND)
    }

    /// When the will is due: after its delay or with the end of the session (§3.1.3.2.2), and not within its grace
    /// period.
    pub fn will_at(&self) -> u64 {
        let seconds = self.will_delay.min(self.expiry).max(self.will_grace);
        self.left_at.saturating_add(u64::from(seconds) * SECOND)
    }

    /// Whether the grace period of its will lasts at this time.
    pub fn is_in_grace(&self, now: u64) -> bool {
        now < self.left_at.saturating_add(u64::from(self.will_grace) * SECOND)
    }

    /// When the will is due or the session expires, whichever is first.
    pub fn deadline(&self) -> u64 {
        match (&self.will, self.expiry) {
            _ if self.is_ending => self.left_at,
            (Some(_), 0) => self.will_at(),
            (Some(_), _) => self.will_at().min(self.expires_at()),
            (None, _) => self.expires_at(),
        }
    }
}

/// A delivery that is not complete. The subscriber's own position is in the key, so that a fan-out shares one value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueueRow {
    /// `None` once the client has sent PUBREC.
    #[prost(message, optional, tag = "1")]
    pub message: Option<Message>,
    /// The Subscription Identifiers that it is sent with (MQTT 5.0 §3.3.2.3.8).
    #[prost(uint32, repeated, tag = "2")]
    pub identifiers: Vec<u32>,
    /// This and the following are not set below feature level 11.
    #[prost(message, optional, tag = "3")]
    pub origin: Option<Origin>,
    /// The shared subscription by which it has come.
    #[prost(message, optional, tag = "4")]
    pub share: Option<Share>,
    /// The id of the row that has the message's payload for several queues.
    #[prost(uint64, optional, tag = "5")]
    pub payload: Option<u64>,
    /// The length of that payload, which counts as stored for each queue. Not below feature level 12.
    #[prost(uint64, tag = "160")]
    pub payload_bytes: u64,
    /// The account or operator that has published it, if a thing with a profile may get it; empty for the things service.
    /// Programs below feature level 16 ignore it.
    #[prost(string, optional, tag = "96")]
    pub publisher: Option<String>,
    /// What it sets at a thing, if it is of the things service. Older programs neither set nor read it.
    #[prost(message, repeated, tag = "97")]
    pub commands: Vec<crate::link::mqtt::things::Commanded>,
    /// The thing whose shadow it shows, if this shard's copy of the owners lets the client read that thing. Older
    /// programs neither set nor read it.
    #[prost(string, optional, tag = "98")]
    pub shadow_of: Option<String>,
    /// Its node has admitted the client only as an administrator. Older programs neither set nor read it.
    #[prost(bool, tag = "99")]
    pub is_by_office: bool,
    /// Likewise, only because access rules open it.
    #[prost(bool, tag = "100")]
    pub is_by_rules: bool,
    /// As [`Accounts::standing`](crate::engine::rights::Accounts::standing).
    #[prost(fixed32, repeated, tag = "101")]
    pub standing: Vec<u32>,
    /// Its packet identifier, or 0 for the one in its key. Not below feature level 30.
    #[prost(uint32, tag = "6")]
    pub id: u32,
    /// As [`Deliver::first_sent_in`](crate::link::mqtt::peer::Deliver::first_sent_in), if it has QoS 1.
    #[prost(uint64, optional, tag = "7")]
    pub first_sent_in: Option<u64>,
}

impl QueueRow {
    /// As [`Self::into_delivery`], for a row that others need too.
    pub fn delivery<W, O>(&self, _: &Permit<'_, Read, W, O>) -> Delivery {
        Delivery {
            message: self.message.clone(),
            identifiers: self.identifiers.clone(),
            origin: self.origin,
            ..Delivery::default()
        }
    }

    /// What the edge of a client is sent that may read it.
    pub fn into_delivery<W, O>(self, _: &Permit<'_, Read, W, O>) -> Delivery {
        Delivery {
            message: self.message,
            identifiers: self.identifiers,
            origin: self.origin,
            ..Delivery::default()
        }
    }

    /// The bytes of its message that are in another row, as far as they are noted.
    pub(crate) fn shared_bytes(&self) -> usize {
        self.payload.map_or(0, |_| self.payload_bytes as usize)
    }
}

/// The bytes of a [`QueueRow`]'s message that are in another row.
pub(crate) fn shared_bytes(row: &heronry_rows::Value) -> u64 {
    let row = <QueueRow as prost::Message>::decode(row.clone()).unwrap_or_default();
    row.shared_bytes() as u64
}
