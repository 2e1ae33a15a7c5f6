//! `[federation]`: other servers.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use heronry_broker::federation::{DomainPattern, Policy};
use heronry_cluster::bans::Network;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    Config, Role,
    problem::{Problem, require_each},
    units,
};
use crate::Begins;

/// In `blocked_networks`: all that callbacks may not reach by default.
const NOT_PUBLIC: &str = "not-public";

/// `[federation]`: stanzas to and from other servers. A domain in a list stands for its subdomains too; `*.example.org` is the subdomains alone, `*` every
/// domain. Changes of the four lists of domains in the configuration file take effect without a restart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Federation {
    /// Whether the broker federates. The same on all nodes of a cluster.
    pub enabled: bool,
    /// Where other servers connect, upgrading with STARTTLS. An address or a list.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Where other servers connect with TLS from the first byte (XEP-0368), usually at port 5270. An address or a list.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// Domains to federate with. An empty list allows none.
    pub allow: Vec<String>,
    /// Domains that are refused although `allow` has them.
    pub deny: Vec<String>,
    /// Domains for which dialback is not enough: they need a certificate that an authority, POSH or DANE vouches for.
    pub require_certificate: Vec<String>,
    /// Domains that need a certificate that matches a signed TLSA record (RFC 7673).
    pub require_dane: Vec<String>,
    /// File with the authorities (PEM) that vouch for other servers, in place of those that browsers trust.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// Whether streams without TLS are refused. When not set: as `tls.required`.
    pub tls_required: Option<bool>,
    /// Whether the system's name servers are believed when they mark an answer as validated, which DANE needs. When not set: if they are on loopback.
    pub dnssec: Option<bool>,
    /// Whether one connection may carry both directions (XEP-0288).
    pub bidirectional: bool,
    /// Networks that are never connected to, whatever DNS says. With `allow = ["*"]` on the Internet, add `not-public`:
    /// loopback, private and reserved networks, as for callbacks.
    pub blocked_networks: Vec<String>,
}

impl Default for Federation {
    fn default() -> Self {
        Self {
            enabled: false,
            listen: vec![(Ipv4Addr::UNSPECIFIED, 5269).into()],
            listen_tls: Vec::new(),
            allow: vec!["*".to_owned()],
            deny: Vec::new(),
            require_certificate: Vec::new(),
            require_dane: Vec::new(),
            ca: None,
            tls_required: None,
            dnssec: None,
            bidirectional: true,
            blocked_networks: ["0.0.0.0/8", "169.254.0.0/16", "::/128", "fe80::/10"]
                .map(Into::into)
                .into(),
        }
    }
}

impl Federation {
    /// The rules for remote domains; when federation is off they allow none.
    pub fn policy(&self) -> Policy {
        Policy {
            allow: if self.enabled { parsed(&self.allow) } else { Vec::new() },
            deny: parsed(&self.deny),
            require_certificate: parsed(&self.require_certificate),
            require_dane: parsed(&self.require_dane),
        }
    }

    /// The listeners to open, each with its key.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, Begins, SocketAddr)> {
        let listener = |key, tls| move |address: &SocketAddr| (key, Begins::Server { tls }, *address);
        let clear = self.listen.iter().map(listener("federation.listen", false));
        let direct = self.listen_tls.iter().map(listener("federation.listen_tls", true));
        clear.chain(direct).filter(|_| self.enabled)
    }

    /// The networks that are never dialled.
    pub fn blocked_networks(&self) -> Vec<Network> {
        let entries = self.blocked_networks.iter();
        let networks = entries.flat_map(|entry| match entry.as_str() {
            NOT_PUBLIC => heronry_gateway::NOT_PUBLIC.split(' '),
            network => network.split(' '),
        });
        networks.filter_map(|network| network.parse().ok()).collect()
    }
}

/// The entries of a list that [`check`] has passed.
fn parsed<T: std::str::FromStr>(list: &[String]) -> Vec<T> {
    list.iter().filter_map(|entry| entry.parse().ok()).collect()
}

/// Refuses values that make no sense, with the key and the problem.
pub(super) fn check(config: &Config) -> Result<(), Problem> {
    let federation = &config.federation;
    for (key, list) in [
        ("federation.allow", &federation.allow),
        ("federation.deny", &federation.deny),
        ("federation.require_certificate", &federation.require_certificate),
        ("federation.require_dane", &federation.require_dane),
    ] {
        let is_pattern = |entry: &str| entry.parse::<DomainPattern>().is_ok();
        require_each(key, list, is_pattern, "not a domain, `*.domain` or `*`")?;
    }
    let is_network = |entry: &str| entry == NOT_PUBLIC || entry.parse::<Network>().is_ok();
    let blocked = &federation.blocked_networks;
    require_each("federation.blocked_networks", blocked, is_network, "not a network")?;
    // Scripts know this pair of listeners as an error of the configuration, and all others as a port that is taken.
    let overlap = |a: SocketAddr, b: SocketAddr| {
        a.port() == b.port()
            && a.port() != 0
            && (a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified())
    };
    if federation.enabled
        && config.roles.contains(&Role::Edge)
        && let Some(peer) = config.peer.listen
        && federation.listen.iter().any(|address| overlap(*address, peer))
    {
        let problem = format!("is {peer}, where `federation.listen` is too: give one of them another port");
        return Err(("peer.listen", problem));
    }
    config.limits.federation.check()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn not_public_stands_for_every_network_of_the_callbacks() {
        let federation = Federation {
            blocked_networks: vec![NOT_PUBLIC.to_owned(), "192.0.2.0/24".to_owned()],
            ..Federation::default()
        };
        let blocked = federation.blocked_networks();
        assert_eq!(blocked.len(), heronry_gateway::Callbacks::default().deny.len() + 1);
        assert!(blocked.contains(&"10.0.0.0/8".parse().unwrap()));
    }
}
