//! The metrics of the continuous backup.

use heronry_storage::Metric;
use metrics::{counter, gauge};

/// The metrics of the continuous backup.
pub const METRICS: &[Metric] = &[
    Metric::gauge(
        "heronry_backup_reach_timestamp_seconds",
        "The time that a restore would reach, or that this standby has; 0 if there is none",
    ),
    Metric::gauge(
        "heronry_backup_lag_seconds",
        "How long ago that is, or how long this node has waited for it; 0 without a continuous backup",
    ),
    Metric::counter(
        "heronry_backup_objects_total",
        "Objects that this node has written to the store of backups",
    ),
    Metric::counter("heronry_backup_bytes_total", "The bytes of those objects"),
    Metric::counter(
        "heronry_backup_gaps_total",
        "How often this node has begun a new base because entries were gone before they were shipped, or objects after it",
    ),
];

/// Both are microseconds.
pub(crate) fn reaches(time: u64, lag: u64) {
    gauge!("heronry_backup_reach_timestamp_seconds").set(time as f64 / 1e6);
    gauge!("heronry_backup_lag_seconds").set(lag as f64 / 1e6);
}

pub(crate) fn written(objects: u64, bytes: usize) {
    counter!("heronry_backup_objects_total").increment(objects);
    counter!("heronry_backup_bytes_total").increment(bytes as u64);
}

pub(crate) fn gaps(count: u64) {
    counter!("heronry_backup_gaps_total").increment(count);
}
