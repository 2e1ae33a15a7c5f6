//! Messages to all occupants, and the subject (XEP-0045 §7.4, §8.1).

use super::Result;
use super::room::{Room, check_size, require};
use super::routing::{Sender, root_of};
use heronry_broker_archive::Class;
use heronry_broker_engine::engine::Event;
use heronry_broker_engine::link::rooms::Audience;
use heronry_broker_engine::policy::{Label, Level};
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::random;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::delay::delayed;
use heronry_xmpp::xep::muc::{Role, UNARCHIVED};
use heronry_xmpp::xep::stanza_ids::identified;
use heronry_xmpp::xml::{CLIENT, Element};

/// The namespace of XEP-0308.
const NS_CORRECTION: &str = "urn:xmpp:message-correct:0";

impl Room<'_> {
    pub(super) fn groupchat(&mut self, sender: &Sender, stanza: &Stanza) -> Result {
        let author = sender.inside()?;
        require(author.role() >= Role::Participant)?;
        let root = root_of(stanza)?;
        let message = self.attributed(&self.sanitized(stanza, &root), author)?;
        let mut class = Class::of(&message);
        let retracts = self.retract(sender, stanza, &root)?;
        if retracts {
            // XEP-0424 §5.
            class = Some(Class::Groupchat);
        }
        if root.child("subject", CLIENT).is_some() && root.child("body", CLIENT).is_none() {
            // With a thread it changes nothing, but many clients would show it as a change.
            require(author.role() == Role::Moderator || self.row.config.change_subject)?;
        }
        if is_subject_change(&root) {
            // XEP-0258 §5.2.6: every client that enters waits for the subject.
            if Label::of(stanza, None, self.broker).is_some_and(|label| label.level > Level::LOWEST) {
                return Err(StanzaError::not_acceptable().with_text("a subject has no security label above the lowest"));
            }
            check_size("subject", stanza.size(), self.limits.presence_bytes_max)?;
            self.row.subject = Some(delayed(message.clone(), self.now.0, self.address.as_str()).encode());
        }
        let message = self.publish(message, class, &sender.jid)?;
        if root.child("body", CLIENT).is_some() && root.child("replace", NS_CORRECTION).is_none() && !retracts {
            self.note_activity();
            self.notify_absent(&message, &root)?;
        }
        Ok(())
    }

    /// Archives a message and sends it to all occupants, in one batch. Returns it with its id (XEP-0359).
    pub(super) fn publish(&mut self, message: Stanza, class: Option<Class>, author: &Jid) -> Result<Stanza> {
        self.check_not_sweeping()?;
        let id = match class.filter(|_| self.row.config.archived) {
            Some(class) => self
                .archive()
                .append(&mut self.outcome.writes, class, &message, author, self.random)?,
            None => None,
        };
        self.outcome
            .events
            .extend(id.is_some().then_some(Event::Archive("archived", 1)));
        let unarchived = || [UNARCHIVED, &random::token(self.random)].concat();
        let id = id.map_or_else(unarchived, |id| id.to_string());
        let message = identified(message, self.address, &id);
        self.broadcast(Audience::All, &[], &message);
        self.count("message");
        Ok(message)
    }

    /// §7.2.15: the message that ends what an entering client gets.
    pub(super) fn subject(&self) -> Result<Stanza> {
        match &self.row.subject {
            Some(message) => Stanza::decode(message.clone()).map_err(unreadable),
            None => Ok(self.message(MessageType::Groupchat, &Element::new("subject", CLIENT))),
        }
    }
}

/// §8.1.
pub(super) fn is_subject_change(message: &Element) -> bool {
    let has = |name| message.child(name, CLIENT).is_some();
    has("subject") && !has("body") && !has("thread")
}
