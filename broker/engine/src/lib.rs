//! The engine of a shard, and all that its services share. It knows no service: they implement
//! [`Service`](engine::Service) and the [hooks](engine::hooks), and `heronry_broker` puts the parts together.
//!
//! - [`engine`]: sessions, accounts, terms, transactions, durable effects, and the decision about every right;
//! - [`actors`]: the audiences and backlogs of busy entities, beside their shard;
//! - [`federation`]: streams with other servers.
//!
//! Stored data has to open and cluster nodes have to understand each other whichever services run, so the data of all
//! services is declared here:
//!
//! - [`config`]: settings and addresses; [`profiles`]: the mappings for MQTT devices that the configuration names;
//! - [`tables`]: every kind of row and its life cycle; [`rows`]: applied rows with uncommitted writes over them;
//! - [`link`]: the messages between edges and shards;
//! - [`levels`]: what each feature level of a cluster has added; [`sizes`]: the bounds that depend on it.
//!
//! Further shared parts:
//!
//! - [`feature`]: what an extension may see and cause;
//! - [`policy`]: a domain's access rules and settings for topics; [`identity`]: what rules know of an account;
//! - [`topic_index`]: the filters that match a topic;
//! - [`domains`]: domains that are added while the cluster runs, their administrators and their isolation;
//! - [`devices`]: the search for devices, and the incidents that say why one did not get a message;
//! - [`admin_access`]: the keys, sessions and audit entries of the admin port;
//! - [`quotas`]: the usage figures of domains, and what their quotas refuse;
//! - [`browse`]: what operators ask about topics, things and rooms; [`rollouts`]: what they ask about rollouts.

pub mod actors;
pub mod admin_access;
pub mod browse;
pub mod census;
pub mod commands;
pub mod config;
pub mod devices;
pub mod domains;
pub mod engine;
pub mod erasure;
pub mod failure_domains;
pub mod feature;
pub mod federation;
pub mod identity;
pub mod lazy_box;
pub mod levels;
pub mod link;
pub mod policy;
pub mod profiles;
pub mod quotas;
pub mod rollouts;
pub mod rows;
pub mod shard_map;
pub mod sizes;
pub mod split;
pub mod standby;
pub mod tables;
#[cfg(any(test, feature = "testkit"))]
pub mod testkit;
pub mod topic_index;

pub use engine::component;
