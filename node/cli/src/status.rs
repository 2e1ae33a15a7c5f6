//! `heronry status [--json]`.

use std::{fmt::Write as _, io::IsTerminal as _, process::ExitCode, time::Duration};

use bytesize::ByteSize;
use clap::Args;
use heronry_node_admin::reports::{NodeStatus, node_name};
use heronry_node_config::{Loaded, duration_text};
use heronry_proto::admin::{Health, Resources, ShardRole, StatusReply, StatusRequest, Totals};
use serde_json::json;

use super::{
    Failure,
    backups::standby,
    client::{self, Client},
    failure,
    output::{counted, counted_as},
    say,
};

const UNREACHABLE: u8 = 2;

#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// 0 healthy, 1 degraded, 2 when nobody could be asked, for whatever reason.
pub(super) fn run(args: &StatusArgs, loaded: Result<Loaded, Failure>) -> ExitCode {
    let ask = |loaded: Loaded| Ok((client::call(&loaded.config, Client::status, StatusRequest {})?, loaded));
    let (status, loaded) = match loaded.and_then(ask) {
        Ok(answered) => answered,
        Err(failure) => {
            if args.json {
                say(json!({ "health": "unreachable", "problems": [failure.sentence] }));
            }
            return Failure {
                code: UNREACHABLE,
                ..failure
            }
            .report();
        }
    };
    let backup = standby::status(&loaded.config);
    if args.json {
        let mut all = json!(NodeStatus::from(status.clone()));
        backup.iter().for_each(|backup| all["backup"] = json!(backup));
        say(format_args!("{all:#}"));
    } else {
        say(as_text(&status, std::io::stdout().is_terminal()));
        if let Some(backup) = &backup {
            say(format_args!("{:<10}{}", "backup", standby::described(backup)));
            backup
                .warnings
                .iter()
                .for_each(|warning| say(format_args!("  - {}", super::printable(warning))));
        }
    }
    // A full stream or a sink that waits is no fault of the node. Only a healthy one knows of it at once.
    if !args.json && status.health() == Health::Healthy {
        super::streams::problems(&loaded.config).into_iter().for_each(say);
    }
    ExitCode::from(if status.health() == Health::Healthy {
        0
    } else {
        failure::DEGRADED
    })
}

/// The word that scripts read.
pub(super) fn health(health: Health) -> &'static str {
    match health {
        Health::Healthy => "healthy",
        Health::Degraded | Health::Unspecified => "degraded",
    }
}

fn as_text(status: &StatusReply, is_terminal: bool) -> String {
    let totals: Totals = status.totals.unwrap_or_default();
    let resources: Resources = status.resources.unwrap_or_default();
    let mut out = String::new();
    let uptime = duration_text(Duration::from_secs(status.uptime_seconds));
    let _ = writeln!(out, "{}", health(status.health()));
    for problem in &status.problems {
        let _ = writeln!(out, "  - {problem}");
    }
    let mut row = |name: &str, value: &dyn std::fmt::Display| {
        let _ = writeln!(out, "{name:<10}{value}");
    };
    for warning in &status.warnings {
        row("warning", &super::printable(warning));
    }
    row(
        "node",
        &format_args!(
            "{} ({}), heronry {}, up {uptime}",
            node_name(status.node_id),
            status.roles.join(" + "),
            status.version
        ),
    );
    row("domains", &status.domains.join(", "));
    // Scripts find this line by XMPP's word for a connection.
    let name = if is_terminal { "clients" } else { "streams" };
    row(name, &of_which(totals.streams, resources.streams_max));
    row(
        "sessions",
        &format_args!("{}, {} of them detached", totals.sessions, totals.sessions_detached),
    );
    row("accepted", &counted(totals.stanzas_accepted, "stanza"));
    row(
        "committed",
        &format_args!(
            "{} in {}",
            counted(totals.batches_committed, "batch"),
            counted(totals.entries_committed, "entry")
        ),
    );
    let cpu = duration_text(Duration::from_secs(resources.cpu_seconds as u64));
    row(
        "memory",
        &format_args!("{}, {cpu} of processor time", bytes(resources.memory_bytes)),
    );
    row("files", &of_which(resources.files_open, resources.files_max));
    row(
        "disk",
        &format_args!(
            "{} of {} are free",
            bytes(resources.disk_free_bytes),
            bytes(resources.disk_size_bytes)
        ),
    );
    let led = status
        .shards
        .iter()
        .filter(|shard| shard.role() == ShardRole::Leader)
        .count();
    for (name, value) in super::split::rows(status.sharding.as_ref()) {
        row(name, &value);
    }
    row("shards", &format_args!("{} here, {led} led", status.shards.len()));
    // Only shards worth a look: the JSON form has all.
    for shard in status
        .shards
        .iter()
        .filter(|shard| !matches!(shard.role(), ShardRole::Leader | ShardRole::Follower))
    {
        let _ = writeln!(
            out,
            "  shard {:<4}{} in term {}, {}",
            shard.shard,
            NodeStatus::role(shard),
            shard.term,
            counted_as(shard.queued, "stanza waits", "stanzas wait")
        );
    }
    let fanout = status.fanout.clone().unwrap_or_default();
    let behind = duration_text(Duration::from_millis(fanout.behind_micros / 1000));
    let _ = writeln!(
        out,
        "fan-out   {}, the oldest for {behind}",
        counted_as(fanout.waiting, "notification waits", "notifications wait")
    );
    for slow in &fanout.slowest {
        let _ = writeln!(
            out,
            "  {} had not taken the former ones when {} came",
            slow.device, slow.notifications
        );
    }
    out.truncate(out.trim_end().len());
    out
}

