//! Options for entering a room, and a room's configuration.

use std::{collections::BTreeMap, fmt};

use heronry_xmpp::{
    jid::FullJid,
    stanza::{PresenceType, Stanza},
    xep::{
        data_forms::{Field, Form, Kind},
        muc::{FORM_CONFIG, NS, NS_OWNER},
    },
    xml::Element,
};

/// How to enter a room.
#[derive(Clone)]
pub struct JoinOptions {
    pub(super) nick: String,
    password: Option<String>,
    pub(super) history: u32,
    pub(super) config: RoomConfig,
}

/// Options of a room (XEP-0045 §16.5.3). Those that are not set stay as they are.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RoomConfig(BTreeMap<String, String>);

impl JoinOptions {
    /// Under this nickname, without a password and without history.
    pub fn new(nick: impl Into<String>) -> Self {
        Self {
            nick: nick.into(),
            password: None,
            history: 0,
            config: RoomConfig::new(),
        }
    }

    /// The room's password.
    #[must_use]
    pub fn password(mut self, password: impl Into<String>) -> Self {
        self.password = Some(password.into());
        self
    }

    /// Asks for at most so many of the room's last messages.
    #[must_use]
    pub fn history(mut self, messages: u32) -> Self {
        self.history = messages;
        self
    }

    /// The configuration that the room gets if entering creates it, instead of the server's default.
    #[must_use]
    pub fn create_with(mut self, config: RoomConfig) -> Self {
        self.config = config;
        self
    }

    /// The presence that enters as the occupant `own`.
    pub(super) fn presence(&self, own: &FullJid, history: u32) -> Stanza {
        let x = Element::new("x", NS)
            .with_child(Element::new("history", NS).with_attr("maxstanzas", history.to_string()))
            .with_children(
                self.password
                    .iter()
                    .map(|password| Element::new("password", NS).with_text(password)),
            );
        Stanza::presence(PresenceType::Available, [&x]).with_to(own)
    }
}

impl RoomConfig {
    /// Sets nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether the room and its archive stay when the last occupant has left.
    #[must_use]
    pub fn persistent(self, persistent: bool) -> Self {
        self.field("muc#roomconfig_persistentroom", persistent.to_string())
    }

    /// Whether only members may enter.
    #[must_use]
    pub fn members_only(self, members_only: bool) -> Self {
        self.field("muc#roomconfig_membersonly", members_only.to_string())
    }

    /// The password that entering needs.
    #[must_use]
    pub fn password(self, password: impl Into<String>) -> Self {
        self.field("muc#roomconfig_passwordprotectedroom", "true")
            .field("muc#roomconfig_roomsecret", password)
    }

    /// Any option, by the name of its field.
    #[must_use]
    pub fn field(mut self, var: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.insert(var.into(), value.into());
        self
    }

    pub(super) fn to_query(&self) -> Element {
        let fields = self.0.iter().map(|(var, value)| Field::new(var, value));
        let form = fields.fold(Form::new(Kind::Submit, FORM_CONFIG), Form::with);
        Element::new("query", NS_OWNER).with_child(form.to_element())
    }
}

impl fmt::Debug for JoinOptions {
    /// Without the password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinOptions")
            .field("nick", &self.nick)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for RoomConfig {
    /// Without the values: one may be a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RoomConfig").field(&self.0.keys()).finish()
    }
}
