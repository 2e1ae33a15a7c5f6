//! Listeners of a node: their addresses by key, and the check that no two have one port.

use std::net::SocketAddr;

use super::{Config, ConfigError, Loaded, Role, Source};
use crate::edge::{Begins, http::Site};

impl Config {
    /// The listeners that the node opens if it is an edge, without those of [`crate::gateways`].
    pub(crate) fn edge_listeners(&self) -> impl Iterator<Item = (&'static str, Begins, SocketAddr)> {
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

    /// All TCP listeners of the node.
    fn listeners(&self) -> Vec<(&'static str, SocketAddr)> {
        let mut all = vec![("admin.listen", self.admin.listen)];
        if self.roles.contains(&Role::Edge) {
            all.extend(self.edge_listeners().map(|(key, _, address)| (key, address)));
            all.extend(crate::gateways::listeners(&self.gateway));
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

/// Whether no machine can listen at both. Whether `[::]` includes IPv4 is a setting of the machine.
fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let covers = a.is_ipv4() == b.is_ipv4() && (a.ip().is_unspecified() || b.ip().is_unspecified());
    a.port() == b.port() && a.port() != 0 && (a == b || covers)
}
