//! Routing. What a node's edge and its core have in common: the middle, over which both speak, with each other and with
//! other nodes.

use std::sync::Arc;

use heronry_broker::{link::EdgeId, shard::ShardMap, upload::SigningKey};
use heronry_node_clock::Clock;
use heronry_node_config::{Config, Role};
use heronry_node_runtime::{
    edge::ConnectionRegistry,
    links::{Outboxes, Router},
    shard::{Inboxes, Statuses},
};
use heronry_node_telemetry::Traces;

use super::platform::Run;

/// The middle of a node. There is one also on a node that has only one of the two roles.
#[derive(Clone)]
pub(super) struct Routing {
    pub(super) clock: Clock,
    pub(super) threads: Run,
    /// The map of the cluster's founding. The registry has the present one.
    pub(super) founding_map: ShardMap,
    /// Shards sign upload tickets with it, and the edge checks them.
    pub(super) upload_key: SigningKey,
    pub(super) inboxes: Arc<Inboxes>,
    pub(super) registry: Arc<ConnectionRegistry>,
    pub(super) router: Arc<Router>,
    pub(super) statuses: Arc<Statuses>,
}

impl Routing {
    /// For a process that has neither connections nor shards yet.
    pub(super) fn new(config: &Config, own: EdgeId, clock: Clock, threads: Run, traces: Traces) -> Self {
        let shards = config.limits.group_options().shards;
        let map = ShardMap::even(shards);
        let inboxes = Arc::new(Inboxes::new(&(&config.limits.shard).into()));
        if !config.roles.contains(&Role::Edge) {
            inboxes.evaluate_on_links();
        }
        let outboxes = Arc::new(Outboxes::default());
        let registry = ConnectionRegistry::new(own, map.clone(), Arc::clone(&inboxes), Arc::clone(&outboxes), traces);
        registry.incidents().keep(config.limits.incident_bytes_max);
        let registry = Arc::new(registry);
        Self {
            clock,
            threads,
            founding_map: map,
            upload_key: SigningKey::default(),
            router: Router::new(Arc::clone(&registry), Arc::clone(&inboxes), outboxes),
            inboxes,
            registry,
            statuses: Arc::default(),
        }
    }
}
