//! Storage metrics. What operators see of a store: one function for each event. And what every metric of the program is
//! described with.

use std::time::Duration;

/// Updates a metric without labels through a handle that each thread keeps. To find it by its name costs more than the
/// update, which counts on the path of each message.
#[macro_export]
macro_rules! often {
    (counter $name:literal, $more:expr) => {{
        thread_local!(static HANDLE: ::metrics::Counter = ::metrics::counter!($name));
        HANDLE.with(|counter| counter.increment($more as u64))
    }};
    (histogram $name:literal, $time:expr) => {{
        thread_local!(static HANDLE: ::metrics::Histogram = ::metrics::histogram!($name));
        HANDLE.with(|histogram| histogram.record($time))
    }};
}

/// A metric as operators are told of it: in `/metrics` and on the page that documents them all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metric {
    /// `<area>_<thing>_<unit>`.
    pub name: &'static str,
    /// What it is.
    pub kind: MetricKind,
    /// One sentence without a full stop.
    pub help: &'static str,
    /// Its labels, each with the values it may have: none is unbounded.
    pub labels: &'static [(&'static str, &'static str)],
    /// Of a counter with labels: what series it has.
    pub series: Series,
}

/// The series of a counter, in values of its labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Series {
    /// Each value of a label with each of the others'.
    Each(&'static [&'static [&'static str]]),
    /// These, and no others.
    These(&'static [&'static [&'static str]]),
}

/// What a metric is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// Counts events since the process started.
    Counter,
    /// Is as it is now.
    Gauge,
    /// Says how values are distributed.
    Histogram,
}

impl MetricKind {
    /// As Prometheus calls it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

impl Metric {
    /// Counts events.
    pub const fn counter(name: &'static str, help: &'static str) -> Self {
        Self::new(name, MetricKind::Counter, help)
    }

    /// Is as it is now.
    pub const fn gauge(name: &'static str, help: &'static str) -> Self {
        Self::new(name, MetricKind::Gauge, help)
    }

    /// Says how values are distributed.
    pub const fn histogram(name: &'static str, help: &'static str) -> Self {
        Self::new(name, MetricKind::Histogram, help)
    }

    const fn new(name: &'static str, kind: MetricKind, help: &'static str) -> Self {
        Self {
            name,
            kind,
            help,
            labels: &[],
            series: Series::Each(&[]),
        }
    }

    /// With these labels and their values.
    #[must_use]
    pub const fn with(mut self, labels: &'static [(&'static str, &'static str)]) -> Self {
        self.labels = labels;
        self
    }

    /// Whose labels, in their order, have these values, each with each.
    #[must_use]
    pub const fn each(mut self, values: &'static [&'static [&'static str]]) -> Self {
        self.series = Series::Each(values);
        self
    }

    /// Whose labels, in their order, have these values together.
    #[must_use]
    pub const fn these(mut self, series: &'static [&'static [&'static str]]) -> Self {
        self.series = Series::These(series);
        self
    }

    /// Has a counter begin at zero with all its series: one that appears with its first event has not increased, as far
    /// as Prometheus sees.
    pub fn begin(&self) {
        if self.kind != MetricKind::Counter {
            return;
        }
        for values in self.begins_with() {
            let labels = self.labels.iter().zip(values);
            let labels: Vec<_> = labels
                .map(|((label, _), value)| metrics::Label::from_static_parts(label, value))
                .collect();
            metrics::counter!(self.name, labels).absolute(0);
        }
    }

    /// The values of the labels of each series that there is from the start.
    pub fn begins_with(&self) -> Vec<Vec<&'static str>> {
        match self.series {
            Series::These(series) => series.iter().map(|values| values.to_vec()).collect(),
            Series::Each(labels) => labels.iter().fold(vec![Vec::new()], |series, values| {
                let with = |before: &Vec<&'static str>| {
                    let before = before.clone();
                    values.iter().map(move |value| [&before[..], &[value]].concat())
                };
                series.iter().flat_map(with).collect()
            }),
        }
    }

    /// Tells the recorder what it is.
    pub fn describe(&self) {
        match self.kind {
            MetricKind::Counter => metrics::describe_counter!(self.name, self.help),
            MetricKind::Gauge => metrics::describe_gauge!(self.name, self.help),
            MetricKind::Histogram => metrics::describe_histogram!(self.name, self.help),
        }
    }
}

const FAMILY: &[(&str, &str)] = &[("family", "`log`, `raft`, `rows`, `meta`")];

/// The metrics of a store.
pub const METRICS: &[Metric] = &[
    Metric::histogram(
        "heronry_storage_commit_seconds",
        "Time to write and fsync what all shards had pending for the log",
    ),
    Metric::histogram(
        "heronry_storage_fsync_seconds",
        "Time of the fsync of such a write alone",
    ),
    Metric::counter("heronry_storage_log_records_total", "Records written to shards' logs"),
    Metric::counter(
        "heronry_storage_log_bytes_total",
        "Bytes of records written to shards' logs",
    ),
    Metric::counter(
        "heronry_storage_row_writes_total",
        "Rows written or removed when entries were applied",
    ),
    Metric::counter(
        "heronry_storage_row_bytes_total",
        "Bytes written when entries were applied",
    ),
    Metric::gauge("heronry_storage_queue_bytes", "Bytes that wait for the log writer"),
    Metric::gauge(
        "heronry_storage_disk_full",
        "1 while the disk has less room than `limits.storage.disk_reserve_bytes`, so that this node leads nothing and accepts nothing",
    ),
    Metric::gauge(
        "heronry_storage_pressed",
        "1 while the store asks that new work waits, because it does not keep up; else 0",
    ),
    Metric::counter(
        "heronry_storage_failures_total",
        "Failures after which the store does nothing more",
    ),
    Metric::gauge("heronry_storage_rocksdb_table_bytes", "Bytes of RocksDB's sorted files").with(FAMILY),
    Metric::gauge(
        "heronry_storage_rocksdb_memtable_bytes",
        "Memory of RocksDB's memtables",
    )
    .with(FAMILY),
    Metric::gauge(
        "heronry_storage_rocksdb_level0_files",
        "Sorted files in level 0: at 16 new work waits, at 20 RocksDB delays writes, at 36 it stops them",
    )
    .with(FAMILY),
    Metric::gauge(
        "heronry_storage_rocksdb_pending_compaction_bytes",
        "Bytes that RocksDB estimates it has to compact",
    )
    .with(FAMILY),
    Metric::gauge("heronry_storage_rocksdb_keys", "Keys, as RocksDB estimates them").with(FAMILY),
    Metric::gauge(
        "heronry_storage_rocksdb_block_cache_bytes",
        "Memory of RocksDB's block cache",
    ),
    Metric::gauge("heronry_storage_rocksdb_compactions_running", "Compactions under way"),
    Metric::gauge(
        "heronry_storage_rocksdb_flushes_running",
        "Memtables that are being written to files",
    ),
    Metric::gauge(
        "heronry_storage_rocksdb_write_stopped",
        "1 while RocksDB stops writes, else 0",
    ),
    Metric::counter(
        "heronry_storage_rocksdb_background_errors_total",
        "Flushes and compactions of RocksDB that failed: on a node that writes nothing this is all that is seen of it",
    ),
    Metric::gauge(
        "heronry_storage_rocksdb_delayed_write_bytes",
        "Bytes a second to which RocksDB slows writes down; 0: it does not",
    ),
];

/// The log writer has written and synced what was pending: `records` log records of `bytes` bytes.
pub(crate) fn committed(records: usize, bytes: usize, took: Duration) {
    often!(histogram "heronry_storage_commit_seconds", took);
    often!(counter "heronry_storage_log_records_total", records);
    often!(counter "heronry_storage_log_bytes_total", bytes);
}

/// What was written has been synced.
pub(crate) fn synced(took: Duration) {
    often!(histogram "heronry_storage_fsync_seconds", took);
}

/// Rows were applied: `writes` of them, in `bytes` bytes.
pub(crate) fn applied(writes: usize, bytes: usize) {
    often!(counter "heronry_storage_row_writes_total", writes);
    often!(counter "heronry_storage_row_bytes_total", bytes);
}

/// The store began to ask that new work waits, or stopped asking.
pub(crate) fn pressed(pressed: bool) {
    metrics::gauge!("heronry_storage_pressed").set(if pressed { 1.0 } else { 0.0 });
}

/// The disk has too little room, or has room again.
pub(crate) fn full(full: bool) {
    metrics::gauge!("heronry_storage_disk_full").set(if full { 1.0 } else { 0.0 });
}

/// The store has failed and does nothing more.
pub(crate) fn failed() {
    metrics::counter!("heronry_storage_failures_total").increment(1);
}

/// So many bytes wait for the log writer.
pub(crate) fn queued(bytes: usize) {
    metrics::gauge!("heronry_storage_queue_bytes").set(bytes as f64);
}

/// The sizes of one column family.
pub(crate) struct FamilySizes {
    pub(crate) table_bytes: u64,
    pub(crate) memtable_bytes: u64,
    pub(crate) level0_files: u64,
    pub(crate) pending_compaction_bytes: u64,
    pub(crate) keys: u64,
}

/// A column family has been measured.
pub(crate) fn family(family: &'static str, sizes: &FamilySizes) {
    let set = |name: &'static str, value: u64| metrics::gauge!(name, "family" => family).set(value as f64);
    set("heronry_storage_rocksdb_table_bytes", sizes.table_bytes);
    set("heronry_storage_rocksdb_memtable_bytes", sizes.memtable_bytes);
    set("heronry_storage_rocksdb_level0_files", sizes.level0_files);
    set(
        "heronry_storage_rocksdb_pending_compaction_bytes",
        sizes.pending_compaction_bytes,
    );
    set("heronry_storage_rocksdb_keys", sizes.keys);
}

/// RocksDB as a whole.
pub(crate) struct RocksSizes {
    pub(crate) block_cache_bytes: u64,
    pub(crate) compactions: u64,
    pub(crate) flushes: u64,
    pub(crate) write_stopped: u64,
    pub(crate) delayed_write_bytes: u64,
    pub(crate) background_errors: u64,
}

/// RocksDB has been measured.
pub(crate) fn rocksdb(sizes: &RocksSizes) {
    let set = |name: &'static str, value: u64| metrics::gauge!(name).set(value as f64);
    set("heronry_storage_rocksdb_block_cache_bytes", sizes.block_cache_bytes);
    set("heronry_storage_rocksdb_compactions_running", sizes.compactions);
    set("heronry_storage_rocksdb_flushes_running", sizes.flushes);
    set("heronry_storage_rocksdb_write_stopped", sizes.write_stopped);
    set("heronry_storage_rocksdb_delayed_write_bytes", sizes.delayed_write_bytes);
    metrics::counter!("heronry_storage_rocksdb_background_errors_total").absolute(sizes.background_errors);
}
