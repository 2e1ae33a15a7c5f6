//! A running subscription, whose updates are pushed.

use std::time::Duration;

use futures::{
    FutureExt as _, StreamExt as _,
    stream::{self, BoxStream},
};
use heronry_gateway::{Error, Session};
use tokio::time::sleep;
use tokio_stream::StreamMap;

use super::Subscription;
use crate::{
    envelope::{Interval, Query},
    odf::{Path, Tree},
    time::Time,
    topics::{decode, each, read_tree, visible},
};

/// Events that are ready go into one update until it has this size.
const BATCH_BYTES: usize = 64 << 10;

const RESCAN_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// A value, or `None` when the topic or the right to read it is gone.
type Event = Option<heronry_gateway::Value>;

pub(crate) struct Updates {
    /// Includes the update that was returned last: to be saved once that is delivered.
    pub(crate) state: Subscription,
    session: Session,
    followed: StreamMap<Path, BoxStream<'static, Event>>,
    rescan_interval: Duration,
    rescan_at: Time,
}

impl Updates {
    pub(crate) fn new(session: Session, state: Subscription, rescan_interval: Duration) -> Self {
        let rescan_interval = rescan_interval.max(RESCAN_INTERVAL_MIN);
        Self {
            state,
            session,
            followed: StreamMap::new(),
            rescan_interval,
            rescan_at: Time::now(),
        }
    }

    /// Waits for the next update. Not cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Tree, Error> {
        loop {
            let tree = match self.state.interval {
                Interval::Event => self.events().await?,
                Interval::Every(period) => {
                    sleep(self.state.tick.plus(period).remaining()).await;
                    if self.state.take_ticks(period, Time::now()).is_empty() {
                        continue;
                    }
                    let asked = self.state.leaves.iter().cloned().collect();
                    read_tree(&self.session, &asked, Query::default()).await?.0
                }
                Interval::NewItems => {
                    sleep(self.rescan_interval).await;
                    self.state.poll(&self.session).await?
                }
            };
            if !tree.is_empty() {
                return Ok(tree);
            }
        }
    }

    /// Empty when it is time for a rescan.
    async fn events(&mut self) -> Result<Tree, Error> {
        // Without Objects and missing InfoItems nothing new can appear.
        let is_complete = self.state.leaves.iter().all(|leaf| self.followed.contains_key(leaf));
        if !is_complete && self.rescan_at.has_passed() {
            self.rescan().await?;
        }
        let mut next = tokio::select! {
            Some(event) = self.followed.next() => Some(event),
            () = sleep(self.rescan_at.remaining()), if !is_complete => None,
            else => None,
        };
        let (mut tree, mut bytes) = (Tree::default(), 0);
        while let Some((path, event)) = next {
            let Some(event) = event else {
                self.followed.remove(&path);
                break;
            };
            let value = decode(&event.payload, event.time);
            bytes += value.size();
            self.state
                .positions
                .extend(event.position.map(|position| (path.clone(), position.to_string())));
            tree.entry(path).values.push(value);
            if bytes > BATCH_BYTES {
                break;
            }
            next = self.followed.next().now_or_never().flatten();
        }
        self.state.check_size()?;
        Ok(tree)
    }

    /// Follows the InfoItems that are not followed yet.
    async fn rescan(&mut self) -> Result<(), Error> {
        let mut items = self.state.items(&self.session).await?;
        items.retain(|path| !self.followed.contains_key(path));
        let (session, state) = (&self.session, &self.state);
        let mut opened = each(items, |path| async move {
            session
                .topic(path.as_str())?
                .subscribe_after(state.position(&path))
                .await
        });
        while let Some((path, result)) = opened.next().await {
            if let Some(subscription) = visible(result)? {
                let events = stream::unfold(subscription, |mut topic| async { Some((topic.next().await, topic)) });
                self.followed.insert(path, events.boxed());
            }
        }
        self.rescan_at = Time::now().plus(self.rescan_interval);
        Ok(())
    }
}
