//! Broker trait: what the admin port asks of the broker.

use std::{future::Future, sync::Arc};

use futures::stream::BoxStream;
use heronry_broker::federation::Pair;
use heronry_broker::{
    domains::{DomainChange, DomainRow},
    link::{Conn, NodeId, ShardId},
    shard::{Administer, Administered, Existing, HeldToken, Imported, ImportedAccount, Listed, SessionInfo, ShardMap},
};
use heronry_cluster::bans::{Change as BanChange, Network};
use heronry_node_telemetry::AuditTrail;
use heronry_node_tls::Tls;
use heronry_proto::admin::{
    BackupReply, ClusterDrainReply, ClusterEvictReply, ClusterInitReply, ClusterSetting, ClusterStatusReply,
    ClusterUpgradeReply, Fanout, Resources, RestoreAdvanceRequest, RestoreBeginRequest, RestorePhase,
    RestoreRowsRequest, ShardStatus, Sharding, Totals,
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
use tonic::Status;

use super::Target;

/// The broker as the admin port sees it. Answers that say "done" are durable.
pub trait Broker: Send + Sync + 'static {
    /// Why clients cannot log in now, a sentence each; empty: they can.
    fn not_ready(&self) -> Vec<String>;

    /// What probes are told.
    fn probed(&self) -> Probed {
        let problems = self.not_ready();
        Probed {
            lives: true,
            ready: problems.is_empty(),
            problems,
        }
    }

    /// Measures what is not counted as it happens, for metrics. May read files.
    fn measure(&self);

    /// The node at a glance. Never waits for a quorum.
    fn status(&self) -> impl Future<Output = BrokerStatus> + Send;

    /// Creates an account that logs in with these keys, at most one for each hash.
    fn user_add(&self, account: BareJid, keys: Vec<ScramKeys>) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// Up to `count` accounts that the filter admits; `after` is the cursor of the page before. A page may be empty and
    /// have a next one: none takes long. Not a snapshot: accounts made or deleted meanwhile may be missed or listed.
    fn user_list(
        &self,
        filter: UserFilter,
        after: Option<Cursor>,
        count: usize,
    ) -> impl Future<Output = Result<UserPage, BrokerError>> + Send;

    /// A cursor shortly before the place of an account in the list, if the broker knows one.
    fn user_cursor(&self, _account: &BareJid) -> Option<Cursor> {
        None
    }

    /// In which of several lanes an import of this account goes: accounts of one lane are committed together. Lanes are
    /// numbered from 0, and there are not many.
    fn import_lane(&self, account: &BareJid) -> usize;

    /// Creates accounts of one lane, in each shard all or none of those that are to be written; says of each what
    /// became of it. May be repeated when it was [`BrokerError::Unavailable`].
    fn user_import(
        &self,
        accounts: Arc<[ImportedAccount]>,
        existing: Existing,
    ) -> impl Future<Output = Result<Vec<Imported>, BrokerError>> + Send;

    /// What [`Self::user_import`] would say. Nothing changes. [`BrokerError::Refused`] below its feature level, even
    /// without accounts.
    fn user_try_import(
        &self,
        _accounts: Arc<[ImportedAccount]>,
        _existing: Existing,
    ) -> impl Future<Output = Result<Vec<Imported>, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Removes an account with everything that is its own, and ends its sessions.
    fn user_delete(&self, account: BareJid) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// Replaces the keys of an account, and ends its sessions.
    fn user_passwd(
        &self,
        account: BareJid,
        keys: Vec<ScramKeys>,
    ) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// Ends the sessions of an account and lets nobody log in to it, or ends that.
    fn user_disable(&self, account: BareJid, disabled: bool) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// The tokens with which clients of an account can log in.
    fn user_tokens(&self, account: BareJid) -> impl Future<Output = Result<Vec<HeldToken>, BrokerError>> + Send;

    /// Makes tokens of an account void, of one client or of all, and tells which were good.
    fn user_revoke(
        &self,
        account: BareJid,
        client: Option<UserAgent>,
    ) -> impl Future<Output = Result<Vec<HeldToken>, BrokerError>> + Send;

    /// How many messages are stored for an account, and their bytes; with `drop` some thousand of them are dropped, and
    /// those are told.
    fn user_messages(
        &self,
        _account: BareJid,
        _drop: bool,
    ) -> impl Future<Output = Result<(u64, u64), BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// A page of the sessions of an account, or of all, and where the next one begins. Not a snapshot.
    fn session_list(
        &self,
        _account: Option<BareJid>,
        _after: Option<SessionCursor>,
    ) -> impl Future<Output = Result<(Vec<SessionInfo>, Option<SessionCursor>), BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Ends a session; says whether there was one.
    fn session_end(&self, _session: FullJid) -> impl Future<Output = Result<bool, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// What the edge of a node knows of one of its connections; `None` when that is gone, or the node does not answer.
    fn connection(&self, _edge: NodeId, _conn: Conn) -> impl Future<Output = Option<Connection>> + Send {
        async { None }
    }

    /// What the records of all nodes have of some devices.
    fn incidents(&self, _query: IncidentQuery) -> impl Future<Output = Result<Recorded, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Which shard has which slot at present.
    ///
    /// # Errors
    /// When this broker has no shards to ask.
    fn shard_map(&self) -> Result<ShardMap, BrokerError> {
        Err(not_here())
    }

    /// Lets nodes whose disks are full write a little, because an operator is about to delete data.
    fn open_reserves(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Whether this node leads a shard.
    fn leads(&self, _shard: ShardId) -> bool {
        false
    }

    /// Has the leader of a shard carry out a request. While a split keeps it from that, the request waits.
    fn ask_shard(
        &self,
        _shard: impl Into<Target> + Send,
        _request: Administer,
    ) -> impl Future<Output = Result<Administered, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// The domains that have been added while the cluster runs, as this node knows them.
    fn added_domains(&self) -> AddedDomains {
        AddedDomains::default()
    }

    /// Whether this node has read those since it started.
    fn knows_domains(&self) -> bool {
        true
    }

    /// What a domain uses in the whole cluster.
    fn domain_usage(&self, _domain: &str) -> heronry_proto::admin::DomainUsage {
        heronry_proto::admin::DomainUsage::default()
    }

    /// The figures of all nodes for a domain, or for all domains if that is empty.
    fn figures(&self, _domain: String) -> impl Future<Output = Result<NodeFigures, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// The audit log to which this node's shards write. It is asked for once by each service.
    fn audit_trail(&self) -> Arc<AuditTrail> {
        Arc::default()
    }

    /// The certificates that this node shows, which a port with `admin.tls` needs.
    fn certificates(&self) -> Option<Arc<Tls>> {
        None
    }

    /// Whether this node shows clients a certificate for a domain.
    fn has_certificate_for(&self, _domain: &str) -> bool {
        false
    }

    /// The domains that are added or have settings, in the order of their names.
    fn domain_rows(&self) -> impl Future<Output = Result<Vec<DomainRow>, BrokerError>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Changes a domain in all shards and at all nodes that are alive. May be repeated.
    fn domain_change(&self, _change: DomainChange) -> impl Future<Output = Result<DomainRow, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Waits until all nodes have read the revoked certificates. One that nobody hears does so when it is back.
    /// Returns whether there is such an edge, and the shards can end its connections in its place.
    fn announce_revocations(&self) -> impl Future<Output = Result<bool, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Has all edges take no connections from networks and end those that there are, or take them again.
    fn ban(&self, changes: Vec<BanChange>) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// Some of the bans that were made so: those behind a network; and whether there are more behind the last of them.
    fn banned(
        &self,
        after: Option<Network>,
    ) -> impl Future<Output = Result<(Vec<BanChange>, bool), BrokerError>> + Send;

    /// The cluster's streams and queues for other servers.
    fn federation_status(&self) -> impl Future<Output = Result<StatusReply, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Authenticates to a remote domain and sends nothing.
    fn federation_test(&self, _pair: Pair) -> impl Future<Output = Result<TestReply, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// What a backup of the cluster is of.
    fn backup(&self) -> impl Future<Output = Result<BackupReply, BrokerError>> + Send;

    /// All rows of a shard as of one moment: chunks of a snapshot.
    fn backup_shard(&self, shard: u16) -> impl Future<Output = Result<BackupRows, BrokerError>> + Send;

    /// Has the node that ships or follows a continuous backup take an order, and gives its status.
    fn backups(&self, _order: backup::Order) -> impl Future<Output = Result<backup::Status, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Begins to restore a backup, or says where it goes on.
    fn restore_begin(
        &self,
        request: RestoreBeginRequest,
    ) -> impl Future<Output = Result<RestorePhase, BrokerError>> + Send;

    /// Takes rows of a backup. May be repeated.
    fn restore_rows(&self, request: RestoreRowsRequest) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// All rows of the phases before have been taken.
    fn restore_advance(&self, request: RestoreAdvanceRequest) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// The cluster as this node sees it, or what it waits for.
    fn cluster_status(&self) -> impl Future<Output = Result<ClusterStatusReply, BrokerError>> + Send;

    /// Founds a cluster here, if this node waits to be let into one.
    fn cluster_init(&self, force: bool) -> impl Future<Output = Result<ClusterInitReply, BrokerError>> + Send;

    /// Has the node of that id, beginning of an id, or address leave; this one when it is empty.
    fn cluster_drain(&self, node: String) -> impl Future<Output = Result<ClusterDrainReply, BrokerError>> + Send;

    /// Has a node stay that is being drained; named as for [`cluster_drain`](Self::cluster_drain).
    fn cluster_cancel_drain(
        &self,
        _node: String,
    ) -> impl Future<Output = Result<ClusterDrainReply, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Says that a node is gone for good; named as for [`cluster_drain`](Self::cluster_drain).
    fn cluster_evict(
        &self,
        node: String,
        force: bool,
    ) -> impl Future<Output = Result<ClusterEvictReply, BrokerError>> + Send;

    /// Begins a split into so many shards; without a number, cancels the one that is under way.
    fn cluster_split(&self, _shards: Option<u32>) -> impl Future<Output = Result<Sharding, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Has replicas moved until they are balanced.
    fn cluster_rebalance(&self) -> impl Future<Output = Result<(), BrokerError>> + Send;

    /// What is set for the whole cluster, once that setting is changed; without a value it has its default again.
    fn cluster_settings(
        &self,
        _change: Option<(String, Option<String>)>,
    ) -> impl Future<Output = Result<Vec<ClusterSetting>, BrokerError>> + Send {
        async { Err(not_here()) }
    }

    /// Raises the cluster's feature level to what this node's program knows.
    fn cluster_upgrade(&self) -> impl Future<Output = Result<ClusterUpgradeReply, BrokerError>> + Send;
}

/// Of what a broker cannot do that was written before it was asked for.
fn not_here() -> BrokerError {
    BrokerError::Refused("this broker cannot do that".to_owned())
}

/// Where a page of a list of sessions begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionCursor {
    /// In which shard, as a [`ShardOfMap`](super::ShardOfMap).
    pub shard: u16,
    /// At which of its sessions.
    pub from: u32,
}

