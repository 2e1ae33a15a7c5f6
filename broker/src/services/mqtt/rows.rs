//! The rows of MQTT and their keys. Those of a session begin with the client's full JID, in the slot of its account,
//! or in the slot of that JID if the account is in another shard.

use crate::engine::Engine;
use crate::identity::LoginGrant;
use crate::link::mqtt::{Message, Options, Origin, SECOND};
use crate::pubsub::topic::peer::{Share, account_of};
use crate::tables::{Table, named_key};
use heronry_rows::Key;
use heronry_xmpp::jid;

/// A session. Times are the shard's microseconds.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SessionRow {
    #[prost(uint64, tag = "1")]
    pub(super) edge_node: u64,
    #[prost(uint64, tag = "2")]
    pub(super) edge_start: u64,
    #[prost(uint64, tag = "3")]
    pub(super) conn: u64,
    /// When the last connection began, which identifies it.
    #[prost(uint64, tag = "4")]
    pub(super) connection: u64,
    /// When it ended; 0 while it lasts.
    #[prost(uint64, tag = "5")]
    pub(super) left_at: u64,
    /// Seconds that the session outlives it.
    #[prost(uint32, tag = "6")]
    pub(super) expiry: u32,
    /// Deliveries that may be in flight.
    #[prost(uint32, tag = "7")]
    pub(super) window: u32,
    #[prost(message, optional, tag = "8")]
    pub(super) will: Option<Message>,
    /// In seconds.
    #[prost(uint32, tag = "9")]
    pub(super) will_delay: u32,
    /// Former connections may have been sent the queue up to this `seq`.
    #[prost(uint64, tag = "10")]
    pub(super) sent: u64,
    /// Whether the last connection continued a session.
    #[prost(bool, tag = "11")]
    pub(super) was_present: bool,
    /// Seconds that the will waits because the broker has ended the connection. The row stays for that long, also of a
    /// session that has ended.
    #[prost(uint32, tag = "12")]
    pub(super) will_grace: u32,
    /// When the last connection's CONNECT came to its edge, or a little later; 0 if that is not known.
    #[prost(uint64, tag = "13")]
    pub(super) asked_at: u64,
    /// What the last connection's login has given. Not below feature level 12.
    #[prost(message, optional, boxed, tag = "120")]
    pub(super) grant: Option<Box<LoginGrant>>,
    /// When the first connection of a persistent session began. Not below feature level 14.
    #[prost(uint64, tag = "270")]
    pub(super) began: u64,
    /// The last connection's Receive Maximum; 0 if it named none. Older programs neither set nor read it.
    #[prost(uint32, tag = "260")]
    pub(super) receive_maximum: u32,
    /// It has come from a backup, and its client may not know. Older programs neither set nor read it.
    #[prost(bool, tag = "14")]
    pub(super) is_restored: bool,
}

impl SessionRow {
    pub(super) fn expires_at(&self) -> u64 {
        self.left_at.saturating_add(u64::from(self.expiry) * SECOND)
    }

    /// When the will is due: after its delay or with the end of the session (§3.1.3.2.2), and not within its grace
    /// period.
    pub(super) fn will_at(&self) -> u64 {
        let seconds = self.will_delay.min(self.expiry).max(self.will_grace);
        self.left_at.saturating_add(u64::from(seconds) * SECOND)
    }

    /// Whether the grace period of its will lasts at this time.
    pub(super) fn is_in_grace(&self, now: u64) -> bool {
        now < self.left_at.saturating_add(u64::from(self.will_grace) * SECOND)
    }

    /// When the will is due or the session expires, whichever is first.
    pub(super) fn deadline(&self) -> u64 {
        match (&self.will, self.expiry) {
            (Some(_), 0) => self.will_at(),
            (Some(_), _) => self.will_at().min(self.expires_at()),
            (None, _) => self.expires_at(),
        }
    }
}

