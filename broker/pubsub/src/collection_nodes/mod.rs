//! XEP-0248: PubSub Collection Nodes: nodes that have other nodes as children and relay their notifications.
//!
//! A child and its collections are entities of different shards (`docs/decisions/0013-collection-nodes.md`). The child
//! knows its parents (`pubsub#collection`) and sends them its events; a collection knows its children, and passes their
//! events on to its subscribers and its own parents. These messages are durable effects ([`notice`]). A node is queried
//! before it becomes a child or a parent ([`relation`]).
//!
//! `associating` adds and removes children, `relaying` passes notifications up, `root` is the root collection, and
//! `rows` has the rows.

mod associating;
pub(crate) mod relation;
mod relaying;
mod root;
pub(crate) mod rows;

pub(crate) use associating::{Kinship, default_form};

pub use heronry_broker_engine::link::pubsub::notice;
use heronry_xmpp::spec::Spec;

/// The features that a service advertises (§5.1).
pub(crate) static SERVICE_FEATURES: &[&str] = &[
    "http://jabber.org/protocol/pubsub#collections",
    "http://jabber.org/protocol/pubsub#multi-collections",
];

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0248",
    title: "PubSub Collection Nodes",
    version: "0.5.0",
    host_features: &[],
    account_features: &[],
};

/// Collections that one node is a child of. Beyond: `not-allowed` with `max-nodes-exceeded`.
pub(crate) const PARENTS_MAX: usize = 16;
