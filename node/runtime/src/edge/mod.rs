//! The edge of this node: listeners, sockets, TLS, one task for each connection, and the hub between them and the
//! shards.
//!
//! What a connection says is decided in [`heronry_broker::edge`]. Here bytes are moved.

mod admission;
mod attaching;
mod bans;
pub mod certificates;
mod component;
mod connection;
mod connections;
mod credit;
mod deferral;
pub mod federation;
mod gateways;
pub mod http;
mod incidents;
mod leaving;
mod limits;
mod listener;
mod mailbox;
mod metrics;
pub mod mqtt;
mod outside;
mod passwords;
mod proxied;
mod rates;
mod registry;
mod socket;
mod tcp;
mod tick;
mod traffic;
mod workers;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::BoxFuture;
use heronry_cluster::bans::{Change, Network};
use heronry_node_clock::Clock;
use heronry_node_config::Begins;
use heronry_node_tls::Tls;
use heronry_xmpp::stream::StreamError;
use tokio::{sync::watch, task::JoinSet};

#[cfg(test)]
pub(crate) use attaching::Attaching;
use bans::Suspects;
pub use leaving::Endpoints;
pub use limits::EdgeLimits;
pub use listener::Reserved;
pub(crate) use mailbox::ConnectionMailbox;
pub use registry::ConnectionRegistry;

#[cfg(feature = "simulation")]
pub(crate) use socket::Simulated;

pub use metrics::METRICS;

use self::{
    admission::Admission,
    deferral::Deferrals,
    metrics::{Phases, Stanzas},
    passwords::Passwords,
    tick::{TICK, Tick},
    traffic::Traffic,
    workers::Workers,
};

/// Connections are not all told at once: others that have something to do would wait for them. In so many parts, if
/// they are many.
const TICK_PARTS: u32 = 64;

/// Connections of a part, at least.
const TICK_PART_MIN: usize = 16;

/// Between two parts; the last is told well before the next tick.
const TICK_PAUSE: Duration = Duration::from_millis(TICK.as_millis() as u64 * 3 / 4 / TICK_PARTS as u64);

/// An edge, until [`Self::stop`].
pub struct Edge {
    registry: Arc<ConnectionRegistry>,
    config: Arc<heronry_broker::edge::Config>,
    /// For connections that begin with TLS.
    config_tls: Arc<heronry_broker::edge::Config>,
    /// For WebSocket and BOSH, whose clients are told no location.
    config_http: Arc<heronry_broker::edge::Config>,
    /// Set once, before there are listeners.
    http: OnceLock<Arc<http::Http>>,
    tls: Arc<Tls>,
    clock: Clock,
    limits: EdgeLimits,
    admission: Arc<Admission>,
    traffic: Traffic,
    /// Set once, before there are listeners.
    components: OnceLock<component::Components>,
    /// Set once, before there are listeners.
    mqtt: OnceLock<mqtt::Mqtt>,
    deferrals: Deferrals,
    /// Set once, when the secret is known.
    gateways: OnceLock<gateways::Gateways>,
    /// Set once, before there are listeners.
    outside: OnceLock<outside::Outside>,
    passwords: Passwords,
    stanzas: Stanzas,
    phases: Phases,
    /// Started with the first listener.
    workers: OnceLock<Workers<connection::Task>>,
    /// Where devices go when this edge is to hold none any more.
    others: watch::Sender<Option<Arc<[Endpoints]>>>,
    /// Who says whose connections it passes on; set once, before there are listeners.
    proxies: OnceLock<Box<[Network]>>,
}

/// Open listeners; none accepts after this is dropped.
#[derive(Default)]
pub struct Listeners {
    accepting: JoinSet<()>,
    addresses: Vec<(Begins, SocketAddr)>,
}

impl Edge {
    /// An edge without listeners. `location`: where devices are asked to come back to.
    ///
    /// # Errors
    /// When the operating system gives no threads.
    pub fn new(
        registry: Arc<ConnectionRegistry>,
        config: heronry_broker::edge::Config,
        location: Endpoints,
        tls: Arc<Tls>,
        clock: Clock,
        limits: EdgeLimits,
        password_threads: usize,
    ) -> std::io::Result<Arc<Self>> {
        federation::metrics::begin();
        let hashes = config.responder.hashes().collect();
        let deferrals = Deferrals::new(Arc::clone(&config.responder));
        Ok(Arc::new(Self {
            registry,
            config_http: Arc::new(config.clone()),
            http: OnceLock::new(),
            config_tls: Arc::new(heronry_broker::edge::Config {
                location: location.tls,
                ..config.clone()
            }),
            config: Arc::new(heronry_broker::edge::Config {
                location: location.clear,
                ..config
            }),
            tls,
            clock,
            limits,
            admission: Admission::new(limits.strangers),
            traffic: Traffic::new(limits.traffic),
            components: OnceLock::new(),
            mqtt: OnceLock::new(),
            deferrals,
            gateways: OnceLock::new(),
            outside: OnceLock::new(),
            passwords: Passwords::start(password_threads, limits.passwords_waiting_max, hashes)?,
            stanzas: Stanzas::new(),
            phases: Phases::default(),
            workers: OnceLock::new(),
            others: watch::Sender::new(None),
            proxies: OnceLock::new(),
        }))
    }

    /// Tells how many connections there are and could be, for metrics.
    pub fn measure(&self) {
        self.phases.tell();
        self.registry.credit.measure();
        metrics::connections_max(self.limits.strangers.connections_max);
    }

    /// Until when the certificate that devices are shown is good, in seconds since the Unix epoch.
    pub fn certificate_not_after(&self) -> i64 {
        self.tls.current().not_after
    }

