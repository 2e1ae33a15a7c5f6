//! Facts that health is judged by.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use heronry_cluster::{NodeId, ShardId, member::Cut};

/// What is known of a node at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// The process is ending.
    pub(crate) stopping: bool,
    /// It has begun to serve: its listeners are open, if it has any.
    pub(crate) open: bool,
    /// A backup is on its way into shards of this node, or got stuck there.
    pub(crate) restoring: bool,
    /// The shards of this node that shed load.
    pub(crate) shedding: BTreeSet<ShardId>,
    /// The role `edge`; `None`: it has no clients.
    pub(crate) edge: Option<EdgeFacts>,
    pub(crate) membership: Membership,
    pub(crate) store: StoreFacts,
    pub(crate) certificates: Vec<CertificateFacts>,
}

/// The sockets of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EdgeFacts {
    pub(crate) has_listeners: bool,
    pub(crate) connections: usize,
    pub(crate) connections_max: usize,
    /// It is so far behind that it takes no new connections.
    pub(crate) is_busy: bool,
}

/// What a node is to its cluster.
#[derive(Clone, Debug)]
pub(crate) enum Membership {
    /// It belongs to none, and waits for this, a sentence.
    Waits(String),
    /// It gives away what it has, or has left: what it still hears of the others says nothing.
    Leaves,
    /// It is a member.
    Member(ClusterFacts),
}

/// A cluster as one of its members sees it.
#[derive(Clone, Debug)]
pub(crate) struct ClusterFacts {
    /// This node.
    pub(crate) me: NodeId,
    /// All that have not left, this node among them.
    pub(crate) members: BTreeMap<NodeId, MemberFacts>,
    /// All of them, that of the metadata group included.
    pub(crate) shards: BTreeMap<ShardId, ShardFacts>,
    /// Nodes that are still to come, of those that found the cluster.
    pub(crate) to_join: usize,
    /// Seeds that belong to another cluster: addresses, each with a sentence.
    pub(crate) foreign_seeds: BTreeMap<String, String>,
    /// Links that are cut, between any two members.
    pub(crate) cuts: Vec<Cut>,
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct MemberFacts {
    pub(crate) address: String,
    pub(crate) core: bool,
    pub(crate) edge: bool,
    pub(crate) life: Life,
}

/// Whether a node takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Life {
    /// It answers, and its disk works.
    Alive,
    /// It is connected, and promises no leader anything: its disk is full or hangs, or it hangs itself.
    Unwell,
    /// It is not reached.
    Dead,
}

/// A shard of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct ShardFacts {
    pub(crate) voters: BTreeSet<NodeId>,
    /// How many voters it is to have with the nodes that there are.
    pub(crate) voters_due: usize,
    pub(crate) leadership: Led,
}

/// Whether a shard has a leader that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Led {
    /// This node leads it, or knows who does.
    By(NodeId),
    /// This node leads it, and waits for edges that had sessions.
    CatchingUp,
    /// As far as is known here, nobody does.
    ByNobody,
    /// This node is not told.
    Unknown,
    /// The replica here has stopped.
    Failed,
}

/// The disk, and what is written to it.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreFacts {
    pub(crate) data: PathBuf,
    /// A write has taken so long, longer than it may.
    pub(crate) stalled: Option<Duration>,
    /// There is less room than is held in reserve: nothing is accepted.
    pub(crate) full: bool,
    /// What a read has found to be damaged.
    pub(crate) damage: Option<String>,
    pub(crate) free_bytes: u64,
    /// 0: nobody knows.
    pub(crate) size_bytes: u64,
}

/// A certificate that this node shows.
#[derive(Clone, Debug)]
pub(crate) struct CertificateFacts {
    /// What it is called in a sentence.
    pub(crate) name: &'static str,
    /// Who sees it.
    pub(crate) seen_by: &'static str,
    /// For how many seconds it is still good.
    pub(crate) left_seconds: f64,
    /// What else is wrong with it, a sentence each.
    pub(crate) faults: Vec<String>,
}
