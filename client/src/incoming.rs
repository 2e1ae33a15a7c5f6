//! Incoming requests: iq stanzas that others send to this device and that the application answers.
//!
//! [`Client::requests`] gives them out as a stream of its own. An answer never waits and cannot fail: its place in the
//! queue to the driver is reserved before the application sees the request, which also bounds how many it can hold.

use std::{
    pin::Pin,
    sync::{Mutex, PoisonError},
    task::{Context, Poll},
};

use futures_core::Stream;
use heronry_xmpp::{
    jid::Jid,
    stanza::{IqType, Stanza, StanzaError},
    xml::Element,
};
use tokio::sync::mpsc;

use crate::{Client, answers::refusal};

/// A request of somebody else: answer it with [`reply`](Self::reply) or [`refuse`](Self::refuse). One that is dropped
/// is refused with `service-unavailable`, so that nobody waits in vain.
#[derive(Debug)]
pub struct IncomingRequest {
    request: Stanza,
    payload: Element,
    is_set: bool,
    /// Taken by the answer.
    place: Option<mpsc::OwnedPermit<Box<Stanza>>>,
}

impl IncomingRequest {
    /// Who asks; `None` is our own server in the name of our account (RFC 6120 §8.1.2.1). The server vouches for it,
    /// or in an outage the key of a peer.
    pub fn from(&self) -> Option<&Jid> {
        self.request.from.as_ref()
    }

    /// Whether something is to be changed (iq of type set) and not just told (get).
    pub const fn is_set(&self) -> bool {
        self.is_set
    }

    /// What is asked.
    pub const fn payload(&self) -> &Element {
        &self.payload
    }

    /// The request as it came.
    pub const fn stanza(&self) -> &Stanza {
        &self.request
    }

    /// Answers with a result (RFC 6120 §8.2.3); with nothing in it, it only says "done". What is sent afterwards comes
    /// after it. An answer to a session that is gone meanwhile is dropped.
    pub fn reply(mut self, payload: Option<&Element>) {
        let answer = self.request.result(payload);
        self.answer(Some(answer));
    }

    /// Answers with an error (RFC 6120 §8.3).
    pub fn refuse(mut self, error: &StanzaError) {
        let answer = self.request.error(error);
        self.answer(answer);
    }

    fn answer(&mut self, answer: Option<Stanza>) {
        if let (Some(answer), Some(place)) = (answer, self.place.take()) {
            place.send(Box::new(answer));
        }
    }
}

impl Drop for IncomingRequest {
    fn drop(&mut self) {
        if self.place.is_some() {
            let answer = self.request.error(&StanzaError::service_unavailable());
            self.answer(answer);
        }
    }
}

/// Requests for the application, in the order in which they came. At most
/// [`incoming_requests_max`](crate::Limits::incoming_requests_max) wait here or are being answered; who asks beyond
/// that is told to wait (`resource-constraint`). After this is dropped, requests are refused again.
#[derive(Debug)]
pub struct IncomingRequests(mpsc::Receiver<IncomingRequest>);

impl IncomingRequests {
    /// The next request; `None` once the client is closed. Cancel safe.
    pub async fn next(&mut self) -> Option<IncomingRequest> {
        self.0.recv().await
    }
}

impl Stream for IncomingRequests {
    type Item = IncomingRequest;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<IncomingRequest>> {
        self.0.poll_recv(cx)
    }
}

impl Client {
    /// Requests of others, from now on, for the application to answer: sensor data, control, commands. Pings,
    /// disco#info and version requests are answered by the client itself
    /// ([`Options::identity`](crate::Options::identity), [`Options::features`](crate::Options::features)); without this
    /// call all else is refused. To be called before [`set_presence`](Self::set_presence), after which others know that
    /// we are there. A later call takes the place of an earlier one.
    pub fn requests(&self) -> IncomingRequests {
        let (requests, received) = mpsc::channel(self.options().limits.incoming_requests_max.max(1));
        self.shared().application.set(requests);
        // The end of the session is seen by what was there before it.
        if self.shared().closing.is_cancelled() {
            self.shared().application.close();
        }
        IncomingRequests(received)
    }
}

/// Where requests for the application go, while it takes any.
#[derive(Debug, Default)]
pub(crate) struct Application(Mutex<Option<mpsc::Sender<IncomingRequest>>>);

impl Application {
    fn set(&self, requests: mpsc::Sender<IncomingRequest>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(requests);
    }

    /// The session has ended: who reads the requests hears of it.
    pub(crate) fn close(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Gives the application a request that a direct stream has taken, or refuses it.
    #[cfg(feature = "serverless")]
    pub(crate) fn pass(&self, request: IncomingRequest) {
        let requests = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if let Some(requests) = requests
            && let Err(mpsc::error::TrySendError::Full(request)) = requests.try_send(request)
        {
            request.refuse(&StanzaError::resource_constraint());
        }
    }

    /// Gives a request to the application, or says why not.
    ///
    /// # Errors
    /// That of [`refusal`] when no application takes requests, `resource-constraint` when it has as many as it may,
    /// `bad-request` when the payload cannot be read.
    pub(crate) fn take(
        &self,
        request: &Stanza,
        asked: IqType,
        answers: &mpsc::Sender<Box<Stanza>>,
    ) -> Result<(), StanzaError> {
        let requests = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let requests = requests.filter(|requests| !requests.is_closed());
        let requests = requests.ok_or_else(|| refusal(request))?;
        let payload = request.payload_element().map_err(|_| StanzaError::bad_request())?;
        let place = answers.clone().try_reserve_owned();
        let request = IncomingRequest {
            request: request.clone(),
            payload,
            is_set: asked == IqType::Set,
            place: Some(place.map_err(|_| StanzaError::resource_constraint())?),
        };
        requests.try_send(request).map_err(|refused| {
            // Answered by who asked for it to be taken.
            refused.into_inner().place = None;
            StanzaError::resource_constraint()
        })
    }
}
