//! AMP replies to the sender of a message with rules (XEP-0079 §2.2.5, §3.4, §6).

use super::rules::Rule;
use super::{Action, NS, NS_ERRORS, Rules};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{ErrorType, MessageType, Stanza, StanzaError};
use heronry_xmpp::xml::Element;

/// An `<amp/>` element with the sender and the recipient of the message (§4.1).
pub(super) fn about(stanza: &Stanza) -> Element {
    let mut amp = Element::new("amp", NS);
    for (name, jid) in [("from", &stanza.from), ("to", &stanza.to)] {
        if let Some(jid) = jid {
            amp.set_attr(name, jid.as_str());
        }
    }
    amp
}

/// The reply when a rule is met; `None` for the action `drop`.
pub(crate) fn reply(stanza: &Stanza, rule: &Rule) -> Option<Stanza> {
    let amp = about(stanza)
        .with_attr("status", rule.action.as_str())
        .with_child(rule.element.clone());
    match rule.action {
        Action::Drop => None,
        Action::Alert | Action::Notify => {
            let mut reply = Stanza::message(MessageType::Normal, [&amp]);
            (reply.to, reply.id) = (stanza.from.clone(), stanza.id.clone());
            Some(of_server(reply, stanza.to.as_ref()))
        }
        Action::Error => {
            let mut failed = Element::new("rule", NS_ERRORS);
            for name in ["action", "condition", "value"] {
                failed.set_attr(name, rule.element.attr(name).unwrap_or_default());
            }
            let error = StanzaError::undefined_condition()
                .with_type(ErrorType::Modify)
                .with_application(Element::new("failed-rules", NS_ERRORS).with_child(failed));
            let reply = stanza.error_about(&amp, &error)?;
            Some(of_server(reply, stanza.to.as_ref()))
        }
    }
}

/// §9: refuses rules that cause a reply, for a sender that may not see the recipient's presence. The refusal is the
/// same whether the recipient exists or not.
pub(crate) fn refusal_to_strangers(stanza: &Stanza, rules: &Rules) -> Option<Stanza> {
    let mut telling = rules.telling().cloned().peekable();
    telling.peek()?;
    let telling: Vec<Element> = telling.collect();
    let invalid = Element::new("invalid-rules", NS).with_children(telling.iter().cloned());
    let error = StanzaError::not_acceptable().with_application(invalid);
    let reply = stanza.error_about(&about(stanza).with_children(telling), &error)?;
    Some(of_server(reply, stanza.to.as_ref()))
}

/// §6: the sender's own server does not understand `amp`.
pub(super) fn refusal(stanza: &Stanza, amp: &Element, error: &StanzaError) -> Stanza {
    let rules = Element::new("amp", NS).with_children(amp.children().cloned());
    let reply = stanza.error_about(&rules, error).unwrap_or_else(|| stanza.clone());
    of_server(reply, stanza.from.as_ref())
}

/// Sets the reply's `from` to the domain of `account`.
fn of_server(mut reply: Stanza, account: Option<&Jid>) -> Stanza {
    let domain = account.and_then(|account| BareJid::new(None, account.domain()).ok());
    reply.from = domain.map(Jid::from);
    reply
}
