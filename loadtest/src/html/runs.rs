//! The page of one run, and that of several side by side.

use std::time::{Duration, SystemTime};

use super::{Line, Page, Part, Plot, Table};
use crate::{
    compare::{self, table},
    measure::latency::{Latencies, Summary},
    run::outcome::{Counts, Outcome, Second},
};

/// A longer run has one point for several seconds.
const POINTS_MAX: usize = 600;
/// A change of phase ends an entry early. One that is shorter than this gives no rate.
const RATE_SECONDS_MIN: f64 = 0.5;
/// The points of a distribution for each power of ten.
const POINTS_PER_DECADE: i32 = 8;

/// The report of a run.
pub fn of_run(run: &Outcome) -> Page {
    let mut parts = vec![verdict(run, ""), Part::Text(setup(run))];
    parts.extend(details(run));
    Page {
        title: format!("{}: {}", run.name, run.label),
        parts,
    }
}

/// The report of a run without its verdict and its setup.
pub fn details(run: &Outcome) -> Vec<Part> {
    let mut parts: Vec<_> = warnings(run, "").collect();
    let groups = run.groups.iter().filter(|_| run.groups.len() > 1);
    let columns = groups.map(|(name, figures)| (name.as_str(), figures));
    let columns: Vec<_> = [("all", &run.totals)].into_iter().chain(columns).collect();
    parts.push(Part::Table("Figures".into(), table::figures(&columns)));
    let closes = run.totals.closes.iter();
    parts.extend(closes.map(|(cause, count)| Part::Text(format!("Lost connections, {count}: {cause}"))));
    let rates = vec![
        rate("sent", run, |counts| counts.sent),
        rate("acknowledged", run, |counts| counts.acknowledged),
        rate("delivered", run, |counts| counts.delivered),
    ];
    let troubles = vec![
        rate("refused", run, |counts| counts.refused),
        rate("unsent", run, |counts| counts.unsent),
        rate("failed logins", run, |counts| counts.connect_failures),
        rate("lost connections", run, |counts| counts.disconnects),
    ];
    let percentiles = |of: fn(&Second) -> &Summary| {
        vec![
            latency("p50", run, of, |summary| summary.p50_us),
            latency("p99", run, of, |summary| summary.p99_us),
            latency("longest", run, of, |summary| summary.max_us),
        ]
    };
    let histograms = &run.histograms;
    let plots = [
        over_time("Messages a second", false, rates),
        over_time("Devices connected", false, vec![connected("connected", run)]),
        over_time(
            "Acknowledgement, ms",
            true,
            percentiles(|second| &second.acknowledgement),
        ),
        over_time("Delivery, ms", true, percentiles(|second| &second.delivery)),
        over_shares(
            "Latency, ms",
            vec![
                distribution("acknowledgement", &histograms.acknowledgement),
                distribution("delivery", &histograms.delivery),
                distribution("login", &histograms.connect),
                distribution("reconnect", &histograms.reconnect),
            ],
        ),
        over_time("Refusals and failures a second", false, troubles),
    ];
    parts.extend(plots.into_iter().chain(processes(run)));
    parts.push(Part::Table("Thresholds".into(), thresholds(run)));
    parts.push(Part::Table("Processes".into(), table::processes(run)));
    parts
}

