//! Inbox of a thing: takes all that arrives without waiting, so that the service is heard while the worker waits for a
//! decision.

use std::time::Duration;

use heronry_xmpp::{
    stanza::{Kind, PresenceType, Stanza, StanzaError},
    xep::iot::{Generation, Interface, NodeRef},
};
use tokio::{
    sync::{Notify, mpsc},
    time::sleep,
};
use tracing::debug;

use super::{ThingError, access::Access};
use crate::{
    Disconnect, Event, Events, IncomingRequest, IncomingRequests, Request, Resumption, StreamCondition,
    pubsub::{Change, Following, Item, Node, SubscribeOptions},
};

/// How long a caller has to prove a token. Other requests wait meanwhile.
const CHALLENGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two attempts to follow a node of orders.
const FOLLOW_AGAIN: Duration = Duration::from_secs(30);

/// Work that may need an access decision.
pub(super) enum Work {
    Request(Box<IncomingRequest>),
    /// A message or a presence.
    Stanza(Box<Stanza>),
    /// An item of a node of orders.
    Order(Item),
    /// A node behind the thing was claimed or disowned.
    Register(NodeRef),
}

pub(super) struct Inbox<'a> {
    pub(super) access: &'a Access,
    /// Full: requests get `resource-constraint`, messages and presence are dropped, orders wait.
    pub(super) work: mpsc::Sender<Work>,
    /// Has the worker register the thing again.
    pub(super) register: &'a Notify,
}

impl Inbox<'_> {
    /// Runs until the session is closed or lost for good.
    pub(super) async fn run(&self, mut events: Events, mut requests: IncomingRequests) -> Result<(), ThingError> {
        loop {
            // Both are cancel safe.
            tokio::select! {
                Some(request) = requests.next() => self.take_request(request),
                event = events.next() => match event {
                    Some(event) => self.take_event(event)?,
                    None => return Ok(()),
                },
            }
        }
    }

    fn take_event(&self, event: Event) -> Result<(), ThingError> {
        match event {
            Event::Presence(presence) if presence.kind == Kind::Presence(PresenceType::Available) => {}
            Event::Message(stanza) | Event::Presence(stanza) => match self.work.try_reserve() {
                Ok(place) => place.send(Work::Stanza(Box::new(stanza))),
                Err(_) => debug!("a stanza is dropped: the thing is busy"),
            },
            Event::Reconnected(Resumption::NewSession { .. }) => {
                self.access.forget_decisions();
                self.register.notify_one();
            }
            Event::ReconnectFailed(error) => return Err(error.into()),
            Event::Disconnected(Disconnect::Refused(error)) if error.condition == StreamCondition::Conflict => {
                return Err(ThingError::Replaced);
            }
            // A request from the link that waits until the server is back must not meet an old decision.
            Event::Disconnected(_) if self.access.client.is_away() => self.access.forget_decisions(),
            _ => {}
        }
        Ok(())
    }

    fn take_request(&self, request: IncomingRequest) {
        let is_of_service = request.from().is_some_and(|from| self.access.is_service(from));
        match (
            Generation::of(request.payload().ns()).filter(|_| is_of_service),
            request.payload().name(),
        ) {
            (Some(_), "tokenChallenge") => self.relay_challenge(request),
            (Some((generation, Interface::Decisions)), "clearCache") => {
                self.access.clear_cache();
                request.reply(Some(&generation.element(Interface::Decisions, "clearCacheResponse")));
            }
            // XEP-0347 §3.17: a disowned thing registers again. For a claimed one that fills its twin.
            (Some((_, Interface::Registry)), _) => {
                self.access.clear_cache();
                let node = NodeRef::of(request.payload());
                request.reply(None);
                if node.is_device() || self.work.try_send(Work::Register(node)).is_err() {
                    self.register.notify_one();
                }
            }
            _ => match self.work.try_reserve() {
                Ok(place) => place.send(Work::Request(Box::new(request))),
                Err(_) => request.refuse(&StanzaError::resource_constraint()),
            },
        }
    }

    /// XEP-0324 §3.1.4: the challenge goes back the way that the token came.
    fn relay_challenge(&self, challenge: IncomingRequest) {
        let Some(caller) = self.access.caller() else {
            return challenge.refuse(&StanzaError::item_not_found());
        };
        let client = self.access.client.servant();
        tokio::spawn(async move {
            match client
                .request(
                    Request::get(challenge.payload().clone())
                        .to(caller)
                        .within(CHALLENGE_TIMEOUT),
                )
                .await
            {
                Ok(response) => challenge.reply(response.as_ref()),
                Err(_) => challenge.refuse(&StanzaError::item_not_found()),
            }
        });
    }
}

/// Subscribes to a node of orders, which may not exist yet.
pub(super) async fn follow(node: &Node) -> Option<Following> {
    let following = node.follow(&SubscribeOptions::new()).await;
    following
        .inspect_err(|error| debug!(node = node.id(), %error, "orders cannot be followed"))
        .ok()
}

/// Passes the items of a node on to the worker, and subscribes again when the subscription ends.
pub(super) async fn forward_orders(node: Node, mut following: Option<Following>, work: mpsc::Sender<Work>) {
    loop {
        while let Some(changes) = &mut following
            && let Some(change) = changes.next().await
        {
            if let Change::Published(item) = change
                && work.send(Work::Order(item)).await.is_err()
            {
                return;
            }
        }
        sleep(FOLLOW_AGAIN).await;
        following = follow(&node).await;
    }
}
