//! `heronry trace` and `heronry top`: commands that watch a running broker until they are interrupted.

use std::{
    io::IsTerminal as _,
    time::{Duration, Instant},
};

use bytesize::ByteSize;
use clap::Args;
use heronry_node_config::Config;
use heronry_proto::admin::{ShardRole, StatusReply, StatusRequest, TraceRequest, TraceStep};
use serde_json::json;

use super::{Failure, client, cluster, note, operate::time, output::counted, status::health, write_line};

/// Shards that `top` lists.
const SHARDS_SHOWN: usize = 10;

/// Clears a terminal and moves its cursor to the top (ECMA-48).
const CLEAR: &str = "\x1b[H\x1b[2J";

#[derive(Debug, Args)]
pub(super) struct TraceArgs {
    /// An account, one of its sessions (for MQTT: account/client identifier), or a service
    jid: String,
    /// End after this time, for example 30s
    #[arg(long = "for", value_name = "TIME", value_parser = humantime::parse_duration)]
    duration: Option<Duration>,
    /// Print a JSON object a line: at (UTC), shard, step, stanza
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Args)]
pub(super) struct TopArgs {
    /// The time between two screens, over which rates are measured
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = humantime::parse_duration)]
    every: Duration,
    /// End after so many screens
    #[arg(long, short = 'n')]
    count: Option<u64>,
}

pub(super) fn trace(args: &TraceArgs, config: &Config) -> Result<(), Failure> {
    client::ask_for_long(config, async |admin| {
        let mut replies = admin.trace(TraceRequest { jid: args.jid.clone() }).await?.into_inner();
        let (mut began, mut silent) = (None, Vec::new());
        while let Some(reply) = replies.message().await? {
            let began = began.get_or_insert_with(|| {
                note(format!("tracing {}; Ctrl-C ends it", args.jid));
                Instant::now()
            });
            if reply.dropped > 0 {
                note(format!("{} came too fast to be shown", counted(reply.dropped, "step")));
            }
            if reply.silent_shards != silent && !reply.silent_shards.is_empty() {
                note(format!(
                    "shards {:?} do not answer: their steps are missing",
                    reply.silent_shards
                ));
            }
            silent = reply.silent_shards;
            let written = reply
                .steps
                .iter()
                .try_for_each(|step| write_line(step_line(step, args.json)));
            if written.is_err() || args.duration.is_some_and(|duration| began.elapsed() >= duration) {
                break;
            }
        }
        Ok(())
    })
}

fn step_line(
    TraceStep {
        at,
        shard,
        step,
        stanza,
    }: &TraceStep,
    json: bool,
) -> String {
    let at = humantime::format_rfc3339_micros(time(*at)).to_string();
    match json {
        true => json!({ "at": at, "shard": shard, "step": step, "stanza": stanza }).to_string(),
        false => format!("{at}  shard {shard:<3} {step:<35}  {stanza}"),
    }
}

pub(super) fn top(args: &TopArgs, config: &Config) -> Result<(), Failure> {
    let clear = if std::io::stdout().is_terminal() { CLEAR } else { "" };
    client::ask(config, async |admin| {
        let mut before = (admin.status(StatusRequest {}).await?.into_inner(), Instant::now());
        for _ in 0..args.count.unwrap_or(u64::MAX) {
            tokio::time::sleep(args.every).await;
            let now = (admin.status(StatusRequest {}).await?.into_inner(), Instant::now());
            let node = screen(&before.0, &now.0, (now.1 - before.1).as_secs_f64());
            let members = cluster::nodes_as_text(&cluster::ask(admin).await?.nodes);
            if write_line(format_args!("{clear}{node}\n\n{members}\n")).is_err() {
                break;
            }
            before = now;
        }
        Ok(())
    })
}

