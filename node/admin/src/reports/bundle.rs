//! The debug bundle: what a report of a fault needs, without secrets, accounts or stanzas.

use std::{collections::BTreeMap, time::SystemTime};

use heronry_proto::admin::{ClusterSetting, ClusterStatusReply, StatusReply};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    NodeStatus,
    cluster::{ClusterStatus, ShardPlacement},
};

/// What a bundle is made of; an error is the sentence that says why a part cannot be had.
pub struct BundleParts {
    /// The status of the node that answers.
    pub node: StatusReply,
    /// The cluster as that node sees it.
    pub cluster: Result<ClusterStatusReply, String>,
    /// The settings of the cluster.
    pub settings: Result<Vec<ClusterSetting>, String>,
    /// The node's keys with their values, without secrets.
    pub configuration: Result<BTreeMap<String, String>, String>,
    /// The page at `/metrics`.
    pub metrics: Result<String, String>,
}

/// What a report of a fault needs, without secrets, accounts or messages.
#[derive(Serialize, JsonSchema)]
pub struct Bundle {
    /// When it was made (RFC 3339).
    made: String,
    status: NodeStatus,
    cluster: Part<ClusterStatus>,
    shards: Part<Vec<ShardPlacement>>,
    settings: Part<BTreeMap<String, String>>,
    configuration: Part<BTreeMap<String, String>>,
    metrics: Part<Vec<String>>,
}

/// A part, or the reason why it is missing: bundles are made of brokers that are not well.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
enum Part<T> {
    Present(T),
    Missing { error: String },
}

impl<T> From<Result<T, String>> for Part<T> {
    fn from(part: Result<T, String>) -> Self {
        part.map_or_else(|error| Self::Missing { error }, Self::Present)
    }
}

impl From<BundleParts> for Bundle {
    fn from(mut parts: BundleParts) -> Self {
        // The only addresses of devices in it.
        parts.node.fanout.iter_mut().for_each(|fanout| fanout.slowest.clear());
        let cluster = parts.cluster.as_ref().map_err(String::clone);
        let shards = |cluster: &ClusterStatusReply| Vec::from_iter(cluster.shards.iter().map(ShardPlacement::from));
        let values = |all: Vec<ClusterSetting>| BTreeMap::from_iter(all.into_iter().map(|set| (set.name, set.value)));
        let is_series = |line: &&str| line.starts_with("heronry_") || line.starts_with("process_");
        let series = |page: String| Vec::from_iter(page.lines().filter(is_series).map(str::to_owned));
        Self {
            made: humantime::format_rfc3339_seconds(SystemTime::now()).to_string(),
            status: parts.node.into(),
            cluster: cluster.clone().map(ClusterStatus::from).into(),
            shards: cluster.map(shards).into(),
            settings: parts.settings.map(values).into(),
            configuration: parts.configuration.into(),
            metrics: parts.metrics.map(series).into(),
        }
    }
}
