//! `heronry cluster init|status|check|shards|drain|evict|rebalance|split|settings|change|upgrade|promote`.

use std::{fmt::Write as _, time::Duration};

use clap::{Args, Subcommand};
use heronry_node_admin::reports::{
    cluster::{ClusterStatus, ShardPlacement, is_member, level_known_to_all, names, shard_name, state, without_leader},
    node_name as name,
};
use heronry_node_config::Config;
use heronry_proto::admin::{
    ClusterDrainRequest, ClusterEvictRequest, ClusterInitRequest, ClusterNode, ClusterNodeState, ClusterProgress,
    ClusterRebalanceRequest, ClusterSettingsRequest, ClusterShard, ClusterStatusReply, ClusterStatusRequest,
    ClusterUpgradeReply, ClusterUpgradeRequest, Health,
};
use serde_json::{Value, json};
use tonic::Status;

use super::{
    Failure,
    backups::standby,
    client::{self, Client},
    failure,
    output::{Form, counted},
    progress, quorum, say,
    split::{self, SplitArgs},
    status::health,
};

/// How often it is looked how far a drain is.
const LOOK_EVERY: Duration = Duration::from_millis(500);

#[derive(Debug, Subcommand)]
pub(super) enum ClusterCommand {
    /// Found a cluster at this node, which waits to be let into one
    Init {
        /// Even if there may be another cluster
        #[arg(long)]
        force: bool,
    },
    /// The cluster at a glance, or what this node waits for
    Status {
        /// End with exit code 1 when something is not as it should be
        #[arg(long)]
        check: bool,
    },
    /// Whether the loss of one more node would stop a shard: exit code 1 if so
    Check,
    /// Where the shards are
    Shards,
    /// Have a node give away its shards and devices, and leave
    Drain {
        /// The node's id, as much of its beginning as only it has, or its address
        #[arg(required_unless_present = "this")]
        node: Option<String>,
        /// The node that is asked
        #[arg(long = "self", conflicts_with = "node")]
        this: bool,
        /// Wait until it has left
        #[arg(long)]
        wait: bool,
        /// Take a drain back that has not ended: the node stays
        #[arg(long, conflicts_with = "wait")]
        cancel: bool,
    },
    /// Say that a dead node never comes back: others get its replicas
    Evict {
        #[command(flatten)]
        node: NodeArg,
        /// Even if shards stop for it, or are lost
        #[arg(long)]
        force: bool,
    },
    /// Move replicas until every node has its share
    Rebalance,
    /// Make more shards while the cluster runs, so that more cores can lead; there is no way back
    Split(SplitArgs),
    /// Print what is set for the whole cluster
    Settings,
    /// Change a setting of the whole cluster, for example: heronry cluster change replace_after 30m
    #[command(alias = "set")]
    Change {
        /// Its name, as `heronry cluster settings` prints it
        name: String,
        /// Its value; without it, the default holds again
        value: Option<String>,
    },
    /// Let all members write what their new programs know, when every node has one; there is no way back
    Upgrade,
    /// Have this standby fence its original and serve; it prints the time up to which nothing is lost
    Promote(standby::PromoteArgs),
}

#[derive(Debug, Args)]
pub(super) struct NodeArg {
    /// The node's id, as much of its beginning as only it has, or its address
    node: String,
}

