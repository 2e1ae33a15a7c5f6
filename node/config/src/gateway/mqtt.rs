//! `[gateway.mqtt]`: MQTT listeners, and the bounds of their connections.

use std::{net::SocketAddr, time::Duration};

use heronry_broker::edge::mqtt::{Anonymous, Limits, Listener};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Begins, Site, is_at, units};

/// `[gateway.mqtt]`: MQTT 3.1, 3.1.1 and 5, served by edges. The largest payload is `limits.payload_bytes_max`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Mqtt {
    /// Addresses for MQTT without TLS, usually port 1883. Passwords are taken in the clear there, whatever `tls.required` says.
    #[schemars(with = "Vec<units::Address>")]
    pub listen: Vec<SocketAddr>,
    /// Addresses for MQTT over TLS, usually port 8883. With `tls.client_ca` a client certificate replaces the password.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_tls: Vec<SocketAddr>,
    /// Addresses for MQTT over WebSocket (`ws://`, any path). Passwords are taken in the clear there. `edge.origins` and `edge.http_proxies` apply.
    #[schemars(with = "Vec<units::Address>")]
    pub listen_websocket: Vec<SocketAddr>,
    /// Addresses for MQTT over WebSocket with TLS (`wss://`, any path).
    #[schemars(with = "Vec<units::Address>")]
    pub listen_websocket_tls: Vec<SocketAddr>,
    /// The domain of user names that have none. When not set: the first of `domains`.
    pub domain: Option<String>,
    /// Whether `alice@acme.com` as a user name is the name of an account in `domain`, and not the account `alice` of
    /// `acme.com`. Commands call that account `alice@acme.com@DOMAIN`.
    pub local_names: bool,
    /// The addresses of the only MQTT listeners at which `domain` and `local_names` hold. When empty: all of them.
    #[schemars(with = "Vec<units::Address>")]
    pub names_listeners: Vec<SocketAddr>,
    /// Whether clients without a user name may connect. They share one account of `domain`, which access rules
    /// call `anonymous`; without rules they may use every open topic.
    pub anonymous: bool,
    /// The addresses of the only MQTT listeners at which `anonymous` holds. When empty: all of them.
    #[schemars(with = "Vec<units::Address>")]
    pub anonymous_listeners: Vec<SocketAddr>,
    /// Whether a user name of no account is anonymous too, whatever its password, as in a mosquitto without a password
    /// file. The name of an account always needs its credentials. Without effect while tokens or the hook log clients in.
    pub anonymous_unknown_users: bool,
    /// Whether the last NBIRTH and DBIRTH of each Sparkplug node and device are retained below
    /// `$sparkplug/certificates/` (Sparkplug 3.0 §10.1.4). Read by cores.
    pub sparkplug: bool,
    /// How much may wait for the socket of one slow client. Beyond it messages with QoS 0 are dropped.
    /// Follows `limits.payload_bytes_max`, if four payloads are more.
    #[serde(with = "units::Bytes")]
    pub backlog_bytes_max: usize,
    /// Topic aliases of a connection, in each direction; at most 32767 are offered. A client that exceeds this setting is disconnected.
    pub topic_aliases_max: u16,
    /// Whether persistent sessions are offered topic aliases even if their CONNECT has no Topic Alias Maximum. Paho for Java
    /// then loses the publishes that are in flight at a reconnect. Aliases that were not offered are accepted either way.
    pub persistent_aliases: bool,
    /// The keep-alive of MQTT 5 clients that ask for a longer one or for none, rounded up to seconds, 18 hours at most. `0s`: clients choose.
    #[serde(with = "units::Time")]
    pub keep_alive_max: Duration,
    /// How long a will waits when the broker ends a connection: an edge stops, is drained, dies or loses the cluster. A client that is back by then
    /// causes no will. Rounded up to seconds; read by cores.
    #[serde(with = "units::Time")]
    pub will_grace: Duration,
    /// Whether the will of a connection is published when another one takes its persistent session over and continues it
    /// (MQTT 5 §3.1.4). mosquitto publishes none. Read by cores.
    pub will_on_takeover: bool,
    /// How often a subscriber gets the changes of the counters below `$SYS/broker`, once a second at most. `0s`: there are no counters.
    /// Read by cores.
    #[serde(with = "units::Time")]
    pub sys_interval: Duration,
}

