//! An account's connection to the broker, and the readers of what arrives on it.

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Mutex},
};

use heronry_client::{
    Client, Event, Events, Presence, Request, jid::BareJid, stanza::Stanza, things::Owner, xml::Element,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::{
    Error, Gateway, Session,
    inbox::{Inboxes, keep_messages},
    lock, metrics,
    subscription::Followers,
};

/// With a negative priority a session is available but gets no messages for the bare JID (RFC 6121 §8.5.2.1): the
/// broker stores them.
pub(crate) const NOT_READING: i8 = -1;

pub(crate) struct Link {
    pub(crate) account: BareJid,
    /// That of the client for which it was opened.
    pub(crate) address: IpAddr,
    pub(crate) owner: Owner,
    pub(crate) closed: CancellationToken,
    /// The tokens in use, by id. Each is cancelled when it is revoked.
    pub(crate) tokens: Mutex<HashMap<String, CancellationToken>>,
    pub(crate) inboxes: Inboxes,
    pub(crate) followers: Followers,
    /// Room for reports of refusals.
    pub(crate) reports: Arc<Semaphore>,
    readers: Mutex<Vec<Reader>>,
}

struct Reader {
    wants: Box<dyn Fn(&Stanza) -> bool + Send>,
    /// Bounded by `room`.
    queue: mpsc::UnboundedSender<(Stanza, OwnedSemaphorePermit)>,
    /// Bytes.
    room: Arc<Semaphore>,
}

/// Messages and presence that arrive in a session. Made by [`Session::tap`].
#[derive(Debug)]
pub struct Tap {
    pub(crate) session: Session,
    queue: mpsc::UnboundedReceiver<(Stanza, OwnedSemaphorePermit)>,
}

impl Link {
    pub(crate) async fn open(client: Client, address: IpAddr, gateway: &Gateway) -> Result<Arc<Self>, Error> {
        let owner = Owner::attach(client.clone()).map_err(|_| Error::disconnected())?;
        keep_messages(&client).await?;
        client
            .set_presence(&Presence::available().priority(NOT_READING))
            .await?;
        Ok(Arc::new(Self {
            account: client.jid().bare(),
            address,
            owner,
            closed: gateway.0.stopped.child_token(),
            tokens: Mutex::default(),
            inboxes: Inboxes::default(),
            followers: Followers::default(),
            reports: Arc::new(Semaphore::new(crate::losses::REPORTS_OF_ACCOUNT_MAX)),
            readers: Mutex::default(),
        }))
    }

    pub(crate) async fn ping(&self) -> Result<(), Error> {
        self.owner.client().request(ping().to(self.account.to_domain())).await?;
        Ok(())
    }

    /// Hands stanzas to their readers until the connection ends. It never waits for a reader.
    pub(crate) async fn distribute(&self, mut events: Events) {
        loop {
            let stanza = match events.next().await {
                Some(Event::Message(message)) => {
                    self.owner.receive(&message);
                    message
                }
                Some(Event::Presence(presence)) => presence,
                Some(Event::Disconnected(_)) | None => return,
                Some(_) => continue,
            };
            lock(&self.readers).retain(|reader| reader.offer(&stanza));
        }
    }

    pub(crate) async fn close(&self) {
        self.closed.cancel();
        lock(&self.readers).clear();
        self.owner.client().close().await;
    }
}

impl Reader {
    /// Returns whether the reader goes on.
    fn offer(&self, stanza: &Stanza) -> bool {
        if !(self.wants)(stanza) {
            return !self.queue.is_closed();
        }
        let bytes = u32::try_from(stanza.size() + size_of::<Stanza>()).unwrap_or(u32::MAX);
        let Ok(room) = Arc::clone(&self.room).try_acquire_many_owned(bytes) else {
            metrics::limited("queue");
            return false;
        };
        self.queue.send((stanza.clone(), room)).is_ok()
    }
}

impl Session {
    /// The messages and presence stanzas that `wants` selects, from now on.
    pub fn tap(&self, wants: impl Fn(&Stanza) -> bool + Send + 'static) -> Tap {
        self.tap_up_to(self.gateway.limits().queue_bytes_max, wants)
    }

    /// As [`tap`](Self::tap), with another bound on the bytes that wait.
    pub(crate) fn tap_up_to(&self, bytes_max: usize, wants: impl Fn(&Stanza) -> bool + Send + 'static) -> Tap {
        let (sender, queue) = mpsc::unbounded_channel();
        let mut readers = lock(&self.link.readers);
        readers.retain(|reader| !reader.queue.is_closed());
        readers.push(Reader {
            wants: Box::new(wants),
            queue: sender,
            room: Arc::new(Semaphore::new(bytes_max.min(Semaphore::MAX_PERMITS))),
        });
        Tap {
            session: self.clone(),
            queue,
        }
    }
}

impl Tap {
    /// The next stanza; `None` when the session is closed, or more than `queue_bytes_max` has waited. Cancel safe.
    pub async fn next(&mut self) -> Option<Stanza> {
        let (stanza, _room) = self.session.while_open(self.queue.recv()).await??;
        Some(stanza)
    }
}

/// XEP-0199.
pub(crate) fn ping() -> Request {
    Request::get(Element::new("ping", "urn:xmpp:ping"))
}
