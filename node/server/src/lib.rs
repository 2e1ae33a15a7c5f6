//! A cluster node, put together: store, groups, shards, edge. The only file that knows everyone.

mod accounts;
mod backup;
mod bans;
mod broker;
mod cluster;
mod core_part;
mod domains;
mod edge_part;
mod federation;
mod figures;
mod gateways;
mod health;
mod http;
mod incidents;
mod leaving;
mod machine;
mod membership;
mod metrics;
mod peering;
mod platform;
pub mod rebuild;
mod restore;
mod routing;
mod scratch;
mod scrubbing;
mod secret;
mod settings;
#[cfg(test)]
mod simulation;
mod sinks;
mod split;
mod start;
#[cfg(test)]
mod tests;
mod threads;
mod waiting_reads;

use std::{
    net::SocketAddr,
    path::Path,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use futures::future::{BoxFuture, OptionFuture};
use heronry_cluster::{GroupsHandle, Leadership, Store, map::METADATA, member::Member};
use heronry_node_config::{Begins, Config, StartError};
use heronry_node_runtime::{edge::Listeners, shard::Shards};
use heronry_node_telemetry::Export;
use heronry_node_tls::Tls;

use tokio::{sync::watch, time::Instant};

pub use self::broker::LocalBroker;
pub use self::edge_part::files_max;
pub use self::membership::check_certificates;
pub use self::metrics::METRICS;
pub use self::peering::Peering;
pub use self::split::METRICS as SPLIT_METRICS;
pub use self::threads::link_threads;
use self::{
    edge_part::{Addresses, EdgePart},
    platform::Platform,
    threads::Threads,
};

/// How long a shutdown waits for devices and for their sessions to be committed.
const DEVICES_TIMEOUT: Duration = Duration::from_secs(4);

/// How often it is looked whether the store still works.
const FAILURE_EVERY: Duration = Duration::from_millis(200);

/// How long a node with a damaged store steps aside before it has the store rebuilt: by then a replica that has met
/// damage at the same time no longer counts as one that answers.
const REBUILD_AFTER: Duration = Duration::from_secs(2);

/// A running cluster node.
pub struct Node {
    broker: Arc<LocalBroker>,
    peering: Peering,
    store: Arc<dyn Store>,
    groups: GroupsHandle,
    /// Where devices connect, once they can.
    listening: OnceLock<Listening>,
    /// Whether the edge has the cluster's secret.
    agreed: watch::Receiver<bool>,
    tls: Arc<Tls>,
    config: Config,
    /// `None` once it has been shut down.
    running: Mutex<Option<Running>>,
}

/// Where devices connect.
#[derive(Debug)]
struct Listening {
    c2s: Vec<SocketAddr>,
    c2s_tls: Vec<SocketAddr>,
    mqtt: Vec<SocketAddr>,
    mqtt_tls: Vec<SocketAddr>,
    http: Vec<(&'static str, SocketAddr)>,
}

impl Listening {
    fn of(listeners: &Listeners) -> Self {
        Self {
            c2s: listeners.addresses(Begins::Clear),
            c2s_tls: listeners.addresses(Begins::Tls),
            http: listeners.http_addresses(),
            mqtt: listeners.addresses(Begins::Mqtt { tls: false }),
            mqtt_tls: listeners.addresses(Begins::Mqtt { tls: true }),
        }
    }
}

/// What ends with the node. Fields are dropped in this order.
struct Running {
    background: tokio_util::task::AbortOnDropHandle<()>,
    sinks: Option<sinks::SinkPart>,
    gateways: Option<gateways::GatewayPart>,
    /// Of listeners that are not open yet.
    addresses: Addresses,
    listeners: Listeners,
    edge_part: EdgePart,
    shards: Arc<Shards>,
    member: Member,
    export: Export,
    _shard_threads: Threads,
    _link_threads: Option<Threads>,
}

/// The data directory of a node that is to start: this process has it, and no other.
pub struct DataDirectory(Arc<dyn Store>);

impl DataDirectory {
    /// Opens it; it is made when it is absent.
    ///
    /// # Errors
    /// When another process has it, or it cannot be used.
    pub async fn open(config: &Config) -> Result<Self, StartError> {
        start::open_store(config).await.map(Self)
    }
}

impl std::fmt::Debug for DataDirectory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "DataDirectory(of node {})", self.0.node_id())
    }
}

