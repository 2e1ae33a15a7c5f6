//! Inboxes: an account's messages, which stay in the broker's store until a client has accepted them.
//!
//! A gateway holds only copies (`urn:heronry:inbox:0`). So neither a client that leaves nor a process that dies loses
//! one.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::RangeInclusive,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use heronry_client::{
    Client, Presence, Request, RequestError,
    stanza::{Condition, Kind, Stanza},
    xml::Element,
};
use heronry_xmpp::xep::inbox::{self, Mark, Page, STAMPS_MAX};

use crate::{Error, Message, Session, Tap, clock, link::NOT_READING, lock, payload::expiry, random_id};

/// Stamps that an inbox remembers to have given. Full: the oldest is forgotten, and its message may come again.
const GIVEN_MAX: usize = 4096;

/// The messages of an account, stored ones first.
///
/// A message that is not [accepted](Delivery::accept) comes again in the next inbox. Those that the broker never
/// stores, such as headlines, come at most once.
#[derive(Debug)]
pub struct Inbox {
    /// What comes while the inbox is open.
    tap: Tap,
    /// While the store is being read: the last stamp of the pages so far.
    read_up_to: Option<u64>,
    page: VecDeque<Stanza>,
    given: BTreeSet<u64>,
}

/// A message that its receiver has yet to accept.
#[derive(Clone, Debug)]
pub struct Delivery {
    /// The message.
    pub message: Message,
    /// When it expires.
    pub expires: Option<SystemTime>,
    /// What [`Session::accept`] knows it by; `None` if it is not stored.
    pub stamp: Option<u64>,
    session: Session,
}

/// What the inboxes of one connection share.
#[derive(Default)]
pub(crate) struct Inboxes {
    /// How many are open; locked while the presence is changed.
    open: tokio::sync::Mutex<usize>,
    /// Stamps that wait to be removed.
    accepted: Mutex<Vec<u64>>,
    /// Locked while they are removed.
    removing: tokio::sync::Mutex<()>,
}

/// Has the broker store the messages for a new session.
pub(crate) async fn keep_messages(client: &Client) -> Result<(), Error> {
    ask(client, &inbox::Request::Keep).await.map(drop)
}

impl Session {
    /// Opens an inbox. Every inbox of the account gets what is stored, and every message that comes while it is open.
    pub async fn messages(&self) -> Result<Inbox, Error> {
        self.remove_accepted().await?;
        let mut open = self.link.inboxes.open.lock().await;
        *open += 1;
        let inbox = Inbox {
            tap: self.tap(is_new_message),
            read_up_to: Some(0),
            page: VecDeque::new(),
            given: BTreeSet::new(),
        };
        self.client().set_presence(&Presence::available()).await?;
        self.link.ping().await?;
        Ok(inbox)
    }

    /// Removes the stored messages with these [stamps](Delivery::stamp), in whichever process they were delivered.
    pub async fn accept(&self, stamps: RangeInclusive<u64>) -> Result<(), Error> {
        let mut after = stamps.start().saturating_sub(1);
        while after < *stamps.end() {
            let page = self.read_page(&random_id(), after).await?;
            after = page.stamps.last().copied().unwrap_or(u64::MAX);
            let accepted = page.stamps.into_iter().filter(|stamp| stamps.contains(stamp));
            lock(&self.link.inboxes.accepted).extend(accepted);
        }
        self.remove_accepted().await
    }

    fn accept_soon(&self, stamp: u64) {
        lock(&self.link.inboxes.accepted).push(stamp);
        let session = self.clone();
        self.gateway.spawn(async move {
            if let Err(error) = session.remove_accepted().await {
                tracing::debug!(%error, "accepted messages stay stored, and will come again");
            }
        });
    }

    /// Removes all that was accepted while the call before was waiting for the broker.
    async fn remove_accepted(&self) -> Result<(), Error> {
        let _turn = self.link.inboxes.removing.lock().await;
        let accepted = std::mem::take(&mut *lock(&self.link.inboxes.accepted));
        for stamps in accepted.chunks(STAMPS_MAX) {
            ask(self.client(), &inbox::Request::Remove(stamps.to_vec())).await?;
        }
        Ok(())
    }

    async fn read_page(&self, name: &str, after: u64) -> Result<Page, Error> {
        let page = name.to_owned();
        let answer = ask(self.client(), &inbox::Request::Read { page, after }).await?;
        Ok(answer.as_ref().and_then(Page::parse).unwrap_or_default())
    }
}

impl Inbox {
    /// The next message, accepted at once: for a protocol without acknowledgements. Cancel safe.
    pub async fn next(&mut self) -> Option<Message> {
        let delivery = self.take().await?;
        delivery.accept();
        Some(delivery.message)
    }

