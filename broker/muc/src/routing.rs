//! Routing within a room: which use case a stanza is, and how it is answered.

use std::sync::Arc;

use super::room::{Room, check_size};
use super::rows::Occupant;
use super::{Result, avatar, registration, retraction, roles};
use heronry_broker_archive as archive;
use heronry_broker_engine::engine::account::ping;
use heronry_broker_engine::link::rooms::Client;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{ErrorType, IqType, Kind, MessageType, PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::data_forms::{self, Form};
use heronry_xmpp::xep::muc::{self, Affiliation, NS_ADMIN, NS_OWNER, NS_USER, Role};
use heronry_xmpp::xep::registration::NS as NS_REGISTER;
use heronry_xmpp::xep::{commands, disco};
use heronry_xmpp::xml::Element;

/// The sender of a stanza, as the room knew it before the stanza.
pub(super) struct Sender {
    pub(super) jid: Jid,
    pub(super) client: Client,
    /// The occupant that this client is.
    pub(super) occupant: Option<Occupant>,
    /// The affiliation whose privileges it has: administrators of the broker have an owner's in every room.
    pub(super) rank: Affiliation,
}

impl Sender {
    /// Its bare JID.
    pub(super) fn user(&self) -> &str {
        self.jid.bare_str()
    }

    pub(super) fn role(&self) -> Role {
        self.occupant.as_ref().map_or(Role::None, Occupant::role)
    }

    /// Admins and owners moderate from outside, too.
    pub(super) fn moderates(&self) -> bool {
        self.role() == Role::Moderator || self.rank >= Affiliation::Admin
    }

    /// The occupant, or the error for a sender that is none (XEP-0045 §7.4, XEP-0410 §3.3).
    pub(super) fn inside(&self) -> Result<&Occupant> {
        let outside = || {
            StanzaError::not_acceptable()
                .with_type(ErrorType::Cancel)
                .with_text("you are not in the room")
        };
        self.occupant.as_ref().ok_or_else(outside)
    }
}

impl Room<'_> {
    /// Evaluates a stanza. Returns the replies that are not part of the dispatch.
    pub(super) fn receive(&mut self, client: Client, stanza: &Stanza) -> Result<Vec<Arc<Stanza>>> {
        let sender = self.sender(client, stanza)?;
        let nick = stanza.to.as_ref().and_then(Jid::resource);
        if stanza.kind.is_message() || (stanza.kind.is_iq() && nick.is_some()) {
            check_size(
                "stanza (limits.muc.message_bytes_max)",
                stanza.size(),
                self.limits.message_bytes_max,
            )?;
        }
        let reply = match (stanza.kind, nick) {
            (Kind::Presence(PresenceType::Available), Some(nick)) => self.available(&sender, nick, stanza)?,
            (Kind::Presence(PresenceType::Available), None) => {
                return Err(StanzaError::jid_malformed().with_text("a nickname is needed"));
            }
            (Kind::Presence(PresenceType::Unavailable), _) => self.exit(&sender, stanza).map(|()| None)?,
            (Kind::Presence(PresenceType::Error) | Kind::Message(MessageType::Error), _) => {
                self.bounced(&sender, stanza).map(|()| None)?
            }
            (Kind::Presence(_), _) | (Kind::Iq(IqType::Result | IqType::Error), None) => None,
            (Kind::Iq(_), Some(nick)) => self.relay_iq(&sender, nick, stanza)?,
            _ if !self.exists_for(&sender) => return Err(StanzaError::item_not_found()),
            (Kind::Message(_), Some(nick)) => self.private_message(&sender, nick, stanza).map(|()| None)?,
            (Kind::Message(MessageType::Groupchat), None) => self.groupchat(&sender, stanza).map(|()| None)?,
            (Kind::Message(_), None) => self.message_to_room(&sender, stanza).map(|()| None)?,
            (Kind::Iq(_), None) if archive::is_request(stanza) => return self.query_archive(&sender, stanza),
            (Kind::Iq(type_), None) => Some(stanza.result(self.request(&sender, type_, stanza)?.as_ref())),
        };
        let mut clients = sender.occupant.iter().flat_map(|occupant| &occupant.clients);
        let listens = clients.any(|client| client.session() == sender.client.session());
        match reply {
            // An occupant has seen what its request has caused when it gets the result, and a sweep's presence follows.
            Some(reply) if listens && (!self.outcome.shards.is_empty() || self.state.sweep.is_some()) => {
                self.send(&[sender.client], &reply);
                Ok(Vec::new())
            }
            reply => Ok(reply.map(Arc::new).into_iter().collect()),
        }
    }

    /// XEP-0045 §7.2.10: a locked room exists for its owners only.
    pub(super) fn exists_for(&self, sender: &Sender) -> bool {
        self.exists() && (!self.row.locked || sender.rank == Affiliation::Owner)
    }

    fn sender(&self, client: Client, stanza: &Stanza) -> Result<Sender> {
        let jid = stanza.from.clone().ok_or_else(StanzaError::bad_request)?;
        let occupant = if self.exists() {
            self.occupant_of(&client.jid)?
        } else {
            None
        };
        let rank = match &occupant {
            _ if self.broker.administers(&jid, self.address.domain()) => Affiliation::Owner,
            Some(occupant) if self.state.sweep.is_none() => occupant.affiliation(),
            _ => self.affiliation_of(jid.bare_str())?,
        };
        // A sweep that has not reached an occupant yet leaves it no rights; it can still exit.
        let exits = stanza.kind == Kind::Presence(PresenceType::Unavailable);
        let occupant = occupant.filter(|_| exits || self.admits(rank));
        Ok(Sender {
            jid,
            client,
            occupant,
            rank,
        })
    }

    fn request(&mut self, sender: &Sender, type_: IqType, request: &Stanza) -> Result<Option<Element>> {
        // The result is noted against repeats, with its id.
        check_size(
            "id",
            request.id.as_deref().map_or(0, str::len),
            self.limits.text_bytes_max,
        )?;
        let query = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        match (type_, query.name(), query.ns()) {
            (IqType::Get, "query", disco::NS_INFO) => self.info(sender, &query).map(Some),
            (IqType::Get, "query", disco::NS_ITEMS) => self.items(sender, &query).map(Some),
            (IqType::Get, "ping", ping::NS) => Ok(None),
            (IqType::Get, "query", NS_ADMIN) => self.list(sender, &query).map(Some),
            (IqType::Set, "query", NS_ADMIN) => self.modify_lists(sender, &query).map(|()| None),
            (IqType::Get, "query", NS_OWNER) => self.configuration_form(sender).map(Some),
            (IqType::Set, "query", NS_OWNER) => self.owner_request(sender, &query).map(|()| None),
            (IqType::Get, "query", NS_REGISTER) => self.registration_form(sender).map(Some),
            (IqType::Set, "query", NS_REGISTER) => self.register(sender, &query).map(|()| None),
            (IqType::Get, "vCard", avatar::NS) => self.vcard().map(Some),
            (IqType::Set, "vCard", avatar::NS) => self.set_vcard(sender, &query).map(|()| None),
            (IqType::Set, "moderate", retraction::NS_MODERATE) => self.moderate(sender, &query).map(|()| None),
            (IqType::Set, commands::COMMAND, commands::NS) => self.hat_command(sender, &query).map(Some),
            _ => Err(StanzaError::service_unavailable()),
        }
    }

    /// An invitation, its refusal, or a form.
    fn message_to_room(&mut self, sender: &Sender, message: &Stanza) -> Result {
        let root = root_of(message)?;
        if let Some(x) = root.child("x", NS_USER) {
            return self.mediate(sender, message, x);
        }
        if root.child("x", data_forms::NS).is_none() {
            return Err(StanzaError::bad_request().with_text("a message for all occupants has the type groupchat"));
        }
        let form = form_in(&root)?;
        match (form.kind, form.form_type()) {
            (data_forms::Kind::Cancel, _) => Ok(()),
            (data_forms::Kind::Submit, Some(roles::FORM_REQUEST)) => self.voice_form(sender, &form),
            (data_forms::Kind::Submit, Some(registration::FORM)) => self.approve_registration(sender, &form),
            _ => Err(StanzaError::bad_request()),
        }
    }
}

