//! The path of a message through a process: the [`edge`] with its sockets, the actors of each [`shard`], and the
//! [`links`] between them. Nothing here decides a question of a protocol.
//!
//! The feature `simulation` adds simulated sockets and provoked failures, for tests.

mod background;
mod by_shard;
pub mod edge;
pub mod gateways;
pub mod health;
pub mod incidents;
pub mod links;
pub mod quotas;
pub mod shard;
pub mod stop_order;
pub mod upload;
pub mod wire;
