//! Rows of topics: routes and retained values.

use crate::link::mqtt::{Message, Options};
use crate::pubsub::ItemRow;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;

/// A shard has subscribers to a filter, or a client is in a shared subscription.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct RouteRow {
    #[prost(uint32, tag = "1")]
    pub(crate) shard: u32,
    /// The client's options, if the subscription is shared.
    #[prost(message, optional, tag = "2")]
    pub(crate) shared: Option<Options>,
    /// Whether that client is connected.
    #[prost(bool, tag = "3")]
    pub(crate) connected: bool,
    /// Whether its window is full. Not below feature level 11.
    #[prost(bool, tag = "4")]
    pub(crate) is_busy: bool,
}

/// The retained value of a topic, in the form in which it was published.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RetainedRow {
    /// Without a payload if there is a message.
    #[prost(message, required, tag = "1")]
    pub(crate) item: ItemRow,
    #[prost(message, optional, tag = "2")]
    pub(crate) message: Option<Message>,
    /// The id of the item that set it.
    #[prost(string, tag = "3")]
    pub(crate) id: String,
    /// `None` if the topic's own shard has delivered it.
    #[prost(message, optional, tag = "4")]
    pub(crate) sequencer: Option<Sequencer>,
}

/// The shard that delivers a client's messages.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub(crate) struct Sequencer {
    #[prost(uint32, tag = "1")]
    pub(crate) shard: u32,
    /// A full JID; empty for messages that no client has published.
    #[prost(string, tag = "2")]
    pub(crate) client: String,
}

pub(crate) fn retained_key(slot: OwnSlot, topic: &str) -> Key {
    shard_key(Table::MqttRetained, slot, topic.as_bytes())
}

/// The qualified topic in the key of a retained value.
pub(crate) fn topic_of_retained(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(3..)?).ok()
}

/// The key of a shard's row for an account whose MQTT sessions are spread over all shards.
pub(crate) fn fleet_key(slot: OwnSlot, account: &str) -> Key {
    shard_key(Table::MqttFleet, slot, &[account.as_bytes(), &[0]].concat())
}
