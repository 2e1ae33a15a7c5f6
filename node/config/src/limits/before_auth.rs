//! `[limits.before_auth]`: strangers.

use std::time::Duration;

use heronry_broker::edge::Patience;
use heronry_xmpp::xml;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;

/// `[limits.before_auth]`: what a stranger may send before it has authenticated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BeforeAuth {
    /// Largest top-level element of a stream before authentication (RFC 6120 §13.12 asks for at least 10 000 bytes). With
    /// `[auth.jwt]` the room for a token comes on top.
    #[serde(with = "units::Bytes")]
    pub stanza_bytes_max: usize,
    /// Deepest nesting of elements before authentication.
    pub depth_max: u16,
    /// Most attributes of one element before authentication, namespace declarations included.
    pub attributes_max: u16,
    /// Longest name of an element or attribute before authentication, in bytes.
    pub name_bytes_max: u16,
    /// Longest name of a namespace before authentication, in bytes.
    pub namespace_bytes_max: u16,
    /// Most namespace declarations in one element before authentication.
    pub namespaces_max: u16,
    /// Most child elements of one element before authentication.
    pub children_max: u32,
    /// Failed authentications before the stream is closed, 2 to 5 (RFC 6120 §6.4.5).
    pub sasl_retries_max: u8,
    /// Refused resources before the stream is closed, 5 to 10 (RFC 6120 §7.7.3).
    pub bind_retries_max: u8,
    /// Most top-level elements of one negotiation, from the first header to a bound resource.
    pub elements_max: u16,
    /// Most bytes of one negotiation, TLS not counted. More ends the stream with `policy-violation`. The default holds
    /// an MQTT CONNECT with the largest will.
    #[serde(with = "units::Bytes")]
    pub bytes_max: usize,
    /// How long a connection may take until it has a session, all in all. Then it gets `connection-timeout`. This time and those
    /// that follow are up to an eighth longer, for each connection differently: those that came together are not all ended together.
    #[serde(with = "units::Time")]
    pub negotiation_timeout: Duration,
    /// How long a client may take to send a stream header, also after TLS and after authentication.
    #[serde(with = "units::Time")]
    pub header_timeout: Duration,
    /// How long a TLS handshake may take. Then the connection is closed without a word.
    #[serde(with = "units::Time")]
    pub tls_timeout: Duration,
    /// How long a client may take from the features to the beginning of TLS or of an authentication.
    #[serde(with = "units::Time")]
    pub auth_timeout: Duration,
    /// How long a client may take for each answer in an authentication: a small one derives its keys in that time.
    #[serde(with = "units::Time")]
    pub auth_step_timeout: Duration,
    /// How long a client may take from its authentication to a request for a session.
    #[serde(with = "units::Time")]
    pub bind_timeout: Duration,
    /// How long connections may have to wait for their turn while the edge has more to do than it can, as when all devices come back at
    /// once. Beyond it those that connect are told when to come again, until it has caught up. `0s`: it takes them whatever happens.
    #[serde(with = "units::Time")]
    #[serde(rename = "scheduling_delay_max", alias = "behind_max")]
    pub behind_max: Duration,
    /// Most connections that have no session yet, or one of an anonymous account; the next is closed at once.
    pub connections_max: u32,
    /// Of those, most of one address; the next is closed at once. A /56 of IPv6 is one address.
    pub connections_per_address_max: u32,
}

impl BeforeAuth {
    /// How long each part of a negotiation may take.
    pub(super) fn patience(&self) -> Patience {
        Patience {
            header: self.header_timeout,
            handshake: self.tls_timeout,
            features: self.auth_timeout,
            step: self.auth_step_timeout,
            binding: self.bind_timeout,
        }
    }

    /// The bounds on XML of strangers.
    pub const fn xml(&self) -> xml::Limits {
        xml::Limits {
            stanza_bytes_max: self.stanza_bytes_max,
            depth_max: self.depth_max,
            attributes_max: self.attributes_max,
            name_bytes_max: self.name_bytes_max,
            namespace_bytes_max: self.namespace_bytes_max,
            namespaces_max: self.namespaces_max,
            children_max: self.children_max,
            white_space: true,
        }
    }
}

impl Default for BeforeAuth {
    fn default() -> Self {
        let xml = xml::Limits::before_auth();
        let patience = Patience::default();
        Self {
            stanza_bytes_max: xml.stanza_bytes_max,
            depth_max: xml.depth_max,
            attributes_max: xml.attributes_max,
            name_bytes_max: xml.name_bytes_max,
            namespace_bytes_max: xml.namespace_bytes_max,
            namespaces_max: xml.namespaces_max,
            children_max: xml.children_max,
            sasl_retries_max: 3,
            bind_retries_max: 5,
            elements_max: 50,
            bytes_max: 68 << 10,
            negotiation_timeout: Duration::from_secs(30),
            header_timeout: patience.header,
            tls_timeout: patience.handshake,
            auth_timeout: patience.features,
            auth_step_timeout: patience.step,
            bind_timeout: patience.binding,
            behind_max: Duration::from_secs(5),
            connections_max: 16_384,
            connections_per_address_max: 4096,
        }
    }
}
