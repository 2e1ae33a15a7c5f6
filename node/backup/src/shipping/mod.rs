//! Shipping: the runner's rounds. Each looks whose the path is, takes a mark (`marking`) and writes its `segments`. A `base` and
//! retention run beside them. `continuity` notices a store that lacks what it was given.

mod base;
mod continuity;
mod marking;
mod segments;

use std::{pin::pin, sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use heronry_broker::{
    policy::FIRST_SHARD,
    standby::{Answer, State},
};
use heronry_node_clock::micros;
use heronry_proto::backup::Role;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};
use tokio_util::task::AbortOnDropHandle;

use self::marking::Marker;
use crate::{
    Cluster, Error, Head, Result, Store, error::unavailable, secrets::Secrets, standby::Progress, status::SLOW,
    store::Base,
};

/// The longest time between two rounds.
const ROUND: Duration = Duration::from_secs(1);

/// A cluster that writes nothing writes a mark after this time, which tells readers that nothing is missing.
const HEARTBEAT: Duration = Duration::from_secs(60);

/// The longest time between two runs of retention.
const RETAIN_EVERY: Duration = Duration::from_secs(600);

/// A first round that takes longer is reported as a problem.
const SLOW_AFTER: Duration = Duration::from_secs(5);

/// The pause after a base has failed.
const BASE_PAUSE: Duration = Duration::from_secs(5);

const KEEPS_DELETED: &str = "the bucket is versioned, so it grows for ever and keeps erased data: give it a lifecycle rule \
    with NoncurrentVersionExpiration, and the cores the right s3:GetLifecycleConfiguration";

/// The state of a runner that ships. All that its successor needs is in the newest head and the first shard's note.
pub(crate) struct Shipper<'c> {
    cluster: &'c Cluster,
    store: Store,
    /// The first shard's note.
    progress: Progress,
    head: Head,
    /// The head of the last segment that it has tried to write. The store may have that although it has reported an error.
    attempted: Head,
    /// When the head was last known to be the newest; `None`: it has to be read.
    checked: Option<Instant>,
    /// When objects were last listed, and how often.
    listed: (Instant, u64),
    marker: Marker,
    /// The time of the last mark, written or not.
    marked: u64,
    /// `None` until the store has been tried.
    secrets: Option<Secrets>,
    /// The empty segment with which it was last tried.
    tried: Option<u64>,
    base: Option<AbortOnDropHandle<Result<Base>>>,
    /// One that the next mark makes usable.
    whole_base: Option<Base>,
    base_failure: Option<(Instant, Error)>,
    retention: Option<(Instant, AbortOnDropHandle<Result<u64>>)>,
    retention_failure: Option<Error>,
    /// Whether the store keeps what retention deletes.
    keeps_deleted: bool,
    is_fenced: bool,
    is_awaiting: bool,
}

/// Makes a path this cluster's, whoever has it.
pub(crate) async fn take_over(cluster: &Cluster, store: &Store) -> Result<()> {
    while store.last_number().await? > 0 {
        let (last, id) = (store.last().await?, cluster.id()?);
        if last.cluster == id && last.successor.is_none() {
            break;
        }
        match store.append(&last.fence(id, cluster.backups.now()), Bytes::new()).await {
            Err(Error::Overtaken) => {}
            appended => return appended,
        }
    }
    Ok(())
}

impl<'c> Shipper<'c> {
    /// `first` is the state of the first shard.
    pub(crate) fn new(cluster: &'c Cluster, store: Store, first: &Answer, progress: Progress) -> Self {
        Self {
            cluster,
            store,
            progress,
            head: Head::default(),
            attempted: Head::default(),
            checked: None,
            marker: Marker::default(),
            marked: 0,
            listed: (Instant::now(), 0),
            secrets: None,
            tried: None,
            base: None,
            whole_base: None,
            base_failure: None,
            retention: None,
            retention_failure: None,
            keeps_deleted: false,
            is_fenced: first.state() == State::Fenced,
            is_awaiting: first.awaits_restore,
        }
    }

