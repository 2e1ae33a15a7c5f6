//! Timestamps as O-MI and O-DF write them.

use std::time::{Duration, SystemTime};

use chrono::{DateTime, NaiveDateTime, SecondsFormat, Utc};
use serde::{Deserialize, Serialize};

/// Microseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Time(i64);

impl Time {
    /// The deadline of what never expires.
    pub(crate) const NEVER: Self = Self(i64::MAX);

    pub(crate) fn now() -> Self {
        heronry_gateway::clock::now().into()
    }

    /// Parses an `xs:dateTime`. Without a zone it is UTC; early O-MI messages also leave out the seconds.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let time = DateTime::parse_from_rfc3339(text)
            .map(|time| time.naive_utc())
            .or_else(|_| text.parse())
            .or_else(|_| NaiveDateTime::parse_from_str(text, "%Y-%m-%dT%H:%M"));
        Self::printable(time.ok()?.and_utc().timestamp_micros())
    }

    /// Parses a `unixTime`: seconds, with a fraction or without.
    pub(crate) fn parse_unix(text: &str) -> Option<Self> {
        let seconds = text.trim().parse().ok().filter(|seconds: &f64| seconds.is_finite())?;
        Self::printable((seconds * 1e6).round() as i64)
    }

    /// The years 1 to 9999.
    fn printable(micros: i64) -> Option<Self> {
        Some(Self(micros)).filter(|time| (-62_135_596_800..253_402_300_800).contains(&time.whole_seconds()))
    }

    pub(crate) fn date_time(self) -> String {
        let time = DateTime::from_timestamp_micros(self.0).unwrap_or_default();
        time.to_rfc3339_opts(SecondsFormat::AutoSi, true)
    }

    pub(crate) fn whole_seconds(self) -> i64 {
        self.0.div_euclid(1_000_000)
    }

    pub(crate) const fn micros(self) -> i64 {
        self.0
    }

    pub(crate) fn seconds(self) -> f64 {
        self.0 as f64 / 1e6
    }

    /// Saturates at [`NEVER`](Self::NEVER).
    pub(crate) fn plus(self, duration: Duration) -> Self {
        Self(
            self.0
                .saturating_add(duration.as_micros().try_into().unwrap_or(i64::MAX)),
        )
    }

    /// Zero if `earlier` is later.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0).try_into().unwrap_or(0))
    }

    pub(crate) fn remaining(self) -> Duration {
        self.since(Self::now())
    }

    pub(crate) fn has_passed(self) -> bool {
        self <= Self::now()
    }
}

impl From<SystemTime> for Time {
    fn from(time: SystemTime) -> Self {
        Self(DateTime::<Utc>::from(time).timestamp_micros())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_normalized_to_utc() {
        for (time, expected) in [
            (Time::parse("2014-01-01T00:00"), Some("2014-01-01T00:00:00Z")),
            (Time::parse("2001-10-26T15:33:21.5"), Some("2001-10-26T15:33:21.500Z")),
            (Time::parse("1970-01-01T00:00:00+02:00"), Some("1969-12-31T22:00:00Z")),
            (Time::parse_unix("1.25E1"), Some("1970-01-01T00:00:12.500Z")),
            (Time::parse("2023-02-29T00:00:00Z"), None),
            (Time::parse_unix("1700000000000"), None),
            (Time::parse_unix("NaN"), None),
        ] {
            assert_eq!(time.map(Time::date_time).as_deref(), expected);
        }
    }
}
