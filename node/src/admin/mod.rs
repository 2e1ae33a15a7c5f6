//! The port for operators: `/healthz`, `/readyz`, `/metrics`, the console, the admin API and the Admin service, over
//! HTTP/1.1 and HTTP/2.
//!
//! It listens on loopback unless told otherwise. Health and metrics are for everybody who reaches it; the API and the
//! Admin service want the token, a key or a session.

mod access;
mod accounts;
mod api;
pub(crate) mod apply;
mod audit;
mod bans;
mod broker;
mod browse_replies;
mod browsing;
mod caller;
mod cluster;
mod console;
pub(crate) mod credentials;
pub(crate) mod demo;
mod devices;
mod domains;
mod dyn_broker;
mod errands;
mod grpc;
mod guard;
mod http;
mod identities;
mod import;
mod inspection;
pub(crate) mod keys;
mod metrics;
pub(crate) mod node_requests;
mod overview;
mod patience;
mod policy;
mod process;
pub(crate) mod reports;
pub(crate) mod retained;
mod rules;
pub(crate) mod self_test;
mod server;
mod service;
mod settling;
mod stanzas;
pub(crate) mod streams;
mod target;
pub(crate) mod things;
pub mod token;
mod topics;
mod transport;
mod trust;

pub(crate) use self::access::LINK_LIFETIME;
pub(crate) use self::api::{AsJson, Encoding, StreamRecord};
pub(crate) use self::bans::BANS_AT_ONCE_MAX;
pub(crate) use self::devices::sentence as incident_sentence;
pub(crate) use self::dyn_broker::DynBroker;
pub(crate) use self::metrics::METRICS;
pub(crate) use self::patience::patiently;
pub(crate) use self::target::by_one_map;
pub use heronry_cluster::bans::{Change as BanChange, Until};

pub use crate::edge::{Network, NoNetwork};

pub use self::{
    broker::{
        BackupRows, Broker, BrokerError, BrokerStatus, Cursor, NodeFigures, Probed, Recorded, SessionCursor,
        UserFilter, UserPage,
    },
    caller::{Caller, Role},
    server::{Admin, AdminAddress, AdminOptions},
    target::{ShardOfMap, Target},
    token::Token,
};
