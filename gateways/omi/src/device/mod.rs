//! Requests to devices, as the requester sees them.
//!
//! A request waits in the device's `queue` until it can ride on a response. The answer goes into the requester's
//! ticket. Both are records in the broker, so the two parties may use different gateway processes; a message wakes the
//! one that waits.

mod queue;
pub(crate) mod rights;
mod thing;

use std::time::Duration;

use heronry_gateway::{Error, Gateway, Session, Tap};
use heronry_xmpp::{
    jid::{BareJid, Jid},
    stanza::{MessageType, Stanza},
    xml::Element,
};
use tokio::time::timeout;

pub(crate) use self::{queue::Queue, thing::ask_thing};
use crate::{
    envelope::{Outcome, Request, Verb},
    ticket::{Ticket, Tickets, unknown_id},
    time::Time,
};

const NS: &str = "urn:heronry:omi:0";

/// The subject of a wake-up for a device. For a requester it is the `requestID`.
const QUEUED: &str = "queued";

/// How often a waiter reads its ticket although nothing has woken it.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Opens a ticket and queues one request for each device.
pub(crate) async fn submit(
    gateway: &Gateway,
    session: &Session,
    id: &str,
    deadline: Time,
    requests: Vec<(BareJid, Request)>,
) -> Result<(), Error> {
    let devices = requests.iter().map(|(device, _)| device.to_string()).collect();
    let ticket = Ticket {
        devices,
        waiter: Some(session.jid().to_string()),
        grant: Some(session.grant()),
        is_read: requests.iter().any(|(_, request)| request.verb == Verb::Read),
        ..Ticket::new(deadline)
    };
    Tickets::of(gateway, session.account()).create(id, &ticket).await?;
    for (device, request) in requests {
        let queue = Queue::of(gateway, &device);
        if let Err(error) = queue.push(session.account(), id, deadline, request).await {
            queue.answer(session.account(), id, vec![error.into()]).await?;
        }
    }
    Ok(())
}

/// The outcomes of a ticket; `None` if there are none by `until`.
pub(crate) async fn wait(
    gateway: &Gateway,
    session: &Session,
    id: &str,
    until: Time,
) -> Result<Option<Vec<Outcome>>, Error> {
    let (tickets, waiter) = (Tickets::of(gateway, session.account()), session.jid().to_string());
    let mut wake_ups = wake_ups(session, id);
    loop {
        let is_last = until.has_passed();
        let ticket = tickets
            .update(id, |ticket| ticket.waiter = Some(waiter.clone()))
            .await?;
        let outcomes = ticket.ok_or_else(unknown_id)?.outcomes(session).await?;
        if outcomes.is_some() || is_last {
            return Ok(outcomes);
        }
        if let Ok(None) = timeout(until.remaining().min(RECHECK_INTERVAL), wake_ups.next()).await {
            return Ok(None);
        }
    }
}

/// Removes a ticket with the requests that no device has got yet. Returns whether it existed.
pub(crate) async fn withdraw(gateway: &Gateway, requester: &BareJid, id: &str) -> Result<bool, Error> {
    let tickets = Tickets::of(gateway, requester);
    let Some(ticket) = tickets.get(id).await? else {
        return Ok(false);
    };
    tickets.store.delete(id).await?;
    for device in ticket.value.devices {
        Queue::of(gateway, &gateway.account(&device)?).remove_unsent(id).await?;
    }
    Ok(true)
}

/// A wake-up carries no data, so a forged one costs only a read.
fn wake_ups(session: &Session, subject: &str) -> Tap {
    let subject = subject.to_owned();
    session.tap(move |stanza| stanza.is_payload("wake", NS) && stanza.id.as_deref() == Some(&subject))
}

async fn wake(gateway: &Gateway, session: Option<String>, subject: &str) -> Result<(), Error> {
    let Some(Ok(to)) = session.as_deref().map(Jid::parse) else {
        return Ok(());
    };
    let message = Stanza::message(MessageType::Headline, [&Element::new("wake", NS)]);
    Ok(gateway
        .own_client()
        .await?
        .send(message.with_to(to).with_id(subject))
        .await?)
}
