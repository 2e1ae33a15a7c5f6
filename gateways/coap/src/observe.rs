//! Observations (RFC 7641): values of a topic, messages, or the events of a thing, as confirmable notifications.

use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, SystemTime},
};

use coap_lite::{CoapOption, Packet, ResponseType};
use heronry_gateway::{Delivery, ErrorKind, Inbox, Session, Subscription, Topic, clock, things::device::Events};
use tokio::{sync::oneshot, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    blocks::Downloads,
    link::Link,
    lock,
    message::{Failure, PacketExt, response},
    request::Request,
    things::with_json,
    transport::MAX_TRANSMIT_WAIT,
};

/// Values that wait for a slow observer. One more replaces the oldest: the newest always arrives (§4.5.2).
const BACKLOG_MAX: usize = 64;
/// How long a notification waits for the client to fetch the blocks of the one before.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(30);

/// A response, and where notifications come from if the client observes.
pub(crate) struct Reply {
    pub(crate) response: Packet,
    pub(crate) source: Option<Source>,
}

impl From<Packet> for Reply {
    fn from(response: Packet) -> Self {
        Self { response, source: None }
    }
}

pub(crate) enum Source {
    Topic(Box<Subscription>, Box<Topic>),
    Messages(Box<Inbox>),
    Events(Events),
}

impl Source {
    /// The error that a new request would get, as far as it can be told.
    async fn why_ended(&mut self, session: &Session) -> Failure {
        let refusal = match self {
            Self::Topic(_, topic) => Box::pin(topic.position()).await.err(),
            Self::Messages(_) | Self::Events(_) => None,
        };
        match refusal {
            Some(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Forbidden) => error.into(),
            None if !session.is_closed() => Failure::of(ErrorKind::Unavailable, "the observation has ended"),
            _ => Failure::of(ErrorKind::Unauthorized, "the session has ended"),
        }
    }

    async fn next(&mut self) -> Option<Notification> {
        let content = response(ResponseType::Content);
        Some(match self {
            Self::Topic(subscription, _) => Notification {
                content: content.with_payload(&subscription.next().await?.payload),
                expires: subscription.expires(),
                delivery: None,
            },
            Self::Events(events) => Notification {
                content: with_json(content, &events.next().await?),
                expires: None,
                delivery: None,
            },
            Self::Messages(inbox) => {
                let delivery = inbox.take().await?;
                let (content, from) = (content.with_payload(&delivery.message.payload), &delivery.message.from);
                Notification {
                    content: content.with_path(CoapOption::LocationPath, &reply_path(from.as_str())),
                    expires: delivery.expires,
                    delivery: Some(Box::new(delivery)),
                }
            }
        })
    }
}

/// A value or a message on its way to an observer.
struct Notification {
    content: Packet,
    expires: Option<SystemTime>,
    delivery: Option<Box<Delivery>>,
}

/// Where to post a reply to `from`. Empty for a JID that would not fit into the datagram.
fn reply_path(from: &str) -> String {
    if from.len() <= 255 {
        format!("msg/{from}")
    } else {
        String::new()
    }
}

/// The observations of one client, by token.
pub(crate) struct Observations {
    notifier: Notifier,
    tasks: HashMap<Vec<u8>, AbortOnDropHandle<()>>,
    /// Holds back the newest observation until its first response is on its way.
    gate: Option<oneshot::Sender<()>>,
}

#[derive(Clone)]
struct Notifier {
    link: Link,
    downloads: Arc<Mutex<Downloads>>,
    sequence: Arc<AtomicU32>,
}

impl Observations {
    pub(crate) fn new(link: Link, downloads: Arc<Mutex<Downloads>>) -> Self {
        Self {
            notifier: Notifier {
                link,
                downloads,
                sequence: Arc::default(),
            },
            tasks: HashMap::new(),
            gate: None,
        }
    }

    pub(crate) fn count(&mut self) -> usize {
        self.tasks.retain(|_, task| !task.is_finished());
        self.tasks.len()
    }

