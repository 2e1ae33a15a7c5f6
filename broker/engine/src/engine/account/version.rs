//! XEP-0092: Software Version.

use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0092.
pub const NS: &str = "jabber:iq:version";

/// Reports the software's name and version, but never the operating system (XEP-0092 §5).
#[derive(Debug)]
pub struct SoftwareVersion;

impl Feature for SoftwareVersion {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0092",
            title: "Software Version",
            version: "1.1",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("query", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if target != Target::Host {
            return Err(StanzaError::service_unavailable());
        }
        if request.kind != Kind::Iq(IqType::Get) {
            return Err(StanzaError::not_allowed());
        }
        Ok(Some(
            Element::new("query", NS)
                .with_child(Element::new("name", NS).with_text("Heronry"))
                .with_child(Element::new("version", NS).with_text(context.config.version)),
        ))
    }
}
