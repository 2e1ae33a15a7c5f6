//! XEP-0060: Publish-Subscribe.
//!
//! A pubsub node is an entity of its own (`docs/decisions/0011-publish-subscribe.md`). [`Evaluation`] is one evaluation
//! of a node, with a file for each group of use cases. [`PubsubService`] carries out its effects: subscribers are
//! notified in their own shards.
//!
//! - [`address`], [`payload`], [`config`], [`options`]: parsing of requests;
//! - `create`, `configure`, `reconfigured`, `publish`, `remove`, `items`, `subscribe`, `subscribers`, `affiliations`,
//!   `approval`, `info`: §5 to §8;
//! - `access`, `rules`, `unowned`: the rights that a node gives, and those that its domain's policy gives;
//! - [`labels`]: security labels of items;
//! - `due`, `offline`, `depart`, `bounces`: changes to a node without a request;
//! - [`aggregator`]: nodes whose items are reductions of other nodes' items;
//! - `gather`, `listing`, `merging`: service-wide queries;
//! - [`rows`], `index`: rows of nodes and of shards; [`effect`]: durable effects between shards.

mod access;

mod affiliations;
pub mod aggregator;
mod approval;
pub mod archive;
pub mod attachments;
mod body;
mod bounces;
pub mod chaining;
pub mod collection_nodes;
pub mod compare_and_publish;
pub(crate) mod config;
mod configure;
mod create;
mod depart;
mod due;
pub mod effect;
pub(crate) mod errors;
mod evaluation;
mod event;
pub(crate) mod features;
pub mod form_discovery;
mod gather;
mod index;
mod info;
mod items;
pub mod labels;
mod limits;
mod listing;
mod merging;
pub mod node_search;
mod office;
mod offline;
mod options;
pub mod order_by;
pub mod payload;
pub mod pep;
mod pressure;
mod publish;
mod reconfigured;
mod remove;
pub(crate) mod rows;
pub(crate) mod rules;
pub(crate) mod shard;
pub mod since;
pub mod social_feed;
pub(crate) mod split;
mod subscribe;
mod subscribers;
mod tenure;
pub(crate) mod topic;
pub mod types;
mod unowned;
mod void;

pub(crate) use shard::{Pubsub, PubsubService};

pub use crate::engine::Creators;
pub use crate::engine::account::roster::relation::RosterRelation;
pub use crate::link::address;
pub use limits::Limits;

pub(crate) use access::Found;
pub(crate) use address::{NodeAddress, NodeId, node_of_notification};
pub(crate) use approval::Verdict;
pub(crate) use body::ATOM;
pub(crate) use body::of_notification as body_of;
pub(crate) use config::{AccessModel, Config, NodeType, SendLast};
pub(crate) use create::default_config;
pub(crate) use errors::nodeid_required;
pub(crate) use evaluation::{Answer, Evaluation, Node, NodeEffect, Refusal, Waiver};
pub(crate) use event::{item_element, items_event};
pub(crate) use gather::{NS_COMMANDS, Question, described_command, is_get_pending, pending_asked, pending_node};
pub(crate) use index::{
    LeftoverRow, NodeCountRow, NodeOfShardRow, deadline_key, entity_at_accounts_prefix, entity_key, entity_prefix,
    event_key, events_prefix, leftover_key, leftovers_prefix, node_count_key, node_of_account_of_entity,
    node_of_entity, node_of_shard_key, nodes_prefix, notifying_key, notifyings_prefix, subscriber_key,
    subscribers_prefix, term_key,
};
pub(crate) use info::service_info;
pub(crate) use listing::Listing;
pub(crate) use merging::Merging;
pub(crate) use options::Options;
pub use payload::node_of;
pub(crate) use payload::{Action, keeps_payload};

pub(crate) use rows::{
    Affiliation, ItemRow, NodeRow, StateRow, SubscriptionRow, node_key, of_node, state_key, subscriber_of,
};

use heronry_xmpp::spec::Spec;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0060",
    title: "Publish-Subscribe",
    version: "1.30.0",
    host_features: &[],
    account_features: &[],
};
