//! Control of a running node: what the admin port and the sinks ask of it, and how a request names its shard.

mod broker;
mod dyn_broker;
pub mod patience;
mod target;

pub use heronry_cluster::bans::Change as BanChange;

pub use self::{
    broker::{
        BackupRows, Broker, BrokerError, BrokerStatus, Cursor, NodeFigures, Probed, Recorded, SessionCursor,
        UserFilter, UserPage,
    },
    dyn_broker::DynBroker,
    patience::patiently,
    target::{ShardOfMap, Target, by_one_map},
};
