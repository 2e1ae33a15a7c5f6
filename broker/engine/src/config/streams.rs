//! Limits of streams, each with what happens when it is reached.

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[limits.streams]`: streams, their consumers and their sinks.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "StreamsLimits")]
pub struct Limits {
    /// Streams of one domain; a further one is refused.
    #[serde(with = "units::U32")]
    pub streams_max: usize,
    /// Consumers of one stream, without its sinks; a further one is refused.
    #[serde(with = "units::U32")]
    pub consumers_max: usize,
    /// Sinks of one domain; a further one is refused.
    #[serde(with = "units::U32")]
    pub sinks_max: usize,
    /// Topic filters of one stream, consumer or sink; one with more is refused.
    #[serde(with = "units::U32")]
    pub filters_max: usize,
    /// Bytes of the settings of one sink; a larger one is refused.
    #[serde(with = "units::Bytes")]
    pub sink_bytes_max: usize,
    /// Bytes of the records of one publish that several streams record; beyond it the publish is refused.
    /// Follows `limits.entry_bytes_max`, if a quarter of that is less.
    #[serde(with = "units::Bytes")]
    pub copies_bytes_max: usize,
    /// Reads without a consumer that wait for a record in one shard; a further one is refused.
    #[serde(with = "units::U32")]
    pub waiting_reads_max: usize,
    /// Subscriptions, fetching members and reads that the XMPP sessions and gateways of one shard have; a further one is
    /// told to wait.
    #[serde(with = "units::U32")]
    pub xmpp_members_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            streams_max: 64,
            consumers_max: 256,
            sinks_max: 64,
            filters_max: 32,
            sink_bytes_max: 16 << 10,
            copies_bytes_max: 16 << 20,
            waiting_reads_max: 4096,
            xmpp_members_max: 4096,
        }
    }
}