pub(super) fn run(command: ClusterCommand, form: Form, config: &Config) -> Result<(), Failure> {
    match command {
        ClusterCommand::Init { force } => init(force, form, config),
        ClusterCommand::Status { check } => {
            let status = client::ask(config, ask)?;
            say(match form.json {
                true => format!("{:#}", json!(ClusterStatus::from(&status))),
                false => as_text(&status),
            });
            match check && status.health() != Health::Healthy {
                true => Err(Failure::new(failure::DEGRADED, "not everything is as it should be")),
                false => Ok(()),
            }
        }
        ClusterCommand::Shards => shards(form.json, config),
        ClusterCommand::Check => quorum::check(form.json, config),
        ClusterCommand::Drain { node, cancel: true, .. } => cancel_drain(node.unwrap_or_default(), form, config),
        ClusterCommand::Drain { node, wait, .. } => drain(node.unwrap_or_default(), wait, form, config),
        ClusterCommand::Evict { node, force } => {
            let request = ClusterEvictRequest { node: node.node, force };
            let evicted = client::call(config, Client::cluster_evict, request)?;
            report(evicted.node_id, "evicted", "is evicted", form);
            Ok(())
        }
        ClusterCommand::Settings => settings(ClusterSettingsRequest::default(), form.json, config),
        ClusterCommand::Change { name, value } => {
            let value = value.map(in_one_unit);
            settings(ClusterSettingsRequest { name, value }, form.json, config)
        }
        ClusterCommand::Promote(args) => standby::promote(&args, config),
        ClusterCommand::Upgrade => {
            let ClusterUpgradeReply { before, after } =
                client::call(config, Client::cluster_upgrade, ClusterUpgradeRequest {})?;
            say(match before == after {
                _ if form.json => json!({ "before": before, "after": after }).to_string(),
                true => format!(
                    "the cluster is at feature level {after} already, the highest that this node's program knows"
                ),
                false => format!("the cluster was at feature level {before}, and is at {after} now"),
            });
            Ok(())
        }
        ClusterCommand::Split(args) => split::run(&args, config),
        ClusterCommand::Rebalance => {
            client::call(config, Client::cluster_rebalance, ClusterRebalanceRequest {})?;
            form.print(
                json!({ "rebalancing": true }),
                "replicas are moved until they are balanced: `heronry cluster status` says what is to do",
            );
            Ok(())
        }
    }
}

pub(super) async fn ask(admin: &mut Client) -> Result<ClusterStatusReply, Status> {
    Ok(admin.cluster_status(ClusterStatusRequest {}).await?.into_inner())
}

fn init(force: bool, form: Form, config: &Config) -> Result<(), Failure> {
    let request = ClusterInitRequest { force };
    let reply = client::call(config, Client::cluster_init, request)?;
    let (name, cluster) = (&reply.name, &reply.cluster);
    say(match reply.founded {
        founded if form.json => json!({ "name": name, "cluster": cluster, "founded": founded }).to_string(),
        true => format!("cluster {name} ({cluster}) begins at this node"),
        false => format!("this node is a member of cluster {name} ({cluster}) already"),
    });
    Ok(())
}

/// The status, if it is that of a member.
pub(super) fn of_member(status: ClusterStatusReply) -> Result<ClusterStatusReply, Failure> {
    match status.waits_for.as_str() {
        "" => Ok(status),
        waits_for => Err(Failure::refused(format!(
            "this node belongs to no cluster yet: {waits_for}"
        ))),
    }
}

fn shards(json: bool, config: &Config) -> Result<(), Failure> {
    let status = of_member(client::ask(config, ask)?)?;
    say(match json {
        true => format!(
            "{:#}",
            Value::Array(
                status
                    .shards
                    .iter()
                    .map(|shard| json!(ShardPlacement::from(shard)))
                    .collect()
            )
        ),
        false => shards_as_text(&status.shards),
    });
    Ok(())
}

/// A duration such as `1h30m` or `2d` in hours, minutes or seconds alone, as members of all versions read it. Any other
/// value stays as it is.
fn in_one_unit(value: String) -> String {
    let is_plain = matches!(
        value.trim_start_matches(|c: char| c.is_ascii_digit()),
        "" | "s" | "m" | "h"
    );
    let time = humantime::parse_duration(&value)
        .ok()
        .filter(|time| !is_plain && time.subsec_nanos() == 0);
    match time.map(|time| time.as_secs()) {
        Some(seconds) if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
        Some(seconds) if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        Some(seconds) => format!("{seconds}s"),
        None => value,
    }
}

