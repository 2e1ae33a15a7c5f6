//! Warnings about machines whose death would cost too much. They change neither health nor readiness: the cluster works
//! as well as its machines allow.

use std::collections::{BTreeMap, BTreeSet};

use heronry_cluster::NodeId;

use super::{ClusterFacts, Risk, Warning, in_words};

/// The warnings, by machine. A lone node gets none, and neither does a node that names no machine.
pub(super) fn warnings(cluster: &ClusterFacts) -> Vec<Warning> {
    let mut machines: BTreeMap<&str, BTreeSet<NodeId>> = BTreeMap::new();
    for (node, member) in &cluster.members {
        if cluster.members.len() > 1 && !member.machine.is_empty() {
            machines.entry(&member.machine).or_default().insert(*node);
        }
    }
    let mut stopped: BTreeMap<&str, BTreeSet<_>> = BTreeMap::new();
    for (number, shard) in &cluster.shards {
        let voters = shard.voters.iter().filter_map(|node| cluster.members.get(node));
        for name in voters.map(|member| member.machine.as_str()) {
            let lost = machines
                .get(name)
                .map_or(0, |nodes| shard.voters.intersection(nodes).count());
            if lost * 2 >= shard.voters.len() {
                stopped.entry(name).or_default().insert(*number);
            }
        }
    }
    let majorities = stopped.iter().map(|(name, shards)| Warning {
        risk: Risk::Majority,
        sentence: format!(
            "the death of machine {name} would cost the majority of {}, and acknowledged messages if its disks are lost too: \
             run cores on more machines, or correct peer.machine",
            in_words(shards, &cluster.shards)
        ),
    });
    let copies = machines.iter().filter(|(_, nodes)| spans_zones(cluster, nodes));
    let copies = copies.map(|(name, _)| Warning {
        risk: Risk::SecondCopy,
        sentence: format!(
            "the death of machine {name} could cost acknowledged messages, because its nodes name different zones and \
             so may hold both copies of a session: give them the same peer.zone, or correct peer.machine"
        ),
    });
    majorities.chain(copies).collect()
}

/// Whether an edge and a core among these nodes name different zones, so that they hold the only two copies of a session.
fn spans_zones(cluster: &ClusterFacts, nodes: &BTreeSet<NodeId>) -> bool {
    let members = || nodes.iter().filter_map(|node| cluster.members.get(node));
    let mut cores = members().filter(|member| member.core);
    cores.any(|core| members().any(|other| other.edge && other.zone != core.zone))
}
