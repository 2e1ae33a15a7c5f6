//! Routes for the cluster: its members, shards and settings.

use heronry_proto::admin::{ClusterSetting, ClusterStatusReply};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::{Accepted, Json, NodeName, Operation, Page, Paging, Path, Problem, non_empty};
use crate::{
    Role::{Administrator, Reader},
    reports::cluster::{ClusterStatus, QuorumCheck, ShardCount, ShardPlacement},
    service::AdminService,
};

#[rustfmt::skip]
pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("GET /cluster", "show_cluster", Reader, show, "Show the cluster with its nodes and shards")
            .grpc(&["ClusterStatus"])
            .details("Every member that can be reached is asked."),
        Operation::new("GET /cluster/check", "check_cluster", Reader, check, "Check whether a node may be lost"),
        Operation::new("POST /cluster/init", "init_cluster", Administrator, init, "Found a cluster at this node")
            .grpc(&["ClusterInit"])
            .details("This is for a node that waits to be let into one. At a member it changes nothing."),
        Operation::new("PUT /cluster/nodes/{node}/drain", "drain_node", Administrator, drain, "Drain a node")
            .grpc(&["ClusterDrain"])
            .details("It gives away its shards and devices. It has left when `GET /cluster` shows its state as `left`."),
        Operation::new("DELETE /cluster/nodes/{node}/drain", "cancel_drain", Administrator, cancel_drain, "Cancel a drain")
            .grpc(&["ClusterCancelDrain"]),
        Operation::new("POST /cluster/nodes/{node}/evict", "evict_node", Administrator, evict, "Evict a dead node")
            .grpc(&["ClusterEvict"])
            .details("It may never come back, and others get its replicas."),
        Operation::new("POST /cluster/rebalance", "rebalance_cluster", Administrator, rebalance, "Begin to rebalance")
            .grpc(&["ClusterRebalance"])
            .details("Replicas are moved until every node has its share. `to_do` of `GET /cluster` tells what is left."),
        Operation::new("PUT /cluster/split", "split_shards", Administrator, split, "Begin to split the shards")
            .grpc(&["ClusterSplit"])
            .details("Devices stay connected. There is no way back to fewer. `sharding` of `GET /cluster` tells how far it is."),
        Operation::new("DELETE /cluster/split", "cancel_split", Administrator, cancel_split, "Cancel a split")
            .grpc(&["ClusterCancelSplit"])
            .details("This is refused once the split is decided."),
        Operation::new("POST /cluster/upgrade", "upgrade_cluster", Administrator, upgrade, "Raise the feature level")
            .grpc(&["ClusterUpgrade"])
            .details("All members may then write what their new programs know. There is no way back."),
        Operation::new("GET /cluster/settings", "list_settings", Reader, settings, "List the settings of the cluster")
            .grpc(&["ClusterSettings"]),
        Operation::new("PUT /cluster/settings/{name}", "set_setting", Administrator, set, "Change a setting"),
        Operation::new("DELETE /cluster/settings/{name}", "reset_setting", Administrator, reset, "Give a setting its default"),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct NamedNode {
    /// The node's id, as much of its beginning as only it has, its address, or `self` for the one that answers.
    node: String,
}

#[derive(Deserialize, JsonSchema)]
struct NamedSetting {
    /// The name of the setting, such as `replace_after`.
    name: String,
}

