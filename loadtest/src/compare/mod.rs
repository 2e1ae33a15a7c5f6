//! `compare` and `merge`: what is done with the outcomes of runs afterwards.

mod merge;
pub mod table;

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::{Context, ensure};
use clap::Args;
use serde::de::DeserializeOwned;

use crate::{
    html::{self, Page},
    run::{
        Failure,
        outcome::{FORMAT, Outcome},
    },
};

/// Puts the results of `run --json` side by side, such as those of several brokers.
#[derive(Debug, Args)]
pub struct CompareOptions {
    /// The results. With one, the page is that run's report.
    #[arg(required = true, value_name = "RESULT")]
    results: Vec<PathBuf>,
    /// Also write one HTML file with plots.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Adds up the results of the parts of one run (`run --part`), and judges the thresholds by the sums. Exit code 1: a
/// threshold is missed, or a part is missing.
#[derive(Debug, Args)]
pub struct MergeOptions {
    /// The results. A file may have several, one after the other.
    #[arg(required = true, value_name = "RESULT")]
    results: Vec<PathBuf>,
    /// Write the sum as JSON, which `compare` reads.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write the report as one HTML file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Writes the page that a measuring script describes; not meant to be started by hand.
#[derive(Debug, Args)]
pub struct PageOptions {
    /// The title and the parts, as JSON.
    page: PathBuf,
    /// A result whose figures and plots follow.
    #[arg(long, value_name = "RESULT")]
    run: Option<PathBuf>,
    /// The HTML file.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Prints the table, and writes the page.
///
/// # Errors
/// When a file is no result, or cannot be read or written.
pub fn run(options: &CompareOptions) -> anyhow::Result<()> {
    let mut runs = read_all(&options.results).map_err(|error| usage(&error))?;
    let labels: Vec<_> = runs.iter().map(|run| run.label.clone()).collect();
    for (index, run) in runs.iter_mut().enumerate() {
        if labels.iter().filter(|&label| *label == run.label).count() > 1 {
            run.label = format!("{} ({})", run.label, index + 1);
        }
    }
    if let Some(path) = &options.out {
        match &runs[..] {
            [run] => html::of_run(run).write(path)?,
            runs => html::of_runs(runs).write(path)?,
        }
    }
    print(&runs, difference(&runs))
}

/// Prints the sum, and writes its files.
///
/// # Errors
/// As [`run`]; when the results are not of one run; and when the sum has failed.
pub fn merge(options: &MergeOptions) -> anyhow::Result<()> {
    let whole = read_all(&options.results).and_then(merge::merged);
    let whole = whole.map_err(|error| usage(&error))?;
    if let Some(path) = &options.json {
        fs::write(path, serde_json::to_string(&whole)? + "\n")
            .with_context(|| format!("writing {}", path.display()))?;
    }
    if let Some(path) = &options.out {
        html::of_run(&whole).write(path)?;
    }
    print(std::slice::from_ref(&whole), whole.notes.clone())?;
    if let Some(missed) = whole.thresholds.iter().find(|threshold| !threshold.passed) {
        let name = table::figure_name(missed);
        anyhow::bail!("{name} is {}, and should be {}", missed.found, missed.limit);
    }
    ensure!(whole.passed, "the run is not complete");
    Ok(())
}

/// Writes the page.
///
/// # Errors
/// As [`run`].
pub fn page(options: &PageOptions) -> anyhow::Result<()> {
    let mut page = read::<Page>(&options.page)?.pop().unwrap_or_default();
    for run in read_all(options.run.as_slice())? {
        page.parts.extend(html::details(&run));
    }
    page.write(&options.out)
}

/// A sentence on the first way in which the runs had different loads.
pub(crate) fn difference(runs: &[Outcome]) -> Option<String> {
    let (first, others) = runs.split_first()?;
    let devices = |run: &Outcome| {
        let groups = run.groups.iter();
        groups
            .map(|(name, group)| (name.clone(), group.devices))
            .collect::<Vec<_>>()
    };
    let ways = |run: &Outcome| run.servers.values().map(|it| (it.protocol, it.tls)).collect::<Vec<_>>();
    // The ends of a phase cut a few messages off.
    let are_apart = |a: f64, b: f64| (a - b).abs() > 0.05 * a.max(b);
    let payload = |run: &Outcome| run.totals.counts.sent_bytes as f64 / run.totals.counts.sent.max(1) as f64;
    others.iter().find_map(|other| {
        let differences = [
            (first.name != other.name, "scenarios"),
            (devices(first) != devices(other), "devices"),
            (ways(first) != ways(other), "protocols or encryption"),
            (first.seed != other.seed, "seeds"),
            (
                are_apart(first.totals.offered_per_second, other.totals.offered_per_second),
                "rates",
            ),
            (are_apart(payload(first), payload(other)), "payloads"),
            (
                are_apart(first.phases.measure_seconds, other.phases.measure_seconds),
                "durations",
            ),
        ];
        let (_, what) = differences.into_iter().find(|difference| difference.0)?;
        Some(format!(
            "{} and {} had different {what}, so their figures do not compare the servers alone.",
            first.label, other.label
        ))
    })
}

fn print(runs: &[Outcome], sentences: impl IntoIterator<Item = String>) -> anyhow::Result<()> {
    let mut text = table::text(&table::side_by_side(runs));
    text.extend(sentences.into_iter().map(|sentence| sentence + "\n"));
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

/// A wrong file gets exit code 2, since 1 stands for a missed threshold.
fn usage(error: &anyhow::Error) -> Failure {
    Failure::Usage(format!("{error:#}"))
}

fn read_all(paths: &[PathBuf]) -> anyhow::Result<Vec<Outcome>> {
    let mut runs = Vec::new();
    for path in paths {
        let found = read::<Outcome>(path)?;
        ensure!(!found.is_empty(), "{} has no result of `run --json`", path.display());
        let is_known = found.iter().all(|run| run.format == FORMAT);
        ensure!(is_known, "{} is of another version of this tool", path.display());
        runs.extend(found);
    }
    Ok(runs)
}

/// All values of a file with one or more. The log of a pod also has the tool's sentences, which are skipped.
fn read<T: DeserializeOwned>(path: &Path) -> anyhow::Result<Vec<T>> {
    let bytes = fs::read(path).with_context(|| format!("reading {}", path.display()))?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    let lines = bytes.split_inclusive(|&byte| byte == b'\n');
    let json = lines.map(|line| {
        if line[0].is_ascii_alphabetic() {
            &b"\n"[..]
        } else {
            line
        }
    });
    let json = json.collect::<Vec<_>>().concat();
    let values = serde_json::Deserializer::from_slice(&json).into_iter::<T>();
    let values = values.collect::<Result<Vec<T>, _>>();
    values.with_context(|| format!("{} is not what `run --json` writes", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(label: &str, offered_per_second: f64) -> Outcome {
        let mut run = Outcome {
            label: label.into(),
            ..Outcome::default()
        };
        run.totals.offered_per_second = offered_per_second;
        run
    }

    #[test]
    fn different_loads_get_a_sentence() {
        assert_eq!(difference(&[run("a", 1000.0), run("b", 1001.0)]), None);
        let sentence = difference(&[run("a", 1000.0), run("b", 1001.0), run("c", 2000.0)]);
        assert!(sentence.is_some_and(|it| it.starts_with("a and c had different rates")));
    }

    #[test]
    fn runs_are_columns_and_empty_rows_are_left_out() {
        let mut runs = [run("a", 12.5), run("broker", 1000.0)];
        (runs[0].passed, runs[1].totals.counts.lost) = (true, 2);
        let expected = [
            "                      a   broker",
            "devices               0        0",
            "offered a second   12.5     1000",
            "lost                  –        2",
            "thresholds          met   MISSED",
        ];
        assert_eq!(
            table::text(&table::side_by_side(&runs)).lines().collect::<Vec<_>>(),
            expected
        );
    }
}
