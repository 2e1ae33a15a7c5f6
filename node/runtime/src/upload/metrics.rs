//! Metrics of uploaded files.

use heronry_storage::Metric;
use metrics::counter;

/// The metrics of uploaded files.
pub const METRICS: &[Metric] = &[
    Metric::counter(
        "heronry_upload_files_total",
        "Files that this edge has stored or deleted",
    )
    .with(&[("event", "`stored`, `expired`")])
    .each(&[&["stored", "expired"]]),
    Metric::counter("heronry_upload_bytes_total", "Bytes of files that were transferred")
        .with(&[("direction", "`in`, `out`")])
        .each(&[&["in", "out"]]),
    Metric::counter(
        "heronry_upload_store_errors_total",
        "Operations of the file store that failed, or found the disk full",
    ),
];

/// A file has been `stored`, or has `expired`.
pub(super) fn file(event: &'static str) {
    counter!("heronry_upload_files_total", "event" => event).increment(1);
}

/// Bytes of a file have come `in` or gone `out`.
pub(super) fn transferred(direction: &'static str, bytes: usize) {
    counter!("heronry_upload_bytes_total", "direction" => direction).increment(bytes as u64);
}

/// An operation of the store has failed.
pub(super) fn store_failed() {
    counter!("heronry_upload_store_errors_total").increment(1);
}
