//! Progress: a bar on a terminal, plain lines elsewhere, or JSON for programs.

use std::{
    io::{self, IsTerminal, Write},
    time::Duration,
};

use clap::ValueEnum;
use indicatif::ProgressBar;

use super::outcome::{Phase, Second};
use crate::{progress, report::microseconds};

/// The seconds between two plain lines of one phase.
const LINE_SECONDS: f64 = 5.0;

/// How progress is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Style {
    /// A bar if standard error is a terminal, else plain lines.
    #[default]
    Auto,
    /// A line on standard error every five seconds.
    Plain,
    /// A line of JSON on standard output each second, instead of the summary.
    Json,
    /// Not at all.
    None,
}

pub(super) struct Progress {
    style: Style,
    devices: u64,
    bar: ProgressBar,
    /// The phase and the time of the last plain line.
    last_line: Option<(Phase, f64)>,
}

impl Progress {
    pub(super) fn new(style: Style, devices: u64) -> Self {
        let is_plain = style == Style::Auto && !io::stderr().is_terminal();
        Self {
            style: if is_plain { Style::Plain } else { style },
            devices,
            bar: ProgressBar::hidden(),
            last_line: None,
        }
    }

    /// A phase begins, of a known length or not.
    pub(super) fn begin(&mut self, phase: Phase, length: Option<Duration>) {
        if self.style != Style::Auto {
            return;
        }
        self.bar.finish_and_clear();
        self.bar = match length {
            Some(length) => progress::clock(phase.name(), length),
            None => progress::count(phase.name(), self.devices),
        };
    }

    /// A reader that has gone away does not end the run.
    pub(super) fn show(&mut self, entry: &Second) {
        match self.style {
            Style::Auto if entry.phase <= Phase::Hold && self.bar.length() == Some(self.devices) => {
                self.bar.set_position(entry.connected);
            }
            Style::Auto => {
                self.bar.inc((entry.seconds * 1000.0) as u64);
                self.bar.set_prefix(self.figures(entry));
            }
            Style::Plain if entry.phase != Phase::Done => {
                let is_recent = |(phase, at)| phase == entry.phase && entry.at < at + LINE_SECONDS;
                if !self.last_line.is_some_and(is_recent) {
                    self.last_line = Some((entry.phase, entry.at));
                    let _ = writeln!(
                        io::stderr(),
                        "{:5.0} s  {:8} {}",
                        entry.at,
                        entry.phase.name(),
                        self.figures(entry)
                    );
                }
            }
            Style::Json => drop(writeln!(
                io::stdout(),
                "{}",
                serde_json::to_string(entry).unwrap_or_default()
            )),
            Style::Plain | Style::None => {}
        }
    }

    fn figures(&self, entry: &Second) -> String {
        let mut figures = vec![format!("{}/{} connected", entry.connected, self.devices)];
        let counts = &entry.counts;
        let rates = [
            ("sent", counts.sent),
            ("delivered", counts.delivered),
            ("refused", counts.refused),
            ("failed logins", counts.connect_failures),
        ];
        let rates = rates.into_iter().filter(|(_, count)| *count > 0);
        figures.extend(rates.map(|(what, count)| format!("{:.0} {what}/s", count as f64 / entry.seconds)));
        let latency = [entry.delivery, entry.acknowledgement]
            .into_iter()
            .find(|it| it.count > 0);
        figures.extend(latency.map(|latency| format!("p99 {}", microseconds(latency.p99_us as f64))));
        figures.join(", ")
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
