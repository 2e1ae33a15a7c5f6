//! The role `core`: groups and the shards upon them.

use std::{sync::Arc, thread::available_parallelism};

use heronry_broker::{extensions, shard};
use heronry_cluster::Group;
#[cfg(test)]
use heronry_cluster::{Groups, Store};

use super::{Threads, routing::Routing};
use crate::{StartError, config::Config, shard::Shards};

/// What a core consists of, until it is dropped.
pub(super) struct CorePart {
    pub(super) shards: Arc<Shards>,
    pub(super) threads: Threads,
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
            domains: config.domains.iter().map(|domain| domain.as_str().into()).collect(),
            muc: config.muc_settings(),
            pubsub_services: config.pubsub_services(),
            pubsub_creators: config.pubsub.creators(),
            admins: config.auth.admins.iter().map(|admin| admin.as_str().into()).collect(),
            components: config.components(),
            pubsub_partners: config.pubsub_partners(),
            owners_chain: config.pubsub.owners_chain,
            topics_are_open: config.pubsub.open_topics,
            will_grace: config.gateway.mqtt.will_grace,
            map: routing.map.clone(),
            node: routing.registry.id().node,
            alone: routing.router.is_alone(),
            feature_level: routing.router.feature_level(),
            limits: config.limits.shard_limits(),
            conflict: config.auth.resource_conflict.into(),
            iq_from_strangers: config.delivery.iq_from_strangers.into(),
            presence_observers: config.gateway.presence_observers(),
            archive: config.archive.policies(&config.domains).map_err(StartError::Failed)?,
            push: config.push.settings().map_err(StartError::Failed)?,
            data_policy: config.stated_data_policy().unwrap_or_default(),
            token_lifetime: config.auth.token_lifetime,
            registration: config.auth.registration,
            federation: config.federation.enabled,
            registration_keys: config.registration.settings(),
            external_services: config.external_services.settings().map_err(StartError::Failed)?,
            access_lists: shard::AccessLists::default(),
            contact_addresses: config.contact.addresses(),
            things: config.things.settings(),
            upload: config.upload_service(&routing.upload_key),
            started: routing.clock.wall(),
            version: env!("CARGO_PKG_VERSION"),
            features: extensions::FEATURES,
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
            config.limits.inbox_limits(),
        );
        let shards = threads
            .run(starting)
            .await?
            .map_err(|error| StartError::Failed(format!("the shards cannot be started: {error}")))?;
        Ok(Self {
            shards: Arc::new(shards),
            config: shard_config,
            threads,
        })
    }
}
