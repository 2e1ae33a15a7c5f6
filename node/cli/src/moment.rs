//! Moments on the command line, read as microseconds since 1970.
//!
//! A duration counts from now, and a date alone is midnight UTC, as in the API. A time without a zone is what the operator's
//! clock shows, so it is local.

use std::sync::Once;

use chrono::{Local, NaiveDate, NaiveDateTime, NaiveTime, TimeZone};
use heronry_node_clock::{micros, unix_micros};
use heronry_xmpp::xep::date_time::parse_date_time;

use crate::{audit::written, note};

const ADVICE: &str = "write a time such as 30d, a date such as 2030-01-31, or 2030-01-31T12:00:00Z";

/// A moment that is written out, or a duration after now.
pub(crate) fn moment_ahead(text: &str) -> Result<u64, String> {
    moment(text, u64::saturating_add)
}

/// A moment that is written out, or a duration before now.
pub(crate) fn moment_back(text: &str) -> Result<u64, String> {
    moment(text, u64::saturating_sub)
}

/// The same where some hours matter: a date alone is refused unless its midnight is also the local one.
pub(crate) fn exact_moment_back(text: &str) -> Result<u64, String> {
    match is_ambiguous_date(text, &Local) {
        true => Err(format!(
            "add a time of day: '{text} 00:00' is local time, and {text}T00:00:00Z is UTC"
        )),
        false => moment_back(text),
    }
}

fn moment(text: &str, from_now: fn(u64, u64) -> u64) -> Result<u64, String> {
    // A command line may be parsed twice.
    static NOTED: Once = Once::new();
    if let Ok(duration) = humantime::parse_duration(text) {
        return Ok(from_now(unix_micros(), micros(duration)));
    }
    let standard = text.to_ascii_uppercase().replacen(' ', "T", 1);
    if let Some(at) = parse_date_time(&standard) {
        return Ok(at);
    }
    if let Some(at) = parse_date_time(&format!("{standard}T00:00:00Z")) {
        if is_ambiguous_date(text, &Local) {
            NOTED.call_once(|| note(format_args!("a date alone is midnight UTC: {text} is {}", written(at))));
        }
        return Ok(at);
    }
    let at = in_zone(&standard, &Local)?;
    NOTED.call_once(|| {
        note(format_args!(
            "a time without a zone is local: {text} is {}",
            written(at)
        ));
    });
    Ok(at)
}

fn in_zone(text: &str, zone: &impl TimeZone) -> Result<u64, String> {
    let time = text.parse::<NaiveDateTime>();
    let time = time.or_else(|_| NaiveDateTime::parse_from_str(text, "%Y-%m-%dT%H:%M"));
    let local = zone.from_local_datetime(&time.map_err(|_| ADVICE)?).single();
    let local = local.ok_or("a change of the clocks skips or repeats that local time: add an offset such as +01:00")?;
    u64::try_from(local.timestamp_micros()).map_err(|_| ADVICE.to_owned())
}

/// Whether it is a date that begins at another moment in this zone than in UTC.
fn is_ambiguous_date(text: &str, zone: &impl TimeZone) -> bool {
    text.parse::<NaiveDate>().is_ok_and(|date| {
        let midnight = date.and_time(NaiveTime::MIN);
        zone.from_utc_datetime(&midnight).naive_local() != midnight
    })
}

#[cfg(test)]
mod tests {
    use chrono::{FixedOffset, Utc};

    use super::*;

    #[test]
    fn a_moment_is_a_date_or_a_time_from_now() {
        for text in [
            "2030-01-31",
            "2030-01-31T00:00:00Z",
            "2030-01-31 00:00:00Z",
            "2030-01-31T01:00:00+01:00",
        ] {
            assert_eq!(moment_ahead(text).map(written).unwrap(), "2030-01-31T00:00:00Z");
        }
        assert!(moment_back("1h").unwrap() < unix_micros() && unix_micros() < moment_ahead("1h").unwrap());
        assert_eq!(written(moment_ahead("99999y").unwrap()), "9999-12-31T23:59:59Z");
        for text in ["", "30", "soon", "2030-02-31"] {
            assert!(moment_ahead(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_without_a_zone_is_local() {
        let east = FixedOffset::east_opt(2 * 3600).unwrap();
        for text in ["2030-01-31T12:00:00", "2030-01-31T12:00", "2030-01-31T12:00:00.5"] {
            assert_eq!(in_zone(text, &east).map(written).unwrap(), "2030-01-31T10:00:00Z");
        }
        assert_eq!(
            moment_back("2030-01-31 12:00:00"),
            in_zone("2030-01-31T12:00:00", &Local)
        );
        assert!(is_ambiguous_date("2030-01-31", &east) && !is_ambiguous_date("2030-01-31", &Utc));
    }
}
