//! The Heronry broker as a library: its configuration, a cluster node, the admin port and the command line.
//!
//! The code is in the crates `heronry-node-*`, which `ARCHITECTURE.md` lists. Those are internal, and may change with
//! any version. The paths of this crate stay.

pub use heronry_node_config::StartError;

/// The port for operators: health, metrics, the console, the admin API and the Admin service.
pub mod admin {
    pub use heronry_cluster::bans::{Network, NoNetwork, Until};
    pub use heronry_node_admin::{Admin, AdminAddress, AdminOptions, Caller, Role, Token, token};
    pub use heronry_node_control::{
        BackupRows, BanChange, Broker, BrokerError, BrokerStatus, Cursor, NodeFigures, Probed, Recorded, SessionCursor,
        ShardOfMap, Target, UserFilter, UserPage,
    };
}

/// The command line.
pub mod cli {
    pub use heronry_node_cli::main;
}

/// Every key of the configuration with its default, from flags, environment and file.
pub mod config {
    pub use heronry_node_config::{
        Admin, Archive, Auth, BeforeAuth, ByDomain, Component, Config, ConfigError, Contact, Core, Creators,
        DataPolicy, Delivery, Edge, EdgeLimits, ExpiredList, ExternalServices, Federation, FederationLimits,
        GroupLimits, HttpHook, Inviters, IqFromStrangers, Jwt, Limits, Loaded, Log, Mechanism, Oidc, Peer, Pubsub,
        Push, Rate, Registration, ResourceConflict, Role, ShardLimits, Sinks, Source, Sources, Storage, StoreLimits,
        Telemetry, Tls, TlsVersion, Upload, keys, markdown, things, toml, trust,
    };

    /// `[gateway]`: protocols other than XMPP.
    pub mod gateway {
        pub use heronry_node_config::gateway::{Gateway, Mqtt};
    }
}

/// The data directory.
pub mod data {
    pub use heronry_node_config::data::make;
}

/// The links between this node's edge and shards and those of other nodes.
pub mod links {
    pub use heronry_node_runtime::links::Links;
}

/// A cluster node: store, groups, shards and edge.
pub mod node {
    pub use heronry_node_server::{DataDirectory, LocalBroker, Node, Peering};
}

/// Log lines, metrics and the audit log.
pub mod telemetry {
    pub use heronry_node_cli::metrics::metrics;
    pub use heronry_node_config::LogFormat;
    pub use heronry_node_telemetry::{AuditTrail, Usage, former_name, logs};

    /// The recorder behind `/metrics`, the descriptions of all metrics, and the page that documents them.
    pub mod metrics {
        pub use heronry_node_cli::metrics::{all, markdown, metrics};
        pub use heronry_node_telemetry::metrics::Recorded;
    }
}

/// Certificates and keys.
pub mod tls {
    pub use heronry_node_tls::{Looked, Shown, Tls, TlsMaterial, crypto_provider};
}
