//! `heronry policy apply --dry-run`: what a file's rules would refuse, counted in the running cluster.

use std::{
    cmp::Reverse,
    path::Path,
    time::{Duration, Instant},
};

use heronry_broker::policy::{Action, Refusal, Tally};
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
    has_gap: bool,
}

impl Counts {
    fn add(&mut self, reply: PolicyDryRunReply) {
        self.domain = reply.domain;
        self.attempts += reply.attempts;
        self.has_gap |= reply.has_gap;
        for refusal in reply.refusals {
            let action = Action::ALL.into_iter().find(|action| action.name() == refusal.action);
            let refusal = Refusal {
                line: refusal.line,
                action: action.unwrap_or_default().into(),
                client: refusal.client,
                count: refusal.count,
                example: refusal.example,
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
    let (mut counts, elapsed) = client::ask_within(config, None, async |admin| {
        let replies = admin.policy_dry_run(request).await;
        let mut replies = replies.map_err(|status| refusal_of(file, status))?.into_inner();
        let mut counts = Counts::default();
        counts.add(replies.message().await?.unwrap_or_default());
        let (mut signals, began) = (Signals::new().map_err(Failure::from)?, Instant::now());
        note(format_args!(
            "counting for {} what {} would refuse; Ctrl-C ends it",
            duration_text(time),
            name(file)
        ));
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
    refusals.sort_by_key(|refusal| (refusal.line, refusal.action, Reverse(refusal.count)));
    let refused: u64 = refusals.iter().map(|refusal| refusal.count).sum();
    if json {
        say(json!({
            "domain": counts.domain,
            "seconds": elapsed.as_secs(),
            "attempts": counts.attempts,
            "refused": refused,
            "complete": !counts.has_gap,
            "refusals": Vec::from_iter(refusals.iter().map(as_json)),
        }));
    } else {
        if !refusals.is_empty() {
            say(table("RULE ACTION CLIENT COUNT FIRST", rows(&refusals).into_iter()));
        }
        say(format_args!(
            "{refused} of {} would have been refused; the policy of {} is unchanged",
            counted(counts.attempts, "attempt"),
            counts.domain
        ));
    }
    if counts.has_gap {
        note("some shards have not counted all the time");
    }
    Ok(())
}

fn as_json(refusal: &Refusal) -> serde_json::Value {
    json!({
        "line": (refusal.line > 0).then_some(refusal.line),
        "action": refusal.action().name(),
        "client": (!refusal.client.is_empty()).then_some(&refusal.client),
        "count": refusal.count,
        "first": refusal.example,
    })
}

/// For each rule and action the clients with the most refusals, and one row for all others.
fn rows(refusals: &[Refusal]) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for alike in refusals.chunk_by(|one, other| (one.line, one.action) == (other.line, other.action)) {
        let (mut shown, mut others) = (Vec::new(), None);
        for refusal in alike {
            if shown.len() < CLIENTS_SHOWN && !refusal.client.is_empty() {
                shown.push((refusal, refusal.client.as_str(), refusal.count));
            } else {
                others.get_or_insert((refusal, "(others)", 0)).2 += refusal.count;
            }
        }
        rows.extend(shown.into_iter().chain(others).map(|(refusal, client, count)| {
            let rule = match refusal.line {
                0 => "none allows".to_owned(),
                line => format!("line {line} denies"),
            };
            let action = refusal.action().name().to_owned();
            vec![
                rule,
                action,
                printable(client),
                count.to_string(),
                printable(&refusal.example),
            ]
        }));
    }
    rows
}
