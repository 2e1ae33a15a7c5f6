//! Live subscriptions. Those of one account to one topic share a subscription at the broker.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::SystemTime,
};

use futures::FutureExt as _;
use heronry_client::pubsub::{Change, Following, SubscribeOptions, Subscribed, SubscriptionState};

use crate::{Error, ErrorKind, Position, Topic, Value, lock};

/// The broker's subscription to a topic; locked while it is made or ended.
type Shared = Arc<tokio::sync::Mutex<Option<Subscribed>>>;

/// For each topic that a session follows, how many do so.
#[derive(Default)]
pub(crate) struct Followers(Mutex<HashMap<String, (usize, Shared)>>);

/// The values of a topic, in order. What a slow reader misses is fetched from the topic, as far as it is still stored.
#[derive(Debug)]
pub struct Subscription {
    share: Share,
    following: Following,
    /// Read already.
    ahead: Option<Change>,
    position: Option<Position>,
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
        Ok(Subscription {
            share,
            following,
            ahead: None,
            position,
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
        let topic = &self.share.topic;
        let item = loop {
            let change = match self.ahead.take() {
                Some(change) if !topic.session.is_closed() => change,
                _ => topic.session.while_open(self.following.next()).await??,
            };
            if let Change::Published(item) = change {
                break item;
            }
        };
        self.position = self.following.position().cloned();
        // The position of recovered values follows the last of them.
        self.ahead = self.following.next().now_or_never().flatten();
        if self.ahead.is_none() {
            self.position = self.following.position().cloned();
        }
        Some(Value {
            position: self.position.clone(),
            ..Value::of(topic.name(), item, Some(SystemTime::now()))
        })
    }

    /// Where to resume without missing a value that was not taken. Recovered values may be repeated from there.
    pub const fn position(&self) -> Option<&Position> {
        self.position.as_ref()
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
