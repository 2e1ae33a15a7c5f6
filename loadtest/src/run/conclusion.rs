//! The conclusion of a run: from the tally and the series to the outcome.

use super::{
    outcome::{Counts, FORMAT, Figures, Generator, Histograms, Outcome, Phase, Phases, ProcessUse},
    phases::Record,
    scenario::Scenario,
    series::Series,
    threshold::judge,
    world::{Note, Tally, World},
};
use crate::{
    measure::generator::{CPU_SHARE_MAX, LAG_MAX},
    report::microseconds,
};

/// Lateness from this on is named if it is also most of the median latency.
const LATENESS_US_MIN: u64 = 1000;
/// The sentence for [`Outcome::is_deserted`].
pub(super) const DESERTED: &str = "the server went away during the run, and no device came back";

pub(super) fn conclude(scenario: &Scenario, label: Option<&str>, world: &World, record: Record) -> Outcome {
    let (tally, series) = (world.tally.borrow(), &record.series);
    let seconds = series.seconds(Phase::Measure);
    let mut outcome = Outcome {
        format: FORMAT,
        name: scenario.name.clone(),
        description: scenario.description.clone(),
        label: label.unwrap_or(&world.routes[0].used.addresses[0]).to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        unix_time: world.began_unix_us as f64 / 1e6,
        seed: scenario.seed,
        part: (world.plan.part.index, world.plan.part.count),
        servers: world
            .routes
            .iter()
            .map(|route| (route.name.clone(), route.used.clone()))
            .collect(),
        phases: Phases {
            ramp_seconds: series.seconds(Phase::Ramp),
            hold_seconds: series.seconds(Phase::Hold),
            warmup_seconds: series.seconds(Phase::Warmup),
            measure_seconds: seconds,
            drain_seconds: series.seconds(Phase::Drain),
        },
        ..Outcome::default()
    };
    let mut measured = Counts::default();
    for (position, (plan, group)) in world.plan.groups.iter().zip(scenario.groups.values()).enumerate() {
        let (latencies, during) = (&tally.latencies[position], record.measured[position]);
        let figures = Figures {
            devices: plan.slice.len() as u64,
            counts: tally.counts[position],
            closes: tally.closes[position].clone(),
            ..rates_and_latencies(&during, tally.offered[position], seconds, latencies)
        };
        // A part without devices of a group has nothing to say about it.
        if figures.devices > 0 {
            outcome
                .thresholds
                .extend(judge(Some(&plan.name), &group.thresholds, &figures));
        }
        outcome.groups.insert(plan.name.clone(), figures);
        measured = measured.zip(during, u64::saturating_add);
        outcome.histograms.connect.add(&latencies.connect);
        outcome.histograms.reconnect.add(&latencies.reconnect);
        outcome.histograms.acknowledgement.add(&latencies.acknowledgement);
        outcome.histograms.delivery.add(&latencies.delivery);
    }
    outcome.totals = Figures {
        devices: world.plan.devices(),
        counts: tally.totals(),
        ..rates_and_latencies(&measured, tally.offered.iter().sum(), seconds, &outcome.histograms)
    };
    for group in outcome.groups.values() {
        outcome.totals.add_closes(group);
    }
    outcome
        .thresholds
        .splice(..0, judge(None, &scenario.thresholds, &outcome.totals));
    outcome.passed = outcome.thresholds.iter().all(|judgement| judgement.passed);
    outcome.generator = generator(series, &tally, &outcome.totals);
    for (name, watched) in &series.processes {
        let cpu_seconds = watched.used.cpu_seconds;
        let for_each = |count: u64| (count > 0).then(|| 1e6 * cpu_seconds / count as f64);
        let used = ProcessUse {
            cpu_share: per(cpu_seconds, seconds),
            cpu_us_per_delivered: for_each(measured.delivered),
            cpu_us_per_acknowledged: for_each(measured.acknowledged),
            ..watched.used.clone()
        };
        outcome.processes.insert(name.clone(), used);
    }
    outcome.notes = [record.notes, notes(world)].concat();
    outcome.series = record.series.entries;
    if outcome.is_deserted() {
        outcome.passed = false;
        outcome.notes.insert(0, DESERTED.to_owned());
    }
    outcome
}

fn rates_and_latencies(during: &Counts, offered: u64, seconds: f64, latencies: &Histograms) -> Figures {
    Figures {
        offered_per_second: per(offered as f64, seconds),
        sent_per_second: per(during.sent as f64, seconds),
        acknowledged_per_second: per(during.acknowledged as f64, seconds),
        delivered_per_second: per(during.delivered as f64, seconds),
        connect: latencies.connect.summary(),
        reconnect: latencies.reconnect.summary(),
        acknowledgement: latencies.acknowledgement.summary(),
        delivery: latencies.delivery.summary(),
        ..Figures::default()
    }
}

fn per(amount: f64, seconds: f64) -> f64 {
    if seconds > 0.0 { amount / seconds } else { 0.0 }
}

fn generator(series: &Series, tally: &Tally, totals: &Figures) -> Generator {
    let mut limits = Vec::new();
    let cpu_share = per(series.generator.used.cpu_seconds, series.seconds(Phase::Measure));
    if cpu_share > CPU_SHARE_MAX {
        limits.push(format!(
            "it used {:.0} % of its one processor: use --part",
            100.0 * cpu_share
        ));
    }
    let busy = series
        .entries
        .iter()
        .filter(|it| it.generator.cpu_share > CPU_SHARE_MAX && it.counts.connects > 0);
    let busy_seconds: f64 = busy.map(|entry| entry.seconds).sum();
    if busy_seconds >= 2.0 {
        limits.push(format!(
            "its processor was busy for {busy_seconds:.0} s while devices logged in, which slowed them"
        ));
    }
    let lateness = tally.lateness.summary();
    let median_us = totals.delivery.p50_us.max(totals.acknowledgement.p50_us);
    if lateness.p90_us > LAG_MAX.as_micros() as u64 || lateness.p50_us > LATENESS_US_MIN.max(median_us / 2) {
        let [half, tenth] = [lateness.p50_us, lateness.p90_us].map(|late| microseconds(late as f64));
        limits.push(format!(
            "it sent {half} late (p50; p90 {tenth}), which is part of the latencies"
        ));
    }
    limits.extend(tally.starvation.clone());
    let memory = series.entries.iter().map(|entry| entry.generator.rss_bytes);
    Generator {
        cpu_seconds: series.generator.used.cpu_seconds,
        cpu_share,
        rss_bytes_max: memory.max().unwrap_or(0),
        lateness,
        limits,
    }
}

fn notes(world: &World) -> Vec<String> {
    let (tally, mut notes) = (world.tally.borrow(), Vec::new());
    for ((_, kind), sentence) in &tally.notes {
        let what = match kind {
            Note::ConnectFailure => "failed login",
            Note::Disconnect => "disconnect",
            Note::Refusal => "refusal",
        };
        notes.push(format!("the first {what} of its group: {sentence}"));
    }
    for (position, group) in world.plan.groups.iter().enumerate() {
        if group.subscribe.is_some() && world.plan.part.count == 1 && !world.books.borrow().reaches(position) {
            notes.push(format!(
                "no checked message goes to the group {}: does any group publish to its topic?",
                group.name
            ));
        }
    }
    notes
}
