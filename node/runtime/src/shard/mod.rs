//! The shards of this node, each driven by an actor: node supervisor, shard actors, entity actors.
//!
//! What a shard does is decided in [`heronry_broker::shard`]. Here its messages are collected ([`inbox`]), fed to it in
//! runs and its outputs performed ([`evaluator`]), and its batches proposed ([`proposer`]). Its busy
//! entities have actors of their own ([`entity_actor`], [`entity_supervisor`]). Routine messages for an idle shard skip its actor ([`inline`]),
//! and so do those that overtake the writes of a busy one ([`lanes`]).

mod entity_actor;
mod entity_supervisor;
mod evaluator;
mod inbox;
mod inline;
mod lanes;
mod metrics;
mod proposer;
mod shard_actor;
mod status;
mod supervisor;
pub mod things_metrics;
pub mod trust_metrics;

pub use inbox::{Control, Inboxes, tell_now};
pub(crate) use inbox::{Inbox, Traffic, Wake, bytes_of};
#[cfg(test)]
pub(crate) use inbox::{Run, Take};
pub use inline::evaluate_inline;
pub use metrics::{METRICS, replicas};
pub use status::Statuses;
pub use supervisor::Shards;

/// Bounds on what a shard's surroundings keep.
#[derive(Clone, Copy, Debug)]
pub struct ShardLimits {
    /// Messages that wait for one shard. Full: connections whose messages go there are not read.
    pub(crate) inbox_messages_max: usize,
    /// Bytes of their stanzas. Full: connections whose messages go there are not read.
    pub(crate) inbox_bytes_max: usize,
    /// Bytes of batches that are evaluated and not proposed. Full: the shard takes no traffic.
    pub(crate) unproposed_bytes_max: usize,
    /// Bytes of batches that are put into one entry, if there are several.
    pub(crate) entry_bytes_target: usize,
    /// Entries of one shard proposed and not committed. Full: batches wait, and become one entry.
    pub(crate) entries_in_flight_max: usize,
}

impl From<&heronry_broker::shard::Limits> for ShardLimits {
    fn from(section: &heronry_broker::shard::Limits) -> Self {
        Self {
            inbox_messages_max: section.inbox_messages_max,
            inbox_bytes_max: section.inbox_bytes_max,
            unproposed_bytes_max: section.unproposed_bytes_max,
            entry_bytes_target: 256 << 10,
            entries_in_flight_max: section.entries_in_flight_max,
        }
    }
}

#[cfg(test)]
impl Default for ShardLimits {
    fn default() -> Self {
        Self::from(&heronry_broker::shard::Limits::default())
    }
}
