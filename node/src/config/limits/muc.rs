//! `[limits.muc]`: rooms.

use heronry_broker::muc;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;

/// `[limits.muc]`: what rooms keep and do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Muc {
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
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub message_bytes_max: usize,
    /// Bytes of an occupant's presence, and of a message that sets the subject; beyond it: `not-acceptable`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub presence_bytes_max: usize,
    /// Bytes of a room's description and password, and of a reason; beyond it: `not-acceptable`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub text_bytes_max: usize,
    /// Bytes of a nickname, a room's name, and a hat's title and URI; beyond it: `not-acceptable`.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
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

impl Muc {
    pub(super) fn limits(&self) -> muc::Limits {
        muc::Limits {
            occupants_max: self.occupants_max,
            shown_occupants_max: self.shown_occupants_max,
            affiliations_max: self.affiliations_max,
            rooms_per_creator_max: self.rooms_per_creator_max,
            rooms_per_session_max: self.rooms_per_session_max,
            history_messages_max: self.history_messages_max,
            message_bytes_max: self.message_bytes_max,
            presence_bytes_max: self.presence_bytes_max,
            text_bytes_max: self.text_bytes_max,
            name_bytes_max: self.name_bytes_max,
            hats_max: self.hats_max,
            items_max: self.items_max,
            searches_max: self.searches_max,
            backlog_max: self.backlog_max,
        }
    }
}

impl Default for Muc {
    fn default() -> Self {
        let limits = muc::Limits::default();
        Self {
            occupants_max: limits.occupants_max,
            shown_occupants_max: limits.shown_occupants_max,
            affiliations_max: limits.affiliations_max,
            rooms_per_creator_max: limits.rooms_per_creator_max,
            rooms_per_session_max: limits.rooms_per_session_max,
            history_messages_max: limits.history_messages_max,
            message_bytes_max: limits.message_bytes_max,
            presence_bytes_max: limits.presence_bytes_max,
            text_bytes_max: limits.text_bytes_max,
            name_bytes_max: limits.name_bytes_max,
            hats_max: limits.hats_max,
            items_max: limits.items_max,
            searches_max: limits.searches_max,
            backlog_max: limits.backlog_max,
        }
    }
}
