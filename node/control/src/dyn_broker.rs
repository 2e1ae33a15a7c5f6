//! [`Broker`] as a trait object. Generic code is compiled in the crate that names its types, and again for each type,
//! so the admin port and the sinks take a `dyn DynBroker` instead of a `B: Broker`.

use std::sync::Arc;

use futures::future::BoxFuture;
use heronry_broker::federation::Pair;
use heronry_broker::{
    domains::{DomainChange, DomainRow},
    link::{Conn, NodeId, ShardId},
    shard::{Administer, Administered, Existing, HeldToken, Imported, ImportedAccount, SessionInfo, ShardMap},
};
use heronry_cluster::bans::{Change as BanChange, Network};
use heronry_node_telemetry::AuditTrail;
use heronry_node_tls::Tls;
use heronry_proto::admin::{
    BackupReply, ClusterDrainReply, ClusterEvictReply, ClusterInitReply, ClusterSetting, ClusterStatusReply,
    ClusterUpgradeReply, RestoreAdvanceRequest, RestoreBeginRequest, RestorePhase, RestoreRowsRequest, Sharding,
};
use heronry_proto::administer::{Connection, IncidentQuery};
use heronry_proto::backup;
use heronry_proto::federation::{StatusReply, TestReply};
use heronry_xmpp::{
    jid::{BareJid, FullJid},
    sasl::ScramKeys,
    stream::AddedDomains,
    xep::sasl2::UserAgent,
};

use super::{
    BackupRows, Broker, BrokerError, BrokerStatus, Cursor, NodeFigures, Probed, Recorded, SessionCursor, Target,
    UserFilter, UserPage,
};

macro_rules! dyn_broker {
    (
        plain { $(fn $plain:ident($($given:ident: $Given:ty),*) $(-> $Returned:ty)?;)* }
        async { $(fn $boxed:ident($($argument:ident: $Argument:ty),*) -> $Output:ty;)* }
    ) => {
        /// The methods of [`Broker`], with boxed futures. Every broker implements it.
        pub trait DynBroker: Send + Sync + 'static {
            $(
                #[doc = concat!("See [`Broker::", stringify!($plain), "`].")]
                fn $plain(&self, $($given: $Given),*) $(-> $Returned)?;
            )*
            $(
                #[doc = concat!("See [`Broker::", stringify!($boxed), "`].")]
                fn $boxed(&self, $($argument: $Argument),*) -> BoxFuture<'_, $Output>;
            )*
            /// See [`Broker::ask_shard`].
            fn ask_target(&self, shard: Target, request: Administer) -> BoxFuture<'_, ShardAnswer>;
        }

        impl<B: Broker> DynBroker for B {
            $(fn $plain(&self, $($given: $Given),*) $(-> $Returned)? {
                Broker::$plain(self, $($given),*)
            })*
            $(fn $boxed(&self, $($argument: $Argument),*) -> BoxFuture<'_, $Output> {
                Box::pin(Broker::$boxed(self, $($argument),*))
            })*
            fn ask_target(&self, shard: Target, request: Administer) -> BoxFuture<'_, ShardAnswer> {
                Box::pin(Broker::ask_shard(self, shard, request))
            }
        }
    };
}

type ShardAnswer = Result<Administered, BrokerError>;