impl Default for Mqtt {
    fn default() -> Self {
        let limits = Limits::default();
        Self {
            listen: Vec::new(),
            listen_tls: Vec::new(),
            listen_websocket: Vec::new(),
            listen_websocket_tls: Vec::new(),
            domain: None,
            local_names: false,
            names_listeners: Vec::new(),
            anonymous: false,
            anonymous_listeners: Vec::new(),
            anonymous_unknown_users: false,
            sparkplug: false,
            backlog_bytes_max: limits.backlog_bytes_max,
            topic_aliases_max: limits.topic_aliases_max,
            persistent_aliases: limits.persistent_aliases,
            keep_alive_max: Duration::from_secs(limits.keep_alive_max.into()),
            will_grace: Duration::ZERO,
            will_on_takeover: true,
            sys_interval: Duration::from_secs(10),
        }
    }
}

impl Mqtt {
    /// Each address with its key, and how connections begin there.
    pub fn listeners(&self) -> impl Iterator<Item = (&'static str, Begins, SocketAddr)> {
        let websocket = |tls| Begins::Http { site: Site::Mqtt, tls };
        let keys = [
            ("gateway.mqtt.listen", Begins::Mqtt { tls: false }, &self.listen),
            ("gateway.mqtt.listen_tls", Begins::Mqtt { tls: true }, &self.listen_tls),
            (
                "gateway.mqtt.listen_websocket",
                websocket(false),
                &self.listen_websocket,
            ),
            (
                "gateway.mqtt.listen_websocket_tls",
                websocket(true),
                &self.listen_websocket_tls,
            ),
        ];
        keys.into_iter()
            .flat_map(|(key, begins, addresses)| addresses.iter().map(move |address| (key, begins, *address)))
    }

    /// One sentence for each listener at which passwords cross a network in the clear.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.listeners().filter_map(|(key, begins, address)| {
            let is_clear = matches!(begins, Begins::Mqtt { tls: false } | Begins::Http { tls: false, .. });
            (is_clear && !address.ip().to_canonical().is_loopback()).then(|| {
                format!(
                    "{key} takes passwords in clear text at {address}, which is no loopback address: prefer {key}_tls"
                )
            })
        })
    }

    /// Which clients are anonymous at the listener that a connection to `local` has come through.
    pub fn anonymous_at(&self, local: impl FnOnce() -> Option<SocketAddr>) -> Anonymous {
        let only = &self.anonymous_listeners;
        let is_listed = || local().is_some_and(|local| only.iter().any(|listener| is_at(*listener, local)));
        match (
            self.anonymous && (only.is_empty() || is_listed()),
            self.anonymous_unknown_users,
        ) {
            (false, _) => Anonymous::Refused,
            (true, false) => Anonymous::WithoutCredentials,
            (true, true) => Anonymous::UnknownUsers,
        }
    }

    /// How user names are read at the listener that a connection to `local` has come through.
    pub fn names_at(&self, local: impl FnOnce() -> Option<SocketAddr>) -> Listener {
        let only = &self.names_listeners;
        let holds = only.is_empty() || local().is_some_and(|local| only.iter().any(|listener| is_at(*listener, local)));
        Listener {
            has_local_names: holds && self.local_names,
            domain: self.domain.as_deref().filter(|_| holds).map(Into::into),
            ..Listener::default()
        }
    }

    /// The bounds of a connection.
    pub fn limits(&self, sizes: &crate::Limits) -> Limits {
        let keep_alive_max = self.keep_alive_max.as_millis().div_ceil(1000);
        Limits {
            packet_bytes_max: sizes.stanza_bytes_max,
            payload_bytes_max: sizes.payload_bytes_max,
            item_bytes_max: sizes.pubsub.payload_bytes_max,
            former_item_bytes_max: sizes.former.item,
            backlog_bytes_max: self.backlog_bytes_max,
            topic_aliases_max: self.topic_aliases_max,
            persistent_aliases: self.persistent_aliases,
            keep_alive_max: keep_alive_max.try_into().unwrap_or(u16::MAX),
            ..Limits::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_clear_listeners_beyond_loopback_are_warned_of() {
        let config = "listen = ['127.0.0.1:1883', '[::1]:1883', '0.0.0.0:1884']\nlisten_tls = ['0.0.0.0:8883']";
        let warnings: Vec<_> = toml::from_str::<Mqtt>(config).unwrap().warnings().collect();
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].starts_with("gateway.mqtt.listen takes passwords in clear text at 0.0.0.0:1884"));
    }
}
