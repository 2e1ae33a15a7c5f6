//! Sinks in the Admin service: their settings, who is trusted with them, and the test with a sample.

use std::time::Duration;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use futures::TryStreamExt as _;
use heronry_broker::{
    levels,
    link::{
        mqtt::Message,
        streams::{Consumer, Record, Sink},
    },
};
use heronry_mqtt::topic::is_name;
use heronry_node_clock::unix_micros;
use heronry_node_sinks as sinks;
use heronry_sinks::{Settings, Trial, TrialRows};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::time::timeout;
use tonic::Status;

use super::{
    ConsumerSettings, Reading, Selection,
    changes::{sink_in, stream_in},
};
use crate::{Role, api::non_empty, service::AdminService};

/// How long a test looks for a record that passes the sink's filters.
const SEARCH_TIME: Duration = Duration::from_secs(5);

/// The settings of a sink. Null takes one of the target's away.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default)]
#[schemars(rename = "SinkRequest")]
pub struct SinkSettings {
    /// The sink's name
    #[schemars(example = &"database")]
    pub name: String,
    /// The name of the stream that it reads
    #[arg(long, default_value = "", hide_default_value = true)]
    pub stream: String,
    /// Where a new one begins: `beginning` (the default), `end`, a time, a duration ago such as `1h`, or a position
    #[arg(long, value_name = "WHERE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// It gets only the records whose topic matches one of these MQTT filters
    #[arg(long, value_name = "FILTER", num_args = 1..)]
    pub topics: Option<Vec<String>>,
    /// Where the records that do not fit are published; by default `dead-letters/STREAM/NAME`
    #[arg(long, value_name = "TOPIC")]
    pub(crate) dead_letter_topic: Option<String>,
    /// Those of [`Settings`] that are named.
    #[arg(skip)]
    #[serde(flatten)]
    #[schemars(with = "Settings")]
    pub target: Map<String, Value>,
}

/// A record for a test. Without `topic` and `payload` it is the latest that the sink's stream has for it.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct Sample {
    /// The topic of a sample; without this and its payload, the sample is the stream's latest record
    #[arg(long)]
    pub topic: Option<String>,
    /// The payload of that sample
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub payload: Option<String>,
    /// The same in Base64, for one that is no text
    #[arg(long, value_name = "BASE64", conflicts_with = "payload")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) payload_base64: Option<String>,
    /// Its publisher, such as `meter-7@localhost/meter-7`
    #[arg(long, value_name = "JID")]
    pub(crate) publisher: Option<String>,
}

/// What a sink would do with a sample.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SinkTrial {
    /// The topic of the sample; null if there is none.
    pub topic: Option<String>,
    /// The values that it would write. There are none if the sample is skipped or rejected.
    pub row: Vec<SinkCell>,
    /// The next rows of a sink with `each`, 99 at most.
    #[serde(default)]
    pub further_rows: Vec<Vec<SinkCell>>,
    /// The number of all rows.
    #[serde(default)]
    pub row_count: usize,
    /// What the target would be sent, if that is more than the row.
    pub text: Option<String>,
    /// The filter or condition that the sample does not meet.
    pub skipped: Option<String>,
    /// Why the sample would be a dead letter.
    pub rejected: Option<String>,
    /// Why the node that is asked cannot use the target.
    pub problem: Option<String>,
}

/// One value of a row.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SinkCell {
    /// The name of the column or field.
    pub column: String,
    /// The value, written as JSON.
    pub value: String,
}

impl SinkSettings {
    /// The settings of a sink, without its secrets.
    pub(crate) fn shown(sink: &Sink, consumer: &Consumer) -> Self {
        Self {
            name: sink.name.clone(),
            stream: sink.stream.clone(),
            start: None,
            topics: Some(consumer.topics.clone()),
            dead_letter_topic: non_empty(consumer.dead_letter_topic.clone()),
            target: members(&stored(sink).shown()),
        }
    }