/// The report of several runs.
pub fn of_runs(runs: &[Outcome]) -> Page {
    let mut parts: Vec<_> = compare::difference(runs).map(Part::Failed).into_iter().collect();
    for run in runs {
        let prefix = format!("{}: ", run.label);
        parts.push(verdict(run, &prefix));
        parts.extend(warnings(run, &prefix));
    }
    parts.push(Part::Table("Figures".into(), table::side_by_side(runs)));
    let each = |line: &dyn Fn(&str, &Outcome) -> Line| runs.iter().map(|run| line(&run.label, run)).collect::<Vec<_>>();
    let p99 = |of: fn(&Second) -> &Summary| each(&|name, run| latency(name, run, of, |summary| summary.p99_us));
    let rates = |of: fn(&Counts) -> u64| each(&|name, run| rate(name, run, of));
    parts.extend([
        over_time("Acknowledgements a second", false, rates(|counts| counts.acknowledged)),
        over_time("Deliveries a second", false, rates(|counts| counts.delivered)),
        over_time("Acknowledgement p99, ms", true, p99(|second| &second.acknowledgement)),
        over_time("Delivery p99, ms", true, p99(|second| &second.delivery)),
        over_shares(
            "Acknowledgement, ms",
            each(&|name, run| distribution(name, &run.histograms.acknowledgement)),
        ),
        over_shares(
            "Delivery, ms",
            each(&|name, run| distribution(name, &run.histograms.delivery)),
        ),
        over_time("Devices connected", false, each(&connected)),
        over_time("CPU of the servers, % of a processor", false, each(&server_cpu)),
    ]);
    parts.extend(
        runs.iter()
            .map(|run| Part::Text(format!("{}: {}", run.label, setup(run)))),
    );
    Page {
        title: runs.first().map(|run| run.name.clone()).unwrap_or_default(),
        parts,
    }
}

fn verdict(run: &Outcome, prefix: &str) -> Part {
    let missed = run.thresholds.iter().filter(|threshold| !threshold.passed);
    let missed: Vec<_> = missed
        .map(|it| format!("{} is {}, and should be {}", table::figure_name(it), it.found, it.limit))
        .collect();
    match (run.passed, missed.is_empty()) {
        (true, _) => Part::Passed(format!("{prefix}All thresholds were met.")),
        (false, true) => Part::Failed(format!("{prefix}The run has failed.")),
        (false, false) => Part::Failed(format!("{prefix}Missed: {}.", missed.join("; "))),
    }
}

fn warnings<'a>(run: &'a Outcome, prefix: &'a str) -> impl Iterator<Item = Part> + 'a {
    let limits = run.generator.limits.iter();
    let limits = limits.map(move |limit| Part::Failed(format!("{prefix}The load tool was itself a limit: {limit}")));
    limits.chain(run.notes.iter().map(move |note| Part::Text(format!("{prefix}{note}"))))
}

fn setup(run: &Outcome) -> String {
    // A file may have any number, and a time after the year 9999 cannot be written.
    let began = SystemTime::UNIX_EPOCH + Duration::from_secs((run.unix_time as u64).min(u32::MAX.into()));
    let servers = run.servers.values().map(|server| {
        let (protocol, tls) = (format!("{:?}", server.protocol), format!("{:?}", server.tls));
        let at = match &server.addresses[..] {
            [address] => address.clone(),
            addresses => format!("{} addresses", addresses.len()),
        };
        format!("{} at {at} (TLS: {})", protocol.to_uppercase(), tls.to_lowercase())
    });
    let phases = run.phases;
    format!(
        "{} {}. Ramp {:.0} s, warm-up {:.0} s, measured {:.0} s, drain {:.0} s. Seed {}, {}, heronry-loadtest {}.",
        run.description,
        servers.collect::<Vec<_>>().join(", "),
        phases.ramp_seconds + phases.hold_seconds,
        phases.warmup_seconds,
        phases.measure_seconds,
        phases.drain_seconds,
        run.seed,
        humantime::format_rfc3339_seconds(began),
        run.version,
    )
}

fn thresholds(run: &Outcome) -> Table {
    let rows = run.thresholds.iter().map(|it| {
        let verdict = if it.passed { "met" } else { "MISSED" };
        vec![
            table::figure_name(it),
            it.limit.clone(),
            it.found.clone(),
            verdict.into(),
        ]
    });
    let head = ["", "limit", "found", ""].map(String::from).to_vec();
    [head].into_iter().chain(rows).collect()
}

