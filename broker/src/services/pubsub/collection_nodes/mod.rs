//! XEP-0248: PubSub Collection Nodes: nodes that have other nodes as children, and tell of them.
//!
//! A child and its collections are entities of different shards (`docs/decisions/0013-collection-nodes.md`). The child knows its parents
//! (`pubsub#collection`) and tells them what happens to it; a collection knows its children, tells its subscribers, and its own parents.
//! What they owe each other are durable effects ([`notice`]). Before one becomes the other's, it is asked ([`relation`]).
//!
//! `associating`: who becomes a child of whom; `relaying`: how news go up, `root`: where they end; `rows`: what a collection keeps.

mod associating;
pub mod notice;
pub(crate) mod relation;
mod relaying;
mod root;
pub(crate) mod rows;

pub(crate) use associating::{Kinship, default_form};

use heronry_xmpp::spec::Spec;

/// What a service says of it (§5.1).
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

/// How far above a node news of it go.
pub(crate) const DEPTH_MAX: u32 = 16;
