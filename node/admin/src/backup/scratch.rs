//! What a command does at a scratch node, which has the rows of another cluster, before they become a single backup.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use heronry_broker::{
    admin_access::{AccessRequest, AccessStep, AuditBatch, AuditEntry},
    commands::What,
    domains::DomainState,
    policy::FIRST_SHARD,
    shard::{Administer, Administered},
    trust::Withdrawal,
};
use heronry_node_backup::{Head, Later, RESTORE_POINT};
use heronry_node_clock::unix_micros;
use heronry_node_config::Config;
use heronry_node_control::{DynBroker, patiently};
use heronry_xmpp::{
    jid::BareJid,
    xep::trust::requests::{Compromised, End, Obsolete},
};
use indicatif::ProgressBar;
use tonic::{Code, Status};

use super::{
    BackupError, Making,
    manifest::Manifest,
    outsiders::{Outsiders, disowned, domain_of},
    restore::{check, restore},
    unwritable,
};
use crate::{
    Paging,
    browsing::Wanted,
    service::AdminService,
    things::rollouts::{OfDomain, RolloutName},
    trust::Asking,
};

/// Accounts that are changed at a time.
const AT_ONCE: usize = 64;

/// Things that are read at a time.
const THINGS: usize = 256;

/// The Admin service of a scratch node.
pub struct Scratch(AdminService);

/// What waits for an operator after a restore to an earlier time.
#[derive(Default)]
pub struct Paused {
    /// The devices whose commands do.
    pub devices: u64,
    /// The rollouts, each as `NAME of DOMAIN`.
    pub rollouts: Vec<String>,
}

impl Scratch {
    /// For a node that serves already.
    pub fn new(config: &Config, broker: Arc<dyn DynBroker>) -> Self {
        Self(AdminService::new(config, broker))
    }

    /// Revokes and erases again. What did not exist yet is passed over.
    ///
    /// # Errors
    /// When one of them fails.
    pub async fn repeat(&self, later: Later) -> Result<(), Status> {
        let (broker, domains) = (self.0.broker(), self.domains().await?);
        let removals = later.keys.into_iter().map(|key| AccessStep::RemoveKey(key.proof.owner));
        for step in later.certificates.into_iter().map(AccessStep::Revoke).chain(removals) {
            let request = Administer::Access(Box::new(AccessRequest { step: Some(step) }));
            if let Administered::Access(answer) = patiently(|| broker.ask_shard(FIRST_SHARD, request.clone())).await?
                && let Some(refusal) = answer.refusal
            {
                return Err(Status::failed_precondition(refusal));
            }
        }
        let passwords = stream::iter(&later.passwords)
            .map(|(account, keys)| patiently(|| broker.user_passwd(account.clone(), keys.clone())));
        passwords
            .buffer_unordered(AT_ONCE)
            .map(if_found)
            .try_collect::<()>()
            .await?;
        let disabled =
            stream::iter(&later.disabled).map(|account| patiently(|| broker.user_disable(account.clone(), true)));
        disabled
            .buffer_unordered(AT_ONCE)
            .map(if_found)
            .try_collect::<()>()
            .await?;
        let is_served = |address: &str| domains.iter().any(|domain| address.split('@').nth(1) == Some(domain));
        for erasure in later.foreign_erasures.iter().filter(|it| is_served(&it.account)) {
            self.0.erase_values(erasure).await?;
        }
        for erasure in later.successor_erasures.into_iter().filter(|it| is_served(&it.account)) {
            self.0.repeat_erasure(erasure).await?;
        }
        for withdrawal in later.withdrawals {
            let (by, reason) = (Asking::default(), Some("repeated after a restore".to_owned()));
            match withdrawal {
                Withdrawal::Ended(id) if is_served(&id) => if_found(self.0.ask_provider(by, End { id, reason }).await)?,
                Withdrawal::Obsolete(id) if is_served(&id) => {
                    if_found(self.0.ask_provider(by, Obsolete { id, reason }).await)?;
                }
                Withdrawal::Compromised(id) if is_served(&id) => {
                    if_found(self.0.ask_provider(by, Compromised { id, reason }).await)?;
                }
                _ => {}
            }
        }
        for erasure in later.erasures.into_iter().filter(|it| is_served(&it.account)) {
            self.0.repeat_erasure(erasure).await?;
        }
        Ok(())
    }

    /// A line for each thing that [`Self::repeat`] is going to leave without its owner, in one domain or in all.
    ///
    /// # Errors
    /// When the things cannot be listed.
    pub async fn disowned_by(&self, later: &Later, only: Option<&str>) -> Result<Vec<String>, Status> {
        let erased = later.erasures.iter().filter(|it| it.before.is_none());
        let erased = BTreeSet::from_iter(erased.map(|it| &it.account));
        let mut lines = Vec::new();
        let mut next = (self.0.config().things.enabled && !erased.is_empty()).then_some(None);
        while let Some(from) = next {
            let (things, more) = self.0.things(&Wanted::default(), from, THINGS).await?;
            for thing in things.iter().filter(|it| erased.contains(&it.owner)) {
                let address = &thing.name.address;
                if !erased.contains(address) && only.is_none_or(|only| only == domain_of(address)) {
                    lines.push(disowned(thing));
                }
            }
            next = more.map(Some);
        }
        lines.sort();
        Ok(lines)
    }

