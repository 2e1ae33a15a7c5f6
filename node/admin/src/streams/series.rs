//! Series: the numbers in one publisher's records, summed up in even steps of time, for a chart.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use futures::TryStreamExt as _;
use heronry_broker::link::streams::Position;
use heronry_payload::{Document, Kind, Node};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tonic::Status;

use super::{Reading, Selection};
use crate::{api::Time, service::AdminService};

const STEPS_DEFAULT: u16 = 360;
const STEPS_MAX: u16 = 2000;

/// The series of one answer, the bytes of a field's name, and the levels of a payload that are looked into.
const SERIES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 256;
const DEPTH_MAX: usize = 8;

/// The time after which no further records are read.
const ANSWER_TIME: Duration = Duration::from_secs(10);

/// A silence is a gap when it is longer than a step, and than so many of the usual intervals.
const GAP_INTERVALS: u64 = 3;

/// Which series are wanted.
#[derive(Debug, Serialize, Deserialize, JsonSchema, clap::Args)]
pub struct SeriesQuery {
    /// The stream's name
    stream: String,
    /// The device: an account, or ACCOUNT/CLIENT
    #[arg(long, value_name = "DEVICE")]
    publisher: String,
    /// Where to begin: a time, or a duration ago; by default 1h
    #[arg(long, value_name = "TIME", visible_alias = "since")]
    from: Option<String>,
    /// Only this field, such as `power` or `motor.rpm`. A payload that is one number has the field `value`
    #[arg(long, value_name = "NAME")]
    field: Option<String>,
    /// Only the records whose topic matches one of these MQTT filters
    #[arg(long, value_name = "FILTER", num_args = 1..)]
    #[serde(default)]
    topics: Vec<String>,
    /// Into how many steps the time until now is cut; by default 360, and 2000 at most
    #[arg(long, value_name = "NUMBER")]
    #[schemars(range(min = 1, max = STEPS_MAX))]
    steps: Option<u16>,
    /// The stream's domain; by default the caller's own, or the first
    #[arg(long)]
    domain: Option<String>,
}

/// The numbers that a device has published in some time.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Chart {
    from: Time,
    until: Time,
    step_seconds: f64,
    /// The records that were read, also those without a number.
    pub records: u64,
    /// Set if there were too many for ten seconds: the later ones are missing.
    pub read_until: Option<Time>,
    /// One for each topic and field, 64 at most.
    pub series: Vec<FieldSeries>,
    /// Further ones are left out: name a field or a topic.
    pub has_more_series: bool,
}

/// The values of one field. `true` and `ON` count as 1, `false` and `OFF` as 0.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FieldSeries {
    /// The topic of its records.
    pub topic: String,
    /// Its name, with a dot between levels.
    pub field: String,
    /// One for each step that has values.
    pub points: Vec<SeriesPoint>,
}

/// The values of one step.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SeriesPoint {
    /// When the first was recorded.
    pub first: Time,
    /// When the last was.
    last: Time,
    /// How many there are.
    pub count: u64,
    /// The least.
    pub min: f64,
    /// Their mean.
    pub mean: f64,
    /// The greatest.
    pub max: f64,
    /// The field was silent before for longer than a step, and than three of its usual intervals: draw no line to here.
    pub follows_gap: bool,
}

