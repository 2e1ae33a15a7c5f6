//! The status of the cluster, its shards, and whether it can spare a node.

use std::collections::BTreeMap;

use heronry_proto::admin::{ClusterNode, ClusterNodeState, ClusterShard, ClusterStatusReply, Sharding};
use schemars::JsonSchema;
use serde::Serialize;

use super::{Health, node_name};

/// The cluster as one node sees it, or what that node waits for.
#[derive(Serialize, JsonSchema)]
pub struct ClusterStatus {
    /// The node that answers.
    node: String,
    /// Whether it belongs to a cluster.
    member: bool,
    /// What it waits for while it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    waits_for: Option<String>,
    health: Health,
    /// A sentence for each reason why it is degraded.
    problems: Vec<String>,
    /// A sentence for each machine whose death would cost a majority or a message. They do not change the health.
    warnings: Vec<String>,
    #[serde(flatten)]
    membership: Option<Membership>,
}

#[derive(Serialize, JsonSchema)]
struct Membership {
    /// The id of the cluster.
    cluster: String,
    /// What operators call it.
    name: String,
    /// The version of the newest map of members and shards that this node knows.
    map_version: u64,
    feature_level: u32,
    /// The highest level that the programs of all members know.
    feature_level_known_to_all: Option<u32>,
    /// Members, and those that were.
    nodes: Vec<Member>,
    to_do: ToDo,
    /// The shards that have stopped.
    without_leader: Vec<String>,
    /// Null from a node of an older version.
    sharding: Option<ShardCount>,
}

/// How many shards the cluster has, without the metadata group.
#[derive(Serialize, JsonSchema)]
pub struct ShardCount {
    /// It grows when a split is decided.
    shards: u32,
    /// The number at the founding, which `limits.group.shards` names.
    founded: u32,
    /// Null unless a split is under way.
    split: Option<SplitProgress>,
    /// A sentence when the cores have outgrown the shards.
    advice: Option<String>,
}

/// A split that is under way.
#[derive(Serialize, JsonSchema)]
struct SplitProgress {
    /// The number of shards before it.
    from: u32,
    /// The number of shards after it.
    to: u32,
    /// `preparing`, `attempting`, `cutting` or `cancelling`.
    stage: String,
    /// Each has made devices wait for a moment.
    attempts_given_up: u32,
    /// What holds it up.
    waits_for: Option<String>,
}

/// A cluster node.
#[derive(Serialize, JsonSchema)]
struct Member {
    /// Its id.
    node: String,
    /// `edge`, `core` or both.
    roles: Vec<String>,
    /// Empty when it names none.
    zone: String,
    /// Its `peer.machine`, or the name that it has detected. Empty below feature level 30.
    machine: String,
    /// Where other members reach it; `nowhere` for a lone node.
    address: String,
    version: String,
    /// The highest level that its program knows.
    feature_level: u32,
    /// `active`, `draining`, `left` or `evicted`.
    state: &'static str,
    /// Whether it has answered just now.
    alive: bool,
    /// The shards that it has a replica of.
    replicas: u32,
    /// The shards that it leads.
    leaderships: u32,
    /// Connections of devices.
    streams: u64,
}

/// What is still to be done until the cluster is as its map says.
#[derive(Serialize, JsonSchema)]
struct ToDo {
    replicas_to_come: u32,
    replicas_to_go: u32,
    leaders_to_change: u32,
    nodes_to_join: u32,
}

/// A shard, and the nodes that have it.
#[derive(Serialize, JsonSchema)]
pub struct ShardPlacement {
    /// Its number, or `metadata`.
    shard: String,
    /// Null while it has none: then it accepts nothing.
    leader: Option<String>,
    term: u64,
    voters: Vec<String>,
    /// Replicas that are catching up.
    learners: Vec<String>,
    /// The nodes that should vote; the first should lead.
    target: Vec<String>,
}

/// Whether every shard would keep its quorum if one more node were lost.
#[derive(Serialize, JsonSchema)]
pub struct QuorumCheck {
    /// Whether any one node may be lost.
    pub safe: bool,
    /// The shards without a leader.
    pub stopped: Vec<String>,
    /// The shards that would stop, by the node that they cannot spare.
    pub critical: BTreeMap<String, Vec<String>>,
}

impl From<&ClusterStatusReply> for ClusterStatus {
    fn from(status: &ClusterStatusReply) -> Self {
        let (member, progress) = (status.waits_for.is_empty(), status.progress.unwrap_or_default());
        let membership = || Membership {
            cluster: status.cluster.clone(),
            name: status.name.clone(),
            map_version: status.map_version,
            feature_level: status.feature_level,
            feature_level_known_to_all: level_known_to_all(status),
            nodes: status.nodes.iter().map(Member::from).collect(),
            to_do: ToDo {
                replicas_to_come: progress.replicas_to_come,
                replicas_to_go: progress.replicas_to_go,
                leaders_to_change: progress.leaders_to_change,
                nodes_to_join: progress.nodes_to_join,
            },
            without_leader: without_leader(status),
            sharding: status.sharding.as_ref().map(ShardCount::from),
        };
        Self {
            node: node_name(status.node_id),
            member,
            waits_for: (!member).then(|| status.waits_for.clone()),
            health: status.health().into(),
            problems: status.problems.clone(),
            warnings: status.warnings.clone(),
            membership: member.then(membership),
        }
    }
}

