//! The task behind a [`Following`](super::Following): it hears what the driver has for the node, finds gaps by the
//! numbers that Heronry gives notifications, and asks for what is in them. It is always up to date, however slowly the
//! application takes changes.

use std::{collections::HashMap, time::Duration};

use heronry_xmpp::{backoff::Backoff, stanza::Condition, xml::Element};
use tokio::{sync::mpsc, time::sleep};
use tracing::debug;

use super::{
    Change, Missed, Node, Notification, Position, Refusal, SubscribeOptions,
    following::PositionedEvent,
    readers::Heard,
    since::{Recovered, since},
};
use crate::RequestError;

/// Waits between attempts to ask for what was missed.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

pub(super) struct Follower {
    node: Node,
    options: SubscribeOptions,
    heard: mpsc::Receiver<Heard>,
    tell: mpsc::Sender<PositionedEvent>,
    at: At,
    /// The node has others in it (XEP-0248). It counts what it passes on of them, so its own numbers tell of no gaps.
    is_collection: bool,
    /// Where nodes are that were heard of through this one, a collection, by their ids.
    below: HashMap<String, Position>,
}

/// How far we are with a node.
#[derive(Debug)]
enum At {
    /// Nothing has had a number yet.
    Unknown,
    /// The node was there when we subscribed: what we hear first has this number, or the next, or an earlier one that
    /// was on its way.
    Began(Position),
    /// We have heard of everything up to here.
    Heard(Position),
}

/// What the number of a notification says.
#[derive(Debug, PartialEq, Eq)]
enum Order {
    /// It is the next, as far as anybody knows.
    Next,
    /// It was told before.
    Again,
    /// Notifications after this one did not come.
    Gap { after: u64 },
}

impl At {
    fn position(&self) -> Option<&Position> {
        match self {
            Self::Unknown => None,
            Self::Began(position) | Self::Heard(position) => Some(position),
        }
    }

    fn order(&self, new: &Position) -> Order {
        let last = match self {
            Self::Unknown => return Order::Next,
            // Another node has the name now. What it told before is asked for.
            Self::Began(last) | Self::Heard(last) if last.epoch != new.epoch => 0,
            Self::Began(last) if new.number <= last.number => return Order::Next,
            // What was asked for after a gap comes once more, late.
            Self::Heard(last) if new.number <= last.number => return Order::Again,
            Self::Began(last) | Self::Heard(last) => last.number,
        };
        match new.number > last + 1 {
            true => Order::Gap { after: last },
            false => Order::Next,
        }
    }
}

/// The subscription has ended, or nobody listens.
pub(super) struct Over;

impl Follower {
    /// Follows a node to which we are subscribed, from `before` on, if the application has been there.
    pub(super) fn new(
        node: Node,
        options: SubscribeOptions,
        heard: mpsc::Receiver<Heard>,
        tell: mpsc::Sender<PositionedEvent>,
        before: Option<Position>,
    ) -> Self {
        Self {
            node,
            options,
            heard,
            tell,
            at: before.map_or(At::Unknown, At::Heard),
            is_collection: false,
            below: HashMap::new(),
        }
    }

    pub(super) fn position(&self) -> Option<&Position> {
        self.at.position()
    }

    /// Finds out where the node is, on servers that say so. It does not matter much: the first notification tells as
    /// well.
    pub(super) async fn begin(&mut self) {
        match self.node.position().await {
            Ok(Some(now)) => self.at = At::Began(now),
            Ok(None) => {}
            Err(error) => {
                let feature = "retrieve-items".to_owned();
                self.is_collection = Refusal::of(&error) == Some(Refusal::Unsupported { feature });
            }
        }
    }

