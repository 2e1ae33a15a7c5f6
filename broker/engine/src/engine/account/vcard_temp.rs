//! XEP-0054: vcard-temp. An account's vCard, which any entity may read (§5).

use crate::engine::account::avatars;
use crate::feature::{Context, Feature, Payload, Target};
use crate::rows::unreadable;
use crate::tables::{Table, account_key};
use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xml::{Element, Limits};

/// The namespace of XEP-0054.
pub const NS: &str = "vcard-temp";

/// Keeps and shows the vCards of accounts. Only the photo is looked at ([`avatars`]).
#[derive(Debug)]
pub struct VcardTemp;

impl Feature for VcardTemp {
    fn spec(&self) -> &'static Spec {
        &Spec {
            document: "XEP-0054",
            title: "vcard-temp",
            version: "1.3.0",
            host_features: &[NS],
            account_features: &[NS],
        }
    }

    fn payloads(&self) -> &'static [Payload] {
        &[Payload {
            name: "vCard",
            namespace: NS,
        }]
    }

    fn iq(&self, context: &mut Context<'_>, target: Target, request: &Stanza) -> Result<Option<Element>, StanzaError> {
        if context.feature_level < crate::levels::VCARDS {
            return Err(StanzaError::service_unavailable());
        }
        if request.kind == Kind::Iq(IqType::Set) {
            // §3.2: any other sender gets `forbidden`.
            target.own_only()?;
            return set(context, request).map(|()| None);
        }
        match (target, avatars::with_photo(context, stored(context)?)?) {
            (Target::Own | Target::Other, Some(vcard)) => Ok(Some(vcard)),
            (Target::Own, None) => Err(StanzaError::item_not_found()),
            // §3.3: the same error as for an account that does not exist.
            (Target::Other | Target::Host, _) => Err(StanzaError::service_unavailable()),
        }
    }
}

/// §3.2: the whole vCard is replaced; an empty one is none.
pub(crate) fn set(context: &mut Context<'_>, request: &Stanza) -> Result<(), StanzaError> {
    let vcard = request.payload_element().map_err(|_| StanzaError::bad_request())?;
    let key = account_key(Table::Vcard, context.account.as_str(), &[]);
    avatars::publish_photo(context, &vcard);
    if vcard.children().next().is_none() {
        context.delete(key);
        return Ok(());
    }
    let xml = vcard.to_bytes();
    let max = context.config.limits.vcard_bytes_max;
    if xml.len() > max {
        return Err(StanzaError::not_acceptable().with_text(format!("a vCard has at most {max} bytes")));
    }
    context.put(key, xml);
    Ok(())
}

pub(crate) fn stored(context: &Context<'_>) -> Result<Option<Element>, StanzaError> {
    let Some(xml) = context.row(&account_key(Table::Vcard, context.account.as_str(), &[]))? else {
        return Ok(None);
    };
    let vcard = Element::parse(&xml, &Limits::trusted());
    vcard.map(Some).map_err(unreadable)
}
