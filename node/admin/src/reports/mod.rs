//! Reports as JSON, the same from the admin API and from a command with `--json`.

mod bundle;
pub mod cluster;
mod node;

use heronry_proto::admin::Health as WireHealth;
use schemars::JsonSchema;
use serde::Serialize;

pub use self::{
    bundle::{Bundle, BundleParts},
    node::NodeStatus,
};

/// Whether all is as it should be. While a node is degraded, it serves what works.
#[derive(Clone, Copy, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Health {
    Healthy,
    Degraded,
}

impl From<WireHealth> for Health {
    fn from(health: WireHealth) -> Self {
        match health {
            WireHealth::Healthy => Self::Healthy,
            WireHealth::Degraded | WireHealth::Unspecified => Self::Degraded,
        }
    }
}

/// The id of a cluster node as people see it.
pub fn node_name(id: u64) -> String {
    format!("{id:016x}")
}
