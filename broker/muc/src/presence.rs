//! Presence of occupants as a room sends it (XEP-0045 §7.2.2 to §7.2.4, §17.3), with occupant ids (XEP-0421).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::room::Room;
use super::routing::Sender;
use super::rows::Occupant;
use super::{Result, hats, retraction};
use heronry_broker_engine::link::rooms::Audience;
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::{FullJid, Jid};
use heronry_xmpp::signer::Signer;
use heronry_xmpp::stanza::{PresenceType, Stanza, StanzaError};
use heronry_xmpp::xep::muc::{self, NS_OCCUPANT_ID, NS_USER, Role, Status};
use heronry_xmpp::xep::{delay, stanza_ids};
use heronry_xmpp::xml::Element;

/// Why a presence is sent.
#[derive(Clone, Default)]
pub(super) struct Cause {
    pub(super) statuses: Vec<Status>,
    /// The nickname of the moderator that has acted.
    pub(super) actor: Option<String>,
    pub(super) reason: Option<String>,
    /// The nickname that the occupant changes to.
    pub(super) new_nick: Option<String>,
    /// The id of the presence that is reflected.
    pub(super) id: Option<Box<str>>,
    /// The room ends with it.
    pub(super) destroys: bool,
}

impl Cause {
    /// The occupant has sent this presence.
    pub(super) fn reflecting(presence: &Stanza) -> Self {
        Self {
            id: presence.id.clone(),
            ..Self::default()
        }
    }

    /// A moderator, admin or owner has acted.
    pub(super) fn by(sender: &Sender, reason: Option<String>) -> Self {
        let actor = sender.occupant.as_ref().map(|occupant| occupant.nick.clone());
        Self {
            actor,
            reason,
            ..Self::default()
        }
    }

    pub(super) fn with(&self, status: Status) -> Self {
        let mut cause = self.clone();
        cause.statuses.push(status);
        cause
    }
}

impl Occupant {
    /// The occupant with a presence that says nothing but its type.
    pub(super) fn with_plain_presence(&self, type_: PresenceType) -> Self {
        Self {
            presence: Stanza::presence(type_, []).encode(),
            ..self.clone()
        }
    }

    /// The occupant as it is shown when it is out of the room.
    pub(super) fn departed(&self) -> Self {
        Self {
            role: Role::None as u32,
            ..self.with_plain_presence(PresenceType::Unavailable)
        }
    }
}

impl Room<'_> {
    /// Saves a changed occupant, and sends its presence.
    pub(super) fn update(&mut self, before: &Occupant, mut after: Occupant, cause: &Cause) -> Result {
        after.shown = self.is_to_show(&after);
        self.save_occupant(Some(before), Some(&after));
        if before.shown && !after.shown {
            self.show_to_others(&before.departed(), &Cause::default())?;
        }
        self.announce(&after, cause)
    }

    /// Removes an occupant with all its clients against its will.
    pub(super) fn expel(&mut self, occupant: &Occupant, cause: &Cause) -> Result {
        self.count("expelled");
        self.save_occupant(Some(occupant), None);
        self.announce(&occupant.departed(), cause)
    }

    /// Sends an occupant's presence to its own clients and, if it is shown, to everybody else.
    pub(super) fn announce(&mut self, occupant: &Occupant, cause: &Cause) -> Result {
        self.send(&occupant.clients, &self.self_presence(occupant, cause)?);
        self.show_to_others(occupant, cause)
    }

    pub(super) fn show_to_others(&mut self, occupant: &Occupant, cause: &Cause) -> Result {
        let audiences: &[Audience] = match (occupant.shown, self.row.config.non_anonymous) {
            (false, _) => &[],
            (true, true) => &[Audience::All],
            (true, false) => &[Audience::Moderators, Audience::NonModerators],
        };
        for audience in audiences {
            let presence = self.presence_of(occupant, *audience != Audience::NonModerators, cause)?;
            self.broadcast(*audience, &occupant.clients, &presence);
        }
        Ok(())
    }

    pub(super) fn self_presence(&self, occupant: &Occupant, cause: &Cause) -> Result<Stanza> {
        self.presence_of(occupant, true, &cause.with(Status::SelfPresence))
    }

    pub(super) fn presence_of(&self, occupant: &Occupant, with_real_jid: bool, cause: &Cause) -> Result<Stanza> {
        let mut item = Element::new("item", NS_USER)
            .with_attr("affiliation", occupant.affiliation().as_str())
            .with_attr("role", occupant.role().as_str())
            .with_children(
                cause
                    .actor
                    .iter()
                    .map(|nick| Element::new("actor", NS_USER).with_attr("nick", nick)),
            )
            .with_children(
                cause
                    .reason
                    .iter()
                    .map(|reason| Element::new("reason", NS_USER).with_text(reason)),
            );
        if with_real_jid {
            item.set_attr("jid", occupant.real_jid());
        }
        if let Some(nick) = &cause.new_nick {
            item.set_attr("nick", nick);
        }
        let x = Element::new("x", NS_USER)
            .with_child(item)
            .with_children(cause.destroys.then(|| Element::new("destroy", NS_USER)))
            .with_children(cause.statuses.iter().map(|status| status.to_element()));
        let mut presence = Stanza::decode(occupant.presence.clone())
            .map_err(unreadable)?
            .with_appended(&x);
        if !occupant.hats.is_empty() {
            presence = presence.with_appended(&hats::to_element(&occupant.hats));
        }
        presence.id.clone_from(&cause.id);
        self.attributed(&presence, occupant)
    }

    /// A stanza from an occupant JID, with the occupant id.
    pub(super) fn attributed(&self, stanza: &Stanza, occupant: &Occupant) -> Result<Stanza> {
        let id = occupant_id(&self.row.secret, &occupant.user);
        Ok(stanza.with_appended(&id).with_from(self.occupant_jid(&occupant.nick)?))
    }

    pub(super) fn occupant_jid(&self, nick: &str) -> Result<FullJid> {
        self.address
            .with_resource(nick)
            .map_err(|_| StanzaError::jid_malformed())
    }

    /// A client's stanza without its addresses and without what only the room may say; `root` is its tree. The rest
    /// stays byte for byte.
    pub(super) fn sanitized(&self, stanza: &Stanza, root: &Element) -> Stanza {
        let is_ours = |address: Option<&str>| {
            address.is_some_and(|address| Jid::parse(address).is_ok_and(|jid| jid.domain() == self.address.domain()))
        };
        let is_reserved = |child: &Element| match child.ns() {
            muc::NS | NS_USER | NS_OCCUPANT_ID | hats::NS | retraction::NS_MODERATE => true,
            retraction::NS => child.name() != "retract",
            stanza_ids::NS => is_ours(child.attr("by")),
            delay::NS => is_ours(child.attr("from")),
            _ => false,
        };
        let mut stanza = if root.children().any(is_reserved) {
            stanza.without(is_reserved)
        } else {
            stanza.clone()
        };
        (stanza.from, stanza.to) = (None, None);
        stanza
    }
}

/// XEP-0421 §4: the same for a bare JID as long as the room exists, and different in every room.
pub(super) fn occupant_id(secret: &[u8], user: &str) -> Element {
    Element::new("occupant-id", NS_OCCUPANT_ID).with_attr("id", pseudonym(secret, user))
}

/// 144 bits that stand for `name` and do not reveal it.
pub(super) fn pseudonym(secret: &[u8], name: &str) -> String {
    URL_SAFE_NO_PAD.encode(&Signer::new(secret).sign(name.as_bytes())[..18])
}