impl From<&Sharding> for ShardCount {
    fn from(sharding: &Sharding) -> Self {
        let said = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        Self {
            shards: sharding.shards,
            founded: sharding.founded,
            split: sharding.split.as_ref().map(|split| SplitProgress {
                from: split.from,
                to: split.to,
                stage: split.stage.clone(),
                attempts_given_up: split.attempts_given_up,
                waits_for: said(&split.waits_for),
            }),
            advice: said(&sharding.advice),
        }
    }
}

impl From<&ClusterNode> for Member {
    fn from(node: &ClusterNode) -> Self {
        Self {
            node: node_name(node.node_id),
            roles: node.roles.clone(),
            zone: node.zone.clone(),
            machine: node.machine.clone(),
            address: node.address.clone(),
            version: node.version.clone(),
            feature_level: node.feature_level,
            state: state(node),
            alive: node.alive,
            replicas: node.replicas,
            leaderships: node.leaderships,
            streams: node.streams,
        }
    }
}

impl From<&ClusterShard> for ShardPlacement {
    fn from(shard: &ClusterShard) -> Self {
        Self {
            shard: shard_name(shard),
            leader: shard.leader.map(node_name),
            term: shard.term,
            voters: names(&shard.voters),
            learners: names(&shard.learners),
            target: names(&shard.target),
        }
    }
}

impl From<&ClusterStatusReply> for QuorumCheck {
    fn from(status: &ClusterStatusReply) -> Self {
        let needs = |node: &ClusterNode| (node_name(node.node_id), stopped_without(status, node.node_id));
        let mut critical: BTreeMap<_, _> = status.nodes.iter().map(needs).collect();
        critical.retain(|_, shards| !shards.is_empty());
        let stopped = without_leader(status);
        Self {
            safe: stopped.is_empty() && critical.is_empty(),
            stopped,
            critical,
        }
    }
}

/// The ids of nodes as operators read them.
pub fn names(ids: &[u64]) -> Vec<String> {
    ids.iter().map(|id| node_name(*id)).collect()
}

/// The state of a node in a word.
pub fn state(node: &ClusterNode) -> &'static str {
    match node.state() {
        ClusterNodeState::ClusterNodeActive => "active",
        ClusterNodeState::ClusterNodeDraining => "draining",
        ClusterNodeState::ClusterNodeLeft => "left",
        ClusterNodeState::ClusterNodeEvicted => "evicted",
        ClusterNodeState::Unspecified => "unknown",
    }
}

/// The name of a shard in reports.
pub fn shard_name(shard: &ClusterShard) -> String {
    match shard.metadata {
        true => "metadata".to_owned(),
        false => shard.shard.to_string(),
    }
}

/// The names of the shards that have no leader.
pub fn without_leader(status: &ClusterStatusReply) -> Vec<String> {
    let stopped = status.shards.iter().filter(|shard| shard.leader.is_none());
    stopped.map(shard_name).collect()
}

/// Whether a node has neither left nor been evicted.
pub fn is_member(node: &ClusterNode) -> bool {
    matches!(
        node.state(),
        ClusterNodeState::ClusterNodeActive | ClusterNodeState::ClusterNodeDraining
    )
}

/// The highest feature level that every member's program knows.
pub fn level_known_to_all(status: &ClusterStatusReply) -> Option<u32> {
    let members = status.nodes.iter().filter(|node| is_member(node));
    members.map(|node| node.feature_level).min()
}

/// The shards that have a majority of live voters with that node, and none without it. A voter that needs a snapshot
/// does not take its place.
pub fn stopped_without(status: &ClusterStatusReply, lost: u64) -> Vec<String> {
    let is_alive = |id: u64| status.nodes.iter().any(|node| node.node_id == id && node.alive);
    let needs_it = |shard: &&ClusterShard| {
        let alive = || shard.voters.iter().filter(|voter| is_alive(**voter));
        let others = alive().filter(|voter| **voter != lost && !shard.behind.contains(voter));
        let half = shard.voters.len() / 2;
        alive().any(|voter| *voter == lost) && alive().count() > half && others.count() <= half
    };
    status.shards.iter().filter(needs_it).map(shard_name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_needed_by_the_shards_that_it_shares_with_one_that_is_dead_or_behind() {
        let node = |node_id| ClusterNode {
            node_id,
            alive: node_id != 4,
            ..ClusterNode::default()
        };
        let shard = |shard, voters: &[u64]| ClusterShard {
            shard,
            voters: voters.to_vec(),
            ..ClusterShard::default()
        };
        let status = ClusterStatusReply {
            nodes: (1..=5).map(node).collect(),
            shards: vec![
                shard(0, &[1, 2, 3]),
                shard(1, &[2, 3, 4]),
                shard(2, &[1, 2, 3, 4, 5]),
                shard(3, &[5]),
                ClusterShard {
                    behind: vec![2],
                    ..shard(4, &[1, 2, 5])
                },
            ],
            ..ClusterStatusReply::default()
        };
        let stopped = [1, 2, 3, 4, 5].map(|lost| stopped_without(&status, lost).join(","));
        assert_eq!(stopped, ["4", "1", "1", "", "3,4"]);
    }
}
