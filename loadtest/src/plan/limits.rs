//! Limits: what more nodes do not cure, and the size of the fleet at which each is reached.

use serde::Serialize;

use super::demand::Model;

/// The default of `limits.group.shards`, and the most that it and a split accept.
const SHARDS: (f64, f64) = (16.0, 1024.0);
/// The most members that the cluster map holds.
const MEMBERS_MAX: f64 = 4096.0;
/// The default of `limits.pubsub.nodes_per_shard_max`.
const TOPICS_PER_SHARD_MAX: f64 = 1e6;
/// Each node sends its usage to the leader of the first shard and gets the totals, twice a second.
const USAGE_MESSAGES_PER_SECOND: f64 = 4.0;

/// One bound of a cluster.
#[derive(Debug, Serialize)]
pub(super) struct Limit {
    pub(super) what: &'static str,
    /// The devices at which it is reached, if they behave as these and nodes are added in proportion.
    pub(super) devices: f64,
}

/// The shards that a fleet needs, and what for. The number is one that splits of the default number lead to.
pub(super) fn shards(model: &Model<'_>, cores: u64) -> (u64, &'static str) {
    let needs = shard_needs(model, cores as f64).into_iter();
    let (reason, need) = needs.fold(("a small cluster", SHARDS.0), |most, (reason, _, need)| {
        match need > most.1 {
            true => (reason, need),
            false => most,
        }
    });
    ((need.min(SHARDS.1).ceil() as u64).next_power_of_two(), reason)
}

/// All limits, the one that is reached first at the front. `cores` and `edges` are the nodes that the load fills,
/// which may be a part of one: spare nodes do not grow with the fleet.
pub(super) fn limits(model: &Model<'_>, cores: f64, edges: f64) -> Vec<Limit> {
    let (nodes, thread_us) = (cores + edges, 1e6 * model.utilization());
    let link_us = model.measured.idle.as_ref().map_or(0.0, |idle| idle.link_us);
    let usage_us = USAGE_MESSAGES_PER_SECOND * model.measured.operations.message.core_us;
    let of_shards = shard_needs(model, cores).map(|(_, what, need)| (what, need / SHARDS.1));
    let of_nodes = [
        ("the cluster has 4096 nodes, the most", nodes / MEMBERS_MAX),
        (
            "the pings of a core's idle links fill a processor",
            nodes * link_us / thread_us,
        ),
        (
            "the usage reports of all nodes fill the first shard",
            nodes * usage_us / thread_us,
        ),
    ];
    let used = of_shards.into_iter().chain(of_nodes).filter(|&(_, used)| used > 0.0);
    let mut limits: Vec<_> = used
        .map(|(what, used)| Limit {
            what,
            devices: model.devices() / used,
        })
        .collect();
    limits.sort_by(|a, b| a.devices.total_cmp(&b.devices));
    limits
}

/// What needs shards, what happens when there can be no more of them, and how many it needs.
fn shard_needs(model: &Model<'_>, cores: f64) -> [(&'static str, &'static str, f64); 2] {
    let topics = if model.keeps_items() { model.devices() } else { 0.0 };
    [
        // A shard is evaluated by one thread at a time, so every processor of the cores needs one.
        (
            "processors",
            "the cores have more processors than 1024 shards can use",
            cores * f64::from(model.options.node_cpus),
        ),
        (
            "topics",
            "1024 shards near limits.pubsub.nodes_per_shard_max",
            topics / (TOPICS_PER_SHARD_MAX * model.utilization()),
        ),
    ]
}