    /// Never returns.
    pub(crate) async fn run(mut self) -> Result<()> {
        let mut rounds = interval(self.cluster.backups.config.backup.mark_interval.min(ROUND));
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        rounds.tick().await;
        let mut result = self.first_round().await;
        loop {
            if result == Err(Error::Overtaken) {
                self.checked = None;
                result = self.round().await;
            }
            self.checked.take_if(|_| result.is_err());
            self.publish(result.err());
            rounds.tick().await;
            result = self.round().await;
        }
    }

    /// A share that hangs gives no error, and before the first round there is no status that could fall behind.
    async fn first_round(&mut self) -> Result<()> {
        let (cluster, role, url) = (self.cluster, self.role(), self.store.url().to_owned());
        let mut round = pin!(self.round());
        if let Ok(result) = timeout(SLOW_AFTER, &mut round).await {
            return result;
        }
        cluster.backups.status.send_modify(|status| {
            status.set_role(role);
            status.url = url;
        });
        cluster.backups.report(Some(&unavailable(SLOW)));
        round.await
    }

    async fn round(&mut self) -> Result<()> {
        if !self.has_path().await? {
            return Ok(());
        }
        if self.head.cursors.is_empty() {
            self.begin_series().await?;
        }
        if self.secrets.is_none() {
            // A problem stays until the attempt has shown that it is gone.
            if self.cluster.backups.status.borrow().problem.is_empty() {
                self.publish(None);
            }
            self.try_conditional_write().await?;
            self.secrets = Some(self.cluster.backups.secrets(&self.head.cluster).await?);
        }
        self.notice_deletions().await?;
        self.note_series().await;
        self.tend_base().await?;
        self.tend_retention().await?;
        let backups = &self.cluster.backups;
        let is_urgent = self.is_fenced || self.whole_base.is_some();
        let pause = backups.config.backup.mark_interval.saturating_sub(ROUND);
        if !is_urgent && (self.marked..self.marked + micros(pause)).contains(&backups.now()) {
            return Ok(());
        }
        let mark = self.marker.take(self.cluster, &self.head).await?;
        let is_idle = mark.is_shipped(&self.head)
            && (self.head.base.is_none() || self.head.reach == self.head.number)
            && backups.map()?.bans <= self.head.bans
            && mark.time < self.head.time + micros(HEARTBEAT)
            && !backups.is_stopping.load(Ordering::Relaxed);
        if (is_urgent || !is_idle) && !self.ship(&mark).await? {
            return self.begin_after_gap("entries were gone before they were shipped").await;
        }
        self.marked = mark.time;
        Ok(())
    }

    /// Whether there is anything to write. The cluster stops if a standby has asked for that, or has taken over.
    async fn has_path(&mut self) -> Result<bool> {
        let id = self.cluster.id()?;
        if self.is_fenced && (self.head.is_last || self.head.fenced.contains(&id)) {
            return Ok(false);
        }
        self.read_head(&id).await?;
        let is_own = self.head.cluster == id;
        let is_asked = is_own && self.head.successor.is_some();
        if !self.is_fenced && (is_asked || self.head.fenced.contains(&id)) {
            if is_asked {
                // The standby then waits for the last mark.
                self.append(self.head.next(), Vec::new()).await?;
            }
            tracing::warn!(
                url = self.store.url(),
                "a standby takes over: this cluster stops serving"
            );
            self.cluster.enter(State::Fenced).await?;
            self.is_fenced = true;
        }
        if self.is_fenced {
            return Ok(is_asked && !self.head.is_last);
        }
        if self.is_awaiting || !is_own {
            self.await_restore(!is_own).await?;
        }
        let advice = match (is_own, self.is_awaiting) {
            (true, _) => return Ok(true),
            (false, true) => "`heronry restore URL` brings that in, and with --follow makes this cluster its standby",
            (false, false) => {
                "name another in `backup.to`; only if that cluster is to stop for good, take it over with \
                `heronry cluster promote --force`"
            }
        };
        let other = &self.head.cluster;
        Err(Error::Unusable(format!(
            "the path has the backup of another cluster ({other}): {advice}"
        )))
    }

    /// A cluster without accounts that has been given the path of another one is about to be restored from it.
    async fn await_restore(&mut self, is_foreign: bool) -> Result<()> {
        let mut first = self.cluster.step(FIRST_SHARD, None).await?;
        let awaits = is_foreign && first.is_empty && self.cluster.is_empty().await?;
        if awaits != (first.state() == State::Awaiting) {
            self.cluster
                .enter(if awaits { State::Awaiting } else { State::Serving })
                .await?;
            first = self.cluster.step(FIRST_SHARD, None).await?;
        }
        self.is_awaiting = first.awaits_restore;
        Ok(())
    }

