//! The rows of MQTT and their keys. Those of a session begin with the client's full JID, in the slot of its account,
//! or in the slot of that JID if the account is in another shard.

use heronry_broker_engine::engine::Engine;
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::tables::Table;
pub(super) use heronry_broker_engine::tables::mqtt::{client_key, slot_of_client};
use heronry_rows::Key;

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(super) struct SubscriptionRow {
    #[prost(message, required, tag = "1")]
    pub(super) options: Options,
    /// The client has not been sent all retained values yet.
    #[prost(bool, tag = "2")]
    pub(super) awaits_retained: bool,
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
pub struct WillRow {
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
