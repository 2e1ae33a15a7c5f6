//! The promotion of a standby: it asks the original to hand over, fences it, and serves.

use std::time::Duration;

use bytes::Bytes;
use heronry_proto::backup::{Promote, Promoted};
use tokio::time::{Instant, sleep, timeout};

use super::{Follower, Mirror};
use crate::{Error, Head, Result};

/// How long the original may be silent: after the request, and after it has answered.
const SILENCE: (Duration, Duration) = (Duration::from_secs(6), Duration::from_secs(20));

/// How long a promotion is tried while the store does not answer.
const PATIENCE: Duration = Duration::from_secs(8);

/// How often the store is asked meanwhile.
const LOOK_EVERY: Duration = Duration::from_millis(200);

impl Follower<'_> {
    /// Gets the last writes, and notes that there will be no more. An order that fails is given up, unless the original may
    /// have heard of it: it must not take effect hours later.
    pub(super) async fn stop_following(&mut self, order: Promote) -> Result<()> {
        let (until, mut ended) = (Instant::now() + PATIENCE, self.take_over(order).await);
        while ended.as_ref().is_err_and(|error| !error.is_lasting()) && Instant::now() < until {
            sleep(LOOK_EVERY).await;
            ended = self.take_over(order).await;
        }
        match (ended, self.whole_mark().cloned()) {
            (ended, Some(mark)) if ended.is_ok() || order.is_forced => {
                self.progress.promoted_at = self.cluster.backups.now().max(mark.at + 1);
                self.progress.promoted = Some(Promoted {
                    reaches: mark.time,
                    is_handed_over: mark.is_last,
                    is_fenced: self.newest.head.cluster == self.cluster.id()?,
                    is_rehearsal: order.is_rehearsal,
                });
            }
            (Err(error), _) if self.progress.has_asked => return Err(error),
            (ended, _) => (self.progress.order, self.progress.given_up) = (None, ended.err().map(|it| it.to_string())),
        }
        self.progress.save(self.cluster).await
    }

    fn whole_mark(&self) -> Option<&Head> {
        self.progress.mark.as_ref().filter(|_| !self.progress.is_torn)
    }

    async fn take_over(&mut self, order: Promote) -> Result<()> {
        self.apply_staged().await?;
        // A share that hangs gives no error.
        let store = self.store()?;
        if timeout(PATIENCE, store.last_number()).await.is_err() {
            return Err(Error::Unavailable(format!("{} does not answer", store.url())));
        }
        // The original serves for as long as possible, and is not stopped for a standby that could not serve.
        let caught_up = self.catch_up().await;
        let is_original = self
            .whole_mark()
            .is_some_and(|mark| mark.cluster == self.newest.head.cluster);
        if order.is_rehearsal || !(caught_up.is_ok() || (order.is_forced && is_original)) {
            return caught_up;
        }
        self.fence(order).await?;
        self.catch_up().await
    }

    pub(super) async fn serve(mut self, promoted: Promoted) -> Result<()> {
        let mark = self.progress.mark.take().unwrap_or_default();
        let mirror = Mirror::of_standby(self.cluster);
        if self.can_stage()? {
            mirror.unstage().await?;
        }
        mirror
            .promote(&mark, self.progress.promoted_at, promoted.is_rehearsal)
            .await?;
        (self.progress.url, self.progress.order) = (None, None);
        self.cluster.backups.status.send_replace(Default::default());
        tracing::info!(reaches = crate::written(mark.time), "this standby is promoted");
        self.progress.save(self.cluster).await
    }

    /// Appends the request, and the fence when the original has written its last mark or is silent.
    async fn fence(&mut self, order: Promote) -> Result<()> {
        let (id, mut until, mut heard) = (self.cluster.id()?, Instant::now() + SILENCE.0, None);
        loop {
            self.find_newest().await?;
            let last = &self.newest.head;
            let original = self.progress.mark.as_ref().map(|mark| &mark.cluster);
            let next = match &last.successor {
                _ if last.cluster == id => return Ok(()),
                rival
                    if !order.is_forced
                        && (rival.as_ref().is_some_and(|it| *it != id) || original != Some(&last.cluster)) =>
                {
                    self.progress.has_asked = false;
                    return Err(Error::Unusable("another standby is taking over".to_owned()));
                }
                None if last.base.is_none() && !order.is_forced => {
                    let sentence = format!(
                        "the backup has a gap since {}, which only the original can close",
                        crate::written(last.reach_time)
                    );
                    return Err(Error::Unusable(sentence));
                }
                None => Head {
                    successor: Some(id.clone()),
                    ..last.next()
                },
                Some(_) => {
                    match heard.replace(last.number) {
                        None => until = Instant::now() + SILENCE.0,
                        Some(known) if known < last.number && !order.is_forced => until = Instant::now() + SILENCE.1,
                        Some(_) => {}
                    }
                    if !last.is_last && Instant::now() < until {
                        sleep(LOOK_EVERY).await;
                        continue;
                    }
                    last.fence(id.clone(), self.cluster.backups.now())
                }
            };
            if !std::mem::replace(&mut self.progress.has_asked, true) {
                self.progress.save(self.cluster).await?;
            }
            let store = self.store()?;
            match store.append(&next, Bytes::new()).await {
                Ok(()) => (heard, until) = (Some(next.number), Instant::now() + SILENCE.0),
                Err(Error::Overtaken) => {}
                Err(error) => return Err(error),
            }
        }
    }
}