/// The rates of a node between two of its statuses, and the busiest shards that it leads and entities in them.
fn screen(before: &StatusReply, now: &StatusReply, seconds: f64) -> String {
    let rate = |before: u64, now: u64| (now.saturating_sub(before) as f64 / seconds).round() as u64;
    let [totals_before, totals] = [before, now].map(|status| status.totals.unwrap_or_default());
    let [used_before, used] = [before, now].map(|status| status.resources.unwrap_or_default());
    let node = vec![
        format!("{:016x}", now.node_id),
        health(now.health()).to_owned(),
        format!(
            "{:.0}%",
            (used.cpu_seconds - used_before.cpu_seconds).max(0.0) / seconds * 100.0
        ),
        ByteSize(used.memory_bytes).to_string(),
        totals.streams.to_string(),
        totals.sessions.to_string(),
        rate(totals_before.stanzas_accepted, totals.stanzas_accepted).to_string(),
        rate(totals_before.batches_committed, totals.batches_committed).to_string(),
    ];
    let mut screen = cluster::table(
        "node health cpu memory streams sessions stanzas/s batches/s",
        [node].into_iter(),
    );
    screen.extend(now.problems.iter().map(|problem| format!("\n  - {problem}")));
    let led = now.shards.iter().filter(|shard| shard.role() == ShardRole::Leader);
    let mut rows: Vec<_> = led
        .map(|shard| {
            let former = before.shards.iter().find(|former| former.shard == shard.shard);
            let entries = rate(former.unwrap_or(shard).applied, shard.applied);
            [
                shard.shard.into(),
                shard.queued,
                entries,
                shard.sessions,
                shard.sessions_detached,
            ]
        })
        .collect();
    rows.sort_by(|a, b| b[1..].cmp(&a[1..]));
    if !rows.is_empty() {
        let rows = rows
            .iter()
            .take(SHARDS_SHOWN)
            .map(|row| row.iter().map(u64::to_string).collect());
        screen += "\n\n";
        screen += &cluster::table("shard queued entries/s sessions detached", rows);
    }
    if let Some(fanout) = now.fanout.as_ref().filter(|fanout| !fanout.busiest.is_empty()) {
        let rows = fanout.busiest.iter().map(|busy| {
            let (rate, memory) = (busy.per_second.to_string(), ByteSize(busy.bytes).to_string());
            vec![busy.kind.clone(), rate, memory, busy.name.escape_debug().to_string()]
        });
        screen += "\n\n";
        screen += &cluster::table("actor deliveries/s memory entity", rows);
    }
    screen
}

#[cfg(test)]
mod tests {
    use heronry_proto::admin::{BusyEntity, Fanout, Health, Resources, ShardStatus, Totals};

    use super::*;

    #[test]
    fn top_shows_rates_and_the_busiest_shard_first() {
        let status = |second: u32| {
            let shard = |shard: u32| ShardStatus {
                shard,
                role: ShardRole::Leader.into(),
                applied: (shard * second).into(),
                ..ShardStatus::default()
            };
            StatusReply {
                health: Health::Healthy.into(),
                shards: vec![shard(1), shard(7)],
                totals: Some(Totals {
                    stanzas_accepted: (100 * second).into(),
                    ..Totals::default()
                }),
                resources: Some(Resources {
                    cpu_seconds: f64::from(second) / 4.0,
                    ..Resources::default()
                }),
                fanout: Some(Fanout {
                    busiest: vec![BusyEntity {
                        kind: "node".to_owned(),
                        name: "pubsub.localhost/news\n".to_owned(),
                        per_second: 5000,
                        bytes: 2048,
                    }],
                    ..Fanout::default()
                }),
                ..StatusReply::default()
            }
        };
        expect_test::expect![[r"
            node              health   cpu  memory  streams  sessions  stanzas/s  batches/s
            0000000000000000  healthy  25%  0 B     0        0         100        0

            shard  queued  entries/s  sessions  detached
            7      0       7          0         0
            1      0       1          0         0

            actor  deliveries/s  memory   entity
            node   5000          2.0 KiB  pubsub.localhost/news\n"]]
        .assert_eq(&screen(&status(10), &status(12), 2.0));
    }
}
