//! The node as the admin port sees it.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use heronry_broker::{
    domains::{DomainChange, DomainRow},
    federation::Pair,
    link::{Conn, NodeId, ShardId},
    shard::{Account, Administer, Administered, Existing, HeldToken, Imported, ImportedAccount, SessionInfo, ShardMap},
};
use heronry_cluster::bans::Network;
use heronry_cluster::{
    Group, GroupsHandle, Leadership, Store,
    map::METADATA,
    member::{Member, WeakMember},
};
use heronry_node_control::{
    BackupRows, BanChange, Broker, BrokerError, BrokerStatus, Cursor, Probed, Recorded, SessionCursor, ShardOfMap,
    Target, UserFilter, UserPage,
};
use heronry_node_runtime::{
    edge::{ConnectionRegistry, Edge},
    health,
    links::Router,
    shard::{Statuses, replicas},
};
use heronry_node_telemetry::{AuditTrail, Usage};
use heronry_node_tls::Tls;
use heronry_proto::admin::{
    BackupReply, ClusterDrainReply, ClusterEvictReply, ClusterInitReply, ClusterSetting, ClusterStatusReply,
    ClusterUpgradeReply, Fanout, Health, Resources, RestoreAdvanceRequest, RestoreBeginRequest, RestorePhase,
    RestoreRowsRequest, ShardRole, ShardStatus, Sharding, SlowSubscriber, Totals,
};
use heronry_proto::backup;
use heronry_proto::federation::{StatusReply, TestReply};
use heronry_xmpp::{
    jid::{self, BareJid, FullJid},
    sasl::ScramKeys,
    xep::sasl2::UserAgent,
};

use super::{
    accounts::{Accounts, home_of},
    cluster,
    metrics::{self, Space},
    restore,
};

/// The broker of this node.
pub struct LocalBroker {
    pub(super) node: NodeId,
    pub(super) registry: Arc<ConnectionRegistry>,
    pub(super) router: Arc<Router>,
    pub(super) has_edge: bool,
    pub(super) accounts: Arc<Accounts>,
    pub(super) statuses: Arc<Statuses>,
    pub(super) groups: GroupsHandle,
    pub(super) store: Arc<dyn Store>,
    pub(super) edge: Arc<Edge>,
    pub(super) tls: Arc<Tls>,
    pub(super) data: PathBuf,
    pub(super) stall_after: Duration,
    pub(super) stopping: AtomicBool,
    /// Whether devices are taken, since [`opens`](Self::opens).
    pub(super) open: AtomicBool,
    pub(super) has_listeners: bool,
    pub(super) member: WeakMember,
}

impl LocalBroker {
    fn slowest_subscribers(&self) -> Vec<SlowSubscriber> {
        let slowest = self.statuses.slowest_subscribers().into_iter();
        slowest
            .map(|slow| SlowSubscriber {
                device: slow.device.to_string(),
                notifications: slow.notifications,
            })
            .collect()
    }

    fn busiest_entities(&self) -> Vec<heronry_proto::admin::BusyEntity> {
        let busiest = self.statuses.busiest_entities().into_iter();
        busiest
            .map(|busy| heronry_proto::admin::BusyEntity {
                kind: busy.kind.to_owned(),
                name: busy.name,
                per_second: busy.rate,
                bytes: busy.bytes as u64,
            })
            .collect()
    }

    /// From now on devices can connect, where this node has listeners for them.
    pub(super) fn opens(&self) {
        self.open.store(true, Ordering::Release);
    }

