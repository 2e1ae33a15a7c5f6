//! Session establishment (RFC 3921 §3), which RFC 6121 made a no-op. It is advertised as optional for older libraries.
//! A second bind request is also answered here: a stream has one resource (RFC 6120 §7.1).

use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::stream;
use heronry_xmpp::xml::Element;

/// The namespace of RFC 3921 §3.
pub const NS: &str = "urn:ietf:params:xml:ns:xmpp-session";

/// Acknowledges a session request, and refuses a second bind request.
#[derive(Debug)]
pub struct SessionEstablishment;

impl Feature for SessionEstablishment {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "RFC 3921",
            title: "Session establishment (optional)",
            version: "",
            host_features: &[],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("session", NS), Payload::new("bind", stream::BIND)] }
    }

    fn iq(&self, _: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        match (target, request.kind) {
            // RFC 6120 §7.6.2.2
            (Target::Host | Target::Own, _) if request.is_payload("bind", stream::BIND) => {
                Err(StanzaError::not_allowed())
            }
            (Target::Host | Target::Own, Kind::Iq(IqType::Set)) => Ok(None),
            _ => Err(StanzaError::service_unavailable()),
        }
    }
}