/// Incidents of devices, from the records of all nodes.
#[derive(Clone, Debug, Default)]
pub struct Recorded {
    /// In no particular order.
    pub incidents: Vec<heronry_proto::admin::Incident>,
    /// The ids of the nodes that have not answered.
    pub silent_nodes: Vec<u64>,
}

/// What probes are told of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Probed {
    /// The process is of use as it is: another one in its place would do no better.
    pub lives: bool,
    /// Clients can log in here, at least those of some shards.
    pub ready: bool,
    /// What is wrong, a sentence each; first what keeps clients from logging in.
    pub problems: Vec<String>,
}

/// The figures of each node by its id; `None` of one that does not answer.
pub type NodeFigures = std::collections::BTreeMap<u64, Option<heronry_proto::administer::Figures>>;

/// The rows of a shard for a backup; a stream that ends early lacks its last chunk.
pub type BackupRows = BoxStream<'static, Result<bytes::Bytes, BrokerError>>;

/// Where a page of a list ended; only the broker knows what is in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor(pub bytes::Bytes);

/// Which accounts are meant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UserFilter {
    /// Only those of this domain; empty: of all.
    pub domain: String,
    /// Only those whose address begins so.
    pub prefix: String,
}

impl UserFilter {
    /// Whether an account is meant.
    pub fn admits(&self, account: &BareJid) -> bool {
        (self.domain.is_empty() || account.domain() == self.domain) && account.as_str().starts_with(&self.prefix)
    }
}

