//! A standby: the runner follows a store from mark to mark through `staging` and a `mirror`, keeps its `progress`, and ends
//! with a `promotion`.

mod flags;
mod mirror;
mod progress;
mod promotion;
mod staging;

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, future::ready, stream, stream::BoxStream};
use heronry_broker::{levels, standby::State};
use heronry_cluster::Write;
use tokio::time::{Instant, sleep};

pub use self::mirror::Mirror;
use self::progress::Advance;
pub(crate) use self::progress::{Progress, Shipped};
use crate::{Cluster, Error, Head, Result, Store, error::unavailable, store::Object};

/// How often the store is asked for the next segment.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Without one for so long, the segments are listed: the next may be missing.
const LIST_AFTER: Duration = Duration::from_secs(10);

/// An original writes a mark every minute. After so many microseconds without one it counts as gone.
pub(crate) const SILENCE_MAX: u64 = 90_000_000;

/// The state of a runner that follows.
pub(crate) struct Follower<'c> {
    cluster: &'c Cluster,
    /// A forced promotion does without one that cannot be opened.
    store: Result<Store>,
    progress: Progress,
    /// The last segment, and when that was certain.
    newest: Object,
    found: Option<Instant>,
}

impl<'c> Follower<'c> {
    /// Refuses a cluster that cannot become the standby of a backup.
    pub(crate) async fn check(cluster: &Cluster, url: &str) -> Result<()> {
        let mark = cluster.backups.store(url)?.mark(None).await?;
        if mark.cluster == cluster.id()? || !cluster.is_empty().await? {
            let sentence = "this cluster has accounts or a backup already: a standby is made of a new one, with empty data directories";
            return Err(Error::Unusable(sentence.to_owned()));
        }
        fits(cluster, &mark)?;
        mark.secrets.check(&cluster.backups.secrets(&mark.cluster).await?)
    }

    pub(crate) fn new(cluster: &'c Cluster, progress: Progress) -> Self {
        Self {
            cluster,
            store: cluster.backups.store(progress.url.as_deref().unwrap_or_default()),
            progress,
            newest: Object::default(),
            found: None,
        }
    }

    /// Returns when the cluster is promoted.
    pub(crate) async fn run(mut self) -> Result<()> {
        if self.progress.promoted.is_none() {
            // That also ends the turn of a former runner in each shard.
            self.cluster.enter(State::Following).await?;
        }
        let (backups, mut secrets) = (&self.cluster.backups, None);
        loop {
            match (self.progress.promoted, self.progress.order) {
                (Some(promoted), _) => return self.serve(promoted).await,
                (None, Some(order)) => self.stop_following(order).await?,
                (None, None) => {
                    self.catch_up().await?;
                    let last = &self.newest.head;
                    // Other secrets are no reason to fall behind.
                    let mut problem = None;
                    if last.base.is_some() && secrets.as_ref() != Some(&last.secrets) {
                        problem = backups
                            .secrets(&last.cluster)
                            .await
                            .and_then(|own| last.secrets.check(&own))
                            .err();
                        secrets = problem.is_none().then(|| last.secrets.clone());
                    }
                    let is_silent = backups.now() > last.reach_time + SILENCE_MAX;
                    backups.report(
                        problem
                            .or_else(|| is_silent.then(|| unavailable("the original has written no mark since")))
                            .as_ref(),
                    );
                    sleep(LOOK_EVERY).await;
                }
            }
        }
    }

    /// The store. A promotion does not wait long for it.
    fn store(&self) -> Result<Store> {
        let store = self.store.clone()?;
        Ok(match self.progress.order {
            Some(_) => store.impatient(),
            None => store,
        })
    }

    /// Whether the shards can stage writes.
    fn can_stage(&self) -> Result<bool> {
        Ok(self.cluster.backups.map()?.feature_level >= levels::STAGING)
    }

