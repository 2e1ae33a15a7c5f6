//! Federation at an edge: connections to and from other servers.
//!
//! [`heronry_broker::federation::stream`] decides what a stream says. Here `dns` finds servers, `dialing` connects,
//! `task` moves bytes, and `identity` checks certificates.

mod certificate;
mod dialing;
mod dns;
mod identity;
pub mod metrics;
mod posh;
mod socket;
mod task;
mod tls;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use futures::future::BoxFuture;
use heronry_broker::federation::stream::{Purpose, Settings};
use heronry_broker::federation::{Failure, Pair, Policy, Report, Step, StreamEvent};
use heronry_broker::link::{Conn, ShardId, Term, ToShard};
use heronry_node_config::{Config, FederationLimits, StartError, TlsVersion};
use heronry_xmpp::jid::BareJid;
use rustls::RootCertStore;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

use super::traffic::{Flow, Traffic, TrafficLimits};
use super::{ConnectionRegistry, Edge};
use dns::Resolver;
use task::Task;

/// What has happened at each step of an attempt, for `heronry federation test`.
pub type Transcript = Vec<(Step, String)>;

/// What the server-to-server streams of an edge share.
pub struct Federation {
    edge: Arc<Edge>,
    runtime: Handle,
    /// Absent until the cluster's secret is known.
    settings: OnceLock<Arc<Settings>>,
    policy: watch::Sender<Arc<Policy>>,
    limits: FederationLimits,
    resolver: Resolver,
    roots: Arc<RootCertStore>,
    tls_version_min: TlsVersion,
    /// Outgoing streams and attempts. Full: the queue asks again.
    outgoing: Semaphore,
    /// Checks of dialback keys. Full: the claim gets `remote-server-timeout`.
    verifications: Semaphore,
    /// Authenticated incoming streams by remote domain. Full: `resource-constraint`.
    incoming: Mutex<HashMap<BareJid, Arc<Semaphore>>>,
    /// What remote domains may send; each counts like an account.
    traffic: Traffic,
}

/// Serves a connection of another server, if the edge admits it.
pub(super) fn accept(edge: &Edge, tcp: TcpStream, address: SocketAddr, direct_tls: bool) {
    let (permit, stranger) = match edge.admission.admit(address.ip(), edge.clock.elapsed()) {
        Ok(admitted) => admitted,
        Err(refusal) => return super::metrics::refused(refusal.name()),
    };
    let Some(federation) = edge.registry.federation() else {
        return;
    };
    tokio::spawn(async move {
        let served = async {
            Task::new(federation, (tcp, permit), address, direct_tls)?
                .respond(stranger)
                .await
        };
        if let Err(failure) = served.await {
            tracing::debug!(%address, %failure, "a server has not authenticated");
        }
    });
}

/// Opens a stream for the queue of a pair, or tells the queue why not.
pub(super) fn dial(registry: &ConnectionRegistry, shard: ShardId, term: Term, pair: Pair) {
    let report_failure = move |registry: &ConnectionRegistry, pair: Pair, failure: Failure| {
        metrics::failed("out", failure.step);
        tracing::debug!(local = %pair.local, remote = %pair.remote, %failure, "a server cannot be reached");
        let (conn, event) = (Conn::default(), StreamEvent::DialFailed(failure));
        let report = Box::new(Report { pair, event });
        registry.submit(shard, conn, &mut vec![(term, ToShard::Federation { conn, report })]);
        crate::shard::tell_now();
    };
    let Some(federation) = registry.federation() else {
        let reason = format!("node {} has no edge with federation.enabled", registry.id().node);
        return report_failure(registry, pair, Failure::temporary(Step::Edge, reason));
    };
    federation.runtime.clone().spawn(async move {
        if let Err(failure) = federation.connect(&pair, Purpose::Send, &mut Transcript::new()).await {
            report_failure(&federation.edge.registry, pair, failure);
        }
    });
}

