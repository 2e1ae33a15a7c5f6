//! Tickets: what a `requestID` stands for while its client may poll it. They are records in the requester's account.

use std::{collections::BTreeSet, time::Duration};

use heronry_gateway::{Error, ErrorKind, Gateway, Grant, Record, Session, Store, random_id};
use heronry_xmpp::jid::BareJid;
use serde::{Deserialize, Serialize};

use crate::{
    device::rights::readable,
    envelope::{Envelope, Outcome},
    subscription::Subscription,
    time::Time,
};

/// How long the answers of devices can be polled after the ttl has ended.
const ANSWER_RETENTION: Duration = Duration::from_secs(600);

/// Attempts to change a record that others change too. More: 429.
const ATTEMPTS_MAX: usize = 64;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ticket {
    pub(crate) deadline: Time,
    pub(crate) subscription: Option<Subscription>,
    /// The devices that have not answered.
    pub(crate) devices: BTreeSet<String>,
    pub(crate) answers: Vec<Envelope>,
    /// The session to wake when an answer comes.
    pub(crate) waiter: Option<String>,
    /// Logs the requester in when a device is to get the request. The ticket of an older version has none.
    pub(crate) grant: Option<Grant>,
    /// Whether the request to devices is a read.
    #[serde(default)]
    pub(crate) is_read: bool,
}

/// The tickets of one account.
pub(crate) struct Tickets {
    pub(crate) store: Store,
    max: usize,
}

/// Ids sort by age. They are decimal and fit 63 bits, because clients of the reference server parse them as numbers.
pub(crate) fn new_id() -> String {
    let random = u128::from_str_radix(&random_id(), 16).unwrap_or(0);
    format!("{}{:03}", Time::now().micros(), random % 1000)
}

pub(crate) fn unknown_id() -> Error {
    Error::new(ErrorKind::NotFound, "the requestID is unknown or has expired")
}

fn contended() -> Error {
    Error::new(ErrorKind::Busy, "too many concurrent requests for this requestID")
}

/// Whether a conditional write has taken effect.
pub(crate) fn has_won<T>(write: Result<T, Error>) -> Result<bool, Error> {
    match write {
        Err(error) if error.kind == ErrorKind::Conflict => Ok(false),
        other => other.map(|_| true),
    }
}

impl Ticket {
    pub(crate) const fn new(deadline: Time) -> Self {
        Self {
            deadline,
            subscription: None,
            devices: BTreeSet::new(),
            answers: Vec::new(),
            waiter: None,
            grant: None,
            is_read: false,
        }
    }

    /// The outcomes of a request to devices, once all have answered or the ttl has ended.
    pub(crate) async fn outcomes(&self, requester: &Session) -> Result<Option<Vec<Outcome>>, Error> {
        if !self.devices.is_empty() && !self.deadline.has_passed() {
            return Ok(None);
        }
        let answered = self.answers.iter().cloned().flat_map(Envelope::into_outcomes);
        let silent = self.devices.iter().map(|device| Outcome::expired().of_device(device));
        let outcomes = answered.chain(silent).collect();
        Ok(Some(match self.is_read {
            true => Box::pin(readable(requester, outcomes)).await?,
            false => outcomes,
        }))
    }

    fn has_expired(&self) -> bool {
        match self.subscription {
            Some(_) => self.deadline.has_passed(),
            None => self.deadline.plus(ANSWER_RETENTION).has_passed(),
        }
    }
}

impl Tickets {
    pub(crate) fn of(gateway: &Gateway, account: &BareJid) -> Self {
        Self {
            store: gateway.store("omi/tickets").of(account),
            max: gateway.limits().jobs_per_account_max,
        }
    }

    /// Adds a ticket, and removes those that have expired.
    pub(crate) async fn create(&self, id: &str, ticket: &Ticket) -> Result<(), Error> {
        let mut open = 0;
        for record in self.store.list::<Ticket>("", self.max).await? {
            match record.value.has_expired() {
                true => drop(self.store.delete(&record.key).await?),
                false => open += 1,
            }
        }
        if open >= self.max {
            return Err(Error::new(
                ErrorKind::Busy,
                format!("an account has at most {} open requests", self.max),
            ));
        }
        self.store.create(id, ticket).await.map(drop)
    }

    pub(crate) async fn get(&self, id: &str) -> Result<Option<Record<Ticket>>, Error> {
        Ok(self
            .store
            .get::<Ticket>(id)
            .await?
            .filter(|record| !record.value.has_expired()))
    }

    /// Changes a ticket atomically and returns it; `None` if it is gone.
    pub(crate) async fn update(&self, id: &str, change: impl Fn(&mut Ticket)) -> Result<Option<Ticket>, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let Some(record) = self.get(id).await? else {
                return Ok(None);
            };
            let mut ticket = record.value.clone();
            change(&mut ticket);
            if ticket == record.value || has_won(self.store.replace(id, record.version, &ticket).await)? {
                return Ok(Some(ticket));
            }
        }
        Err(contended())
    }

    /// Answers a poll. Of concurrent polls only one gets each value.
    pub(crate) async fn poll(&self, session: &Session, id: &str) -> Result<Vec<Outcome>, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let record = self.get(id).await?.ok_or_else(unknown_id)?;
            let mut ticket = record.value.clone();
            if let Some(subscription) = &mut ticket.subscription {
                let tree = subscription.poll(session).await?;
                if ticket == record.value || has_won(self.store.replace(id, record.version, &ticket).await)? {
                    return Ok(vec![Outcome::ok().with_tree(tree)]);
                }
            } else if let Some(outcomes) = ticket.outcomes(session).await? {
                return self.store.delete(id).await?.then_some(outcomes).ok_or_else(unknown_id);
            } else {
                return Ok(vec![Outcome::queued()]);
            }
        }
        Err(contended())
    }
}
