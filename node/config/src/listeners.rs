//! Listeners of a node: their addresses by key, the check that no two have one port, and keys that name some of them.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{
    Config, ConfigError, Loaded, Role, Source, gateway,
    problem::{Problem, require},
};
use crate::{
    Begins, Site,
    client_identity::{Identities, Mode},
};

impl Config {
    /// The listeners that the node opens if it is an edge, without those of [`gateway::list`].
    pub fn edge_listeners(&self) -> impl Iterator<Item = (&'static str, Begins, SocketAddr)> {
        let http = |site, tls| Begins::Http { site, tls };
        let listeners = [
            ("edge.c2s", Begins::Clear, &self.edge.c2s),
            ("edge.c2s_tls", Begins::Tls, &self.edge.c2s_tls),
            ("edge.http", http(Site::Xmpp, false), &self.edge.http),
            ("edge.https", http(Site::Xmpp, true), &self.edge.https),
            (
                "upload.listen",
                http(Site::Upload, self.upload.has_tls()),
                &self.upload.listen,
            ),
        ];
        let addresses = listeners
            .into_iter()
            .flat_map(|(key, begins, addresses)| addresses.iter().map(move |address| (key, begins, *address)));
        addresses
            .chain(self.gateway.listeners())
            .chain(self.federation.listeners())
            .chain(self.component.listeners())
            .chain(self.gateway.mqtt.listeners())
    }

    /// Whether an edge takes clients in any protocol, also through gateways.
    pub fn has_client_listeners(&self) -> bool {
        let is_for_others = |begins| {
            matches!(
                begins,
                Begins::Server { .. } | Begins::Component { .. } | Begins::Http { site: Site::Upload, .. }
            )
        };
        self.edge_listeners().any(|(_, begins, _)| !is_for_others(begins))
            || gateway::list::enabled(&self.gateway).next().is_some()
    }

    /// Whether some peer checks the certificate against a domain (RFC 6120 §13.7.2), and not the host that it dials.
    pub fn needs_certificates_for_domains(&self) -> bool {
        self.edge_listeners()
            .any(|(_, begins, _)| matches!(begins, Begins::Clear | Begins::Tls | Begins::Server { .. }))
    }

    /// All TCP listeners of the node, each with its key.
    pub fn listeners(&self) -> Vec<(&'static str, SocketAddr)> {
        let mut all = vec![("admin.listen", self.admin.listen)];
        if self.roles.contains(&Role::Edge) {
            all.extend(self.edge_listeners().map(|(key, _, address)| (key, address)));
            all.extend(gateway::list::listeners(&self.gateway));
        }
        all.extend(self.peer.listen.map(|address| ("peer.listen", address)));
        all
    }
}

/// Refuses two listeners on one port. The error is about a key that was set, and names the other.
pub(super) fn check(loaded: &Loaded) -> Result<(), ConfigError> {
    let mut listeners = loaded.config.listeners();
    listeners.sort_by_key(|(key, _)| loaded.source(key) != Source::Default);
    for (index, &(key, address)) in listeners.iter().enumerate() {
        if let Some(&(other, taken)) = listeners[..index].iter().find(|(_, taken)| overlap(*taken, address)) {
            return Err(ConfigError::SharedPort {
                key,
                origin: loaded.source(key),
                other,
                addresses: Box::new([address, taken]),
            });
        }
    }
    Ok(())
}

/// Refuses settings for listeners that there are not, and those of client certificates that nobody vouches for.
pub(super) fn check_settings(config: &Config) -> Result<(), Problem> {
    let (tls, mqtt) = (&config.tls, &config.gateway.mqtt);
    let identities = Identities::new(tls)?;
    let problem = "is about certificates that nobody vouches for: set `tls.client_ca` too";
    for (key, is_set) in [
        ("tls.client_identity", tls.client_identity.trim() != "address"),
        (
            "tls.client_listeners",
            identities.listeners().iter().any(|(_, mode)| *mode != Mode::Never),
        ),
    ] {
        require(!is_set || tls.client_ca.is_some(), key, problem)?;
    }
    let has_tls = |begins| {
        matches!(
            begins,
            Begins::Clear | Begins::Tls | Begins::Mqtt { tls: true } | Begins::Http { tls: true, .. }
        )
    };
    let own = config.edge_listeners().filter(|(_, begins, _)| has_tls(*begins));
    let gateways = gateway::list::listeners(&config.gateway).filter(|(key, _)| key.ends_with("_tls"));
    let with_tls: Vec<_> = own.map(|(.., at)| at).chain(gateways.map(|(_, at)| at)).collect();
    for (index, (address, _)) in identities.listeners().iter().enumerate() {
        let is_repeated = identities.listeners()[..index]
            .iter()
            .any(|(other, _)| other == address);
        require(
            !is_repeated,
            "tls.client_listeners",
            &format!("names `{address}` twice"),
        )?;
        let problem = format!("names `{address}`, which is no listener for clients with TLS");
        require(with_tls.contains(address), "tls.client_listeners", &problem)?;
    }
    let anonymous = mqtt
        .anonymous_listeners
        .iter()
        .map(|address| ("gateway.mqtt.anonymous_listeners", address));
    let names = mqtt
        .names_listeners
        .iter()
        .map(|address| ("gateway.mqtt.names_listeners", address));
    for (key, address) in anonymous.chain(names) {
        let problem = format!("names `{address}`, which is no listener of `[gateway.mqtt]`");
        let is_known = mqtt.listeners().any(|(.., at)| at == *address);
        require(is_known, key, &problem)?;
    }
    Ok(())
}

/// Whether a connection to `local` has come through the listener that is configured with this address.
pub(crate) fn is_at(listener: SocketAddr, local: SocketAddr) -> bool {
    let is_any = listener.ip().is_unspecified() && listener.is_ipv4() == local.is_ipv4();
    (is_any || listener.ip() == local.ip()) && [0, local.port()].contains(&listener.port())
}

/// Where a client on this machine reaches a listener: one at all addresses is reached at loopback.
pub fn reachable(mut listener: SocketAddr) -> SocketAddr {
    match listener {
        SocketAddr::V4(v4) if v4.ip().is_unspecified() => listener.set_ip(Ipv4Addr::LOCALHOST.into()),
        SocketAddr::V6(v6) if v6.ip().is_unspecified() => listener.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    listener
}

/// Whether no machine can listen at both. Whether `[::]` includes IPv4 is a setting of the machine.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let covers = a.is_ipv4() == b.is_ipv4() && (a.ip().is_unspecified() || b.ip().is_unspecified());
    a.port() == b.port() && a.port() != 0 && (a == b || covers)
}
