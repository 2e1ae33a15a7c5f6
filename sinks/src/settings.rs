//! Settings of a sink: its target, filter and columns, as the API, `apply` files and the catalog have them.

use std::{collections::BTreeMap, num::NonZeroU32, time::Duration};

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Column, Condition, Format, PlainFields, Retained, Sasl, Secret, Size, Source, TimeZone,
    secret::{HIDDEN, hide_in_url},
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The target of a sink, and what it gets.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "SinkSettings")]
pub struct Settings {
    /// The URL of the target, such as `postgres://iot@db.example.org/iot`. A password in it is shown as `***`.
    pub to: String,
    /// Conditions that a record must all meet, such as `/temperature > 30`. Other records are skipped.
    #[serde(rename = "where", skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// What is written of a record [default: id, time, topic, publisher and payload].
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "crate::mapping::columns")]
    pub columns: Vec<Column>,
    /// A list that gives a row for each element: a pointer such as `/metrics`, or `payload`. Columns and conditions name
    /// the element's values as `each/POINTER`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub each: Option<Source>,
    /// The zone of times that have none, such as `Europe/Berlin`, `UTC` or `+01:00`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<TimeZone>,
    /// The password of the user that the URL names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<Secret>,
    /// The authorities, in PEM, that the target's certificate is checked against [default: the public ones].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca: Option<Secret>,
    /// A certificate chain, in PEM, that is shown to the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<Secret>,
    /// The private key of `certificate`, in PEM.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_key: Option<Secret>,
    /// How long the target may take to answer [default: 30s].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// PostgreSQL: the table, as `NAME` or `SCHEMA.NAME` [default: `heronry_records`]. With `upsert` that is `heronry_latest`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// PostgreSQL: the columns of a key, for which the table keeps only the newest row.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub upsert: Vec<String>,
    /// PostgreSQL: the column with the time or number that tells the newest row [default: the first with a device's time,
    /// or else the arrival].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_by: Option<String>,
    /// HTTP: `json`, or `influx` for the line protocol [default: `json`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<Format>,
    /// HTTP: the text for each record in place of a format, with columns or pieces such as `{{topic}}` and `{{/rh}}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub template: Option<String>,
    /// HTTP: the type of the body, which decides how values are escaped and records are joined [default:
    /// `application/x-ndjson`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    /// HTTP: further headers of each request, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
    /// HTTP: the records in one request at most [default: 1000].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub batch_records: Option<u32>,
    /// Line protocol: the measurement [default: `heronry_records`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub measurement: Option<String>,
    /// Line protocol: the columns that are tags [default: those from the topic or the publisher].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Line protocol: a plain payload's field is `typed`, as `plain_number`, or `short`, as `value` [default: `typed` for
    /// a new sink].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plain_fields: Option<PlainFields>,
    /// Kafka: the piece of a record that is its key, such as `topic` or `topic.2` [default: `publisher`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<Source>,
    /// Kafka: `plain`, `scram-sha-256` or `scram-sha-512` [default: `plain`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sasl: Option<Sasl>,
    /// S3: the URL of a store that is not Amazon's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// S3: the region of the bucket [default: `us-east-1`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// S3: the ID of an access key [default: the `AWS_` variables where the sink runs].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key: Option<Secret>,
    /// S3: the secret of that key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<Secret>,
    /// S3: the bytes of lines, before compression, at which objects are written [default: 32MiB].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_size: Option<Size>,
    /// S3: how long a record waits for others before objects are written [default: 1m].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object_wait: Option<Span>,
    /// MQTT: the topics, each as `PATTERN in|out|both QOS LOCAL-PREFIX REMOTE-PREFIX` [default: all, out, with QoS 1].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub bridge: Vec<String>,
    /// MQTT: the client identifier at the other broker [default: one of the sink's own].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<String>,
    /// MQTT: a topic of the other broker that retains 1 while the sink is connected, and else 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_topic: Option<String>,
    /// MQTT: retained values go out `on-change`, or also all of them `at-connect` [default: `on-change`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained: Option<Retained>,
    /// MQTT: the publishes in a second at most [default: no limit].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<NonZeroU32>,
}