    /// The next message; `None` when the session is closed or the store cannot be read. Cancel safe.
    pub async fn take(&mut self) -> Option<Delivery> {
        loop {
            let stanza = self.next_stanza().await?;
            let mark = Mark::of(&stanza);
            let stamp = mark.as_ref().and_then(|mark| mark.stamp);
            if mark.is_some() && stamp.is_none() {
                self.read_up_to = Some(0);
            } else if !inbox::is_for_the_gateway(&stanza)
                && stamp.is_none_or(|stamp| self.is_first_time(stamp))
                && let Some(delivery) = self.delivery(stanza, stamp)
            {
                return Some(delivery);
            }
        }
    }

    async fn next_stanza(&mut self) -> Option<Stanza> {
        while !self.tap.session.is_closed() {
            if let Some(stanza) = self.page.pop_front() {
                return Some(stanza);
            } else if let Some(after) = self.read_up_to {
                self.read(after).await.ok()?;
            } else if let Some(stanza) = self.tap.next().await {
                return Some(stanza);
            } else {
                // More has come than may wait here. The store has it.
                self.tap = self.tap.session.tap(is_new_message);
                self.read_up_to = Some(0);
            }
        }
        None
    }

    /// Reads the next page of the store. Cancel safe.
    async fn read(&mut self, after: u64) -> Result<(), Error> {
        let (session, name) = (&self.tap.session, random_id());
        let wanted = Some(name.clone());
        // The broker bounds a page.
        let mut tap = session.tap_up_to(usize::MAX, move |stanza| {
            Mark::of(stanza).is_some_and(|mark| mark.page == wanted)
        });
        let Page { mut stamps, copies } = session.read_page(&name, after).await?;
        let (last, mut page) = (stamps.last().copied(), VecDeque::new());
        // The copies have arrived before the answer, but another task hands them over.
        for _ in 0..copies {
            let copy = tokio::time::timeout(session.gateway.limits().request_timeout, tap.next()).await?;
            let copy = copy.ok_or_else(Error::disconnected)?;
            let stamp = Mark::of(&copy).and_then(|mark| mark.stamp);
            stamps.retain(|other| Some(*other) != stamp);
            page.push_back(copy);
        }
        for undeliverable in stamps {
            session.accept_soon(undeliverable);
        }
        (self.read_up_to, self.page) = (last, page);
        Ok(())
    }

    fn is_first_time(&mut self, stamp: u64) -> bool {
        let is_first = self.given.insert(stamp);
        if self.given.len() > GIVEN_MAX {
            self.given.pop_first();
        }
        is_first
    }

    /// `None` for a message that has expired or has no content, which is removed.
    fn delivery(&self, stanza: Stanza, stamp: Option<u64>) -> Option<Delivery> {
        let (session, now) = (&self.tap.session, clock::now());
        let since = stamp.map_or(now, |stamp| UNIX_EPOCH + Duration::from_micros(stamp));
        let root = stanza.root_element().ok()?;
        let expires = root.children().find_map(expiry).map(|expiry| since + expiry);
        let message = Message::read(stanza, &root).filter(|_| expires.is_none_or(|expires| now < expires));
        if let (None, Some(stamp)) = (&message, stamp) {
            session.accept_soon(stamp);
        }
        Some(Delivery {
            message: message?,
            expires,
            stamp,
            session: session.clone(),
        })
    }
}

impl Delivery {
    /// Removes the message from the store, in the background. If that fails, the message comes again.
    pub fn accept(&self) {
        if let Some(stamp) = self.stamp {
            self.session.accept_soon(stamp);
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let link = Arc::clone(&self.tap.session.link);
        self.tap.session.gateway.spawn(async move {
            let mut open = link.inboxes.open.lock().await;
            *open -= 1;
            if *open == 0 {
                // A session that has ended gets no messages either.
                let presence = Presence::available().priority(NOT_READING);
                let _ = link.owner.client().set_presence(&presence).await;
            }
        });
    }
}

fn is_new_message(stanza: &Stanza) -> bool {
    matches!(stanza.kind, Kind::Message(_))
        && !stanza.kind.is_error()
        && !inbox::is_for_the_gateway(stanza)
        && Mark::of(stanza).is_none_or(|mark| mark.page.is_none())
}

/// A broker that has no inboxes answers nothing, and delivers each message at most once.
async fn ask(client: &Client, request: &inbox::Request) -> Result<Option<Element>, Error> {
    match client.request(Request::set(request.to_element())).await {
        Err(RequestError::Refused(error)) if error.condition == Condition::ServiceUnavailable => Ok(None),
        answer => Ok(answer?),
    }
}
