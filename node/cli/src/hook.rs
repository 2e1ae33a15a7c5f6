//! `heronry hook`: what an orchestrator runs before it stops a node or upgrades a cluster. The image has no shell for
//! scripts.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use clap::Subcommand;
use heronry_node_admin::reports::cluster::{is_member, stopped_without};
use heronry_node_config::{Config, Role};
use heronry_proto::admin::{ClusterNode, Health};

use super::{Failure, client, cluster, failure, output::Form, probe, say};

/// The pause before the cluster is asked again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(super) enum HookCommand {
    /// Before SIGTERM: a core waits until its shards can spare it, and stays a member; an edge hands its devices over, and leaves
    PreStop {
        /// How long a core waits at most, and how long an edge tries to begin
        #[arg(long, value_name = "TIME", default_value = "60s", value_parser = humantime::parse_duration)]
        timeout: Duration,
    },
    /// Before an upgrade: exit code 1 when the cluster is degraded, or a core would be removed that has not left
    PreUpgrade {
        /// The address of a core that exists after the upgrade; without any, all do
        #[arg(long = "core", value_name = "ADDRESS")]
        cores: Vec<String>,
    },
}

/// Runs a hook, with the configuration that `load` gives.
pub(super) fn run(command: HookCommand, load: impl FnOnce() -> Result<Config, Failure>) -> Result<(), Failure> {
    if matches!(command, HookCommand::PreUpgrade { .. }) && !service_exists() {
        say("the broker has no Service yet: there is nothing to upgrade");
        return Ok(());
    }
    let config = &load()?;
    match command {
        // A node that failed its liveness probe is restarted in place: it has nothing to hand over, and stays a member.
        HookCommand::PreStop { .. } if probe::get("/healthz", config).is_err() => Ok(()),
        HookCommand::PreStop { timeout } if config.roles.contains(&Role::Core) => {
            repeat(timeout, || can_be_spared(config))
        }
        HookCommand::PreStop { timeout } => repeat(timeout, || cluster::drain(String::new(), true, Form::TEXT, config)),
        HookCommand::PreUpgrade { cores } => may_be_upgraded(&cores, config),
    }
}

/// Kubernetes leaves `$(NAME_SERVICE_HOST)` as it is while there is no such Service. Argo CD runs the hook of upgrades
/// before the first installation, too.
fn service_exists() -> bool {
    !std::env::var("HERONRY_ADMIN__LISTEN").is_ok_and(|address| address.contains("_SERVICE_HOST)"))
}

/// Tries until it succeeds, is refused, or the time is over.
fn repeat(timeout: Duration, attempt: impl Fn() -> Result<(), Failure>) -> Result<(), Failure> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(failure) if failure.code != failure::REFUSED && began.elapsed() < timeout => sleep(AGAIN_AFTER),
            result => return result,
        }
    }
}

fn can_be_spared(config: &Config) -> Result<(), Failure> {
    let status = client::ask(config, cluster::ask)?;
    match &stopped_without(&status, status.node_id)[..] {
        [] => Ok(()),
        shards => Err(Failure::new(
            failure::DEGRADED,
            format!("without this node these shards stop: {}", shards.join(", ")),
        )),
    }
}

fn may_be_upgraded(cores: &[String], config: &Config) -> Result<(), Failure> {
    let status = client::ask(config, cluster::ask)?;
    say(cluster::as_text(&status));
    let is_removed = |node: &&ClusterNode| {
        let is_core = node.roles.iter().any(|role| role == Role::Core.name());
        is_core && is_member(node) && !cores.is_empty() && !cores.contains(&node.address)
    };
    let sentence = match status.nodes.iter().find(is_removed) {
        Some(ClusterNode { address, .. }) => {
            format!(
                "the upgrade removes {address}, which has not left: run `heronry cluster drain --wait {address}` first"
            )
        }
        None if status.health() == Health::Healthy => return Ok(()),
        None => {
            "the cluster is degraded: upgrade when it is healthy, or leave this check out (Helm: --no-hooks)".to_owned()
        }
    };
    Err(Failure::new(failure::DEGRADED, sentence))
}
