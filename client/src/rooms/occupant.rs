//! Occupants, as a room's presence describes them.

use heronry_xmpp::{
    jid::{FullJid, Jid},
    stanza::{Kind, PresenceType, Stanza},
    xep::muc::{Affiliation, NS_USER, Role, Status},
};

/// An occupant of a room.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Occupant {
    /// The room's address with the nickname as its resource.
    pub address: FullJid,
    /// [`Role::None`] when it has left the room, or this nickname.
    pub role: Role,
    /// What its user is to the room.
    pub affiliation: Affiliation,
    /// Its real address, if the room shows us that.
    pub real_jid: Option<Jid>,
    /// Whether it is our own occupant.
    pub is_own: bool,
    /// The nickname under which it stays, if it has left only this one.
    pub new_nick: Option<String>,
    /// Whether its entering has created the room.
    pub has_created_room: bool,
}

impl Occupant {
    /// The occupant that a presence is about; `None` if it is not from a room.
    pub fn read(presence: &Stanza) -> Option<Self> {
        let root = presence.root_element().ok()?;
        let x = root.child("x", NS_USER)?;
        let item = x.child("item", NS_USER)?;
        let role = match presence.kind {
            Kind::Presence(PresenceType::Available) => Role::of(item.attr("role")?)?,
            Kind::Presence(PresenceType::Unavailable) => Role::None,
            _ => return None,
        };
        Some(Self {
            address: presence.from.as_ref()?.to_full()?,
            role,
            affiliation: item.attr("affiliation").and_then(Affiliation::of).unwrap_or_default(),
            real_jid: item.attr("jid").and_then(|jid| Jid::parse(jid).ok()),
            is_own: Status::SelfPresence.is_in(x),
            new_nick: item
                .attr("nick")
                .filter(|_| Status::NickChanged.is_in(x))
                .map(str::to_owned),
            has_created_room: Status::Created.is_in(x),
        })
    }
}
