//! Topics: the side of MQTT in the shard of a pubsub node.
//!
//! `node` is MQTT's part of a node's evaluation, `access` has the rights to publish and read, and `cache` keeps them so
//! that QoS 0 reads no row. `publishing` takes messages, or `passing` if they need no row. `routes`, `route_rows`,
//! `patterns`, `shapes` and `group` find their subscribers, `sending` delivers them, and `retained` finds retained values, also by a `retained_index`.
//! `leases` let the shards of publishers do the passing.
//! `history` applies a policy's `keep`, and `home` keeps other domains from making topics.
//! `import` takes the retained values of another broker, and `recording` gives messages to streams.
//! `states` has the retained values that say whether devices are connected, and `bridging` takes what sinks bring in.
//! `credit` bounds QoS 0, and `rows` has the stored forms.
//! `usage` removes the topics that nobody needs, and `things` has those of things and their shadows.
//! `screening` keeps all other publishes off those, and `erasing` removes the values of an erased account.
//! `browsing` answers operators, with `level` for the tree of topics and `watch` for live views and rates.

pub(crate) mod access;
mod bridging;
mod browsing;
mod cache;
pub mod credit;
mod erasing;
mod explaining;
mod formats;
mod group;
mod history;
mod home;
mod import;
mod leases;
mod level;
mod node;
mod passing;
pub mod patterns;
mod publishing;
pub mod recording;
mod retained;
mod retained_index;
pub(crate) mod route_rows;
mod routes;
pub mod rows;
pub mod screening;
mod sending;
pub mod shapes;
pub(super) mod states;
pub mod things;
pub mod usage;
mod watch;

use std::collections::{BTreeMap, VecDeque};

use credit::Credit;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::link::ShardId;
pub(crate) use node::AsTopic;

/// A leader's state of the topics in its shard.
#[derive(Debug, Default)]
pub struct Topics {
    /// The shards and members that subscribe to them.
    pub routes: routes::Routes,
    /// For QoS 0 to the shards of subscribers.
    pub credits: BTreeMap<ShardId, Credit>,
    /// Their counts, and those that no client needs.
    pub usage: usage::Usage,
    pub(crate) watches: watch::Watches,
    cache: cache::Cache,
    lending: leases::lending::Lending,
    borrowing: leases::borrowing::Borrowing,
    awaited: leases::filters::Awaited,
    pub(crate) retained_indexes: retained_index::Indexes,
    /// Publishes that wait for their topic, in order. The open frames of connections bound them.
    parked: BTreeMap<String, VecDeque<publishing::Parked>>,
    /// Requests of operators that wait for a thing's shard, by the number of the query. Beyond `forwards_max`: refused.
    pub(crate) screenings: BTreeMap<u64, screening::Screening>,
}

impl crate::PubsubService<'_> {
    /// An account of the shard `home` has become a fleet: rights that name it for that shard alone are read again.
    pub fn spread_reader(&mut self, account: &str, home: ShardId, io: &mut Io<'_>) {
        let cache = &mut self.pubsub.topics.cache;
        cache.remove_if(|access| access.lists_reader(account, home));
        self.recall_leases(io);
    }

    /// The rights at a topic change with the next batch, so no shard may keep them.
    pub(crate) fn forget_rights(&mut self, topic: &str, io: &mut Io<'_>) {
        self.pubsub.topics.cache.remove(topic);
        self.recall_lease(topic, io);
    }
}
