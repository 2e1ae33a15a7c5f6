//! XEP-0202: Entity Time, of the broker. Devices without a clock of their own ask for it.

use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0202.
pub const NS: &str = "urn:xmpp:time";

/// Reports the time. The offset from UTC is always zero, which hides the broker's location (§6).
#[derive(Debug)]
pub struct EntityTime;

impl Feature for EntityTime {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0202",
            title: "Entity Time",
            version: "2.0",
            host_features: &[NS],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("time", NS)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if target != Target::Host {
            return Err(StanzaError::service_unavailable());
        }
        if request.kind != Kind::Iq(IqType::Get) {
            return Err(StanzaError::not_allowed());
        }
        Ok(Some(
            Element::new("time", NS)
                .with_child(Element::new("tzo", NS).with_text("+00:00"))
                .with_child(Element::new("utc", NS).with_text(date_time(context.now.0))),
        ))
    }
}