    pub(crate) fn cancel(&mut self, token: &[u8]) {
        self.tasks.remove(token);
    }

    /// Begins an observation, and returns its first response. Call [`Self::responded`] after sending that.
    pub(crate) fn add(
        &mut self,
        request: Request,
        response: Packet,
        source: Source,
        session: Session,
    ) -> Result<Packet, Failure> {
        let (first, fetched) = self.notifier.prepare(&request, response)?;
        let (gate, responded) = oneshot::channel();
        let (notifier, token) = (self.notifier.clone(), request.packet.get_token().to_vec());
        let task = tokio::spawn(async move {
            let _ = responded.await;
            let _ = timeout(DOWNLOAD_TIMEOUT, fetched).await;
            if let Err(failure) = notifier.run(&request, source, session).await {
                notifier
                    .link
                    .confirm(failure.into_response().with_token(request.packet.get_token()))
                    .await;
            }
        });
        self.tasks.insert(token, AbortOnDropHandle::new(task));
        self.gate = Some(gate);
        Ok(first)
    }

    pub(crate) fn responded(&mut self) {
        self.gate = None;
    }
}

impl Notifier {
    /// Notifies until the client loses interest, or until there is an error to tell it (§4.2).
    async fn run(&self, request: &Request, mut source: Source, session: Session) -> Result<(), Failure> {
        // Messages are never skipped, so they wait in the inbox.
        let may_skip = matches!(source, Source::Topic(..));
        let mut backlog = VecDeque::new();
        loop {
            let next = match backlog.pop_front() {
                Some(next) => next,
                None => match source.next().await {
                    Some(next) => next,
                    None => return Err(source.why_ended(&session).await),
                },
            };
            let mut notifying = Box::pin(self.notify(request, next));
            let interested = loop {
                tokio::select! {
                    biased;
                    interested = &mut notifying => break interested?,
                    next = source.next(), if may_skip => match next {
                        Some(next) => backlog.push_back(next),
                        None => return Err(source.why_ended(&session).await),
                    },
                }
                if backlog.len() > BACKLOG_MAX {
                    backlog.pop_front();
                }
            };
            if !interested {
                return Ok(());
            }
        }
    }

    /// Returns whether the client is still interested. A message is accepted when the client has all of it.
    async fn notify(&self, request: &Request, next: Notification) -> Result<bool, Failure> {
        let mut content = request.accept(next.content)?;
        if let Some(expires) = next.expires {
            let Ok(left) = expires.duration_since(clock::now()) else {
                return Ok(true);
            };
            content = content.with_uint(CoapOption::MaxAge, left.as_secs().try_into().unwrap_or(u32::MAX));
        }
        let (notification, fetched) = self.prepare(request, content)?;
        if !self.link.confirm(notification).await {
            return Ok(false);
        }
        let is_fetched = timeout(DOWNLOAD_TIMEOUT, fetched).await == Ok(Ok(()));
        if let Some(delivery) = next.delivery.filter(|_| is_fetched) {
            // A stream has no acknowledgements, but a Pong follows what came before its Ping (RFC 8323 §5.4).
            if self.link.ordered && timeout(MAX_TRANSMIT_WAIT, self.link.ping()).await != Ok(true) {
                return Ok(false);
            }
            delivery.accept();
        }
        Ok(true)
    }

    /// A notification with the first block, and a channel that says when the client has fetched the others.
    fn prepare(&self, request: &Request, response: Packet) -> Result<(Packet, oneshot::Receiver<()>), Failure> {
        let (finished, fetched) = oneshot::channel();
        let first = lock(&self.downloads).begin(request, response, Some(finished))?;
        let number = self.sequence.fetch_add(1, Ordering::Relaxed) & 0xff_ffff;
        Ok((
            first
                .with_uint(CoapOption::Observe, number)
                .with_token(request.packet.get_token()),
            fetched,
        ))
    }
}
