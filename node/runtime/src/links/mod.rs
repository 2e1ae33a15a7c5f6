//! Edges and shards of this node and of others: who is where, and what goes over which link.
//!
//! A message for somebody on this node is left in an inbox or with the hub, as if there were no other node. One for
//! another node is added to that node's [`Outboxes`] and leaves with whatever else is pending. The [`Router`] knows
//! which shards this node leads and who leads the others, tells nodes what they have to know when a link comes up, and
//! gives what comes over links to whom it is for.
//!
//! A link delivers in order or breaks. When it comes back between the same two processes, it goes on with the frames
//! that have not arrived, and no shard or edge notices. If those are not kept any more, nothing more of the terms before
//! goes over it ([`Outboxes`] are *muted*), and every shard led at either end begins a new round. A process that was taken
//! for dead meanwhile has no connections left to save, so only its edge gets a new round.

mod metrics;
mod outboxes;
mod router;
mod sequence;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_of_returns;

use bytes::Bytes;
use heronry_broker::link::{EdgeId, NodeId};

pub use metrics::METRICS;
pub use outboxes::{Outboxes, flush_now};
pub use router::Router;

/// The links to other nodes, as the router needs them.
pub trait Links: Send + Sync {
    /// Sends a frame; never blocks. `false` when there is no link, or it breaks because too much waits: the frame is
    /// lost, and nothing is sent until the link is up again.
    fn send(&self, to: NodeId, frame: Bytes) -> bool;

    /// How many bytes may wait before a link breaks.
    fn queue_bytes_max(&self) -> usize {
        16 << 20
    }

    /// Breaks the link: what came over it makes no sense.
    fn break_link(&self, to: NodeId);

    /// Whether that node may have sockets of devices: also when it is not known yet.
    fn has_edge(&self, node: NodeId) -> bool;

    /// Whether that node belongs to the cluster.
    fn is_member(&self, node: NodeId) -> bool;

    /// Whether that process is heard, by this node or by another: its link may be cut, or it may be slow.
    fn may_live(&self, process: EdgeId) -> bool {
        let _ = process;
        false
    }

    /// Whether the link to that process has ended, and no other node hears the process.
    fn is_absent(&self, process: EdgeId) -> bool {
        let _ = process;
        false
    }

    /// The number of the last mark of a continuous backup that this process has passed; 0 before the first.
    fn mark(&self) -> u64 {
        0
    }

    /// Has this process pass a mark, before it takes what another has sent after that.
    fn pass_mark(&self, _number: u64) {}
}
