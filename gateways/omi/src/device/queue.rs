//! A device's queue of requests to piggy-back.
//!
//! One request is outstanding at a time, because a device need not repeat the `requestID`: its next response is the
//! answer.

use heronry_gateway::{Error, ErrorKind, Gateway, Record, Session, Store, Tap};
use heronry_xmpp::jid::BareJid;
use serde::{Deserialize, Serialize};

use super::{QUEUED, rights, wake, wake_ups};
use crate::{
    Config, DeviceAccess,
    dialect::Dialect,
    envelope::{Envelope, Outcome, Request, Ttl},
    ticket::{Tickets, has_won},
    time::Time,
};

/// Requests that wait for one device, and those of one requester among them. More: 429.
const REQUESTS_MAX: usize = 256;
const REQUESTS_PER_ACCOUNT_MAX: usize = 64;

/// The key of the session that holds the device's WebSocket.
const LISTENER: &str = "omi";

pub(crate) struct Queue<'a> {
    gateway: &'a Gateway,
    device: BareJid,
    /// By `requestID`.
    requests: Store,
    listeners: Store,
}

#[derive(Serialize, Deserialize)]
struct Queued {
    requester: String,
    deadline: Time,
    request: Envelope,
    /// When the device has got it last.
    sent: Option<Time>,
}

impl<'a> Queue<'a> {
    pub(crate) fn of(gateway: &'a Gateway, device: &BareJid) -> Self {
        Self {
            gateway,
            device: device.clone(),
            requests: gateway.store("omi/queue").of(device),
            listeners: gateway.store("omi/listener").of(device),
        }
    }

    /// Wakes the device's `session` whenever a request is queued.
    pub(crate) async fn listen(&self, session: &Session) -> Result<Tap, Error> {
        let wake_ups = wake_ups(session, QUEUED);
        self.listeners.put(LISTENER, &session.jid().as_str()).await?;
        Ok(wake_ups)
    }

    /// A result that carries the next request, for the device that has called in `session`.
    pub(crate) async fn next(&self, session: &Session, config: &Config) -> Result<Option<Outcome>, Error> {
        for Record {
            key: id,
            value: mut queued,
            version,
        } in self.in_order().await?
        {
            if queued
                .sent
                .is_some_and(|sent| !sent.plus(config.resend_after).has_passed())
            {
                break;
            }
            let requester = self.gateway.account(&queued.requester)?;
            let ticket = Tickets::of(self.gateway, &requester).get(&id).await?;
            let ticket = ticket.filter(|ticket| ticket.value.devices.contains(self.device.as_str()));
            if let Some(ticket) = ticket.filter(|_| !queued.deadline.has_passed()) {
                let is_allowed = match ticket.value.grant {
                    Some(grant) => rights::is_still_allowed(self.gateway, grant, &self.device, &queued.request).await?,
                    None => true,
                };
                if is_allowed && accepts(session, &requester, config.device_access).await? {
                    queued.sent = Some(Time::now());
                    let is_ours = has_won(self.requests.replace(&id, version, &queued).await)?;
                    let piggyback = Some(Envelope {
                        ttl: Ttl::until(queued.deadline),
                        ..queued.request
                    });
                    return Ok(is_ours.then(|| Outcome {
                        piggyback,
                        ..Outcome::ok().with_id(&id)
                    }));
                }
                let refusal = Outcome::new(403, "the device takes no requests from this account");
                self.answer(&requester, &id, vec![refusal]).await?;
            }
            self.requests.delete(&id).await?;
        }
        Ok(None)
    }

    /// Takes a response of the device as the answer to its outstanding request. False if it is about something else.
    pub(crate) async fn settle(&self, outcomes: &[Outcome]) -> Result<bool, Error> {
        let named = outcomes.iter().find_map(|outcome| outcome.id.as_ref());
        let first = self.in_order().await?.into_iter().next();
        let Some(record) = first.filter(|first| first.value.sent.is_some() && named.is_none_or(|id| *id == first.key))
        else {
            return Ok(false);
        };
        let requester = self.gateway.account(&record.value.requester)?;
        match self.answer(&requester, &record.key, outcomes.to_vec()).await {
            Err(error) if error.kind == ErrorKind::TooLarge => {
                self.answer(&requester, &record.key, vec![error.into()]).await?;
            }
            stored => stored?,
        }
        self.requests.delete(&record.key).await?;
        Ok(true)
    }

    pub(super) async fn push(
        &self,
        requester: &BareJid,
        id: &str,
        deadline: Time,
        request: Request,
    ) -> Result<(), Error> {
        let (mut all, mut own) = (0, 0);
        for Record { key, value: queued, .. } in self.in_order().await? {
            if queued.deadline.has_passed() {
                self.remove_unsent(&key).await?;
            } else {
                all += 1;
                own += usize::from(queued.requester == requester.as_str());
            }
        }
        if all >= REQUESTS_MAX || own >= REQUESTS_PER_ACCOUNT_MAX {
            return Err(Error::new(ErrorKind::Busy, "too many requests wait for this device"));
        }
        let request = Envelope::request(Dialect::V2, Ttl::Forever, request);
        self.requests
            .create(
                id,
                &Queued {
                    requester: requester.to_string(),
                    deadline,
                    request,
                    sent: None,
                },
            )
            .await?;
        let listener = self.listeners.get(LISTENER).await?;
        wake(self.gateway, listener.map(|record| record.value), QUEUED).await
    }

    /// An outstanding request stays, so that its answer is not taken for that of the next.
    pub(super) async fn remove_unsent(&self, id: &str) -> Result<(), Error> {
        if let Some(record) = self
            .requests
            .get::<Queued>(id)
            .await?
            .filter(|record| record.value.sent.is_none())
        {
            has_won(self.requests.delete_if(id, Some(record.version)).await)?;
        }
        Ok(())
    }

    /// Puts the device's answer into the requester's ticket, unless that has one already.
    pub(super) async fn answer(&self, requester: &BareJid, id: &str, outcomes: Vec<Outcome>) -> Result<(), Error> {
        let device = self.device.as_str();
        let answer = Envelope::response(
            Dialect::V2,
            outcomes.into_iter().map(|outcome| outcome.of_device(device)).collect(),
        );
        let tickets = Tickets::of(self.gateway, requester);
        let ticket = tickets.update(id, |ticket| {
            if ticket.devices.remove(device) {
                ticket.answers.push(answer.clone());
            }
        });
        wake(self.gateway, ticket.await?.and_then(|ticket| ticket.waiter), id).await
    }

    /// The outstanding request first, then the others by age.
    async fn in_order(&self) -> Result<Vec<Record<Queued>>, Error> {
        let mut records = self.requests.list::<Queued>("", usize::MAX).await?;
        records.sort_by_key(|record| record.value.sent.is_none());
        Ok(records)
    }
}

/// `gateway.omi.device_access`, which narrows what the broker allows. The block list is for a ticket without a grant.
async fn accepts(device: &Session, requester: &BareJid, access: DeviceAccess) -> Result<bool, Error> {
    if requester == device.account() {
        return Ok(true);
    }
    let blocked = device.client().blocked().await?;
    if blocked
        .iter()
        .any(|jid| [requester.as_str(), requester.domain()].contains(&jid.as_str()))
    {
        return Ok(false);
    }
    if access == DeviceAccess::Domain && requester.domain() == device.account().domain() {
        return Ok(true);
    }
    let contact = device.client().roster().await?.contact(requester);
    Ok(contact.is_some_and(|contact| contact.subscription.is_seen()))
}
