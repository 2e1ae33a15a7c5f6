//! Rows of topics: routes and retained values.

use crate::ItemRow;
use heronry_broker_engine::engine::Config;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::Sequencer;
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;

/// The retained value of a topic, in the form in which it was published.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RetainedRow {
    /// Without a payload if there is a message.
    #[prost(message, required, tag = "1")]
    pub(crate) item: ItemRow,
    /// The value.
    #[prost(message, optional, tag = "2")]
    pub message: Option<Message>,
    /// The id of the item that set it.
    #[prost(string, tag = "3")]
    pub(crate) id: String,
    /// `None` if the topic's own shard has delivered it.
    #[prost(message, optional, tag = "4")]
    pub(crate) sequencer: Option<Sequencer>,
}

/// The kinds of rows in [`Table::MqttSplit`]. The numbers are on disk.
#[derive(Clone, Copy)]
pub enum SplitRow {
    /// (number of shards before it): the stamp of a cut.
    Cut = 0,
    /// (shard): it has announced all its routes under the present map.
    Announced = 1,
    /// (number of shards): no inherited route is left. Not below feature level 31.
    Dropped = 2,
}

impl SplitRow {
    /// The key of the row with this number; without one, the prefix of the kind.
    pub fn key(self, slot: OwnSlot, number: Option<u16>) -> Key {
        let rest = [self as u8]
            .into_iter()
            .chain(number.into_iter().flat_map(u16::to_be_bytes));
        shard_key(Table::MqttSplit, slot, &Vec::from_iter(rest))
    }
}

/// The shard that has the session of a client, which was in `shard` when there were `then` shards. A session has the slot
/// of its account if it began in that one's shard, and otherwise the slot of its own name.
pub(super) fn shard_of_session(config: &Config, client: &str, shard: u32, then: u32) -> u32 {
    let then = then.max(config.map.founded().into());
    if then >= u32::from(config.map.shards()) {
        return shard;
    }
    match u32::from(config.shard_of(account_of(client)).0) {
        home if home % then == shard => home,
        _ => config.shard_of(client).0.into(),
    }
}

pub(crate) fn retained_key(slot: OwnSlot, topic: &str) -> Key {
    shard_key(Table::MqttRetained, slot, topic.as_bytes())
}

/// The qualified topic in the key of a retained value.
pub fn topic_of_retained(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(3..)?).ok()
}

/// The key of a shard's row for an account whose MQTT sessions are spread over all shards.
pub fn fleet_key(slot: OwnSlot, account: &str) -> Key {
    shard_key(Table::MqttFleet, slot, &[account.as_bytes(), &[0]].concat())
}