    /// The URL of the target; empty if it is not named.
    pub fn url(&self) -> &str {
        self.target.get("to").and_then(Value::as_str).unwrap_or_default()
    }

    /// The sink that these settings make of a former one, or a sentence about the first that is wrong. What they leave
    /// out stays, unless they are `whole`. `may_trust`: the caller administers the cluster.
    ///
    /// Trust goes with the URL: an administrator who changes something else does not vouch for a tenant's. The secrets
    /// of a trusted sink are kept only while it is trusted, and a sink that becomes trusted keeps nothing of a tenant's.
    pub(crate) fn onto(
        &self,
        former: Option<(&Sink, &Consumer)>,
        is_whole: bool,
        may_trust: bool,
    ) -> Result<(Sink, Consumer, Settings), String> {
        let (sink, consumer) = former.unzip();
        let stream = match (sink, self.stream.as_str()) {
            (None, "") => return Err("a sink needs a `stream`".to_owned()),
            (None, named) => named,
            (Some(sink), named) if named.is_empty() || named == sink.stream => &sink.stream,
            (Some(sink), _) => {
                return Err(format!(
                    "the sink reads {}: for another stream add another",
                    sink.stream
                ));
            }
        };
        let was_trusted = sink.is_some_and(|sink| sink.is_trusted);
        let is_trusted = may_trust && (was_trusted || !self.url().is_empty());
        let is_whole = is_whole || (is_trusted && !was_trusted);
        let before = sink.map(stored).unwrap_or_default();
        let mut target = if is_whole { Map::new() } else { members(&before.shown()) };
        target.extend(self.target.clone());
        target.retain(|_, value| !value.is_null());
        let mut settings = parsed(target)?;
        settings.keep_fields(&before);
        if is_trusted == was_trusted {
            settings.restore_secrets(&before);
        }
        let position = ConsumerSettings {
            stream: stream.to_owned(),
            name: self.name.clone(),
            start: self.start.clone(),
            topics: self.topics.clone(),
            dead_letter_topic: self.dead_letter_topic.clone(),
            ..ConsumerSettings::default()
        };
        let mut consumer = position.onto(consumer.filter(|_| !is_whole).cloned().unwrap_or_default(), "")?;
        consumer.is_sink = true;
        let needs_level = settings.each.is_some()
            || settings.time_zone.is_some()
            || !settings.upsert.is_empty()
            || settings.reads_attributes();
        let sink = Sink {
            name: self.name.clone(),
            stream: stream.to_owned(),
            version: 0,
            settings: json!(settings).to_string(),
            is_trusted,
            level: if needs_level { levels::SINK_ROWS } else { 0 },
        };
        Ok((sink, consumer, settings))
    }
}

impl std::fmt::Debug for SinkSettings {
    /// The target is left out, for its secrets.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SinkSettings")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl AdminService {
    /// What [`SinkSettings::onto`] makes, if the caller may have it.
    pub(super) async fn checked_sink(
        &self,
        new: &SinkSettings,
        former: Option<(&Sink, &Consumer)>,
    ) -> Result<(Sink, Consumer, Settings), Status> {
        let made = new.onto(former, false, self.caller().domain.is_none());
        let (sink, consumer, settings) = made.map_err(Status::invalid_argument)?;
        let checked = sinks::check(self.config(), &settings, sink.is_trusted).await;
        checked.map_err(Status::invalid_argument)?;
        Ok((sink, consumer, settings))
    }

