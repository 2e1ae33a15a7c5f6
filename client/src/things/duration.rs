//! Durations as XML Schema writes them (`xs:duration`), for the intervals of events.

use std::time::Duration;

const DAY: f64 = 86_400.0;

/// Reads a duration that is not negative. A month has 30 days, a year 365.
pub(super) fn parse(text: &str) -> Option<Duration> {
    let text = text
        .strip_prefix('P')
        .filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let date = seconds(date, [('Y', 365.0 * DAY), ('M', 30.0 * DAY), ('D', DAY)])?;
    Duration::try_from_secs_f64(date + seconds(time, [('H', 3600.0), ('M', 60.0), ('S', 1.0)])?).ok()
}

pub(super) fn format(duration: Duration) -> String {
    format!("PT{}S", duration.as_secs_f64())
}

fn seconds(mut text: &str, units: [(char, f64); 3]) -> Option<f64> {
    let mut total = 0.0;
    for (letter, unit) in units {
        if let Some((number, rest)) = text.split_once(letter) {
            total += unit * number.parse::<f64>().ok().filter(|number| *number >= 0.0)?;
            text = rest;
        }
    }
    text.is_empty().then_some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minutes_are_not_months_and_nonsense_is_refused() {
        assert_eq!(parse("P1MT1M0.5S"), Some(Duration::from_millis(2_592_060_500)));
        for text in ["", "P", "PT", "5S", "P5S", "PT-1S", "PT1S1M", "PT1e99S", "PTNaNS"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
