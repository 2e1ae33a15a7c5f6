//! Health metrics. What operators see of health: the judgement as metrics.

use heronry_storage::Metric;
use metrics::gauge;

use super::{Kind, Verdict};

/// The metrics of health.
pub(crate) const METRICS: &[Metric] = &[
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

/// This is the judgement now.
pub(crate) fn tell(verdict: &Verdict) {
    let one_if = |is: bool| if is { 1.0 } else { 0.0 };
    gauge!("heronry_health_degraded").set(one_if(verdict.is_degraded()));
    gauge!("heronry_health_ready").set(one_if(verdict.is_ready()));
    for kind in Kind::ALL {
        let problems = verdict.problems.iter().filter(|problem| problem.kind == kind);
        gauge!("heronry_health_problems", "kind" => kind.name()).set(problems.count() as f64);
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

impl Kind {
    /// Every kind there is.
    const ALL: [Self; 23] = [
        Self::Stopping,
        Self::Starting,
        Self::NoCluster,
        Self::Drained,
        Self::Restoring,
        Self::NoListener,
        Self::NoMajority,
        Self::NoLeader,
        Self::CatchingUp,
        Self::ReplicaFailed,
        Self::CoreDead,
        Self::LinkCut,
        Self::NextLoss,
        Self::NoEdge,
        Self::FewReplicas,
        Self::ForeignSeed,
        Self::StoreDamaged,
        Self::DiskStalled,
        Self::DiskFull,
        Self::DiskAlmostFull,
        Self::Certificate,
        Self::Connections,
        Self::Overload,
    ];

    /// As metrics call it.
    const fn name(self) -> &'static str {
        match self {
            Self::Stopping => "stopping",
            Self::Starting => "starting",
            Self::NoCluster => "no_cluster",
            Self::Drained => "drained",
            Self::Restoring => "restoring",
            Self::NoListener => "no_listener",
            Self::NoMajority => "no_majority",
            Self::NoLeader => "no_leader",
            Self::CatchingUp => "catching_up",
            Self::ReplicaFailed => "replica_failed",
            Self::CoreDead => "core_dead",
            Self::LinkCut => "link_cut",
            Self::NextLoss => "next_loss",
            Self::NoEdge => "no_edge",
            Self::FewReplicas => "few_replicas",
            Self::ForeignSeed => "foreign_seed",
            Self::StoreDamaged => "store_damaged",
            Self::DiskStalled => "disk_stalled",
            Self::DiskFull => "disk_full",
            Self::DiskAlmostFull => "disk_almost_full",
            Self::Certificate => "certificate",
            Self::Connections => "connections",
            Self::Overload => "overload",
        }
    }
}
