//! Health of a node and its cluster: one judgement, a plain function from facts, for `heronry status`,
//! `heronry cluster status`, probes, metrics and the log.
//!
//! A node is *degraded* while something does not work or is not as safe as it should be. It is *ready* while its
//! clients can log in, at least those of some shards: one shard without a leader must not take every node out of a load
//! balancer. A new cluster is not ready before it is replicated, so that load balancers send no devices to one disk.

mod facts;
mod machines;
mod metrics;
mod verdict;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use heronry_cluster::{
    NodeId, ShardId,
    map::{METADATA, shards_in_words},
};

pub use self::verdict::Problem;
pub use self::{
    facts::{
        CertificateFacts, ClusterFacts, EdgeFacts, Facts, Led, Life, MemberFacts, Membership, ShardFacts, StoreFacts,
    },
    metrics::{METRICS, tell},
    verdict::{Kind, Risk, Verdict, Warning},
};

/// Below this part of the file system, and of [`DISK_FREE_BYTES_MIN`], the disk counts as almost full.
const DISK_FREE_PART_MIN: f64 = 0.05;

/// What is always enough for a while.
const DISK_FREE_BYTES_MIN: u64 = 1 << 30;

/// A certificate that is good for less than that, in seconds, is to be renewed now.
const CERTIFICATE_LEFT_MIN: f64 = 3.0 * 86_400.0;

/// From this part of what is possible on, connections count as almost all.
const CONNECTIONS_PART_MAX: f64 = 0.95;

/// What these facts mean.
pub fn judge(facts: &Facts) -> Verdict {
    let mut verdict = Verdict::default();
    if facts.stopping {
        verdict.add(Kind::Stopping, true, "the broker is stopping");
    }
    match &facts.membership {
        Membership::Waits(sentence) => verdict.add(Kind::NoCluster, true, sentence),
        Membership::Leaves => verdict.add(Kind::Drained, true, "the node is being drained"),
        Membership::Member(cluster) => {
            members(cluster, &mut verdict);
            links(cluster, &mut verdict);
            shards(cluster, &mut verdict);
            verdict.warnings = machines::warnings(cluster);
            if verdict.is_ready() && !facts.open {
                let sentence = "the node is starting: it takes no connections yet";
                verdict.add(Kind::Starting, true, sentence);
            }
        }
    }
    if facts.restoring {
        let sentence = "a backup is being restored: nobody can log in until `heronry restore` has finished; if it broke off, say it again";
        verdict.add(Kind::Restoring, true, sentence);
    }
    for (keeps_clients_out, sentence) in &facts.backups {
        verdict.add(Kind::Backup, *keeps_clients_out, sentence);
    }
    store(facts, &mut verdict);
    overload(facts, &mut verdict);
    certificates(&facts.certificates, &mut verdict);
    if let Some(edge) = &facts.edge {
        connections(edge, &mut verdict);
    }
    verdict.problems.sort_by_key(|problem| !problem.keeps_clients_out);
    verdict
}

fn members(cluster: &ClusterFacts, verdict: &mut Verdict) {
    let mut own_cuts = cluster.cuts.iter().map(|cut| cut.ends).collect::<Vec<_>>();
    own_cuts.retain(|ends| ends.contains(&cluster.me));
    let is_cut_off = |node: &NodeId| own_cuts.iter().any(|ends| ends.contains(node));
    for (node, member) in &cluster.members {
        let counts = &mut verdict.members;
        // A node with both roles is one that holds shards.
        let alive = member.life == Life::Alive;
        let count = match (member.core, alive) {
            (true, true) => &mut counts.cores_alive,
            (true, false) => &mut counts.cores_dead,
            (false, true) => &mut counts.edges_alive,
            (false, false) => &mut counts.edges_dead,
        };
        *count += 1;
        let remedy = match member.life {
            // What is wrong with this node is said below.
            _ if !member.core || *node == cluster.me => continue,
            Life::Alive => continue,
            // It lives, and its link is named.
            _ if is_cut_off(node) => continue,
            Life::Unwell => "takes no part although it is connected: it is paused, or `heronry status` there says why",
            Life::Dead => "does not answer: start it again, or evict it if it never comes back",
        };
        let sentence = format!("core node {node} at {} {remedy}", member.address);
        verdict.add_about(Kind::CoreDead, &node.to_string(), false, sentence);
    }
    // Edges come and go with the load, and devices find another one: only the last is missed.
    let mut edges = cluster.members.values().filter(|member| member.edge).peekable();
    if edges.peek().is_some() && !edges.any(|edge| edge.life != Life::Dead) {
        let sentence = "no node with the role edge answers: no client can connect";
        verdict.add(Kind::NoEdge, false, sentence);
    }
    if cluster.is_new {
        let sentence = "the cluster is new, and its shards are not replicated yet";
        verdict.add_about(Kind::FewReplicas, "new", true, sentence);
    }
    if cluster.to_join > 0 {
        let sentence = match cluster.to_join {
            1 => "a node that is to found the cluster has not joined it yet".to_owned(),
            nodes => format!("{nodes} nodes that are to found the cluster have not joined it yet"),
        };
        verdict.add_about(Kind::FewReplicas, "nodes", false, sentence);
    }
    for (seed, sentence) in &cluster.foreign_seeds {
        let sentence = format!("{seed} in peer.seeds is of another cluster: {sentence}");
        verdict.add_about(Kind::ForeignSeed, seed, false, sentence);
    }
}

