//! Domains across the cluster: a change goes to all shards, and every node keeps the names of the added ones.
//!
//! The shards have the rows. The map only has a mark that differs after each change, so a node that has missed one, or
//! has just started, reads the rows again (`docs/decisions/0037-tenants.md`).
//! The same mark stands for the certificates that commands have revoked.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::{join_all, try_join_all};
use heronry_broker::{
    admin_access::{AccessRequest, AccessStep},
    devices::Certificate,
    domains::{DomainAnswer, DomainChange, DomainRow, DomainState, DomainStep},
    levels,
    link::{NodeId, ShardId},
    policy::FIRST_SHARD,
    shard::{self, Administer, Administered},
};
use heronry_cluster::{
    map::{Command, DOMAINS},
    member::Member,
};
use heronry_node_clock::SystemRandom;
use heronry_node_control::{BrokerError, ShardOfMap, Target, by_one_map, patiently};
use heronry_node_runtime::{
    edge::Edge,
    wire::administer::{Answer, Ask},
};
use heronry_node_tls::RevokedIds;
use heronry_xmpp::{hex, jid::BareJid, random::Random as _, stream::AddedDomains};
use tokio::{
    sync::{Mutex, watch},
    time::Instant,
};

use super::accounts::{Accounts, refused};

/// How long a node may take to read the domains when another asks it to.
const READ_TIMEOUT: Duration = Duration::from_secs(8);

/// How long a node waits before it tries to read the domains again.
const AGAIN: Duration = Duration::from_millis(250);

/// What the mark begins with while certificates are revoked. Its other characters are hexadecimal digits.
const WITH_REVOKED: &str = "r";

/// What a node knows of the added domains.
pub(super) struct Directory {
    /// Those whose clients are taken.
    pub(super) served: AddedDomains,
    /// The same with their services, for other servers.
    pub(super) federated: AddedDomains,
    /// The settings of shards, which say what services a domain has.
    config: Arc<shard::Config>,
    /// It is told of revoked certificates.
    edge: Weak<Edge>,
    /// Held during a reading, so that an earlier one never replaces a later one.
    reading: Mutex<()>,
    /// Whether the node has caught up with the map since it started.
    pub(super) is_known: watch::Sender<bool>,
}

impl Directory {
    pub(super) fn new(served: AddedDomains, config: Arc<shard::Config>, edge: &Arc<Edge>) -> Self {
        Self {
            served,
            federated: AddedDomains::default(),
            config,
            edge: Arc::downgrade(edge),
            reading: Mutex::default(),
            is_known: watch::Sender::new(false),
        }
    }

    fn replace(&self, mut rows: Vec<DomainRow>) {
        rows.retain(|row| row.state() == DomainState::Added);
        let names = rows.iter().filter_map(|row| BareJid::new(None, &row.name).ok());
        self.served.replace(names);
        let mut config = shard::Config::clone(&self.config);
        config.tenants.replace_all(rows);
        self.federated.replace(config.local_domains());
    }
}

/// Keeps the node's directory up to date until the node ends. A cluster that has never changed a domain asks nothing.
pub(super) fn follow(member: &Member, accounts: &Arc<Accounts>) {
    let (mut maps, accounts) = (member.map(), Arc::downgrade(accounts));
    tokio::spawn(async move {
        let mut known = None;
        loop {
            let map = maps.borrow_and_update().clone();
            if let Some(map) = map {
                let (accounts, mark) = (accounts.upgrade()?, map.settings.get(DOMAINS).cloned());
                if !*accounts.directory.is_known.borrow()
                    && mark.as_ref().is_some_and(|it| it.starts_with(WITH_REVOKED))
                {
                    accounts.directory.edge.upgrade()?.await_revoked();
                }
                if mark != known
                    && let Err(error) = accounts.read_domains().await
                {
                    tracing::debug!(%error, "the cluster's domains cannot be read");
                    drop(accounts);
                    tokio::time::sleep(AGAIN).await;
                    continue;
                }
                known = mark;
                accounts.directory.is_known.send_replace(true);
            }
            if maps.changed().await.is_err() {
                return Some(());
            }
        }
    });
}

