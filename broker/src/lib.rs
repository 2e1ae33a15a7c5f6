//! The broker's logic: everything that Heronry can decide without I/O.
//!
//! This crate gets the time, random numbers, rows and input only as arguments. A caller feeds it frames, messages and
//! the time; it answers with writes to make durable and with messages to send. The protocols themselves, for devices
//! and servers alike, are in [`heronry_xmpp`] and [`heronry_mqtt`].
//!
//! The state machines that a caller drives:
//!
//! - [`edge`]: one connection of a client, from its first byte to its last;
//! - [`federation`]: streams with other servers;
//! - [`shard`]: the accounts, sessions and services of a set of slots;
//! - [`actors`]: the audiences and backlogs of busy entities, beside their shard;
//! - [`link`]: the messages between edges and shards.
//!
//! Inside a shard, the private module `engine` has sessions, terms, transactions and durable effects. Two parts of it
//! are public:
//!
//! - [`account`]: roster, presence, messages, and the extensions that an account answers;
//! - [`component`]: domains that external programs serve (XEP-0114).
//!
//! The services are the other entities of a shard. Each is a folder in `services/`, and the engine calls it through
//! traits:
//!
//! - [`pubsub`]: pubsub nodes and their notifications;
//! - [`mqtt`]: sessions of MQTT clients, whose topics are pubsub nodes;
//! - `muc`: multi-user chat rooms;
//! - [`things`]: registry, provisioning, and the bridge and twins of things;
//! - [`archive`]: the message archives of accounts and rooms;
//! - [`streams`]: the records of publishes, and their consumers;
//! - [`upload`]: HTTP file upload (XEP-0363).
//!
//! Shared by all of them:
//!
//! - [`extensions`]: every document that the broker follows; [`feature`]: what an extension may see and cause;
//! - [`tables`]: every kind of row and its life cycle; [`rows`]: applied rows with uncommitted writes over them;
//! - [`policy`]: a domain's access rules and settings for topics; [`identity`]: what rules know of an account;
//! - [`domains`]: domains that are added while the cluster runs, their administrators and their isolation;
//! - [`devices`]: the search for devices, and the incidents that say why one did not get a message;
//! - [`admin_access`]: the keys, sessions and audit entries of the admin port;
//! - [`quotas`]: the usage figures of domains, and what their quotas refuse;
//! - [`browse`]: what operators ask about topics, things and rooms;
//! - [`rollouts`]: what they ask about rollouts;
//! - [`levels`]: what each feature level of a cluster has added; [`sizes`]: the bounds that depend on it;
//! - `testkit` (a Cargo feature): a whole cluster in one thread under virtual time.

pub mod actors;
pub mod admin_access;
pub mod browse;
mod census;
mod config;
pub mod devices;
pub mod domains;
pub mod edge;
mod engine;
pub mod extensions;
pub mod feature;
pub mod federation;
pub mod identity;
mod lazy_box;
pub mod levels;
pub mod link;
pub mod policy;
pub mod quotas;
pub mod rollouts;
pub mod rows;
mod services;
pub mod shard;
mod shard_map;
pub mod sizes;
pub mod split;
pub mod tables;
#[cfg(feature = "testkit")]
pub mod testkit;

pub use engine::component;
pub use services::*;

/// Accounts: roster, presence, messages, and the extensions that an account answers.
pub mod account {
    pub use crate::engine::account::*;
    pub use crate::pubsub::pep::{avatars, vcard_temp, vcard4};
}