impl Node {
    /// Starts a node from its data directory, which is made when it is absent, and opens its listeners once every shard
    /// is led: when this returns, clients can log in.
    ///
    /// # Errors
    /// When something that is needed cannot be had; everything that was started has been stopped.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        let node = Self::begin(config).await?;
        match node.open().await {
            Ok(()) => Ok(node),
            Err(error) => {
                node.shutdown().await;
                Err(error)
            }
        }
    }

    /// Starts a node, but for the listeners of devices: it may have to wait for others, see [`open`](Self::open).
    ///
    /// # Errors
    /// When something that is needed cannot be had; everything that was started has been stopped.
    pub async fn begin(config: Config) -> Result<Self, StartError> {
        let directory = DataDirectory::open(&config).await?;
        Self::begin_in(directory, config).await
    }

    /// As [`begin`](Self::begin), in a data directory that is open.
    ///
    /// # Errors
    /// As there.
    #[inline(never)]
    pub fn begin_in(directory: DataDirectory, mut config: Config) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let (store, data) = (directory.0, config.data().to_owned());
            let former = rebuild::FormerNode::of(&data);
            if let Some(former) = &former {
                former.lead_back(&mut config);
            }
            let started = start::start(config, Platform::real(Arc::clone(&store))).await;
            let node = started.map_err(|error| damage(&*store, &data).unwrap_or(error))?;
            if let Some(member) = node.member() {
                tokio::spawn(rebuild::follow(member.downgrade(), data, former));
            }
            Ok(node)
        })
    }

    /// Where connections that begin in the clear are accepted; none before the node is [open](Self::open).
    pub fn c2s(&self) -> &[SocketAddr] {
        self.listening.get().map_or(&[], |listening| &listening.c2s)
    }

    /// Where connections that begin with TLS are accepted; none before the node is [open](Self::open).
    pub fn c2s_tls(&self) -> &[SocketAddr] {
        self.listening.get().map_or(&[], |listening| &listening.c2s_tls)
    }

    /// Where MQTT clients connect without TLS; nowhere before the node is [open](Self::open).
    pub fn mqtt(&self) -> &[SocketAddr] {
        self.listening.get().map_or(&[], |listening| &listening.mqtt)
    }

    /// Where MQTT clients connect with TLS; nowhere before the node is [open](Self::open).
    pub fn mqtt_tls(&self) -> &[SocketAddr] {
        self.listening.get().map_or(&[], |listening| &listening.mqtt_tls)
    }

    /// The HTTP listeners, each named `http`, `https`, `mqtt_ws`, `mqtt_wss` or `upload`; none before the node is
    /// [open](Self::open).
    pub fn http(&self) -> &[(&'static str, SocketAddr)] {
        self.listening.get().map_or(&[], |listening| &listening.http)
    }

    /// Has the files of certificates looked at now, devices' and links', as is done at every `tls.check_interval`. To
    /// be called on a runtime.
    pub fn look_at_certificate(&self) {
        self.tls.hurry();
        if let Some(member) = self.member() {
            tokio::spawn(async move { member.reread_certificates().await });
        }
    }

    /// The node as the admin port sees it.
    pub fn broker(&self) -> Arc<LocalBroker> {
        Arc::clone(&self.broker)
    }

    /// As [`Self::broker`], with its methods compiled here, once.
    #[inline(never)]
    pub fn dyn_broker(&self) -> Arc<dyn heronry_node_control::DynBroker> {
        self.broker()
    }

    /// The node as its links to other nodes see it.
    pub fn peering(&self) -> &Peering {
        &self.peering
    }

    /// The node as a member of its cluster; `None` once it has been shut down.
    pub fn member(&self) -> Option<Member> {
        self.running().as_ref().map(|running| running.member.clone())
    }

    /// Waits until the node can do nothing more, and says why: its store has failed; or it is damaged, and the next
    /// start has it rebuilt from other replicas.
    pub async fn failed(&self) -> StartError {
        let (data, mut damaged_since, mut has_advised) = (self.config.data(), None, false);
        loop {
            tokio::time::sleep(FAILURE_EVERY).await;
            let failure = self.failure();
            if let Some(damage) = damage(&*self.store, data) {
                let is_due = damaged_since.get_or_insert_with(Instant::now).elapsed() >= REBUILD_AFTER;
                if (is_due || failure.is_some()) && self.member().is_some_and(|it| rebuild::others_suffice(&it)) {
                    rebuild::order(data);
                }
                if failure.is_some() || rebuild::is_ordered(data) {
                    return damage;
                }
                if is_due && !std::mem::replace(&mut has_advised, true) {
                    tracing::error!(
                        "too few other replicas answer to rebuild the damaged store: start them; without those, \
                         start with an empty data directory, and then restore a backup"
                    );
                }
            } else if let Some(failure) = failure {
                return failure;
            }
        }
    }

    fn failure(&self) -> Option<StartError> {
        if let Err(error) = self.store.log_state(METADATA) {
            return Some(StartError::store(self.config.data(), error));
        }
        let stopped = self.groups.list().into_iter().find(|group| {
            *group.leadership().borrow() == Leadership::Closed && self.groups.group(group.shard()).is_some()
        })?;
        Some(StartError::Failed(format!("shard {} has stopped", stopped.shard())))
    }

    /// Ends the node: no more connections, every stream ends with `system-shutdown`, sessions are committed,
    /// leaderships are handed over, groups stop, the store is closed. A second call does nothing.
    #[inline(never)]
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let running = self.running().take();
            if let Some(running) = running {
                self.broker.stops();
                running.stop(&self.broker.accounts.backups).await;
            }
        })
    }

    fn running(&self) -> MutexGuard<'_, Option<Running>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The damage that the store in `data` has met.
fn damage(store: &dyn Store, data: &Path) -> Option<StartError> {
    let (data, problem) = (data.to_owned(), store.damage()?.to_owned());
    Some(StartError::StoreCorrupt { data, problem })
}

impl Running {
    async fn stop(self, backups: &heronry_node_backup::Backups) {
        drop(self.gateways);
        drop(self.listeners);
        let devices = tokio::time::timeout(DEVICES_TIMEOUT, self.edge_part.edge.stop());
        let sinks = OptionFuture::from(self.sinks.map(sinks::SinkPart::stop));
        if tokio::join!(devices, sinks).0.is_err() {
            tracing::warn!("not every connection could be ended in time");
        }
        backups.until_shipped().await;
        self.background.abort();
        let _ = self.background.await;
        self.shards.settle().await;
        self.member.step_down().await;
        self.shards.stop().await;
        if let Err(error) = self.member.shutdown().await {
            tracing::error!(%error, "the store did not take what it was given last");
        }
        self.export.stop().await;
    }
}

impl Drop for Node {
    /// Without [`shutdown`](Self::shutdown) it ends as if the process had died.
    fn drop(&mut self) {
        drop(self.running.lock().unwrap_or_else(PoisonError::into_inner).take());
    }
}
