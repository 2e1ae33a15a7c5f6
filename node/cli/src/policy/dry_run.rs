//! `heronry policy apply --dry-run`: what a file's rules, labels and formats would refuse, counted in the running cluster.

use std::{
    cmp::Reverse,
    path::Path,
    time::{Duration, Instant},
};

use heronry_broker::policy::{Refusal, RefusedBy, Tally};
use heronry_node_admin::policy_file;
use heronry_node_config::{Config, duration_text};
use heronry_proto::admin::{PolicyDryRunReply, PolicyDryRunRequest};
use serde_json::json;

use super::{name, read, refusal_of};
use crate::{
    Failure,
    client::{self, Interruption},
    cluster::table,
    note,
    output::counted,
    printable,
    run::Signals,
    say,
};

/// Counts that are told apart. Beyond: further clients share one for each rule and action.
const COUNTS_MAX: usize = 100_000;

/// Clients that the table shows for each rule and action. JSON has all.
const CLIENTS_SHOWN: usize = 20;

/// The sum of all replies.
#[derive(Default)]
struct Counts {
    domain: String,
    tally: Tally,
    attempts: u64,
    payloads: u64,
    checks: u64,
    refuses_nothing: bool,
    warnings: Vec<String>,
    has_gap: bool,
}

impl Counts {
    fn add(&mut self, reply: PolicyDryRunReply) {
        self.domain = reply.domain;
        self.attempts += reply.attempts;
        self.payloads += reply.payloads;
        self.checks += reply.checks;
        self.refuses_nothing |= reply.refuses_nothing;
        self.warnings.extend(reply.warnings);
        self.has_gap |= reply.has_gap;
        for refusal in reply.refusals {
            let refusal = Refusal {
                line: refusal.line,
                client: refusal.client,
                count: refusal.count,
                example: refusal.example,
                invalid: refusal.invalid,
                label_denial: refusal.label_denial,
                ..Refusal::of_action(&refusal.action)
            };
            self.tally.add(refusal, COUNTS_MAX);
        }
    }
}

pub(super) fn run(file: &Path, domain: String, time: Duration, json: bool, config: &Config) -> Result<(), Failure> {
    let request = PolicyDryRunRequest {
        domain,
        text: read(file)?,
        millis: u64::try_from(time.as_millis()).unwrap_or(u64::MAX),
    };
    let policy = policy_file::parse(&request.text, u32::MAX).unwrap_or_default();
    let policy = policy.for_dry_run();
    let (mut counts, elapsed) = client::ask_within(config, None, async |admin| {
        let replies = admin.policy_dry_run(request).await;
        let mut replies = replies.map_err(|status| refusal_of(file, status))?.into_inner();
        let mut counts = Counts::default();
        counts.add(replies.message().await?.unwrap_or_default());
        let (mut signals, began) = (Signals::new().map_err(Failure::from)?, Instant::now());
        if !counts.refuses_nothing {
            note(format_args!(
                "counting for {} what {} would refuse; Ctrl-C ends it",
                duration_text(time),
                name(file)
            ));
        }
        crate::identity::warn(&counts.warnings);
        // Both are cancel safe.
        while let Some(reply) = tokio::select! {
            reply = replies.message() => reply?,
            _ = signals.next() => None,
        } {
            counts.add(reply);
        }
        Ok::<_, Interruption>((counts, began.elapsed()))
    })?;
    let mut refusals = counts.tally.take();
    refusals.sort_by_key(|refusal| (refusal.cause(), Reverse(refusal.count)));
    let refused: u64 = refusals.iter().map(|refusal| refusal.count).sum();
    let sum = |by: RefusedBy| -> u64 { refusals.iter().filter(|it| it.by() == by).map(|it| it.count).sum() };
    let (by_rules, invalid) = (sum(RefusedBy::Rules), sum(RefusedBy::Formats));
    if json {
        say(json!({
            "domain": counts.domain,
            "seconds": elapsed.as_secs(),
            "attempts": counts.attempts,
            "payloads": counts.payloads,
            "checks": counts.checks,
            "refused": refused,
            "refused_payloads": invalid,
            "warnings": counts.warnings,
            "complete": !counts.has_gap,
            "refusals": Vec::from_iter(refusals.iter().map(as_json)),
        }));
    } else {
        if !refusals.is_empty() {
            say(table("RULE ACTION CLIENT COUNT FIRST", rows(&refusals).into_iter()));
        }
        let by_rights = format!(
            "{} of {}",
            refused - by_rules - invalid,
            counted(counts.checks, "attempt")
        );
        let by_rules = format!("{by_rules} of {}", counted(counts.attempts, "attempt"));
        let by_formats = format!("{invalid} of {}", counted(counts.payloads, "payload"));
        let mut sums = match (policy.rules.is_empty(), counts.payloads) {
            _ if counts.refuses_nothing => "the file has no access rule and no format that refuses".to_owned(),
            _ if !policy.may_refuse_traffic() => format!("{by_rights} would have been refused"),
            (true, _) => format!("{by_formats} would have been refused as invalid"),
            (false, 0) => format!("{by_rules} would have been refused"),
            (false, _) => format!("{by_formats} would have been refused as invalid, and {by_rules} by the rules"),
        };
        if policy.may_refuse_traffic() && counts.checks > 0 {
            sums += &format!(", and {by_rights} by labels or rules with `things`");
        }
        say(format_args!("{sums}; the policy of {} is unchanged", counts.domain));
    }
    if counts.has_gap {
        note("some shards have not counted all the time");
    }
    Ok(())
}

fn as_json(refusal: &Refusal) -> serde_json::Value {
    json!({
        "line": (refusal.line > 0).then_some(refusal.line),
        "action": refusal.action_name(),
        "client": (!refusal.client.is_empty()).then_some(&refusal.client),
        "count": refusal.count,
        "first": refusal.example,
        "invalid": (!refusal.invalid.is_empty()).then_some(&refusal.invalid),
        "label_denial": (!refusal.label_denial.is_empty()).then_some(&refusal.label_denial),
    })
}

/// For each rule and action the clients with the most refusals, and one row for all others.
fn rows(refusals: &[Refusal]) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for alike in refusals.chunk_by(|one, other| one.cause() == other.cause()) {
        let (mut shown, mut others) = (Vec::new(), None);
        for refusal in alike {
            if shown.len() < CLIENTS_SHOWN && !refusal.client.is_empty() {
                shown.push((refusal, refusal.client.as_str(), refusal.count));
            } else {
                others.get_or_insert((refusal, "(others)", 0)).2 += refusal.count;
            }
        }
        rows.extend(shown.into_iter().chain(others).map(|(refusal, client, count)| {
            let Refusal {
                example,
                invalid,
                label_denial,
                ..
            } = refusal;
            let (rule, first) = match (refusal.by(), refusal.line) {
                (RefusedBy::Formats, _) => ("invalid payload".to_owned(), format!("{example}: {invalid}")),
                (RefusedBy::Labels, _) => ("security label".to_owned(), format!("{example}: {label_denial}")),
                (RefusedBy::Things, _) => ("no right to thing".to_owned(), example.clone()),
                (RefusedBy::Rules, 0) => ("none allows".to_owned(), example.clone()),
                (RefusedBy::Rules, line) => (format!("line {line} denies"), example.clone()),
            };
            let action = refusal.action_name().to_owned();
            vec![rule, action, printable(client), count.to_string(), printable(&first)]
        }));
    }
    rows
}
