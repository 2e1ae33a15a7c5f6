//! Links: the way to one client, the same for every transport.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use coap_lite::{MessageClass, Packet};
use tokio::sync::{mpsc, oneshot};

use crate::{
    lock,
    message::{PacketExt, packet},
    random,
};

/// Responses and notifications of one exchange that wait to be read. More are not acknowledged.
const RESPONSES_MAX: usize = 256;

/// What a transport is asked to send.
pub(crate) enum Outbound {
    /// The response to the request with this message ID; `None` if the client wants none (RFC 7967).
    Response(u16, Option<Packet>),
    /// A notification, request or ping. The sender is dropped if the client rejects it or does not answer.
    Confirmable(Packet, oneshot::Sender<()>),
}

/// What became of a message from the client.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Intake {
    Accepted,
    /// The queue is full.
    Busy,
    /// Nothing waits for this response.
    Unexpected,
}

#[derive(Clone)]
pub(crate) struct Link {
    /// Whether messages arrive in the order in which they were sent.
    pub(crate) ordered: bool,
    outbound: mpsc::Sender<Box<Outbound>>,
    exchanges: Arc<Mutex<HashMap<[u8; 8], mpsc::Sender<Packet>>>>,
}

/// A request of the gateway. Responses that arrive after it is dropped are rejected.
pub(crate) struct Exchange {
    link: Link,
    token: [u8; 8],
    pub(crate) responses: mpsc::Receiver<Packet>,
}

impl Link {
    pub(crate) fn new(ordered: bool) -> (Self, mpsc::Receiver<Box<Outbound>>) {
        let (outbound, receiver) = mpsc::channel(1);
        (
            Self {
                ordered,
                outbound,
                exchanges: Arc::default(),
            },
            receiver,
        )
    }

    pub(crate) async fn respond(&self, message_id: u16, response: Option<Packet>) {
        // A transport that has ended also ends the caller.
        let _ = self
            .outbound
            .send(Box::new(Outbound::Response(message_id, response)))
            .await;
    }

    /// Sends a message reliably, and returns whether the client took it.
    pub(crate) async fn confirm(&self, packet: Packet) -> bool {
        let (sender, confirmed) = oneshot::channel();
        self.outbound
            .send(Box::new(Outbound::Confirmable(packet, sender)))
            .await
            .is_ok()
            && confirmed.await.is_ok()
    }

    pub(crate) async fn ping(&self) -> bool {
        self.confirm(packet(MessageClass::Empty)).await
    }

    pub(crate) fn exchange(&self) -> Exchange {
        let (sender, responses) = mpsc::channel(RESPONSES_MAX);
        let token = random();
        lock(&self.exchanges).insert(token, sender);
        Exchange {
            link: self.clone(),
            token,
            responses,
        }
    }

    /// Hands a response of the client to the exchange with its token.
    pub(crate) fn deliver(&self, response: Packet) -> Intake {
        match lock(&self.exchanges).get(response.get_token()) {
            Some(exchange) => exchange.try_send(response).map_or(Intake::Busy, |()| Intake::Accepted),
            None => Intake::Unexpected,
        }
    }
}

impl Exchange {
    /// Sends the request and waits for the next response; `None` if the client did not take it.
    pub(crate) async fn request(&mut self, request: Packet) -> Option<Packet> {
        tokio::select! {
            response = self.responses.recv() => response,
            false = self.link.confirm(request.with_token(&self.token)) => None,
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        lock(&self.link.exchanges).remove(&self.token);
    }
}
