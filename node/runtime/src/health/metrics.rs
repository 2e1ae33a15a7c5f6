//! Health metrics. What operators see of health: the judgement as metrics.

use heronry_storage::Metric;
use metrics::gauge;

use super::{Kind, Risk, Verdict};

/// The metrics of health.
pub const METRICS: &[Metric] = &[
    Metric::gauge(
        "heronry_health_degraded",
        "1 while `heronry status` says `degraded`, else 0",
    ),
    Metric::gauge("heronry_health_ready", "1 while `/readyz` says `ready`, else 0"),
    Metric::gauge(
        "heronry_health_problems",
        "What `heronry status` says is wrong, by kind",
    )
    .with(&[(
        "kind",
        "`no_majority`, `no_leader`, `core_dead`, `link_cut` (one for each link), `store_damaged`, \
         `next_loss` (works, and would stop if one more node were lost), `few_replicas`, `disk_full`, \
         and others: one for each sentence that there can be",
    )]),
    Metric::gauge(
        "heronry_health_critical_machines",
        "Machines of which `heronry status` warns, by what their death would cost",
    )
    .with(&[(
        "risk",
        "`majority` (of a shard or the metadata group), `second_copy` (an edge and a core there name different zones)",
    )]),
    Metric::gauge(
        "heronry_health_members",
        "Members of the cluster, as this node sees them",
    )
    .with(&[
        ("role", "`core` (also with the role edge), `edge`"),
        ("state", "`alive`, `dead` (does not answer, or its disk does not work)"),
    ]),
    Metric::gauge(
        "heronry_health_shards",
        "Shards of the cluster and its metadata group, as this node sees them",
    )
    .with(&[(
        "state",
        "`safe`, `reduced` (works with fewer replicas than it should have), `stopped`",
    )]),
];

/// Every kind of problem there is, with the name that metrics give it.
const KINDS: [(Kind, &str); 25] = [
    (Kind::Stopping, "stopping"),
    (Kind::Starting, "starting"),
    (Kind::NoCluster, "no_cluster"),
    (Kind::Drained, "drained"),
    (Kind::Restoring, "restoring"),
    (Kind::NoListener, "no_listener"),
    (Kind::NoMajority, "no_majority"),
    (Kind::NoLeader, "no_leader"),
    (Kind::CatchingUp, "catching_up"),
    (Kind::ReplicaFailed, "replica_failed"),
    (Kind::CoreDead, "core_dead"),
    (Kind::LinkCut, "link_cut"),
    (Kind::NextLoss, "next_loss"),
    (Kind::NoEdge, "no_edge"),
    (Kind::FewReplicas, "few_replicas"),
    (Kind::ForeignSeed, "foreign_seed"),
    (Kind::StoreDamaged, "store_damaged"),
    (Kind::DiskStalled, "disk_stalled"),
    (Kind::DiskFull, "disk_full"),
    (Kind::DiskAlmostFull, "disk_almost_full"),
    (Kind::Certificate, "certificate"),
    (Kind::Connections, "connections"),
    (Kind::Overload, "overload"),
    (Kind::Clock, "clock"),
    (Kind::Backup, "backup"),
];

/// This is the judgement now.
pub fn tell(verdict: &Verdict) {
    let one_if = |is: bool| if is { 1.0 } else { 0.0 };
    gauge!("heronry_health_degraded").set(one_if(verdict.is_degraded()));
    gauge!("heronry_health_ready").set(one_if(verdict.is_ready()));
    for (kind, name) in KINDS {
        let problems = verdict.problems.iter().filter(|problem| problem.kind == kind);
        gauge!("heronry_health_problems", "kind" => name).set(problems.count() as f64);
    }
    for (risk, name) in [(Risk::Majority, "majority"), (Risk::SecondCopy, "second_copy")] {
        let machines = verdict.warnings.iter().filter(|warning| warning.risk == risk);
        gauge!("heronry_health_critical_machines", "risk" => name).set(machines.count() as f64);
    }
    let members = verdict.members;
    for (role, state, count) in [
        ("core", "alive", members.cores_alive),
        ("core", "dead", members.cores_dead),
        ("edge", "alive", members.edges_alive),
        ("edge", "dead", members.edges_dead),
    ] {
        gauge!("heronry_health_members", "role" => role, "state" => state).set(count as f64);
    }
    let shards = verdict.shards;
    for (state, count) in [
        ("safe", shards.safe),
        ("reduced", shards.reduced),
        ("stopped", shards.stopped),
    ] {
        gauge!("heronry_health_shards", "state" => state).set(count as f64);
    }
}
