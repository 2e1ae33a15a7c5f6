//! Settings and limits of room services: what the operator decides. What a room's owner decides is in
//! the room's configuration.

use crate::engine::Creators;
use heronry_units as units;
use heronry_xmpp::jid::BareJid;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The room services of a cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The label of each domain's service; empty if there are none.
    pub label: Box<str>,
    /// Who may create rooms.
    pub creators: Creators,
    /// Whether a new room admits only its creator until it is configured (XEP-0045 §10.1.1).
    pub lock_new_rooms: bool,
}

/// `[muc]`: rooms (XEP-0045).
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Muc")]
pub struct Section {
    /// The label of each domain's room service: `conference.example.org` is that of `example.org`. When empty there are no rooms. A
    /// domain has none either if that name is one of `domains` or its pubsub service.
    pub service: String,
    /// Who may create rooms: `everybody`, accounts of the service's own `domain`, or `admins` alone. Accounts in `auth.admins` always
    /// may, anonymous ones never.
    pub create: Creators,
    /// Whether a new room admits only its creator until that has configured it, as XEP-0045 requires. Switch it off for clients that
    /// enter a room and never configure it.
    pub lock_new_rooms: bool,
}

impl Default for Section {
    fn default() -> Self {
        Self {
            service: "conference".to_owned(),
            create: Creators::Domain,
            lock_new_rooms: true,
        }
    }
}

impl Section {
    /// The settings of shards.
    pub fn settings(&self) -> Settings {
        Settings {
            label: self.service.as_str().into(),
            creators: self.create,
            lock_new_rooms: self.lock_new_rooms,
        }
    }

    /// The key whose value cannot be used with these domains, and why.
    pub fn problem(&self, domains: &[String]) -> Option<(&'static str, String)> {
        let label = &self.service;
        let mut services = domains.iter().map(|domain| format!("{label}.{domain}"));
        let is_prepared = |service: &str| BareJid::new(None, service).is_ok_and(|jid| jid.domain() == service);
        // An IP address has no subdomains, whatever the label.
        if label.is_empty() || *label == Self::default().service || services.all(|service| is_prepared(&service)) {
            return None;
        }
        Some((
            "muc.service",
            format!("is `{label}`, which is no label of a domain in lower case"),
        ))
    }
}

/// `[limits.muc]`: what rooms keep and do.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Muc")]
pub struct Limits {
    /// Occupants of one room; beyond it: `service-unavailable`, except for a few admins and owners.
    pub occupants_max: u32,
    /// Occupants of one room whose presence is broadcast; beyond it: only that of moderators is.
    pub shown_occupants_max: u32,
    /// Affiliations of one room; beyond it: `policy-violation`.
    pub affiliations_max: u32,
    /// Rooms in one shard that one account has created; beyond it: `not-allowed`.
    pub rooms_per_creator_max: usize,
    /// Rooms that one session is in; beyond it: `policy-violation`.
    pub rooms_per_session_max: usize,
    /// Messages that an entering occupant gets. Older ones are in the archive.
    pub history_messages_max: u32,
    /// Bytes of a message or iq for occupants, below `limits.stanza_bytes_max` because the room adds to it; beyond it: `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub message_bytes_max: usize,
    /// Bytes of an occupant's presence, and of a message that sets the subject; beyond it: `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub presence_bytes_max: usize,
    /// Bytes of a room's description and password, and of a reason; beyond it: `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub text_bytes_max: usize,
    /// Bytes of a nickname, a room's name, and a hat's title and URI; beyond it: `not-acceptable`.
    #[serde(with = "units::Bytes")]
    pub name_bytes_max: usize,
    /// Hats of one room; beyond it: `policy-violation`.
    pub hats_max: usize,
    /// Items of one request or one page of a list, wearers of hats, and members that are notified of one message.
    pub items_max: usize,
    /// Searches for rooms that one shard has under way; beyond it: `resource-constraint`.
    pub searches_max: usize,
    /// Messages and changes of rooms that wait for one shard of occupants; beyond it: messages and presence for their rooms get `resource-constraint`.
    pub backlog_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            occupants_max: 20_000,
            shown_occupants_max: 200,
            affiliations_max: 50_000,
            rooms_per_creator_max: 256,
            rooms_per_session_max: 128,
            history_messages_max: 50,
            message_bytes_max: 192 << 10,
            presence_bytes_max: 8 << 10,
            text_bytes_max: 1 << 10,
            name_bytes_max: 256,
            hats_max: 16,
            items_max: 500,
            searches_max: 64,
            backlog_max: 16_384,
        }
    }
}
