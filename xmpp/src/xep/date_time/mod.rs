//! XEP-0082: date and time as XMPP writes them.

use chrono::{Datelike as _, NaiveDate};

use crate::spec::Spec;

/// Days in 400 years, after which the calendar repeats itself.
const ERA_DAYS: u64 = 146_097;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0082",
    title: "XMPP Date and Time Profiles",
    version: "1.1.1",
    host_features: &[],
    account_features: &[],
};

/// A DateTime (XEP-0082 §3.2) in UTC, to the second. `at` is in microseconds since the Unix epoch.
pub fn date_time(at: u64) -> String {
    let seconds = at / 1_000_000;
    let (days, second) = (seconds / 86_400, seconds % 86_400);
    let (year, month, day) = civil(days);
    format!(
        "{year:04}-{month:02}-{day:02}T{:02}:{:02}:{:02}Z",
        second / 3600,
        second / 60 % 60,
        second % 60
    )
}

/// As [`date_time`], with the microseconds: [`parse_date_time`] reads exactly `at` from it.
pub fn date_time_micros(at: u64) -> String {
    format!("{}.{:06}Z", date_time(at).trim_end_matches('Z'), at % 1_000_000)
}

/// Year, month and day of a day counted from 1970-01-01. Eras are apart, as chrono ends at the year 262142.
fn civil(days: u64) -> (u64, u32, u32) {
    let date = NaiveDate::from_epoch_days((days % ERA_DAYS) as i32).expect("the years 1970 to 2369 exist");
    (days / ERA_DAYS * 400 + date.year() as u64, date.month(), date.day())
}

/// Reads a DateTime (XEP-0082 §3.2), with any offset and fraction of a second, as microseconds since the Unix epoch;
/// years from 1970 to 9999.
pub fn parse_date_time(text: &str) -> Option<u64> {
    let (date, time) = text.split_once('T')?;
    let mut date = date.split('-').map(digits);
    let (year, month, day) = (date.next()??, date.next()??, date.next()??);
    if date.next().is_some() || !(1970..=9999).contains(&year) {
        return None;
    }
    let days = NaiveDate::from_ymd_opt(year as i32, month.try_into().ok()?, day.try_into().ok()?)?.to_epoch_days();
    let at = time.find(['Z', '+', '-'])?;
    let (time, zone) = time.split_at_checked(at)?;
    let (time, fraction) = time.split_once('.').unwrap_or((time, "0"));
    let mut clock = time.split(':').map(digits);
    let (hour, minute, second) = (clock.next()??, clock.next()??, clock.next()??);
    if clock.next().is_some() || hour > 23 || minute > 59 || second > 60 {
        return None;
    }
    let seconds = u64::try_from(days).ok()? * 86_400 + hour * 3600 + minute * 60 + second;
    let utc = i64::try_from(seconds).ok()? - offset(zone)?;
    Some(u64::try_from(utc).ok()? * 1_000_000 + micros(fraction)?)
}

/// Seconds that a zone is ahead of UTC.
fn offset(zone: &str) -> Option<i64> {
    if zone == "Z" {
        return Some(0);
    }
    let (sign, zone) = match zone.split_at_checked(1)? {
        ("+", zone) => (1, zone),
        ("-", zone) => (-1, zone),
        _ => return None,
    };
    let (hours, minutes) = zone.split_once(':')?;
    let (hours, minutes) = (digits(hours)?, digits(minutes)?);
    (hours < 24 && minutes < 60).then(|| sign * (hours * 3600 + minutes * 60) as i64)
}

/// A fraction of a second in microseconds; what is finer is left out.
fn micros(fraction: &str) -> Option<u64> {
    digits(fraction)?;
    let six: String = fraction.chars().chain("000000".chars()).take(6).collect();
    digits(&six)
}

fn digits(text: &str) -> Option<u64> {
    let are = !text.is_empty() && text.len() < 10 && text.bytes().all(|byte| byte.is_ascii_digit());
    are.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_are_written_in_the_profile_of_xep_0082() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_031_669_011, "2002-09-10T14:43:31Z"),
            (4_107_542_399, "2100-02-28T23:59:59Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
            (253_402_300_799, "9999-12-31T23:59:59Z"),
            (u64::MAX / 1_000_000, "586524-01-19T08:01:49Z"),
        ] {
            assert_eq!(date_time(seconds * 1_000_000), text);
        }
    }

    #[test]
    fn what_is_written_is_read() {
        for day in 0..40_000 {
            let at = (day * 86_400 + day % 86_400) * 1_000_000;
            assert_eq!(parse_date_time(&date_time(at)), Some(at));
        }
    }

    #[test]
    fn offsets_and_fractions_are_read() {
        let at = 1_031_669_011_000_000;
        for text in [
            "2002-09-10T14:43:31Z",
            "2002-09-10T16:43:31+02:00",
            "2002-09-10T09:13:31-05:30",
        ] {
            assert_eq!(parse_date_time(text), Some(at), "{text}");
        }
        let fraction = parse_date_time("2002-09-10T14:43:31.1234567Z");
        assert_eq!(fraction, Some(1_031_669_011_123_456));
    }

    #[test]
    fn what_is_no_date_and_time_is_refused() {
        for text in [
            "",
            "presence",
            "2002-09-10",
            "2002-09-10T14:43:31",
            "2002-13-10T14:43:31Z",
            "2002-00-10T14:43:31Z",
            "2001-02-29T00:00:00Z",
            "2002-09-10T24:43:31Z",
            "1969-12-31T23:59:59Z",
            "1970-01-01T00:00:00+01:00",
            "2002-09-10T14:43:31.Z",
            "2002-09-10T14:43:31+0200",
            "99999999999-09-10T14:43:31Z",
            "2002-09-10T14:43:3\u{e9}Z",
        ] {
            assert_eq!(parse_date_time(text), None, "{text}");
        }
    }
}
