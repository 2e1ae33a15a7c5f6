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
//! This crate has only the shard, which joins [the engine](heronry_broker_engine) and the services, and it gives their
//! modules one root. Each service is a crate of its own:
//!
//! - [`pubsub`]: pubsub nodes and their notifications;
//! - [`mqtt`]: sessions of MQTT clients, whose topics are pubsub nodes;
//! - [`muc`]: multi-user chat rooms;
//! - [`things`]: registry, provisioning, and the bridge and twins of things;
//! - [`trust`]: identities and contracts;
//! - [`archive`]: the message archives of accounts and rooms;
//! - [`streams`]: the records of publishes, and their consumers;
//! - [`upload`]: HTTP file upload (XEP-0363).
//!
//! [`extensions`] lists every document that the broker follows. `testkit`, a Cargo feature, is a whole cluster in one
//! thread under virtual time.

pub mod extensions;
mod services;
pub mod shard;
#[cfg(feature = "testkit")]
pub mod testkit;

pub use heronry_broker_archive as archive;
pub use heronry_broker_edge as edge;
pub use heronry_broker_engine::engine::{account, component};
pub use heronry_broker_engine::{
    actors, admin_access, browse, commands, devices, domains, erasure, failure_domains, feature, identity, levels,
    link, policy, quotas, rollouts, rows, sizes, split, standby, tables,
};
pub use heronry_broker_mqtt as mqtt;
pub use heronry_broker_muc as muc;
pub use heronry_broker_pubsub as pubsub;
pub use heronry_broker_streams as streams;
pub use heronry_broker_things as things;
pub use heronry_broker_trust as trust;
pub use heronry_broker_upload as upload;

/// Stanzas to and from other servers (RFC 6120).
pub mod federation {
    pub use heronry_broker_edge::server_stream as stream;
    pub use heronry_broker_engine::federation::*;
}
