//! XEP-0199: XMPP Ping.

use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0199.
pub const NS: &str = "urn:xmpp:ping";

/// Answers pings to the broker and on behalf of accounts (XEP-0199 §4.1, §4.2).
#[derive(Debug)]
pub struct Ping;

impl Feature for Ping {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0199",
            title: "XMPP Ping",
            version: "2.0.1",
            host_features: &[NS],
            account_features: &[NS],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("ping", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        match request.kind {
            // Strangers must not learn whether the account exists (RFC 6121 §8.5.1).
            _ if target == Target::Other && !context.is_seen_by_origin() => Err(StanzaError::service_unavailable()),
            Kind::Iq(IqType::Get) => Ok(None),
            _ => Err(StanzaError::bad_request()),
        }
    }
}