fn links(cluster: &ClusterFacts, verdict: &mut Verdict) {
    let name = |node: NodeId| match cluster.members.get(&node) {
        Some(member) => format!("node {node} at {}", member.address),
        None => format!("node {node}"),
    };
    for (node, ahead) in &cluster.wrong_clocks {
        let (whose, seconds, side) = (
            name(*node),
            ahead.abs(),
            if *ahead > 0.0 { "ahead of" } else { "behind" },
        );
        let cores = cluster.members.iter().filter(|(_, member)| member.core);
        let sentence = match cores.map(|(core, _)| core).eq([node]) {
            true => format!(
                "the clock of node {node} has stepped, and is {seconds:.0} s {side} its former time, which counts for \
                 up to 15 minutes: set the clock back, or restart the node if it is right now"
            ),
            false => format!(
                "the clock of {whose} is {seconds:.0} s {side} the cluster's: it makes no new link until it is set"
            ),
        };
        verdict.add_about(Kind::Clock, &node.to_string(), false, sentence);
    }
    if let Some(refusal) = &cluster.clock_refusal {
        verdict.add(Kind::Clock, false, format!("a link is refused: {refusal}"));
    }
    for cut in &cluster.cuts {
        let [one, other] = cut.ends;
        let traffic = match cut.relay {
            Some(relay) => format!("node {relay} relays its traffic"),
            None => "no node relays its traffic yet".to_owned(),
        };
        let (from, to) = (name(one), name(other));
        let sentence = format!("the link between {from} and {to} is cut: {traffic}");
        verdict.add_about(Kind::LinkCut, &format!("{one} {other}"), false, sentence);
    }
}

fn shards(cluster: &ClusterFacts, verdict: &mut Verdict) {
    let life = |node: &NodeId| cluster.members.get(node).map(|member| member.life);
    let is_alive = |node: &NodeId| life(node) == Some(Life::Alive);
    let mut by_kind: BTreeMap<Kind, BTreeSet<ShardId>> = BTreeMap::new();
    let mut behind: BTreeMap<NodeId, BTreeSet<ShardId>> = BTreeMap::new();
    let mut serves = false;
    for (number, shard) in &cluster.shards {
        let all = shard.voters.len();
        let live = shard.voters.iter().filter(|node| is_alive(node)).count();
        let stops = match shard.leadership {
            Led::Failed => Some(Kind::ReplicaFailed),
            _ if live * 2 <= all => Some(Kind::NoMajority),
            Led::By(leader) if is_alive(&leader) => None,
            Led::Unknown => None,
            Led::CatchingUp => Some(Kind::CatchingUp),
            Led::By(_) | Led::ByNobody => Some(Kind::NoLeader),
        };
        let mut whole = live;
        for node in shard.behind.iter().filter(|node| is_alive(node)) {
            behind.entry(*node).or_default().insert(*number);
            whole -= 1;
        }
        let reduced = match (whole < all, (whole.saturating_sub(1)) * 2 <= all) {
            (true, true) => Some(Kind::NextLoss),
            _ if all < shard.voters_due => Some(Kind::FewReplicas),
            _ => None,
        };
        let count = match (stops, whole < all || reduced.is_some()) {
            (Some(_), _) => &mut verdict.shards.stopped,
            (None, true) => &mut verdict.shards.reduced,
            (None, false) => &mut verdict.shards.safe,
        };
        *count += 1;
        serves |= stops.is_none() && *number != METADATA;
        if let Some(kind) = stops.or(reduced) {
            by_kind.entry(kind).or_default().insert(*number);
        }
    }
    for (node, concerned) in behind {
        let (address, shards) = (&cluster.members[&node].address, in_words(&concerned, &cluster.shards));
        let sentence = format!("node {node} at {address} is far behind in {shards}: it counts once it has a snapshot");
        verdict.add_about(Kind::FewReplicas, &node.to_string(), false, sentence);
    }
    for (kind, concerned) in by_kind {
        let (who, one) = (in_words(&concerned, &cluster.shards), concerned.len() == 1);
        let (has, them) = if one { ("has", "its") } else { ("have", "their") };
        let (waits, works, is) = if one {
            ("waits", "works", "is")
        } else {
            ("wait", "work", "are")
        };
        let sentence = match kind {
            Kind::NoMajority => {
                format!(
                    "{who} {has} no majority of {them} replicas: nothing is accepted there until enough nodes are back"
                )
            }
            Kind::NoLeader => format!("{who} {has} no leader"),
            Kind::CatchingUp => format!("{who} {waits} for {them} edges before serving"),
            Kind::ReplicaFailed => format!("{who} {has} stopped: {them} storage has failed"),
            Kind::NextLoss => format!("{who} {works}, and would stop if one more node were lost"),
            _ => format!(
                "{who} {is} not on as many nodes yet as there should be: `heronry cluster status` says what is to do"
            ),
        };
        let stops = !matches!(kind, Kind::NextLoss | Kind::FewReplicas);
        let is_shards = concerned.iter().any(|shard| *shard != METADATA);
        verdict.add(kind, stops && is_shards && !serves, sentence);
    }
}

