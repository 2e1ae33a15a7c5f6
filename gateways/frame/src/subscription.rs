//! Live subscriptions. Those of one account to one topic share a subscription at the broker.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::{Duration, Instant, SystemTime},
};

use futures::FutureExt as _;
use heronry_client::pubsub::{Change, Following, Missed, SubscribeOptions, Subscribed, SubscriptionState};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

use crate::{Error, ErrorKind, Loss, Position, Topic, Value, clock, lock, metrics, payload::expiry};

/// For how long the broker's word holds that the account may read a value which waits for a slow reader.
pub(crate) const RIGHT_HOLDS: Duration = Duration::from_secs(1);

/// The broker's subscription to a topic; locked while it is made or ended.
type Shared = Arc<tokio::sync::Mutex<Option<Subscribed>>>;

/// For each topic that a session follows, how many do so.
#[derive(Default)]
pub(crate) struct Followers(Mutex<HashMap<String, (usize, Shared)>>);

/// The values of a topic, in order. What does not fit a slow reader's queue is fetched from the topic, as far as it is
/// still stored.
#[derive(Debug)]
pub struct Subscription {
    share: Share,
    /// Bounded by the permits in it.
    queue: mpsc::UnboundedReceiver<Queued>,
    /// Taken from the queue, while the right to read it is being confirmed.
    held: Option<Queued>,
    confirmed_at: Instant,
    /// The security labels of the value that was asked about then.
    confirmed_labels: Vec<String>,
    position: Option<Position>,
    missed: u64,
    expires: Option<SystemTime>,
    _reading: AbortOnDropHandle<Option<()>>,
}

#[derive(Debug)]
struct Queued {
    value: Value,
    since: Instant,
    missed: u64,
    expires: Option<SystemTime>,
    _room: OwnedSemaphorePermit,
}

/// Makes values of a node's changes.
struct Reader {
    topic: String,
    following: Following,
    /// Read already.
    ahead: Option<Change>,
    /// Where the last gap began, and how many of its values have not been recovered.
    gap: (Option<Position>, u64),
}

/// Unsubscribes when the last one is dropped.
#[derive(Debug)]
struct Share {
    topic: Topic,
    subscribed: Shared,
}

impl Topic {
    /// The values that are published from now on.
    pub async fn subscribe(&self) -> Result<Subscription, Error> {
        self.subscribe_after(None).await
    }

    /// As [`subscribe`](Self::subscribe), beginning with what was published after a position.
    pub async fn subscribe_after(&self, position: Option<Position>) -> Result<Subscription, Error> {
        // With a position the last item, which the broker may send to a new subscriber, is recognized as old.
        let position = match position {
            None => self.position().await?,
            given => given,
        };
        let share = Share::new(self);
        let mut subscribed = share.subscribed.lock().await;
        let options = SubscribeOptions::new().for_this_device().until_unavailable();
        let following = match position.clone() {
            Some(position) => self.node().follow_after(position, &options).await?,
            None => self.node().follow(&options).await?,
        };
        *subscribed = Some(following.subscription().clone());
        drop(subscribed);
        if following.subscription().state != SubscriptionState::Subscribed {
            return Err(Error::new(
                ErrorKind::Forbidden,
                "the topic's owner has to approve subscribers",
            ));
        }
        let (sender, queue) = mpsc::unbounded_channel();
        let reader = Reader {
            topic: self.name().to_owned(),
            following,
            ahead: None,
            gap: (None, 0),
        };
        let reading = tokio::spawn(reader.fill(sender, self.session.gateway.limits().queue_bytes_max));
        Ok(Subscription {
            share,
            queue,
            held: None,
            confirmed_at: Instant::now(),
            confirmed_labels: Vec::new(),
            position,
            missed: 0,
            expires: None,
            _reading: AbortOnDropHandle::new(reading),
        })
    }

    /// How far the topic is; `None` if it stores no items.
    pub async fn position(&self) -> Result<Option<Position>, Error> {
        match self.node().position().await.map_err(Error::from) {
            Err(error) if error.kind == ErrorKind::Unsupported => Ok(None),
            other => other,
        }
    }
}

impl Subscription {
    /// The next value; `None` when the topic, the right to read it or the session is gone. Cancel safe.
    pub async fn next(&mut self) -> Option<Value> {
        let mut missed = 0;
        loop {
            let queued = self.next_readable().await?;
            self.position.clone_from(&queued.value.position);
            missed += queued.missed;
            if queued.missed > 0 {
                let (session, missed) = (&self.share.topic.session, queued.missed);
                let (gateway, account) = (session.gateway.clone(), session.account().clone());
                session
                    .gateway
                    .spawn(async move { gateway.report_loss(&account, Loss::ItemsEvicted, missed).await });
            }
            if queued.expires.is_none_or(|expires| clock::now() < expires) {
                (self.missed, self.expires) = (missed, queued.expires);
                return Some(queued.value);
            }
        }
    }

