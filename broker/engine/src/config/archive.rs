//! Archive policy: the classes of messages, and how long a domain keeps each.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::engine::Config;
use crate::engine::account::chat_state;
use heronry_units as units;
use heronry_xmpp::stanza::{Kind, MessageType, Stanza};
use heronry_xmpp::xep::{hints::Hints, mam};
use heronry_xmpp::xml::{CLIENT, Element};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Namespaces of what is part of a conversation without a body: XEP-0184, 0333, 0380, 0424, 0444, 0353, 0249, 0447,
/// 0452.
pub(crate) const CONVERSATION: [&str; 9] = [
    "urn:xmpp:receipts",
    "urn:xmpp:chat-markers:0",
    "urn:xmpp:eme:0",
    "urn:xmpp:message-retract:1",
    "urn:xmpp:reactions:0",
    "urn:xmpp:jingle-message:0",
    "jabber:x:conference",
    "urn:xmpp:sfs:0",
    "urn:xmpp:mmn:0",
];

/// A kind of message that has a retention of its own. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Class {
    /// A conversation between two parties, and what its sender wants stored (XEP-0334 §4.4).
    Chat = 0,
    /// The same in a room.
    Groupchat = 1,
    /// A headline with a body.
    Headline = 2,
    /// A message that only a program reads: sensor data, commands.
    Data = 3,
}

/// Which accounts have an archive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum Accounts {
    /// Those that use it.
    #[default]
    OnUse,
    /// All.
    Always,
    /// None.
    Never,
}

/// What a domain and its rooms archive. A retention of zero keeps nothing, [`Duration::MAX`] keeps for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Which accounts have an archive.
    pub accounts: Accounts,
    /// Retention of [`Class::Chat`].
    pub chat: Duration,
    /// Retention of [`Class::Groupchat`].
    pub groupchat: Duration,
    /// Retention of [`Class::Headline`].
    pub headline: Duration,
    /// Retention of [`Class::Data`].
    pub data: Duration,
}

/// The policies of all domains.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policies {
    /// For domains without one of their own.
    pub default: Policy,
    /// By served domain.
    pub domains: BTreeMap<Box<str>, Policy>,
}

/// `[limits.archive]`: the message archives of accounts and rooms.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Archive")]
pub struct Limits {
    /// Size of the messages of one kind (`chat`, `groupchat`, `headline`, `data`) in one archive; beyond it the oldest eighth is deleted.
    #[serde(with = "units::Bytes")]
    pub bytes_max: usize,
    /// Messages in a page of results; the client asks for the next page.
    #[serde(with = "units::U32")]
    pub page_messages_max: usize,
    /// Size of a page of results, which has one message at least. No more than `limits.stanza_bytes_max` counts.
    #[serde(with = "units::Bytes")]
    pub page_bytes_max: usize,
    /// Addresses in the archiving preferences of an account (XEP-0441); beyond it the request gets `resource-constraint`.
    #[serde(with = "units::U32")]
    pub preferences_max: usize,
}

impl Class {
    /// The class of a message. Errors, chat states, results of other archives and what its sender wants in no archive
    /// (XEP-0334 §4.1, §4.2) have none.
    pub fn of(stanza: &Stanza) -> Option<Self> {
        let Kind::Message(type_) = stanza.kind else { return None };
        let message = stanza.root_element().ok()?;
        let hints = Hints::of(&message);
        if type_ == MessageType::Error || mam::is_result(stanza) || hints.no_store || Hints::forbid_archive(&message) {
            return None;
        }
        if !hints.store && !message.children().any(is_conversation) {
            return (stanza.payload().is_some() && !chat_state::is_all(stanza)).then_some(Self::Data);
        }
        Some(match type_ {
            MessageType::Groupchat => Self::Groupchat,
            MessageType::Headline if !hints.store => Self::Headline,
            _ => Self::Chat,
        })
    }

    /// The class with this number in rows.
    pub fn of_number(number: u32) -> Option<Self> {
        [Self::Chat, Self::Groupchat, Self::Headline, Self::Data]
            .into_iter()
            .find(|class| *class as u32 == number)
    }
}

pub(crate) fn is_conversation(child: &Element) -> bool {
    match (child.name(), child.ns()) {
        ("body" | "subject", CLIENT) => true,
        // Sensor data asks for receipts, too.
        ("request" | "markable", _) => false,
        ("x", ns @ "http://jabber.org/protocol/muc#user") => child.child("invite", ns).is_some(),
        (_, ns) => CONVERSATION.contains(&ns),
    }
}

impl Policy {
    /// How long messages of a class are kept.
    pub const fn retention(&self, class: Class) -> Duration {
        match class {
            Class::Chat => self.chat,
            Class::Groupchat => self.groupchat,
            Class::Headline => self.headline,
            Class::Data => self.data,
        }
    }
}

impl Default for Policy {
    fn default() -> Self {
        let year = Duration::from_hours(365 * 24);
        Self {
            accounts: Accounts::default(),
            chat: year,
            groupchat: year,
            headline: Duration::ZERO,
            data: Duration::ZERO,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bytes_max: 256 << 20,
            page_messages_max: 100,
            page_bytes_max: 64 << 10,
            preferences_max: 256,
        }
    }
}

impl Config {
    /// The archive policy of a served domain, or of a service within one.
    #[inline]
    pub fn archive_policy(&self, domain: &str) -> &Policy {
        let Policies { default, domains } = &self.archive;
        if domains.is_empty() {
            return default;
        }
        let served = if self.serves(domain) {
            Some(domain)
        } else {
            self.domain_of(domain)
        };
        served.and_then(|domain| domains.get(domain)).unwrap_or(default)
    }
}