impl AdminService {
    /// Reads a publisher's records, and sums their numbers up.
    pub(crate) async fn read_series(&self, query: SeriesQuery) -> Result<Chart, Status> {
        let mut chart = query.empty_chart()?;
        let step = ((chart.step_seconds * 1e6) as u64).max(1);
        let reading = Reading {
            stream: query.stream,
            selection: Selection {
                from: Some(Position::before(chart.from.0).to_string()),
                publisher: Some(query.publisher),
                topics: query.topics,
                domain: query.domain.unwrap_or_default(),
                ..Selection::default()
            },
            limit: None,
            follows: false,
        };
        let (mut batches, began) = (self.read_decoded(reading).await?, Instant::now());
        let (mut places, mut reached) = (BTreeMap::<String, BTreeMap<String, usize>>::new(), chart.from.0);
        while let Some((batch, decoded)) = batches.try_next().await? {
            for (index, record) in batch.records.iter().enumerate() {
                let (topic, json) = (
                    &record.message.topic,
                    decoded.get(index).and_then(|it| it.json.as_ref()),
                );
                let payload = json.map_or(&record.message.payload[..], String::as_bytes);
                each_number(payload, &mut |field, value| {
                    if query.field.as_ref().is_some_and(|wanted| wanted != field) {
                        return;
                    }
                    let place = places
                        .get(topic)
                        .and_then(|fields| fields.get(field))
                        .copied()
                        .or_else(|| {
                            let place = chart.add_series(topic, field)?;
                            places.entry(topic.clone()).or_default().insert(field.to_owned(), place);
                            Some(place)
                        });
                    if let Some(place) = place {
                        chart.series[place].add(record.at, value, step);
                    }
                });
                (chart.records, reached) = (chart.records + 1, record.at);
                tokio::task::coop::consume_budget().await;
            }
            if reached > chart.until.0 {
                break;
            }
            if batch.has_more && began.elapsed() >= ANSWER_TIME {
                chart.read_until = Some(Time(reached));
                break;
            }
        }
        chart.series.iter_mut().for_each(|series| series.mark_gaps(step));
        chart
            .series
            .sort_by_cached_key(|it| (it.topic.clone(), it.field.clone()));
        Ok(chart)
    }
}

impl SeriesQuery {
    fn empty_chart(&self) -> Result<Chart, Status> {
        let steps @ 1..=STEPS_MAX = self.steps.unwrap_or(STEPS_DEFAULT) else {
            return Err(Status::invalid_argument(format!("`steps` is from 1 to {STEPS_MAX}")));
        };
        let text = self.from.as_deref().unwrap_or("1h");
        let from = Time::parse_past(text).or_else(|| Time::parse_past(&format!("{text}T00:00:00Z")));
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        let from = from.filter(|from| from.0 < now).ok_or_else(|| {
            Status::invalid_argument("`from` is a duration ago such as 1d, or a past time such as 2026-01-31T12:00:00Z")
        })?;
        Ok(Chart {
            // In whole milliseconds, so that the next request has the same steps.
            step_seconds: ((now - from.0) / 1000 / u64::from(steps)).max(1) as f64 / 1e3,
            from,
            until: Time(now),
            records: 0,
            read_until: None,
            series: Vec::new(),
            has_more_series: false,
        })
    }
}

impl Chart {
    /// Returns its place, if there is room.
    fn add_series(&mut self, topic: &str, field: &str) -> Option<usize> {
        if self.series.len() >= SERIES_MAX {
            self.has_more_series = true;
            return None;
        }
        let (topic, field, points) = (topic.to_owned(), field.to_owned(), Vec::new());
        self.series.push(FieldSeries { topic, field, points });
        Some(self.series.len() - 1)
    }
}

impl FieldSeries {
    /// Adds a value that is not older than the others. Times are microseconds.
    fn add(&mut self, at: u64, value: f64, step: u64) {
        match self.points.last_mut().filter(|last| last.first.0 / step >= at / step) {
            Some(point) => {
                (point.last, point.count) = (Time(at), point.count + 1);
                (point.min, point.max) = (point.min.min(value), point.max.max(value));
                // A sum could overflow.
                point.mean += value / point.count as f64 - point.mean / point.count as f64;
            }
            None => self.points.push(SeriesPoint {
                first: Time(at),
                last: Time(at),
                count: 1,
                min: value,
                mean: value,
                max: value,
                follows_gap: false,
            }),
        }
    }

    fn mark_gaps(&mut self, step: u64) {
        let longest = step.max(self.usual_interval().saturating_mul(GAP_INTERVALS));
        let mut last = u64::MAX;
        for point in &mut self.points {
            (point.follows_gap, last) = (point.first.0.saturating_sub(last) > longest, point.last.0);
        }
    }

    /// The median of the times between two values. Fewer than three of them show no habit, and give 0.
    fn usual_interval(&self) -> u64 {
        let between = self
            .points
            .windows(2)
            .map(|two| (two[1].first.0.saturating_sub(two[0].last.0), 1));
        let within = self.points.iter().filter(|it| it.count > 1);
        let within = within.map(|it| (it.last.0.saturating_sub(it.first.0) / (it.count - 1), it.count - 1));
        let mut intervals = Vec::from_iter(between.chain(within));
        intervals.sort_unstable();
        let (all, mut passed) = (intervals.iter().map(|(_, times)| times).sum::<u64>(), 0);
        let median = intervals.into_iter().find(|(_, times)| {
            passed += times;
            2 * passed >= all
        });
        median.filter(|_| all >= 3).map_or(0, |(interval, _)| interval)
    }
}

