//! Descriptions of the gateways' metrics.

use heronry_gateway::metrics::{CALLBACKS, CONNECTIONS, JOBS, LIMITED, Protocol, REQUESTS, SESSIONS};
use heronry_storage::Metric;

/// The metrics of the gateways.
pub const METRICS: &[Metric] = &[
    Metric::counter(REQUESTS, "Requests that gateways have answered")
        .with(&[
            ("protocol", "`http`, `coap`, `omi`, `onem2m`, `amqp`, `other`"),
            ("result", "`ok`, `denied`, `invalid`, `unavailable`"),
        ])
        .each(&[Protocol::NAMES, &["ok", "denied", "invalid", "unavailable"]]),
    Metric::counter(CALLBACKS, "Attempts to deliver webhooks and other callbacks")
        .with(&[("result", "`delivered`, `retried`, `dropped`")])
        .each(&[&["delivered", "retried", "dropped"]]),
    Metric::counter(LIMITED, "Times that a bound of `[limits.gateway]` was reached")
        .with(&[("limit", "`connections`, `sessions`, `body`, `queue`")])
        .each(&[&["connections", "sessions", "body", "queue"]]),
    Metric::gauge(CONNECTIONS, "TCP connections of gateways' clients"),
    Metric::gauge(SESSIONS, "Accounts for which the gateways hold a session"),
    Metric::gauge(JOBS, "Standing subscriptions and other jobs that this process runs"),
];

/// Shows the gauges on a node without gateways, too.
pub fn begin_metrics() {
    for name in [CONNECTIONS, SESSIONS, JOBS] {
        metrics::gauge!(name).set(0);
    }
}
