//! Delivery to a component: which of its connections gets a stanza, and what happens when none can take it.

use std::collections::HashMap;
use std::sync::Arc;

use super::Balance;
use crate::engine::foreign::{Outgoing, hash};
use crate::engine::{Engine, Event, Io, Output, RefusalReason, SessionIndex, Transaction};
use crate::link::{Origin, SessionId};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// Which connection has sent which iq request, in two generations. Kept only for components with several connections.
#[derive(Debug, Default)]
pub(super) struct OpenRequests {
    newer: HashMap<u64, SessionId>,
    older: HashMap<u64, SessionId>,
}

impl OpenRequests {
    fn insert(&mut self, request: &Stanza, session: SessionId, max: usize) {
        if self.newer.len() >= max / 2 {
            self.older = std::mem::take(&mut self.newer);
        }
        let key = request_key(request.from.as_ref(), request.to.as_ref(), request);
        self.newer.insert(key, session);
    }

    fn take(&mut self, response: &Stanza) -> Option<SessionId> {
        let key = request_key(response.to.as_ref(), response.from.as_ref(), response);
        self.newer.remove(&key).or_else(|| self.older.remove(&key))
    }
}

fn request_key(requester: Option<&Jid>, responder: Option<&Jid>, iq: &Stanza) -> u64 {
    let [requester, responder] = [requester, responder].map(|jid| jid.map_or("", Jid::as_str));
    let addresses = hash(requester.as_bytes(), responder.as_bytes());
    let id = iq.id.as_deref().unwrap_or_default();
    hash(&addresses.to_be_bytes(), id.as_bytes())
}

impl Engine {
    /// A connection of a component sends a stanza: if it is a request, the response is for that connection.
    pub(super) fn note_request(&mut self, index: SessionIndex, stanza: &Stanza) {
        if let Some(session) = self.sessions.get(index).filter(|_| stanza.kind.is_request())
            && self.sessions.of_account(&session.awake()).len() > 1
        {
            let max = self.config.limits.component.open_requests_max;
            self.components.requests.insert(stanza, session.id, max);
        }
    }

    /// Gives a stanza to a component, in a transaction of its domain.
    pub(crate) fn send_to_component(&mut self, transaction: &mut Transaction, outgoing: Outgoing, io: &mut Io<'_>) {
        let Outgoing {
            stanza,
            origin,
            mut owed,
            repeat,
            durable,
        } = outgoing;
        let domain = stanza.to.as_ref().map_or("", Jid::domain);
        // A shard takes up its components before it leads.
        let mut connections = self.sessions.of_account_if_awake(domain).to_vec();
        let absorbs = |index: &SessionIndex| self.absorb_repeat(transaction, *index, origin, owed, io);
        if repeat && connections.iter().any(absorbs) {
            return;
        }
        if connections.is_empty() {
            io.count_refusal(RefusalReason::ComponentUnavailable);
            let error = StanzaError::service_unavailable().with_text("the component is not connected");
            return self.return_to_sender(transaction, &stanza, owed, &error, io);
        }
        if connections.len() > 1
            && let Some(chosen) = self.choose_connection(&connections, &stanza, origin)
        {
            connections = vec![chosen];
        }
        io.out.push(Output::Count(Event::Component("to")));
        for index in connections {
            match durable {
                true => self.enqueue_durably(transaction, index, Arc::clone(&stanza), io),
                false => self.enqueue(transaction, index, origin, Arc::clone(&stanza), owed.take(), io),
            }
        }
    }

    /// Chooses the connection for a stanza among several, oldest first. `None` for a response to a request that is not
    /// remembered, as after a failover: all connections get it, and those that did not send the request ignore it.
    fn choose_connection(
        &mut self,
        connections: &[SessionIndex],
        stanza: &Stanza,
        origin: Origin,
    ) -> Option<SessionIndex> {
        if stanza.kind.is_iq() && !stanza.kind.is_request() {
            let requester = self.sessions.find(self.components.requests.take(stanza)?);
            return requester.filter(|index| connections.contains(index));
        }
        let to = stanza.to.as_ref()?;
        // Rendezvous hashing: a connection that comes or goes moves only its own share.
        let by_hash = |key: &[u8]| {
            let weight = |index: &SessionIndex| Some(hash(key, &self.sessions.get(*index)?.id.to_bytes()));
            connections.iter().copied().max_by_key(weight)
        };
        match (self.config.component(to.domain())?.balance, origin) {
            (Balance::Sender, _) => by_hash(stanza.from.as_ref().map_or("", Jid::bare_str).as_bytes()),
            (Balance::Recipient, _) => by_hash(to.bare_str().as_bytes()),
            (Balance::Standby, _) => connections.first().copied(),
            // A replayed notification must take the same connection, whose edge drops it.
            (Balance::RoundRobin, Origin::Stored { stamp }) => by_hash(&stamp.to_be_bytes()),
            (Balance::RoundRobin, _) => {
                let next = self.components.turns.entry(to.domain().into()).or_default();
                let chosen = *next % connections.len();
                *next = chosen + 1;
                connections.get(chosen).copied()
            }
        }
    }

    /// A connection has ended before it got a stanza: another one gets it, or its sender an error. A response was for
    /// that connection alone.
    pub(crate) fn redeliver_to_component(&mut self, transaction: &mut Transaction, stanza: &Stanza, io: &mut Io<'_>) {
        if stanza.kind.is_request() || !stanza.kind.is_iq() {
            self.send_foreign(transaction, Outgoing::durable(stanza.clone()), io);
        }
    }
}
