//! A BOSH session as the socket of a connection task.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use heronry_broker::edge::bosh::Session;
use heronry_node_clock::{Clock, SystemRandom};
use heronry_xmpp::{random, xep::bosh::Request};
use tokio::{
    sync::mpsc,
    time::{Instant, Sleep},
};

use super::{Reply, SessionHandle};
use crate::edge::http::{
    Http, metrics,
    peer::{Client, Peer},
};

/// Requests on their way to a session: as many as the widest window has.
const REQUESTS_QUEUED: usize = 3;

/// A session with its requests and its timer. Each turn of the task begins with [`Self::receive`] and ends with
/// [`Self::expire`]; these two arrange for the next turn.
pub(in crate::edge) struct BoshSocket {
    session: Session<Reply>,
    /// The address that created the session.
    pub(in crate::edge) client: IpAddr,
    requests: mpsc::Receiver<Box<(Request, Reply)>>,
    timer: Pin<Box<Sleep>>,
    clock: Clock,
    http: Arc<Http>,
}

impl BoshSocket {
    /// Creates a session, which later requests find until this is dropped.
    pub(super) fn open(peer: &Peer, client: Client, request: &Request, reply: Reply) -> Self {
        let (http, clock) = (Arc::clone(&peer.http), peer.edge.clock);
        let sid: Box<str> = random::token(&mut SystemRandom).into();
        let (sender, requests) = mpsc::channel(REQUESTS_QUEUED);
        let handle = SessionHandle {
            requests: sender,
            content_type: request.content_type.clone(),
            secure: client.secure,
            logged_in: false,
        };
        http.bosh.lock().insert(sid.clone(), handle);
        metrics::streams("bosh").increment(1);
        Self {
            session: Session::new(sid, request, reply, &http.config.bosh, clock.elapsed()),
            client: client.address,
            requests,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            clock,
            http,
        }
    }

    /// Lifts the limits before login from the session's requests.
    pub(in crate::edge) fn logged_in(&self) {
        if let Some(handle) = self.http.bosh.lock().get_mut(self.session.sid()) {
            handle.logged_in = true;
        }
    }

    /// Takes the requests that have arrived.
    pub(in crate::edge) fn receive(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some(received)) = self.requests.poll_recv(context) {
            let (request, reply) = *received;
            self.session.request(request, reply, self.clock.elapsed());
        }
    }

    /// Responds to requests that may be held no longer, and sets the timer.
    pub(in crate::edge) fn expire(&mut self, context: &mut Context<'_>) {
        let (now, was_over) = (self.clock.elapsed(), self.session.is_over());
        self.session.expire(now);
        let is_due = self.session.deadline().is_some_and(|deadline| {
            self.timer.as_mut().reset(Instant::now() + deadline.saturating_sub(now));
            self.timer.as_mut().poll(context).is_ready()
        });
        if is_due || was_over != self.session.is_over() {
            context.waker().wake_by_ref();
        }
    }

    /// Reads the client's stream; 0 when the session is over.
    pub(in crate::edge) fn poll_read(&mut self, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        match self.session.read(buffer, self.clock.elapsed()) {
            0 if !self.session.is_over() => Poll::Pending,
            length => Poll::Ready(Ok(length)),
        }
    }

    /// Sends the beginning of `stream`, which consists of complete pieces, if a request is held.
    pub(in crate::edge) fn poll_write(&mut self, context: &Context<'_>, stream: &[u8]) -> Poll<io::Result<usize>> {
        if self.session.is_over() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let taken = self
            .session
            .write(stream, self.clock.elapsed())
            .map_err(io::Error::other)?;
        if self.session.is_over() {
            // The end is there to be read.
            context.waker().wake_by_ref();
        }
        if taken == 0 {
            Poll::Pending
        } else {
            Poll::Ready(Ok(taken))
        }
    }
}

impl Drop for BoshSocket {
    fn drop(&mut self) {
        self.http.bosh.lock().remove(self.session.sid());
        metrics::streams("bosh").decrement(1);
    }
}
