//! A standby: the runner follows a store from mark to mark through a `mirror`, keeps its `progress`, and ends with a `promotion`.

mod flags;
mod mirror;
mod progress;
mod promotion;

use std::time::Duration;

use futures::{TryStreamExt as _, future::ready, stream};
use heronry_broker::standby::State;
use tokio::time::{Instant, sleep};

pub use self::mirror::Mirror;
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
    store: Store,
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

    pub(crate) fn new(cluster: &'c Cluster, progress: Progress) -> Result<Self> {
        let store = cluster.backups.store(progress.url.as_deref().unwrap_or_default())?;
        Ok(Self {
            cluster,
            store,
            progress,
            newest: Object::default(),
            found: None,
        })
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

    /// Brings the shards to the newest mark. Nothing is written before all objects on the way have been read once.
    async fn catch_up(&mut self) -> Result<()> {
        self.find_newest().await?;
        let (store, newest, known) = (self.store.patient(), self.newest.clone(), self.progress.mark.clone());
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
        let (mirror, mut _advancing) = (Mirror::of_standby(self.cluster), None);
        match known
            .filter(|known| known.is_of_series(&mark))
            .map(|known| known.number)
        {
            Some(after) if after + 1 == last.number => {
                _advancing = Some(self.cluster.advancing.lock().await);
                self.tear().await?;
                mirror.apply(&mark, stream::iter([newest.into_writes()])).await?;
            }
            Some(after) if self.can_go_on(after, &mark).await? => {
                self.tear().await?;
                mirror.apply(&mark, store.replay_after(after, &mark)).await?;
            }
            _ => {
                store.replay(&mark).try_for_each(|_| ready(Ok(()))).await?;

                self.progress.mark = None;
                self.tear().await?;
                mirror.clear(&self.progress.own_keys).await?;
                mirror.apply(&mark, store.replay(&mark)).await?;
            }
        }
        (mark.cursors, mark.fenced) = Default::default();
        (self.progress.mark, self.progress.is_torn) = (Some(mark), false);
        self.progress.save(self.cluster).await
    }

    /// Whether all segments up to a mark are whole. If not, that is an error unless the mark has a later base.
    async fn can_go_on(&self, after: u64, mark: &Head) -> Result<bool> {
        match self
            .store
            .patient()
            .replay_after(after, mark)
            .try_for_each(|_| ready(Ok(())))
            .await
        {
            Err(Error::Damaged(_)) if mark.last_base > after => Ok(false),
            read => read.map(|()| true),
        }
    }

    async fn tear(&mut self) -> Result<()> {
        self.progress.is_torn = true;
        self.progress.save(self.cluster).await
    }

    async fn find_newest(&mut self) -> Result<()> {
        let (store, known) = (&self.store, self.newest.head.number);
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
