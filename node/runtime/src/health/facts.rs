//! Facts that health is judged by.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use heronry_cluster::{NodeId, ShardId, member::Cut};

/// What is known of a node at one moment.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The process is ending.
    pub stopping: bool,
    /// It has begun to serve: its listeners are open, if it has any.
    pub open: bool,
    /// A backup is on its way into shards of this node, or got stuck there.
    pub restoring: bool,
    /// What is wrong with the continuous backup, a standby or the restore of a domain: whether it keeps clients out, and a sentence.
    pub backups: Vec<(bool, String)>,
    /// The shards of this node that shed load.
    pub shedding: BTreeSet<ShardId>,
    /// The role `edge`; `None`: it has no clients.
    pub edge: Option<EdgeFacts>,
    /// Its place in a cluster.
    pub membership: Membership,
    /// Its store and disk.
    pub store: StoreFacts,
    /// The certificates that it shows.
    pub certificates: Vec<CertificateFacts>,
}

/// The sockets of a node.
#[derive(Clone, Copy, Debug)]
pub struct EdgeFacts {
    /// Whether a listener for clients is configured.
    pub has_listeners: bool,
    /// Open connections.
    pub connections: usize,
    /// The most connections that it takes.
    pub connections_max: usize,
    /// It is so far behind that it takes no new connections.
    pub is_busy: bool,
}

/// What a node is to its cluster.
#[derive(Clone, Debug)]
pub enum Membership {
    /// It belongs to none, and waits for this, a sentence.
    Waits(String),
    /// It gives away what it has, or has left: what it still hears of the others says nothing.
    Leaves,
    /// It is a member.
    Member(ClusterFacts),
}

/// A cluster as one of its members sees it.
#[derive(Clone, Debug)]
pub struct ClusterFacts {
    /// This node.
    pub me: NodeId,
    /// All that have not left, this node among them.
    pub members: BTreeMap<NodeId, MemberFacts>,
    /// All of them, that of the metadata group included.
    pub shards: BTreeMap<ShardId, ShardFacts>,
    /// Nodes that are still to come, of those that found the cluster.
    pub to_join: usize,
    /// Cores have founded it together, and its shards have yet to be replicated.
    pub is_new: bool,
    /// Seeds that belong to another cluster: addresses, each with a sentence.
    pub foreign_seeds: BTreeMap<String, String>,
    /// Links that are cut, between any two members.
    pub cuts: Vec<Cut>,
    /// The seconds by which wrong clocks are ahead of the cluster's time.
    pub wrong_clocks: BTreeMap<NodeId, f64>,
    /// Why a link is refused for its clocks, in a sentence.
    pub clock_refusal: Option<String>,
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub struct MemberFacts {
    /// Where other nodes reach it.
    pub address: String,
    /// Its `peer.zone`.
    pub zone: String,
    /// Its machine; empty if the map names none.
    pub machine: String,
    /// Whether it has the role `core`.
    pub core: bool,
    /// Whether it has the role `edge`.
    pub edge: bool,
    /// Whether it answers.
    pub life: Life,
}

/// Whether a node takes part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Life {
    /// It answers, and its disk works.
    Alive,
    /// It is connected, and promises no leader anything: its disk is full or hangs, or it hangs itself.
    Unwell,
    /// It is not reached.
    Dead,
}

/// A shard of the cluster.
#[derive(Clone, Debug)]
pub struct ShardFacts {
    /// The replicas that vote.
    pub voters: BTreeSet<NodeId>,
    /// Those of them that need a snapshot, which only the leader knows.
    pub behind: BTreeSet<NodeId>,
    /// How many voters it is to have with the nodes that there are.
    pub voters_due: usize,
    /// Whether it has a leader.
    pub leadership: Led,
}

/// Whether a shard has a leader that serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Led {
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
pub struct StoreFacts {
    /// The data directory.
    pub data: PathBuf,
    /// A write has taken so long, longer than it may.
    pub stalled: Option<Duration>,
    /// There is less room than is held in reserve: nothing is accepted.
    pub full: bool,
    /// What a read has found to be damaged.
    pub damage: Option<String>,
    /// Free space of its file system.
    pub free_bytes: u64,
    /// 0: nobody knows.
    pub size_bytes: u64,
}

/// A certificate that this node shows.
#[derive(Clone, Debug)]
pub struct CertificateFacts {
    /// What it is called in a sentence.
    pub name: &'static str,
    /// Who sees it.
    pub seen_by: &'static str,
    /// For how many seconds it is still good.
    pub left_seconds: f64,
    /// What else is wrong with it, a sentence each.
    pub faults: Vec<String>,
}
