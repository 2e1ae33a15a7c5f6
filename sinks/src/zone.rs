//! Time zones, in which a sink reads the times that devices write without one.

use std::str::FromStr;

use chrono::{DateTime, FixedOffset, LocalResult, NaiveDateTime, TimeDelta, Utc};
use chrono_tz::Tz;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How far a reading's time may be from its arrival to count as the present. Clocks go back by half an hour at least.
const PRESENT: TimeDelta = TimeDelta::minutes(10);

/// A name of the IANA's database, such as `Europe/Berlin` or `UTC`, or an offset such as `+01:00`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String", inline)]
pub enum TimeZone {
    /// It may have daylight saving.
    Named(Tz),
    /// It has none.
    Fixed(FixedOffset),
}

/// What makes an instant of a local time in one record.
#[derive(Clone, Copy, Default)]
pub(crate) struct Local {
    pub(crate) zone: Option<TimeZone>,
    pub(crate) arrived: DateTime<Utc>,
}

impl Local {
    /// `None` if the text is no date and time without a zone. The error is a clause about the text.
    pub(crate) fn instant(self, text: &str) -> Option<Result<DateTime<Utc>, String>> {
        let text = text.replacen(' ', "T", 1);
        let time = NaiveDateTime::from_str(&text).or_else(|_| NaiveDateTime::parse_from_str(&text, "%Y-%m-%dT%H:%M"));
        let (time, Some(zone)) = (time.ok()?, self.zone) else {
            return Some(Err("has no time zone: name the device's with --time-zone".to_owned()));
        };
        let instants = match zone {
            TimeZone::Named(zone) => time.and_local_timezone(zone).map(|it| it.to_utc()),
            TimeZone::Fixed(zone) => time.and_local_timezone(zone).map(|it| it.to_utc()),
        };
        let is_future = |instant: DateTime<Utc>| instant - self.arrived > PRESENT;
        Some(match instants {
            LocalResult::Single(instant) => Ok(instant),
            LocalResult::Ambiguous(first, second) if is_future(second) && !is_future(first) => Ok(first),
            LocalResult::Ambiguous(_, second) if (second - self.arrived).abs() <= PRESENT => Ok(second),
            LocalResult::Ambiguous(..) => Err(format!(
                "occurs twice in {}, and its arrival does not tell which is meant",
                String::from(zone)
            )),
            LocalResult::None => Err(format!("the clocks of {} skip", String::from(zone))),
        })
    }
}

impl TryFrom<String> for TimeZone {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // The parser of offsets passes over what follows one.
        let fixed = text.parse().ok().filter(|_| text.len() <= "+01:00".len());
        let zone = fixed.map(Self::Fixed).or_else(|| text.parse().ok().map(Self::Named));
        zone.ok_or_else(|| format!("`{text}` is no time zone: write one such as Europe/Berlin, UTC or +01:00"))
    }
}

impl From<TimeZone> for String {
    fn from(zone: TimeZone) -> Self {
        match zone {
            TimeZone::Named(zone) => zone.name().to_owned(),
            TimeZone::Fixed(zone) => zone.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_time_is_its_instant_or_says_why_it_has_none() {
        // In Berlin the clocks go back on 2026-10-25 at 01:00 UTC.
        for (zone, text, arrived, expected) in [
            ("", "2026-07-01T12:00:00", "12:00", "--time-zone"),
            ("Europe/Berlin", "2026-07-01T12:00:00", "12:00", "07-01 10:00:00 UTC"),
            ("Europe/Berlin", "2026-01-01 12:00:00.25", "12:00", "11:00:00.250 UTC"),
            ("-05:30", "2026-07-01 12:00", "12:00", "17:30:00 UTC"),
            ("Europe/Berlin", "2026-03-29T02:30:00", "12:00", "Berlin skip"),
            ("+01:00", "2026-03-29T02:30:00", "12:00", "01:30:00 UTC"),
            ("Europe/Berlin", "2026-10-25T02:30:00", "00:29", "00:30:00 UTC"),
            ("Europe/Berlin", "2026-10-25T02:30:00", "01:15", "00:30:00 UTC"),
            ("Europe/Berlin", "2026-10-25T02:30:00", "01:29", "01:30:00 UTC"),
            ("Europe/Berlin", "2026-10-25T02:30:00", "01:35", "01:30:00 UTC"),
            ("Europe/Berlin", "2026-10-25T02:30:00", "06:00", "occurs twice"),
            ("Europe/Berlin", "2026-10-25T02:30:00", "00:00", "occurs twice"),
        ] {
            let local = Local {
                zone: zone.to_owned().try_into().ok(),
                arrived: format!("2026-10-25T{arrived}:00Z").parse().unwrap(),
            };
            let said = local.instant(text).unwrap().map_or_else(|why| why, |at| at.to_string());
            assert!(said.contains(expected), "{text} at {arrived}: {said}");
        }
        assert_eq!(Local::default().instant("2026-02-30T00:00:00"), None);
        for wrong in ["Berlin", "+01:00 DST", "1"] {
            assert!(TimeZone::try_from(wrong.to_owned()).is_err(), "{wrong}");
        }
    }
}
