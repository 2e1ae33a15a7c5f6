//! Settings of a sink: its target, filter and columns, as the API, `apply` files and the catalog have them.

use std::time::Duration;

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    Column, Condition, Record, Secret,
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
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub columns: Vec<Column>,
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
    /// PostgreSQL: the table, as `NAME` or `SCHEMA.NAME` [default: `heronry_records`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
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

    /// Whether a record meets all conditions.
    pub fn admits(&self, record: &Record) -> bool {
        self.conditions.iter().all(|condition| condition.holds(record))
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

    /// All secrets, each with the name of its setting.
    pub(crate) fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        let named = [
            ("password", &mut self.password),
            ("ca", &mut self.ca),
            ("certificate", &mut self.certificate),
            ("certificate_key", &mut self.certificate_key),
        ];
        let named = named.into_iter();
        named
            .filter_map(|(name, secret)| Some((name.to_owned(), secret.as_mut()?)))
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
