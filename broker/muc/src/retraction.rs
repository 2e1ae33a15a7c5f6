//! Retraction of a message by its author (XEP-0424) or by a moderator (XEP-0425). A tombstone takes its place in the
//! archive.

use super::Result;
use super::presence::occupant_id;
use super::room::{Room, require};
use super::routing::Sender;
use heronry_broker_archive::{Class, Entry};
use heronry_xmpp::random;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::date_time::date_time;
use heronry_xmpp::xep::muc::UNARCHIVED;
use heronry_xmpp::xml::Element;

pub(super) const NS: &str = "urn:xmpp:message-retract:1";
pub(super) const NS_MODERATE: &str = "urn:xmpp:message-moderate:1";

impl Room<'_> {
    /// Carries out the retraction in an occupant's message. Returns whether there is one.
    pub(super) fn retract(&mut self, sender: &Sender, message: &Stanza, root: &Element) -> Result<bool> {
        let mut retractions = root.children().filter(|child| child.is("retract", NS));
        let Some(retract) = retractions.next() else {
            return Ok(false);
        };
        let (Some(id), None) = (retract.attr("id"), retractions.next()) else {
            return Err(StanzaError::bad_request().with_text("a retraction names one message"));
        };
        // XEP-0425 §5.
        require(retract.child("moderated", NS_MODERATE).is_none())?;
        // For a message that is not archived, recipients compare the occupant ids (XEP-0424 §5).
        if let Some(entry) = self.archive().entry(id)? {
            require(entry.with.bare_str() == sender.user())?;
            self.entomb(entry, message.id.as_deref().unwrap_or_default(), Vec::new())?;
        }
        Ok(true)
    }

    /// XEP-0425 §3.
    pub(super) fn moderate(&mut self, sender: &Sender, request: &Element) -> Result {
        require(sender.moderates())?;
        let (Some(id), Some(_)) = (request.attr("id"), request.child("retract", NS)) else {
            return Err(StanzaError::bad_request());
        };
        let mut moderated =
            Element::new("moderated", NS_MODERATE).with_child(occupant_id(&self.row.secret, sender.user()));
        if let Some(moderator) = &sender.occupant {
            moderated.set_attr("by", self.occupant_jid(&moderator.nick)?.as_str());
        }
        let mut details = vec![moderated];
        let reason = self.text_of(request, "reason")?;
        details.extend(reason.map(|reason| Element::new("reason", NS).with_text(reason)));
        let retraction_id = random::token(self.random);
        if !id.starts_with(UNARCHIVED) {
            let entry = self.archive().entry(id)?.ok_or_else(StanzaError::item_not_found)?;
            self.entomb(entry, &retraction_id, details.clone())?;
        }
        let retract = Element::new("retract", NS).with_attr("id", id).with_children(details);
        let retraction = self.message(MessageType::Groupchat, &retract).with_id(retraction_id);
        self.count("moderated");
        self.publish(retraction, Some(Class::Groupchat), &self.address.into())
            .map(drop)
    }

    /// XEP-0424 §4. The first tombstone stays, so that an author cannot hide a moderation.
    fn entomb(&mut self, mut entry: Entry, retraction_id: &str, details: Vec<Element>) -> Result {
        if entry.stanza.is_payload("retracted", NS) {
            return Ok(());
        }
        let retracted = Element::new("retracted", NS)
            .with_attr("id", retraction_id)
            .with_attr("stamp", date_time(self.now.0));
        let content = [
            retracted.with_children(details),
            occupant_id(&self.row.secret, entry.with.bare_str()),
        ];
        let original = std::mem::replace(&mut entry.stanza, Stanza::message(MessageType::Groupchat, &content));
        (entry.stanza.from, entry.stanza.id) = (original.from, original.id);
        self.archive().replace(&mut self.outcome.writes, &entry)
    }
}
