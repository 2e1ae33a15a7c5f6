//! Topics: the side of MQTT in the shard of a pubsub node.
//!
//! `node` is what a node's evaluation does for MQTT, `access` who may publish and read, and `cache` keeps that so that QoS 0 reads no row.
//! `publishing` takes messages, `routes` passes them on, `retained` finds retained values.

mod access;
mod cache;
mod node;
mod publishing;
mod retained;
mod routes;

use std::collections::{BTreeMap, VecDeque};

use super::credit::Credit;
use crate::link::ShardId;
pub(super) use access::Accounts;
pub(crate) use node::AsTopic;

/// What a leader keeps of the topics in its shard.
#[derive(Debug, Default)]
pub(crate) struct Topics {
    pub(super) routes: routes::Routes,
    /// For QoS 0 to the shards of subscribers.
    pub(super) credits: BTreeMap<ShardId, Credit>,
    cache: cache::Cache,
    /// Publishes that wait for their topic, in order. The open frames of connections bound them.
    parked: BTreeMap<String, VecDeque<publishing::Parked>>,
}
