//! Feeds: subscriptions whose position is stored, for delivery at least once across restarts.

use crate::{Error, ErrorKind, Store, Subscription, Topic, Value, claims::ignore_conflict};

/// No topic has this epoch, so all of its values come after it.
const BEFORE_CREATION: &str = "0@";

/// The values of a topic after the last commit.
#[derive(Debug)]
pub struct Feed {
    subscription: Subscription,
    store: Store,
    key: String,
    committed: String,
    /// Values since that position.
    taken: u64,
}

impl Feed {
    /// Resumes at the position under `key`, or begins now.
    pub async fn open(topic: &Topic, store: Store, key: &str) -> Result<Self, Error> {
        Self::mark(topic, &store, key).await?;
        let committed = store
            .get::<String>(key)
            .await?
            .map(|record| record.value)
            .unwrap_or_default();
        Ok(Self {
            subscription: topic.subscribe_after(committed.parse().ok()).await?,
            store,
            key: key.to_owned(),
            committed,
            taken: 0,
        })
    }

    /// Stores the topic's present position, unless one is stored.
    pub(crate) async fn mark(topic: &Topic, store: &Store, key: &str) -> Result<(), Error> {
        let position = match topic.position().await {
            Err(error) if error.kind == ErrorKind::NotFound => BEFORE_CREATION.to_owned(),
            position => position?.map(|position| position.to_string()).unwrap_or_default(),
        };
        ignore_conflict(store.create(key, &position).await).map(drop)
    }

    /// The next value. Cancel safe.
    ///
    /// # Errors
    /// `Unavailable` when the subscription has ended; opening the feed again tells why.
    pub async fn next(&mut self) -> Result<Value, Error> {
        let value = self.subscription.next().await;
        self.taken += 1;
        value.ok_or_else(|| Error::new(ErrorKind::Unavailable, "the subscription has ended"))
    }

    /// See [`Subscription::missed`].
    pub const fn missed(&self) -> u64 {
        self.subscription.missed()
    }

    /// Names the value that was taken last, until it is committed. The name is the same when the value is repeated
    /// after a restart.
    pub fn sequence(&self) -> String {
        format!("{}+{}", self.committed, self.taken)
    }

    /// Records that the values which were taken are dealt with.
    pub async fn commit(&mut self) -> Result<(), Error> {
        let position = self.subscription.position().map(ToString::to_string);
        if let Some(position) = position.filter(|position| *position != self.committed) {
            self.store.put(&self.key, &position).await?;
            self.committed = position;
            self.taken = 0;
        }
        Ok(())
    }
}
