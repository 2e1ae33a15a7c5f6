//! `[gateway]`: protocols other than XMPP.

pub mod list;
mod mqtt;

use std::{net::SocketAddr, path::PathBuf};

use heronry_client::Server;
use heronry_gateway::{Callbacks, Secret, SecretText};
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::mqtt::Mqtt;
use super::{
    Config,
    problem::{Problem, require, require_each},
    units,
};
use crate::Begins;

const SECRET_BYTES_MIN: usize = 16;

/// `[gateway]`: protocols other than XMPP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Gateway {
    /// The secret of gateways, the same on all edges and for `heronry gateway`: at least 16 random characters. Tokens and standing subscriptions
    /// are void when it changes. When not set: one of the cluster's own, which is not in backups. `heronry config show` leaves it out.
    #[serde(skip_serializing, deserialize_with = "heronry_gateway::units::secret")]
    #[schemars(with = "Option<String>")]
    pub secret: Option<SecretText>,
    /// Where an edge accepts `heronry gateway` processes. Needs `secret`.
    #[schemars(with = "Vec<units::Address>")]
    pub accept: Vec<SocketAddr>,
    /// Where an edge accepts the gateways of its own process. When not set: a free port of 127.0.0.1.
    #[schemars(with = "Option<units::Address>")]
    pub accept_own: Option<SocketAddr>,
    /// For `heronry gateway`: the `accept` listeners of edges as `HOST:PORT`, tried in order.
    pub broker: Vec<String>,
    /// For `heronry gateway`: a PEM file that the edges' certificate is verified with. When not set: only SCRAM's channel binding authenticates
    /// an edge.
    #[schemars(with = "Option<units::Path>")]
    pub broker_ca: Option<PathBuf>,
    /// Accounts that get the presence of every account without a subscription, and so the connect and disconnect events of all devices. Read by
    /// cores.
    #[schemars(with = "Vec<units::BareJid>")]
    pub presence_observers: Vec<String>,
    /// Whether `alice@acme.com` as a user name at a gateway is the name of an account in the first domain, and not the account `alice` of
    /// `acme.com`. MQTT has `gateway.mqtt.local_names`.
    pub local_names: bool,
    /// HTTP requests to URLs that users name: webhooks, O-MI callbacks, oneM2M notifications.
    pub callbacks: Callbacks,
    /// MQTT 3.1.1 and 5, served by edges. The largest packet is `limits.stanza_bytes_max`.
    pub mqtt: Mqtt,
    /// The HTTP API, webhooks, and the web pages of devices.
    pub http: heronry_http::Config,
    /// CoAP and LwM2M.
    pub coap: heronry_coap::Config,
    /// O-MI and O-DF.
    pub omi: heronry_omi::Config,
    /// oneM2M and ETSI M2M.
    pub onem2m: heronry_m2m::Config,
    /// AMQP 1.0.
    pub amqp: heronry_amqp::Config,
}

impl Gateway {
    /// The secret with which gateways log in, if one is configured.
    pub fn secret(&self) -> Option<Secret> {
        self.secret
            .as_ref()
            .map(|text| Secret::new(text.expose().trim().as_bytes()))
    }

    /// The edges to which a gateway in a process of its own connects.
    pub fn brokers(&self) -> Vec<Server> {
        self.broker.iter().filter_map(|server| server.parse().ok()).collect()
    }

    pub(crate) fn presence_observers(&self) -> Vec<BareJid> {
        self.presence_observers
            .iter()
            .filter_map(|account| BareJid::parse(account).ok())
            .collect()
    }

    /// An edge's listeners for gateways. Those of its own process use the first.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, Begins, SocketAddr)> {
        let own = self.accept_own.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)));
        let own = list::enabled(self)
            .next()
            .map(|_| ("gateway.accept_own", Begins::Gateway, own));
        let others = self
            .accept
            .iter()
            .map(|address| ("gateway.accept", Begins::Gateway, *address));
        own.into_iter().chain(others)
    }
}

/// Returns the key that is wrong, and why.
pub(super) fn check(config: &Config) -> Result<(), Problem> {
    let gateway = &config.gateway;
    match &gateway.secret {
        Some(text) if text.expose().trim().len() < SECRET_BYTES_MIN => {
            let problem = format!("has fewer than {SECRET_BYTES_MIN} characters");
            return Err(("gateway.secret", problem));
        }
        None if !gateway.accept.is_empty() => return Err(("gateway.accept", "needs `gateway.secret`".to_owned())),
        _ => {}
    }
    if gateway
        .mqtt
        .domain
        .as_ref()
        .is_some_and(|domain| BareJid::new(None, domain).is_err())
    {
        return Err(("gateway.mqtt.domain", "is no domain name".to_owned()));
    }
    let is_server = |server: &str| server.parse::<Server>().is_ok();
    require_each("gateway.broker", &gateway.broker, is_server, "not HOST:PORT")?;
    let is_account = |jid: BareJid| jid.local().is_some() && config.domains.iter().any(|domain| domain == jid.domain());
    let is_observer = |name: &str| BareJid::parse(name).is_ok_and(is_account);
    let (observers, verdict) = (&gateway.presence_observers, "no account of `domains`");
    require_each("gateway.presence_observers", observers, is_observer, verdict)?;
    let mechanisms = &config.auth.mechanisms;
    let has_scram = mechanisms.iter().any(|mechanism| mechanism.scram_hash().is_some());
    let problem = "has no SCRAM mechanism, which gateways log in with";
    require(
        has_scram || gateway.listeners().next().is_none(),
        "auth.mechanisms",
        problem,
    )?;
    let limits = &config.limits.gateway;
    let timeouts = [
        ("limits.gateway.idle_timeout", limits.idle_timeout),
        ("limits.gateway.request_timeout", limits.request_timeout),
        ("gateway.callbacks.timeout", gateway.callbacks.timeout),
    ];
    let zero = timeouts.into_iter().find(|(_, timeout)| timeout.is_zero());
    zero.map_or(Ok(()), |(key, _)| Err((key, "must be more than zero".to_owned())))
}
