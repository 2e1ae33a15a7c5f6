//! The catalog of metrics: those of all parts of the program, and the page that documents them.

use std::fmt::Write as _;

use heronry_node_config::StartError;
use heronry_node_runtime::{edge, gateways, health, links, quotas, shard, upload};
use heronry_node_telemetry::{self as telemetry, PROCESS_METRICS, former_name, metrics::Recorded};
use heronry_storage::Metric;

/// Every area of metrics, with what it is about.
fn areas() -> [(&'static str, &'static str, &'static [Metric]); 27] {
    [
        (
            "health",
            "The judgement behind `heronry status` and `/readyz`.",
            health::METRICS,
        ),
        (
            "edge",
            "Sockets of devices: connections, TLS, logins, stanzas in and out.",
            edge::METRICS,
        ),
        (
            "http",
            "WebSocket, BOSH and other HTTP requests of clients.",
            edge::http::METRICS,
        ),
        (
            "login",
            "Logins by a token, the hook or a certificate.",
            heronry_node_login::report::METRICS,
        ),
        ("mqtt", "MQTT clients.", edge::mqtt::METRICS),
        (
            "domain",
            "The usage of each [domain](../access/tenants.md#usage-and-quotas).",
            quotas::METRICS,
        ),
        (
            "stream",
            "All [streams](../data/streams.md), consumers and sinks, at the node that leads the first shard: take the `max` \
             over nodes.",
            heronry_node_admin::streams::METRICS,
        ),
        ("upload", "Uploaded files.", upload::METRICS),
        (
            "tls",
            "The certificate that devices are shown.",
            heronry_node_tls::METRICS,
        ),
        (
            "shard",
            "Evaluation: what became of stanzas, sessions, what waits.",
            shard::METRICS,
        ),
        (
            "route",
            "What edges and shards say to those of other nodes.",
            links::METRICS,
        ),
        (
            "federation",
            "Streams with other servers.",
            edge::federation::metrics::METRICS,
        ),
        (
            "things",
            "Registry, provisioning and the bridge.",
            shard::things_metrics::METRICS,
        ),
        ("trust", "Identities and contracts.", shard::trust_metrics::METRICS),
        (
            "gateway",
            "The gateways for HTTP, CoAP, O-MI, oneM2M and AMQP.",
            gateways::METRICS,
        ),
        (
            "sinks",
            "The [sinks](../data/sinks.md) that this process runs.",
            heronry_node_sinks::metrics::METRICS,
        ),
        (
            "split",
            "[Splits](../operate/cluster.md#splitting-shards) of shards.",
            heronry_node_server::SPLIT_METRICS,
        ),
        (
            "backup",
            "The [continuous backup](../operate/backup.md#continuous-backup), and standbys.",
            heronry_node_backup::METRICS,
        ),
        ("raft", "Agreement of a shard's replicas.", heronry_cluster::METRICS),
        (
            "link",
            "Connections with other cluster nodes.",
            heronry_cluster::transport::METRICS,
        ),
        ("storage", "The log, its fsyncs, and RocksDB.", heronry_storage::METRICS),
        (
            "disk",
            "The file system of the data directory.",
            heronry_node_server::METRICS,
        ),
        ("admin", "The admin port.", heronry_node_admin::METRICS),
        ("audit", "The audit log.", telemetry::AUDIT_METRICS),
        ("telemetry", "Traces.", telemetry::TRACE_METRICS),
        ("heronry", "The program.", telemetry::metrics::METRICS),
        (
            "process",
            "The process, under the names that every Prometheus client library uses.",
            PROCESS_METRICS,
        ),
    ]
}

/// Every metric there is.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    areas().into_iter().flat_map(|(_, _, metrics)| metrics)
}

/// Starts recording what `metrics::` macros say.
///
/// # Errors
/// When a recorder has been installed before.
pub fn metrics() -> Result<Recorded, StartError> {
    let recorded = telemetry::metrics::install(&Vec::from_iter(all()))?;
    gateways::begin_metrics();
    heronry_node_sinks::metrics::running(0);
    Ok(recorded)
}

/// The page that documents every metric.
pub fn markdown() -> String {
    let renamed = all().filter_map(|metric| {
        let former = former_name(metric.name)?;
        let is_other = !metric.name.ends_with(former);
        is_other.then(|| format!("| `{former}` | `{}` |\n", metric.name))
    });
    let renamed = format!("| former name | name |\n|---|---|\n{}", renamed.collect::<String>());
    let mut out = HEAD.replace("FORMER\n", &renamed);
    for (area, about, metrics) in areas() {
        let _ = writeln!(
            out,
            "\n## {area}\n\n{about}\n\n| metric | is a | means |\n|---|---|---|"
        );
        for metric in metrics {
            let _ = write!(out, "| `{}` | {} | {}", metric.name, metric.kind.name(), metric.help);
            for (label, values) in metric.labels {
                let _ = write!(out, "; `{label}`: {values}");
            }
            out.push_str(" |\n");
        }
    }
    out
}

const HEAD: &str = "\
<!-- Written by the program: `make docs` updates it, a test compares. -->

# Metrics