/// The plots of the load tool and of the watched processes.
fn processes(run: &Outcome) -> [Part; 2] {
    let lines = |value: fn(f64, u64) -> f64| {
        let own = series("load tool", run, |seconds| {
            mean(seconds, |second| {
                Some(value(second.generator.cpu_share, second.generator.rss_bytes))
            })
        });
        let others = run.processes.keys().map(|name| {
            series(name, run, |seconds| {
                mean(seconds, |second| {
                    second.processes.get(name).map(|it| value(it.cpu_share, it.rss_bytes))
                })
            })
        });
        [own].into_iter().chain(others).collect::<Vec<_>>()
    };
    [
        over_time("CPU, % of a processor", false, lines(|cpu, _| 100.0 * cpu)),
        over_time(
            "Memory, MiB",
            false,
            lines(|_, bytes| bytes as f64 / f64::from(1 << 20)),
        ),
    ]
}

/// A plot over the run's time. A line that is zero throughout is left out.
fn over_time(title: &str, log_y: bool, mut lines: Vec<Line>) -> Part {
    for line in &mut lines {
        if line.points.iter().all(|point| point.1 == 0.0) {
            line.points.clear();
        }
    }
    Part::Plot(Plot {
        title: title.into(),
        x: "seconds".into(),
        log_x: false,
        log_y,
        lines,
    })
}

fn over_shares(title: &str, lines: Vec<Line>) -> Part {
    Part::Plot(Plot {
        title: title.into(),
        x: "one in so many took longer".into(),
        log_x: true,
        log_y: true,
        lines,
    })
}

fn series(name: &str, run: &Outcome, value: impl Fn(&[Second]) -> Option<f64>) -> Line {
    let stretches = run.series.chunks(run.series.len().div_ceil(POINTS_MAX).max(1));
    let points = stretches.filter_map(|seconds| Some((seconds.last()?.at, value(seconds)?)));
    Line {
        name: name.into(),
        points: points.collect(),
    }
}

/// The mean over time; `None` for a stretch that is too short, or in which a value is missing.
fn mean(seconds: &[Second], value: impl Fn(&Second) -> Option<f64>) -> Option<f64> {
    let time: f64 = seconds.iter().map(|second| second.seconds).sum();
    let weighted = seconds.iter().map(|second| Some(value(second)? * second.seconds));
    (time >= RATE_SECONDS_MIN).then_some(weighted.sum::<Option<f64>>()? / time)
}

fn rate(name: &str, run: &Outcome, count: fn(&Counts) -> u64) -> Line {
    series(name, run, |seconds| {
        mean(seconds, |second| {
            Some(count(&second.counts) as f64 / second.seconds.max(f64::EPSILON))
        })
    })
}

fn connected(name: &str, run: &Outcome) -> Line {
    series(name, run, |seconds| {
        seconds.iter().map(|second| second.connected).min().map(|it| it as f64)
    })
}

fn server_cpu(name: &str, run: &Outcome) -> Line {
    series(name, run, |seconds| {
        mean(seconds, |second| {
            Some(second.processes.values().map(|load| 100.0 * load.cpu_share).sum())
        })
    })
}

/// Of several seconds the worst, so that a stall shows in a long run too.
fn latency(name: &str, run: &Outcome, of: fn(&Second) -> &Summary, pick: fn(&Summary) -> u64) -> Line {
    series(name, run, |seconds| {
        let taken = seconds.iter().map(of).filter(|summary| summary.count > 0);
        taken.map(pick).max().map(|us| us as f64 / 1000.0)
    })
}

/// The latency that one in `x` exceeds, from the median to the longest.
fn distribution(name: &str, latencies: &Latencies) -> Line {
    let count = latencies.summary().count as f64;
    let steps = (0..).map(|step| 2.0 * 10_f64.powf(f64::from(step) / f64::from(POINTS_PER_DECADE)));
    let point = |one_in: f64| (one_in, latencies.quantile_us(1.0 - 1.0 / one_in) as f64 / 1000.0);
    Line {
        name: name.into(),
        points: steps.take_while(|&one_in| one_in <= count).map(point).collect(),
    }
}