/// So many of as many as there may be.
fn of_which(count: u64, max: u64) -> String {
    format!("{count} of at most {max}")
}

fn bytes(bytes: u64) -> impl std::fmt::Display {
    ByteSize(bytes).display().iec()
}

#[cfg(test)]
mod tests {
    use heronry_proto::admin::{Fanout, ShardStatus, SlowSubscriber};
    use serde_json::Value;

    use super::*;

    fn reply() -> StatusReply {
        let shard = |shard, role: ShardRole| ShardStatus {
            shard,
            role: role.into(),
            term: 3,
            queued: 2,
            ..ShardStatus::default()
        };
        StatusReply {
            node_id: 0xabc,
            version: "1.2.3".to_owned(),
            roles: vec!["edge".to_owned(), "core".to_owned()],
            domains: vec!["localhost".to_owned()],
            uptime_seconds: 61,
            health: Health::Degraded.into(),
            problems: vec!["shard 1 is catching up".to_owned()],
            warnings: vec!["one machine has everything".to_owned()],
            shards: vec![shard(0, ShardRole::Leader), shard(1, ShardRole::CatchingUp)],
            totals: Some(Totals {
                streams: 5,
                sessions: 4,
                sessions_detached: 1,
                ..Totals::default()
            }),
            resources: Some(Resources {
                cpu_seconds: 7.25,
                memory_bytes: 50 << 20,
                files_open: 40,
                files_max: 20_000,
                streams_max: 19_000,
                disk_free_bytes: 80 << 30,
                disk_size_bytes: 250 << 30,
            }),
            fanout: Some(Fanout {
                waiting: 3,
                behind_micros: 1_250_900,
                busiest: Vec::new(),
                slowest: vec![SlowSubscriber {
                    device: "meter@localhost/cellar".to_owned(),
                    notifications: 12,
                }],
            }),
            sharding: None,
        }
    }

    #[test]
    fn text_is_for_people() {
        expect_test::expect![[r#"
            degraded
              - shard 1 is catching up
            warning   one machine has everything
            node      0000000000000abc (edge + core), heronry 1.2.3, up 1m1s
            domains   localhost
            clients   5 of at most 19000
            sessions  4, 1 of them detached
            accepted  0 stanzas
            committed 0 batches in 0 entries
            memory    50.0 MiB, 7s of processor time
            files     40 of at most 20000
            disk      80.0 GiB of 250.0 GiB are free
            shards    2 here, 1 led
              shard 1   catching-up in term 3, 2 stanzas wait
            fan-out   3 notifications wait, the oldest for 1s250ms
              meter@localhost/cellar had not taken the former ones when 12 came"#]]
        .assert_eq(&as_text(&reply(), true));
    }

    #[test]
    fn json_has_every_shard() {
        let json = json!(NodeStatus::from(reply()));
        assert_eq!(json["health"], "degraded");
        assert_eq!(json["shards"][1]["role"], "catching-up");
        assert_eq!(json["shards"][1]["leader"], Value::Null);
        assert_eq!(json["node"], "0000000000000abc");
    }
}
