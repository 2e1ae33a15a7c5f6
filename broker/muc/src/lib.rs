//! Rooms: Multi-User Chat (XEP-0045) and its extensions (`docs/messaging/rooms.md`, `docs/decisions/0019-rooms.md`).
//!
//! A room is an entity in the slot of its address, and all of its state is [`rows`]. A stanza is evaluated on a
//! [`room::Room`]: [`routing`] picks the use case, whose file writes rows and adds steps to a [`dispatch`]. [`shard`]
//! commits both, carries the dispatch to the shards of the occupants, and delivers it there.

mod absent;
mod admin;
mod affiliations;
mod avatar;
mod config;
pub(crate) mod directory;
mod disco;

mod entering;
mod hats;
mod history;
mod invitations;
mod messages;
mod occupants;
mod owner;
mod presence;
mod private;
mod registration;
mod retraction;
mod roles;
mod room;
mod routing;
mod rows;
pub(crate) mod shard;
pub mod split;
mod sweep;

pub(crate) use disco::SPECS;
pub use heronry_broker_engine::config::muc::{Limits, Section, Settings};
pub use heronry_broker_engine::link::rooms as dispatch;
pub use shard::{RoomService, Rooms};

use heronry_xmpp::stanza::StanzaError;

/// The outcome of a use case. After an error nothing of it is written or sent.
type Result<T = ()> = std::result::Result<T, StanzaError>;