    /// Brings the shards to the newest mark. No row changes before all objects on the way have been read.
    async fn catch_up(&mut self) -> Result<()> {
        self.apply_staged().await?;
        self.find_newest().await?;
        let (store, newest, known) = (self.store()?.patient(), self.newest.clone(), self.progress.mark.clone());
        let last = &newest.head;
        if let Some(known) = &known {
            if last.reach < known.number || (last.cluster != known.cluster && !last.fenced.contains(&known.cluster)) {
                return Err(Error::Damaged(
                    "the path has another backup now, or an older one".to_owned(),
                ));
            }
            if last.reach == known.number {
                return Ok(());
            }
        }
        let mut mark = if last.reach == last.number {
            last.clone()
        } else {
            store.segment(last.reach).await?.head
        };
        fits(self.cluster, &mark)?;
        (mark.cursors, mark.fenced) = Default::default();
        // Before its first mark a standby has nothing to lose.
        let stages = known.is_some() && self.can_stage()?;
        let mut after = known.filter(|it| it.is_of_series(&mark)).map(|it| it.number);
        let is_next = after == Some(last.number - 1);
        let writes = |after: Option<u64>| match after {
            Some(_) if is_next => stream::iter([newest.clone().into_writes()]).boxed(),
            Some(after) => store.replay_after(after, &mark),
            None => store.replay(&mark),
        };
        let mut read = self.read_ahead(writes(after), stages).await;
        if matches!(read, Err(Error::Damaged(_))) && after.is_some_and(|after| mark.last_base > after) {
            after = None;
            read = self.read_ahead(writes(after), stages).await;
        }
        read?;
        let advance = Advance {
            mark: mark.clone(),
            has_base: after.is_none(),
        };
        if stages {
            self.progress.staged = Some(advance);
            return self.apply_staged().await;
        }
        let _advancing = match is_next && !advance.has_base {
            true => Some(self.cluster.advancing.lock().await),
            false => None,
        };
        self.advance(advance, writes(after)).await
    }

    /// Stages writes, or only makes sure that they can be read.
    async fn read_ahead(&self, writes: BoxStream<'_, Result<Vec<Write>>>, stages: bool) -> Result<()> {
        match stages {
            true => Mirror::of_standby(self.cluster).stage(writes).await,
            false => writes.try_for_each(|_| ready(Ok(()))).await,
        }
    }

    /// Finishes the advance whose writes are staged, if there is one. It needs no store.
    async fn apply_staged(&mut self) -> Result<()> {
        let Some(advance) = self.progress.staged.clone() else {
            return Ok(());
        };
        let mirror = Mirror::of_standby(self.cluster);
        self.advance(advance, mirror.staged()?).await?;
        mirror.unstage().await
    }

    /// Applies writes. Each attempt begins anew, which is right because they do not depend on what they replace.
    async fn advance(&mut self, advance: Advance, writes: BoxStream<'_, Result<Vec<Write>>>) -> Result<()> {
        let mirror = Mirror::of_standby(self.cluster);
        self.progress.mark.take_if(|_| advance.has_base);
        self.progress.is_torn = true;
        self.progress.save(self.cluster).await?;
        if advance.has_base {
            mirror.clear(&self.progress.own_keys).await?;
        }
        mirror.apply(&advance.mark, writes).await?;
        let whole = Progress {
            mark: Some(advance.mark),
            is_torn: false,
            staged: None,
            ..self.progress.clone()
        };
        // Only a saved note frees the staged rows for the next advance.
        whole.save(self.cluster).await?;
        self.progress = whole;
        Ok(())
    }

    async fn find_newest(&mut self) -> Result<()> {
        let (store, known) = (self.store()?, self.newest.head.number);
        let is_recent = self.found.is_some_and(|found| found.elapsed() < LIST_AFTER);
        let last = match is_recent {
            true if !store.has_segment(known + 1).await? => return Ok(()),
            true if !store.has_segment(known + 2).await? => known + 1,
            _ => store.last_number().await?.max(1),
        };
        if last != known {
            self.newest = store.segment(last).await?;
        }
        self.found = Some(Instant::now());
        Ok(())
    }
}

/// Refuses a cluster that could not serve the rows of a mark as they are.
fn fits(cluster: &Cluster, mark: &Head) -> Result<()> {
    let (map, domains) = (cluster.backups.map()?, &cluster.backups.config.domains);
    let sentence = if u32::from(map.shards_founded()) != mark.founded || u32::from(map.shards_now()) > mark.shards {
        format!(
            "a standby has the shards of its original: found it anew with `limits.group.shards = {}`",
            mark.founded
        )
    } else if map.feature_level < mark.feature_level {
        format!(
            "the original has feature level {}, and this cluster {}: upgrade it",
            mark.feature_level, map.feature_level
        )
    } else if let Some(domain) = mark.domains.iter().find(|domain| !domains.contains(domain)) {
        format!("the original serves {domain}, and this cluster does not: add it to `domains` at every node")
    } else {
        return Ok(());
    };
    Err(Error::Unusable(sentence))
}
