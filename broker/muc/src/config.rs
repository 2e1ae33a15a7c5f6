//! Configuration of a room, and its form (XEP-0045 §10.2, §16.5.3).

use std::fmt;

use super::room::check_size;
use super::{Limits, Result};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::data_forms::{Field, FieldType, Form, Kind, boolean};
use heronry_xmpp::xep::muc::{FORM_CONFIG, Role};

const NAME: &str = "muc#roomconfig_roomname";
const DESCRIPTION: &str = "muc#roomconfig_roomdesc";
const LANGUAGE: &str = "muc#roomconfig_lang";
const PASSWORD: &str = "muc#roomconfig_roomsecret";
const PASSWORD_PROTECTED: &str = "muc#roomconfig_passwordprotectedroom";
const OCCUPANTS_MAX: &str = "muc#roomconfig_maxusers";
const WHOIS: &str = "muc#roomconfig_whois";
const PRESENCE_BROADCAST: &str = "muc#roomconfig_presencebroadcast";
pub(super) const PRIVATE_MESSAGES: &str = "muc#roomconfig_allowpm";
pub(super) const HISTORY_MAX: &str = "muc#maxhistoryfetch";
pub(super) const CHANGE_SUBJECT: &str = "muc#roomconfig_changesubject";
pub(super) const ALLOW_INVITES: &str = "muc#roomconfig_allowinvites";

const ROLES: [&str; 3] = ["moderator", "participant", "visitor"];
const PRIVATE_MESSAGE_SENDERS: [&str; 4] = ["anyone", "participants", "moderators", "none"];
const WHOIS_OPTIONS: [&str; 2] = ["moderators", "anyone"];

/// What an owner decides. The labels in [`SWITCHES`] and [`RoomConfig::form`] say what each field means.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(super) struct RoomConfig {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) description: String,
    #[prost(string, tag = "3")]
    pub(super) language: String,
    #[prost(bool, tag = "4")]
    pub(super) persistent: bool,
    #[prost(bool, tag = "5")]
    pub(super) public: bool,
    #[prost(bool, tag = "6")]
    pub(super) moderated: bool,
    #[prost(bool, tag = "7")]
    pub(super) members_only: bool,
    #[prost(bool, tag = "8")]
    pub(super) non_anonymous: bool,
    #[prost(bool, tag = "9")]
    pub(super) password_protected: bool,
    /// In plain text: invitations and the owner's form carry it (§7.8.2).
    #[prost(string, tag = "10")]
    pub(super) password: String,
    #[prost(bool, tag = "11")]
    pub(super) change_subject: bool,
    #[prost(bool, tag = "12")]
    pub(super) allow_invites: bool,
    /// One of [`PRIVATE_MESSAGE_SENDERS`].
    #[prost(string, tag = "13")]
    pub(super) private_messages: String,
    #[prost(uint32, optional, tag = "14")]
    pub(super) occupants_max: Option<u32>,
    /// Some of [`ROLES`].
    #[prost(string, repeated, tag = "15")]
    presence_broadcast: Vec<String>,
    #[prost(uint32, tag = "16")]
    pub(super) history_max: u32,
    #[prost(bool, tag = "17")]
    pub(super) archived: bool,
    #[prost(bool, tag = "18")]
    pub(super) logged: bool,
    #[prost(bool, tag = "19")]
    pub(super) forward_mentions: bool,
    #[prost(bool, tag = "20")]
    pub(super) forward_messages: bool,
}

/// The password is left out.
impl fmt::Debug for RoomConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RoomConfig")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A boolean field: its name, its label, and its place in the configuration.
type Switch = (&'static str, &'static str, fn(&mut RoomConfig) -> &mut bool);

