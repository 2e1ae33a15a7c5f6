//! Root collection of a service (§8.1). It has no id. All open nodes that are in no collection are below it.
//!
//! It exists from its first subscription on. Neither the root nor its children store their relation: while the root has
//! a subscriber, all shards know that, and nodes notify it as they notify their collections. Without a subscriber it
//! adds no cost to a publish.

use crate::{AccessModel, Config, Evaluation, Node, NodeEffect, NodeRow, NodeType, StateRow};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::NodeId;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::pubsub::notice::News;

impl Evaluation<'_> {
    /// The root before its first subscription; `None` if the request is for another node. The root has no owner.
    pub(crate) fn root_if_asked(&self) -> Option<Node> {
        let is_root = self.address.node.is_root() && !self.address.is_of_account();
        (is_root && self.feature_level >= heronry_broker_engine::levels::ROOT_COLLECTION).then(|| Node {
            row: NodeRow {
                creator: self.address.service.to_string(),
                incarnation: self.now.0,
                ..NodeRow::default()
            },
            config: Config {
                node_type: NodeType::Collection as i32,
                access_model: AccessModel::Open as i32,
                ..Config::of_service(self.limits())
            },
            state: StateRow::default(),
        })
    }

    /// Announces to all shards whether the root has a subscriber.
    pub(crate) fn announce_rooted(&mut self, node: &Node) {
        if !self.address.node.is_root() {
            return;
        }
        let incarnation = if node.state.subscriptions > 0 {
            node.incarnation()
        } else {
            0
        };
        for shard in 0..self.config.map.shards() {
            let rooted = PubsubEffect::Rooted {
                address: self.address.clone(),
                incarnation,
            };
            self.effects.push(NodeEffect::Durable(ShardId(shard), rooted));
        }
    }

    /// The collections that get a node's notifications: its parents, or the root if that has a subscriber.
    pub(super) fn collections_of(&self, node: &Node) -> Vec<(NodeId, u64)> {
        let parents = node.row.parents.iter();
        let parents = parents.filter_map(|parent| Some((NodeId::new(&parent.node)?, parent.incarnation)));
        parents.chain(self.root_above(node)).collect()
    }

    /// The root, if it has a subscriber and the node is directly below it. The root is open, so only open nodes notify
    /// it (§10.1).
    pub(super) fn root_above(&self, node: &Node) -> Option<(NodeId, u64)> {
        let is_below = node.row.parents.iter().all(|parent| parent.is_aggregator) && !self.address.node.is_root();
        // Any entity may subscribe to the root, and a topic is open to its domain only.
        let is_open = node.config.access_model() == AccessModel::Open && !node.config.topic;
        let incarnation = self.rooted.filter(|_| is_below && is_open)?;
        Some((NodeId::root(), incarnation))
    }

    /// Notifies the root of a new node.
    pub(crate) fn notify_root_of_new(&mut self, node: &Node) {
        if let Some((root, incarnation)) = self.root_above(node) {
            self.send_to_relative(node, &root, incarnation, News::Joined { created: true });
        }
    }
}
