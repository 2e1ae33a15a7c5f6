//! Aggregators: leaf nodes whose items are reductions of the items of other nodes (`docs/messaging/aggregators.md`).
//!
//! The sources of an aggregator are its children, as if it were a collection (XEP-0248), so each publish reaches it
//! exactly once, as a durable effect. The batch that notes the effect also changes the reduction, and the batch that
//! closes a window also publishes it: a failover changes no figure.
//!
//! `samples` finds the numbers in an item, `reduction` has the functions, `windows` keeps the rows and publishes them
//! when they are due, and `item` writes the payload.

mod item;
mod reduction;
mod samples;
mod windows;

pub(crate) use reduction::Function;

use super::config::{AggregateFormat, Config, NodeType};
use super::{Evaluation, Node, errors};
use heronry_broker_engine::levels;
pub use heronry_broker_engine::link::pubsub::notice::Provenance;
use heronry_xmpp::stanza::StanzaError;

/// The namespace of the items of an aggregator.
pub(crate) const NS: &str = "urn:heronry:aggregate:0";

/// Bytes of a tag by which sources are grouped. Longer tags are not sent with each publish.
const TAG_BYTES_MAX: usize = 128;

impl Config {
    /// Whether the node is an aggregator.
    pub(crate) fn is_aggregator(&self) -> bool {
        !self.aggregate.is_empty()
    }

    /// Whether other nodes can be its children: it is a collection or an aggregator.
    pub(crate) fn takes_children(&self) -> bool {
        self.node_type() == NodeType::Collection || self.is_aggregator()
    }

    fn aggregation(&self) -> (&[String], &str, u32, &str) {
        (
            &self.aggregate,
            &self.aggregate_field,
            self.aggregate_window,
            &self.aggregate_by,
        )
    }
}

impl Evaluation<'_> {
    /// The provenance of the items that a node publishes in this evaluation.
    pub(crate) fn provenance(&self, node: &Node) -> Option<Box<Provenance>> {
        let tags = node
            .config
            .tags
            .iter()
            .filter(|tag| tag.contains('=') && tag.len() <= TAG_BYTES_MAX);
        (self.feature_level >= levels::AGGREGATORS).then(|| {
            Box::new(Provenance {
                at: self.now.0,
                tags: tags.cloned().collect(),
                totals: self.totals,
            })
        })
    }

    /// Checks the aggregation fields of a configuration.
    pub(crate) fn may_aggregate(&self, config: &Config) -> Result<(), StanzaError> {
        if config.is_aggregator() && self.feature_level < levels::AGGREGATORS {
            return Err(StanzaError::feature_not_implemented().with_text("aggregators need feature level 8"));
        }
        if config.aggregate_format() == AggregateFormat::Json && self.feature_level < levels::JSON_AGGREGATES {
            return Err(StanzaError::feature_not_implemented().with_text("aggregates in JSON need feature level 10"));
        }
        if config.is_aggregator() && config.node_type() == NodeType::Collection {
            return Err(StanzaError::not_acceptable().with_text("an aggregator has items: it is no collection"));
        }
        Ok(())
    }

    /// Drops the windows of a node that aggregates differently than `before`.
    pub(crate) fn aggregation_changed(&mut self, node: &mut Node, before: &Config) -> Result<(), StanzaError> {
        // Open windows may have samples up to the former default label.
        let is_same =
            node.config.aggregation() == before.aggregation() && node.config.default_label == before.default_label;
        if !before.is_aggregator() || is_same {
            return Ok(());
        }
        if !node.config.is_aggregator() && node.state.children > 0 {
            return Err(errors::invalid_relation().with_text("the aggregator still has sources"));
        }
        self.drop_windows(node);
        Ok(())
    }
}
