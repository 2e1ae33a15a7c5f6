//! `[limits.group]`: Raft.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::Limits;

/// `[limits.group]`: the Raft group of each shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Group {
    /// How many shards a cluster is founded with. The same at every node, and unchanged by `heronry cluster split`.
    pub shards: u16,
    /// What one shard may have proposed and not yet applied; beyond it stanzas that write get an error of type `wait`.
    #[serde(with = "units::Bytes")]
    pub in_flight_bytes_max: usize,
    /// A shard's log that is larger loses its older half, as far as that is applied.
    #[serde(with = "units::Bytes")]
    pub log_bytes_max: usize,
    /// As `log_bytes_max`, while a snapshot of the shard is on its way to another replica, which will want what is written meanwhile. One that
    /// falls behind even so begins anew. Likewise while the store of a continuous backup lacks entries, which then gets a new base.
    #[serde(with = "units::Bytes")]
    pub log_held_bytes_max: usize,
    /// Applied entries that a shard keeps in memory for replicas that are a little behind.
    #[serde(with = "units::Bytes")]
    pub tail_bytes_max: usize,
    /// A write to the disk that takes longer is a stall: stanzas that write get an error of type `wait` until it ends. The
    /// time in which the write waits for a processor does not count.
    #[serde(with = "units::Time")]
    pub stall_after: Duration,
    /// How long a shutdown waits for proposals that are under way.
    #[serde(with = "units::Time")]
    pub shutdown_timeout: Duration,
}

impl Limits {
    /// How shards' groups behave.
    pub fn group_options(&self) -> heronry_cluster::Options {
        heronry_cluster::Options {
            shards: self.group.shards,
            entry_bytes_max: self.entry_bytes_max,
            in_flight_bytes_max: self.group.in_flight_bytes_max,
            log_bytes_max: self.group.log_bytes_max,
            log_held_bytes_max: self.group.log_held_bytes_max,
            tail_bytes_max: self.group.tail_bytes_max,
            stall_after: self.group.stall_after,
            shutdown_timeout: self.group.shutdown_timeout,
            ..heronry_cluster::Options::default()
        }
    }
}

impl Default for Group {
    fn default() -> Self {
        let options = heronry_cluster::Options::default();
        Self {
            shards: options.shards,
            in_flight_bytes_max: options.in_flight_bytes_max,
            log_bytes_max: options.log_bytes_max,
            log_held_bytes_max: options.log_held_bytes_max,
            tail_bytes_max: options.tail_bytes_max,
            stall_after: options.stall_after,
            shutdown_timeout: options.shutdown_timeout,
        }
    }
}
