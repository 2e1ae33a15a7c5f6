//! Start-up: how a node comes up.

use std::{
    sync::{Arc, Mutex, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use futures::future::BoxFuture;
use heronry_broker::link::{EdgeId, NodeId};
use heronry_cluster::{RocksStore, Store, StoreError, blocking, transport::Net};
use heronry_node_backup::Backups;
use heronry_node_config::{Config, Role, StartError};
use heronry_node_runtime::edge::Listeners;
use heronry_node_telemetry::Export;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::{
    LocalBroker, Node, Running,
    accounts::Accounts,
    bans,
    core_part::CorePart,
    domains::{self, Directory},
    edge_part::{Addresses, EdgePart},
    health, membership,
    peering::Peering,
    platform::Platform,
    rebuild,
    routing::Routing,
    secret,
};

/// How long the shards of a node that is a cluster by itself may take to get a leader.
const LEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a node of a cluster that could serve some shards waits for the others.
const OTHERS_LEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// How long listeners wait for the cluster's secret, and for its added domains.
const AGREE_TIMEOUT: Duration = Duration::from_secs(3);

/// Under this name a store keeps what named its last process.
const PROCESS: &str = "process";

/// How often it is looked whether devices can log in.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Everything but the listeners for devices.
pub(super) async fn start<N: Net>(config: Config, machine: Platform<N>) -> Result<Node, StartError> {
    if machine.objects.is_none() {
        Backups::check(&config)?;
    }
    let addresses = Addresses::take(&config)?;
    let store = Arc::clone(&machine.store);
    let node = NodeId(store.node_id().0);
    let (kept, wall) = (Arc::clone(&store), machine.clock.wall().0);
    let named = blocking(move || name_process(&*kept, wall)).await;
    let named = named.map_err(|error| StartError::Failed(format!("the store cannot be asked: {error}")))?;
    let start = named.map_err(|error| StartError::store(config.data(), error))?;
    let own = EdgeId { node, start };
    let (export, traces) = Export::start(&config.telemetry, node, config.limits.spans_waiting())?;
    let routing = Routing::new(&config, own, machine.clock, machine.threads, traces);
    let edge_part = EdgePart::start(&config, &routing)?;
    let core_part = CorePart::start(&config, &routing, Vec::new()).await?;
    let peering = Peering::new(&routing, Arc::clone(&core_part.shards));
    let directory = Directory::new(
        edge_part.responder.added_domains.clone(),
        Arc::clone(&core_part.config),
        &edge_part.edge,
    );
    let backups = Backups::new(
        &config,
        Arc::clone(&routing.router),
        machine.clock,
        machine.objects.clone(),
    );
    let accounts = Arc::new(Accounts::new(&config, &routing, directory, backups));
    super::http::start(&config, &routing, &edge_part, &accounts)?;
    let member = membership::start(
        &config,
        machine,
        own,
        &peering,
        (&edge_part, &core_part),
        &routing.registry,
        &accounts,
    )
    .await?;
    if let Some(federation) = &edge_part.federation {
        let (configured, added) = (core_part.config.local_domains(), accounts.directory.federated.clone());
        super::federation::open(federation, &member, configured, added, &config);
    }
    let agreed = secret::agree(
        member.downgrade(),
        Arc::clone(&edge_part.responder),
        routing.upload_key.clone(),
        edge_part.secret.clone(),
    );
    super::settings::apply(&member.downgrade(), &config.peer.settings);
    domains::follow(&member, &accounts);
    super::split::follow(&member, &accounts);
    super::incidents::tell_removals(&accounts);
    bans::follow(member.downgrade(), Arc::clone(&edge_part.edge), config.edge.banned());
    let broker = Arc::new(LocalBroker {
        node,
        registry: routing.registry,
        router: routing.router,
        accounts,
        statuses: routing.statuses,
        groups: member.groups(),
        store: Arc::clone(&store),
        edge: Arc::clone(&edge_part.edge),
        tls: Arc::clone(&edge_part.tls),
        member: member.downgrade(),
        has_edge: config.roles.contains(&Role::Edge),
        has_listeners: config.has_client_listeners(),
        data: config.data().to_owned(),
        stall_after: config.limits.group.stall_after,
        stopping: AtomicBool::new(false),
        open: AtomicBool::new(false),
    });
    tokio::spawn(health::watch(Arc::downgrade(&broker)));
    tokio::spawn(super::scrubbing::follow(
        Arc::downgrade(&broker),
        config.storage.erase_within,
        config.limits.shard.executed_keep,
    ));
    let backups = Arc::clone(&broker.accounts.backups).run(Arc::<LocalBroker>::clone(&broker));
    let restored = domains::await_restored(Arc::clone(&broker.accounts));
    let vouching = domains::vouch_for(edge_part.tls.revoked.clone(), Arc::clone(&broker.accounts));
    let background = tokio::spawn(async move {
        tokio::join!(backups, restored, vouching);
    });
    Ok(Node {
        broker,
        peering,
        store,
        groups: member.groups(),
        listening: OnceLock::new(),
        agreed,
        tls: Arc::clone(&edge_part.tls),
        running: Mutex::new(Some(Running {
            background: AbortOnDropHandle::new(background),
            sinks: None,
            gateways: None,
            addresses,
            listeners: Listeners::default(),
            edge_part,
            shards: core_part.shards,
            member,
            export,
            _shard_threads: core_part.threads,
            _link_threads: core_part.links,
        })),
        config,
    })
}

/// A number that names this process, greater than that of any before it on this store: the time of day, unless the
/// clock has gone back since.
fn name_process(store: &dyn Store, wall: u64) -> Result<u64, StoreError> {
    let last = store
        .note(PROCESS)?
        .and_then(|last| Some(u64::from_be_bytes(last[..].try_into().ok()?)));
    let start = last.map_or(wall, |last| wall.max(last.saturating_add(1)));
    store.set_note(PROCESS, start.to_be_bytes().to_vec().into())?;
    Ok(start)
}

impl Node {
    /// Waits until devices can log in, then opens the listeners for them. In a cluster it is enough that some can, when
    /// others cannot for a while.
    ///
    /// # Errors
    /// When an address cannot be listened at; when the seeds belong to another cluster than the data directory; or, of
    /// a node that is a cluster by itself, when a shard gets no leader. Nothing has been stopped.
    #[inline(never)]
    pub fn open(&self) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(async move {
            let member = self.member().ok_or_else(stopped)?;
            let mut map = member.map();
            // It fails only when the node is stopped.
            let configured = self.config.limits.group_options().shards;
            let shards = match map.wait_for(Option::is_some).await {
                Ok(map) => map.as_ref().map_or(0, |map| map.shards_founded()),
                Err(_) => return Err(stopped()),
            };
            if shards != configured {
                return Err(StartError::Failed(format!(
                    "the cluster was founded with {shards} shards, but {configured} are configured: set \
                 limits.group.shards to {shards}, also after `heronry cluster split`, which makes more"
                )));
            }
            let is_member = !self.config.peer.seeds.is_empty();
            if is_member && let Some(sentence) = member.is_elsewhere().await {
                return Err(StartError::OtherCluster {
                    data: self.config.data().to_owned(),
                    sentence,
                });
            }
            let led = async {
                while !self.broker.all_led() {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
            };
            if is_member {
                tokio::select! {
                    () = led => {}
                    () = self.some_led() => {}
                }
            } else if tokio::time::timeout(LEAD_TIMEOUT, led).await.is_err() {
                return Err(StartError::Failed("not every shard has got a leader".to_owned()));
            }
            self.broker.accounts.backups.until_known().await;
            self.open_sinks();
            let mut has_domains = self.broker.accounts.directory.is_known.subscribe();
            let _ = tokio::time::timeout(AGREE_TIMEOUT, has_domains.wait_for(|is_known| *is_known)).await;
            if !self.config.roles.contains(&Role::Edge) {
                self.broker.opens();
                return Ok(());
            }
            // Without it an edge would say something else of those who do not exist than others; but nobody waits for it
            // for long.
            let _ = tokio::time::timeout(AGREE_TIMEOUT, self.agreed.clone().wait_for(|agreed| *agreed)).await;
            let accounts = &self.broker.accounts;
            if is_member || self.config.tls.client_ca.is_some() {
                // The map that it has started with may be older than a domain or a revocation.
                let reading = heronry_node_control::patiently(|| accounts.read_domains());
                let _ = tokio::time::timeout(AGREE_TIMEOUT, reading).await;
            }
            let opening = {
                let mut running = self.running();
                let running = running.as_mut().ok_or_else(stopped)?;
                let addresses = std::mem::take(&mut running.addresses);
                running.edge_part.opening(addresses)?
            };
            let listeners = opening.await?;
            let _ = self.listening.set(super::Listening::of(&listeners));
            if let Some(running) = self.running().as_mut() {
                running.listeners = listeners;
            }
            self.open_gateways().await?;
            self.broker.opens();
            Ok(())
        })
    }

    /// Waits until some shards have had a leader for as long as others may take to get one.
    async fn some_led(&self) {
        let mut since = None;
        loop {
            let now = Instant::now();
            since = self.broker.some_led().then(|| since.unwrap_or(now));
            if since.is_some_and(|since| now >= since + OTHERS_LEAD_TIMEOUT) {
                return tracing::warn!("not every shard has a leader: devices of the others are served");
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

pub(super) fn stopped() -> StartError {
    StartError::Failed("the node has been stopped".to_owned())
}

/// The store in the data directory.
pub(super) async fn open_store(config: &Config) -> Result<Arc<dyn Store>, StartError> {
    let (path, options) = (config.data().to_owned(), config.limits.store_options());
    let opened = tokio::task::spawn_blocking(move || {
        rebuild::set_aside(&path)?;
        Ok::<_, StartError>(RocksStore::open(&path, options)?)
    })
    .await;
    let opened = opened.map_err(|error| StartError::Failed(format!("the store cannot be opened: {error}")))?;
    Ok(Arc::new(opened?))
}

#[cfg(test)]
mod tests {
    use heronry_cluster::MemoryStore;

    use super::*;

    #[test]
    fn a_process_has_a_greater_number_than_those_before_it_whatever_the_clock_says() {
        let store = MemoryStore::new(heronry_cluster::NodeId(1));
        let named = [500, 900, 100, 100, 902, 903].map(|wall| name_process(&store, wall).unwrap());
        assert_eq!(named, [500, 900, 901, 902, 903, 904]);
        assert_eq!(name_process(&store.crash(), 0), Ok(905));
    }
}
