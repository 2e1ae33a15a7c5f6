//! Mediated invitations and their refusal (XEP-0045 §7.8.2). A direct invitation (XEP-0249) is a message between two
//! users.

use super::Result;
use super::room::{Room, require};
use super::routing::{Sender, address};
use heronry_broker_engine::link::rooms::Client;
use heronry_broker_engine::policy::Label;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::muc::{Affiliation, NS_USER};
use heronry_xmpp::xml::Element;

impl Room<'_> {
    /// Passes on the `<invite/>`s or the `<decline/>` in the `<x/>` of a message.
    pub(super) fn mediate(&mut self, sender: &Sender, message: &Stanza, x: &Element) -> Result {
        if let Some(decline) = x.child("decline", NS_USER) {
            return self.decline(sender, message, decline);
        }
        let invites: Vec<&Element> = x.children().filter(|child| child.is("invite", NS_USER)).collect();
        self.check_items(invites.len())?;
        if invites.is_empty() {
            return Err(StanzaError::bad_request());
        }
        if sender.rank < Affiliation::Admin {
            sender.inside()?;
            require(!self.row.config.members_only || self.row.config.allow_invites)?;
        }
        for invite in invites {
            let invitee = address(invite.attr("to"))?;
            // §9.5. Only admins make a whole domain a member.
            if self.row.config.members_only
                && invitee.local().is_some()
                && self.affiliation_of(invitee.bare_str())? == Affiliation::None
            {
                self.add_member(invitee.bare_str())?;
            }
            let content = self
                .reason_of(invite)?
                .into_iter()
                .chain(invite.child("continue", NS_USER).map(continuation));
            let invitation = self.passed_on(message, self.invitation(sender, content));
            self.invite(&invitee, &invitation);
        }
        Ok(())
    }

    /// §9.5: invites a user that an admin has added to a members-only room.
    pub(super) fn invite_member(&mut self, sender: &Sender, user: &str) -> Result {
        self.invite(&address(Some(user))?, &self.invitation(sender, None));
        Ok(())
    }

    fn invite(&mut self, invitee: &Jid, invitation: &Stanza) {
        self.count("invited");
        self.send(&[Client::routed(invitee.as_str())], invitation);
    }

    fn invitation(&self, sender: &Sender, content: impl IntoIterator<Item = Element>) -> Stanza {
        let config = &self.row.config;
        let invite = Element::new("invite", NS_USER)
            .with_attr("from", sender.jid.as_str())
            .with_children(content);
        let password = config
            .password_protected
            .then(|| Element::new("password", NS_USER).with_text(&config.password));
        self.message(
            MessageType::Normal,
            &Element::new("x", NS_USER).with_child(invite).with_children(password),
        )
    }

    /// A refusal reaches an inviter that is in the room. Its sender does not learn whether that is so.
    fn decline(&mut self, sender: &Sender, message: &Stanza, decline: &Element) -> Result {
        require(sender.rank != Affiliation::Outcast)?;
        let inviter = address(decline.attr("to"))?;
        let decline = Element::new("decline", NS_USER)
            .with_attr("from", sender.user())
            .with_children(self.reason_of(decline)?);
        let refusal = self.message(MessageType::Normal, &Element::new("x", NS_USER).with_child(decline));
        let refusal = self.passed_on(message, refusal);
        for occupant in self.occupants_of(inviter.bare_str())? {
            self.send(&occupant.clients, &refusal);
        }
        Ok(())
    }

    /// The room's message with the id and the security label (XEP-0258 §5.2.5) of the one that it passes on.
    fn passed_on(&self, original: &Stanza, mut message: Stanza) -> Stanza {
        message.id.clone_from(&original.id);
        match Label::of(original, None, self.broker) {
            Some(label) => message.with_appended(&label.to_element()),
            None => message,
        }
    }

    fn reason_of(&self, parent: &Element) -> Result<Option<Element>> {
        Ok(self
            .text_of(parent, "reason")?
            .map(|reason| Element::new("reason", NS_USER).with_text(reason)))
    }
}

/// §7.9: the `<continue/>` of an invitation, with nothing but its thread.
fn continuation(original: &Element) -> Element {
    let continuation = Element::new("continue", NS_USER);
    match original.attr("thread") {
        Some(thread) => continuation.with_attr("thread", thread),
        None => continuation,
    }
}
