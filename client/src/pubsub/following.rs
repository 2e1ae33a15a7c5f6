//! A node that is followed, as its application sees it: changes in their order, and what was missed between them.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_core::Stream;
use tokio::sync::mpsc;

use super::{Item, Node, NodeConfig, Position, Readers, Service, SubscribeOptions, Subscribed, follower::Follower};
use crate::RequestError;

/// Something has happened to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// An item is new, or has replaced the one with its id.
    Published(Item),
    /// The item with this id is gone.
    Retracted(String),
    /// All items are gone.
    Purged,
    /// The node is configured differently; how, if it says so.
    Configured(Option<NodeConfig>),
    /// An owner has approved the subscription, which was pending.
    Approved,
    /// Notifications did not reach us.
    Missed(Missed),
    /// Something has happened to a node in this one, which is a collection (XEP-0248), or in a collection in it.
    Below {
        /// The node's id.
        node: String,
        /// What has happened to it.
        change: Box<Self>,
    },
    /// The node is new; told of nodes in collections.
    Created,
    /// The node with this id is in the collection now.
    ChildAdded(String),
    /// The node with this id is not in the collection any more.
    ChildRemoved(String),
    /// The node does not exist any more, and nothing follows.
    Deleted {
        /// Where it is now, if the owner said so.
        moved_to: Option<String>,
    },
    /// We are not subscribed any more: an owner has ended it, or we may not be. Nothing follows.
    Unsubscribed,
}

/// What is known of notifications that did not reach us.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missed {
    /// So many. The items they told of follow as [`Change::Published`], as far as they still exist. What was retracted
    /// meanwhile is not told: who keeps a copy of the node compares it with [`Node::items`].
    Recovered(u64),
    /// So many, and the node does not give its items, or keeps none.
    Lost(u64),
    /// Perhaps some: the session is new, or the application was too slow, and the server does not number notifications.
    Unknown,
}

/// The changes of a node, from the time of the subscription on, over new sessions too. Made by [`Node::follow`]; ends
/// with the subscription, or with the client. Dropping it does not unsubscribe.
#[derive(Debug)]
pub struct Following {
    node: Node,
    subscription: Subscribed,
    position: Option<Position>,
    changes: mpsc::Receiver<PositionedEvent>,
}

/// What the task tells the application: what has happened, and how far it is when it has taken that.
#[derive(Debug)]
pub(super) struct PositionedEvent {
    pub(super) change: Option<Change>,
    pub(super) position: Option<Position>,
}

impl Following {
    /// The next change; `None` when the subscription has ended or the client is closed. Cancel safe.
    pub async fn next(&mut self) -> Option<Change> {
        std::future::poll_fn(|cx| self.poll_change(cx)).await
    }

    /// The subscription, as it was in the beginning. While it is pending, nothing comes.
    pub fn subscription(&self) -> &Subscribed {
        &self.subscription
    }

    /// How far the application has come with what it has taken: to be kept, if it is to go on there after a restart.
    /// `None` when the server does not number notifications, and for a collection. Then gaps cannot be detected:
    /// [`Missed::Unknown`] says where some may be.
    pub fn position(&self) -> Option<&Position> {
        self.position.as_ref()
    }

    /// Ends the subscription, and this.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn unsubscribe(self) -> Result<(), RequestError> {
        self.node.unsubscribe(&self.subscription).await
    }

    fn poll_change(&mut self, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        loop {
            let Some(told) = ready!(self.changes.poll_recv(cx)) else {
                return Poll::Ready(None);
            };
            if told.position.is_some() {
                self.position = told.position;
            }
            if told.change.is_some() {
                return Poll::Ready(told.change);
            }
        }
    }
}

impl Stream for Following {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        self.poll_change(cx)
    }
}

impl Node {
    /// Subscribes and follows the node's changes. Notifications of it do not come as [`Event`](crate::Event)s any more.
    /// After a connection was lost nothing is missing that the server still has: a session that goes on has everything,
    /// and a new one subscribes again and asks for what was missed.
    ///
    /// Of a collection, what happens in it comes as [`Change::Below`]; gaps are found and filled node by node, for as
    /// many as [`Limits::followed_below_max`](crate::Limits::followed_below_max). Who follows a node in it as well
    /// hears of that one there.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn follow(&self, options: &SubscribeOptions) -> Result<Following, RequestError> {
        self.begin_to_follow(options, None).await
    }

    /// As [`follow`](Self::follow), from where an application has been before: it gets first what it has missed since.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn follow_after(
        &self,
        position: Position,
        options: &SubscribeOptions,
    ) -> Result<Following, RequestError> {
        self.begin_to_follow(options, Some(position)).await
    }

    async fn begin_to_follow(
        &self,
        options: &SubscribeOptions,
        before: Option<Position>,
    ) -> Result<Following, RequestError> {
        let client = &self.service.client;
        let changes_max = client.options().limits.changes_max.max(2);
        let readers = client.shared().readers.get_or_init(|| Readers::new(changes_max));
        // First, so that nothing comes between.
        let heard = readers.read(&self.service.address, &self.id);
        let subscription = self.subscribe(options).await?;
        let (tell, changes) = mpsc::channel(changes_max);
        let node = Self {
            service: Service {
                client: client.servant(),
                address: self.service.address.clone(),
            },
            id: self.id.clone(),
        };
        let begins_with_a_gap = before.is_some();
        let mut follower = Follower::new(node.clone(), options.clone(), heard, tell, before);
        if !begins_with_a_gap {
            follower.begin().await;
        }
        let position = follower.position().cloned();
        let closing = client.shared().closing.clone();
        tokio::spawn(async move {
            let following = follower.follow(begins_with_a_gap);
            // Both are ends that whoever listens knows of.
            let _ = closing.run_until_cancelled(following).await;
        });
        Ok(Following {
            node,
            subscription,
            position,
            changes,
        })
    }
}