/// Changes a setting, if the request names one, and prints it; otherwise all.
fn settings(request: ClusterSettingsRequest, json: bool, config: &Config) -> Result<(), Failure> {
    let changed = request.name.clone();
    let settings = client::call(config, Client::cluster_settings, request)?.settings;
    if json {
        let shown = settings
            .iter()
            .map(|setting| (setting.name.clone(), Value::from(setting.value.as_str())));
        say(Value::Object(shown.collect()));
        return Ok(());
    }
    for setting in settings
        .iter()
        .filter(|setting| changed.is_empty() || setting.name == changed)
    {
        let default = match setting.value == setting.default {
            true => String::new(),
            false => format!(" (default: {})", setting.default),
        };
        say(format_args!("{} = {}{default}", setting.name, setting.value));
        if changed.is_empty() {
            say(format_args!("    {}", setting.doc));
        }
    }
    Ok(())
}

pub(super) fn drain(node: String, wait: bool, form: Form, config: &Config) -> Result<(), Failure> {
    let request = ClusterDrainRequest { node };
    let reply = client::call(config, Client::cluster_drain, request)?;
    let node = reply.node_id;
    if !reply.notice.is_empty() {
        form.print(json!({ "notice": reply.notice }), &reply.notice);
    }
    if !wait {
        report(node, "draining", "gives away what it has, and leaves", form);
        return Ok(());
    }
    client::ask_for_long(config, async |admin| until_left(admin, node).await)?;
    report(node, "left", "has left", form);
    Ok(())
}

fn cancel_drain(node: String, form: Form, config: &Config) -> Result<(), Failure> {
    let request = ClusterDrainRequest { node };
    let reply = client::call(config, Client::cluster_cancel_drain, request)?;
    report(reply.node_id, "active", "stays", form);
    Ok(())
}

/// Prints the state that a node has now: its word in JSON, or a clause.
fn report(node: u64, state: &str, clause: &str, form: Form) {
    let node = name(node);
    form.print(
        json!({ "node": node, "state": state }),
        format_args!("node {node} {clause}"),
    );
}

