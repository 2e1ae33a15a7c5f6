//! Accounts: the handling of stanzas from their devices and to them. RFC 6121, and a module for each extension that
//! accounts answer.
//!
//! - [`delivery`]: which devices get a stanza (RFC 6121 §8.5); [`stored`]: messages that wait while none can;
//! - [`roster`], [`subscription`], [`presence`]: contacts and their presence;
//! - [`management`]: creating, listing and removing accounts; [`registration`]: by their owners; [`commands`]: by
//!   administrators.

mod admission;
pub(crate) mod amp;
pub mod anonymous;
pub mod archive;
pub mod avatars;
pub mod vcard4;
pub mod vcard_temp;

pub mod avatar;
pub mod blocking;
pub mod blocking_reports;
pub(crate) mod capabilities;
pub mod carbons;
pub mod chat_state;
pub mod commands;
pub mod delivery;
pub mod disco;
pub mod entity_time;
pub mod external_services;
pub(crate) mod foreign_interests;
pub mod gateway_inbox;
pub mod gateway_store;
pub mod label_catalogue;
pub mod last_activity;
pub mod management;
pub mod multicast;
pub(crate) mod nodes;
pub(crate) mod notices;
pub mod ping;
pub mod presence;
pub mod private_xml;
pub mod push;
pub mod registration;
pub mod roster;
pub mod session_establishment;
pub mod stored;
pub mod stored_retrieval;
pub mod subscription;
pub(crate) mod tokens;
pub mod uses;

pub mod version;
