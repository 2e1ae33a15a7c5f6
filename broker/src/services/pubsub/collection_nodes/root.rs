//! §8.1: the root collection of a service, which has no id. All nodes that are in no collection and open to everybody are below it.
//!
//! It exists as soon as somebody subscribes to it. Its children do not know it, nor it them: while anybody is subscribed all shards know that, and
//! nodes tell it what they tell their collections. While nobody is, a publish costs nothing for it.

use super::notice::News;
use crate::link::ShardId;
use crate::pubsub::effect::PubsubEffect;
use crate::pubsub::{AccessModel, Config, Evaluation, Node, NodeEffect, NodeId, NodeRow, NodeType, StateRow};

impl Evaluation<'_> {
    /// The root, as it is before anybody has subscribed to it; `None`: another node is asked. Nobody owns it.
    pub(crate) fn root_if_asked(&self) -> Option<Node> {
        let is_root = self.address.node.is_root() && !self.address.is_of_account();
        (is_root && self.feature_level >= crate::levels::ROOT_COLLECTION).then(|| Node {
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

    /// All shards hear whether somebody is subscribed to the root.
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

    /// The collections that hear of a node: those that it is in, or the root, if anybody listens there.
    pub(super) fn collections_of(&self, node: &Node) -> Vec<(NodeId, u64)> {
        let parents = node.row.parents.iter();
        let parents = parents.filter_map(|parent| Some((NodeId::new(&parent.node)?, parent.incarnation)));
        parents.chain(self.root_above(node)).collect()
    }

    /// The root, if the node is directly below it and anybody listens there. It is open, so nothing else tells it anything (§10.1).
    pub(super) fn root_above(&self, node: &Node) -> Option<(NodeId, u64)> {
        let is_below = node.row.parents.iter().all(|parent| parent.is_aggregator) && !self.address.node.is_root();
        // Anybody may subscribe to the root, and a topic is open to its domain only.
        let is_open = node.config.access_model() == AccessModel::Open && !node.config.topic;
        let incarnation = self.rooted.filter(|_| is_below && is_open)?;
        Some((NodeId::root(), incarnation))
    }

    /// The root hears of a new node.
    pub(crate) fn notify_root_of_new(&mut self, node: &Node) {
        if let Some((root, incarnation)) = self.root_above(node) {
            self.send_to_relative(node, &root, incarnation, News::Joined { created: true });
        }
    }
}