/// A duration that is written as `30s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
#[schemars(inline)]
pub struct Span(#[serde(with = "units::Time")] pub Duration);

impl Settings {
    /// The scheme of the URL, such as `postgres`; empty without one.
    pub fn scheme(&self) -> &str {
        self.to.split_once("://").map_or("", |(scheme, _)| scheme)
    }

    /// How long the target may take to answer.
    pub fn timeout(&self) -> Duration {
        self.timeout.map_or(TIMEOUT, |span| span.0)
    }

    /// The filters of the local topics that a bridge sends out; none for another target.
    pub fn outward_filters(&self) -> Vec<String> {
        #[cfg(feature = "mqtt")]
        if crate::mqtt::KIND.schemes.contains(&self.scheme()) {
            return crate::mqtt::outward_filters(self);
        }
        Vec::new()
    }

    /// The settings for answers, logs and audit entries, with `***` in place of each secret.
    #[must_use]
    pub fn shown(&self) -> Self {
        let mut shown = self.clone();
        shown.to = hide_in_url(&self.to);
        for (_, secret) in shown.secrets() {
            if let Secret::Value(text) = secret {
                HIDDEN.clone_into(text);
            }
        }
        shown
    }

    /// Puts back what [`shown`](Self::shown) has hidden of the sink's former settings. With another URL nothing is put
    /// back, and [`check`](crate::check) asks for the secrets: they are sent only where their owner has sent them.
    pub fn restore_secrets(&mut self, former: &Self) {
        if self.to == hide_in_url(&former.to) {
            self.to.clone_from(&former.to);
        }
        if self.to != former.to {
            return;
        }
        let mut former = former.clone();
        let former = former.secrets();
        for (name, secret) in self.secrets() {
            if matches!(secret, Secret::Value(text) if text == HIDDEN)
                && let Some((_, kept)) = former.iter().find(|(other, _)| *other == name)
            {
                secret.clone_from(kept);
            }
        }
    }

    /// Keeps the names of fields that the sink's former settings have, unless these name others. Stored settings
    /// without `plain_fields` mean the short names.
    pub fn keep_fields(&mut self, former: &Self) {
        self.plain_fields = match (self.format, former.format) {
            (Some(Format::Influx), Some(Format::Influx)) => self.plain_fields.or(former.plain_fields),
            (Some(Format::Influx), _) => self.plain_fields.or(Some(PlainFields::Typed)),
            _ => None,
        };
    }

    /// All secrets, each with the name of its setting.
    pub(crate) fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        let named = [
            ("password", &mut self.password),
            ("ca", &mut self.ca),
            ("certificate", &mut self.certificate),
            ("certificate_key", &mut self.certificate_key),
            ("access_key", &mut self.access_key),
            ("secret_key", &mut self.secret_key),
        ];
        let (named, headers) = (named.into_iter(), self.headers.iter_mut());
        named
            .filter_map(|(name, secret)| Some((name.to_owned(), secret.as_mut()?)))
            .chain(headers.map(|(name, secret)| (format!("headers.{name}"), secret)))
            .collect()
    }
}

impl std::fmt::Debug for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&serde_json::to_string(&self.shown()).map_err(|_| std::fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::testing::settings;

    #[test]
    fn only_a_sink_that_is_new_to_the_line_protocol_gets_the_typed_fields() {
        let (plain, typed) = (
            json!({"to": "", "format": "influx"}),
            json!({"to": "", "format": "influx", "plain_fields": "typed"}),
        );
        for (former, expected) in [(&json!({}), &typed), (&typed, &typed), (&plain, &plain)] {
            let mut new = settings(plain.clone());
            new.keep_fields(&settings(former.clone()));
            assert_eq!(json!(new), *expected);
        }
    }

    #[test]
    fn hidden_secrets_come_back_only_for_the_same_url() {
        let stored = settings(json!({"to": "postgres://a:one@db/x", "certificate_key": {"value": "two"}}));
        assert!(!format!("{stored:?}").contains("one") && !format!("{stored:?}").contains("two"));

        let mut same = stored.shown();
        same.restore_secrets(&stored);
        assert_eq!(same, stored);

        let mut elsewhere = stored.shown();
        elsewhere.to = "postgres://a:***@other/x".to_owned();
        let before = elsewhere.clone();
        elsewhere.restore_secrets(&stored);
        assert_eq!(elsewhere, before);
    }
}