    /// The next queued value, unless the account has lost the right to read it while it waited. Cancel safe.
    async fn next_readable(&mut self) -> Option<Queued> {
        let topic = &self.share.topic;
        if self.held.is_none() {
            self.held = topic.session.while_open(self.queue.recv()).await?;
        }
        let held = self.held.as_ref()?;
        if held.since.elapsed() > RIGHT_HOLDS {
            let labels = held.value.payload.labels();
            if self.confirmed_at.elapsed() > RIGHT_HOLDS || labels != self.confirmed_labels {
                if Box::pin(topic.is_withheld(&labels)).await {
                    return None;
                }
                (self.confirmed_at, self.confirmed_labels) = (Instant::now(), labels);
            }
        }
        self.held.take()
    }

    /// When the last value expires. Values that expire while they wait are skipped.
    pub const fn expires(&self) -> Option<SystemTime> {
        self.expires
    }

    /// How many changes of the topic could not be recovered in the gap that the last value has ended; usually 0.
    pub const fn missed(&self) -> u64 {
        self.missed
    }

    /// Where to resume without missing a value that was not taken. Recovered values may be repeated from there.
    pub const fn position(&self) -> Option<&Position> {
        self.position.as_ref()
    }
}

impl Reader {
    async fn fill(mut self, queue: mpsc::UnboundedSender<Queued>, bytes_max: usize) -> Option<()> {
        let bytes_max = bytes_max.clamp(1, u32::MAX as usize);
        let room = Arc::new(Semaphore::new(bytes_max));
        loop {
            let (value, missed, expires) = self.next().await?;
            if missed > 0 {
                metrics::limited("queue");
            }
            let properties = value
                .payload
                .properties
                .iter()
                .map(|(name, text)| name.len() + text.len());
            let bytes = size_of::<Queued>() + value.topic.len() + value.payload.bytes.len() + properties.sum::<usize>();
            let _room = Arc::clone(&room)
                .acquire_many_owned(bytes.min(bytes_max) as u32)
                .await
                .ok()?;
            queue
                .send(Queued {
                    value,
                    since: Instant::now(),
                    missed,
                    expires,
                    _room,
                })
                .ok()?;
        }
    }

    async fn next(&mut self) -> Option<(Value, u64, Option<SystemTime>)> {
        let item = loop {
            let change = match self.ahead.take() {
                Some(change) => change,
                None => self.following.next().await?,
            };
            match change {
                Change::Published(item) => break item,
                Change::Missed(Missed::Recovered(count) | Missed::Lost(count)) => {
                    self.gap = (self.following.position().cloned(), self.gap.1 + count);
                }
                _ => {}
            }
        };
        // Recovered values have no positions of their own: one follows the last of them.
        let mut position = self.following.position().cloned();
        if position == self.gap.0 {
            self.gap.1 = self.gap.1.saturating_sub(1);
        }
        self.ahead = self.following.next().now_or_never().flatten();
        if self.ahead.is_none() {
            position = self.following.position().cloned();
        }
        let missed = if position == self.gap.0 {
            0
        } else {
            std::mem::take(&mut self.gap.1)
        };
        let now = clock::now();
        let expires = item.payload.as_ref().and_then(expiry).map(|expiry| now + expiry);
        Some((
            Value {
                position,
                ..Value::of(&self.topic, item, Some(now))
            },
            missed,
            expires,
        ))
    }
}

impl Share {
    fn new(topic: &Topic) -> Self {
        let mut followers = lock(&topic.session.link.followers.0);
        let (count, subscribed) = followers.entry(topic.name().to_owned()).or_default();
        *count += 1;
        Self {
            topic: topic.clone(),
            subscribed: Arc::clone(subscribed),
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.topic
            .session
            .gateway
            .spawn(release(self.topic.clone(), Arc::clone(&self.subscribed)));
    }
}

async fn release(topic: Topic, subscribed: Shared) {
    let followers = &topic.session.link.followers.0;
    let mut subscribed = subscribed.lock().await;
    let is_last = matches!(lock(followers).get(topic.name()), Some((1, _)));
    if let Some(subscription) = subscribed.take_if(|_| is_last) {
        // If this fails, it has ended already or ends with the session.
        let _ = topic.node().unsubscribe(&subscription).await;
    }
    let mut followers = lock(followers);
    if let Some((name, (count @ 2.., shared))) = followers.remove_entry(topic.name()) {
        followers.insert(name, (count - 1, shared));
    }
}
