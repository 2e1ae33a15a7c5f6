//! The summary of an outcome, for a terminal.

use std::fmt::Write as _;

use super::outcome::{Figures, Outcome};
use crate::{
    measure::latency::Summary,
    report::{Rows, aligned, bytes, microseconds, row},
};

impl Outcome {
    /// The figures as lines of text.
    pub fn summary(&self) -> String {
        let (phases, generator) = (&self.phases, &self.generator);
        let mut text = one_line(&format!("{} at {}", self.name, self.label));
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            ": ramp {:.1} s, measured {:.1} s",
            phases.ramp_seconds, phases.measure_seconds
        );
        let mut section = |title: &str, rows: Rows| {
            if !rows.is_empty() {
                let _ = write!(text, "{title}\n{}", aligned(&rows));
            }
        };
        for (name, figures) in &self.groups {
            let noun = if figures.devices == 1 { "device" } else { "devices" };
            section(&format!("{name}, {} {noun}", figures.devices), rows(figures));
        }
        let closes = self.totals.closes.iter();
        let closes = closes.map(|(cause, count)| row(format!("{count:>9}"), one_line(cause)));
        section("disconnects by cause", closes.collect());
        let processes = self.processes.iter().map(|(name, used)| {
            let mut parts = vec![load(used.cpu_share, used.rss_bytes_max)];
            parts.extend(
                used.cpu_us_per_delivered
                    .map(|us| format!("{} a delivery", microseconds(us))),
            );
            parts.extend(
                used.cpu_us_per_acknowledged
                    .map(|us| format!("{} an acknowledgement", microseconds(us))),
            );
            parts.extend(used.ended.then(|| "ended early".to_owned()));
            row(one_line(name), parts.join(", "))
        });
        section("processes", processes.collect());
        let thresholds = self.thresholds.iter().map(|judgement| {
            let verdict = if judgement.passed { "met" } else { "MISSED" };
            row(format!("{verdict:6}  {}", judgement.rule()), judgement.found.clone())
        });
        section("thresholds", thresholds.collect());
        for note in &self.notes {
            let _ = writeln!(text, "note: {}", one_line(note));
        }
        for limit in &generator.limits {
            let _ = writeln!(text, "the load tool was itself the limit: {limit}");
        }
        if generator.limits.is_empty() {
            let used = load(generator.cpu_share, generator.rss_bytes_max);
            let _ = writeln!(text, "the load tool was not the limit: {used}");
        }
        text
    }
}

/// A text of a user or a server that can neither break a line nor steer a terminal.
pub(super) fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

fn load(cpu_share: f64, rss_bytes: u64) -> String {
    format!("{:.0} % of a processor, {}", 100.0 * cpu_share, bytes(rss_bytes as f64))
}

fn rows(figures: &Figures) -> Rows {
    let counts = &figures.counts;
    let rate = |per_second: f64| Some(format!("{per_second:.1}/s"));
    let lines = [
        ("logins", counts.connects, None, Some(&figures.connect)),
        ("reconnects", figures.reconnect.count, None, Some(&figures.reconnect)),
        ("failed logins", counts.connect_failures, None, None),
        ("disconnects", counts.disconnects, None, None),
        ("sessions lost", counts.sessions_lost, None, None),
        ("wills", counts.wills, None, None),
        ("sent", counts.sent, rate(figures.sent_per_second), None),
        ("sent again", counts.resent, None, None),
        ("unsent", counts.unsent, None, None),
        (
            "acknowledged",
            counts.acknowledged,
            rate(figures.acknowledged_per_second),
            Some(&figures.acknowledgement),
        ),
        ("refused", counts.refused, None, None),
        ("unacknowledged", counts.unacknowledged, None, None),
        (
            "delivered",
            counts.delivered,
            rate(figures.delivered_per_second),
            Some(&figures.delivery),
        ),
        ("unchecked", counts.unchecked, None, None),
        ("dropped", counts.dropped, None, None),
        ("redelivered", counts.redelivered, None, None),
        ("LOST", counts.lost, None, None),
        ("REPEATED", counts.repeated, None, None),
        ("OUT OF ORDER", counts.out_of_order, None, None),
    ];
    let happened = lines.into_iter().filter(|(_, count, ..)| *count > 0);
    let rows = happened.map(|(what, count, rate, latency)| {
        let latency = latency.filter(|latency| latency.count > 0).map(percentiles);
        let line = format!(
            "{count:>9}  {:>11}  {}",
            rate.unwrap_or_default(),
            latency.unwrap_or_default()
        );
        row(format!("{what:14}"), line.trim_end())
    });
    rows.collect()
}

fn percentiles(latency: &Summary) -> String {
    let [median, high, max] = [latency.p50_us, latency.p99_us, latency.max_us].map(|us| microseconds(us as f64));
    format!("p50 {median}, p99 {high}, max {max}")
}
