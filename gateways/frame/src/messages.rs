//! Messages between devices, and the events of devices that connect and disconnect.

use std::{
    collections::HashSet,
    time::{Duration, SystemTime},
};

use heronry_client::{
    Request, RequestError,
    jid::Jid,
    stanza::{Condition, ErrorType, Kind, MessageType, PresenceType, Stanza, StanzaError},
    xml::{CLIENT, Element},
};
use heronry_xmpp::xep::{delay, offline, payload};

use crate::{Error, ErrorKind, Payload, Session, Tap, clock, random_id, wildcards::CLIENT_PREFIX};

/// Devices that one reader knows to be connected. Full: a change of status of another is reported as a connection.
const CONNECTED_MAX: usize = 1 << 20;

/// A message for a device.
#[derive(Clone, Debug)]
pub struct Message {
    /// The sender, as the broker has stamped it.
    pub from: Jid,
    /// The sender's id for it.
    pub id: Option<String>,
    /// Its `<payload/>`, else its body, else its first element as XML.
    pub payload: Payload,
    /// All of it.
    pub stanza: Stanza,
}

/// A device has connected or disconnected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Connection {
    /// The device's session.
    pub jid: Jid,
    /// Whether it is available now.
    pub connected: bool,
    /// When the event was read.
    pub time: SystemTime,
}

/// The [`Connection`] events of the devices whose presence an account may see.
#[derive(Debug)]
pub struct Connections {
    tap: Tap,
    connected: HashSet<Jid>,
}

impl Session {
    /// Sends a message, and returns when the broker has routed it. Text is also its body, for chat clients, if both
    /// fit.
    pub async fn send(&self, to: impl Into<Jid>, payload: &Payload) -> Result<(), Error> {
        self.send_expiring(to, payload, None).await
    }

    /// As [`send`](Self::send); a message that has waited for `expiry` is not delivered.
    pub async fn send_expiring(
        &self,
        to: impl Into<Jid>,
        payload: &Payload,
        expiry: Option<Duration>,
    ) -> Result<(), Error> {
        let (to, id): (Jid, _) = (to.into(), random_id());
        let element = payload.to_element(false, expiry, self.gateway.limits())?;
        let body = payload
            .as_text()
            .map(|text| Element::new("body", CLIENT).with_text(text));
        let fits =
            |message: &Stanza| crate::payload::check_size(message.size(), self.gateway.limits().stanza_bytes_max);
        let mut message = Stanza::message(MessageType::Chat, body.iter().chain([&element]));
        if fits(&message).is_err() {
            message = Stanza::message(MessageType::Chat, [&element]);
        }
        let message = message.with_to(to.clone()).with_id(&*id);
        fits(&message)?;
        // Stanzas to one account keep their order, so a bounce comes before the answer to the query, and that before
        // the echo.
        let echo = Stanza::message(MessageType::Headline, [])
            .with_to(self.jid())
            .with_id(&*id);
        let mut outcome = self.tap(move |stanza| stanza.id.as_deref() == Some(&id));
        self.client().send(message).await?;
        let query = Request::get(Element::new("query", "http://jabber.org/protocol/disco#info"));
        match self.client().request(query.to(to.to_bare())).await {
            Ok(_) | Err(RequestError::Refused(_)) => self.client().send(echo).await?,
            Err(error) => return Err(error.into()),
        }
        let first = tokio::time::timeout(self.gateway.limits().request_timeout, outcome.next()).await?;
        let bounce = first.ok_or_else(Error::disconnected)?.stanza_error();
        bounce.map_or(Ok(()), |error| Err(undelivered(&error)))
    }

    /// Follows the account's other sessions and its contacts; for an account in `gateway.presence_observers`, all
    /// devices.
    pub fn connections(&self) -> Connections {
        let own = Jid::from(self.jid());
        let is_own = move |from: &Jid| {
            let is_of_wildcards = from.resource().is_some_and(|name| name.starts_with(CLIENT_PREFIX));
            *from == own || (is_of_wildcards && from.bare_str() == own.bare_str())
        };
        let tap = self.tap(move |stanza| {
            matches!(
                stanza.kind,
                Kind::Presence(PresenceType::Available | PresenceType::Unavailable)
            ) && stanza
                .from
                .as_ref()
                .is_some_and(|from| !from.is_bare() && !is_own(from))
        });
        Connections {
            tap,
            connected: HashSet::new(),
        }
    }
}

impl Message {
    /// `root` is the stanza as an element.
    pub(crate) fn read(stanza: Stanza, root: &Element) -> Option<Self> {
        let payload = match (root.child("payload", payload::NS), root.child("body", CLIENT)) {
            (Some(element), _) => Payload::from_element(element),
            (None, Some(body)) => Payload::text(body.text()),
            (None, None) => Payload::from_element(root.children().find(|child| !is_annotation(child))?),
        };
        Some(Self {
            from: stanza.from.clone()?,
            id: stanza.id.as_deref().map(str::to_owned),
            payload,
            stanza,
        })
    }
}

/// The error for a message that has come back. An unknown account (RFC 6121 §8.5.1) and one that blocks the sender give
/// a bare `service-unavailable`. Where a later attempt may succeed, as at a full store, the broker adds a text.
fn undelivered(bounce: &StanzaError) -> Error {
    match (bounce.condition, bounce.type_, &bounce.text) {
        (Condition::ServiceUnavailable, ErrorType::Cancel, None) => Error::new(
            ErrorKind::NotFound,
            "the recipient does not exist, or takes no messages from this account",
        ),
        _ => Error::from(bounce),
    }
}

/// Whether an element is about a message or a chat, and no content.
fn is_annotation(element: &Element) -> bool {
    let chat_states = "http://jabber.org/protocol/chatstates";
    [
        CLIENT,
        delay::NS,
        offline::NS,
        chat_states,
        "urn:xmpp:sid:0",
        "urn:xmpp:hints",
        "urn:xmpp:receipts",
    ]
    .contains(&element.ns())
}

impl Connections {
    /// The next event; `None` as for [`Tap::next`]. Devices that were connected before may be reported at the start.
    /// Cancel safe.
    pub async fn next(&mut self) -> Option<Connection> {
        loop {
            let presence = self.tap.next().await?;
            let connected = presence.kind == Kind::Presence(PresenceType::Available);
            let jid = presence.from?;
            if !connected {
                self.connected.remove(&jid);
            } else if self.connected.contains(&jid) {
                continue;
            } else if self.connected.len() < CONNECTED_MAX {
                self.connected.insert(jid.clone());
            }
            return Some(Connection {
                jid,
                connected,
                time: clock::now(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bounce_that_may_pass_invites_a_retry() {
        let bare = StanzaError::service_unavailable;
        let bounces = [bare(), bare().with_text("full"), bare().with_type(ErrorType::Wait)];
        assert_eq!(bounces.map(|it| undelivered(&it).status().as_u16()), [404, 503, 503]);
    }
}
