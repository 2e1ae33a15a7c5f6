//! The role `core`: groups and the shards upon them.

use std::{sync::Arc, thread::available_parallelism};

use heronry_broker::shard;
use heronry_cluster::Group;
#[cfg(test)]
use heronry_cluster::{Groups, Store};
use heronry_node_config::{Config, Role, StartError};
use heronry_node_runtime::shard::{Shards, evaluate_inline};

use super::{Threads, routing::Routing};

/// What a core consists of, until it is dropped.
pub(super) struct CorePart {
    pub(super) shards: Arc<Shards>,
    pub(super) threads: Threads,
    /// On a node that is only a core: the threads of its links and groups.
    pub(super) links: Option<Threads>,
    pub(super) config: Arc<shard::Config>,
}

/// Starts the groups that the store has, or founds them, for a node that knows no other.
#[cfg(test)]
pub(super) async fn start_groups(config: &Config, store: Arc<dyn Store>) -> Result<Groups, StartError> {
    match Groups::start(store, config.limits.group_options()).await {
        Ok(groups) => Ok(groups),
        Err(heronry_cluster::StartError::Store(error)) => Err(StartError::store(config.data(), error)),
        Err(error) => Err(StartError::Failed(format!("the groups cannot be started: {error}"))),
    }
}

impl CorePart {
    /// Starts the shards of these groups; more may come, and any may go.
    pub(super) async fn start(config: &Config, routing: &Routing, groups: Vec<Group>) -> Result<Self, StartError> {
        let cores = available_parallelism().map_or(1, usize::from);
        let threads = Threads::of_shards(routing.threads, config.core.threads.map_or(cores, usize::from))?;
        let shard_config = Arc::new(shard::Config {
            map: routing.founding_map.clone(),
            node: routing.registry.id().node,
            alone: routing.router.is_alone(),
            // The few devices of the simulation need several slices, too.
            #[cfg(test)]
            recovery_slice: 2,
            feature_level: routing.router.feature_level(),
            started: routing.clock.wall(),
            ledger: Some(Arc::<heronry_node_runtime::quotas::Ledger>::clone(
                routing.registry.ledger(),
            )),
            ..config.shard_config(&routing.upload_key).map_err(StartError::Failed)?
        });
        let mut names = shard_config.components.iter().map(|component| &component.domain);
        if let Some(name) = names.find(|name| !shard_config.is_foreign(&(*name).into())) {
            return Err(StartError::Failed(format!(
                "`component.secrets` names `{name}`, which is a service of the broker: rename one of the two"
            )));
        }
        let starting = Shards::start(
            groups,
            Arc::clone(&shard_config),
            Arc::clone(&routing.router),
            Arc::clone(&routing.statuses),
            routing.clock,
            (&config.limits.shard).into(),
        );
        let shards = threads
            .run(starting)
            .await?
            .map_err(|error| StartError::Failed(format!("the shards cannot be started: {error}")))?;
        Ok(Self {
            shards: Arc::new(shards),
            config: shard_config,
            threads,
            links: start_links(config, routing)?,
        })
    }
}

/// Starts the threads of a node that is only a core. While little comes, they evaluate it themselves.
fn start_links(config: &Config, routing: &Routing) -> Result<Option<Threads>, StartError> {
    if config.roles.contains(&Role::Edge) {
        return Ok(None);
    }
    let threads = Threads::of_links(routing.threads)?;
    for _ in 0..threads.handle()?.metrics().num_workers() {
        let inline = evaluate_inline(Arc::clone(routing.router.inboxes()), routing.clock);
        threads.handle()?.spawn(inline);
    }
    Ok(Some(threads))
}