    /// From now on nobody can log in.
    pub(super) fn stops(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    fn member(&self) -> Result<Member, BrokerError> {
        let member = self.member.upgrade();
        member.ok_or_else(|| BrokerError::Unavailable("the broker is stopping".to_owned()))
    }

    async fn administer(&self, account: &BareJid, request: Administer) -> Result<(), BrokerError> {
        let shard = home_of(account);
        match self.accounts.administer(shard, request).await? {
            Administered::Done | Administered::Imported(_) | Administered::Tokens(_) => Ok(()),
            Administered::Exists => Err(BrokerError::AlreadyExists(account.clone())),
            Administered::Unknown => Err(BrokerError::NotFound(account.clone())),
            Administered::Unavailable
            | Administered::Split(_)
            | Administered::Sessions { .. }
            | Administered::Messages { .. }
            | Administered::Full
            | Administered::Reply(_)
            | Administered::Traced { .. }
            | Administered::Restoring(_)
            | Administered::HasAccounts
            | Administered::Federation(_)
            | Administered::Keys(_)
            | Administered::Access(_)
            | Administered::Findings(_)
            | Administered::Domains(_)
            | Administered::Policy { .. }
            | Administered::Rules(_)
            | Administered::Streams(_)
            | Administered::OtherRestore
            | Administered::Standby(_)
            | Administered::NotRows => Err(self.cannot(shard)),
        }
    }

    async fn tokens(&self, account: BareJid, request: Administer) -> Result<Vec<HeldToken>, BrokerError> {
        let shard = home_of(&account);
        match self.accounts.administer(shard, request).await? {
            Administered::Tokens(tokens) => Ok(tokens),
            Administered::Unknown => Err(BrokerError::NotFound(account)),
            _ => Err(self.cannot(shard)),
        }
    }

    fn cannot(&self, target: impl Into<Target>) -> BrokerError {
        match target.into().shard(&self.accounts.map()) {
            Ok(shard) => super::accounts::unavailable(shard, "cannot do it at present"),
            Err(error) => error,
        }
    }

    /// The results of the requests that import the accounts of a lane, or try that.
    async fn import_lane_by(
        &self,
        accounts: &[ImportedAccount],
        request: impl Fn(Arc<[ImportedAccount]>) -> Administer + Copy + Send + Sync,
    ) -> Result<Vec<Imported>, BrokerError> {
        // After a split the accounts of a lane are in several shards.
        let mut results = vec![None; accounts.len()];
        while let Some(first) = results.iter().position(Option::is_none) {
            let map = self.accounts.map();
            let shard_of = |account: &ImportedAccount| map.shard_of(jid::slot(account.jid.as_str()));
            let (shard, mut part) = (shard_of(&accounts[first]), Vec::new());
            for (account, result) in accounts.iter().zip(&mut results) {
                if result.is_none() && shard_of(account) == shard {
                    part.push((account, result));
                }
            }
            match self.import_into(ShardOfMap::new(shard, &map), part, request).await {
                Ok(()) | Err(BrokerError::Split) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(results.into_iter().flatten().collect())
    }

    /// Imports those of some accounts that one shard has, and notes the result of each.
    async fn import_into(
        &self,
        shard: ShardOfMap,
        accounts: Vec<(&ImportedAccount, &mut Option<Imported>)>,
        request: impl Fn(Arc<[ImportedAccount]>) -> Administer + Send + Sync,
    ) -> Result<(), BrokerError> {
        let request = request(
            accounts
                .iter()
                .map(|(account, _)| ImportedAccount::clone(account))
                .collect(),
        );
        match self.accounts.administer(shard, request).await? {
            Administered::Imported(results) if results.len() == accounts.len() => {
                for ((_, noted), result) in accounts.into_iter().zip(results) {
                    *noted = Some(result);
                }
                Ok(())
            }
            _ => Err(self.cannot(shard)),
        }
    }

    /// Whether every shard is led by somebody. Edges are told so, and shards are.
    pub(super) fn all_led(&self) -> bool {
        if self.has_edge {
            self.registry.all_led()
        } else {
            self.router.all_led()
        }
    }

    /// Whether devices of some shards can be served.
    pub(super) fn some_led(&self) -> bool {
        (0..self.router.shards()).any(|shard| self.leader(ShardId(shard)).is_some())
    }

    /// The leader of a shard, as this node's edge knows it, or its router if it has no edge.
    pub(super) fn leader(&self, shard: ShardId) -> Option<NodeId> {
        match self.has_edge {
            true => self.registry.leader(shard),
            false => self.router.leader(shard),
        }
    }

    /// A backup is on its way into shards of this node, or got stuck there.
    pub(super) fn restores(&self) -> bool {
        let mut groups = self.shards().into_iter();
        groups.any(|group| self.statuses.stats_of(ShardId(group.shard().0)).restoring)
    }

    /// The shards of this node that shed load.
    pub(super) fn shedding(&self) -> std::collections::BTreeSet<heronry_cluster::ShardId> {
        let shards = self.shards().into_iter().map(|group| group.shard());
        shards
            .filter(|shard| self.statuses.stats_of(ShardId(shard.0)).shedding)
            .collect()
    }

    /// The shards that have a replica here.
    fn shards(&self) -> Vec<Group> {
        let mut groups = self.groups.list();
        groups.retain(|group| group.shard() != METADATA);
        groups
    }

    fn shard_status(&self, group: &Group) -> ShardStatus {
        let shard = ShardId(group.shard().0);
        let stats = self.statuses.stats_of(shard);
        let (role, term, leader) = match *group.leadership().borrow() {
            Leadership::Leader { term } => {
                let role = match self.statuses.term(shard) {
                    Some(_) => ShardRole::Leader,
                    None => ShardRole::CatchingUp,
                };
                (role, term.0, Some(self.node.0))
            }
            Leadership::Follower { leader } => (ShardRole::Follower, 0, leader.map(|leader| leader.0)),
            Leadership::Closed => (ShardRole::Failed, 0, None),
        };
        ShardStatus {
            shard: shard.0.into(),
            role: role.into(),
            term,
            leader,
            sessions: (stats.attached + stats.detached) as u64,
            sessions_detached: stats.detached as u64,
            queued: stats.forwards as u64,
            applied: group.applied(),
        }
    }

    /// The space on the disk; nothing where the operating system does not say.
    pub(super) fn space(&self) -> Option<Space> {
        let found = rustix::fs::statvfs(&self.data).ok()?;
        Some(Space {
            free: found.f_bavail * found.f_frsize,
            size: found.f_blocks * found.f_frsize,
        })
    }

    fn resources(&self) -> Resources {
        let usage = Usage::now();
        let space = self.space().unwrap_or_default();
        Resources {
            cpu_seconds: usage.cpu_seconds,
            memory_bytes: usage.memory_bytes,
            files_open: usage.files_open,
            files_max: usage.files_max,
            streams_max: self.edge.connections_max() as u64,
            disk_free_bytes: space.free,
            disk_size_bytes: space.size,
        }
    }
}

impl Broker for LocalBroker {
    fn not_ready(&self) -> Vec<String> {
        let problems = self.verdict().problems.into_iter();
        let problems = problems.filter(|problem| problem.keeps_clients_out);
        problems.map(|problem| problem.sentence).collect()
    }

    fn probed(&self) -> Probed {
        let verdict = self.verdict();
        Probed {
            lives: !verdict.is_lost(),
            ready: verdict.is_ready(),
            problems: verdict.sentences(),
        }
    }

    fn measure(&self) {
        self.store.measure();
        self.accounts.backups.measure();
        self.edge.measure();
        self.statuses.measure();
        self.registry.ledger().measure();
        if let Some(space) = self.space() {
            metrics::measured(space);
        }
        health::tell(&self.verdict());
        let shards: Vec<_> = self.shards().iter().map(|group| self.shard_status(group)).collect();
        let count = |role| shards.iter().filter(|shard| shard.role() == role).count();
        replicas([
            ("leader", count(ShardRole::Leader)),
            ("catching-up", count(ShardRole::CatchingUp)),
            ("follower", count(ShardRole::Follower)),
            ("failed", count(ShardRole::Failed)),
        ]);
    }

    async fn status(&self) -> BrokerStatus {
        let shards: Vec<_> = self.shards().iter().map(|group| self.shard_status(group)).collect();
        let sums = self.statuses.sums();
        let committed = self.statuses.committed();
        let resources = self.resources();
        let map = self.member.upgrade().and_then(|member| member.map().borrow().clone());
        let verdict = self.verdict();
        BrokerStatus {
            node_id: self.node.0,
            shards,
            totals: Totals {
                streams: self.registry.connections() as u64,
                sessions: (sums.attached + sums.detached) as u64,
                sessions_detached: sums.detached as u64,
                stanzas_accepted: self.registry.accepted(),
                entries_committed: committed.entries,
                batches_committed: committed.batches,
            },
            fanout: Fanout {
                waiting: sums.notifications as u64,
                behind_micros: u64::try_from(sums.behind.as_micros()).unwrap_or(u64::MAX),
                slowest: self.slowest_subscribers(),
                busiest: self.busiest_entities(),
            },
            resources,
            problems: verdict.sentences(),
            warnings: verdict.warning_sentences(),
            sharding: map.as_deref().map(super::split::sharding),
        }
    }

    async fn user_add(&self, account: BareJid, keys: Vec<ScramKeys>) -> Result<(), BrokerError> {
        let request = Administer::Add(Account {
            jid: account.clone(),
            keys,
        });
        self.administer(&account, request).await
    }

    async fn user_list(
        &self,
        filter: UserFilter,
        after: Option<Cursor>,
        count: usize,
    ) -> Result<UserPage, BrokerError> {
        self.accounts.list(filter, after, count).await
    }

    fn user_cursor(&self, account: &BareJid) -> Option<Cursor> {
        Some(super::accounts::cursor_before(account))
    }

    fn import_lane(&self, account: &BareJid) -> usize {
        usize::from(self.accounts.map().shard_of(jid::slot(account.as_str())).0)
    }

    async fn user_import(
        &self,
        accounts: Arc<[ImportedAccount]>,
        existing: Existing,
    ) -> Result<Vec<Imported>, BrokerError> {
        self.import_lane_by(&accounts, |accounts| Administer::Import { accounts, existing })
            .await
    }

    async fn user_try_import(
        &self,
        accounts: Arc<[ImportedAccount]>,
        existing: Existing,
    ) -> Result<Vec<Imported>, BrokerError> {
        let (level, first) = (
            heronry_broker::levels::TRIED_IMPORTS,
            heronry_broker::policy::FIRST_SHARD,
        );
        self.accounts.require_level(level, "a dry run of an import", first)?;
        self.import_lane_by(&accounts, |accounts| Administer::TryImport { accounts, existing })
            .await
    }

    async fn user_delete(&self, account: BareJid) -> Result<(), BrokerError> {
        self.administer(&account, Administer::Delete(account.clone())).await
    }

    async fn user_passwd(&self, account: BareJid, keys: Vec<ScramKeys>) -> Result<(), BrokerError> {
        let request = Administer::SetKeys(Account {
            jid: account.clone(),
            keys,
        });
        self.administer(&account, request).await
    }

    async fn user_disable(&self, account: BareJid, disabled: bool) -> Result<(), BrokerError> {
        let request = match disabled {
            true => Administer::Disable(account.clone()),
            false => Administer::Enable(account.clone()),
        };
        self.administer(&account, request).await
    }

    async fn user_tokens(&self, account: BareJid) -> Result<Vec<HeldToken>, BrokerError> {
        let request = Administer::Tokens(account.clone());
        self.tokens(account, request).await
    }

    async fn user_messages(&self, account: BareJid, drop: bool) -> Result<(u64, u64), BrokerError> {
        let shard = home_of(&account);
        let request = Administer::Messages {
            account: account.clone(),
            drop,
        };
        match self.accounts.administer(shard, request).await? {
            Administered::Messages { messages, bytes } => Ok((messages.into(), bytes)),
            Administered::Unknown => Err(BrokerError::NotFound(account)),
            _ => Err(self.cannot(shard)),
        }
    }

    async fn session_list(
        &self,
        account: Option<BareJid>,
        after: Option<SessionCursor>,
    ) -> Result<(Vec<SessionInfo>, Option<SessionCursor>), BrokerError> {
        let map = self.accounts.map();
        let first = account.as_ref().map_or(0, |account| jid::slot(account.as_str()));
        let first = ShardOfMap::new(map.shard_of(first), &map);
        let (shard, from) = after.map_or((first, 0), |after| (ShardOfMap(after.shard), after.from));
        let following = shard.next(&map).unwrap_or_else(|| ShardOfMap::first(&map));
        let is_last = match &account {
            _ if following == first => true,
            Some(account) if shard == first => !self.accounts.is_fleet(account).await?,
            _ => false,
        };
        let request = Administer::Sessions { account, from };
        match self.accounts.administer(shard, request).await? {
            Administered::Sessions { sessions, next } => {
                let next = next.map(|from| SessionCursor { shard: shard.0, from });
                let next_shard = || SessionCursor {
                    shard: following.0,
                    from: 0,
                };
                Ok((sessions, next.or_else(|| (!is_last).then(next_shard))))
            }
            _ => Err(self.cannot(shard)),
        }
    }

    async fn session_end(&self, session: FullJid) -> Result<bool, BrokerError> {
        let account = session.bare();
        let shard = home_of(&account);
        let resource = session.resource().to_owned();
        let request = Administer::EndSession { account, resource };
        match self.accounts.administer(shard, request).await? {
            Administered::Done => Ok(true),
            Administered::Unknown => Ok(false),
            _ => Err(self.cannot(shard)),
        }
    }

    async fn user_revoke(&self, account: BareJid, client: Option<UserAgent>) -> Result<Vec<HeldToken>, BrokerError> {
        let request = Administer::Revoke {
            account: account.clone(),
            client,
        };
        self.tokens(account, request).await
    }

    async fn open_reserves(&self) {
        if let Some(member) = self.member.upgrade() {
            member.open_reserves().await;
        }
    }

    fn shard_map(&self) -> Result<ShardMap, BrokerError> {
        Ok(self.accounts.map())
    }

    fn added_domains(&self) -> heronry_xmpp::stream::AddedDomains {
        self.accounts.directory.served.clone()
    }

    fn knows_domains(&self) -> bool {
        *self.accounts.directory.is_known.borrow()
    }

    fn domain_usage(&self, domain: &str) -> heronry_proto::admin::DomainUsage {
        self.registry.ledger().usage(domain)
    }

    async fn figures(&self, domain: String) -> Result<heronry_node_control::NodeFigures, BrokerError> {
        self.accounts.all_figures(domain).await
    }

    fn audit_trail(&self) -> Arc<AuditTrail> {
        Arc::clone(&self.statuses.audit)
    }

    fn certificates(&self) -> Option<Arc<Tls>> {
        Some(Arc::clone(&self.tls))
    }

    fn has_certificate_for(&self, domain: &str) -> bool {
        self.edge.has_certificate_for(domain)
    }

    async fn domain_rows(&self) -> Result<Vec<DomainRow>, BrokerError> {
        self.accounts.domain_rows().await
    }

    async fn domain_change(&self, change: DomainChange) -> Result<DomainRow, BrokerError> {
        self.accounts.change_domain(change).await
    }

    async fn announce_revocations(&self) -> Result<bool, BrokerError> {
        let have_all_read = self.accounts.announce_domains().await?;
        Ok(!have_all_read && !self.accounts.is_below(heronry_broker::levels::DISCONNECTS))
    }

    fn leads(&self, shard: ShardId) -> bool {
        self.accounts.led_here(shard).is_some()
    }

    async fn ask_shard(
        &self,
        shard: impl Into<Target> + Send,
        request: Administer,
    ) -> Result<Administered, BrokerError> {
        let target: Target = shard.into();
        self.accounts.administer(target, request).await
    }

    async fn connection(&self, edge: NodeId, conn: Conn) -> Option<heronry_proto::administer::Connection> {
        self.accounts.connection(edge, conn).await
    }

    async fn incidents(&self, query: heronry_proto::administer::IncidentQuery) -> Result<Recorded, BrokerError> {
        self.accounts.incidents(query).await
    }

    async fn ban(&self, changes: Vec<BanChange>) -> Result<(), BrokerError> {
        cluster::ban(&self.member()?, &changes).await
    }

    async fn banned(&self, after: Option<Network>) -> Result<(Vec<BanChange>, bool), BrokerError> {
        cluster::banned(&self.member()?, after).await
    }

    async fn federation_status(&self) -> Result<StatusReply, BrokerError> {
        self.federated_pairs().await
    }

    async fn federation_test(&self, pair: Pair) -> Result<TestReply, BrokerError> {
        self.test_pair(pair).await
    }

    async fn backup(&self) -> Result<BackupReply, BrokerError> {
        let member = self.member()?;
        let map = member.map().borrow().clone();
        let waits = || BrokerError::Refused(format!("this node belongs to no cluster yet: {}", member.waits_for()));
        let map = map.ok_or_else(waits)?;
        if self.restores() {
            return Err(BrokerError::Refused(
                "a backup is being restored here, and half of it is no backup: finish that first".to_owned(),
            ));
        }
        let role = self.backups(backup::Order::default()).await.map(|status| status.role());
        if matches!(role, Ok(backup::Role::Standby | backup::Role::Promoting)) {
            return Err(restore::dormant(heronry_broker::standby::State::Following));
        }
        Ok(BackupReply {
            cluster: map.cluster.to_string(),
            name: map.name.clone(),
            map_version: map.version,
            feature_level: map.feature_level,
            shards: self.accounts.map().shards().max(map.shards_now()).into(),
            shards_founded: map.shards_founded().into(),
            domains: self.accounts.domains.clone(),
            added_domains: self.accounts.added_domains().await?,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        })
    }

    async fn backup_shard(&self, shard: u16) -> Result<BackupRows, BrokerError> {
        self.accounts.export(ShardId(shard)).await
    }

    async fn backups(&self, order: backup::Order) -> Result<backup::Status, BrokerError> {
        Ok(self.accounts.backups.order(order).await?)
    }

    async fn restore_begin(&self, request: RestoreBeginRequest) -> Result<RestorePhase, BrokerError> {
        self.accounts.restore_begin(request).await.map(restore::wire_phase)
    }

    async fn restore_rows(&self, request: RestoreRowsRequest) -> Result<(), BrokerError> {
        let (backup, phase) = (restore::name_of(&request.backup)?, restore::phase(request.phase()));
        let rows = request.rows.into_iter().map(|row| (row.key, row.value)).collect();
        self.accounts.restore_rows(backup, phase, rows).await
    }

    async fn restore_advance(&self, request: RestoreAdvanceRequest) -> Result<(), BrokerError> {
        let (backup, to) = (restore::name_of(&request.backup)?, restore::phase(request.to()));
        self.accounts.restore_advance(backup, to).await
    }

    async fn cluster_status(&self) -> Result<ClusterStatusReply, BrokerError> {
        let status = cluster::status(&self.member()?).await?;
        let verdict = self.verdict();
        let health = if verdict.is_degraded() {
            Health::Degraded
        } else {
            Health::Healthy
        };
        Ok(ClusterStatusReply {
            health: health.into(),
            problems: verdict.sentences(),
            warnings: verdict.warning_sentences(),
            ..status
        })
    }

    async fn cluster_init(&self, force: bool) -> Result<ClusterInitReply, BrokerError> {
        cluster::init(&self.member()?, force).await
    }

    async fn cluster_drain(&self, node: String) -> Result<ClusterDrainReply, BrokerError> {
        cluster::drain(&self.member()?, &node).await
    }

    async fn cluster_cancel_drain(&self, node: String) -> Result<ClusterDrainReply, BrokerError> {
        cluster::cancel_drain(&self.member()?, &node).await
    }

    async fn cluster_evict(&self, node: String, force: bool) -> Result<ClusterEvictReply, BrokerError> {
        cluster::evict(&self.member()?, &node, force).await
    }

    async fn cluster_upgrade(&self) -> Result<ClusterUpgradeReply, BrokerError> {
        cluster::upgrade(&self.member()?).await
    }

    async fn cluster_settings(
        &self,
        change: Option<(String, Option<String>)>,
    ) -> Result<Vec<ClusterSetting>, BrokerError> {
        cluster::settings(&self.member()?, change).await
    }

    async fn cluster_split(&self, shards: Option<u32>) -> Result<Sharding, BrokerError> {
        super::split::change(&self.accounts, shards).await
    }

    async fn cluster_rebalance(&self) -> Result<(), BrokerError> {
        cluster::rebalance(&self.member()?).await
    }
}
