//! The process around the broker: configuration, command line, admin port, telemetry, certificates, and the broker's
//! own wiring. Nothing here decides a question of the protocol.
//!
//! - [`config`]: every key with its default, from flags, environment and file;
//! - [`links`]: what goes between this node's edge and shards and those of others;
//! - [`node`]: a cluster node, put together from its edge (`edge`) and its shards (`shard`);

mod account_file;
pub mod admin;
mod backup;
mod by_shard;
pub mod cli;
mod clock;
pub mod config;
pub mod data;
mod edge;
mod gateways;
mod health;
mod incidents;
mod key_file;
pub mod links;
mod login;
pub mod node;
mod policy_file;
mod quotas;
mod shard;
mod sinks;
mod start_error;
mod stop_order;
pub mod telemetry;
mod text_file;
pub mod tls;
mod upload;
mod wire;

pub use start_error::StartError;
