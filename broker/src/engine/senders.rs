//! Senders of 1:1 messages: the access rules that name `message`, and security labels.
//!
//! A message is judged in its recipient's shard, which knows the recipient's roles. Every way there is a [`Forward`],
//! which carries the identity of the sender. What the broker and its services send takes other ways.

use super::readers::identity_at;
use super::rules::{permits_message, verdict};
use super::{Engine, Io, labels};
use crate::link::Forward;
use crate::policy::{Attempt, Holder, Label, Subject};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::xep::hints;
use heronry_xmpp::xml::Element;

/// The namespace of XEP-0184.
const NS_RECEIPTS: &str = "urn:xmpp:receipts";

/// The error for a message to an account or a foreign address, if the rules of either domain refuse it, or
/// if it is above its recipient's clearance.
pub(super) fn refusal(engine: &Engine, forward: &Forward, to: &Jid, io: &mut Io<'_>) -> Option<StanzaError> {
    let stanza = &forward.stanza;
    if engine.config.policies.have_labels()
        && let refusal @ Some(_) = label_refusal(engine, stanza, to, io)
    {
        return refusal;
    }
    if !engine.config.policies.have_rules() || !stanza.kind.is_message() {
        return None;
    }
    let from = stanza.from.as_ref()?;
    let is_governed = [from, to]
        .iter()
        .any(|jid| engine.config.policies.govern_messages(jid.domain()));
    if !is_governed || from.bare_str() == to.bare_str() || is_response(stanza) {
        return None;
    }
    let Some(recipient) = identity_at(engine, to, io) else {
        return Some(StanzaError::internal_server_error());
    };
    let sender = Subject::at(from.as_str(), forward.identity.as_deref());
    let is_permitted = permits_message(engine, &sender, &Subject::at(to.as_str(), recipient.as_deref()), io);
    (!is_permitted)
        .then(|| StanzaError::forbidden().with_text("the access rules do not allow messages to this address"))
}

/// The error for a message, or for a request to a device, that its recipient is not cleared for.
#[cold]
fn label_refusal(engine: &Engine, stanza: &Stanza, to: &Jid, io: &mut Io<'_>) -> Option<StanzaError> {
    let is_delivered = stanza.kind.is_message() || (stanza.kind.is_request() && !to.is_bare());
    let from = stanza.from.as_ref().filter(|_| is_delivered)?;
    let label = Label::of(stanza, None, &engine.config)?;
    let Some(identity) = identity_at(engine, to, io) else {
        return Some(StanzaError::internal_server_error());
    };
    let recipient = Subject::at(to.as_str(), identity.as_deref());
    let denial = label.check(Holder::Recipient, &recipient).err()?;
    labels::refuse(engine, from.as_str(), to.bare_str(), &denial, io);
    Some(denial.error())
}

/// An error message with nothing but its condition, if the rules would refuse its sender a message to this address.
/// Nothing is counted, since it is still delivered.
pub(super) fn bare_error(engine: &Engine, forward: &Forward, to: &Jid, io: &Io<'_>) -> Option<Stanza> {
    let (stanza, config) = (&forward.stanza, &engine.config);
    if !config.policies.have_rules() || !stanza.kind.is_message() || !stanza.kind.is_error() {
        return None;
    }
    let sender = Subject::at(stanza.from.as_ref()?.as_str(), forward.identity.as_deref());
    let is_permitted = identity_at(engine, to, io).is_some_and(|recipient| {
        let attempt = Attempt::Message(Subject::at(to.as_str(), recipient.as_deref()));
        verdict(engine, &sender, attempt, io).permits()
    });
    if is_permitted {
        return None;
    }
    let error = stanza.stanza_error()?;
    let error = StanzaError::from(error.condition).with_type(error.type_);
    Some(stanza.head().with_payload(&error.to_element()))
}

/// Whether a message only says what has become of another: an error (RFC 6120 §8.3) or a receipt (XEP-0184 §5). So a
/// rule for one direction is enough for reliable delivery.
fn is_response(message: &Stanza) -> bool {
    let is_receipt = |child: &Element| child.is("received", NS_RECEIPTS) && child.nodes().is_empty();
    let is_hint = |child: &Element| child.ns() == hints::NS && child.nodes().is_empty();
    let is_only_receipt = |root: Element| {
        root.children().any(is_receipt) && root.children().all(|child| is_receipt(child) || is_hint(child))
    };
    message.kind.is_error() || (message.mentions("received") && message.root_element().is_ok_and(is_only_receipt))
}