    /// Connects to the target of a sink, and tells what it would write for a sample. With further settings it is the
    /// sink as they would make or change it. Nothing is written or stored.
    pub(crate) async fn test_sink(
        &self,
        domain: &str,
        new: &SinkSettings,
        sample: Sample,
    ) -> Result<SinkTrial, Status> {
        let domain = self.domain_for(domain, Role::Administrator)?;
        let catalog = self.catalog(&domain).await?;
        let former = match sink_in(&catalog, &new.name) {
            Err(_) if !new.url().is_empty() => None,
            found => Some(found?),
        };
        let (sink, consumer, settings) = self.checked_sink(new, former).await?;
        let sample = match sample.record()? {
            None => timeout(SEARCH_TIME, self.latest_record(&domain, &consumer))
                .await
                .unwrap_or(Ok(None))?,
            given => given,
        };
        let stream = stream_in(&catalog, &sink.stream).cloned().unwrap_or_default();
        let sample = match sample {
            Some(record) => {
                let completed = sinks::sample(self.broker(), (&domain, &stream), &settings, record).await;
                Some(completed.map_err(|problem| Status::unavailable(problem.0))?)
            }
            None => None,
        };
        let shown = SinkSettings::shown(&sink, &consumer);
        self.audit_in(&domain, "test-sink", &format!("{domain} {} {}", sink.name, shown.url()));
        let tested = sinks::test(self.config(), &settings, sink.is_trusted, sample.as_ref()).await;
        let mut trial = SinkTrial {
            topic: sample.map(|sample| sample.topic),
            problem: tested.problem,
            ..SinkTrial::default()
        };
        let topic = trial.topic.clone().unwrap_or_default();
        let misses = |filters: &[String]| {
            !filters.is_empty()
                && !filters
                    .iter()
                    .any(|filter| heronry_mqtt::topic::matches(filter, &topic))
        };
        match tested.trial {
            None => {}
            Some(_) if misses(&stream.topics) => {
                let filters = stream.topics.join(" or ");
                trial.skipped = Some(format!("{filters}, so the stream {} does not record it", sink.stream));
            }
            Some(_) if misses(&consumer.topics) => trial.skipped = Some(consumer.topics.join(" or ")),
            Some((Trial::Skipped(condition), _)) => trial.skipped = Some(condition),
            Some((Trial::Rejected(reason), _)) => trial.rejected = Some(reason),
            Some((Trial::Written { text, .. }, TrialRows { shown, count })) => {
                let cell = |(column, value): (String, heronry_sinks::Value)| SinkCell {
                    column,
                    value: value.to_json().into_owned(),
                };
                let mut rows = shown.into_iter().map(|row| Vec::from_iter(row.into_iter().map(cell)));
                trial.row = rows.next().unwrap_or_default();
                (trial.further_rows, trial.row_count, trial.text) = (rows.collect(), count, text);
            }
        }
        Ok(trial)
    }

    async fn latest_record(&self, domain: &str, of: &Consumer) -> Result<Option<Record>, Status> {
        let reading = Reading {
            stream: of.stream.clone(),
            selection: Selection {
                last: Some(1),
                topics: of.topics.clone(),
                domain: domain.to_owned(),
                ..Selection::default()
            },
            limit: Some(1),
            follows: false,
        };
        let batches = self.read_stream(reading).await?;
        let mut records: Vec<Record> = batches.map_ok(|batch| batch.records).try_concat().await?;
        Ok(records.pop())
    }
}

impl Sample {
    fn record(self) -> Result<Option<Record>, Status> {
        let wrong = || Status::invalid_argument("`payload_base64` is Base64, and stands in place of `payload`");
        let payload = match (self.payload, self.payload_base64) {
            (text, None) => text.map(String::into_bytes),
            (None, Some(text)) => Some(STANDARD.decode(text.replace(['\r', '\n'], "")).map_err(|_| wrong())?),
            (Some(_), Some(_)) => return Err(wrong()),
        };
        let topic = match (self.topic, &payload) {
            (None, None) => return Ok(None),
            (Some(topic), _) if is_name(&topic) => topic,
            _ => return Err(Status::invalid_argument("a sample needs a `topic`, without wildcards")),
        };
        Ok(Some(Record {
            at: unix_micros(),
            publisher: self.publisher.unwrap_or_else(|| "sample@localhost/sample".to_owned()),
            message: Message {
                topic,
                payload: payload.unwrap_or_default().into(),
                qos: 1,
                ..Message::default()
            },
            ..Record::default()
        }))
    }
}

