//! Sources (AMQP 1.0 §3.5.3): what a client receives, and what its outcomes mean (§3.4).

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use fe2o3_amqp::{
    Sender,
    types::{
        definitions::{self, LinkError},
        messaging::Outcome,
        performatives::Attach,
    },
};
use heronry_gateway::{Delivery, Error, ErrorKind, Inbox, Matches, Session, Subscription, Value, clock, random_id};
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};

use crate::{
    credit::Credit,
    link::invalid,
    message::{self, Message},
    queue::{self, QueueSource},
    screen::error,
};

/// The source of the messages that are sent to the account.
const INBOX: &str = "$inbox";

/// Deliveries of a link that the client has not settled. Full: the link waits.
const UNSETTLED_MAX: usize = 1024;

pub(crate) enum Source {
    Queue(Box<QueueSource>),
    Feed(Feed),
}

/// A source that comes by itself, whatever the link's credit is.
pub(crate) enum Feed {
    Topic(Box<Subscription>),
    Filter(Box<Matches>),
    Inbox(Box<Inbox>),
}

/// What is to be transferred.
struct Transfer {
    message: Message,
    expires: Option<SystemTime>,
    /// Of a message of the inbox, with the number of its failed attempts.
    delivery: Option<(Delivery, u32)>,
}

/// Transfers what a source has until either side detaches.
pub(crate) async fn send(source: Result<Source, Box<definitions::Error>>, credit: Credit, mut sender: Sender) {
    let reason = match source {
        Ok(Source::Queue(queue)) => queue.forward(&mut sender).await,
        Ok(Source::Feed(feed)) => feed.forward(&mut sender).await,
        Err(reason) => Some(reason),
    };
    credit.end();
    // This fails only if the session has ended.
    let _ = match reason {
        Some(reason) => sender.close_with_error(*reason).await,
        None => sender.close().await,
    };
}

impl Source {
    pub(crate) async fn open(account: &Session, attach: &Attach, credit: &Credit) -> Result<Self, Error> {
        let source = attach
            .source
            .as_deref()
            .ok_or_else(|| invalid("the link needs a source"))?;
        if source.filter.as_ref().is_some_and(|filters| !filters.is_empty()) {
            return Err(Error::new(ErrorKind::Unsupported, "filters are not supported"));
        }
        let address = source.address.as_deref();
        let address = address.ok_or_else(|| invalid("the source needs an address"))?;
        if let Some(name) = address.strip_prefix(queue::PREFIX)
            && let Some(queue) = QueueSource::open(account, name, credit.clone()).await?
        {
            return Ok(Self::Queue(Box::new(queue)));
        }
        if address == INBOX {
            return Ok(Self::Feed(Feed::Inbox(Box::new(account.messages().await?))));
        }
        if let Some(wildcards) = account.wildcards(&random_id(), [address], Duration::ZERO)? {
            return Ok(Self::Feed(Feed::Filter(Box::new(wildcards.subscribe().await?))));
        }
        let topic = account.topic(address)?;
        queue::warn_of_new_topic(&topic).await;
        topic.ensure().await?;
        Ok(Self::Feed(Feed::Topic(Box::new(topic.subscribe().await?))))
    }
}

impl Feed {
    /// Ends with the reason to detach, or with `None` if the client has.
    async fn forward(mut self, sender: &mut Sender) -> Option<Box<definitions::Error>> {
        let unsettled = Arc::new(Semaphore::new(UNSETTLED_MAX));
        // Bounded by `unsettled`: what is here goes before anything new.
        let (give_back, mut given_back) = mpsc::unbounded_channel();
        loop {
            let next = async {
                let room = Arc::clone(&unsettled).acquire_owned().await.ok()?;
                tokio::select! {
                    biased;
                    Some((delivery, failures)) = given_back.recv() => Some((Transfer::of(delivery, failures), room)),
                    transfer = self.next() => Some((transfer?, room)),
                }
            };
            let next = tokio::select! {
                next = next => next,
                _ = sender.on_detach() => return None,
            };
            let Some((
                Transfer {
                    message,
                    expires,
                    delivery,
                },
                room,
            )) = next
            else {
                return Some(error(LinkError::DetachForced, "the subscription has ended"));
            };
            // This waits for credit, and the message may expire meanwhile.
            let sent = sender.send_batchable(message);
            let outcome = match expires.map(|expires| expires.duration_since(clock::now())) {
                None => sent.await.ok()?,
                Some(Ok(left)) => match timeout(left, sent).await {
                    Ok(outcome) => outcome.ok()?,
                    Err(_) => continue,
                },
                Some(Err(_)) => continue,
            };
            let give_back = give_back.clone();
            // A task of its own, so that an outcome counts that comes together with the end of the link.
            tokio::spawn(async move {
                if let (Ok(outcome), Some((delivery, failures))) = (outcome.await, delivery)
                    && let Some(failed) = settle(&delivery, &outcome)
                {
                    // If the link is gone, the message comes in the next one.
                    let _ = give_back.send((delivery, failures.saturating_add(failed.into())));
                }
                drop(room);
            });
        }
    }

    /// Cancel safe for an inbox; the others are cancelled only with their link.
    async fn next(&mut self) -> Option<Transfer> {
        match self {
            Self::Topic(subscription) => {
                let value = subscription.next().await?;
                Some(Transfer::of_value(value, subscription.expires()))
            }
            Self::Filter(matches) => loop {
                let found = matches.next().await?;
                matches.accept(&found);
                if found.is_readable().await {
                    return Some(Transfer::of_value(found.value, found.expires));
                }
            },
            Self::Inbox(inbox) => Some(Transfer::of(inbox.take().await?, 0)),
        }
    }
}

impl Transfer {
    fn of_value(value: Value, expires: Option<SystemTime>) -> Self {
        Self {
            message: message::with_header(message::from_value(value), expires, 0),
            expires,
            delivery: None,
        }
    }

    fn of(delivery: Delivery, failures: u32) -> Self {
        Self {
            message: message::with_header(message::from_xmpp(&delivery.message), delivery.expires, failures),
            expires: delivery.expires,
            delivery: Some((delivery, failures)),
        }
    }
}

/// Removes a message that is accepted or rejected. `Some` if it is to come again on this link: whether the attempt has
/// failed.
fn settle(delivery: &Delivery, outcome: &Outcome) -> Option<bool> {
    match outcome {
        Outcome::Accepted(_) | Outcome::Rejected(_) => {
            delivery.accept();
            None
        }
        Outcome::Released(_) => Some(false),
        Outcome::Modified(modified) if modified.undeliverable_here == Some(true) => None,
        Outcome::Modified(modified) => Some(modified.delivery_failed == Some(true)),
    }
}
