//! `heronry cluster check`: whether every shard would keep its quorum if one more node were lost.

use heronry_proto::admin::{ClusterShard, ClusterStatusReply};
use serde_json::{Map, json};

use super::{
    Failure, client,
    cluster::{self, name, shard_name},
    failure, say,
};
use crate::config::Config;

/// Fails with [`failure::DEGRADED`] when a shard has stopped, or the loss of some node would stop one.
pub(super) fn check(json: bool, config: &Config) -> Result<(), Failure> {
    let status = cluster::of_member(client::ask(config, cluster::ask)?)?;
    let stopped = cluster::without_leader(&status);
    let critical = status
        .nodes
        .iter()
        .map(|node| (node, stopped_without(&status, node.node_id)));
    let critical: Vec<_> = critical.filter(|(_, shards)| !shards.is_empty()).collect();
    let is_safe = stopped.is_empty() && critical.is_empty();
    if json {
        let critical: Map<_, _> = critical
            .iter()
            .map(|(node, shards)| (name(node.node_id), json!(shards)))
            .collect();
        say(json!({ "safe": is_safe, "stopped": stopped, "critical": critical }));
    } else if is_safe {
        say("any one node may be lost: every shard keeps its quorum");
    } else {
        if !stopped.is_empty() {
            say(format_args!("shards without a leader: {}", stopped.join(", ")));
        }
        for (node, shards) in critical {
            say(format_args!(
                "without node {} ({}) these shards stop: {}",
                name(node.node_id),
                node.address,
                shards.join(", ")
            ));
        }
    }
    match is_safe {
        true => Ok(()),
        false => Err(Failure::new(
            failure::DEGRADED,
            "the cluster cannot spare a node: bring dead cores back, or add some",
        )),
    }
}

/// The shards that have a majority of live voters with that node, and none without it.
pub(super) fn stopped_without(status: &ClusterStatusReply, lost: u64) -> Vec<String> {
    let is_alive = |id: u64| status.nodes.iter().any(|node| node.node_id == id && node.alive);
    let needs_it = |shard: &&ClusterShard| {
        let alive = shard.voters.iter().filter(|voter| is_alive(**voter)).count();
        is_alive(lost) && shard.voters.contains(&lost) && alive == shard.voters.len() / 2 + 1
    };
    status.shards.iter().filter(needs_it).map(shard_name).collect()
}

#[cfg(test)]
mod tests {
    use heronry_proto::admin::ClusterNode;

    use super::*;

    #[test]
    fn a_node_is_needed_by_the_shards_that_it_shares_with_a_dead_one() {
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
            ],
            ..ClusterStatusReply::default()
        };
        let stopped = [1, 2, 3, 4, 5].map(|lost| stopped_without(&status, lost).join(","));
        assert_eq!(stopped, ["", "1", "1", "", "3"]);
    }
}
