//! The handle that all gateways of a process share.

use std::{
    net::SocketAddr,
    path::Path,
    sync::{Arc, OnceLock},
};

use heronry_client::{Mechanism, Options, Tls, Trust, jid::BareJid};
use heronry_xmpp::{sasl::ScramHash, xep::gateway_store::SERVICE_ACCOUNT};
use rustls::{
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio::sync::Semaphore;
use tokio::{io, net::TcpStream};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use tokio_util::sync::CancellationToken;

use crate::{
    Config, DoubtSource, Error, ErrorKind, HttpClient, Limits, Origin, Protocol, Secret, StartError, TlsSource,
    claims::Claims, listener::Listeners, metrics, peers::Peers, pool::Pool, random_id,
};

/// The gateways' access to the broker. Clones share it; it runs until [`stop`](Self::stop).
#[derive(Clone)]
pub struct Gateway(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) service_account: BareJid,
    pub(crate) pool: Pool,
    pub(crate) peers: Peers,
    pub(crate) claims: Claims,
    pub(crate) listeners: Listeners,
    pub(crate) stopped: CancellationToken,
    /// Bytes for the bodies of HTTP requests.
    pub(crate) bodies: Semaphore,
    /// Room for reports of refusals.
    pub(crate) reports: Arc<Semaphore>,
    pub(crate) doubts: OnceLock<DoubtSource>,
    trust: Trust,
    http: HttpClient,
}

impl Gateway {
    /// Starts to connect to the broker in the background. Needs a tokio runtime.
    ///
    /// # Errors
    /// The first domain or a file of authorities cannot be used.
    pub fn new(config: Config) -> Result<Self, StartError> {
        let service_account = BareJid::new(Some(SERVICE_ACCOUNT), config.domains.first().map_or("", String::as_str))
            .map_err(|error| StartError::Config(format!("the first domain is not valid: {error}")))?;
        let gateway = Self(Arc::new(Shared {
            service_account,
            pool: Pool::default(),
            peers: Peers::default(),
            claims: Claims::default(),
            listeners: Listeners::default(),
            stopped: CancellationToken::new(),
            bodies: Semaphore::new(config.limits.bodies_bytes_max.min(Semaphore::MAX_PERMITS)),
            reports: Arc::new(Semaphore::new(crate::losses::REPORTS_MAX)),
            doubts: OnceLock::new(),
            trust: trust(config.broker_ca.as_deref())?,
            http: HttpClient::new(&config.callbacks, config.limits.body_bytes_max)?,
            config,
        }));
        gateway.spawn(gateway.clone().stay_connected());
        Ok(gateway)
    }

    /// The domain of names that have none.
    pub fn domain(&self) -> &str {
        self.0.service_account.domain()
    }

    /// A domain as the broker writes it, if the broker serves it.
    pub fn served_domain(&self, name: &str) -> Option<String> {
        let domain = BareJid::new(None, name).ok().filter(|domain| self.serves(domain))?;
        Some(domain.domain().to_owned())
    }

    /// The account of a user name: `NAME@DOMAIN`, or a name in the first domain. Names are escaped (XEP-0106).
    ///
    /// # Errors
    /// `BadRequest` when it cannot be an account of the broker.
    pub fn account(&self, name: &str) -> Result<BareJid, Error> {
        heronry_client::jid::account_of(name, self.domain())
            .ok()
            .filter(|account| self.serves(account))
            .ok_or_else(|| {
                Error::new(
                    ErrorKind::BadRequest,
                    "the name is not one of an account of this broker",
                )
            })
    }

    /// As [`Self::account`], for the user name of a login, to which [`Config::local_names`] applies.
    pub(crate) fn account_of_login(&self, user: &str) -> Result<BareJid, Error> {
        match self.0.config.local_names {
            true => self.account(&format!("{user}@{}", self.domain())),
            false => self.account(user),
        }
    }

    /// `[limits.gateway]`.
    pub fn limits(&self) -> &Limits {
        &self.0.config.limits
    }

    /// The secret that all gateway processes have.
    pub fn secret(&self) -> &Secret {
        &self.0.config.secret
    }

    /// The client for URLs that users name.
    pub fn http(&self) -> HttpClient {
        self.0.http.clone()
    }

    /// Counts a request in the metrics.
    pub fn count(&self, protocol: Protocol, result: Result<(), ErrorKind>) {
        metrics::request(protocol, result);
    }

