//! Figures for the overview: this node's, from its ledger and its metrics, and those of all other nodes.

use std::time::Duration;

use futures::future;
use heronry_broker::levels;
use heronry_cluster::blocking;
use heronry_node_control::{BrokerError, NodeFigures};
use heronry_node_runtime::wire::administer::{Answer, Ask};
use heronry_node_telemetry::metrics;
use heronry_proto::administer::Figures;

use super::accounts::Accounts;

/// How long another node may take. An overview is wanted once a second.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(700);

/// The counters whose first label is the reason of a refusal, each with a word for what is refused.
const REFUSALS: [(&str, &str); 5] = [
    ("heronry_edge_connections_refused_total", "connection"),
    ("heronry_edge_authentications_total", "login"),
    ("heronry_mqtt_connects_total", "mqtt_connect"),
    ("heronry_shard_stanzas_refused_total", "message"),
    ("heronry_messages_lost_total", "delivery"),
];

/// The buckets of histograms, each with a word for what takes the time.
const LATENCIES: [(&str, &str); 3] = [
    ("heronry_shard_commit_seconds_bucket", "commit"),
    ("heronry_fanout_lag_seconds_bucket", "notification"),
    ("heronry_edge_login_seconds_bucket", "login"),
];

impl Accounts {
    /// The figures of each member for a domain, or for all if that is empty.
    pub(super) async fn all_figures(&self, domain: String) -> Result<NodeFigures, BrokerError> {
        let (member, own) = (self.member()?, self.router.own().node.0);
        let map = member.map().borrow().clone();
        let others = map.iter().flat_map(|map| map.members()).map(|(node, _)| node);
        let others: Vec<_> = others.filter(|node| node.0 != own).collect();
        let (member, ask) = (&member, &Ask::Figures(domain.clone()).encode());
        let are_asked = self.router.feature_level() >= levels::BROWSING;
        let asked = others.into_iter().map(|node| async move {
            if !are_asked {
                return (node.0, None);
            }
            let answer = member.ask(node, ask.clone(), ANSWER_TIMEOUT).await;
            match answer.ok().map(Answer::decode) {
                Some(Ok(Answer::Figures(figures))) => (node.0, Some(figures)),
                _ => (node.0, None),
            }
        });
        let (others, figures) = future::join(future::join_all(asked), self.own_figures(&domain)).await;
        Ok(others.into_iter().chain([(own, Some(figures))]).collect())
    }

    /// This node's figures for a domain, or for all if that is empty.
    pub(super) async fn own_figures(&self, domain: &str) -> Figures {
        let recorded = blocking(|| of_metrics(&metrics::recorded())).await;
        let mut figures = recorded.unwrap_or_default();
        self.router.registry().ledger().add_own(domain, &mut figures);
        figures
    }
}

/// The refusals and latencies in a page for Prometheus. Reading them there costs nothing where they are counted.
fn of_metrics(page: &str) -> Figures {
    let mut figures = Figures::default();
    for (name, label, count) in page.lines().filter_map(series) {
        let word = |words: &[(&str, &'static str)]| Some(words.iter().find(|(metric, _)| *metric == name)?.1);
        if let Some(what) = word(&REFUSALS).filter(|_| label != "done" && count > 0) {
            *figures.refusals.entry(format!("{what} {label}")).or_default() += count;
        } else if let Some((what, bound)) = word(&LATENCIES).zip(label.parse::<f64>().ok()) {
            let histogram = figures.latencies.entry(what.to_owned()).or_default();
            histogram.bounds.push(bound);
            histogram.counts.push(count);
        }
    }
    figures
}

/// The name, the value of the first label and the count in a line such as `name{label="value"} 7`.
fn series(line: &str) -> Option<(&str, &str, u64)> {
    let ((name, labels), (_, count)) = line.split_once('{').zip(line.rsplit_once(' '))?;
    Some((name, labels.split('"').nth(1)?, count.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_node_runtime::{edge, shard};

    #[test]
    fn the_metrics_that_are_read_exist() {
        let areas = [
            edge::METRICS,
            edge::mqtt::METRICS,
            shard::METRICS,
            heronry_cluster::METRICS,
        ];
        for (name, _) in REFUSALS.iter().chain(&LATENCIES) {
            let name = name.trim_end_matches("_bucket");
            assert!(areas.into_iter().flatten().any(|metric| metric.name == name), "{name}");
        }
    }

    #[test]
    fn refusals_and_buckets_are_read_from_the_page() {
        let figures = of_metrics(
            "# TYPE heronry_edge_authentications_total counter\n\
             heronry_edge_authentications_total{result=\"done\",mechanism=\"PLAIN\"} 9\n\
             heronry_edge_authentications_total{result=\"not-authorized\",mechanism=\"\"} 2\n\
             heronry_shard_stanzas_refused_total{reason=\"overload\"} 0\n\
             heronry_shard_commit_seconds_bucket{le=\"0.001\"} 3\n\
             heronry_shard_commit_seconds_bucket{le=\"+Inf\"} 4\n",
        );
        assert_eq!(Vec::from_iter(figures.refusals), [("login not-authorized".into(), 2)]);
        assert_eq!(figures.latencies["commit"].counts, [3, 4]);
    }
}
