//! The sum of the parts of one run.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};

use crate::{
    measure::latency::Summary,
    run::{
        outcome::{Figures, Judgement, Outcome, Second},
        threshold::{self, Figure, Limit},
    },
};

/// The series of the sum has at most so many entries, which are longer than a second if they must.
const ENTRIES_MAX: f64 = 100_000.0;
const NOTE: &str = "The latencies of groups and of single seconds are those of the slowest part.";

/// One outcome for all parts. It has failed if one is missing or has lost its server.
///
/// # Errors
/// When they are of different runs, or one is there twice.
pub(super) fn merged(mut parts: Vec<Outcome>) -> anyhow::Result<Outcome> {
    parts.sort_by(|a, b| a.unix_time.total_cmp(&b.unix_time));
    let (first, others) = parts.split_first().context("there is no result")?;
    let mut seen = BTreeSet::new();
    for part in &parts {
        let is_alike = (&part.name, part.seed, part.part.1) == (&first.name, first.seed, first.part.1);
        ensure!(is_alike, "the results are not parts of one run: use `compare`");
        ensure!(seen.insert(part.part.0), "part {} is there twice", part.part.0);
    }
    let mut whole = Outcome {
        part: (0, 1),
        series: series(&parts),
        ..first.clone()
    };
    for part in others {
        add(&mut whole, part);
    }
    let (totals, histograms) = (&mut whole.totals, &whole.histograms);
    (totals.connect, totals.reconnect) = (histograms.connect.summary(), histograms.reconnect.summary());
    (totals.acknowledgement, totals.delivery) = (histograms.acknowledgement.summary(), histograms.delivery.summary());
    for process in whole.processes.values_mut() {
        let share = process.cpu_share;
        let each = |per_second: f64| (per_second > 0.0).then(|| 1e6 * share / per_second);
        process.cpu_us_per_delivered = each(totals.delivered_per_second);
        process.cpu_us_per_acknowledged = each(totals.acknowledged_per_second);
    }
    whole.thresholds = judged(&whole)?;
    let missing = (first.part.1 as usize).saturating_sub(parts.len());
    let is_complete = missing == 0 && !parts.iter().any(Outcome::is_deserted);
    whole.passed = is_complete && whole.thresholds.iter().all(|threshold| threshold.passed);
    whole.notes.extend((!others.is_empty()).then(|| NOTE.to_owned()));
    if missing > 0 {
        whole
            .notes
            .push(format!("Missing: {missing} of {} parts.", first.part.1));
    }
    Ok(whole)
}

fn add(whole: &mut Outcome, part: &Outcome) {
    add_figures(&mut whole.totals, &part.totals);
    for (name, figures) in &part.groups {
        add_figures(whole.groups.entry(name.clone()).or_default(), figures);
    }
    let (ours, theirs) = (&mut whole.histograms, &part.histograms);
    ours.connect.add(&theirs.connect);
    ours.reconnect.add(&theirs.reconnect);
    ours.acknowledgement.add(&theirs.acknowledgement);
    ours.delivery.add(&theirs.delivery);
    for (name, server) in &part.servers {
        let known = whole.servers.entry(name.clone()).or_insert_with(|| server.clone());
        add_new(&mut known.addresses, &server.addresses);
    }
    for (name, process) in &part.processes {
        whole.processes.entry(name.clone()).or_insert_with(|| process.clone());
    }
    let (ours, theirs) = (&mut whole.generator, &part.generator);
    ours.cpu_seconds += theirs.cpu_seconds;
    ours.cpu_share = ours.cpu_share.max(theirs.cpu_share);
    ours.rss_bytes_max += theirs.rss_bytes_max;
    add_summary(&mut ours.lateness, &theirs.lateness);
    // The sentences of other parts differ in little but their numbers.
    if ours.limits.is_empty() {
        ours.limits.clone_from(&theirs.limits);
    }
    add_new(&mut whole.notes, &part.notes);
    // A part has no thresholds of a group of which it has no device.
    whole.thresholds.extend(part.thresholds.iter().cloned());
    whole.phases.drain_seconds = whole.phases.drain_seconds.max(part.phases.drain_seconds);
}

fn add_new(known: &mut Vec<String>, texts: &[String]) {
    for text in texts {
        if !known.contains(text) {
            known.push(text.clone());
        }
    }
}

fn add_figures(sum: &mut Figures, part: &Figures) {
    sum.devices += part.devices;
    sum.counts = sum.counts.zip(part.counts, u64::saturating_add);
    sum.add_closes(part);
    sum.offered_per_second += part.offered_per_second;
    sum.sent_per_second += part.sent_per_second;
    sum.acknowledged_per_second += part.acknowledged_per_second;
    sum.delivered_per_second += part.delivered_per_second;
    add_summary(&mut sum.connect, &part.connect);
    add_summary(&mut sum.reconnect, &part.reconnect);
    add_summary(&mut sum.acknowledgement, &part.acknowledgement);
    add_summary(&mut sum.delivery, &part.delivery);
}

/// Percentiles cannot be added. The higher one is a bound of the true one.
fn add_summary(sum: &mut Summary, part: &Summary) {
    let count = sum.count + part.count;
    *sum = Summary {
        count,
        mean_us: (sum.mean_us * sum.count as f64 + part.mean_us * part.count as f64) / count.max(1) as f64,
        p50_us: sum.p50_us.max(part.p50_us),
        p90_us: sum.p90_us.max(part.p90_us),
        p99_us: sum.p99_us.max(part.p99_us),
        p999_us: sum.p999_us.max(part.p999_us),
        max_us: sum.max_us.max(part.max_us),
    };
}

