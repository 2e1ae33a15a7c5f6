//! `[limits.pubsub]`: pubsub nodes.

use std::time::Duration;

use heronry_broker::pubsub;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{count, number};

/// `[limits.pubsub]`: what pubsub nodes keep and do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Pubsub {
    /// Nodes of one service in one shard; beyond it nobody creates one there: `resource-constraint`.
    pub nodes_per_shard_max: u32,
    /// Nodes of one account; beyond it the account creates none: `resource-constraint`.
    pub nodes_per_account_max: u32,
    /// Items of one node, whatever its configuration says; beyond it happens what its `pubsub#publish_node_full` says.
    pub items_per_node_max: u32,
    /// How many items a node keeps that nobody configures.
    pub default_items: u32,
    /// Items of one request to publish or retract; beyond it the request gets `not-allowed` with `max-items-exceeded`.
    pub batch_items_max: u16,
    /// Largest payload, whatever the node's configuration says; beyond it the request gets `not-acceptable` with
    /// `payload-too-big`.
    /// Follows `limits.payload_bytes_max`: twice that, because it counts the XML.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub payload_bytes_max: usize,
    /// Subscriptions to one node; beyond it the request gets `policy-violation` with `too-many-subscriptions`.
    pub subscriptions_per_node_max: u32,
    /// Subscriptions of one address to one node, each with options of its own; beyond it likewise.
    pub subscriptions_per_jid_max: u16,
    /// Subscriptions to one node that wait for approval; beyond it likewise.
    pub pending_per_node_max: u32,
    /// Errors of a kind that may pass with which a subscriber answers the notifications of one node, each within a day of the last; with that many
    /// its subscription ends.
    pub bounces_max: u32,
    /// Entities affiliated with one node; beyond it an owner gets `not-acceptable`.
    pub affiliations_per_node_max: u32,
    /// Owners of one node; beyond it an owner gets `not-acceptable`.
    pub owners_per_node_max: u16,
    /// Children of one collection node; beyond it nobody adds one: `not-allowed` with `max-nodes-exceeded`.
    pub children_per_node_max: u32,
    /// Groups that one aggregator has open; beyond it samples of other groups count in the group `#other`.
    pub aggregates_per_node_max: u32,
    /// Entries of one page of items, nodes, subscriptions or affiliations; what is left is on the next page.
    pub page_entries_max: u16,
    /// Bytes of the items of one page, one item more or less; what is left is on the next page. With it and `payload_bytes_max`, a
    /// page must fit a stanza.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub page_bytes_max: usize,
    /// Rows that are removed at once of what a deleted or purged node leaves, before other work has its turn.
    pub leftover_rows: u32,
    /// Subscribers that are notified at once, before other work has its turn.
    pub follower_rows: u32,
    /// Notifications that wait for their turn in one shard of subscribers; beyond it the shards of pubsub nodes keep what is for it until there is
    /// room.
    pub notifications_max: u32,
    /// Notifications and other effects that one shard keeps for one other; beyond it pubsub nodes with subscribers there take no
    /// items: the publisher gets `resource-constraint`, to try again.
    pub outbox_max: u32,
    /// How long a search waits for partners. Then its result names those that have not answered.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub partner_timeout: Duration,
    /// Requests of one shard's devices that ask all shards and have not been answered; the next gets `resource-constraint`.
    pub gatherings_max: u32,
}

impl Pubsub {
    pub(super) fn limits(&self, former_payload_bytes_max: usize) -> pubsub::Limits {
        pubsub::Limits {
            nodes_per_shard_max: self.nodes_per_shard_max.into(),
            nodes_per_account_max: self.nodes_per_account_max.into(),
            items_per_node_max: self.items_per_node_max,
            default_items: self.default_items,
            batch_items_max: count(self.batch_items_max.into()),
            former_payload_bytes_max,
            payload_bytes_max: self.payload_bytes_max,
            subscriptions_per_node_max: self.subscriptions_per_node_max.into(),
            subscriptions_per_jid_max: count(self.subscriptions_per_jid_max.into()),
            pending_per_node_max: self.pending_per_node_max.into(),
            bounces_max: self.bounces_max,
            affiliations_per_node_max: self.affiliations_per_node_max.into(),
            owners_per_node_max: count(self.owners_per_node_max.into()),
            children_per_node_max: self.children_per_node_max.into(),
            aggregates_per_node_max: self.aggregates_per_node_max.into(),
            page_entries_max: count(self.page_entries_max.into()),
            page_bytes_max: self.page_bytes_max,
            leftover_rows: count(self.leftover_rows),
            follower_rows: count(self.follower_rows),
            followers_at_once: pubsub::Limits::default().followers_at_once,
            notifications_max: count(self.notifications_max),
            outbox_max: self.outbox_max.into(),
            partner_timeout: self.partner_timeout,
            gatherings_max: count(self.gatherings_max),
        }
    }
}

impl Default for Pubsub {
    fn default() -> Self {
        let limits = pubsub::Limits::default();
        let few = |number: usize| u16::try_from(number).unwrap_or(u16::MAX);
        let many = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        Self {
            nodes_per_shard_max: many(limits.nodes_per_shard_max),
            nodes_per_account_max: many(limits.nodes_per_account_max),
            items_per_node_max: limits.items_per_node_max,
            default_items: limits.default_items,
            batch_items_max: few(limits.batch_items_max),
            payload_bytes_max: limits.payload_bytes_max,
            subscriptions_per_node_max: many(limits.subscriptions_per_node_max),
            subscriptions_per_jid_max: few(limits.subscriptions_per_jid_max),
            pending_per_node_max: many(limits.pending_per_node_max),
            bounces_max: limits.bounces_max,
            affiliations_per_node_max: many(limits.affiliations_per_node_max),
            owners_per_node_max: few(limits.owners_per_node_max),
            children_per_node_max: many(limits.children_per_node_max),
            aggregates_per_node_max: many(limits.aggregates_per_node_max),
            page_entries_max: few(limits.page_entries_max),
            page_bytes_max: limits.page_bytes_max,
            leftover_rows: number(limits.leftover_rows),
            follower_rows: number(limits.follower_rows),
            notifications_max: number(limits.notifications_max),
            outbox_max: many(limits.outbox_max),
            partner_timeout: limits.partner_timeout,
            gatherings_max: number(limits.gatherings_max),
        }
    }
}
