//! Private messages and iq between occupants (XEP-0045 §7.5, §17.4), and self-ping (XEP-0410).

use super::presence::pseudonym;
use super::room::{Room, require};
use super::routing::{Sender, root_of};
use super::{Result, avatar};
use heronry_broker_engine::engine::account::ping;
use heronry_broker_engine::link::rooms::Client;
use heronry_xmpp::stanza::{IqType, Kind, MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::disco::{NS_INFO, NS_ITEMS};
use heronry_xmpp::xep::muc::NS_USER;
use heronry_xmpp::xml::Element;

impl Room<'_> {
    /// §7.5. It is routed like any message between users, so it is stored if its recipient has just gone.
    pub(super) fn private_message(&mut self, sender: &Sender, nick: &str, message: &Stanza) -> Result {
        if message.kind == Kind::Message(MessageType::Groupchat) {
            return Err(StanzaError::bad_request().with_text("a private message is not of the type groupchat"));
        }
        let author = sender.inside()?;
        require(self.row.config.allows_private_messages(author.role()))?;
        let recipient = self.occupant(nick)?.ok_or_else(StanzaError::item_not_found)?;
        let message = self
            .sanitized(message, &root_of(message)?)
            .with_appended(&Element::new("x", NS_USER));
        let mut clients = recipient.clients;
        // One copy is the account's, for its store and its archive.
        if let Some(newest) = clients.last_mut() {
            *newest = Client::routed(&newest.jid);
        }
        self.send(&clients, &self.attributed(&message, author)?);
        self.count("private-message");
        Ok(())
    }

    /// An iq to an occupant JID. Returns the result if the room gives it.
    ///
    /// The room keeps nothing of a request: the id that it passes on names the asking client, under the room's secret.
    pub(super) fn relay_iq(&mut self, sender: &Sender, nick: &str, iq: &Stanza) -> Result<Option<Stanza>> {
        if !iq.kind.is_request() {
            return self.relay_response(sender, nick, iq).map(|()| None);
        }
        // §6.6.
        if sender.occupant.is_none() && (iq.is_payload("query", NS_INFO) || iq.is_payload("query", NS_ITEMS)) {
            return Err(StanzaError::bad_request());
        }
        let asker = sender.inside()?;
        let target = self.occupant(nick)?.ok_or_else(StanzaError::item_not_found)?;
        if target.nick == asker.nick && iq.is_payload("ping", ping::NS) {
            return Ok(Some(iq.result(None)));
        }
        let to = if iq.kind == Kind::Iq(IqType::Get) && iq.is_payload("vCard", avatar::NS) {
            Some(Client::routed(&target.user))
        } else {
            require(self.row.config.allows_private_messages(asker.role()))?;
            target.clients.last().cloned()
        };
        let id = self.relay_tag(&sender.client, &target.user, &target.nick) + iq.id.as_deref().unwrap_or_default();
        self.send(
            to.as_slice(),
            &iq.clone().with_id(id).with_from(self.occupant_jid(&asker.nick)?),
        );
        Ok(None)
    }

    fn relay_response(&mut self, sender: &Sender, nick: &str, response: &Stanza) -> Result {
        let (true, Some(asker), Some(id)) = (self.exists(), self.occupant(nick)?, &response.id) else {
            return Ok(());
        };
        // An error may name the real JID in `by` and in `<gone/>`.
        let response = match response.stanza_error() {
            Some(error) => Stanza::new(response.kind, [&StanzaError { address: None, ..error }.to_element()]),
            None => response.clone(),
        };
        for responder in self.nicks_of(sender.user())? {
            for client in &asker.clients {
                if let Some(id) = id.strip_prefix(&self.relay_tag(client, sender.user(), &responder)) {
                    let response = response.with_id(id).with_from(self.occupant_jid(&responder)?);
                    self.send(std::slice::from_ref(client), &response);
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn relay_tag(&self, asker: &Client, user: &str, nick: &str) -> String {
        pseudonym(&self.row.secret, &[&asker.jid, user, nick].join("\0"))
    }
}