`/metrics` of the admin port (`[admin] listen`, 127.0.0.1:5280) shows these to Prometheus. Names are `heronry_<area>_<thing>_<unit>`: units are
seconds and bytes, what ends in `_total` counts since the process started, and a name without a unit is a number of things. No label
has an unbounded set of values: none is an address, a session or a shard.

Counters are there from the start, with each value that their labels can have, so `increase()` sees the first event. [dashboards.md](../operate/dashboards.md)
shows them in Grafana.

Each is also there under the name that it had without the prefix, `edge_connections` for `heronry_edge_connections`, for dashboards and alerts that
were made for those. `admin.former_metric_names = false` halves the page. These had other names altogether:

FORMER

```yaml
scrape_configs:
  - job_name: heronry
    static_configs:
      - targets: [\"127.0.0.1:5280\"]
```
";

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_page_is_up_to_date() {
        // `make docs` writes it.
        expect_test::expect_file!["../../../docs/reference/metrics.md"].assert_eq(&markdown());
    }

    #[test]
    fn a_counter_with_labels_names_all_its_series() {
        for metric in all().filter(|metric| metric.kind == heronry_storage::MetricKind::Counter) {
            let series = metric.begins_with();
            assert!(!series.is_empty(), "{}", metric.name);
            let distinct: BTreeSet<_> = series.iter().collect();
            assert_eq!(distinct.len(), series.len(), "{}", metric.name);
            assert!(
                series.iter().all(|values| values.len() == metric.labels.len()),
                "{}",
                metric.name
            );
        }
    }

    #[test]
    fn names_say_what_they_count_and_are_described_once() {
        use heronry_storage::MetricKind::{Counter, Gauge, Histogram};
        let mut seen = BTreeSet::new();
        for metric in all() {
            let name = metric.name;
            assert!(seen.insert(name), "{name} is described twice");
            assert_eq!(name.ends_with("_total"), metric.kind == Counter, "{name}");
            assert!(
                metric.kind != Histogram || name.ends_with("_seconds"),
                "{name} has no buckets"
            );
            assert!(!metric.help.is_empty() && !metric.help.ends_with('.'), "{name}");
            assert!(matches!(metric.kind, Counter | Gauge | Histogram));
            assert!(
                name.bytes()
                    .all(|byte| byte.is_ascii_lowercase() || byte == b'_' || byte.is_ascii_digit()),
                "{name}"
            );
        }
    }

    #[test]
    fn what_was_renamed_exists() {
        for (today, former) in telemetry::RENAMED {
            assert!(all().any(|metric| metric.name == today), "{today}");
            assert_eq!(former_name(today), Some(former));
        }
    }

    /// Names in the source, as they are given to the macros of `metrics` or to a closure beside them.
    fn used() -> BTreeSet<String> {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let mut used = BTreeSet::new();
        for folder in ["node", "cluster/src", "storage/src"] {
            sources(&root.join(folder), &mut |text| {
                // What describes them does not use them.
                let text = text.replace('\n', " ");
                let mut pieces = text.split('"');
                let mut before = pieces.next().unwrap_or_default();
                while let (Some(name), Some(after)) = (pieces.next(), pieces.next()) {
                    let called = before.trim_end();
                    let is_use = [
                        "counter!(",
                        "gauge!(",
                        "histogram!(",
                        "set(",
                        "often!(counter",
                        "often!(histogram",
                    ]
                    .iter()
                    .any(|call| called.ends_with(call));
                    if is_use && (name.starts_with("heronry_") || name.starts_with("process_")) {
                        used.insert(name.to_owned());
                    }
                    before = after;
                }
            });
        }
        // The gateways name theirs by constants, which this crate describes.
        let mut frame = String::new();
        sources(&root.join("gateways/frame/src"), &mut |text| frame.push_str(text));
        let constants = frame
            .lines()
            .filter_map(|line| line.strip_prefix("pub const ")?.split_once(": &str = "));
        for (constant, value) in constants {
            let name = value.trim_matches(|c: char| !c.is_ascii_alphanumeric());
            let is_argument = [",", ")"].iter().any(|end| frame.contains(&format!("{constant}{end}")));
            if is_argument && name.starts_with("heronry_") {
                used.insert(name.to_owned());
            }
        }
        used
    }

    fn sources(folder: &std::path::Path, visit: &mut impl FnMut(&str)) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() && !path.ends_with("tests") {
                sources(&path, visit);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                visit(&std::fs::read_to_string(path).unwrap());
            }
        }
    }

    #[test]
    fn what_is_recorded_is_described_and_the_other_way_round() {
        let described: BTreeSet<_> = all().map(|metric| metric.name.to_owned()).collect();
        let by_hand: BTreeSet<_> = PROCESS_METRICS.iter().map(|metric| metric.name.to_owned()).collect();
        let used = used();
        assert_eq!(
            used.difference(&described).collect::<Vec<_>>(),
            Vec::<&String>::new(),
            "recorded, not described"
        );
        let idle: Vec<_> = described
            .difference(&used)
            .filter(|name| !by_hand.contains(*name))
            .collect();
        assert_eq!(idle, Vec::<&String>::new(), "described, never recorded");
    }
}