/// Waits until a node that is drained has left the cluster.
async fn until_left(admin: &mut Client, id: u64) -> Result<(), Status> {
    let bar = progress::bar(Some(0));
    let mut has_begun = false;
    loop {
        let status = ask(admin).await?;
        let node = status.nodes.iter().find(|node| node.node_id == id);
        match node.map(ClusterNode::state) {
            Some(ClusterNodeState::ClusterNodeLeft) => {
                bar.finish_and_clear();
                return Ok(());
            }
            Some(ClusterNodeState::ClusterNodeEvicted) => {
                let sentence = format!("node {} was evicted before it had left", name(id));
                return Err(Status::failed_precondition(sentence));
            }
            Some(ClusterNodeState::ClusterNodeDraining) => has_begun = true,
            Some(ClusterNodeState::ClusterNodeActive) if has_begun => {
                return Err(Status::failed_precondition(format!(
                    "the drain of node {} was cancelled",
                    name(id)
                )));
            }
            _ => {}
        }
        let (replicas, streams) = node.map_or((0, 0), |node| (node.replicas, node.streams));
        let left = u64::from(replicas) + streams;
        // A node that has left is told nothing any more: that itself it cannot know, but that it has nothing, and
        // nobody to talk to.
        let alone = !status.nodes.iter().any(|node| node.node_id != id && node.alive);
        if status.node_id == id && left == 0 && alone {
            bar.finish_and_clear();
            return Ok(());
        }
        // More may have come since: the bar does not go back.
        let total = bar.length().unwrap_or_default().max(left);
        bar.set_length(total);
        bar.set_position(total - left);
        bar.set_message(format!(
            "{}, {}",
            counted(replicas, "replica"),
            counted(streams, "connection")
        ));
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

pub(super) fn as_text(status: &ClusterStatusReply) -> String {
    if !status.waits_for.is_empty() {
        return format!("node      {}\n{}", name(status.node_id), status.waits_for);
    }
    let mut out = String::new();
    let mut row = |name: &str, value: &str| {
        let _ = writeln!(out, "{name:<10}{value}");
    };
    row("cluster", &format!("{} ({})", status.name, status.cluster));
    row(
        "map",
        &format!("version {}, {}", status.map_version, feature_level(status)),
    );
    row("to do", &to_do(status.progress.unwrap_or_default()));
    for (name, value) in split::rows(status.sharding.as_ref()) {
        row(name, &value);
    }
    let stopped = without_leader(status);
    if !stopped.is_empty() {
        row("stopped", &format!("without a leader: {}", stopped.join(", ")));
    }
    for warning in &status.warnings {
        row("warning", &super::printable(warning));
    }
    // An older broker does not say.
    if status.health() != Health::Unspecified {
        row("health", health(status.health()));
    }
    for problem in &status.problems {
        let _ = writeln!(out, "  - {}", super::printable(problem));
    }
    out + "\n" + &nodes_as_text(&status.nodes)
}

pub(super) fn nodes_as_text(nodes: &[ClusterNode]) -> String {
    let nodes = nodes.iter().map(|node| {
        let alive = match (node.alive, is_member(node)) {
            (true, _) => "yes",
            (false, true) => "NO",
            (false, false) => "-",
        };
        vec![
            name(node.node_id),
            state(node).to_owned(),
            alive.to_owned(),
            node.roles.join("+"),
            or_dash(&node.zone),
            node.address.clone(),
            node.version.clone(),
            node.replicas.to_string(),
            node.leaderships.to_string(),
            node.streams.to_string(),
            or_dash(&node.machine),
        ]
    });
    // Scripts read columns by their positions, so new ones come last.
    let header = "node state alive roles zone address version replicas leads streams machine";
    table(header, nodes)
}

/// The cluster's feature level, and what it can be.
fn feature_level(status: &ClusterStatusReply) -> String {
    let now = status.feature_level;
    match level_known_to_all(status) {
        Some(known) if known > now => {
            format!("feature level {now}: all members know {known}, `heronry cluster upgrade` raises it")
        }
        _ => format!("feature level {now}"),
    }
}

fn shards_as_text(shards: &[ClusterShard]) -> String {
    let rows = shards.iter().map(|shard| {
        vec![
            shard_name(shard),
            shard.leader.map_or_else(|| "NONE".to_owned(), name),
            shard.term.to_string(),
            or_dash(&names(&shard.voters).join(",")),
            or_dash(&names(&shard.learners).join(",")),
            or_dash(&names(&shard.target).join(",")),
        ]
    });
    table("shard leader term voters learners target", rows)
}

fn to_do(progress: ClusterProgress) -> String {
    let ClusterProgress {
        replicas_to_come,
        replicas_to_go,
        leaders_to_change,
        nodes_to_join,
    } = progress;
    if progress == ClusterProgress::default() {
        return "nothing".to_owned();
    }
    let moves = format!(
        "{} to come, {replicas_to_go} to go, {} to change",
        counted(replicas_to_come, "replica"),
        counted(leaders_to_change, "leader")
    );
    match nodes_to_join {
        0 => moves,
        nodes => format!("{moves}, {} to join", counted(nodes, "node")),
    }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

/// Columns as wide as they have to be, without control characters and without a line end after the last row.
pub(super) fn table(header: &str, rows: impl Iterator<Item = Vec<String>>) -> String {
    let header = header.split(' ').map(str::to_owned).collect();
    let rows = rows.map(|row| row.iter().map(|cell| super::printable(cell)).collect());
    let rows: Vec<Vec<String>> = std::iter::once(header).chain(rows).collect();
    let columns = rows.first().map_or(0, Vec::len);
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    };
    let widths: Vec<_> = (0..columns).map(width).collect();
    let lines = rows.iter().map(|row| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_machine_cannot_forge_a_line() {
        let mut nodes = reply().nodes;
        nodes[0].machine = "a\nhealth \x1b[31m".to_owned();
        let text = nodes_as_text(&nodes);
        assert!(
            text.lines().nth(1).unwrap().ends_with(r"a\nhealth \u{1b}[31m"),
            "{text}"
        );
    }

    fn reply() -> ClusterStatusReply {
        let node = |node_id, state: ClusterNodeState, alive| ClusterNode {
            node_id,
            roles: vec!["edge".to_owned(), "core".to_owned()],
            zone: if alive { "a".to_owned() } else { String::new() },
            machine: if alive { "m".to_owned() } else { String::new() },
            address: format!("10.0.0.{node_id}:5269"),
            version: "1.2.3".to_owned(),
            state: state.into(),
            alive,
            replicas: 2,
            ..ClusterNode::default()
        };
        let shard = |shard, leader| ClusterShard {
            shard,
            leader,
            metadata: shard == 65535,
            term: 4,
            voters: vec![1, 2],
            target: vec![1, 2],
            ..ClusterShard::default()
        };
        ClusterStatusReply {
            node_id: 1,
            cluster: "00ff".to_owned(),
            name: "heronry".to_owned(),
            map_version: 12,
            feature_level: 1,
            nodes: vec![
                node(1, ClusterNodeState::ClusterNodeActive, true),
                node(2, ClusterNodeState::ClusterNodeDraining, false),
                node(3, ClusterNodeState::ClusterNodeEvicted, false),
            ],
            shards: vec![shard(0, Some(1)), shard(65535, None)],
            progress: Some(ClusterProgress {
                replicas_to_come: 1,
                nodes_to_join: 2,
                ..ClusterProgress::default()
            }),
            health: Health::Degraded.into(),
            problems: vec!["the metadata group has no leader".to_owned()],
            ..ClusterStatusReply::default()
        }
    }

    #[test]
    fn text_is_for_people() {
        expect_test::expect![[r#"
            cluster   heronry (00ff)
            map       version 12, feature level 1
            to do     1 replica to come, 0 to go, 0 leaders to change, 2 nodes to join
            stopped   without a leader: metadata
            health    degraded
              - the metadata group has no leader

            node              state     alive  roles      zone  address        version  replicas  leads  streams  machine
            0000000000000001  active    yes    edge+core  a     10.0.0.1:5269  1.2.3    2         0      0        m
            0000000000000002  draining  NO     edge+core  -     10.0.0.2:5269  1.2.3    2         0      0        -
            0000000000000003  evicted   -      edge+core  -     10.0.0.3:5269  1.2.3    2         0      0        -"#]]
        .assert_eq(&as_text(&reply()));
        expect_test::expect![[r#"
            shard     leader            term  voters                             learners  target
            0         0000000000000001  4     0000000000000001,0000000000000002  -         0000000000000001,0000000000000002
            metadata  NONE              4     0000000000000001,0000000000000002  -         0000000000000001,0000000000000002"#]].assert_eq(&shards_as_text(&reply().shards));
    }

    #[test]
    fn a_setting_takes_durations_as_people_write_them() {
        let values = ["2d", "1h30m", "1m5s", "60m", "5ms", "0", "off"].map(|value| in_one_unit(value.to_owned()));
        assert_eq!(values, ["48h", "90m", "65s", "60m", "5ms", "0", "off"]);
    }

    #[test]
    fn json_names_what_has_no_leader() {
        let json = json!(ClusterStatus::from(&reply()));
        assert_eq!(json["without_leader"], json!(["metadata"]));
        assert_eq!(json["nodes"][1]["state"], "draining");
        assert_eq!(json["to_do"]["replicas_to_come"], 1);
        assert_eq!(json["health"], "degraded");
        assert_eq!(json!(ShardPlacement::from(&reply().shards[1]))["leader"], Value::Null);
    }

    #[test]
    fn a_node_that_waits_says_only_that() {
        let reply = ClusterStatusReply {
            node_id: 7,
            waits_for: "waiting for a friend".to_owned(),
            ..ClusterStatusReply::default()
        };
        assert_eq!(as_text(&reply), "node      0000000000000007\nwaiting for a friend");
        assert_eq!(json!(ClusterStatus::from(&reply))["member"], false);
    }
}
