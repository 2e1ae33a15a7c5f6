//! Metrics of streams, consumers and sinks. The node that leads the first shard reports those of the whole cluster.
//!
//! They are made anew from the shards' figures for each scrape. So lag grows whether or not any process runs a sink, no
//! series outlives its subject or the node's leadership, and nothing is done while nobody asks.

use std::time::Duration;

use heronry_broker::policy::FIRST_SHARD;
use heronry_storage::Metric;
use metrics::gauge;
use metrics_exporter_prometheus::PrometheusBuilder;

use super::Survey;
use crate::service::AdminService;

/// The streams that have metrics, and the consumers and sinks together.
const SUBJECTS_MAX: usize = 256;

/// How long a scrape waits for the survey.
const PATIENCE: Duration = Duration::from_secs(3);

const STREAM: &[(&str, &str)] = &[
    ("domain", "its domain"),
    ("stream", "the 256 largest, refusing ones first"),
];

const CONSUMER: &[(&str, &str)] = &[
    ("domain", "its domain"),
    ("stream", "its stream"),
    ("consumer", "256 at most: sinks first, then those furthest behind"),
    ("kind", "`queue`, `sink`"),
];

/// The metrics of streams. Totals are gauges, because they are the cluster's and outlive the process.
pub const METRICS: &[Metric] = &[
    Metric::gauge("heronry_stream_kept_records", "Records that a stream has").with(STREAM),
    Metric::gauge(
        "heronry_stream_bytes",
        "Bytes that a stream has, as its `max_bytes` counts them",
    )
    .with(STREAM),
    Metric::gauge(
        "heronry_stream_appended_records",
        "Records that a stream has ever taken",
    )
    .with(STREAM),
    Metric::gauge(
        "heronry_stream_repeats",
        "Repeats that a stream with `unique_by` has not recorded again",
    )
    .with(STREAM),
    Metric::gauge("heronry_stream_refusing", "1 while a full stream refuses publishes").with(STREAM),
    Metric::gauge(
        "heronry_consumer_lag_records",
        "Records that a consumer or sink has not done",
    )
    .with(CONSUMER),
    Metric::gauge(
        "heronry_consumer_lag_seconds",
        "The age of the oldest record that it has not done",
    )
    .with(CONSUMER),
    Metric::gauge("heronry_consumer_dead_letters", "Records given up since its last seek").with(CONSUMER),
    Metric::gauge(
        "heronry_consumer_missed_records",
        "Records that were ever deleted before it had done them",
    )
    .with(CONSUMER),
    Metric::gauge(
        "heronry_consumer_skipped_records",
        "Records skipped since its last seek, because of a sink's conditions or a member's rights",
    )
    .with(CONSUMER),
];

impl AdminService {
    /// The metrics of streams as Prometheus reads them; nothing at a node that does not lead the first shard.
    pub(crate) async fn stream_metrics(&self) -> String {
        if !self.broker().leads(FIRST_SHARD) {
            return String::new();
        }
        match tokio::time::timeout(PATIENCE, self.survey("", "")).await {
            Ok(Ok(survey)) if !survey.streams.is_empty() => render(survey),
            _ => String::new(),
        }
    }
}

fn render(survey: Survey) -> String {
    let recorder = PrometheusBuilder::new().build_recorder();
    metrics::with_local_recorder(&recorder, || {
        METRICS.iter().for_each(Metric::describe);
        record(survey);
    });
    recorder.handle().render()
}

/// Sums that lack a part are left out: they would seem to fall, and then to grow.
fn record(mut survey: Survey) {
    survey.streams.sort_by_key(|it| (it.refusing, it.bytes));
    for stream in survey.streams.into_iter().rev().take(SUBJECTS_MAX) {
        let labels = [("domain", stream.domain), ("stream", stream.settings.name)];
        gauge!("heronry_stream_refusing", &labels).set(u8::from(stream.refusing));
        if stream.complete {
            gauge!("heronry_stream_kept_records", &labels).set(stream.records as f64);
            gauge!("heronry_stream_bytes", &labels).set(stream.bytes as f64);
            gauge!("heronry_stream_appended_records", &labels).set(stream.appended as f64);
            if let Some(repeats) = stream.repeats {
                gauge!("heronry_stream_repeats", &labels).set(repeats as f64);
            }
        }
    }
    let (sinks, queues) = (survey.sinks.into_iter(), survey.consumers.into_iter());
    let sinks = sinks.map(|it| {
        (
            "sink",
            it.domain,
            it.settings.stream,
            it.settings.name,
            it.skipped,
            it.progress,
        )
    });
    let queues = queues.map(|it| {
        (
            "queue",
            it.domain,
            it.settings.stream,
            it.settings.name,
            it.skipped,
            it.progress,
        )
    });
    let mut all = Vec::from_iter(sinks.chain(queues));
    all.sort_by_key(|(kind, .., progress)| (*kind == "sink", progress.lag_seconds.map(|age| age as u64)));
    for (kind, domain, stream, name, skipped, progress) in all.into_iter().rev().take(SUBJECTS_MAX) {
        let labels = [
            ("domain", domain),
            ("stream", stream),
            ("consumer", name),
            ("kind", kind.to_owned()),
        ];
        if let Some((lag, seconds)) = progress.lag.zip(progress.lag_seconds) {
            gauge!("heronry_consumer_lag_records", &labels).set(lag as f64);
            gauge!("heronry_consumer_lag_seconds", &labels).set(seconds);
        }
        if progress.complete {
            gauge!("heronry_consumer_dead_letters", &labels).set(progress.dead_letters as f64);
            gauge!("heronry_consumer_missed_records", &labels).set(progress.missed as f64);
            gauge!("heronry_consumer_skipped_records", &labels).set(skipped as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::streams::{ConsumerSettings, ConsumerState, Progress};

    #[test]
    fn of_many_consumers_those_furthest_behind_have_metrics_and_no_sum_of_some_parts() {
        let consumer = |number: u16| ConsumerState {
            domain: "localhost".to_owned(),
            settings: ConsumerSettings {
                name: format!("c{number}"),
                ..ConsumerSettings::default()
            },
            progress: Progress {
                lag: Some(1),
                lag_seconds: Some(number.into()),
                complete: number != 299,
                ..Progress::default()
            },
            members: 0,
            unacknowledged: 0,
            skipped: 0,
        };
        let text = render(Survey {
            consumers: (0..300).map(consumer).collect(),
            ..Survey::default()
        });
        assert_eq!(text.matches("\nheronry_consumer_lag_seconds{").count(), SUBJECTS_MAX);
        let series = ["c43", "c44", "c299"].map(|name| text.matches(&format!("consumer=\"{name}\"")).count());
        assert_eq!(series, [0, 5, 2]);
    }
}
