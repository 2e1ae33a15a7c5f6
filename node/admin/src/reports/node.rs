//! The status of one cluster node.

use heronry_proto::admin::{ShardRole, ShardStatus, StatusReply};
use schemars::JsonSchema;
use serde::Serialize;

use super::{Health, cluster::ShardCount, node_name};

/// One cluster node at a glance.
#[derive(Serialize, JsonSchema)]
pub struct NodeStatus {
    health: Health,
    /// A sentence for each reason why it is degraded.
    problems: Vec<String>,
    /// A sentence for each machine whose death would cost a majority or a message. They do not change the health.
    warnings: Vec<String>,
    /// Its id.
    node: String,
    /// The version of its program.
    version: String,
    /// `edge`, `core` or both.
    roles: Vec<String>,
    /// The domains that it serves.
    domains: Vec<String>,
    uptime_seconds: u64,
    /// Connections at its edge.
    streams: u64,
    /// Sessions of the shards that it leads.
    sessions: u64,
    /// Those of them without a connection.
    sessions_detached: u64,
    /// Stanzas since its start.
    stanzas_accepted: u64,
    /// Log entries since its start.
    entries_committed: u64,
    /// Batches of rows since its start.
    batches_committed: u64,
    /// The most connections of devices that it can have.
    streams_max: u64,
    /// Processor time since its start.
    cpu_seconds: f64,
    /// Memory in RAM.
    memory_bytes: u64,
    /// Open files and sockets.
    files_open: u64,
    files_max: u64,
    /// Free space in the file system of its data directory.
    disk_free_bytes: u64,
    disk_size_bytes: u64,
    /// Notifications of pubsub nodes that some subscribers have not been given yet.
    notifications_waiting: u64,
    /// How long the oldest of them has waited.
    notifications_behind_seconds: f64,
    /// The few devices that take notifications most slowly, the slowest first.
    slowest_subscribers: Vec<SlowSubscriber>,
    /// The shards that it has a replica of.
    shards: Vec<Replica>,
    /// The shards of its cluster; null while it belongs to none.
    sharding: Option<ShardCount>,
}

#[derive(Serialize, JsonSchema)]
struct SlowSubscriber {
    device: String,
    /// About how many came in the last minutes before it had taken the former ones.
    notifications: u64,
}

/// A node's replica of a shard.
#[derive(Serialize, JsonSchema)]
struct Replica {
    shard: u32,
    /// `leader`, `catching-up`, `follower` or `failed`.
    role: &'static str,
    term: u64,
    /// The node that leads, as far as this replica knows.
    leader: Option<String>,
    /// Sessions; 0 unless it leads.
    sessions: u64,
    sessions_detached: u64,
    /// Stanzas that wait in the shard; 0 unless it leads.
    queued: u64,
    /// The index of the last log entry that it has applied.
    applied: u64,
}

impl NodeStatus {
    /// The word for what a replica does.
    pub fn role(shard: &ShardStatus) -> &'static str {
        match shard.role() {
            ShardRole::Leader => "leader",
            ShardRole::CatchingUp => "catching-up",
            ShardRole::Follower => "follower",
            ShardRole::Failed => "failed",
            ShardRole::Unspecified => "unknown",
        }
    }
}

impl From<StatusReply> for NodeStatus {
    fn from(status: StatusReply) -> Self {
        let health = status.health().into();
        let (totals, resources) = (status.totals.unwrap_or_default(), status.resources.unwrap_or_default());
        let fanout = status.fanout.unwrap_or_default();
        let slowest = fanout.slowest.into_iter().map(|slow| SlowSubscriber {
            device: slow.device,
            notifications: slow.notifications,
        });
        let replicas = status.shards.iter().map(|shard| Replica {
            shard: shard.shard,
            role: Self::role(shard),
            term: shard.term,
            leader: shard.leader.map(node_name),
            sessions: shard.sessions,
            sessions_detached: shard.sessions_detached,
            queued: shard.queued,
            applied: shard.applied,
        });
        Self {
            health,
            problems: status.problems,
            warnings: status.warnings,
            node: node_name(status.node_id),
            version: status.version,
            roles: status.roles,
            domains: status.domains,
            uptime_seconds: status.uptime_seconds,
            streams: totals.streams,
            sessions: totals.sessions,
            sessions_detached: totals.sessions_detached,
            stanzas_accepted: totals.stanzas_accepted,
            entries_committed: totals.entries_committed,
            batches_committed: totals.batches_committed,
            streams_max: resources.streams_max,
            cpu_seconds: resources.cpu_seconds,
            memory_bytes: resources.memory_bytes,
            files_open: resources.files_open,
            files_max: resources.files_max,
            disk_free_bytes: resources.disk_free_bytes,
            disk_size_bytes: resources.disk_size_bytes,
            notifications_waiting: fanout.waiting,
            notifications_behind_seconds: fanout.behind_micros as f64 / 1e6,
            slowest_subscribers: slowest.collect(),
            shards: replicas.collect(),
            sharding: status.sharding.as_ref().map(ShardCount::from),
        }
    }
}
