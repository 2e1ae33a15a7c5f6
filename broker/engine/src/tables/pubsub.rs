//! The counts of pubsub nodes, which quotas go by.

use bytes::Bytes;

use super::{OwnSlot, Table, shard_key};
use crate::engine::ShardMap;
use crate::link::ShardId;
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// How many nodes of a service are in a shard, or how many an account has created at all services.
#[derive(Clone, PartialEq, prost::Message)]
pub struct NodeCountRow {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub nodes: u64,
    /// Those of them that are in the index of spare topics.
    #[prost(uint64, tag = "25")]
    pub spare: u64,
    /// Those of them that are states of devices, for which no quota counts.
    #[prost(uint64, tag = "270")]
    pub states: u64,
    /// The number of shards under which it was written; 0 for the founding.
    #[prost(uint32, tag = "370")]
    pub shards: u32,
    /// While it is set, the numbers are a share of those from before a split.
    #[prost(message, optional, boxed, tag = "371")]
    pub recount: Option<Box<Recount>>,
}

/// A recount that is under way.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Recount {
    /// The id of the last node that it has passed.
    #[prost(bytes = "bytes", tag = "1")]
    pub passed: Bytes,
    /// The nodes up to that one.
    #[prost(message, optional, boxed, tag = "2")]
    pub count: Option<Box<NodeCountRow>>,
}

impl NodeCountRow {
    /// The count of no nodes under this map.
    pub fn new(map: &ShardMap) -> Self {
        Self {
            shards: map.after_split().into(),
            ..Self::default()
        }
    }

    /// The row of a service as it holds for a shard of this map.
    pub fn inherited_by(self, shard: ShardId, map: &ShardMap) -> Self {
        let then = u64::from(self.shards.max(map.founded().into()));
        let heirs = u64::from(map.shards()) / then;
        if heirs <= 1 {
            return self;
        }
        let share = |count: u64| (count + u64::from(shard.0) / then) / heirs;
        Self {
            nodes: share(self.nodes),
            spare: share(self.spare),
            states: share(self.states),
            shards: map.shards().into(),
            recount: Some(Box::default()),
        }
    }
}

/// The key of [`NodeCountRow`].
pub fn node_count_key(slot: OwnSlot, service: &BareJid) -> Key {
    of_service(Table::PubsubNodeCount, slot, service, &[])
}

/// A key in a shard's own slot that begins with a service.
pub fn of_service(table: Table, slot: OwnSlot, service: &BareJid, rest: &[&[u8]]) -> Key {
    let mut key = service.as_str().as_bytes().to_vec();
    key.push(0);
    for part in rest {
        key.extend_from_slice(part);
    }
    shard_key(table, slot, &key)
}
