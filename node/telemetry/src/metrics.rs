//! The recorder behind `/metrics`.

use std::{sync::OnceLock, time::SystemTime};

use heronry_node_config::StartError;
use heronry_storage::Metric;
use heronry_xmpp::stanza::Kind;
use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};

use super::{former_names, process};

/// Upper bounds of the buckets of what is measured in seconds: from a fsync that costs nothing to a stall.
const SECONDS: [f64; 18] = [
    25e-6, 50e-6, 100e-6, 250e-6, 500e-6, 1e-3, 2.5e-3, 5e-3, 10e-3, 25e-3, 50e-3, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// The recorder of the process, once it is installed.
static INSTALLED: OnceLock<PrometheusHandle> = OnceLock::new();

/// The values of the label `kind` of stanzas.
pub const KINDS: [&str; 3] = ["message", "presence", "iq"];

/// The index of a stanza's kind in [`KINDS`].
pub fn kind_index(kind: Kind) -> usize {
    match kind {
        Kind::Message(_) => 0,
        Kind::Presence(_) => 1,
        Kind::Iq(_) => 2,
    }
}

/// The metrics of the process as a program.
pub const METRICS: &[Metric] = &[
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

/// Starts recording what `metrics::` macros say, and shows each of `all` from the start.
///
/// # Errors
/// When a recorder has been installed before.
pub fn install(all: &[&Metric]) -> Result<Recorded, StartError> {
    let handle = PrometheusBuilder::new()
        // Histograms, not summaries: quantiles of several nodes cannot be added.
        .set_buckets_for_metric(Matcher::Suffix("_seconds".to_owned()), &SECONDS)
        .and_then(PrometheusBuilder::install_recorder)
        .map_err(|error| StartError::Failed(format!("metrics cannot be recorded: {error}")))?;
    all.iter().for_each(|metric| metric.describe());
    // Those of the process are rendered by hand.
    all.iter()
        .filter(|metric| !process::METRICS.contains(metric))
        .for_each(|metric| metric.begin());
    metrics::gauge!("heronry_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
    Ok(Recorded::new(INSTALLED.get_or_init(|| handle).clone()))
}

/// What has been counted so far, as Prometheus reads it; nothing without a recorder.
pub fn recorded() -> String {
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
