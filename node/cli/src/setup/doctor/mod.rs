//! `heronry doctor`: the admin port gives [`Facts`], and each point of the checklist makes a finding of them.

mod checklist;
mod facts;
mod finding;
#[cfg(test)]
mod tests;

use std::{
    io::{self, Write as _},
    process::ExitCode,
    time::{Duration, Instant},
};

use clap::Args;
use heronry_node_admin::reports::node_name;
use heronry_node_config::{Config, Loaded, duration_text};
use serde_json::{Value, json};

use self::{
    facts::Facts,
    finding::{Finding, Verdict},
};
use crate::{Failure, failure, printable, say};

/// The exit code when the broker cannot be asked, as that of `heronry status`.
const UNREACHABLE: u8 = 2;

/// The pause between two checks of `--wait`.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub(crate) struct DoctorArgs {
    /// Check again for so long while the broker does not answer or a point fails, as after a start
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = humantime::parse_duration)]
    wait: Duration,
    /// Print a JSON object: result, node, unchecked_nodes, and points with name, result, finding and advice
    #[arg(long)]
    json: bool,
}

/// The outcome of one check.
struct Report {
    /// The node that was asked.
    node: String,
    /// The addresses of the other members. An admin port tells only its own node's configuration.
    unchecked_nodes: Vec<String>,
    points: Vec<(&'static str, Finding)>,
}

/// 0 if no point fails, 1 if one does, 2 if the broker cannot be asked.
pub(crate) fn run(args: &DoctorArgs, loaded: Result<Loaded, Failure>) -> ExitCode {
    match loaded.and_then(|loaded| check(&loaded.config, args.wait)) {
        Ok(report) => {
            say(if args.json {
                format!("{:#}", report.as_json())
            } else {
                report.as_text()
            });
            ExitCode::from(if report.passes() { 0 } else { failure::DEGRADED })
        }
        Err(failure) => {
            if args.json {
                say(json!({ "result": "unreachable", "problems": [failure.sentence] }));
            }
            Failure::new(UNREACHABLE, failure.sentence).report()
        }
    }
}

fn check(config: &Config, wait: Duration) -> Result<Report, Failure> {
    let (began, mut has_told) = (Instant::now(), false);
    loop {
        let report = Facts::ask(config).map(|facts| Report::of(&facts));
        let is_final = report
            .as_ref()
            .map_or_else(|failure| failure.code != failure::UNREACHABLE, Report::passes);
        if is_final || began.elapsed() >= wait {
            return report;
        }
        if report.is_ok() && !std::mem::replace(&mut has_told, true) {
            let wait = duration_text(wait);
            let _ = writeln!(io::stderr(), "a point fails: checking again for up to {wait}");
        }
        std::thread::sleep(AGAIN_AFTER);
    }
}

impl Report {
    fn of(facts: &Facts) -> Self {
        let others = facts
            .members
            .iter()
            .flatten()
            .filter(|member| member.node_id != facts.status.node_id);
        Self {
            node: node_name(facts.status.node_id),
            unchecked_nodes: others.map(|member| member.address.clone()).collect(),
            points: checklist::findings(facts),
        }
    }

    fn count(&self, verdict: Verdict) -> usize {
        self.points
            .iter()
            .filter(|(_, finding)| finding.verdict == verdict)
            .count()
    }

    fn passes(&self) -> bool {
        self.count(Verdict::Fail) == 0
    }

    fn as_text(&self) -> String {
        let mut text = String::new();
        for (name, Finding { verdict, fact, advice }) in &self.points {
            let advice = advice.map(|advice| format!(": {advice}")).unwrap_or_default();
            text += &format!("{:<11}{name:<13}{}{advice}\n", verdict.word(), printable(fact));
        }
        let counts = [Verdict::Fail, Verdict::Warn, Verdict::Unchecked, Verdict::Ok];
        let counts = counts.map(|verdict| format!("{} {}", self.count(verdict), verdict.word()));
        text += &format!("\nnode {}: {}", self.node, counts.join(", "));
        if !self.unchecked_nodes.is_empty() {
            let others = printable(&self.unchecked_nodes.join(", "));
            text += &format!("\nthe configuration of {others} was not checked: run `heronry doctor` there too");
        }
        text
    }

    fn as_json(&self) -> Value {
        let points = self.points.iter().map(
            |(name, it)| json!({ "name": name, "result": it.verdict.word(), "finding": it.fact, "advice": it.advice }),
        );
        json!({
            "result": if self.passes() { "ok" } else { "fail" },
            "node": self.node,
            "unchecked_nodes": self.unchecked_nodes,
            "points": Value::from_iter(points),
        })
    }
}