    pub(super) async fn follow(mut self, begins_with_a_gap: bool) -> Result<(), Over> {
        if begins_with_a_gap {
            self.catch_up().await?;
        }
        loop {
            let heard = tokio::select! {
                heard = self.heard.recv() => heard.ok_or(Over)?,
                () = self.tell.closed() => return Err(Over),
            };
            match heard {
                Heard::Notifications(notifications) => {
                    for notification in notifications {
                        self.take(notification).await?;
                    }
                }
                Heard::LookAgain => {
                    self.subscribe_again().await?;
                    self.catch_up().await?;
                    self.catch_up_below().await?;
                }
            }
        }
    }

    /// Takes a notification; before it, what was missed since the last one.
    async fn take(&mut self, notification: Notification) -> Result<(), Over> {
        if notification.node != self.node.id {
            return self.take_below(notification).await;
        }
        let Notification { position, changes, .. } = notification;
        let position = position.filter(|_| !self.is_collection);
        if let Some(position) = &position {
            match self.at.order(position) {
                Order::Next => {}
                Order::Again => return Ok(()),
                Order::Gap { after } => self.recover(&self.node, after, position.number - 1).await?,
            }
            self.at = At::Heard(position.clone());
        }
        self.tell_all(changes, position).await
    }

    /// The same for a node in this one.
    async fn take_below(&mut self, notification: Notification) -> Result<(), Over> {
        let Notification {
            node: id,
            position,
            changes,
            ..
        } = notification;
        self.is_collection = true;
        let node = self.node.service.node(&*id);
        // That there is a new node has a number of the collection's.
        if let Some(position) = position.filter(|_| !changes.contains(&Change::Created)) {
            let at = self.below.get(&id).cloned().map_or(At::Unknown, At::Heard);
            match at.order(&position) {
                Order::Next => {}
                Order::Again => return Ok(()),
                Order::Gap { after } => self.recover(&node, after, position.number - 1).await?,
            }
            let nodes_max = node.service.client.options().limits.followed_below_max;
            if changes.iter().any(|change| matches!(change, Change::Deleted { .. })) {
                self.below.remove(&id);
            } else if self.below.len() < nodes_max || self.below.contains_key(&id) {
                self.below.insert(id, position);
            }
        }
        for change in changes {
            self.tell_of(&node, change).await?;
        }
        Ok(())
    }

    /// Asks for everything since the last notification.
    async fn catch_up(&mut self) -> Result<(), Over> {
        let Some(last) = self.at.position().cloned() else {
            return self.tell(Change::Missed(Missed::Unknown)).await;
        };
        if let Some(now) = self.recover_since(&self.node, &last).await? {
            self.at = At::Heard(now.clone());
            self.tell_all(Vec::new(), Some(now)).await?;
        }
        Ok(())
    }

    /// The same for each node in this one that has told something before.
    async fn catch_up_below(&mut self) -> Result<(), Over> {
        let ids: Vec<String> = self.below.keys().cloned().collect();
        for id in ids {
            let node = self.node.service.node(&*id);
            if let Some(now) = self.recover_since(&node, &self.below[&id]).await? {
                self.below.insert(id, now);
            }
        }
        Ok(())
    }

    /// Tells what a node has told since, and gives where it is now; `None` when it does not say: it keeps nothing, or
    /// does not let us read, and the next notification tells how much was missed.
    async fn recover_since(&self, node: &Node, last: &Position) -> Result<Option<Position>, Over> {
        let Ok(Some(Recovered { now, .. })) = missed_patiently(node, &since(u64::MAX, None)).await else {
            return Ok(None);
        };
        let after = if now.epoch == last.epoch { last.number } else { 0 };
        if now.number > after {
            self.recover(node, after, now.number).await?;
        }
        Ok(Some(now))
    }

    /// Tells of the items that notifications after `after` up to `until` told of, as far as they are still there.
    async fn recover(&self, node: &Node, after: u64, until: u64) -> Result<(), Over> {
        let count = until - after;
        let mut ask = Some(since(after, Some(until)));
        let mut is_first = true;
        while let Some(asked) = ask {
            let missed = match missed_patiently(node, &asked).await {
                Ok(Some(recovered)) => recovered,
                other => {
                    debug!(node = node.id, refused = ?other.err(), "missed notifications cannot be recovered");
                    return self.tell_of(node, Change::Missed(Missed::Lost(count))).await;
                }
            };
            if std::mem::take(&mut is_first) {
                self.tell_of(node, Change::Missed(Missed::Recovered(count))).await?;
            }
            ask = missed.rest;
            for item in missed.items {
                self.tell_of(node, Change::Published(item)).await?;
            }
        }
        Ok(())
    }

