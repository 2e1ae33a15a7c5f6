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
mod bounces;
pub mod chaining;
pub mod collection_nodes;
pub mod compare_and_publish;
pub(crate) mod config;
mod configure;
mod create;
mod depart;
mod due;
pub(crate) mod errors;
mod evaluation;
mod event;
mod exclusions;
pub(crate) mod features;
pub mod form_discovery;
mod gather;
mod index;
mod info;
mod items;
pub mod labels;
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
pub mod shard;
pub mod since;
pub mod social_feed;
pub mod split;
mod subscribe;
mod subscribers;
mod tenure;
pub mod topic;
pub mod types;
mod unowned;
mod void;

pub use shard::{Pubsub, PubsubService};
pub use tenure::node_reliance;

pub use heronry_broker_engine::config::pubsub::Limits;
pub use heronry_broker_engine::engine::Creators;
pub use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
pub use heronry_broker_engine::link::address;
pub use heronry_broker_engine::link::pubsub as effect;

pub(crate) use access::Found;
pub(crate) use approval::Verdict;
pub(crate) use config::{AccessModel, Config, NodeType, SendLast};
pub(crate) use create::default_config;
pub(crate) use errors::nodeid_required;
pub(crate) use evaluation::{Answer, Evaluation, Node, NodeEffect, Refusal, Waiver};
pub(crate) use event::{item_element, items_event};
pub(crate) use gather::{NS_COMMANDS, Question, described_command, is_get_pending, pending_asked, pending_node};
pub(crate) use heronry_broker_engine::actors::body::ATOM;
pub(crate) use index::{
    LeftoverRow, NodeOfShardRow, deadline_key, entity_at_accounts_prefix, entity_key, entity_prefix, event_key,
    events_prefix, leftover_key, leftovers_prefix, node_of_account_of_entity, node_of_entity, node_of_shard_key,
    nodes_prefix, notifying_key, notifyings_prefix, subscriber_key, subscribers_prefix, term_key,
};
pub(crate) use info::service_info;
pub(crate) use listing::Listing;
pub(crate) use merging::Merging;
pub use payload::node_of;
pub(crate) use payload::{Action, keeps_payload};

pub(crate) use rows::{Affiliation, ItemRow, NodeRow, SubscriptionRow, state_key};
pub use rows::{StateRow, node_key, of_node};

use heronry_xmpp::spec::Spec;

/// The document.
pub static SPEC: Spec = Spec {
    document: "XEP-0060",
    title: "Publish-Subscribe",
    version: "1.30.0",
    host_features: &[],
    account_features: &[],
};
