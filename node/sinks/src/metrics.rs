//! Metrics of the sinks that this process runs. Lag and problems of each sink are the cluster's, and are reported with
//! the streams.

use std::time::Duration;

use heronry_storage::Metric;
use metrics::{counter, gauge, histogram};

/// The metrics of runners.
pub const METRICS: &[Metric] = &[
    Metric::gauge("heronry_sinks_running", "Sinks that this process runs"),
    Metric::counter(
        "heronry_sinks_records_total",
        "Records that targets have taken or rejected, or that have not met a sink's conditions",
    )
    .with(&[("result", "`taken`, `rejected`, `skipped`")])
    .each(&[&["taken", "rejected", "skipped"]]),
    Metric::counter(
        "heronry_sinks_bridged_total",
        "Messages that bridges have brought in from other brokers",
    )
    .with(&[("result", "`published`, or `refused` and dropped")])
    .each(&[&["published", "refused"]]),
    Metric::counter(
        "heronry_sinks_failures_total",
        "Attempts of sinks that have ended in a problem",
    ),
    Metric::counter(
        "heronry_sinks_sessions_lost_total",
        "Sessions of bridges that the other broker has forgotten, with the messages that waited in them",
    ),
    Metric::histogram("heronry_sinks_batch_seconds", "How long a target has taken for a batch"),
];

/// Sets the number of sinks that this process runs.
pub fn running(sinks: usize) {
    gauge!("heronry_sinks_running").set(sinks as f64);
}

pub(super) fn records(result: &'static str, count: usize) {
    counter!("heronry_sinks_records_total", "result" => result).increment(count as u64);
}

/// A target has taken a batch.
pub(super) fn written(count: usize, rejected: usize, time: Duration) {
    records("taken", count.saturating_sub(rejected));
    records("rejected", rejected);
    histogram!("heronry_sinks_batch_seconds").record(time);
}

/// A bridge has brought messages in. Each that is refused has a sentence.
pub(super) fn bridged(refusals: &[String]) {
    let published = refusals.iter().filter(|refusal| refusal.is_empty()).count();
    for (result, count) in [("published", published), ("refused", refusals.len() - published)] {
        counter!("heronry_sinks_bridged_total", "result" => result).increment(count as u64);
    }
}

pub(super) fn failed() {
    counter!("heronry_sinks_failures_total").increment(1);
}

pub(super) fn session_lost() {
    counter!("heronry_sinks_sessions_lost_total").increment(1);
}