/// Gives `take` each number of a payload with the name of its field.
fn each_number(payload: &[u8], take: &mut dyn FnMut(&str, f64)) {
    if let Ok(document) = Document::json(payload) {
        walk(document.root(), "", 0, take);
    } else if let Some(value) = heronry_payload::text(payload).ok().and_then(number_in) {
        take("value", value);
    }
}

fn walk(node: Node<'_>, path: &str, depth: usize, take: &mut dyn FnMut(&str, f64)) {
    if depth > DEPTH_MAX || path.len() > NAME_BYTES_MAX {
        return;
    }
    let below = |name: &str| match (path, name) {
        ("", _) => name.to_owned(),
        // A twin has `{"Power": {"value": 8.5, "unit": "W"}}`.
        (_, "value") => path.to_owned(),
        _ => format!("{path}.{name}"),
    };
    match node.kind() {
        Kind::Object => {
            for (name, member) in node.members() {
                walk(member, &below(&name), depth + 1, take);
            }
        }
        Kind::Array => {
            for (index, element) in node.elements().enumerate() {
                // The place of a record of SenML or a metric of Sparkplug differs between messages; its name does not.
                let named = |(name, value)| Some((element.get(name)?.as_str()?, element.get(value)?));
                match [("n", "v"), ("n", "vb"), ("name", "value")].into_iter().find_map(named) {
                    Some((name, value)) => walk(value, &below(&name), depth + 1, take),
                    None => walk(element, &below(&index.to_string()), depth + 1, take),
                }
            }
        }
        _ => {
            if let Some(value) = number_in(node.as_json().trim_matches('"')) {
                take(if path.is_empty() { "value" } else { path }, value);
            }
        }
    }
}

fn number_in(text: &str) -> Option<f64> {
    match text.trim() {
        "true" | "ON" | "on" => Some(1.0),
        "false" | "OFF" | "off" => Some(0.0),
        number => number.parse().ok().filter(|value: &f64| value.is_finite()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_named_by_their_fields() {
        for (payload, expected) in [
            (" 21.5\n", "value=21.5"),
            ("OFF", "value=0"),
            ("ON\0", "value=1"),
            ("{\"t\":2}\0", "t=2"),
            (
                r#"{"a":{"b":[1,"2.5"]},"on":true,"t":"NaN","n":null}"#,
                "a.b.0=1 a.b.1=2.5 on=1",
            ),
            (r#"{"Power":{"value":8.5,"unit":"W"}}"#, "Power=8.5"),
            (r#"[{"n":"volt","v":3,"t":9}]"#, "volt=3"),
            (r#"{"metrics":[{"name":"rpm","value":7,"time":9}]}"#, "metrics.rpm=7"),
            ("1e999", ""),
            ("{", ""),
        ] {
            let mut found = Vec::new();
            each_number(payload.as_bytes(), &mut |field, value| {
                found.push(format!("{field}={value}"));
            });
            assert_eq!(found.join(" "), expected, "{payload}");
        }
    }

    #[test]
    fn an_unusual_silence_is_a_gap() {
        for (times, gaps) in [
            (&[0, 60, 120, 181, 240][..], &[0_u64; 0][..]),
            (&[0, 60, 120, 900, 960], &[900]),
            (&[0, 900], &[900]),
            (&[0, 1, 2, 3, 12, 13], &[]),
            (&[0, 1, 2, 100, 101, 102, 200, 201, 202, 300], &[100, 200, 300]),
        ] {
            let (topic, field, points) = Default::default();
            let mut series = FieldSeries { topic, field, points };
            times.iter().for_each(|at| series.add(*at, 1.0, 10));
            series.mark_gaps(10);
            let found = series.points.iter().filter(|it| it.follows_gap);
            assert_eq!(Vec::from_iter(found.map(|it| it.first.0)), gaps, "{times:?}");
        }
    }
}