    /// Restores a single backup into this empty node, removes the outsiders that are gone, and writes the result into a
    /// directory. The copy has the id of the original, so that a restore that broke off goes on with another one.
    ///
    /// # Errors
    /// As [`restore`] and [`Self::write`].
    pub async fn copy_without(
        &self,
        outsiders: &Outsiders,
        (source, original): (&Path, &Manifest),
        directory: &Path,
        bar: &ProgressBar,
    ) -> Result<Manifest, BackupError> {
        let (mut client, all) = (super::client(self.0.clone()), check(source, original, None, bar)?);
        restore(&mut client, source, (original, &all), false, bar).await?;
        // The restore has repeated the removals that were under way.
        let present = outsiders.gone.iter().filter(|(_, created)| created.is_some());
        let accounts = Vec::from_iter(present.filter_map(|(account, _)| BareJid::parse(account).ok()));
        let broker = self.0.broker();
        stream::iter(&accounts)
            .map(|account| patiently(|| broker.user_delete(account.clone())))
            .buffer_unordered(AT_ONCE)
            .map(if_found)
            .try_collect::<()>()
            .await?;
        self.0.await_removals(outsiders.gone.keys().cloned()).await?;
        let mut copy = self.write(&original.as_mark(), directory, bar).await?;
        copy.backup.clone_from(&original.backup);
        copy.write(directory).map_err(|error| unwritable(directory, &error))?;
        Ok(copy)
    }

    /// Pauses the rollouts that run and the commands that are open, of one domain or of all.
    ///
    /// # Errors
    /// When one of them is not paused.
    pub async fn pause(&self, only: Option<&str>) -> Result<Paused, Status> {
        let mut paused = Paused::default();
        if !self.0.config().things.enabled {
            return Ok(paused);
        }
        for domain in self
            .domains()
            .await?
            .into_iter()
            .filter(|it| only.is_none_or(|only| only == it))
        {
            let mut next = Some(None);
            while let Some(cursor) = next {
                let page = self
                    .0
                    .list_rollouts(OfDomain { domain: domain.clone() }, Paging::largest(cursor))
                    .await?;
                for rollout in page.items.into_iter().filter(|rollout| rollout.state == "running") {
                    let which = RolloutName {
                        name: rollout.name.clone(),
                        domain: domain.clone(),
                    };
                    match self.0.pause_rollout(which).await {
                        // It has just ended.
                        Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::AlreadyExists) => {}
                        result => paused.rollouts.push(format!("{} of {domain}", result?.name)),
                    }
                }
                next = page.next.map(Some);
            }
        }
        paused.devices = self.0.for_all_lines(only.map(str::to_owned), What::Pause).await?;
        Ok(paused)
    }

    /// Notes in the audit log where the history of the mark's cluster ends. A later restore learns from this which values the
    /// restored cluster never had.
    ///
    /// # Errors
    /// When the entry is not stored.
    pub async fn note_restore_point(&self, mark: &Head) -> Result<(), Status> {
        let entries = vec![AuditEntry {
            at: mark.time,
            // Two restores of one mark are two branches.
            id: unix_micros(),
            actor: "restore".to_owned(),
            act: RESTORE_POINT.to_owned(),
            subject: mark.cluster.clone(),
            domain: String::new(),
        }];
        let step = AccessStep::Append(AuditBatch { entries, kept_since: 0 });
        self.0
            .ask_about_access(step, heronry_node_control::patience::PATIENCE)
            .await?;
        Ok(())
    }

    /// Writes a backup in the name of the cluster of a mark.
    ///
    /// # Errors
    /// As [`super::write`].
    pub async fn write(&self, mark: &Head, directory: &Path, bar: &ProgressBar) -> Result<Manifest, BackupError> {
        let how = Making { no_wait: false };
        let (mut manifest, _) = super::write(&mut super::client(self.0.clone()), directory, &how, bar).await?;
        (manifest.cluster, manifest.made) = (mark.cluster.clone(), mark.time / 1_000_000);
        manifest
            .write(directory)
            .map_err(|error| unwritable(directory, &error))?;
        Ok(manifest)
    }

    async fn domains(&self) -> Result<Vec<String>, Status> {
        let rows = self.0.broker().domain_rows().await?.into_iter();
        let added = rows.filter(|row| row.state() == DomainState::Added).map(|row| row.name);
        Ok(self.0.config().domains.iter().cloned().chain(added).collect())
    }
}

fn if_found<T>(result: Result<T, impl Into<Status>>) -> Result<(), Status> {
    match result.map_err(Into::into) {
        Err(status) if status.code() != Code::NotFound => Err(status),
        _ => Ok(()),
    }
}
