//! Decisions of the broker: everything that Heronry can decide without I/O.
//!
//! This crate never learns the time, a random number, a socket or a file except as an argument. A caller feeds it frames, messages and the time;
//! it answers with writes to make durable and with messages to send. What XMPP itself is, for devices and servers alike, is in [`heronry_xmpp`].
//!
//! - [`edge`]: one connection of a device, from its first byte to its last;
//! - [`shard`]: the engine: sessions, terms, transactions, and durable effects between shards;
//! - [`account`]: what an account does: roster, presence, messages, and the extensions that it answers;
//! - [`archive`]: the message archives of accounts and rooms;
//! - [`pubsub`]: pubsub nodes, and who is notified of their items;
//! - [`mqtt`]: sessions of MQTT clients, and pubsub nodes as their topics;
//! - `foreign`: routing for addresses of other domains; [`component`]: those that components serve;
//! - [`federation`]: streams with other servers, and the queues that wait for them;
//! - [`things`]: registry, provisioning, and the bridge and twins of things;
//! - `services`: which kind of entity answers for which address;
//! - [`extensions`]: every document that is followed; [`tables`]: every kind of row, and what becomes of it;
//! - [`levels`]: what each feature level of a cluster has added;
//! - [`link`]: messages between edges and shards; [`feature`]: what an extension may see and cause;
//! - `testkit` (a feature): a whole cluster in one thread under virtual time.

mod config;
pub mod edge;
mod engine;
pub mod extensions;
pub mod feature;
pub mod federation;
mod lazy_box;
pub mod levels;
pub mod link;
pub mod rows;
mod services;
pub mod shard;
pub mod sizes;
pub mod tables;
#[cfg(any(test, feature = "testkit"))]
pub mod testkit;

pub use engine::component;
pub use services::*;

/// What an account does: roster, presence, messages, and the extensions that it answers.
pub mod account {
    pub use crate::engine::account::*;
    pub use crate::pubsub::pep::{avatars, vcard_temp, vcard4};
}
