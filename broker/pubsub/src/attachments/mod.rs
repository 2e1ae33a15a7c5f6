//! XEP-0470: Pubsub Attachments. An entity that may publish to a node may attach data to its items, and a summary
//! counts all attachments.
//!
//! The attachments of an item are the items of a separate node, one for each attaching entity; the first attachment
//! creates that node. Target, attachment and summary nodes are entities of different shards. The target node authorizes
//! every publish of an attachment ([`Role::Target`](super::collection_nodes::relation::Role)); the summary node
//! receives changes as a durable effect ([`Attached`]).
//!
//! [`Target`] names the nodes, [`summary`] counts attachments, and `evaluating` has the behaviour of the three kinds of
//! nodes.

mod evaluating;
mod summary;

pub(crate) use evaluating::models_of;
pub use heronry_broker_engine::link::pubsub::attachments::{Attached, NS, NS_SUMMARY};
pub(crate) use heronry_broker_engine::link::pubsub::attachments::{
    Models, Target, is_reserved, is_summary, summary_of,
};

use heronry_xmpp::spec::Spec;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0470",
    title: "Pubsub Attachments",
    version: "0.2.0",
    host_features: &[],
    account_features: SERVICE_FEATURES,
};

/// The features that a service advertises (§6).
pub(crate) static SERVICE_FEATURES: &[&str] = &[NS];
