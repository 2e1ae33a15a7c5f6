//! Advanced Message Processing (XEP-0079). A message may carry rules for the cases that it would be late, be stored, or
//! reach another resource than the addressed one.
//!
//! Both servers of a message are this one, and there is none between them: `per-hop` makes no difference. The sender's
//! account refuses invalid rules ([`accepted`]). The recipient's account applies the others when it knows what would
//! become of the message ([`Rules::met`]), again when no resource took it, and when it comes out of the store. Rules do
//! not reveal the recipient's presence to a sender that may not see it (§9).

pub(crate) mod applying;
mod replies;
mod rules;

use std::sync::Arc;

use heronry_xmpp::spec::Spec;
use heronry_xmpp::stanza::{Kind, MessageType, Stanza};
use heronry_xmpp::xml::Element;
pub(crate) use replies::{refusal_to_strangers, reply};
pub(crate) use rules::{Action, Fate, Moment, Rules};

/// The namespace of rules.
pub(crate) const NS: &str = "http://jabber.org/protocol/amp";
/// The namespace of the details in the reply to a rule with the action `error`.
const NS_ERRORS: &str = "http://jabber.org/protocol/amp#errors";

/// The document.
pub(crate) static SPEC: Spec = Spec {
    document: "XEP-0079",
    title: "Advanced Message Processing",
    version: "1.2",
    host_features: &[NS],
    account_features: &[],
};

/// The features in disco#info of the node [`NS`] (§2.1.1).
pub(crate) static NODE_FEATURES: &[&str] = &[
    NS,
    "http://jabber.org/protocol/amp?action=alert",
    "http://jabber.org/protocol/amp?action=drop",
    "http://jabber.org/protocol/amp?action=error",
    "http://jabber.org/protocol/amp?action=notify",
    "http://jabber.org/protocol/amp?condition=deliver",
    "http://jabber.org/protocol/amp?condition=expire-at",
    "http://jabber.org/protocol/amp?condition=match-resource",
];

/// Whether the stanza may have rules. Few have, and the check does not parse the stanza.
pub(crate) fn may_have_rules(stanza: &Stanza) -> bool {
    match stanza.kind {
        // Rules that an error quotes were meant for the original recipient.
        Kind::Message(MessageType::Error) | Kind::Presence(_) | Kind::Iq(_) => false,
        Kind::Message(_) => stanza.may_have(|ns| ns == NS) && stanza.mentions("amp"),
    }
}

/// A device's message as the recipient gets it: its `<amp/>` names the sender and the recipient (§4.1).
///
/// # Errors
/// The reply to unknown or invalid rules (§2.2.1, §6).
pub(crate) fn accepted(stanza: Arc<Stanza>) -> Result<Arc<Stanza>, Box<Stanza>> {
    if !may_have_rules(&stanza) {
        return Ok(stanza);
    }
    let Ok(message) = stanza.root_element() else {
        return Ok(stanza);
    };
    let Some(amp) = message.child("amp", NS) else {
        return Ok(stanza);
    };
    if let Some(error) = rules::problem(amp) {
        return Err(Box::new(replies::refusal(&stanza, amp, &error)));
    }
    let mut ours = replies::about(&stanza).with_children(amp.children().cloned());
    if let Some(per_hop) = amp.attr("per-hop") {
        ours.set_attr("per-hop", per_hop);
    }
    // Any further `<amp/>` would look as if the server had added it.
    let others = stanza.without(|child: &Element| child.is("amp", NS));
    Ok(Arc::new(others.with_appended(&ours)))
}