/// Ends the doubts of connections about the revoked certificates, for ever. A revocation does not wait for a node that
/// nobody hears, so such a node reads the certificates when it is heard again.
pub(super) fn vouch_for(revoked: RevokedIds, accounts: Arc<Accounts>) -> impl Future<Output = ()> {
    revoked.vouch_until(Instant::now());
    async move {
        let mut read_after = None;
        loop {
            revoked.until_doubted().await;
            loop {
                let heard = accounts.member().ok().and_then(|member| member.heard_during());
                if let Some(heard) = heard.filter(|heard| Instant::now() < heard.end)
                    && (read_after == Some(heard.start) || accounts.read_revoked().await.is_ok())
                {
                    read_after = Some(heard.start);
                    break revoked.vouch_until(heard.end);
                }
                tokio::time::sleep(AGAIN).await;
            }
        }
    }
}

/// Has the node deny no domain while the cluster awaits a restore, nor before it has read those that this has brought.
pub(super) async fn await_restored(accounts: Arc<Accounts>) {
    loop {
        accounts.backups.until_awaiting(true).await;
        accounts.directory.served.set_incomplete(true);
        accounts.backups.until_awaiting(false).await;
        // After a failure, the map's mark brings them.
        let _ = patiently(|| accounts.read_domains()).await;
        accounts.directory.served.set_incomplete(false);
    }
}

impl Accounts {
    /// The domains that are added or have settings, in the order of their names.
    pub(super) async fn domain_rows(&self) -> Result<Vec<DomainRow>, BrokerError> {
        self.domain_rows_in(FIRST_SHARD).await
    }

    async fn domain_rows_in(&self, shard: ShardId) -> Result<Vec<DomainRow>, BrokerError> {
        let (mut rows, mut after) = (Vec::new(), String::new());
        while !self.is_below(levels::TENANTS) {
            let page = self.ask_about_domains(shard.into(), DomainStep::List(after)).await?;
            after = page.rows.last().map(|row| row.name.clone()).unwrap_or_default();
            rows.extend(page.rows.into_iter().filter(|row| !row.is_blank()));
            if !page.has_more {
                break;
            }
        }
        Ok(rows)
    }

    /// Makes a change in all shards and, if it adds or removes a domain or sets its message rate, at all nodes that are
    /// alive.
    pub(super) async fn change_domain(&self, change: DomainChange) -> Result<DomainRow, BrokerError> {
        let concerns_nodes = change.state.is_some() || change.quotas.messages_per_second.is_some();
        let row = self.spread_domain(change).await?;
        if concerns_nodes {
            self.announce_domains().await?;
        }
        Ok(row)
    }

    /// Adds the domains of a backup before its first row: shards place and index rows by the domains that they serve.
    pub(super) async fn add_restored_domains(&self, names: &[String]) -> Result<(), BrokerError> {
        for name in names.iter().filter(|name| !self.domains.contains(name)) {
            self.spread_domain(DomainChange::to(name, DomainState::Added)).await?;
        }
        match names.is_empty() {
            true => Ok(()),
            false => self.announce_domains().await.map(drop),
        }
    }

    /// Has all edges learn the message rates and the revoked certificates that a restore has brought.
    pub(super) async fn announce_restored(&self) -> Result<(), BrokerError> {
        let rows = patiently(|| self.domain_rows()).await?;
        let revoked = patiently(|| self.revoked_certificates()).await?;
        match !revoked.is_empty() || rows.iter().any(|row| row.quotas.messages_per_second.is_some()) {
            true => self.announce_domains().await.map(drop),
            false => Ok(()),
        }
    }

    /// The names of the added domains, for a backup.
    pub(super) async fn added_domains(&self) -> Result<Vec<String>, BrokerError> {
        let map = self.member()?.map().borrow().clone();
        if !map.is_some_and(|map| map.settings.contains_key(DOMAINS)) {
            return Ok(Vec::new());
        }
        let rows = patiently(|| self.domain_rows()).await?.into_iter();
        let added = rows.filter(|row| row.state() != DomainState::NotAdded);
        Ok(added.map(|row| row.name).collect())
    }

    /// Brings this node's directory up to date.
    pub(super) async fn read_domains(&self) -> Result<(), BrokerError> {
        let turn = self.directory.reading.lock().await;
        // A node that has the mark before the level would take the domains for none.
        self.require_level(levels::TENANTS, "a domain", FIRST_SHARD)?;
        // Each shard has the rows before the mark changes, so tenants do not depend on the first one.
        let mut shards = (0..self.router.shards()).map(ShardId);
        let led = shards.find(|shard| self.router.leader(*shard).is_some());
        let rows = self.domain_rows_in(led.unwrap_or(FIRST_SHARD)).await?;
        self.router.registry().ledger().set_domains(&self.domains, &rows);
        self.directory.replace(rows);
        drop(turn);
        self.read_revoked().await
    }