    /// Whether one of the certificates is for this domain.
    pub fn has_certificate_for(&self, domain: &str) -> bool {
        self.tls.current().shown(Some(domain)).is_for(domain)
    }

    /// What is wrong with that certificate, a sentence each.
    pub fn certificate_faults(&self) -> Vec<String> {
        self.tls.faults()
    }

    fn proxies(&self) -> &[Network] {
        self.proxies.get().map_or(&[], |proxies| proxies)
    }

    /// These networks are proxies, whose connections begin with the PROXY protocol. To be called before listeners are
    /// opened.
    pub fn trust_proxies(&self, networks: Vec<Network>) {
        let _ = self.proxies.set(networks.into());
    }

    /// Sets what the HTTP listeners serve. To be called before they are opened.
    pub fn serve_http(&self, http: http::Http) {
        let _ = self.http.set(Arc::new(http));
    }

    /// These networks are banned by settings, and no others. Connections that there are from them end.
    pub fn ban_by_settings(&self, networks: &[Network]) {
        self.banned(self.admission.bans.set(networks));
    }

    /// The cluster's list of bans is this one. Connections that there are from them end.
    pub fn replace_bans(&self, networks: &[Network]) {
        self.banned(self.admission.bans.replace(networks));
    }

    /// The cluster's list of bans has changed. Connections that there are from those that are new end.
    pub fn change_bans(&self, changes: &[Change]) {
        self.banned(self.admission.bans.change(changes));
    }

    fn banned(&self, suspects: Option<Suspects>) {
        metrics::bans(self.admission.bans.len());
        if let Some(suspects) = suspects {
            self.registry.end_banned(|begins| suspects.may_have(begins));
        }
    }

    /// Whether it is too far behind for new connections.
    pub fn is_busy(&self) -> bool {
        self.admission.is_busy()
    }

    /// How many connections there could be.
    pub fn connections_max(&self) -> usize {
        self.limits.strangers.connections_max
    }

    /// Wakes connections that shards have mail for, for ever.
    #[inline(never)]
    pub fn carry(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.registry.carry().await;
        })
    }

    /// Lets connections read again that have waited for the message rate of their domain, for ever.
    pub async fn give_turns(self: Arc<Self>) {
        loop {
            let conns = self.registry.ledger().waiting.next(self.clock).await;
            let mailboxes = conns
                .into_iter()
                .filter_map(|conn| self.registry.connections.mailbox(conn));
            mailboxes.for_each(|mailbox| mailbox.send(mailbox::ToConnection::HasTurn));
        }
    }

    /// Tells connections that the time has come that they wait for, for ever.
    #[inline(never)]
    pub fn ticks(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut ticks = tokio::time::interval(TICK);
            ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let (mut has_skipped, mut unlists) = (false, false);
            loop {
                // What is late is late for connections, too.
                let tick = ticks.tick().await;
                if let Some(workers) = self.workers.get() {
                    workers.caught_up().await;
                }
                let behind = tick.elapsed();
                self.admission.is_behind(behind);
                metrics::behind(behind);
                // After a pause of the process, sockets and links are read before any time is over.
                has_skipped = behind > 2 * TICK && !has_skipped;
                if has_skipped {
                    continue;
                }
                self.registry
                    .tell_orphans(self.clock.elapsed(), self.config.limits.orphan_timeout);
                unlists = !unlists;
                if unlists {
                    self.registry.unlist_idle();
                }
                let due = self.registry.connections.take_due(Tick::at(self.clock.elapsed()));
                let part = due.len().div_ceil(TICK_PARTS as usize).max(TICK_PART_MIN);
                for (number, part) in due.chunks(part).enumerate() {
                    if number > 0 {
                        tokio::time::sleep(TICK_PAUSE).await;
                    }
                    workers::wake_in_bulk(|| part.iter().for_each(|port| port.tick()));
                }
            }
        })
    }

    /// Takes a connection of a network that is simulated.
    #[cfg(feature = "simulation")]
    pub fn take_simulated(self: &Arc<Self>, stream: Box<dyn Simulated>, peer: std::net::IpAddr, begins: Begins) {
        listener::take_simulated(self, stream, peer, begins);
    }

    /// Ends all streams and waits until every session has been given to its shard.
    pub async fn stop(&self) {
        if let Some(federation) = self.registry.federation() {
            federation.stop();
        }
        self.registry.end_all(&StreamError::system_shutdown());
        self.registry.connections.until_empty().await;
    }
}

impl Listeners {
    /// Opens a listener and begins to accept.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn open(&mut self, edge: &Arc<Edge>, address: Reserved, begins: Begins) -> std::io::Result<()> {
        if edge.workers.get().is_none() {
            let _ = edge.workers.set(Workers::start()?);
        }
        let listener = address.open_for(edge)?;
        let address = listener.local_addr()?;
        self.addresses.push((begins, address));
        self.accepting
            .spawn(listener::accept(Arc::clone(edge), listener, address, begins));
        Ok(())
    }

    /// The HTTP listeners, each with its name.
    pub fn http_addresses(&self) -> Vec<(&'static str, SocketAddr)> {
        let named = self.addresses.iter().filter_map(|(begins, address)| match *begins {
            Begins::Http { site, tls } => Some((site.listener_name(tls), *address)),
            _ => None,
        });
        named.collect()
    }

    /// Where connections that begin so are accepted.
    pub fn addresses(&self, begins: Begins) -> Vec<SocketAddr> {
        let addresses = self.addresses.iter().filter(|(which, _)| *which == begins);
        addresses.map(|(_, address)| *address).collect()
    }
}
