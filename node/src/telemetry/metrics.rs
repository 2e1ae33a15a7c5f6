//! Metrics registry. All metrics: the recorder behind `/metrics`, their descriptions, and the page that documents them.

use std::{fmt::Write as _, sync::OnceLock, time::SystemTime};

use heronry_storage::Metric;
use heronry_xmpp::stanza::Kind;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

use super::{former_names, process};
use crate::StartError;

/// Upper bounds of the buckets of what is measured in seconds: from a fsync that costs nothing to a stall.
const SECONDS: [f64; 18] = [
    25e-6, 50e-6, 100e-6, 250e-6, 500e-6, 1e-3, 2.5e-3, 5e-3, 10e-3, 25e-3, 50e-3, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// The recorder of the process, once it is installed.
static INSTALLED: OnceLock<PrometheusHandle> = OnceLock::new();

/// The values of the label `kind` of stanzas.
pub(crate) const KINDS: [&str; 3] = ["message", "presence", "iq"];

/// The index of a stanza's kind in [`KINDS`].
pub(crate) fn kind_index(kind: Kind) -> usize {
    match kind {
        Kind::Message(_) => 0,
        Kind::Presence(_) => 1,
        Kind::Iq(_) => 2,
    }
}

/// The metrics of the process as a program.
const METRICS: &[Metric] = &[
    Metric::gauge("heronry_build_info", "Always 1; its label says which version runs")
        .with(&[("version", "the program's version")]),
    Metric::counter("heronry_log_lines_total", "Log lines that somebody should look at")
        .with(&[("level", "`warn`, `error`")])
        .each(&[&["warn", "error"]]),
    Metric::counter(
        "heronry_log_lines_dropped_total",
        "Log lines that were not written, because nobody read them in time (`limits.log_bytes_waiting_max`) or at all",
    ),
];

/// Every area of metrics, with what it is about.
pub(crate) fn areas() -> [(&'static str, &'static str, &'static [Metric]); 26] {
    use crate::{admin, edge, gateways, health, links, node, shard, tls, upload};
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
            crate::login::report::METRICS,
        ),
        ("mqtt", "MQTT clients.", edge::mqtt::METRICS),
        (
            "domain",
            "The usage of each [domain](tenants.md#usage-and-quotas).",
            crate::quotas::METRICS,
        ),
        (
            "stream",
            "All [streams](streams.md), consumers and sinks, at the node that leads the first shard: take the `max` \
             over nodes.",
            admin::streams::METRICS,
        ),
        ("upload", "Uploaded files.", upload::METRICS),
        ("tls", "The certificate that devices are shown.", tls::METRICS),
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
            "The [sinks](sinks.md) that this process runs.",
            crate::sinks::metrics::METRICS,
        ),
        (
            "split",
            "[Splits](cluster.md#splitting-shards) of shards.",
            node::SPLIT_METRICS,
        ),
        ("raft", "Agreement of a shard's replicas.", heronry_cluster::METRICS),
        (
            "link",
            "Connections with other cluster nodes.",
            heronry_cluster::transport::METRICS,
        ),
        ("storage", "The log, its fsyncs, and RocksDB.", heronry_storage::METRICS),
        ("disk", "The file system of the data directory.", node::METRICS),
        ("admin", "The admin port.", admin::METRICS),
        ("audit", "The audit log.", super::audit::METRICS),
        ("telemetry", "Traces.", super::traces::METRICS),
        ("heronry", "The program.", METRICS),
        (
            "process",
            "The process, under the names that every Prometheus client library uses.",
            process::METRICS,
        ),
    ]
}

/// Every metric there is.
pub fn all() -> impl Iterator<Item = &'static Metric> {
    areas().into_iter().flat_map(|(_, _, metrics)| metrics)
}

/// What `/metrics` shows. Clones are handles of the same.
#[derive(Clone)]
pub struct Recorded {
    handle: PrometheusHandle,
    started: SystemTime,
    former_names: bool,
}

impl Recorded {
    /// What a recorder has recorded.
    pub fn new(handle: PrometheusHandle) -> Self {
        let started = SystemTime::now();
        Self {
            handle,
            started,
            former_names: false,
        }
    }

    /// Whether each metric is also shown under its former name (`admin.former_metric_names`).
    #[must_use]
    pub fn with_former_names(mut self, shown: bool) -> Self {
        self.former_names = shown;
        self
    }

    /// Everything recorded so far, and the process as it is now, as Prometheus reads it. Reads a few files.
    pub fn render(&self) -> String {
        let mut text = self.handle.render();
        text.push_str(&process::render(self.started));
        if self.former_names {
            former_names::add(&mut text);
        }
        text
    }

    /// To be called now and then: what histograms have gathered is put into buckets.
    pub fn keep_up(&self) {
        self.handle.run_upkeep();
    }
}

/// Starts recording what `metrics::` macros say.
///
/// # Errors
/// When a recorder has been installed before.
pub fn metrics() -> Result<Recorded, StartError> {
    let handle = PrometheusBuilder::new()
        // Histograms, not summaries: quantiles of several nodes cannot be added.
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
        .and_then(PrometheusBuilder::install_recorder)
        .map_err(|error| StartError::Failed(format!("metrics cannot be recorded: {error}")))?;
    all().for_each(Metric::describe);
    // Those of the process are rendered by hand.
    all()
        .filter(|metric| !process::METRICS.contains(metric))
        .for_each(Metric::begin);
    metrics::gauge!("heronry_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    crate::gateways::begin_metrics();
    crate::sinks::metrics::running(0);
    Ok(Recorded::new(INSTALLED.get_or_init(|| handle).clone()))
}

/// What has been counted so far, as Prometheus reads it; nothing without a recorder.
pub(crate) fn recorded() -> String {
    INSTALLED.get().map(PrometheusHandle::render).unwrap_or_default()
}

/// A line was logged that somebody should look at.
pub(super) fn logged(level: &'static str) {
    metrics::counter!("heronry_log_lines_total", "level" => level).increment(1);
}

/// So many lines were not written.
pub(super) fn lines_dropped(lines: u64) {
    metrics::counter!("heronry_log_lines_dropped_total").increment(lines);
}

/// The page that documents every metric.
pub fn markdown() -> String {
    let renamed = all().filter_map(|metric| {
        let former = former_names::former_name(metric.name)?;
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

Counters are there from the start, with each value that their labels can have, so `increase()` sees the first event. [dashboards.md](dashboards.md)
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
        expect_test::expect_file!["../../../docs/metrics.md"].assert_eq(&markdown());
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

    /// Names in the source, as they are given to the macros of `metrics` or to a closure beside them.
    fn used() -> BTreeSet<String> {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut used = BTreeSet::new();
        for folder in ["node/src", "cluster/src", "storage/src"] {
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
            if path.is_dir() {
                sources(&path, visit);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                visit(&std::fs::read_to_string(path).unwrap());
            }
        }
    }

    #[test]
    fn what_is_recorded_is_described_and_the_other_way_round() {
        let described: BTreeSet<_> = all().map(|metric| metric.name.to_owned()).collect();
        let by_hand: BTreeSet<_> = process::METRICS.iter().map(|metric| metric.name.to_owned()).collect();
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
