//! Settings of streams and consumers as people write them: in flags, in JSON and in the file of `heronry apply`.
//!
//! A setting that is left out stays as it is, or has its default in what is new. The doc comments of the fields are the
//! help of the flags and their text in the API's description.

use std::{collections::HashSet, time::Duration};

use bytesize::ByteSize;
use heronry_broker::link::streams::{self as stored, Consumer, Position, RecordId, Start, Stream, Unique};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{api::Time, domains::account_of, policy_file::shortened};

/// The age of a stream that keeps its records however old they are.
const FOREVER: &str = "forever";

/// The size of a stream without a bound.
const UNLIMITED: &str = "unlimited";

/// The key of a stream that records repeats too.
const NO_KEY: &str = "none";

/// The account of a consumer that is for all accounts.
const ANYBODY: &str = "*";

/// The settings of a stream.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct StreamSettings {
    /// The stream's name
    #[schemars(example = &"readings")]
    pub name: String,
    /// The MQTT filters whose publishes it records, such as `devices/#`
    #[arg(long, value_name = "FILTER", num_args = 1..)]
    #[schemars(example = ["devices/#"])]
    pub topics: Option<Vec<String>>,
    /// The age at which a record is deleted, such as `7d`, or `forever`
    #[arg(long, value_name = "TIME")]
    pub(crate) max_age: Option<String>,
    /// The most that it keeps, such as `50GiB`, or `unlimited`
    #[arg(long, value_name = "SIZE")]
    pub(crate) max_bytes: Option<Size>,
    /// What happens at that size
    #[arg(long, value_name = "WHAT")]
    pub(crate) when_full: Option<WhenFull>,
    /// Record a repeated message once, if it has a counter or a time here: at a JSON pointer such as `/seq`, in
    /// `property.NAME`, or anywhere in its `payload`; `none` switches that off
    #[arg(long, value_name = "KEY")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unique_by: Option<String>,
    /// How long after a record a repeat of it is recognized, up to `24h`; by default `10m`
    #[arg(long, value_name = "TIME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) unique_within: Option<String>,
}

/// A number of bytes, or a text with a unit.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a size such as \"50GiB\"")]
#[schemars(inline)]
pub(crate) enum Size {
    Bytes(u64),
    Text(String),
}

/// What a full stream does.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub(crate) enum WhenFull {
    /// It deletes its oldest records, whether or not they are consumed
    DropOldest,
    /// It deletes only records that all its consumers have acknowledged, and else refuses publishes
    Refuse,
}

/// The settings of a consumer.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema, clap::Args)]
#[serde(default, deny_unknown_fields)]
pub struct ConsumerSettings {
    /// The name of its stream
    pub stream: String,
    /// The consumer's name
    #[schemars(example = &"billing")]
    pub name: String,
    /// Where a new one begins: `beginning` (the default), `end`, a time, a duration ago such as `1h`, or a position
    #[arg(long, value_name = "WHERE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<String>,
    /// It gets only the records whose topic matches one of these MQTT filters
    #[arg(long, value_name = "FILTER", num_args = 1..)]
    pub topics: Option<Vec<String>>,
    /// The only account whose clients may be its members, or `*` for all that may subscribe to it (the default)
    #[arg(long)]
    pub account: Option<String>,
    /// The records of one publisher are at one member at a time
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) ordered: Option<bool>,
    /// The time after which a record that is not acknowledged is given out again; by default `30s`
    #[arg(long, value_name = "TIME")]
    pub(crate) ack_timeout: Option<String>,
    /// How often a record is given out before it is a dead letter; by default 10
    #[arg(long, value_name = "NUMBER")]
    pub(crate) tries_max: Option<u32>,
    /// Where its dead letters are published; by default `dead-letters/STREAM/NAME`
    #[arg(long, value_name = "TOPIC")]
    pub(crate) dead_letter_topic: Option<String>,
}

