//! The role `edge`: connections of devices, and the listeners they come through.

use std::{net::SocketAddr, path::Path, sync::Arc, thread::available_parallelism};

use heronry_node_clock::SystemRandom;
use heronry_node_config::{Begins, Config, Role, StartError, data};
use heronry_node_runtime::edge::{Edge, EdgeLimits, Endpoints, Listeners, Reserved, federation::Federation};
use heronry_node_tls::Tls;
use heronry_xmpp::{random::Random as _, sasl::UnknownUsers, stream::ResponderConfig};

use super::{Threads, routing::Routing};

/// The file with the secret from which accounts that do not exist get their salts.
const SECRET: &str = "unknown-users.secret";

/// Files that are no sockets of devices: the store's own are configured, these are the others (admin port, logs,
/// runtimes).
const OTHER_FILES: usize = 256;

/// What an edge consists of, until it is dropped.
pub(super) struct EdgePart {
    pub(super) edge: Arc<Edge>,
    pub(super) tls: Arc<Tls>,
    /// `None` when the node does not federate.
    pub(super) federation: Option<Arc<Federation>>,
    pub(super) threads: Threads,
    pub(super) responder: Arc<ResponderConfig>,
    /// This node's own secret for accounts that do not exist.
    pub(super) secret: Vec<u8>,
}

impl EdgePart {
    /// An edge without listeners.
    pub(super) fn start(config: &Config, routing: &Routing) -> Result<Self, StartError> {
        let tls = Arc::new(Tls::load(config)?);
        routing.router.refuse(tls.revoked.clone());
        let secret = secret(config.data())?;
        let mut unknown_users = UnknownUsers::new(&secret, &[]);
        if let Some(strongest) = config.auth.scram_hashes().into_iter().max() {
            unknown_users = unknown_users.with_plain_hash(strongest);
        }
        let cores = available_parallelism().map_or(1, usize::from);
        let threads = Threads::of_edge(routing.threads, config.edge.threads.map_or(cores, usize::from))?;
        let mut responder = config.responder(unknown_users, routing.router.shared_feature_level());
        if !config.component.delegations.0.is_empty() {
            // The host's features depend on what components offer (XEP-0355 §7.2), so no hash stands for them.
            responder.capabilities = Box::default();
        }
        let responder = Arc::new(responder);
        let edge_config = heronry_broker::edge::Config {
            responder: Arc::clone(&responder),
            limits: config.limits.edge_limits(),
            location: None,
        };
        let here = |endpoint: &Option<String>| endpoint.as_deref().filter(|_| config.edge.location).map(Into::into);
        let location = Endpoints {
            clear: here(&config.edge.advertise),
            tls: here(&config.edge.advertise_tls),
        };
        let limits = EdgeLimits::new(&config.limits, connections_max(config));
        tracing::info!(
            connections_max = limits.strangers.connections_max,
            "the edge limits its connections"
        );
        let edge = Edge::new(
            Arc::clone(&routing.registry),
            edge_config,
            location,
            Arc::clone(&tls),
            routing.clock,
            limits,
            cores,
        )
        .map_err(|error| StartError::Failed(format!("threads for passwords cannot be started: {error}")))?;
        edge.serve_components(config);
        edge.serve_mqtt(config);
        edge.verify_logins(heronry_node_login::Verifier::new(config)?, threads.handle()?);
        edge.trust_proxies(config.edge.proxies());
        threads.handle()?.spawn(Arc::clone(&edge).ticks());
        threads.handle()?.spawn(Arc::clone(&edge).carry());
        threads.handle()?.spawn(Arc::clone(&edge).give_turns());
        threads.handle()?.spawn(Arc::clone(&edge).give_credit());
        threads
            .handle()?
            .spawn(heronry_node_runtime::quotas::keep_books(Arc::downgrade(
                &routing.router,
            )));
        let has_sockets = config.roles.contains(&Role::Edge);
        for _ in (0..threads.handle()?.metrics().num_workers()).filter(|_| has_sockets) {
            let inline =
                heronry_node_runtime::shard::evaluate_inline(Arc::clone(routing.router.inboxes()), routing.clock);
            threads.handle()?.spawn(inline);
        }
        threads.handle()?.spawn(Arc::clone(&edge).hand_over());
        threads.handle()?.spawn(Arc::clone(&tls).watch());
        let federation = match config.federation.enabled && config.roles.contains(&Role::Edge) {
            true => Some(Federation::start(Arc::clone(&edge), threads.handle()?, config)?),
            false => None,
        };
        Ok(Self {
            edge,
            federation,
            tls,
            threads,
            responder,
            secret,
        })
    }