    /// Takes the result of a base, or begins one that is due.
    async fn tend_base(&mut self) -> Result<()> {
        if let Some(task) = self.base.take_if(|task| task.is_finished()) {
            let result = task.await.map_err(unavailable)?;
            self.whole_base = result.as_ref().ok().copied();
            self.base_failure = result.err().map(|error| (Instant::now(), error));
        }
        let (config, now) = (&self.cluster.backups.config.backup, self.cluster.backups.now());
        let is_due = self.head.base.is_none_or(|base| {
            let age = Duration::from_micros(now.saturating_sub(base.time));
            age >= config.keep || (age >= config.base_interval && self.head.last_change > base.after)
        });
        let has_rested = self
            .base_failure
            .as_ref()
            .is_none_or(|(at, _)| at.elapsed() >= BASE_PAUSE);
        if is_due && has_rested && self.base.is_none() && self.whole_base.is_none() {
            // A segment of its own, so that no other base has its name.
            self.append(self.head.next(), Vec::new()).await?;
            let after = Head {
                time: now,
                ..self.head.clone()
            };
            let task = tokio::spawn(base::write(self.cluster.clone(), self.store.patient(), after));
            self.base = Some(AbortOnDropHandle::new(task));
        }
        Ok(())
    }

    /// Raises the floor to what the last run has found, and begins the next run, which deletes up to there.
    async fn tend_retention(&mut self) -> Result<()> {
        let backups = &self.cluster.backups;
        let keep = backups.config.backup.keep;
        let pause = RETAIN_EVERY.min(keep / 4);
        if let Some((_, task)) = self
            .retention
            .take_if(|(began, task)| task.is_finished() && began.elapsed() >= pause)
        {
            let result = task.await.map_err(unavailable)?;
            self.retention_failure = result.clone().err();
            // An edge may have got a secret since.
            self.secrets = backups
                .secrets(&self.head.cluster)
                .await
                .ok()
                .or_else(|| self.secrets.take());
            if let Some(floor) = result.ok().filter(|floor| *floor > self.head.floor) {
                self.append(
                    Head {
                        floor,
                        ..self.head.next()
                    },
                    Vec::new(),
                )
                .await?;
            }
        }
        if self.retention.is_none() {
            self.keeps_deleted = self.store.keeps_deleted().await;
            let (store, head) = (self.store.clone(), self.head.clone());
            let oldest = backups.now().saturating_sub(micros(keep));
            let task = tokio::spawn(async move { store.retain(&head, oldest).await });
            self.retention = Some((Instant::now(), AbortOnDropHandle::new(task)));
        }
        Ok(())
    }

    const fn role(&self) -> Role {
        match (self.is_fenced, self.is_awaiting) {
            (true, _) => Role::Fenced,
            (false, true) => Role::Awaiting,
            (false, false) => Role::Shipping,
        }
    }

    fn publish(&self, failure: Option<Error>) {
        let (backups, head) = (&self.cluster.backups, &self.head);
        let is_own = self.cluster.id().is_ok_and(|id| id == head.cluster);
        backups.status.send_modify(|status| {
            status.set_role(self.role());
            self.store.url().clone_into(&mut status.url);
            status.warnings = Vec::from_iter(
                self.retention_failure
                    .iter()
                    .map(|it| format!("old objects are not deleted: {it}")),
            );
            status
                .warnings
                .extend(self.keeps_deleted.then(|| KEEPS_DELETED.to_owned()));
            if is_own {
                status.reaches = head.reach_time.max(if head.base.is_some() { self.marked } else { 0 });
                (status.gap_from, status.gap_until) = (head.gap_from, head.gap_until);
            } else if head.number > 0 {
                status.reaches = 0;
            }
        });
        let of_base = self
            .base_failure
            .as_ref()
            .map(|(_, error)| unavailable(format!("a base has failed: {error}")));
        let lacks_base = (head.base.is_none() && !self.is_fenced).then(|| unavailable("a base is being written"));
        backups.report(failure.or(of_base).or(lacks_base).as_ref());
    }
}
