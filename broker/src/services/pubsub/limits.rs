//! Bounds of pubsub, each with what happens when it is reached.

use std::time::Duration;

use crate::sizes::{self, Bound};

/// Bounds on what pubsub nodes keep and do.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Nodes of one service in one shard. Beyond: `resource-constraint`.
    pub nodes_per_shard_max: u64,
    /// Nodes of one account (XEP-0163). Beyond: `resource-constraint`.
    pub nodes_per_account_max: u64,
    /// Items of one node, whatever its configuration says. Beyond: as the node's `pubsub#publish_node_full` says.
    pub items_per_node_max: u32,
    /// How many items a node keeps that nobody configures.
    pub default_items: u32,
    /// Items of one request to publish or retract. Beyond: `not-allowed` with `max-items-exceeded` (XEP-0060 §12.11).
    pub batch_items_max: usize,
    /// Bytes of one payload, whatever the node's configuration says. Beyond: `not-acceptable` with `payload-too-big`.
    pub payload_bytes_max: usize,
    /// The same below [`crate::levels::SIZES`], if it is less.
    pub former_payload_bytes_max: usize,
    /// Subscriptions to one node. Beyond: `policy-violation` with `too-many-subscriptions`.
    pub subscriptions_per_node_max: u64,
    /// Subscriptions of one address to one node, each with options of its own. Beyond: likewise.
    pub subscriptions_per_jid_max: usize,
    /// Subscriptions to one node that wait for approval. Beyond: likewise.
    pub pending_per_node_max: u64,
    /// Errors of a kind that may pass with which a subscriber answers a node's notifications, each within a day of the last. With that many its
    /// subscription ends (XEP-0060 §12.4).
    pub bounces_max: u32,
    /// Entities affiliated with one node. Beyond: `resource-constraint`.
    pub affiliations_per_node_max: u64,
    /// Owners of one node: each is asked when somebody wants to subscribe. Beyond: `resource-constraint`.
    pub owners_per_node_max: usize,
    /// Children of one collection. Beyond: `not-allowed` with `max-nodes-exceeded` (XEP-0248 §7.2.3.3).
    pub children_per_node_max: u64,
    /// Groups that one aggregator has open. Beyond: samples of other groups count in the group `#other`.
    pub aggregates_per_node_max: u64,
    /// Entries of one page: items, nodes, subscriptions, affiliations. What is left is on the next page (XEP-0059).
    pub page_entries_max: usize,
    /// Bytes of the items of one page, one item more or less. What is left is on the next page.
    pub page_bytes_max: usize,
    /// Rows that are removed at once of what a deleted or purged node leaves.
    pub leftover_rows: usize,
    /// Followers that are read at once to be notified.
    pub follower_rows: usize,
    /// As many followers of a node are read on the shard's own thread; where there are more, all are read beside it. Less than
    /// [`follower_rows`](Self::follower_rows).
    pub followers_at_once: usize,
    /// Notifications that wait for their turn in one shard of subscribers. Beyond: it takes no more of other shards than is under way, and
    /// theirs wait in their outboxes.
    pub notifications_max: usize,
    /// Effects that wait in one shard for one other. Beyond: nodes with subscribers there take no publishes: `resource-constraint`.
    pub outbox_max: u64,
    /// Requests to all shards that wait for their answers, in one shard. Beyond: `resource-constraint`.
    pub gatherings_max: usize,
    /// How long a search waits for partners. Then its result names those that have not answered.
    pub partner_timeout: Duration,
}

impl Limits {
    /// The bound on the XML of a payload at a feature level.
    pub(crate) fn payload_bound(&self, level: u32) -> Bound {
        Bound::item(self.payload_bytes_max, self.former_payload_bytes_max, level)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            nodes_per_shard_max: 1_000_000,
            nodes_per_account_max: 1000,
            items_per_node_max: 10_000,
            default_items: 100,
            batch_items_max: 64,
            payload_bytes_max: sizes::FORMER_ITEM_BYTES,
            former_payload_bytes_max: sizes::FORMER_ITEM_BYTES,
            subscriptions_per_node_max: 1_000_000,
            subscriptions_per_jid_max: 8,
            pending_per_node_max: 1000,
            bounces_max: 16,
            affiliations_per_node_max: 10_000,
            owners_per_node_max: 16,
            children_per_node_max: 100_000,
            aggregates_per_node_max: 10_000,
            page_entries_max: 100,
            page_bytes_max: 128 << 10,
            leftover_rows: 256,
            follower_rows: 256,
            followers_at_once: 16,
            notifications_max: 4096,
            outbox_max: 16_384,
            partner_timeout: Duration::from_secs(5),
            gatherings_max: 256,
        }
    }
}
