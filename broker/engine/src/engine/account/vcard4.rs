//! XEP-0292: vCard4 Over XMPP. Accounts publish their vCard with PEP (§4); the domain answers a request for its own
//! (§6), and so do accounts, for clients of earlier versions.

use crate::feature::{Context, Feature, Payload, Target};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// The namespace of RFC 6351.
pub const NS: &str = "urn:ietf:params:xml:ns:vcard-4.0";

/// The node of an account's own vCard (§4.1).
pub(crate) const NODE: &str = "urn:xmpp:vcard4";

/// The node of the vCards of its contacts, which is private by default (§5.2).
pub const CONTACTS_NODE: &str = "urn:xmpp:contacts";

/// Answers requests for a vCard4.
#[derive(Debug)]
pub struct Vcard4;

impl Feature for Vcard4 {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0292",
            title: "vCard4 Over XMPP",
            version: "0.12.0",
            host_features: &[NS],
            account_features: &[NS],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        &[Payload {
            name: "vcard",
            namespace: NS,
        }]
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if request.kind != Kind::Iq(IqType::Get) {
            return Err(StanzaError::feature_not_implemented().with_text(format!("publish to the node {NODE}")));
        }
        match (target, &request.to) {
            (Target::Host, Some(to)) => Ok(Some(of_domain(context, to.domain()))),
            _ => (context.services.node_payload)(context, NODE, None)
                .map(Some)
                .ok_or_else(StanzaError::item_not_found),
        }
    }
}

pub(crate) fn of_domain(context: &Context<'_>, domain: &str) -> Element {
    let property = |name: &'static str, type_: &'static str, value: &str| {
        Element::new(name, NS).with_child(Element::new(type_, NS).with_text(value))
    };
    let admins = context.config.contact_addresses.admin.iter();
    let emails = admins.filter_map(|uri| Some(property("email", "text", uri.strip_prefix("mailto:")?)));
    Element::new("vcard", NS)
        .with_child(property("fn", "text", domain))
        .with_child(property("kind", "text", "application"))
        .with_child(property("impp", "uri", &format!("xmpp:{domain}")))
        .with_children(emails)
}