impl Federation {
    /// Federation for an edge whose tasks run on `runtime`, until the result is dropped.
    ///
    /// # Errors
    /// When `federation.ca` cannot be read.
    pub fn start(edge: Arc<Edge>, runtime: Handle, config: &Config) -> Result<Arc<Self>, StartError> {
        let limits = config.limits.federation.clone();
        let roots = match &config.federation.ca {
            Some(file) => heronry_node_tls::roots(file, "other servers")?,
            None => webpki_roots::TLS_SERVER_ROOTS.iter().cloned().collect(),
        };
        let flow = Flow {
            stanzas: limits.domain_stanzas_per_minute,
            bytes: limits.domain_bytes_per_minute as u64,
        };
        let federation = Arc::new(Self {
            edge,
            runtime,
            settings: OnceLock::new(),
            policy: watch::Sender::new(Arc::new(config.federation.policy())),
            resolver: Resolver::of_system(&config.federation)?,
            roots: Arc::new(roots),
            tls_version_min: config.tls.min_version,
            outgoing: Semaphore::new(limits.outgoing_streams_max.into()),
            verifications: Semaphore::new(limits.verifications_max.into()),
            incoming: Mutex::default(),
            traffic: Traffic::new(TrafficLimits {
                account: config.limits.rate.enabled.then_some(flow),
                ..TrafficLimits::default()
            }),
            limits,
        });
        let _ = federation.edge.registry.federation.set(Arc::downgrade(&federation));
        Ok(federation)
    }

    /// Streams can be opened from now on.
    pub fn open(&self, settings: Settings) {
        let _ = self.settings.set(Arc::new(settings));
    }

    /// Replaces the policy; streams that it does not accept end. Returns whether it differs.
    pub fn set_policy(&self, policy: Policy) -> bool {
        self.policy
            .send_if_modified(|current| std::mem::replace(current, Arc::new(policy)) != *current)
    }

    /// Whether the edge is being drained or stops, so that another one should dial.
    pub fn is_leaving(&self) -> bool {
        self.edge.is_leaving() || self.outgoing.is_closed()
    }

    /// The edge stops: it dials no more.
    pub(super) fn stop(&self) {
        self.outgoing.close();
    }

    /// Authenticates to a domain and sends nothing.
    #[inline(never)]
    pub fn test(self: Arc<Self>, pair: Pair) -> BoxFuture<'static, (Transcript, Result<(), Failure>)> {
        Box::pin(async move {
            let mut transcript = Transcript::new();
            let result = self.connect(&pair, Purpose::Test, &mut transcript).await;
            transcript.extend(result.clone().err().map(|failure| (failure.step, failure.reason)));
            transcript.dedup();
            (transcript, result)
        })
    }

    fn settings(&self) -> Result<&Arc<Settings>, Failure> {
        let settings = self.settings.get();
        let settings = settings.ok_or_else(|| Failure::temporary(Step::Edge, "this edge is starting"))?;
        if self.edge.config.responder.feature_level.load(Ordering::Acquire) < heronry_broker::levels::FEDERATION {
            return Err(Failure::temporary(
                Step::Edge,
                "the feature level is too low: run `heronry cluster upgrade`",
            ));
        }
        Ok(settings)
    }

    /// Counts an incoming stream of a domain, unless it has too many.
    fn admit_incoming(&self, domain: &BareJid) -> Option<OwnedSemaphorePermit> {
        let mut domains = self.incoming.lock().unwrap_or_else(PoisonError::into_inner);
        if domains.len() == domains.capacity() {
            domains.retain(|_, streams| Arc::strong_count(streams) > 1);
        }
        let fresh = || Arc::new(Semaphore::new(self.limits.domain_streams_max.into()));
        Arc::clone(domains.entry(domain.clone()).or_insert_with(fresh))
            .try_acquire_owned()
            .ok()
    }
}