impl StreamSettings {
    /// The stream that these settings make of `base`, or a sentence about the first that is wrong.
    pub(crate) fn onto(&self, base: Stream) -> Result<Stream, String> {
        let max_age = match self.max_age.as_deref() {
            None => base.max_age,
            Some(FOREVER) => 0,
            Some(text) => duration("max_age", text, "7d, or `forever`")?.as_secs().max(1),
        };
        let when_full = self.when_full.map(|when_full| match when_full {
            WhenFull::DropOldest => stored::WhenFull::DropOldest.into(),
            WhenFull::Refuse => stored::WhenFull::Refuse.into(),
        });
        Ok(Stream {
            name: self.name.clone(),
            topics: self.topics.as_deref().map_or(base.topics, distinct),
            max_age,
            max_bytes: self.max_bytes.as_ref().map_or(Ok(base.max_bytes), Size::bytes)?,
            when_full: when_full.unwrap_or(base.when_full),
            unique: self.unique(base.unique)?,
            ..base
        })
    }

    fn unique(&self, base: Option<Unique>) -> Result<Option<Unique>, String> {
        let (by, within) = base.map(|it| (it.by, it.within)).unzip();
        let by = self.unique_by.clone().or(by).filter(|by| by != NO_KEY);
        let within = match self.unique_within.as_deref() {
            None => within.unwrap_or(Unique::WITHIN),
            Some(_) if by.is_none() => return Err("`unique_within` needs `unique_by`, such as `/seq`".to_owned()),
            Some(text) => duration("unique_within", text, "10m")?.as_secs().max(1),
        };
        Ok(by.map(|by| Unique { by, within }))
    }
}

impl From<&Stream> for StreamSettings {
    fn from(stream: &Stream) -> Self {
        Self {
            name: stream.name.clone(),
            topics: Some(stream.topics.clone()),
            max_age: Some(match stream.max_age {
                0 => FOREVER.to_owned(),
                seconds => written(seconds.saturating_mul(1000)),
            }),
            max_bytes: Some(Size::Text(match stream.max_bytes {
                0 => UNLIMITED.to_owned(),
                bytes => heronry_gateway::units::bytes::display(bytes as usize).replace(' ', ""),
            })),
            when_full: Some(match stream.when_full() {
                stored::WhenFull::DropOldest => WhenFull::DropOldest,
                stored::WhenFull::Refuse => WhenFull::Refuse,
            }),
            unique_by: stream.unique.as_ref().map(|it| it.by.clone()),
            unique_within: stream.unique.as_ref().map(|it| written(it.within.saturating_mul(1000))),
        }
    }
}

impl Size {
    /// Its bytes; 0 is no bound.
    fn bytes(&self) -> Result<u64, String> {
        let bytes = match self {
            Self::Text(text) if text == UNLIMITED => return Ok(0),
            Self::Text(text) => text.parse().map_or(0, |size: ByteSize| size.as_u64()),
            Self::Bytes(bytes) => *bytes,
        };
        let wrong = || format!("`max_bytes` must be a size such as 50GiB, or `{UNLIMITED}`");
        Some(bytes).filter(|bytes| *bytes > 0).ok_or_else(wrong)
    }
}