    /// TLS with the current certificate and these ALPN protocols.
    ///
    /// # Errors
    /// `Unsupported` when the process has no certificate.
    pub fn tls(&self, alpn: &[&[u8]]) -> Result<TlsAcceptor, Error> {
        let mut config = self.tls_config(alpn, None)?;
        // An acceptor cannot adapt to its client.
        config.require_ems = true;
        Ok(Arc::new(config).into())
    }

    /// The handshake of a TLS listener, as [`Self::tls`] and [adapted](crate::tls::Hello) to a small device. The caller
    /// bounds its time.
    ///
    /// # Errors
    /// The process has no certificate, or the handshake has failed, which is [logged](crate::handshake_failure::log).
    pub async fn accept_tls(&self, alpn: &[&[u8]], socket: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        let (peer, local) = (socket.peer_addr()?, socket.local_addr().ok());
        let accepted = crate::tls::accept(socket, |_| self.tls_config(alpn, local).map_err(io::Error::other)).await;
        accepted.inspect_err(|error| crate::handshake_failure::log(peer.ip(), "gateway", error))
    }

    fn tls_config(&self, alpn: &[&[u8]], local: Option<SocketAddr>) -> Result<rustls::ServerConfig, Error> {
        let source = self.0.config.tls.as_ref();
        let source = source.ok_or_else(|| Error::new(ErrorKind::Unsupported, "there is no certificate for TLS"))?;
        let mut config = rustls::ServerConfig::clone(&source(local).config);
        config.cert_resolver = Arc::new(CurrentCertificate(Arc::clone(source)));
        config.alpn_protocols = alpn.iter().map(|name| name.to_vec()).collect();
        Ok(config)
    }

    /// Runs a task until it ends or the gateways stop.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.0.stopped.clone().run_until_cancelled_owned(Box::pin(task)));
    }

    /// Ends listeners, tasks and sessions. Other processes take the jobs over.
    pub fn stop(&self) {
        self.0.stopped.cancel();
    }

    pub(crate) fn serves(&self, account: &BareJid) -> bool {
        let (config, domain) = (&self.0.config, account.domain());
        config.domains.iter().any(|served| served == domain) || config.added_domains.contains(domain)
    }

    /// A session that is never resumed: when its connection ends, the broker ends it at once.
    pub(crate) fn options(&self, account: BareJid, secret: heronry_client::Secret, origin: Origin) -> Options {
        let mut limits = heronry_client::Limits::default();
        // The broker adds addresses and stamps to stanzas of its own maximum size.
        limits.stanza_bytes_max = 4 * limits.stanza_bytes_max.max(self.limits().stanza_bytes_max);
        // Up to 1024 requests for records may wait in the broker, and must leave room for all others.
        limits.requests_max += 1024;
        Options::with_secret(account, secret)
            .servers(self.0.config.broker.iter().cloned())
            .preamble(self.secret().preamble(origin))
            .tls(Tls::Direct(self.0.trust.clone()))
            .mechanisms(ScramHash::ALL.map(|hash| Mechanism::Scram { hash, plus: true }))
            .resource(resource(None))
            .sasl2(false)
            .stream_management(false)
            .receipts(heronry_client::Receipts::Never)
            .request_timeout(self.limits().request_timeout)
            .limits(limits)
    }
}

impl std::fmt::Debug for Gateway {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Gateway").field(&self.domain()).finish()
    }
}

/// A new resource. It names the protocol for which its connection is opened, if that is known, and the broker's
/// connection events repeat that.
pub(crate) fn resource(protocol: Option<&str>) -> String {
    let protocol = protocol.map(|name| format!("{name}-")).unwrap_or_default();
    format!("gateway-{protocol}{}", &random_id()[..16])
}

/// Follows renewals of the certificate.
struct CurrentCertificate(TlsSource);

impl ResolvesServerCert for CurrentCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0(None).config.cert_resolver.resolve(hello)
    }
}

impl std::fmt::Debug for CurrentCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CurrentCertificate")
    }
}

fn trust(ca: Option<&Path>) -> Result<Trust, StartError> {
    let Some(path) = ca else {
        // Only SCRAM with channel binding is used, which proves that the other end of this TLS connection has the
        // account's keys.
        return Ok(Trust::dangerous_accept_any());
    };
    std::fs::read(path)
        .and_then(|pem| Trust::certificates(&pem).map_err(std::io::Error::other))
        .map_err(|error| StartError::Config(format!("gateway.broker_ca {}: {error}", path.display())))
}
