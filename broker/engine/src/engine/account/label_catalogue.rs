//! XEP-0258: Security Labels in XMPP: the catalogue of the labels that a client may use (§4).

use crate::feature::{Context, Feature, Payload, Target};
use crate::policy::{Label, Level, Subject};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::security_labels::NS_CATALOG;
use heronry_xmpp::xml::Element;

/// Answers requests for the catalogue. Disco has its features only at domains that have one.
#[derive(Debug)]
pub struct LabelCatalogue;

impl Feature for LabelCatalogue {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0258",
            title: "Security Labels in XMPP",
            version: "1.1.1",
            host_features: &[],
            account_features: &[],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        const { &[Payload::new("catalog", NS_CATALOG)] }
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        let catalogue = context.config.catalogue_at(context.account.domain());
        let catalogue = catalogue.filter(|_| target != Target::Other);
        let catalogue = catalogue.ok_or_else(StanzaError::service_unavailable)?.clone();
        let query = request.payload_element().ok();
        let query = query.filter(|_| request.kind == Kind::Iq(IqType::Get));
        let query = query.ok_or_else(StanzaError::bad_request)?;
        let to = query.attr("to").map(Jid::parse).transpose();
        let to = to.map_err(|_| StanzaError::jid_malformed())?;
        let level = catalogue.clearance(&Subject::at(context.origin.as_str(), context.identity.as_deref()));
        let mut highest = Label { catalogue, level };
        // The clearance of an account at `to` is not for the requester to know.
        if to.is_some_and(|to| highest.check_destination(&to, context.config).is_err()) {
            highest.level = Level::LOWEST;
        }
        Ok(Some(highest.catalogue.offer(&query, &highest.level, &Level::LOWEST)))
    }
}
