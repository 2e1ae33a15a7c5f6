//! Thresholds: limits on figures, which decide the exit code.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::outcome::{Figures, Judgement};
use crate::{measure::latency::Summary, report::microseconds};

/// The figures that must be 0 in the totals unless the scenario has a limit for them there.
const PROMISES: [Figure; 3] = [Figure::Lost, Figure::Repeated, Figure::OutOfOrder];

/// A figure that can have a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "as in Figures and Counts")]
pub enum Figure {
    Lost,
    Repeated,
    OutOfOrder,
    Dropped,
    Redelivered,
    Sent,
    Acknowledged,
    Delivered,
    Unsent,
    Refused,
    Unacknowledged,
    ConnectFailures,
    Disconnects,
    SessionsLost,
    Wills,
    SentPerSecond,
    AcknowledgedPerSecond,
    DeliveredPerSecond,
    ConnectP50,
    ConnectP99,
    ConnectMax,
    ReconnectP50,
    ReconnectP99,
    ReconnectMax,
    AcknowledgementP50,
    AcknowledgementP90,
    AcknowledgementP99,
    AcknowledgementP999,
    AcknowledgementMax,
    DeliveryP50,
    DeliveryP90,
    DeliveryP99,
    DeliveryP999,
    DeliveryMax,
}

/// A limit such as `"< 50ms"`, `">= 400"`, `"<= 1%"` or `"any"`. A number alone is the most that is allowed.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Limit {
    text: String,
    /// Whether a figure may be below the bound, at it, and above it.
    allows: [bool; 3],
    bound: Bound,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bound {
    Any,
    Number(f64),
    Percent(f64),
    Microseconds(f64),
}

enum Found {
    /// With the whole that a percentage is of.
    Count(u64, u64),
    Rate(f64),
    /// `None` when nothing was recorded.
    Microseconds(Option<u64>),
    /// A latency that falls among these messages, which were never sent or never answered.
    Unanswered(u64),
}

impl Figure {
    /// Its name in a scenario.
    pub fn name(self) -> String {
        let name = serde_json::to_value(self).unwrap_or_default();
        name.as_str().unwrap_or_default().to_owned()
    }

    fn of(self, figures: &Figures) -> Found {
        let counts = &figures.counts;
        let of_due = |count| Found::Count(count, counts.sent + counts.unsent);
        let of_expected = |count| Found::Count(count, counts.delivered + counts.lost + counts.dropped);
        let of_attempts = |count| Found::Count(count, counts.connects + counts.connect_failures);
        let time = |of: &Summary, pick: fn(&Summary) -> u64| Found::Microseconds((of.count > 0).then(|| pick(of)));
        // Messages without an answer are in no histogram, and are slower than all that are.
        let unanswered = counts.unsent + counts.unacknowledged;
        let message_time = |of: &Summary, slower_per_mille: u64, pick: fn(&Summary) -> u64| {
            if unanswered * 1000 > (counts.sent + counts.unsent) * slower_per_mille {
                Found::Unanswered(unanswered)
            } else {
                time(of, pick)
            }
        };
        match self {
            Self::Lost => of_expected(counts.lost),
            Self::Repeated => of_expected(counts.repeated),
            Self::OutOfOrder => of_expected(counts.out_of_order),
            Self::Dropped => of_expected(counts.dropped),
            Self::Redelivered => of_expected(counts.redelivered),
            Self::Delivered => of_expected(counts.delivered),
            Self::Sent => of_due(counts.sent),
            Self::Acknowledged => of_due(counts.acknowledged),
            Self::Unsent => of_due(counts.unsent),
            Self::Refused => of_due(counts.refused),
            Self::Unacknowledged => of_due(counts.unacknowledged),
            Self::ConnectFailures => of_attempts(counts.connect_failures),
            Self::Disconnects => of_attempts(counts.disconnects),
            Self::SessionsLost => of_attempts(counts.sessions_lost),
            Self::Wills => of_expected(counts.wills),
            Self::SentPerSecond => Found::Rate(figures.sent_per_second),
            Self::AcknowledgedPerSecond => Found::Rate(figures.acknowledged_per_second),
            Self::DeliveredPerSecond => Found::Rate(figures.delivered_per_second),
            Self::ConnectP50 => time(&figures.connect, |it| it.p50_us),
            Self::ConnectP99 => time(&figures.connect, |it| it.p99_us),
            Self::ConnectMax => time(&figures.connect, |it| it.max_us),
            Self::ReconnectP50 => time(&figures.reconnect, |it| it.p50_us),
            Self::ReconnectP99 => time(&figures.reconnect, |it| it.p99_us),
            Self::ReconnectMax => time(&figures.reconnect, |it| it.max_us),
            Self::AcknowledgementP50 => message_time(&figures.acknowledgement, 500, |it| it.p50_us),
            Self::AcknowledgementP90 => message_time(&figures.acknowledgement, 100, |it| it.p90_us),
            Self::AcknowledgementP99 => message_time(&figures.acknowledgement, 10, |it| it.p99_us),
            Self::AcknowledgementP999 => message_time(&figures.acknowledgement, 1, |it| it.p999_us),
            Self::AcknowledgementMax => message_time(&figures.acknowledgement, 0, |it| it.max_us),
            Self::DeliveryP50 => message_time(&figures.delivery, 500, |it| it.p50_us),
            Self::DeliveryP90 => message_time(&figures.delivery, 100, |it| it.p90_us),
            Self::DeliveryP99 => message_time(&figures.delivery, 10, |it| it.p99_us),
            Self::DeliveryP999 => message_time(&figures.delivery, 1, |it| it.p999_us),
            Self::DeliveryMax => message_time(&figures.delivery, 0, |it| it.max_us),
        }
    }
}

