//! XEP-0215: External Service Discovery: STUN and TURN servers, with credentials that expire.
//!
//! Credentials are those of draft-uberti-behave-turn-rest §2.2: the TURN server verifies them with a shared secret, and
//! nothing is stored.

use std::fmt;
use std::net::Ipv6Addr;
use std::num::NonZeroU16;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha1::Sha1;

use crate::engine::Config;
use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::hex;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0215.
pub const NS: &str = "urn:xmpp:extdisco:2";

/// The servers that are advertised to clients.
#[derive(Clone, Default)]
pub struct Settings {
    /// In the order in which they are listed.
    pub servers: Vec<Server>,
    /// The secret that is shared with the TURN servers.
    pub turn_secret: String,
    /// How long credentials are valid.
    pub credential_lifetime: Duration,
}

/// A STUN or TURN server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    type_: String,
    host: String,
    port: NonZeroU16,
    transport: String,
}

/// Answers requests for services and credentials.
#[derive(Debug)]
pub struct ExternalServices;

impl Feature for ExternalServices {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0215",
            title: "External Service Discovery",
            version: "1.0.0",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn is_on(&self, config: &Config) -> bool {
        !config.external_services.servers.is_empty()
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("services", NS), Payload::new("credentials", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if target == Target::Other {
            return Err(StanzaError::service_unavailable());
        }
        if is_anonymous(context.account) {
            return Err(StanzaError::forbidden());
        }
        if request.kind != Kind::Iq(IqType::Get) {
            return Err(StanzaError::bad_request());
        }
        let query = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let answer = match query.name() {
            "services" => services(context, query.attr("type")),
            _ => credentials(context, &query)?,
        };
        context.count_service("external-services");
        Ok(Some(answer))
    }
}

/// §3.1, §3.2.
fn services(context: &Context<'_>, type_: Option<&str>) -> Element {
    let servers = context.config.external_services.servers.iter();
    let servers = servers.filter(|server| type_.is_none_or(|type_| server.type_ == type_));
    let mut answer = Element::new("services", NS).with_children(servers.map(|server| server.to_element(context)));
    if let Some(type_) = type_ {
        answer.set_attr("type", type_);
    }
    answer
}

/// §3.3.
fn credentials(context: &Context<'_>, query: &Element) -> Result<Element, StanzaError> {
    let wanted = query.child("service", NS).ok_or_else(StanzaError::bad_request)?;
    let attribute = |name| wanted.attr(name).ok_or_else(StanzaError::bad_request);
    let (host, type_) = (attribute("host")?, attribute("type")?);
    let servers = context.config.external_services.servers.iter();
    let found: Vec<Element> = servers
        .filter(|server| server.type_ == type_ && server.host.eq_ignore_ascii_case(host))
        .filter(|server| wanted.attr("port").is_none_or(|port| port.parse() == Ok(server.port)))
        .map(|server| server.to_element(context))
        .collect();
    if found.is_empty() {
        return Err(StanzaError::item_not_found());
    }
    Ok(Element::new("credentials", NS).with_children(found))
}

impl Server {
    /// Reads a URI of RFC 7064 or RFC 7065, such as `turn:relay.example.org:3478?transport=udp`.
    pub fn parse(uri: &str) -> Option<Self> {
        let (type_, rest) = uri.split_once(':')?;
        let (port, transport) = match type_ {
            "stun" | "turn" => ("3478", "udp"),
            "stuns" | "turns" => ("5349", "tcp"),
            _ => return None,
        };
        let (authority, transport) = rest.split_once("?transport=").unwrap_or((rest, transport));
        let (host, port) = authority
            .rsplit_once(':')
            .filter(|_| !authority.ends_with(']'))
            .unwrap_or((authority, port));
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
        let host = match host.strip_prefix('[') {
            Some(address) => address.strip_suffix(']')?.parse::<Ipv6Addr>().ok()?.to_string(),
            None if host.bytes().all(is_plain) => host.to_owned(),
            None => return None,
        };
        let port = port.parse().ok()?;
        (!host.is_empty() && matches!(transport, "udp" | "tcp")).then(|| Self {
            type_: type_.to_owned(),
            host,
            port,
            transport: transport.to_owned(),
        })
    }

    /// Whether the server is a relay, and therefore needs credentials.
    pub fn is_turn(&self) -> bool {
        self.type_.starts_with("turn")
    }

    fn to_element(&self, context: &Context<'_>) -> Element {
        let service = Element::new("service", NS)
            .with_attr("type", &self.type_)
            .with_attr("host", &self.host)
            .with_attr("port", self.port.to_string())
            .with_attr("transport", &self.transport);
        if !self.is_turn() {
            return service;
        }
        let settings = &context.config.external_services;
        let expires = (context.now.0 / 1_000_000).saturating_add(settings.credential_lifetime.as_secs());
        // TURN sends usernames in the clear: a pseudonym allows quotas by user and does not show the address.
        let pseudonym = hex::encode(&settings.mac(context.account.as_str())[..8]);
        let username = format!("{expires}:{pseudonym}");
        service
            .with_attr("restricted", "true")
            .with_attr("expires", date_time(expires.saturating_mul(1_000_000)))
            .with_attr("password", STANDARD.encode(settings.mac(&username)))
            .with_attr("username", username)
    }
}

impl Settings {
    fn mac(&self, text: &str) -> [u8; 20] {
        let mac = Hmac::<Sha1>::new_from_slice(self.turn_secret.as_bytes()).expect("HMAC takes keys of every length");
        mac.chain_update(text).finalize().into_bytes().into()
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings")
            .field("servers", &self.servers)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::Server;

    #[test]
    fn a_uri_has_the_defaults_of_its_scheme() {
        for (uri, expected) in [
            ("stun:example.org", ("example.org", 3478, "udp")),
            ("turns:[2001:db8::1]", ("2001:db8::1", 5349, "tcp")),
            ("turn:[2001:db8::1]:80?transport=tcp", ("2001:db8::1", 80, "tcp")),
        ] {
            let server = Server::parse(uri).unwrap();
            assert_eq!((&*server.host, server.port.get(), &*server.transport), expected);
        }
        for uri in [
            "example.org",
            "turn:",
            "turn://a",
            "turn:a:0",
            "turn:a:65536",
            "turn:a?transport=x",
            "turn:::1",
        ] {
            assert_eq!(Server::parse(uri), None, "{uri}");
        }
    }
}