/// `shards 1, 2 and the metadata group`, or that it is all of them.
fn in_words(concerned: &BTreeSet<ShardId>, all: &BTreeMap<ShardId, ShardFacts>) -> String {
    let data = |shard: &&ShardId| **shard != METADATA;
    let (some, of) = (concerned.iter().filter(data).count(), all.keys().filter(data).count());
    if some < 2 || some < of {
        return shards_in_words(concerned);
    }
    let metadata = if concerned.contains(&METADATA) {
        " and the metadata group"
    } else {
        ""
    };
    format!("all {of} shards{metadata}")
}

fn store(facts: &Facts, verdict: &mut Verdict) {
    let StoreFacts {
        data,
        stalled,
        full,
        damage,
        free_bytes,
        size_bytes,
    } = &facts.store;
    let data = data.display();
    // Clients of an edge are served by the cores that there are; those of a mere core are edges, and it can do nothing
    // for them.
    let out = facts.edge.is_none();
    if let Some(damage) = damage {
        let sentence = format!(
            "the store in {data} is damaged ({damage}): it is rebuilt once other replicas of all its shards answer; \
             without those, start with an empty data directory, and then restore a backup"
        );
        verdict.add(Kind::StoreDamaged, false, sentence);
    }
    if let Some(stalled) = stalled {
        let sentence = format!("the disk has not finished a write for {} s", stalled.as_secs());
        verdict.add(Kind::DiskStalled, out, sentence);
    }
    if *full {
        let sentence = format!(
            "the disk of {data} has less room than limits.storage.disk_reserve_bytes: this node accepts nothing that writes until it has more"
        );
        verdict.add(Kind::DiskFull, out, sentence);
    } else if *size_bytes > 0
        && *free_bytes < DISK_FREE_BYTES_MIN
        && (*free_bytes as f64) < *size_bytes as f64 * DISK_FREE_PART_MIN
    {
        let mebibytes = free_bytes >> 20;
        let sentence = format!("the disk of {data} is almost full: {mebibytes} MiB are left");
        verdict.add(Kind::DiskAlmostFull, false, sentence);
    }
}

fn overload(facts: &Facts, verdict: &mut Verdict) {
    if !facts.shedding.is_empty() {
        let shards = shards_in_words(&facts.shedding);
        let sentence = format!(
            "load is being shed in {shards}: commits take longer than limits.shard.commit_delay_target, \
             so some messages are refused or held back"
        );
        verdict.add_about(Kind::Overload, "shards", false, sentence);
    }
    if facts.edge.is_some_and(|edge| edge.is_busy) {
        let sentence = "load is being shed at the edge: it is further behind than \
                        limits.before_auth.scheduling_delay_max, so new connections are refused";
        verdict.add_about(Kind::Overload, "edge", false, sentence);
    }
}

fn certificates(certificates: &[CertificateFacts], verdict: &mut Verdict) {
    for certificate in certificates {
        let CertificateFacts {
            name,
            seen_by,
            left_seconds,
            faults,
        } = certificate;
        if *left_seconds < 0.0 {
            let sentence = format!("{name} has expired: {seen_by} refuse it");
            verdict.add_about(Kind::Certificate, name, false, sentence);
        } else if *left_seconds < CERTIFICATE_LEFT_MIN {
            let sentence = format!("{name} expires in {:.0} hours", left_seconds / 3600.0);
            verdict.add_about(Kind::Certificate, name, false, sentence);
        }
        for fault in faults {
            verdict.add_about(Kind::Certificate, fault, false, fault);
        }
    }
}

fn connections(edge: &EdgeFacts, verdict: &mut Verdict) {
    let EdgeFacts {
        has_listeners,
        connections,
        connections_max,
        is_busy: _,
    } = *edge;
    if !has_listeners {
        let sentence = "there is no listener for clients: edge.c2s and edge.c2s_tls are empty";
        verdict.add(Kind::NoListener, true, sentence);
    }
    if connections as f64 >= connections_max as f64 * CONNECTIONS_PART_MAX {
        let sentence = format!("{connections} of {connections_max} possible connections are taken");
        verdict.add(Kind::Connections, connections >= connections_max, sentence);
    }
}