impl Limit {
    /// Checks that the limit has the unit of the figure.
    ///
    /// # Errors
    /// When it has another; the text says which is wanted.
    pub fn suits(&self, figure: Figure) -> Result<(), &'static str> {
        match (figure.of(&Figures::default()), self.bound) {
            (_, Bound::Any)
            | (Found::Count(..), Bound::Number(_) | Bound::Percent(_))
            | (Found::Rate(_), Bound::Number(_))
            | (Found::Microseconds(_), Bound::Microseconds(_)) => Ok(()),
            (Found::Count(..), _) => Err("the limit of a count is a number or a share, such as \"<= 1%\""),
            (Found::Rate(_), _) => Err("the limit of a rate is a number, such as \">= 400\""),
            (Found::Microseconds(_) | Found::Unanswered(_), _) => {
                Err("the limit of a latency is a duration, such as \"< 50ms\"")
            }
        }
    }

    /// The figure for people, and whether it is within the limit. A latency that was never taken is within none.
    fn judge(&self, found: &Found) -> (String, bool) {
        let (text, value) = match (found, self.bound) {
            (&Found::Count(count, whole), Bound::Percent(_)) => {
                let percent = 100.0 * count as f64 / whole.max(1) as f64;
                (format!("{percent:.2} %"), percent)
            }
            (&Found::Count(count, _), _) => (count.to_string(), count as f64),
            (&Found::Rate(rate), _) => (format!("{rate:.1}"), rate),
            (&Found::Microseconds(Some(time)), _) => (microseconds(time as f64), time as f64),
            (Found::Microseconds(None), _) => return ("not measured".to_owned(), self.bound == Bound::Any),
            (Found::Unanswered(count), _) => {
                return (
                    format!("unbounded: {count} without an answer"),
                    self.bound == Bound::Any,
                );
            }
        };
        let (Bound::Number(bound) | Bound::Percent(bound) | Bound::Microseconds(bound)) = self.bound else {
            return (text, true);
        };
        (text, self.allows[(value.total_cmp(&bound) as i8 + 1) as usize])
    }

    fn parse(text: &str) -> Option<Self> {
        let rest = text.trim().trim_start_matches(['<', '>', '=']);
        let allows = match text.trim().strip_suffix(rest)? {
            "<" => [true, false, false],
            "<=" | "" => [true, true, false],
            "=" | "==" => [false, true, false],
            ">=" => [false, true, true],
            ">" => [false, false, true],
            _ => return None,
        };
        let number = |text: &str| {
            text.trim()
                .parse::<f64>()
                .ok()
                .filter(|it| it.is_finite() && it.is_sign_positive())
        };
        let bound = match (rest.trim(), rest.strip_suffix('%')) {
            ("any", _) => Bound::Any,
            (_, Some(percent)) => Bound::Percent(number(percent)?),
            (rest, None) => match number(rest) {
                Some(number) => Bound::Number(number),
                None => Bound::Microseconds(humantime::parse_duration(rest).ok()?.as_micros() as f64),
            },
        };
        let is_bare = text.trim() == rest && bound != Bound::Any;
        Some(Self {
            text: format!("{}{}", if is_bare { "<= " } else { "" }, text.trim()),
            allows,
            bound,
        })
    }
}

