//! The port for operators: `/healthz`, `/readyz`, `/metrics`, the console, the admin API and the Admin service, over
//! HTTP/1.1 and HTTP/2.
//!
//! It listens on loopback unless told otherwise. Health and metrics are for everybody who reaches it; the API and the
//! Admin service want the token, a key or a session.

mod access;
pub mod account_file;
mod accounts;
mod api;
pub mod apply;
mod audit;
pub mod backup;
mod bans;
mod browsing;
mod caller;
mod clearances;
mod cluster;
pub mod commands;
mod console;
pub mod credentials;
mod decoding;
pub mod demo;
pub mod devices;
mod domains;
mod erasure_guard;
pub mod erasure_preview;
pub mod erasures;
mod errands;
mod grpc;
mod guard;
mod http;
mod identities;
mod import;
mod inspection;
pub mod key_file;
pub mod keys;
mod metrics;
pub mod mqtt_client;
pub mod node_requests;
mod overview;
mod policy;
pub mod policy_file;
mod process;
pub mod reports;
pub mod retained;
mod rules;
pub mod schemas;
pub mod self_test;
mod server;
mod service;
pub mod sessions;
mod settling;
mod stanzas;
pub mod stored_messages;
pub mod streams;
pub mod things;
pub mod token;
mod topics;
mod transport;
mod trust;

pub use self::access::LINK_LIFETIME;
pub use self::api::{Call, Encoding, Events, NodeName, Page, Paging, StreamRecord, Time, answers, calls};
pub use self::bans::BANS_AT_ONCE_MAX;
pub use self::metrics::METRICS;

pub use heronry_node_config::admin_role::Role;

pub use self::{
    caller::Caller,
    server::{Admin, AdminAddress, AdminOptions, operate},
    token::Token,
};