/// When the last connection of a [`SessionRow`] began, and when it ended or 0.
pub(crate) fn connection_times(row: &heronry_rows::Value) -> Option<(u64, u64)> {
    let row = <SessionRow as prost::Message>::decode(row.clone()).ok()?;
    Some((row.connection, row.left_at))
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct SubscriptionRow {
    #[prost(message, required, tag = "1")]
    pub(super) options: Options,
    /// The client has not been sent all retained values yet.
    #[prost(bool, tag = "2")]
    pub(super) awaits_retained: bool,
}

/// A delivery that is not complete. The subscriber's own position is in the key, so that a fan-out shares one value.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct QueueRow {
    /// `None` once the client has sent PUBREC.
    #[prost(message, optional, tag = "1")]
    pub(super) message: Option<Message>,
    #[prost(uint32, repeated, tag = "2")]
    pub(super) identifiers: Vec<u32>,
    /// This and the following are not set below feature level 11.
    #[prost(message, optional, tag = "3")]
    pub(super) origin: Option<Origin>,
    /// The shared subscription by which it has come.
    #[prost(message, optional, tag = "4")]
    pub(super) share: Option<Share>,
    /// The id of the row that has the message's payload for several queues.
    #[prost(uint64, optional, tag = "5")]
    pub(super) payload: Option<u64>,
    /// The length of that payload, which counts as stored for each queue. Not below feature level 12.
    #[prost(uint64, tag = "160")]
    pub(super) payload_bytes: u64,
    /// The account that has published it, for a thing with a profile; empty for the things service. Not below feature
    /// level 16.
    #[prost(string, optional, tag = "96")]
    pub(super) publisher: Option<String>,
    /// What it sets at a thing, if it is of the things service. Older programs neither set nor read it.
    #[prost(message, repeated, tag = "97")]
    pub(super) commands: Vec<crate::pubsub::topic::things::Commanded>,
}

impl QueueRow {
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

/// Frames of a connection that a next leader must not publish again. A session has one such row for the last frame that
/// is published, and one for those that were refused.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SequencedRow {
    #[prost(uint64, tag = "1")]
    pub(super) connection: u64,
    /// The reason code of each frame.
    #[prost(btree_map = "uint64, uint32", tag = "2")]
    pub(super) frames: std::collections::BTreeMap<u64, u32>,
}

/// A will on its way to its topic and back.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct WillRow {
    #[prost(uint32, tag = "1")]
    pub(super) shard: u32,
    /// The number of its durable effect for that shard.
    #[prost(uint64, tag = "2")]
    pub(super) number: u64,
}

/// Where a row is in a session's queue: the end of its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// When it was queued, in the shard's microseconds.
    pub(super) seq: u64,
    /// Bytes queued so far, this row included: the difference of two offsets is the number of bytes between them.
    pub(super) offset: u64,
    /// The packet identifier.
    pub(super) id: u16,
}

impl Position {
    pub(super) fn key(self, engine: &Engine, client: &str) -> Key {
        let rest = [
            &self.seq.to_be_bytes()[..],
            &self.offset.to_be_bytes(),
            &self.id.to_be_bytes(),
        ];
        client_key(engine, Table::MqttQueue, client, &rest.concat())
    }

    pub(super) fn of_key(key: &[u8]) -> Option<Self> {
        let (key, id) = key.split_last_chunk()?;
        let (key, offset) = key.split_last_chunk()?;
        Some(Self {
            seq: u64::from_be_bytes(*key.last_chunk()?),
            offset: u64::from_be_bytes(*offset),
            id: u16::from_be_bytes(*id),
        })
    }
}

/// The progress of a fan-out that takes several batches.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ProgressRow {
    /// The number of its durable effect.
    #[prost(uint64, tag = "1")]
    pub(super) number: u64,
    /// The last client that has a row, and how many rows it has.
    #[prost(string, tag = "2")]
    pub(super) client: String,
    #[prost(uint64, tag = "3")]
    pub(super) rows: u64,
}

pub(super) fn client_key(engine: &Engine, table: Table, client: &str, rest: &[u8]) -> Key {
    let slot = match jid::slot(account_of(client)) {
        slot if engine.config().map.shard_of(slot) == engine.id() => slot,
        _ => jid::slot(client),
    };
    named_key(slot, table, client, rest)
}

/// The client of a [`client_key`], and the rest.
pub(super) fn split_key(key: &[u8]) -> Option<(&str, &[u8])> {
    let mut parts = key.get(3..)?.splitn(2, |byte| *byte == 0);
    Some((std::str::from_utf8(parts.next()?).ok()?, parts.next()?))
}

/// A key above all that begin with a client's prefix, and below those of the next client.
pub(super) fn end_of(prefix: &[u8]) -> Key {
    [prefix.strip_suffix(&[0]).unwrap_or(prefix), &[1]].concat().into()
}

pub(super) fn session_key(engine: &Engine, client: &str) -> Key {
    client_key(engine, Table::MqttSession, client, &[])
}

pub(super) fn subscription_key(engine: &Engine, client: &str, filter: &str) -> Key {
    client_key(engine, Table::MqttSubscription, client, filter.as_bytes())
}

/// The key of a QoS 2 packet identifier that is not released. Its row holds whether it has come from a backup.
pub(super) fn received_key(engine: &Engine, client: &str, id: u32) -> Key {
    client_key(engine, Table::MqttReceived, client, &id.to_be_bytes())
}

/// The key of a [`SequencedRow`].
pub(super) fn sequenced_key(engine: &Engine, client: &str, of_refusals: bool) -> Key {
    client_key(engine, Table::MqttSequenced, client, &[of_refusals.into()])
}