#[rustfmt::skip]
const SWITCHES: &[Switch] = &[
    ("muc#roomconfig_persistentroom", "Keep the room when it is empty", |c| &mut c.persistent),
    ("muc#roomconfig_publicroom", "List the room in the directory", |c| &mut c.public),
    ("muc#roomconfig_moderatedroom", "Only members enter with voice", |c| &mut c.moderated),
    ("muc#roomconfig_membersonly", "Only members may enter", |c| &mut c.members_only),
    (ALLOW_INVITES, "Members may invite to a members-only room", |c| &mut c.allow_invites),
    (CHANGE_SUBJECT, "Participants may change the subject", |c| &mut c.change_subject),
    ("muc#roomconfig_enablearchiving", "Keep messages in the archive", |c| &mut c.archived),
    ("muc#roomconfig_enablelogging", "Warn occupants that the room is publicly logged", |c| &mut c.logged),
    ("muc#roomconfig_forwardmentions", "Notify absent members of mentions", |c| &mut c.forward_mentions),
    ("heronry#forward_messages", "Notify absent members of every message", |c| &mut c.forward_messages),
    (PASSWORD_PROTECTED, "Entering needs the password", |c| &mut c.password_protected),
];

impl RoomConfig {
    /// The configuration of an instant room: temporary, public, open, unmoderated, semi-anonymous.
    pub(super) fn initial(limits: &Limits) -> Self {
        Self {
            public: true,
            private_messages: "anyone".to_owned(),
            presence_broadcast: ROLES.map(str::to_owned).into(),
            history_max: limits.history_messages_max.min(20),
            archived: true,
            forward_mentions: true,
            ..Self::default()
        }
    }

    /// Whether the presence of occupants with this role is broadcast.
    pub(super) fn broadcasts(&self, role: Role) -> bool {
        self.presence_broadcast.iter().any(|shown| shown == role.as_str())
    }

    pub(super) fn allows_private_messages(&self, from: Role) -> bool {
        match self.private_messages.as_str() {
            "anyone" => true,
            "participants" => from >= Role::Participant,
            "moderators" => from == Role::Moderator,
            _ => false,
        }
    }

    /// Whether the change from `before` can remove, show or hide occupants.
    pub(super) fn affects_occupants(&self, before: &Self) -> bool {
        (self.members_only && !before.members_only) || self.presence_broadcast != before.presence_broadcast
    }

    /// The form, with the current values.
    pub(super) fn form(mut self) -> Form {
        let mut form = Form::new(Kind::Form, FORM_CONFIG)
            .with(field(FieldType::TextSingle, NAME, "Name", [&self.name]))
            .with(field(
                FieldType::TextSingle,
                DESCRIPTION,
                "Description",
                [&self.description],
            ))
            .with(field(FieldType::TextSingle, LANGUAGE, "Language", [&self.language]));
        form.title = Some("Room configuration");
        for (var, label, switch) in SWITCHES {
            form.fields
                .push(field(FieldType::Boolean, var, label, [u8::from(*switch(&mut self))]));
        }
        let max = self
            .occupants_max
            .map_or_else(|| "none".to_owned(), |max| max.to_string());
        let mut sizes = vec!["none", "10", "20", "30", "50", "100", "1000"];
        if !sizes.contains(&max.as_str()) {
            sizes.push(&max);
        }
        let whois = WHOIS_OPTIONS[usize::from(self.non_anonymous)];
        let broadcast = field(
            FieldType::ListMulti,
            PRESENCE_BROADCAST,
            "Roles whose presence is shown",
            &self.presence_broadcast,
        );
        form.with(field(FieldType::TextPrivate, PASSWORD, "Password", [&self.password]))
            .with(Field {
                is_open: true,
                ..choice(OCCUPANTS_MAX, "Most occupants", &max, &sizes)
            })
            .with(choice(WHOIS, "Who sees real addresses", whois, &WHOIS_OPTIONS))
            .with(choice(
                PRIVATE_MESSAGES,
                "Who may send private messages",
                &self.private_messages,
                &PRIVATE_MESSAGE_SENDERS,
            ))
            .with(Field {
                options: ROLES.map(str::to_owned).into(),
                ..broadcast
            })
            .with(field(
                FieldType::TextSingle,
                HISTORY_MAX,
                "Most messages sent on entering",
                [self.history_max],
            ))
    }

