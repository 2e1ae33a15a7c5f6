//! Settings and limits of room services: what the operator decides. What a room's owner decides is in [`super::config`].

use crate::pubsub::Creators;

/// The room services of a cluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Their domains, prepared.
    pub services: Vec<Box<str>>,
    /// Who may create rooms.
    pub creators: Creators,
    /// Whether a new room admits only its creator until it is configured (XEP-0045 §10.1.1).
    pub lock_new_rooms: bool,
}

impl Settings {
    /// The defaults for a broker that serves `domain`.
    pub fn of_domain(domain: &str) -> Self {
        Self {
            services: vec![format!("conference.{domain}").into()],
            creators: Creators::Domain,
            lock_new_rooms: true,
        }
    }
}

/// Bounds of rooms, each with what happens when it is reached.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Occupants of one room. Beyond: `service-unavailable`, except for a few admins and owners.
    pub occupants_max: u32,
    /// Occupants of one room whose presence is broadcast. Beyond: only that of moderators is.
    pub shown_occupants_max: u32,
    /// Affiliations of one room. Beyond: `policy-violation`.
    pub affiliations_max: u32,
    /// Rooms in one shard that one account has created. Beyond: `not-allowed`.
    pub rooms_per_creator_max: usize,
    /// Rooms that one session is in. Beyond: `policy-violation`.
    pub rooms_per_session_max: usize,
    /// Messages that an entering occupant gets. Older ones are in the archive.
    pub history_messages_max: u32,
    /// Bytes of a message or iq for occupants; what the room adds has to fit into their limit for stanzas. Beyond: `not-acceptable`.
    pub message_bytes_max: usize,
    /// Bytes of an occupant's presence, and of a message that sets the subject. Beyond: `not-acceptable`.
    pub presence_bytes_max: usize,
    /// Bytes of a room's description and password, and of a reason. Beyond: `not-acceptable`.
    pub text_bytes_max: usize,
    /// Bytes of a nickname, a room's name, and a hat's title and URI. Beyond: `not-acceptable`.
    pub name_bytes_max: usize,
    /// Hats of one room. Beyond: `policy-violation`.
    pub hats_max: usize,
    /// Items of one request or one page of a list, wearers of hats, and members that are notified of one message.
    pub items_max: usize,
    /// Searches for rooms that one shard has under way. Beyond: `resource-constraint`.
    pub searches_max: usize,
    /// Dispatches that wait for one shard of occupants. Beyond: messages and presence for their rooms get `resource-constraint`.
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
