//! Tables of figures, for the terminal and for pages.

use crate::{
    html::Table,
    measure::latency::Summary,
    report::{bytes, microseconds},
    run::outcome::{Figures, Judgement, Outcome, ProcessUse},
};

/// A row's name, and its cell for a column; `None` where there is nothing to say.
type Row<T> = (&'static str, fn(&T) -> Option<String>);

const FIGURES: [Row<Figures>; 24] = [
    ("devices", |it| Some(it.devices.to_string())),
    ("offered a second", |it| rate(it.offered_per_second)),
    ("acknowledged a second", |it| rate(it.acknowledged_per_second)),
    ("delivered a second", |it| rate(it.delivered_per_second)),
    ("acknowledgement p50 / p99 / max, ms", |it| times(&it.acknowledgement)),
    ("delivery p50 / p99 / max, ms", |it| times(&it.delivery)),
    ("login p50 / p99 / max, ms", |it| times(&it.connect)),
    ("reconnect p50 / p99 / max, ms", |it| times(&it.reconnect)),
    ("sent", |it| count(it.counts.sent)),
    ("acknowledged", |it| count(it.counts.acknowledged)),
    ("delivered", |it| count(it.counts.delivered)),
    ("… unchecked", |it| count(it.counts.unchecked)),
    ("lost", |it| promise(it, it.counts.lost)),
    ("repeated", |it| promise(it, it.counts.repeated)),
    ("out of order", |it| promise(it, it.counts.out_of_order)),
    ("dropped, as allowed", |it| count(it.counts.dropped)),
    ("redelivered, as allowed", |it| count(it.counts.redelivered)),
    ("refused", |it| count(it.counts.refused)),
    ("unsent", |it| count(it.counts.unsent)),
    ("unacknowledged", |it| count(it.counts.unacknowledged)),
    ("sent again", |it| count(it.counts.resent)),
    ("failed logins", |it| count(it.counts.connect_failures)),
    ("lost connections", |it| count(it.counts.disconnects)),
    ("lost sessions", |it| count(it.counts.sessions_lost)),
];

const RUNS: [Row<Outcome>; 6] = [
    ("CPU of the servers", |run| {
        total(run, |it| Some(it.cpu_share)).map(percent)
    }),
    ("… for a delivery", |run| {
        total(run, |it| it.cpu_us_per_delivered).map(microseconds)
    }),
    ("… for an acknowledgement", |run| {
        total(run, |it| it.cpu_us_per_acknowledged).map(microseconds)
    }),
    ("memory of the servers", |run| {
        total(run, |it| Some(it.rss_bytes_max as f64)).map(bytes)
    }),
    ("the load tool was a limit", |run| {
        (!run.generator.limits.is_empty()).then(|| "yes".to_owned())
    }),
    ("thresholds", |run| {
        Some(if run.passed { "met" } else { "MISSED" }.to_owned())
    }),
];

/// A column for each name. A row in which no column has anything to say is left out.
pub fn figures(columns: &[(&str, &Figures)]) -> Table {
    let head = [""].into_iter().chain(columns.iter().map(|column| column.0));
    let mut table = vec![head.map(String::from).collect()];
    table.extend(rows(
        &FIGURES,
        &columns.iter().map(|column| column.1).collect::<Vec<_>>(),
    ));
    table
}

/// A column for each run.
pub fn side_by_side(runs: &[Outcome]) -> Table {
    let columns: Vec<_> = runs.iter().map(|run| (run.label.as_str(), &run.totals)).collect();
    let mut table = figures(&columns);
    table.extend(rows(&RUNS, &runs.iter().collect::<Vec<_>>()));
    table
}

/// A row for the load tool and for each watched process.
pub fn processes(run: &Outcome) -> Table {
    let row = |name: &str, share: f64, memory: u64, each: [Option<f64>; 2]| {
        let mut cells = vec![name.to_owned(), percent(share), bytes(memory as f64)];
        cells.extend(each.map(|us| cell(us.map(microseconds))));
        cells
    };
    let head = ["", "CPU", "most memory", "CPU for a delivery", "for an acknowledgement"];
    let own = row(
        "load tool",
        run.generator.cpu_share,
        run.generator.rss_bytes_max,
        [None; 2],
    );
    let others = run.processes.iter().map(|(name, it)| {
        let each = [it.cpu_us_per_delivered, it.cpu_us_per_acknowledged];
        row(name, it.cpu_share, it.rss_bytes_max, each)
    });
    [head.map(String::from).to_vec(), own]
        .into_iter()
        .chain(others)
        .collect()
}

/// A threshold's figure, with its group.
pub fn figure_name(judgement: &Judgement) -> String {
    match &judgement.group {
        Some(group) => format!("{} of {group}", judgement.figure),
        None => judgement.figure.clone(),
    }
}

/// Lines for a terminal, with the first column on the left and the others on the right.
pub fn text(table: &Table) -> String {
    let width = |column: usize| {
        let cells = table.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let padded = |(column, cell): (usize, &String)| match column {
        0 => format!("{cell:<0$}", width(0)),
        _ => format!("{cell:>0$}", width(column)),
    };
    let line = |row: &Vec<String>| row.iter().enumerate().map(padded).collect::<Vec<_>>().join("   ") + "\n";
    table.iter().map(line).collect()
}

fn rows<T>(rows: &[Row<T>], columns: &[&T]) -> Table {
    let row = |&(name, of): &Row<T>| {
        let cells: Vec<_> = columns.iter().copied().map(of).collect();
        let says_something = cells.iter().any(Option::is_some);
        says_something.then(|| {
            [name.to_owned()]
                .into_iter()
                .chain(cells.into_iter().map(cell))
                .collect()
        })
    };
    rows.iter().filter_map(row).collect()
}

fn cell(text: Option<String>) -> String {
    text.unwrap_or_else(|| "–".to_owned())
}

fn total(run: &Outcome, of: fn(&ProcessUse) -> Option<f64>) -> Option<f64> {
    run.processes.values().filter_map(of).reduce(|a, b| a + b)
}

fn percent(share: f64) -> String {
    format!("{:.1} %", 100.0 * share)
}

fn rate(per_second: f64) -> Option<String> {
    (per_second > 0.0).then(|| format!("{:.*}", usize::from(per_second < 100.0), per_second))
}

fn count(count: u64) -> Option<String> {
    (count > 0).then(|| count.to_string())
}

/// A zero is news here, if anything was delivered.
fn promise(figures: &Figures, broken: u64) -> Option<String> {
    (broken > 0 || figures.counts.delivered > 0).then(|| broken.to_string())
}

fn times(summary: &Summary) -> Option<String> {
    let ms = |us: u64| format!("{:.*}", if us < 10_000 { 2 } else { 0 }, us as f64 / 1000.0);
    (summary.count > 0).then(|| [summary.p50_us, summary.p99_us, summary.max_us].map(ms).join(" / "))
}