    /// Takes the values of a submitted form. Fields that it leaves out keep theirs; unknown ones are ignored (XEP-0004
    /// §3.1).
    ///
    /// # Errors
    /// `not-acceptable` with the name of the field (§10.1.3).
    pub(super) fn submit(&mut self, form: &Form, limits: &Limits) -> Result {
        for field in form.own_fields() {
            self.set(field, limits)?;
        }
        // Some clients set nothing but the password, and must not be left with an open room.
        if form.value(PASSWORD_PROTECTED).is_none() && form.value(PASSWORD).is_some() {
            self.password_protected = !self.password.is_empty();
        }
        if self.password_protected && self.password.is_empty() {
            return Err(invalid(PASSWORD, "a password for a password-protected room"));
        }
        Ok(())
    }

    fn set(&mut self, field: &Field, limits: &Limits) -> Result {
        let var = field.var.as_str();
        let value = || match field.values.as_slice() {
            [] => Ok(""),
            [value] => Ok(value.as_str()),
            _ => Err(invalid(var, "one value")),
        };
        let text = |max| value().and_then(|text| check_size(var, text.len(), max).map(|()| text.to_owned()));
        let number = || value()?.trim().parse::<u32>().map_err(|_| invalid(var, "a number"));
        let one_of = |options: &[&str], value: &str| {
            let chosen = options.contains(&value).then(|| value.to_owned());
            chosen.ok_or_else(|| invalid(var, &options.join(" or ")))
        };
        match var {
            NAME => self.name = text(limits.name_bytes_max)?,
            DESCRIPTION => self.description = text(limits.text_bytes_max)?,
            LANGUAGE => self.language = text(limits.name_bytes_max)?,
            PASSWORD => self.password = text(limits.text_bytes_max)?,
            OCCUPANTS_MAX if matches!(value()?, "none" | "0") => self.occupants_max = None,
            OCCUPANTS_MAX => self.occupants_max = Some(number()?),
            HISTORY_MAX => self.history_max = number()?.min(limits.history_messages_max),
            WHOIS => self.non_anonymous = one_of(&WHOIS_OPTIONS, value()?)? == "anyone",
            PRIVATE_MESSAGES => self.private_messages = one_of(&PRIVATE_MESSAGE_SENDERS, value()?)?,
            PRESENCE_BROADCAST => {
                let roles = field.values.iter().filter(|role| !role.is_empty());
                self.presence_broadcast = roles.map(|role| one_of(&ROLES, role)).collect::<Result<_>>()?;
                self.presence_broadcast.sort_unstable();
                self.presence_broadcast.dedup();
            }
            _ => {
                if let Some((.., switch)) = SWITCHES.iter().find(|(name, ..)| *name == var) {
                    *switch(self) = boolean(value()?).ok_or_else(|| invalid(var, "true or false"))?;
                }
            }
        }
        Ok(())
    }
}

/// A field with a label. Empty values are left out.
pub(super) fn field(
    type_: FieldType,
    var: &str,
    label: &'static str,
    values: impl IntoIterator<Item: ToString>,
) -> Field {
    let values = values
        .into_iter()
        .map(|value| value.to_string())
        .filter(|value| !value.is_empty());
    Field {
        label: Some(label),
        ..Field::of(type_, var, values.collect())
    }
}

/// A field that has to be filled in.
pub(super) fn required(type_: FieldType, var: &str, label: &'static str) -> Field {
    Field {
        required: true,
        ..field(type_, var, label, [""])
    }
}

/// A field whose value is one of `options`.
pub(super) fn choice(var: &str, label: &'static str, value: &str, options: &[&str]) -> Field {
    let options = options.iter().map(ToString::to_string).collect();
    Field {
        options,
        ..field(FieldType::ListSingle, var, label, [value])
    }
}

pub(super) fn invalid(var: &str, expected: &str) -> StanzaError {
    StanzaError::not_acceptable().with_text(format!("{var}: expected {expected}"))
}