impl TryFrom<toml::Value> for Limit {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Self, String> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        Self::parse(&text).ok_or_else(|| format!("{value} is not a limit such as \"< 50ms\", \">= 400\" or \"<= 1%\""))
    }
}

/// Judges the figures of a group, or with `None` the totals, which also have to keep the promises.
pub fn judge(group: Option<&str>, limits: &BTreeMap<Figure, Limit>, figures: &Figures) -> Vec<Judgement> {
    let mut limits = limits.clone();
    if let (None, Some(none)) = (group, Limit::parse("= 0")) {
        for figure in PROMISES {
            limits.entry(figure).or_insert_with(|| none.clone());
        }
    }
    let judged = limits.into_iter().map(|(figure, limit)| {
        let (found, passed) = limit.judge(&figure.of(figures));
        Judgement {
            group: group.map(str::to_owned),
            figure: figure.name(),
            limit: limit.text,
            found,
            passed,
        }
    });
    judged.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missed(limits: &str, figures: &Figures) -> Vec<String> {
        let judged = judge(None, &toml::from_str(limits).unwrap(), figures);
        let missed = judged.into_iter().filter(|it| !it.passed);
        missed
            .map(|it| format!("{} {}: {}", it.figure, it.limit, it.found))
            .collect()
    }

    #[test]
    fn a_broken_promise_fails_unless_it_is_allowed() {
        let mut figures = Figures::default();
        (figures.counts.lost, figures.counts.delivered) = (2, 98);
        assert_eq!(missed("", &figures), ["lost = 0: 2"]);
        assert_eq!(missed("lost = 1", &figures), ["lost <= 1: 2"]);
        assert_eq!(missed("lost = '< 2%'", &figures), ["lost < 2%: 2.00 %"]);
        for allowed in ["lost = 2", "lost = '<= 2 %'", "lost = 'any'"] {
            assert!(missed(allowed, &figures).is_empty(), "{allowed}");
        }
    }

    #[test]
    fn a_latency_that_was_never_taken_meets_no_limit() {
        let mut figures = Figures::default();
        let limit = "delivery_p99 = '< 5ms'";
        assert_eq!(missed(limit, &figures), ["delivery_p99 < 5ms: not measured"]);
        (figures.delivery.count, figures.delivery.p99_us) = (1, 4999);
        assert!(missed(limit, &figures).is_empty());
        figures.delivery.p99_us = 5000;
        assert_eq!(missed(limit, &figures), ["delivery_p99 < 5ms: 5.00 ms"]);
    }

    #[test]
    fn a_percentile_among_unanswered_messages_meets_no_limit() {
        let mut figures = Figures::default();
        (figures.delivery.count, figures.counts.sent) = (98, 99);
        (figures.counts.unsent, figures.counts.unacknowledged) = (1, 1);
        let limits = "delivery_p90 = '< 5ms'\ndelivery_p99 = '< 5ms'\ndelivery_max = 'any'";
        assert_eq!(
            missed(limits, &figures),
            ["delivery_p99 < 5ms: unbounded: 2 without an answer"]
        );
    }

    #[test]
    fn what_is_no_limit_is_refused() {
        for text in ["", "<", "=> 1", "< soon", "-1", "< NaN", "<< 1"] {
            assert_eq!(Limit::parse(text), None, "{text}");
        }
    }
}