/// The settings of a sink in the catalog. Those of a newer version count as none.
fn stored(sink: &Sink) -> Settings {
    serde_json::from_str(&sink.settings).unwrap_or_default()
}

fn members(settings: &Settings) -> Map<String, Value> {
    serde_json::from_value(json!(settings)).unwrap_or_default()
}

fn parsed(target: Map<String, Value>) -> Result<Settings, String> {
    let settings: Settings = serde_path_to_error::deserialize(Value::Object(target)).map_err(|error| {
        let (key, why) = (error.path(), error.inner().to_string());
        // serde would repeat a secret that is written as a plain text.
        match why.contains("`file`, `env`, `value`") {
            true => format!("`{key}` must be a table with one of `file`, `env` or `value`"),
            false => format!("`{key}`: {why}"),
        }
    })?;
    match settings.to.is_empty() {
        true => Err("a sink needs `to`, the URL of its target".to_owned()),
        false => Ok(settings),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "postgres://iot:hunter2@db.example/iot";

    fn made(settings: Value, former: Option<&(Sink, Consumer)>, may_trust: bool) -> Result<(Sink, Consumer), String> {
        let settings: SinkSettings = serde_json::from_value(settings).unwrap();
        let made = settings.onto(former.map(|(sink, consumer)| (sink, consumer)), false, may_trust);
        made.map(|(sink, consumer, _)| (sink, consumer))
    }

    fn with_secrets(is_trusted: bool) -> (Sink, Consumer) {
        let settings = json!({"stream": "s", "topics": ["a"], "to": URL, "ca": {"value": "hunter2"}, "table": "t"});
        made(settings, None, is_trusted).unwrap()
    }

    #[test]
    fn a_change_keeps_the_secrets_that_no_answer_shows() {
        let former = with_secrets(true);
        let shown = json!(SinkSettings::shown(&former.0, &former.1));
        assert!(!shown.to_string().contains("hunter2"), "{shown}");
        for same in [shown, json!({})] {
            assert_eq!(made(same, Some(&former), true).as_ref(), Ok(&former));
        }
        let (sink, _) = made(json!({"table": null}), Some(&former), true).unwrap();
        assert_eq!(
            (stored(&sink).table, sink.settings.matches("hunter2").count()),
            (None, 2)
        );
    }

    #[test]
    fn trust_and_secrets_pass_neither_to_a_tenant_nor_to_another_url() {
        let (sink, _) = made(json!({"table": "u"}), Some(&with_secrets(true)), false).unwrap();
        assert!(!sink.is_trusted && !sink.settings.contains("hunter2"));

        let (sink, _) = made(
            json!({"to": "postgres://other.example"}),
            Some(&with_secrets(false)),
            false,
        )
        .unwrap();
        assert!(!sink.settings.contains("hunter2"));

        let is_trusted = |change| made(change, Some(&with_secrets(false)), true).unwrap().0.is_trusted;
        assert_eq!(
            [json!({"table": "u"}), json!({"to": URL})].map(is_trusted),
            [false, true]
        );
    }

    #[test]
    fn a_sink_that_becomes_trusted_has_only_what_is_named() {
        let named = json!({"stream": "s", "to": URL});
        assert_eq!(
            made(named.clone(), Some(&with_secrets(false)), true),
            made(named, None, true)
        );
    }

    #[test]
    fn a_mistake_is_named_without_its_secret() {
        for (settings, words) in [
            (json!({"to": URL}), "needs a `stream`"),
            (json!({"stream": "s"}), "needs `to`"),
            (json!({"stream": "s", "to": URL, "tabel": "t"}), "unknown field `tabel`"),
            (
                json!({"stream": "s", "to": URL, "password": "hunter2"}),
                "`password` must be a table",
            ),
            (
                json!({"stream": "s", "to": URL, "headers": {"a": "hunter2"}}),
                "`headers.a` must be a table",
            ),
        ] {
            let sentence = made(settings, None, true).unwrap_err();
            assert!(sentence.contains(words) && !sentence.contains("hunter2"), "{sentence}");
        }
    }
}
