//! Continuity of a store: whether it still has what this cluster has written.
//!
//! A share that is not mounted looks like an empty directory, and one that is mounted late replaces a directory in use. A
//! restore takes the highest segment, so the numbers of a path must never fall. The first shard therefore keeps a note of
//! each series, and a runner refuses a store that ends before it.

use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::{ROUND, Shipper};
use crate::{Error, Head, Result, metrics, standby::Shipped, written};

/// A cluster that writes nothing looks for a standby's request after this time.
const LOOK_AFTER: Duration = Duration::from_millis(1500);

/// How often the objects that a restore needs are listed, unless marks are rarer: S3 charges for a list as for a write.
const LIST_EVERY: Duration = Duration::from_secs(15);

impl Shipper<'_> {
    /// Makes sure that the head is the newest. `id` is that of this cluster.
    pub(super) async fn read_head(&mut self, id: &str) -> Result<()> {
        match self.checked {
            Some(checked) if checked.elapsed() < LOOK_AFTER => return Ok(()),
            Some(_) if !self.store.has_segment(self.head.number + 1).await? => {}
            _ => self.find_head(id).await?,
        }
        self.checked = Some(Instant::now());
        Ok(())
    }

    /// Begins a new series if an object is gone. [`Error::Overtaken`]: the store ends elsewhere, so the head has to be read.
    pub(super) async fn notice_deletions(&mut self) -> Result<()> {
        // Looking into a directory costs nothing, and a mount changes all of it at once.
        if self.store.is_directory() && !self.store.has_segment(self.head.number).await? {
            return Err(Error::Overtaken);
        }
        let pause = LIST_EVERY.max(self.cluster.backups.config.backup.mark_interval);
        let Some(base) = self.head.base.filter(|_| self.listed.0.elapsed() >= pause) else {
            return Ok(());
        };
        self.listed = (Instant::now(), self.listed.1 + 1);
        let Some(name) = self.store.lacking(&self.head, self.listed.1).await? else {
            return Ok(());
        };
        if self.store.last_number().await? != self.head.number {
            return Err(Error::Overtaken);
        }
        self.head.reach_time = base.time;
        self.head.give_up_from(base.after + 1);
        self.begin_after_gap(&format!("the store has lost {name}")).await
    }

    pub(super) async fn begin_after_gap(&mut self, cause: &str) -> Result<()> {
        self.report_gap(cause);
        self.begin_series().await
    }

    /// Notes the head in the first shard, once in each series: a note is a write, which the next segment has to ship.
    pub(super) async fn note_series(&mut self) {
        if self.is_fenced || self.noted() >= self.head.series {
            return;
        }
        let mut progress = self.progress.clone();
        progress.shipped = Some(Shipped {
            url: self.store.url().to_owned(),
            endpoint: self.cluster.backups.config.backup.s3_endpoint.clone(),
            number: self.head.number,
        });
        // A shard that takes no writes must not hold up the backup. The next round tries again.
        if timeout(ROUND, progress.save(self.cluster)).await == Ok(Ok(())) {
            self.progress = progress;
        }
    }

    /// A segment that this store must have reached; 0 if it is a new one.
    fn noted(&self) -> u64 {
        let endpoint = &self.cluster.backups.config.backup.s3_endpoint;
        let is_here = |it: &&Shipped| it.url == self.store.url() && it.endpoint == *endpoint;
        self.progress.shipped.as_ref().filter(is_here).map_or(0, |it| it.number)
    }

    async fn find_head(&mut self, id: &str) -> Result<()> {
        let found = match self.store.last_number().await? {
            0 => self.store.require_empty().await.map(|()| Head {
                cluster: id.to_owned(),
                ..Head::default()
            })?,
            last => self.store.segment(last).await?.head,
        };
        let has_written = self.head.cluster == id && self.head.number > 0;
        let expected = if has_written { self.head.number } else { self.noted() };
        // A standby's request or fence counts, whatever its number.
        if found.number >= expected || found.cluster != id || found.successor.is_some() {
            if !found.is_of_series(&self.head) {
                (self.base, self.whole_base, self.retention) = (None, None, None);
            } else if found.number != self.head.number && found != self.attempted {
                // Another runner has written. If that begins a base, it deletes those that no head names yet.
                (self.base, self.whole_base) = (None, None);
            }
            self.head = found;
            return Ok(());
        }
        if !has_written || (found.number == 0 && self.store.has_directory().await?) {
            return Err(Error::Unusable(format!(
                "the path lacks the segments after {}, although this cluster has written {expected} or more: mount the \
                 share on every core, or if they are lost for good, run `heronry cluster promote --force`",
                found.number
            )));
        }
        self.skip_lost_segments(found);
        Ok(())
    }

    /// Goes on above all numbers that it has used, from what the store still has. The round then begins a series.
    fn skip_lost_segments(&mut self, found: Head) {
        let (number, is_new) = (self.head.number, !self.head.cursors.is_empty());
        self.head.give_up_from(found.number + 1);
        if found.number > 0 {
            let losses = std::mem::take(&mut self.head.losses);
            self.head = Head {
                number,
                losses,
                ..found
            };
        } else if let Some(base) = self.head.base {
            self.head.reach_time = base.time;
        }
        (self.head.base, self.head.cursors) = (None, Vec::new());
        (self.base, self.whole_base, self.retention) = (None, None, None);
        if is_new {
            self.report_gap("the store has lost its newest segments");
        }
    }

    fn report_gap(&self, cause: &str) {
        let since = written(self.head.reach_time);
        tracing::warn!(since, cause, "the backup has a gap: a new base is written");
        metrics::gaps(1);
    }
}