/// A part of the list of accounts.
#[derive(Clone, Debug, Default)]
pub struct UserPage {
    /// In the broker's order.
    pub accounts: Vec<Listed>,
    /// Where the next page starts; `None` when this was the last.
    pub next: Option<Cursor>,
}

/// A node at a glance.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BrokerStatus {
    /// The node's id.
    pub node_id: u64,
    /// The shards it has a replica of, by number.
    pub shards: Vec<ShardStatus>,
    /// Sums over the node.
    pub totals: Totals,
    /// Notifications on their way to subscribers.
    pub fanout: Fanout,
    /// What it uses.
    pub resources: Resources,
    /// What is wrong, a sentence each; empty when all is well.
    pub problems: Vec<String>,
    /// What the death of a machine would cost, a sentence each.
    pub warnings: Vec<String>,
    /// The shards of its cluster; `None` while it belongs to none.
    pub sharding: Option<Sharding>,
}

/// Why the broker did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokerError {
    /// There is such an account already.
    #[error("there is an account {0} already")]
    AlreadyExists(BareJid),
    /// There is no such account.
    #[error("there is no account {0}")]
    NotFound(BareJid),
    /// No single node of the cluster is named so: a sentence.
    #[error("{0}")]
    NoNode(String),
    /// The cluster refuses it, with a sentence that says what helps.
    #[error("{0}")]
    Refused(String),
    /// Not now: the shard has no leader, or is overloaded. Trying again helps.
    #[error("{0}; try again")]
    Unavailable(String),
    /// The request was one of several for the shards of a map that has been replaced.
    #[error("the shards have been split meanwhile: begin again")]
    Split,
    /// It failed for a reason that trying again does not mend.
    #[error("{0}")]
    Failed(String),
}

impl From<BrokerError> for Status {
    fn from(error: BrokerError) -> Self {
        let sentence = error.to_string();
        match error {
            BrokerError::AlreadyExists(_) => Self::already_exists(sentence),
            BrokerError::NotFound(_) => Self::not_found(sentence),
            BrokerError::NoNode(_) => Self::invalid_argument(sentence),
            BrokerError::Split => Self::aborted(sentence),
            BrokerError::Refused(_) => Self::failed_precondition(sentence),
            BrokerError::Unavailable(_) => Self::unavailable(sentence),
            BrokerError::Failed(_) => Self::internal(sentence),
        }
    }
}
