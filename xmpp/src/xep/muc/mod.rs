//! XEP-0045: Multi-User Chat: the namespaces, roles, affiliations and status codes that rooms and their clients share.

use crate::xml::Element;

/// The namespace for entering a room.
pub const NS: &str = "http://jabber.org/protocol/muc";

/// The namespace of what a room says about occupants, and of invitations.
pub const NS_USER: &str = "http://jabber.org/protocol/muc#user";

/// The namespace for roles and affiliations.
pub const NS_ADMIN: &str = "http://jabber.org/protocol/muc#admin";

/// The namespace for configuring and destroying a room.
pub const NS_OWNER: &str = "http://jabber.org/protocol/muc#owner";

/// The `FORM_TYPE` of a room's configuration (§16.5.3).
pub const FORM_CONFIG: &str = "http://jabber.org/protocol/muc#roomconfig";

/// The namespace of XEP-0421.
pub const NS_OCCUPANT_ID: &str = "urn:xmpp:occupant-id:0";

/// What the stanza id (XEP-0359) of a message begins with that a room of Heronry has not archived.
pub const UNARCHIVED: &str = "live:";

/// What an occupant may do during a visit (§5.1), ordered by privilege. The numbers are on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Role {
    /// Not in the room.
    #[default]
    None = 0,
    /// Listens.
    Visitor = 1,
    /// Has voice.
    Participant = 2,
    /// Kicks, and grants voice.
    Moderator = 3,
}

/// What a user is to a room across visits (§5.2), ordered by privilege. The numbers are on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Affiliation {
    /// Banned.
    Outcast = 0,
    /// Unaffiliated.
    #[default]
    None = 1,
    /// Enters a members-only room, and has voice in a moderated one.
    Member = 2,
    /// Bans, and appoints members and moderators.
    Admin = 3,
    /// Configures and destroys the room, and appoints admins and owners.
    Owner = 4,
}

/// A status code (§16.6.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub enum Status {
    /// Every occupant sees the real JID of the user that enters.
    NonAnonymous = 100,
    /// The configuration has changed in a way that does not concern privacy.
    Reconfigured = 104,
    /// The presence is the recipient's own.
    SelfPresence = 110,
    /// The room is publicly logged.
    Logged = 170,
    /// The room is no longer publicly logged.
    NotLogged = 171,
    /// The room has become non-anonymous.
    NowNonAnonymous = 172,
    /// The room has become semi-anonymous.
    NowSemiAnonymous = 173,
    /// The room has been created.
    Created = 201,
    /// The room has changed the nickname that was asked for.
    NickAssigned = 210,
    /// The occupant has been banned.
    Banned = 301,
    /// The occupant continues under another nickname.
    NickChanged = 303,
    /// The occupant has been kicked.
    Kicked = 307,
    /// The occupant has been removed because its affiliation has changed.
    AffiliationLost = 321,
    /// The occupant has been removed because the room has become members-only.
    MembersOnly = 322,
    /// The occupant has been removed for a technical reason.
    Unreachable = 333,
}

impl Role {
    /// All roles, each at the index of its number.
    pub const ALL: [Self; 4] = [Self::None, Self::Visitor, Self::Participant, Self::Moderator];

    /// The value of the attribute `role`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Visitor => "visitor",
            Self::Participant => "participant",
            Self::Moderator => "moderator",
        }
    }

    /// The role of that name.
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.as_str() == name)
    }
}

impl Affiliation {
    /// All affiliations, each at the index of its number.
    pub const ALL: [Self; 5] = [Self::Outcast, Self::None, Self::Member, Self::Admin, Self::Owner];

    /// The value of the attribute `affiliation`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Outcast => "outcast",
            Self::None => "none",
            Self::Member => "member",
            Self::Admin => "admin",
            Self::Owner => "owner",
        }
    }

    /// The affiliation of that name.
    pub fn of(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|affiliation| affiliation.as_str() == name)
    }
}

impl Status {
    /// The `<status/>` element.
    pub fn to_element(self) -> Element {
        Element::new("status", NS_USER).with_attr("code", (self as u16).to_string())
    }

    /// Whether an `<x/>` of [`NS_USER`] has this code.
    pub fn is_in(self, x: &Element) -> bool {
        let statuses = x.children().filter(|child| child.is("status", NS_USER));
        let mut codes = statuses.filter_map(|status| status.attr("code"));
        codes.any(|code| code.parse() == Ok(self as u16))
    }
}
