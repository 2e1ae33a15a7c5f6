//! Limits of pubsub, each with its effect when it is reached.

use std::time::Duration;

use crate::sizes::{self, Bound};
use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[limits.pubsub]`: what pubsub nodes keep and do.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Pubsub")]
pub struct Limits {
    /// Nodes of one service in one shard, topics among them. At this number topics that nobody needs make room for new
    /// nodes; if there are none, nobody creates one there: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub nodes_per_shard_max: u64,
    /// Personal nodes at the address of one account (XEP-0163), which topics are not; beyond it the account creates
    /// none: `resource-constraint`.
    #[serde(with = "units::U32")]
    pub nodes_per_account_max: u64,
    /// Topics and other nodes of services that one account has created, in all shards together; 0 for no limit. Beyond
    /// it the account creates none: `resource-constraint`, in MQTT 0x97.
    #[serde(with = "units::U32")]
    pub topics_per_account_max: u64,
    /// Items of one node, whatever its configuration says; beyond it happens what its `pubsub#publish_node_full` says.
    pub items_per_node_max: u32,
    /// How many items a node keeps that nobody configures.
    pub default_items: u32,
    /// Items of one request to publish or retract; beyond it the request gets `not-allowed` with `max-items-exceeded`.
    #[serde(with = "units::U16")]
    pub batch_items_max: usize,
    /// Largest payload, whatever the node's configuration says; beyond it the request gets `not-acceptable` with
    /// `payload-too-big`.
    /// Follows `limits.payload_bytes_max`: twice that, because it counts the XML.
    #[serde(with = "units::Bytes")]
    pub payload_bytes_max: usize,
    /// Subscriptions to one node; beyond it the request gets `policy-violation` with `too-many-subscriptions`.
    #[serde(with = "units::U32")]
    pub subscriptions_per_node_max: u64,
    /// Subscriptions of one address to one node, each with options of its own; beyond it likewise.
    #[serde(with = "units::U16")]
    pub subscriptions_per_jid_max: usize,
    /// Subscriptions to one node that wait for approval; beyond it likewise.
    #[serde(with = "units::U32")]
    pub pending_per_node_max: u64,
    /// Errors of a kind that may pass with which a subscriber answers the notifications of one node, each within a day of the last; with that many
    /// its subscription ends.
    pub bounces_max: u32,
    /// Entities affiliated with one node; beyond it an owner gets `not-acceptable`.
    #[serde(with = "units::U32")]
    pub affiliations_per_node_max: u64,
    /// Owners of one node; beyond it an owner gets `not-acceptable`.
    #[serde(with = "units::U16")]
    pub owners_per_node_max: usize,
    /// Children of one collection node; beyond it nobody adds one: `not-allowed` with `max-nodes-exceeded`.
    #[serde(with = "units::U32")]
    pub children_per_node_max: u64,
    /// Groups that one aggregator has open; beyond it samples of other groups count in the group `#other`.
    #[serde(with = "units::U32")]
    pub aggregates_per_node_max: u64,
    /// Entries of one page of items, nodes, subscriptions or affiliations; what is left is on the next page.
    #[serde(with = "units::U16")]
    pub page_entries_max: usize,
    /// Bytes of the items of one page, one item more or less; what is left is on the next page. With it and `payload_bytes_max`, a
    /// page must fit a stanza.
    #[serde(with = "units::Bytes")]
    pub page_bytes_max: usize,
    /// Rows that are removed at once of what a deleted or purged node leaves, before other work has its turn.
    #[serde(with = "units::U32")]
    pub leftover_rows: usize,
    /// Subscribers of a node or a topic, or occupants of a room, that are notified at once, before other work has its turn.
    #[serde(with = "units::U32")]
    pub follower_rows: usize,
    /// Notifications that wait for their turn in one shard of subscribers; beyond it the shards of pubsub nodes keep what is for it until there is
    /// room.
    #[serde(with = "units::U32")]
    pub notifications_max: usize,
    /// Notes of one shard that readers have lost their right at a node, 128 bytes each and 16 for an affiliation; beyond it the oldest is
    /// forgotten, and messages that still wait from before it are delivered.
    #[serde(with = "units::Bytes")]
    pub exclusions_bytes_max: usize,
    /// Notifications and other effects that one shard keeps for one other; beyond it pubsub nodes with subscribers there take no
    /// items: the publisher gets `resource-constraint`, to try again.
    #[serde(with = "units::U32")]
    pub outbox_max: u64,
    /// How long a search waits for partners. Then its result names those that have not answered.
    #[serde(with = "units::Time")]
    pub partner_timeout: Duration,
    /// Requests of one shard's devices that ask all shards and have not been answered; the next gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub gatherings_max: usize,
    /// The largest payload below [`crate::levels::SIZES`], if it is less than `payload_bytes_max`.
    #[serde(skip)]
    pub former_payload_bytes_max: usize,
    /// As many followers of a node are read on the shard's own thread; where there are more, all are read beside it. Less than
    /// [`follower_rows`](Self::follower_rows).
    #[serde(skip)]
    pub followers_at_once: usize,
}

impl Limits {
    /// The bound on the XML of a payload at a feature level.
    pub fn payload_bound(&self, level: u32) -> Bound {
        Bound::item(self.payload_bytes_max, self.former_payload_bytes_max, level)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            nodes_per_shard_max: 1_000_000,
            nodes_per_account_max: 1000,
            topics_per_account_max: 0,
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
            exclusions_bytes_max: 16 << 20,
            outbox_max: 16_384,
            partner_timeout: Duration::from_secs(5),
            gatherings_max: 256,
        }
    }
}
