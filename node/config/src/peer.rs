//! `[peer]`: links between cluster nodes.

use std::{net::SocketAddr, path::PathBuf};

use heronry_gateway::units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[peer]`: the connections between cluster nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Peer {
    /// What the cluster is called. Nodes of a cluster with another name are refused, and certificates must be for this name.
    pub cluster: String,
    /// Where this node stands, for example a rack or an availability zone: replicas of a shard are put into different zones, when there are enough.
    pub zone: String,
    /// The machine that this node runs on. Nodes of one machine fail together, so replicas and the second copy of a session go to different machines. Empty: a name is derived from the kernel's boot id, which the containers of a host share. Set it for virtual machines or sandboxes that share a host.
    pub machine: String,
    /// Where other cluster nodes connect.
    #[schemars(with = "Option<units::Address>")]
    pub listen: Option<SocketAddr>,
    /// The address that other cluster nodes are told: a name or an IP address, with a port.
    pub advertise: Option<String>,
    /// Members to ask for admission; of a name with several addresses each is tried. A node without seeds founds a cluster alone; a node with seeds never does.
    pub seeds: Vec<String>,
    /// Found a cluster together once this many nodes with empty disks have met.
    pub bootstrap: Option<u16>,
    /// Settings of the whole cluster that this node sets each time it starts, as `heronry cluster change` does: `["replace_after=30m"]`.
    pub settings: Vec<String>,
    /// File with the certificate chain (PEM) shown to other cluster nodes.
    #[schemars(with = "Option<units::Path>")]
    pub certificate: Option<PathBuf>,
    /// File with the private key (PEM) of `certificate`.
    #[schemars(with = "Option<units::Path>")]
    pub key: Option<PathBuf>,
    /// File with the authorities (PEM) that sign certificates of cluster nodes.
    #[schemars(with = "Option<units::Path>")]
    pub ca: Option<PathBuf>,
    /// Allows links between nodes without certificates also where other machines can reach `listen`.
    pub insecure: bool,
}

impl Default for Peer {
    fn default() -> Self {
        Self {
            cluster: "heronry".to_owned(),
            zone: String::new(),
            machine: String::new(),
            listen: None,
            advertise: None,
            seeds: Vec::new(),
            bootstrap: None,
            settings: Vec::new(),
            certificate: None,
            key: None,
            ca: None,
            insecure: false,
        }
    }
}
