//! Changes of the cluster in the Admin service: each is audited here, and then asked of the broker.

use heronry_proto::admin::{
    ClusterDrainReply, ClusterEvictReply, ClusterInitReply, ClusterSetting, ClusterUpgradeReply, Sharding,
};
use tonic::Status;

use super::{Role, service::AdminService};

impl AdminService {
    pub(super) async fn init_cluster(&self, force: bool) -> Result<ClusterInitReply, Status> {
        self.audit("cluster", "init");
        Ok(self.broker().cluster_init(force).await?)
    }

    pub(super) async fn drain_node(&self, node: String) -> Result<ClusterDrainReply, Status> {
        self.audit("cluster", &format!("drain {node}"));
        Ok(self.broker().cluster_drain(node).await?)
    }

    pub(super) async fn cancel_drain(&self, node: String) -> Result<ClusterDrainReply, Status> {
        self.audit("cluster", &format!("cancel drain {node}"));
        Ok(self.broker().cluster_cancel_drain(node).await?)
    }

    pub(super) async fn evict_node(&self, node: String, force: bool) -> Result<ClusterEvictReply, Status> {
        self.audit("cluster", &format!("evict {node}"));
        Ok(self.broker().cluster_evict(node, force).await?)
    }

    pub(super) async fn upgrade_cluster(&self) -> Result<ClusterUpgradeReply, Status> {
        self.audit("cluster", "upgrade");
        Ok(self.broker().cluster_upgrade().await?)
    }

    pub(super) async fn rebalance_cluster(&self) -> Result<(), Status> {
        self.audit("cluster", "rebalance");
        Ok(self.broker().cluster_rebalance().await?)
    }

    pub(super) async fn split_shards(&self, shards: u32) -> Result<Sharding, Status> {
        self.audit("cluster", &format!("split into {shards} shards"));
        Ok(self.broker().cluster_split(Some(shards)).await?)
    }

    pub(super) async fn cancel_split(&self) -> Result<Sharding, Status> {
        self.audit("cluster", "cancel split");
        Ok(self.broker().cluster_split(None).await?)
    }

    /// All settings, after the change of one if there is a change. Without a value, a setting has its default again.
    pub(super) async fn settings_after(
        &self,
        change: Option<(String, Option<String>)>,
    ) -> Result<Vec<ClusterSetting>, Status> {
        if let Some((name, value)) = &change {
            self.caller().require(Role::Administrator, None)?;
            let value = value.as_deref().unwrap_or("its default");
            self.audit("cluster", &format!("set {name} to {value}"));
        }
        Ok(self.broker().cluster_settings(change).await?)
    }
}
