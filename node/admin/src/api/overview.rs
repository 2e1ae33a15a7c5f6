//! The route for the overview.

use std::{collections::BTreeMap, time::UNIX_EPOCH};

use heronry_broker::quotas::Figure;
use heronry_node_control::Probed;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Json, NodeName, Operation, Problem, Query, Time};
use crate::{Role::Reader, overview, service::AdminService};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new(
            "GET /overview",
            "show_overview",
            Reader,
            show,
            "Show health and figures",
        )
        .details(
            "The figures are sums over all nodes. Rates are taken since the previous request to this node; the \
                 first one measures for a quarter of a second. All requests within a second get the same figures.",
        )
        .checks_domain(),
    ]
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Scope {
    /// Only the figures of this domain. Without it: those of all domains that the caller sees.
    domain: String,
}

/// The cluster or one domain at a glance.
#[derive(Serialize, JsonSchema)]
struct Overview {
    /// When the figures were taken.
    at: Time,
    /// The time over which rates and latencies are taken.
    period_seconds: f64,
    /// The state of the cluster as this node judges it.
    health: OverviewHealth,
    /// That state in a sentence.
    summary: String,
    /// What is wrong, a sentence each. Empty for a caller of one domain.
    problems: Vec<String>,
    /// The members of the cluster.
    nodes: usize,
    /// Members that have not answered, and whose part of the figures is missing.
    silent_nodes: Vec<NodeName>,
    /// Connections of clients that have logged in, by protocol: `mqtt`, `xmpp`, and `gateway` for all others.
    connections: BTreeMap<String, u64>,
    /// Sessions that wait for their client to come back.
    absent_sessions: u64,
    /// Subscriptions of MQTT sessions.
    subscriptions: u64,
    /// Topics that store something, and other pubsub nodes.
    topics: u64,
    /// Retained values.
    retained_values: u64,
    /// Bytes of items, retained values, queues, stored messages, archives and uploads.
    stored_bytes: u64,
    /// Messages in all protocols.
    messages_per_second: Traffic,
    /// Bytes without TLS.
    bytes_per_second: Traffic,
    /// Messages for which an MQTT client's queue, socket or packet size had no room.
    dropped_per_second: f64,
    /// Latencies of the whole cluster.
    latency: Latencies,
    /// Each reason for which something was refused since a node started; null in the overview of one domain.
    refusals: Option<Vec<RefusalRate>>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum OverviewHealth {
    /// All is well.
    Healthy,
    /// Clients are served, and something needs attention.
    Degraded,
    /// Clients cannot log in at this node.
    Unavailable,
}

/// A rate in both directions.
#[derive(Serialize, JsonSchema)]
struct Traffic {
    /// From clients.
    received: f64,
    /// To clients.
    sent: f64,
}

/// Each is null if no such thing was done in the period.
#[derive(Serialize, JsonSchema)]
struct Latencies {
    /// Until a write is durable. An acknowledgement of QoS 1 and 2 waits for that.
    commit: Option<Latency>,
    /// From a publish until its XMPP subscribers in one shard have been given it.
    notification: Option<Latency>,
    /// From the begin of a connection until it has a session.
    login: Option<Latency>,
}

/// Estimates from the buckets of a histogram.
#[derive(Serialize, JsonSchema)]
struct Latency {
    /// The median.
    p50_seconds: f64,
    /// The time that 99 of 100 have kept.
    p99_seconds: f64,
}

/// The refusals for one reason.
#[derive(Serialize, JsonSchema)]
struct RefusalRate {
    /// What is refused: a `connection`, a `login`, an `mqtt_connect`, a `message`, or the `delivery` of one that was
    /// acknowledged. A wrong MQTT password counts as a `login` and as an `mqtt_connect`.
    what: String,
    /// As in the metrics, such as `rule-publish` or `not-authorized`.
    reason: String,
    /// Their rate.
    per_second: f64,
}

async fn show(admin: AdminService, Query(scope): Query<Scope>) -> Result<Json<Overview>, Problem> {
    let figures = admin.overview(&scope.domain).await?;
    let sees_cluster = admin.caller().domain.is_none();
    let Probed { ready, problems, .. } = admin.broker().probed();
    let (health, summary) = match (ready, problems.len()) {
        (false, _) => (
            OverviewHealth::Unavailable,
            "Clients cannot log in at this node.".into(),
        ),
        (true, 0) => (OverviewHealth::Healthy, "Everything works.".into()),
        (true, 1) => (OverviewHealth::Degraded, "One thing needs attention.".into()),
        (true, count) => (OverviewHealth::Degraded, format!("{count} things need attention.")),
    };
    let mut connections = BTreeMap::from(["mqtt", "xmpp", "gateway"].map(|protocol| (protocol.to_owned(), 0)));
    connections.extend(figures.connections.clone());
    let traffic = |received, sent| Traffic {
        received: figures.rate(received),
        sent: figures.rate(sent),
    };
    let latency = |name| {
        Some(Latency {
            p50_seconds: figures.latency(name, 0.5)?,
            p99_seconds: figures.latency(name, 0.99)?,
        })
    };
    let at = figures.at.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(Json(Overview {
        at: Time(u64::try_from(at.as_micros()).unwrap_or_default()),
        period_seconds: figures.period.as_secs_f64(),
        health,
        summary,
        problems: if sees_cluster { problems } else { Vec::new() },
        nodes: figures.nodes,
        silent_nodes: figures.silent_nodes.iter().copied().map(NodeName::from).collect(),
        connections,
        absent_sessions: figures.amount(Figure::AbsentSessions),
        subscriptions: figures.amount(Figure::Subscriptions),
        topics: figures.amount(Figure::Topics),
        retained_values: figures.amount(Figure::RetainedValues),
        stored_bytes: figures.amount(Figure::StoredBytes),
        messages_per_second: traffic(Figure::MessagesReceived, Figure::MessagesSent),
        bytes_per_second: traffic(Figure::BytesReceived, Figure::BytesSent),
        dropped_per_second: figures.rate(Figure::MessagesDropped),
        latency: Latencies {
            commit: latency("commit"),
            notification: latency("notification"),
            login: latency("login"),
        },
        refusals: (sees_cluster && scope.domain.is_empty()).then(|| refusals(&figures)),
    }))
}

fn refusals(figures: &overview::Overview) -> Vec<RefusalRate> {
    let rates = figures.refusals.iter().filter_map(|(name, count)| {
        let (what, reason) = name.split_once(' ')?;
        Some(RefusalRate {
            what: what.to_owned(),
            reason: reason.to_owned(),
            per_second: figures.per_second(*count),
        })
    });
    rates.collect()
}