    /// Brings the revoked certificates of this node's edge up to date.
    async fn read_revoked(&self) -> Result<(), BrokerError> {
        let _turn = self.directory.reading.lock().await;
        let revoked = self.revoked_certificates().await?;
        if let Some(edge) = self.directory.edge.upgrade() {
            edge.replace_revoked(&revoked);
        }
        Ok(())
    }

    async fn revoked_certificates(&self) -> Result<Vec<Certificate>, BrokerError> {
        // The map that has the mark has the level too, while the router may not know that yet.
        let map = self.member()?.map().borrow().clone();
        if map.is_none_or(|map| map.feature_level < levels::CONDITIONS) {
            return Ok(Vec::new());
        }
        let (shard, step) = (Target::from(FIRST_SHARD), Some(AccessStep::ListRevoked(())));
        match self
            .administer(shard, Administer::Access(Box::new(AccessRequest { step })))
            .await?
        {
            Administered::Access(answer) => Ok(answer.certificates),
            other => Err(refused(FIRST_SHARD, Answer::Administered(other))),
        }
    }

    /// Has the first shard decide on a change, and gives the row to the others.
    pub(super) async fn spread_domain(&self, change: DomainChange) -> Result<DomainRow, BrokerError> {
        let ask = |shard: Target, step: DomainStep| patiently(move || self.ask_about_domains(shard, step.clone()));
        let row = ask(FIRST_SHARD.into(), DomainStep::Change(change)).await?.rows.pop();
        let row = row.ok_or_else(|| refused(FIRST_SHARD, Answer::Silent))?;
        let put = |all: Vec<ShardOfMap>| {
            let others = all.into_iter().filter(|shard| shard.shard() != FIRST_SHARD);
            join_all(others.map(|shard| ask(shard.into(), DomainStep::Put(row.clone()))))
        };
        let answers = by_one_map(|| self.map(), put).await;
        answers.into_iter().try_for_each(|answer| answer.map(drop))?;
        Ok(row)
    }

    /// Changes the map's mark, and waits until all nodes have read the domains, except for those that nobody hears.
    /// Returns whether all edges have read them.
    pub(super) async fn announce_domains(&self) -> Result<bool, BrokerError> {
        let (member, mut mark) = (self.member()?, [0; 8]);
        SystemRandom.fill(&mut mark);
        let mut mark = hex::encode(&mark);
        if !patiently(|| self.revoked_certificates()).await?.is_empty() {
            mark.replace_range(..WITH_REVOKED.len(), WITH_REVOKED);
        }
        let command = Command::SetSetting {
            name: DOMAINS.to_owned(),
            value: Some(mark),
        };
        let (member, command) = (&member, &command);
        let map = patiently(move || async move {
            let map = member.command(command).await;
            map.map_err(|error| BrokerError::Unavailable(error.to_string()))
        });
        let map = map.await?;
        let present = map.members().filter(|(_, it)| it.state.is_present());
        let others: Vec<_> = present.map(|(node, it)| (node, it.roles.edge)).collect();
        let tell = |(node, is_edge): (_, bool)| async move {
            let has_read = patiently(move || self.have_domains_read(member, node)).await?;
            Ok::<_, BrokerError>(has_read || !is_edge)
        };
        Ok(!try_join_all(others.into_iter().map(tell)).await?.contains(&false))
    }

    async fn have_domains_read(&self, member: &Member, node: heronry_cluster::NodeId) -> Result<bool, BrokerError> {
        if node == member.id().node {
            return self.read_domains().await.map(|()| true);
        }
        let answer = tokio::select! {
            biased;
            () = member.until_unheard(node) => return Ok(false),
            answer = self.ask(NodeId(node.0), FIRST_SHARD, Ask::Domains.encode(), READ_TIMEOUT) => answer,
        };
        match answer {
            Ok(Answer::Administered(Administered::Done)) => Ok(true),
            _ => Err(BrokerError::Unavailable(format!(
                "node {node} has not read the domains yet"
            ))),
        }
    }

    async fn ask_about_domains(&self, shard: Target, step: DomainStep) -> Result<DomainAnswer, BrokerError> {
        match self.administer(shard, Administer::Domain(step.into())).await? {
            Administered::Domains(DomainAnswer {
                refusal: Some(sentence),
                ..
            }) => Err(BrokerError::Refused(sentence)),
            Administered::Domains(answer) => Ok(answer),
            other => Err(refused(shard.shard(&self.map())?, Answer::Administered(other))),
        }
    }
}
