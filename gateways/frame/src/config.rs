//! Configuration that all gateways of a process share.

use std::{net::SocketAddr, path::PathBuf, pin::Pin, sync::Arc, time::Duration};

use heronry_client::Server;
use heronry_xmpp::stream::AddedDomains;
use rustls::pki_types::CertificateDer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Network, Secret, targets, units};

/// Returns the current TLS of the listener that has a connection to this address, so that a renewed certificate is used
/// without a restart.
pub type TlsSource = Arc<dyn Fn(Option<SocketAddr>) -> ListenerTls + Send + Sync>;

/// Waits until a client's certificate would not be accepted any more. Cancel safe.
pub type Lapse = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// Returns the [`Lapse`] of a chain that a client has shown at this address, if its listener needs a certificate.
pub type LapseSource = Arc<dyn Fn(Option<SocketAddr>, &[CertificateDer<'static>]) -> Option<Lapse> + Send + Sync>;

/// TLS at one listener.
pub struct ListenerTls {
    /// The server's certificates, and whether clients are asked for theirs.
    pub config: Arc<rustls::ServerConfig>,
    /// Whether a client's certificate can be its login.
    pub certificates_log_in: bool,
}

/// The arguments of [`Gateway::new`](crate::Gateway::new).
#[derive(Clone)]
pub struct Config {
    /// The broker's `domains`, in its order.
    pub domains: Vec<String>,
    /// The domains that have been added to the broker, as far as this process knows them.
    pub added_domains: AddedDomains,
    /// Whether an `@` in the user name of a login is a part of the name.
    pub local_names: bool,
    /// The broker's `pubsub.service`.
    pub pubsub_service: String,
    /// The `gateway.accept` listeners of edges, tried in order.
    pub broker: Vec<Server>,
    /// A PEM file that the edges' certificate is verified with. Without it only SCRAM's channel binding authenticates
    /// an edge.
    pub broker_ca: Option<PathBuf>,
    /// The broker's `gateway.secret`.
    pub secret: Secret,
    /// Whether the broker takes tokens (`[auth.jwt]`), and has a hook for passwords (`[auth.http]`).
    pub outside: heronry_xmpp::sasl::OutsideMethods,
    /// The certificate of TLS listeners.
    pub tls: Option<TlsSource>,
    /// What ends connections when the certificates of their clients expire or are revoked.
    pub lapses: Option<LapseSource>,
    /// Reverse proxies whose `X-Forwarded-For` is trusted.
    pub proxies: Vec<Network>,
    /// Outgoing HTTP requests.
    pub callbacks: Callbacks,
    /// Bounds.
    pub limits: Limits,
}

impl Config {
    /// One domain, one edge, no TLS listeners, default limits.
    pub fn new(domain: &str, broker: Server, secret: Secret) -> Self {
        Self {
            domains: vec![domain.to_owned()],
            added_domains: AddedDomains::default(),
            local_names: false,
            pubsub_service: "pubsub".to_owned(),
            broker: vec![broker],
            broker_ca: None,
            secret,
            outside: Default::default(),
            tls: None,
            lapses: None,
            proxies: Vec::new(),
            callbacks: Callbacks::default(),
            limits: Limits::default(),
        }
    }
}

/// `[gateway.callbacks]`: HTTP requests to URLs that users name: webhooks, O-MI callbacks, oneM2M notifications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Callbacks {
    /// Networks that callbacks may reach although they are in `deny`, such as `10.1.0.0/16`.
    #[schemars(with = "Vec<units::Network>")]
    pub allow: Vec<Network>,
    /// Networks that callbacks may not reach; by default all that are not public. Names are checked when they are resolved.
    #[schemars(with = "Vec<units::Network>")]
    pub deny: Vec<Network>,
    /// A PEM file of authorities that are trusted besides the public ones.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// How long one attempt may take.
    #[serde(with = "units::Time")]
    pub timeout: Duration,
    /// How long a callback is retried before it is dropped.
    #[serde(with = "units::Time")]
    pub retry_for: Duration,
}

impl Default for Callbacks {
    fn default() -> Self {
        Self {
            allow: Vec::new(),
            deny: targets::not_public(),
            ca: None,
            timeout: Duration::from_secs(10),
            retry_for: Duration::from_secs(3600),
        }
    }
}

/// `[limits.gateway]`: bounds of the gateways other than MQTT, for each process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Limits {
    /// TCP connections of all gateways; the next is closed at once.
    pub connections_max: usize,
    /// TCP connections from one address, unless it is in `edge.http_proxies`; the next is closed at once.
    pub connections_per_address_max: usize,
    /// Accounts with a session. The next replaces an unused session, or is told to retry.
    pub sessions_max: usize,
    /// How long an unused session stays open, and its account available.
    #[serde(with = "units::Time")]
    pub idle_timeout: Duration,
    /// How long a client may take to send a request, and the broker or a device to answer.
    #[serde(with = "units::Time")]
    pub request_timeout: Duration,
    /// Bytes of a value or a message; a larger one is refused. Follows `limits.payload_bytes_max`.
    #[serde(with = "units::Bytes")]
    pub payload_bytes_max: usize,
    /// Bytes of the body of an HTTP request (status 413), or of the response to a callback. Follows
    /// `limits.payload_bytes_max`: six times that, for JSON and XML escapes, and 64 KiB.
    #[serde(with = "units::Bytes")]
    pub body_bytes_max: usize,
    /// Bytes of all HTTP requests in progress; the next gets status 503.
    #[serde(with = "units::Bytes")]
    pub bodies_bytes_max: usize,
    /// Bytes that wait for one slow reader or callback. Further values are read from their topic later, as far as it stores them; a stream of
    /// messages or connection events ends. Follows `limits.payload_bytes_max`.
    #[serde(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// Tokens of one account; the next is refused.
    pub tokens_per_account_max: usize,
    /// Standing subscriptions, such as webhooks, of one account at each gateway; the next is refused.
    pub jobs_per_account_max: usize,
    /// The broker's `limits.stanza_bytes_max`; no key of this section.
    #[serde(skip)]
    pub stanza_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 10_000,
            connections_per_address_max: 2500,
            sessions_max: 10_000,
            idle_timeout: Duration::from_secs(120),
            request_timeout: Duration::from_secs(30),
            payload_bytes_max: heronry_xmpp::xep::payload::BYTES_MAX_DEFAULT,
            body_bytes_max: (6 << 20) + (64 << 10),
            bodies_bytes_max: 256 << 20,
            queue_bytes_max: 4 << 20,
            tokens_per_account_max: 100,
            jobs_per_account_max: 1000,
            stanza_bytes_max: heronry_client::Limits::default().stanza_bytes_max,
        }
    }
}
