//! `heronry cluster check`: whether every shard would keep its quorum if one more node were lost.

use heronry_node_admin::reports::{cluster::QuorumCheck, node_name};
use heronry_node_config::Config;
use serde_json::json;

use super::{Failure, client, cluster, failure, say};

/// Fails with [`failure::DEGRADED`] when a shard has stopped, or the loss of some node would stop one.
pub(super) fn check(json: bool, config: &Config) -> Result<(), Failure> {
    let status = cluster::of_member(client::ask(config, cluster::ask)?)?;
    let check = QuorumCheck::from(&status);
    if json {
        say(json!(check));
    } else if check.safe {
        say("any one node may be lost: every shard keeps its quorum");
    } else {
        if !check.stopped.is_empty() {
            say(format_args!("shards without a leader: {}", check.stopped.join(", ")));
        }
        for node in &status.nodes {
            let (name, address) = (node_name(node.node_id), &node.address);
            if let Some(shards) = check.critical.get(&name) {
                let shards = shards.join(", ");
                say(format_args!(
                    "without node {name} ({address}) these shards stop: {shards}"
                ));
            }
        }
    }
    match check.safe {
        true => Ok(()),
        false => Err(Failure::new(
            failure::DEGRADED,
            "the cluster cannot spare a node: bring dead cores back, or add some",
        )),
    }
}