/// The seconds of all parts on the clock of the first. An entry of a part is shared among those that it overlaps.
fn series(parts: &[Outcome]) -> Vec<Second> {
    let began = parts.first().map_or(0.0, |first| first.unix_time);
    let ends = parts
        .iter()
        .flat_map(|part| part.series.iter().map(move |second| part.unix_time - began + second.at));
    let end = ends.fold(0.0, f64::max);
    let step = (end / ENTRIES_MAX).ceil().max(1.0);
    let mut sums: BTreeMap<u32, Second> = BTreeMap::new();
    for part in parts {
        // Devices and memory are states: of a part's entries in one step, the last counts.
        let mut states = BTreeMap::new();
        for second in &part.series {
            let to = (part.unix_time - began + second.at) / step;
            let length = (second.seconds / step).max(1e-6);
            let from = (to - length).max(0.0);
            for index in from as u32..to.ceil() as u32 {
                let bound = |edge: u32| ((f64::from(edge) - from) / (to - from)).clamp(0.0, 1.0);
                let (low, high) = (bound(index), bound(index + 1));
                let sum = sums.entry(index).or_insert_with(|| Second {
                    at: (f64::from(index + 1) * step).min(end),
                    seconds: step.min(end - f64::from(index) * step),
                    phase: second.phase,
                    ..Second::default()
                });
                let until = |count: u64, share: f64| (count as f64 * share).round() as u64;
                let add = |sum: u64, count| sum.saturating_add(until(count, high) - until(count, low));
                sum.counts = sum.counts.zip(second.counts, add);
                sum.phase = sum.phase.min(second.phase);
                if index + 1 == to.ceil() as u32 {
                    add_summary(&mut sum.acknowledgement, &second.acknowledgement);
                    add_summary(&mut sum.delivery, &second.delivery);
                }
                states.insert(index, second);
            }
        }
        for (index, second) in states {
            let sum = sums.entry(index).or_default();
            sum.connected += second.connected;
            sum.generator.rss_bytes += second.generator.rss_bytes;
            sum.generator.cpu_share = sum.generator.cpu_share.max(second.generator.cpu_share);
            sum.processes.extend(second.processes.clone());
        }
    }
    sums.into_values().collect()
}

/// Each threshold once, judged by the sums.
fn judged(whole: &Outcome) -> anyhow::Result<Vec<Judgement>> {
    let mut limits: BTreeMap<Option<&str>, BTreeMap<Figure, Limit>> = BTreeMap::new();
    for it in &whole.thresholds {
        let figure = serde_json::from_value(it.figure.as_str().into())?;
        let limit = Limit::try_from(toml::Value::from(it.limit.as_str())).map_err(anyhow::Error::msg)?;
        limits.entry(it.group.as_deref()).or_default().insert(figure, limit);
    }
    let mut judged = Vec::new();
    for (group, limits) in limits {
        let figures = group.map_or(Some(&whole.totals), |name| whole.groups.get(name));
        judged.extend(threshold::judge(
            group,
            &limits,
            figures.context("a threshold has no group")?,
        ));
    }
    Ok(judged)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Part `index` of two, with ten devices that send 100 messages a second for two seconds. All take `ms`.
    fn part(index: u32, unix_time: f64, ms: u64) -> Outcome {
        let mut part = Outcome {
            part: (index, 2),
            unix_time,
            ..Outcome::default()
        };
        for at in [1.0, 2.0] {
            let mut second = Second {
                at,
                seconds: 1.0,
                connected: 10,
                ..Second::default()
            };
            second.counts.sent = 100;
            part.series.push(second);
        }
        (part.totals.counts.sent, part.totals.sent_per_second) = (200, 100.0);
        part.histograms.delivery.record(Duration::from_millis(ms));
        let limits = toml::from_str("sent_per_second = '>= 150'").expect("limits");
        part.thresholds = threshold::judge(None, &limits, &part.totals);
        part
    }

    #[test]
    fn thresholds_are_judged_by_the_sums() {
        let whole = merged(vec![part(0, 50.0, 1), part(1, 50.0, 2)]).expect("a sum");
        let delivery = whole.totals.delivery;
        assert_eq!(
            (whole.totals.counts.sent, delivery.p50_us, delivery.max_us),
            (400, 1000, 2000)
        );
        assert!(whole.passed, "{:?}", whole.thresholds);
    }

    #[test]
    fn seconds_are_added_on_one_clock() {
        let whole = merged(vec![part(1, 50.5, 1), part(0, 50.0, 1)]).expect("a sum");
        let found: Vec<_> = whole
            .series
            .iter()
            .map(|it| (it.at, it.counts.sent, it.connected))
            .collect();
        assert_eq!(found, [(1.0, 150, 20), (2.0, 200, 20), (2.5, 50, 10)]);
    }

    #[test]
    fn a_missing_part_fails_the_run_and_a_double_one_is_refused() {
        let mut alone = part(0, 50.0, 1);
        alone.thresholds.clear();
        assert!(!merged(vec![alone]).expect("a sum").passed);
        assert!(merged(vec![part(0, 50.0, 1), part(0, 51.0, 1)]).is_err());
    }
}