    /// Opens listeners at these addresses: to be called when devices can log in.
    ///
    /// # Errors
    /// When the threads have ended.
    pub(super) fn opening(
        &self,
        addresses: Addresses,
    ) -> Result<impl Future<Output = Result<Listeners, StartError>> + use<>, StartError> {
        let opening = self.threads.handle()?.spawn(listen(Arc::clone(&self.edge), addresses));
        Ok(async move {
            let opened = opening.await;
            opened.unwrap_or_else(|error| Err(StartError::Failed(format!("a part of the node did not start: {error}"))))
        })
    }
}

/// The addresses of the configured listeners, taken and not open yet: that another process has one should be known
/// before this node founds a cluster or joins one.
#[derive(Debug, Default)]
pub(super) struct Addresses(Vec<Taken>);

/// One of them, with what an error has to name.
#[derive(Debug)]
struct Taken {
    key: &'static str,
    address: SocketAddr,
    begins: Begins,
    reserved: Reserved,
}

impl Addresses {
    /// Takes them, if the node has the role for it.
    ///
    /// # Errors
    /// [`StartError::Listen`].
    pub(super) fn take(config: &Config) -> Result<Self, StartError> {
        if !config.roles.contains(&Role::Edge) {
            return Ok(Self::default());
        }
        let taken = config.edge_listeners().map(|(key, begins, address)| {
            let reserved = Reserved::take(address).map_err(|error| StartError::Listen { key, address, error });
            reserved.map(|reserved| Taken {
                key,
                address,
                begins,
                reserved,
            })
        });
        taken.collect::<Result<_, _>>().map(Self)
    }
}

/// The secret for accounts that do not exist; made once.
fn secret(data: &Path) -> Result<Vec<u8>, StartError> {
    let path = data.join(SECRET);
    match std::fs::read(&path) {
        Ok(secret) if secret.len() >= 16 => Ok(secret),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(StartError::data(path, error)),
        // Absent, or not one of ours.
        _ => {
            let mut secret = vec![0; 32];
            SystemRandom.fill(&mut secret);
            data::write_secret(&path, &secret).map_err(|error| StartError::data(&path, error))?;
            Ok(secret)
        }
    }
}

/// How many connections the process could have.
fn connections_max(config: &Config) -> usize {
    let files = files_max();
    let store = usize::try_from(config.limits.storage.open_files_max).unwrap_or(usize::MAX);
    let others = OTHER_FILES + usize::from(config.limits.admin_connections_max);
    files.saturating_sub(store.saturating_add(others)).max(1)
}

/// How many files the process may have open; the soft limit is raised as far as that is allowed.
pub fn files_max() -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        maximum: limit.maximum,
    };
    let now = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(_) => limit.current,
    };
    now.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}

async fn listen(edge: Arc<Edge>, addresses: Addresses) -> Result<Listeners, StartError> {
    let mut listeners = Listeners::default();
    for taken in addresses.0 {
        let Taken { key, address, .. } = taken;
        let opened = listeners.open(&edge, taken.reserved, taken.begins);
        opened.map_err(|error| StartError::Listen { key, address, error })?;
    }
    Ok(listeners)
}
