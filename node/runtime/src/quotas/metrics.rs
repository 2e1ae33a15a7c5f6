//! Domain metrics: each node's part of the usage, so that a sum over nodes is the cluster's.

use heronry_broker::quotas::{Figure, Figures};
use heronry_storage::Metric;
use metrics::gauge;

use super::{Ledger, lock};

/// Domains that have metrics: the first that the node has seen.
const DOMAINS_MAX: usize = 256;

const DOMAIN: (&str, &str) = ("domain", "the first 256 that the node has seen");

/// The metrics of domains.
pub const METRICS: &[Metric] = &[
    Metric::gauge(
        "heronry_domain_connections",
        "Connections of a domain whose sessions this node leads",
    )
    .with(&[DOMAIN]),
    Metric::gauge(
        "heronry_domain_topics",
        "Topics of a domain in the shards that this node leads",
    )
    .with(&[DOMAIN]),
    Metric::gauge(
        "heronry_domain_stored_bytes",
        "Bytes that a domain stores in the shards that this node leads",
    )
    .with(&[DOMAIN]),
    Metric::gauge(
        "heronry_domain_messages_per_second",
        "Messages that the clients of a domain send to this edge in a second, over the last two",
    )
    .with(&[DOMAIN]),
];

impl Ledger {
    /// Brings the metrics up to date.
    pub fn measure(&self) {
        let mut exported = lock(&self.exported);
        for (domain, tenant) in &*lock(&self.tenants) {
            if !exported.contains(domain) {
                if exported.len() == DOMAINS_MAX || tenant.totals.all_here() == Figures::default() {
                    continue;
                }
                exported.push(domain.clone());
            }
            let (here, labels) = (|figure| tenant.totals.here(figure), [("domain", domain.to_string())]);
            gauge!("heronry_domain_connections", &labels).set(here(Figure::Connections) as f64);
            gauge!("heronry_domain_topics", &labels).set(here(Figure::Topics) as f64);
            gauge!("heronry_domain_stored_bytes", &labels).set(here(Figure::StoredBytes) as f64);
            gauge!("heronry_domain_messages_per_second", &labels).set(here(Figure::MessagesPerSecond) as f64);
        }
    }
}