/// The error with which a room refuses a stanza: it says that the room does, not an occupant (XEP-0410 §3.2).
pub(super) fn refusal(stanza: &Stanza, error: &StanzaError) -> Option<Stanza> {
    let plain = stanza.error(error)?;
    let error = error.to_element().with_attr("by", stanza.to.as_ref()?.bare_str());
    let x = stanza.kind.is_presence().then(|| Element::new("x", muc::NS));
    let mut refusal = Stanza::new(plain.kind, x.iter().chain([&error]));
    (refusal.from, refusal.to, refusal.id) = (plain.from, plain.to, plain.id);
    Some(refusal)
}

pub(super) fn root_of(stanza: &Stanza) -> Result<Element> {
    stanza.root_element().map_err(|_| StanzaError::bad_request())
}

/// The data form among the children of an element.
pub(super) fn form_in(parent: &Element) -> Result<Form> {
    let form = parent.child("x", data_forms::NS).and_then(|x| Form::parse(x).ok());
    form.ok_or_else(|| StanzaError::bad_request().with_text("a well-formed data form is needed"))
}

/// An address that a request has to give.
pub(super) fn address(text: Option<&str>) -> Result<Jid> {
    let text = text.ok_or_else(|| StanzaError::bad_request().with_text("an address is needed"))?;
    Jid::parse(text).map_err(|_| StanzaError::jid_malformed())
}