dyn_broker! {
    plain {
        fn probed() -> Probed;
        fn measure();
        fn user_cursor(account: &BareJid) -> Option<Cursor>;
        fn import_lane(account: &BareJid) -> usize;
        fn shard_map() -> Result<ShardMap, BrokerError>;
        fn leads(shard: ShardId) -> bool;
        fn added_domains() -> AddedDomains;
        fn knows_domains() -> bool;
        fn domain_usage(domain: &str) -> heronry_proto::admin::DomainUsage;
        fn audit_trail() -> Arc<AuditTrail>;
        fn certificates() -> Option<Arc<Tls>>;
        fn has_certificate_for(domain: &str) -> bool;
    }
    async {
        fn open_reserves() -> ();
        fn status() -> BrokerStatus;
        fn user_add(account: BareJid, keys: Vec<ScramKeys>) -> Result<(), BrokerError>;
        fn user_list(filter: UserFilter, after: Option<Cursor>, count: usize) -> Result<UserPage, BrokerError>;
        fn user_import(accounts: Arc<[ImportedAccount]>, existing: Existing) -> Result<Vec<Imported>, BrokerError>;
        fn user_try_import(accounts: Arc<[ImportedAccount]>, existing: Existing) -> Result<Vec<Imported>, BrokerError>;
        fn user_delete(account: BareJid) -> Result<(), BrokerError>;
        fn user_passwd(account: BareJid, keys: Vec<ScramKeys>) -> Result<(), BrokerError>;
        fn user_disable(account: BareJid, disabled: bool) -> Result<(), BrokerError>;
        fn user_tokens(account: BareJid) -> Result<Vec<HeldToken>, BrokerError>;
        fn user_revoke(account: BareJid, client: Option<UserAgent>) -> Result<Vec<HeldToken>, BrokerError>;
        fn user_messages(account: BareJid, drop: bool) -> Result<(u64, u64), BrokerError>;
        fn session_list(account: Option<BareJid>, after: Option<SessionCursor>)
            -> Result<(Vec<SessionInfo>, Option<SessionCursor>), BrokerError>;
        fn session_end(session: FullJid) -> Result<bool, BrokerError>;
        fn connection(edge: NodeId, conn: Conn) -> Option<Connection>;
        fn incidents(query: IncidentQuery) -> Result<Recorded, BrokerError>;
        fn figures(domain: String) -> Result<NodeFigures, BrokerError>;
        fn domain_rows() -> Result<Vec<DomainRow>, BrokerError>;
        fn domain_change(change: DomainChange) -> Result<DomainRow, BrokerError>;
        fn announce_revocations() -> Result<bool, BrokerError>;
        fn ban(changes: Vec<BanChange>) -> Result<(), BrokerError>;
        fn banned(after: Option<Network>) -> Result<(Vec<BanChange>, bool), BrokerError>;
        fn federation_status() -> Result<StatusReply, BrokerError>;
        fn federation_test(pair: Pair) -> Result<TestReply, BrokerError>;
        fn backup() -> Result<BackupReply, BrokerError>;
        fn backup_shard(shard: u16) -> Result<BackupRows, BrokerError>;
        fn backups(order: backup::Order) -> Result<backup::Status, BrokerError>;
        fn restore_begin(request: RestoreBeginRequest) -> Result<RestorePhase, BrokerError>;
        fn restore_rows(request: RestoreRowsRequest) -> Result<(), BrokerError>;
        fn restore_advance(request: RestoreAdvanceRequest) -> Result<(), BrokerError>;
        fn cluster_status() -> Result<ClusterStatusReply, BrokerError>;
        fn cluster_init(force: bool) -> Result<ClusterInitReply, BrokerError>;
        fn cluster_drain(node: String) -> Result<ClusterDrainReply, BrokerError>;
        fn cluster_cancel_drain(node: String) -> Result<ClusterDrainReply, BrokerError>;
        fn cluster_evict(node: String, force: bool) -> Result<ClusterEvictReply, BrokerError>;
        fn cluster_split(shards: Option<u32>) -> Result<Sharding, BrokerError>;
        fn cluster_rebalance() -> Result<(), BrokerError>;
        fn cluster_settings(change: Option<(String, Option<String>)>) -> Result<Vec<ClusterSetting>, BrokerError>;
        fn cluster_upgrade() -> Result<ClusterUpgradeReply, BrokerError>;
    }
}

impl dyn DynBroker {
    /// See [`Broker::ask_shard`].
    pub fn ask_shard(&self, shard: impl Into<Target>, request: Administer) -> BoxFuture<'_, ShardAnswer> {
        self.ask_target(shard.into(), request)
    }
}