/// The cluster as the node that answers sees it.
#[derive(Serialize, JsonSchema)]
struct Cluster {
    #[serde(flatten)]
    status: ClusterStatus,
    /// The shards by number; the metadata group is the last.
    shards: Vec<ShardPlacement>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Forcing {
    /// Whether it is done even if there may be another cluster, or if shards stop for it or are lost.
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WantedShards {
    /// The present number of shards, doubled once or several times.
    #[schemars(example = 64)]
    shards: u32,
}

/// The cluster that a node is a member of now.
#[derive(Serialize, JsonSchema)]
struct FoundedCluster {
    /// Whether this request has founded it.
    founded: bool,
    /// Its id.
    cluster: String,
    name: String,
}

/// The node that a request has named.
#[derive(Serialize, JsonSchema)]
struct ChangedNode {
    node: NodeName,
    /// What the change costs, if anything.
    notice: Option<String>,
}

/// Feature levels; they are the same when there was nothing to do.
#[derive(Serialize, JsonSchema)]
struct Upgrade {
    before: u32,
    after: u32,
}

/// A setting of the whole cluster.
#[derive(Serialize, JsonSchema)]
struct Setting {
    name: String,
    value: String,
    default: String,
    /// What it means.
    description: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewValue {
    #[schemars(example = &"30m")]
    value: String,
}

impl NamedNode {
    /// As the broker takes it.
    fn name(self) -> String {
        if self.node == "self" { String::new() } else { self.node }
    }
}

impl ChangedNode {
    fn new(id: u64, notice: String) -> Self {
        Self {
            node: id.into(),
            notice: non_empty(notice),
        }
    }
}

impl From<ClusterSetting> for Setting {
    fn from(setting: ClusterSetting) -> Self {
        Self {
            name: setting.name,
            value: setting.value,
            default: setting.default,
            description: setting.doc,
        }
    }
}

async fn show(admin: AdminService) -> Result<Json<Cluster>, Problem> {
    let status = admin.broker().cluster_status().await?;
    Ok(Json(Cluster {
        status: (&status).into(),
        shards: status.shards.iter().map(ShardPlacement::from).collect(),
    }))
}

async fn check(admin: AdminService) -> Result<Json<QuorumCheck>, Problem> {
    let status: ClusterStatusReply = admin.broker().cluster_status().await?;
    match status.waits_for.as_str() {
        "" => Ok(Json((&status).into())),
        waits_for => {
            Err(Status::failed_precondition(format!("this node belongs to no cluster yet: {waits_for}")).into())
        }
    }
}

async fn init(admin: AdminService, Json(how): Json<Forcing>) -> Result<Json<FoundedCluster>, Problem> {
    let reply = admin.init_cluster(how.force).await?;
    Ok(Json(FoundedCluster {
        founded: reply.founded,
        cluster: reply.cluster,
        name: reply.name,
    }))
}

async fn drain(admin: AdminService, Path(node): Path<NamedNode>) -> Result<Accepted<ChangedNode>, Problem> {
    let reply = admin.drain_node(node.name()).await?;
    Ok(Accepted(ChangedNode::new(reply.node_id, reply.notice)))
}

async fn cancel_drain(admin: AdminService, Path(node): Path<NamedNode>) -> Result<Json<ChangedNode>, Problem> {
    let reply = admin.cancel_drain(node.name()).await?;
    Ok(Json(ChangedNode::new(reply.node_id, reply.notice)))
}

async fn evict(
    admin: AdminService,
    Path(node): Path<NamedNode>,
    Json(how): Json<Forcing>,
) -> Result<Json<ChangedNode>, Problem> {
    let reply = admin.evict_node(node.name(), how.force).await?;
    Ok(Json(ChangedNode::new(reply.node_id, String::new())))
}

async fn rebalance(admin: AdminService) -> Result<(), Problem> {
    Ok(admin.rebalance_cluster().await?)
}

async fn split(admin: AdminService, Json(wanted): Json<WantedShards>) -> Result<Accepted<ShardCount>, Problem> {
    Ok(Accepted(ShardCount::from(&admin.split_shards(wanted.shards).await?)))
}

async fn cancel_split(admin: AdminService) -> Result<Accepted<ShardCount>, Problem> {
    Ok(Accepted(ShardCount::from(&admin.cancel_split().await?)))
}

async fn upgrade(admin: AdminService) -> Result<Json<Upgrade>, Problem> {
    let reply = admin.upgrade_cluster().await?;
    Ok(Json(Upgrade {
        before: reply.before,
        after: reply.after,
    }))
}

async fn settings(admin: AdminService, paging: Paging) -> Result<Page<Setting>, Problem> {
    let all = admin.settings_after(None).await?;
    Ok(paging.cut(all, |setting| setting.name.clone())?.map(Setting::from))
}

async fn set(
    admin: AdminService,
    Path(named): Path<NamedSetting>,
    Json(new): Json<NewValue>,
) -> Result<Json<Setting>, Problem> {
    change(&admin, &named.name, Some(new.value)).await
}

async fn reset(admin: AdminService, Path(named): Path<NamedSetting>) -> Result<Json<Setting>, Problem> {
    change(&admin, &named.name, None).await
}

async fn change(admin: &AdminService, name: &str, value: Option<String>) -> Result<Json<Setting>, Problem> {
    let all = admin.settings_after(Some((name.to_owned(), value))).await?;
    let found = all.into_iter().find(|setting| setting.name == name);
    let found = found.ok_or_else(|| Problem::not_found(format!("there is no setting {name:?}")))?;
    Ok(Json(found.into()))
}
