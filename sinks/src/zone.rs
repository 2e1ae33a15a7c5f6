//! Time zones, in which a sink reads the times that devices write without one.

use std::str::FromStr;

use chrono::{DateTime, FixedOffset, LocalResult, NaiveDateTime, TimeDelta, Utc};
use chrono_tz::Tz;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How far a reading's time may be from its arrival to count as the present. Clocks go back by half an hour at least.
const PRESENT: TimeDelta = TimeDelta::minutes(10);

/// Other orders of a date's digits than that of ISO 8601 with seconds: their number, their layout when zeros have filled them
/// up to 14, and the days around its arrival in which a time is doubted. Ten digits are also the seconds of our decades.
const DOUBTFUL: [(usize, &str, i64); 8] = [
    (8, DIGITS, 366),
    (8, "%d%m%Y%H%M%S", 2),
    (10, DIGITS, 2),
    (10, "%y%m%d%H%M%S00", 2),
    (12, DIGITS, 366),
    (12, "%y%m%d%H%M%S00", 366),
    (14, "%d%m%Y%H%M%S", 366),
    (14, "%m%d%Y%H%M%S", 366),
];
const DIGITS: &str = "%Y%m%d%H%M%S%.f";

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
        let whole = text.split('.').next()?;
        if whole.bytes().all(|byte| byte.is_ascii_digit()) {
            return self.of_digits(text, whole.len());
        }
        let text = text.replacen(' ', "T", 1);
        let time = NaiveDateTime::from_str(&text).or_else(|_| NaiveDateTime::parse_from_str(&text, "%Y-%m-%dT%H:%M"));
        Some(self.in_zone(time.ok()?))
    }

    /// `None` for a number that counts from 1970. `digits` are those before its point.
    fn of_digits(self, text: &str, digits: usize) -> Option<Result<DateTime<Utc>, String>> {
        // Counted from 1970, these would be of the years around 2600.
        if matches!((digits, text.get(..2)), (14 | 17, Some("19" | "20"))) {
            let time = NaiveDateTime::parse_from_str(text, if digits == 14 { DIGITS } else { "%Y%m%d%H%M%S%3f" });
            return Some(
                time.map_err(|_| "is no date as YYYYMMDDhhmmss".to_owned())
                    .and_then(|time| self.in_zone(time)),
            );
        }
        let is_near = |time: DateTime<Utc>, days| (time - self.arrived).num_days().abs() < days;
        let as_seconds = text[..digits]
            .parse()
            .ok()
            .and_then(|it| DateTime::from_timestamp(it, 0));
        let is_date = |&(length, layout, days): &(usize, &str, i64)| {
            length == digits
                && NaiveDateTime::parse_from_str(&format!("{text:0<14}"), layout)
                    .is_ok_and(|it| is_near(it.and_utc(), days))
        };
        let is_doubtful = !as_seconds.is_some_and(|it| is_near(it, 366)) && DOUBTFUL.iter().any(is_date);
        is_doubtful.then(|| Err("may be a date or a time since 1970: send RFC 3339 or YYYYMMDDhhmmss".to_owned()))
    }

    fn in_zone(self, time: NaiveDateTime) -> Result<DateTime<Utc>, String> {
        let zone = self
            .zone
            .ok_or("has no time zone: name the device's with --time-zone")?;
        let instants = match zone {
            TimeZone::Named(zone) => time.and_local_timezone(zone).map(|it| it.to_utc()),
            TimeZone::Fixed(zone) => time.and_local_timezone(zone).map(|it| it.to_utc()),
        };
        let is_future = |instant: DateTime<Utc>| instant - self.arrived > PRESENT;
        match instants {
            LocalResult::Single(instant) => Ok(instant),
            LocalResult::Ambiguous(first, second) if is_future(second) && !is_future(first) => Ok(first),
            LocalResult::Ambiguous(_, second) if (second - self.arrived).abs() <= PRESENT => Ok(second),
            LocalResult::Ambiguous(..) => Err(format!(
                "occurs twice in {}, and its arrival does not tell which is meant",
                String::from(zone)
            )),
            LocalResult::None => Err(format!("the clocks of {} skip", String::from(zone))),
        }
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