    /// A new session may have another address, and a subscription may have ended meanwhile. To subscribe twice is to do
    /// it once.
    async fn subscribe_again(&self) -> Result<(), Over> {
        let mut patience = Patience(RETRY);
        let refused = loop {
            let answer = self.node.subscribe(&self.options).await;
            if patience.asks_again(&answer).await {
                continue;
            }
            match answer {
                Err(RequestError::Refused(error)) => break error,
                Ok(_) | Err(_) => return Ok(()),
            }
        };
        let end = match refused.condition {
            Condition::ItemNotFound => Change::Deleted { moved_to: None },
            Condition::Gone => Change::Deleted {
                moved_to: refused.address.map(String::from),
            },
            // It waits for an owner, and still does.
            _ if Refusal::read(&refused) == Some(Refusal::PendingSubscription) => return Ok(()),
            _ => Change::Unsubscribed,
        };
        self.tell(end).await
    }

    /// Tells of changes; when the application has taken them it is at `position`.
    async fn tell_all(&self, mut changes: Vec<Change>, position: Option<Position>) -> Result<(), Over> {
        let last = changes.pop();
        for change in changes {
            let told = PositionedEvent {
                change: Some(change),
                position: None,
            };
            self.tell.send(told).await.map_err(|_| Over)?;
        }
        // After these nothing follows.
        let is_end = matches!(last, Some(Change::Deleted { .. } | Change::Unsubscribed));
        let told = PositionedEvent { change: last, position };
        self.tell.send(told).await.map_err(|_| Over)?;
        if is_end { Err(Over) } else { Ok(()) }
    }

    async fn tell(&self, change: Change) -> Result<(), Over> {
        self.tell_all(vec![change], None).await
    }

    /// Tells what has happened to the node, or to one in it.
    async fn tell_of(&self, node: &Node, change: Change) -> Result<(), Over> {
        let change = match node.id == self.node.id {
            true => change,
            false => Change::Below {
                node: node.id.clone(),
                change: Box::new(change),
            },
        };
        self.tell(change).await
    }
}

/// Asks for what was missed until there is an answer that does not pass by itself.
async fn missed_patiently(node: &Node, since: &Element) -> Result<Option<Recovered>, RequestError> {
    let mut patience = Patience(RETRY);
    loop {
        let answer = node.missed(since.clone()).await;
        if !patience.asks_again(&answer).await {
            return answer;
        }
    }
}

/// The waits between attempts.
struct Patience(Backoff);

impl Patience {
    /// Waits, if this answer may be another one after that.
    async fn asks_again<T>(&mut self, answer: &Result<T, RequestError>) -> bool {
        let passes = answer.as_ref().is_err_and(RequestError::is_transient);
        if passes {
            sleep(self.0.next_delay()).await;
        }
        passes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_tell_what_was_missed() {
        let position = |text: &str| text.parse::<Position>().expect("a position");
        let (began, heard) = (At::Began(position("5@a")), At::Heard(position("5@a")));
        for (at, new, expected) in [
            (&At::Unknown, "9@a", Order::Next),
            (&began, "4@a", Order::Next),
            (&began, "6@a", Order::Next),
            (&began, "8@a", Order::Gap { after: 5 }),
            (&heard, "5@a", Order::Again),
            (&heard, "6@a", Order::Next),
            (&heard, "7@a", Order::Gap { after: 5 }),
            (&heard, "1@b", Order::Next),
            (&heard, "3@b", Order::Gap { after: 0 }),
        ] {
            assert_eq!(at.order(&position(new)), expected, "{new} after {at:?}");
        }
    }
}