impl From<String> for Size {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl ConsumerSettings {
    /// The consumer that these settings make of `base` in a domain, or a sentence about the first that is wrong.
    pub(crate) fn onto(&self, base: Consumer, domain: &str) -> Result<Consumer, String> {
        let account = match self.account.as_deref() {
            None => base.account,
            Some(ANYBODY) => String::new(),
            Some(name) => account_of(name, domain)?,
        };
        let ack_timeout = match self.ack_timeout.as_deref() {
            None => base.ack_timeout,
            Some(text) => u64::try_from(duration("ack_timeout", text, "30s")?.as_millis().max(1)).unwrap_or(u64::MAX),
        };
        if self.tries_max == Some(0) {
            return Err("`tries_max` must be at least 1".to_owned());
        }
        Ok(Consumer {
            stream: self.stream.clone(),
            name: self.name.clone(),
            start: self.start.as_deref().map_or(Ok(base.start), start)?,
            account,
            topics: self.topics.as_deref().map_or(base.topics, distinct),
            ack_timeout,
            tries_max: self.tries_max.unwrap_or(base.tries_max),
            dead_letter_topic: self.dead_letter_topic.clone().unwrap_or(base.dead_letter_topic),
            ordered: self.ordered.unwrap_or(base.ordered),
            ..base
        })
    }
}

impl From<&Consumer> for ConsumerSettings {
    fn from(consumer: &Consumer) -> Self {
        let named = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        Self {
            stream: consumer.stream.clone(),
            name: consumer.name.clone(),
            start: None,
            topics: Some(consumer.topics.clone()),
            account: named(&consumer.account).or_else(|| Some(ANYBODY.to_owned())),
            ordered: Some(consumer.ordered),
            ack_timeout: Some(written(consumer.time_out().as_millis() as u64)),
            tries_max: Some(consumer.tries()),
            dead_letter_topic: named(&consumer.dead_letter_topic),
        }
    }
}

/// The place in a stream that a text names. A time or the id of a record means the records from that time on.
pub(super) fn start(text: &str) -> Result<Start, String> {
    let time = Time::parse_past(text).or_else(|| Time::parse_past(&format!("{text}T00:00:00Z")));
    let id = text.parse::<RecordId>().ok().filter(|id| id.to_string() == text);
    let position = match (text, time.map(|time| time.0).or_else(|| id.map(|id| id.at))) {
        ("beginning" | "end", _) => Position::default(),
        (_, Some(time)) => Position::before(time),
        (_, None) => text.parse().map_err(|_| {
            format!(
                "{:?} is no place in a stream: write `beginning`, `end`, a duration ago such as 1h, a time such as \
                 2030-01-31T12:00:00Z, or a position",
                shortened(text)
            )
        })?,
    };
    let is_end = text == "end";
    Ok(Start { is_end, position })
}

/// Filters as the catalog has them.
fn distinct(filters: &[String]) -> Vec<String> {
    let mut seen = HashSet::new();
    filters.iter().filter(|filter| seen.insert(*filter)).cloned().collect()
}

fn duration(key: &str, text: &str, example: &str) -> Result<Duration, String> {
    let duration = humantime::parse_duration(text).ok().filter(|time| !time.is_zero());
    duration.ok_or_else(|| format!("`{key}` must be a duration such as {example}"))
}

/// Milliseconds in the largest unit in which they are whole.
fn written(millis: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let whole = units.into_iter().find(|(unit, _)| millis.is_multiple_of(*unit));
    let (unit, name) = whole.unwrap_or((1, "ms"));
    format!("{}{name}", millis / unit)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn stream(settings: Value, base: Stream) -> Result<Stream, String> {
        from_value::<StreamSettings>(settings).unwrap().onto(base)
    }

    #[test]
    fn settings_are_shown_as_they_are_written_and_those_left_out_stay() {
        let all = json!({"name": "a", "topics": ["#"], "max_age": "90d", "max_bytes": "50GiB", "when_full": "refuse"});
        let made = stream(all.clone(), Stream::default()).unwrap();
        assert_eq!(json!(StreamSettings::from(&made)), all);

        let changed = stream(json!({"name": "a", "max_age": "forever", "max_bytes": 7}), made.clone());
        let (max_age, max_bytes) = (0, 7);
        assert_eq!(
            changed,
            Ok(Stream {
                max_age,
                max_bytes,
                ..made
            })
        );
    }

    #[test]
    fn nothing_is_read_as_no_bound_by_mistake() {
        for (key, value) in [
            ("max_age", "0s"),
            ("max_age", "7"),
            ("max_bytes", "0"),
            ("max_bytes", "much"),
        ] {
            let sentence = stream(json!({key: value}), Stream::default()).unwrap_err();
            assert!(sentence.starts_with(&format!("`{key}` must be")), "{sentence}");
        }
        assert_eq!(stream(json!({"max_age": "5ms"}), Stream::default()).unwrap().max_age, 1);
    }

    #[test]
    fn a_place_is_a_word_a_time_an_id_or_a_position() {
        let before = Position::before(1_896_048_000_000_000);
        for text in [
            "2030-01-31",
            "2030-01-31T01:00:00+01:00",
            "1896048000000000-0003",
            &before.to_string(),
        ] {
            assert_eq!(start(text).unwrap().position, before, "{text}");
        }
        assert!(start("end").unwrap().is_end && start("beginning") == Ok(Start::default()));
        assert!(start("2h").unwrap().position.at < start("1h").unwrap().position.at);
        for text in ["", "now", "2030-01", "2030-02-31", "17"] {
            assert!(start(text).is_err(), "{text}");
        }
    }
}
