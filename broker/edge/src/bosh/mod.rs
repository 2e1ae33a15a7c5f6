//! BOSH session (XEP-0124, XEP-0206): HTTP requests on one side, the bytes of an RFC 6120 stream on the other.
//!
//! Sans-io. To a [`Connection`](super::Connection) it is a socket: [`Session::read`] has the payloads of requests in
//! the order of their IDs, and [`Session::write`] takes bytes only while a request is held that can carry them.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use heronry_xmpp::stream::framed::Piece;
use heronry_xmpp::xep::bosh::{self, Condition, Request, Response, Terms};
use heronry_xmpp::xml::XmlError;

/// The greatest `hold` that is granted. Some clients ask for 2 and never open a third request: they could not send
/// while two are held.
const HOLD_MAX: usize = 1;

/// The shortest time between two empty requests of a polling session (§12).
const POLLING: Duration = Duration::from_secs(1);

/// Time limits of a session.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// How long a request is held at most. Then it gets an empty response.
    pub wait_max: Duration,
    /// How long a client may have no request open. Then its connection counts as lost.
    pub inactivity: Duration,
    /// The longest pause that is granted in place of `inactivity`.
    pub pause_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            // Below the minute after which most proxies give up.
            wait_max: Duration::from_secs(50),
            inactivity: Duration::from_secs(60),
            pause_max: Duration::from_secs(120),
        }
    }
}

/// The way back to an HTTP request. One that is dropped stands for `item-not-found`.
pub trait Reply {
    /// Responds with this body.
    fn send(self, body: Bytes);

    /// Whether the request's connection has been closed.
    fn is_closed(&self) -> bool;
}

/// One session.
pub struct Session<R> {
    terms: Terms,
    domain: Box<str>,
    phase: Phase,
    /// The request whose payloads are the stream's next.
    next_rid: u64,
    /// Requests that wait for an earlier one, or for `input` to be read. Bounded by the window.
    queued: BTreeMap<u64, (Request, R)>,
    /// Requests that wait for their response, oldest first.
    held: VecDeque<Held<R>>,
    /// The last responses, for requests that are repeated (§14.3).
    sent: VecDeque<(u64, Bytes)>,
    /// The unread payloads of one request.
    input: Bytes,
    /// When the session ends if no request is open by then.
    inactive_at: Duration,
    /// When a polling client last asked and got nothing.
    polled_in_vain: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The session creation request waits for the server's stream header.
    Creating,
    Open,
    /// The client has ended the session; its last request waits for the end of the stream.
    Terminating,
    Over,
}

struct Held<R> {
    rid: u64,
    until: Duration,
    reply: R,
}

impl<R: Reply> Session<R> {
    /// A session with the identifier `sid`, from its creation request (§7.1). `now` is of a clock that never jumps.
    pub fn new(sid: Box<str>, request: &Request, reply: R, limits: &Limits, now: Duration) -> Self {
        let terms = Terms {
            sid,
            wait: request.wait.unwrap_or(Duration::MAX).min(limits.wait_max),
            hold: request.hold.unwrap_or(1).min(HOLD_MAX),
            inactivity: limits.inactivity,
            polling: POLLING,
            pause_max: limits.pause_max,
            version: request.version.unwrap_or(bosh::VERSION).min(bosh::VERSION),
        };
        let domain = request.to.clone().unwrap_or_default();
        let (rid, until) = (request.rid, now + terms.wait);
        Self {
            phase: Phase::Creating,
            next_rid: rid + 1,
            queued: BTreeMap::new(),
            held: [Held { rid, until, reply }].into(),
            sent: VecDeque::new(),
            input: [request.stream_header(&domain).as_bytes(), &request.payloads]
                .concat()
                .into(),
            inactive_at: now + terms.inactivity,
            polled_in_vain: None,
            terms,
            domain,
        }
    }

    /// The session's identifier.
    pub fn sid(&self) -> &str {
        &self.terms.sid
    }

    /// Whether it takes no more requests. Input may still be unread.
    pub fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// Takes a request. One outside of the window (§14.2) is dropped and changes nothing: it may be a proxy's late
    /// copy.
    pub fn request(&mut self, request: Request, reply: R, now: Duration) {
        let rid = request.rid;
        if let Some((_, body)) = self.sent.iter().find(|(sent, _)| *sent == rid) {
            return reply.send(body.clone());
        }
        let held = self.held.iter_mut().find(|held| held.rid == rid);
        let open = held.map(|held| &mut held.reply);
        if let Some(open) = open.or_else(|| self.queued.get_mut(&rid).map(|(_, reply)| reply)) {
            // §14.3: the response goes to the latest copy.
            return std::mem::replace(open, reply).send(Response::recoverable().to_bytes());
        }
        // §11: one more request may pause or end the session.
        let window = self.terms.requests() as u64 + u64::from(request.terminates || request.pause.is_some());
        if self.phase == Phase::Open && (self.next_rid..self.next_rid + window).contains(&rid) {
            self.queued.insert(rid, (request, reply));
            self.advance(now);
        }
    }

    /// Moves bytes of the client's stream into `buffer`, and returns how many.
    pub fn read(&mut self, buffer: &mut [u8], now: Duration) -> usize {
        let length = buffer.len().min(self.input.len());
        self.input.copy_to_slice(&mut buffer[..length]);
        if self.input.is_empty() {
            self.input = Bytes::new();
            self.advance(now);
        }
        length
    }

    /// Sends the beginning of the server's `stream` in one response, and returns how many bytes that took: 0 while no
    /// request can carry them.
    ///
    /// # Errors
    /// `stream` does not consist of complete pieces.
    pub fn write(&mut self, stream: &[u8], now: Duration) -> Result<usize, XmlError> {
        let Some(closed) = self.held.iter().position(|held| !held.reply.is_closed()) else {
            return Ok(0);
        };
        let (response, taken) = self.response(stream)?;
        if !response.is_empty() {
            self.release(closed, now);
            self.respond(&response, now);
            self.polled_in_vain = None;
        }
        if self.is_over() {
            self.end(now);
        }
        Ok(taken)
    }

    /// Responds to requests that may be held no longer, and ends an inactive session. To be called after
    /// [`Self::write`] has had its chance, and at [`Self::deadline`].
    pub fn expire(&mut self, now: Duration) {
        if self.phase == Phase::Open {
            let expired = self.held.iter().take_while(|held| held.until <= now).count();
            self.release(expired.max(self.held.len().saturating_sub(self.terms.hold)), now);
        }
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            self.end(now);
        }
    }

    /// When [`Self::expire`] has something to do.
    pub fn deadline(&self) -> Option<Duration> {
        match (self.phase, self.held.front()) {
            (Phase::Over, _) => None,
            (Phase::Open, Some(held)) => Some(held.until),
            // The client waits for the server to read.
            (Phase::Open, None) if self.queued.contains_key(&self.next_rid) => None,
            _ => Some(self.inactive_at),
        }
    }

    /// Takes queued requests in order. While input is unread only empty ones pass: that is the client's back-pressure.
    fn advance(&mut self, now: Duration) {
        while let Some(next) = self.queued.first_entry()
            && *next.key() == self.next_rid
            && self.phase == Phase::Open
            && (self.input.is_empty() || next.get().0.is_poll())
        {
            let (request, reply) = next.remove();
            self.next_rid += 1;
            self.accept(request, reply, now);
        }
    }

    fn accept(&mut self, mut request: Request, reply: R, now: Duration) {
        let polls = request.is_poll() && (self.terms.hold == 0 || self.terms.wait.is_zero());
        // §12, with room for jitter.
        if polls && self.polled_in_vain.is_some_and(|last| now < last + POLLING / 2) {
            reply.send(Response::terminal(Condition::PolicyViolation).to_bytes());
            return self.end(now);
        }
        self.polled_in_vain = polls.then_some(now);
        self.inactive_at = now + self.terms.inactivity;
        if request.restarts {
            // XEP-0206 §5: payloads are ignored.
            request.payloads = request.stream_header(&self.domain).into();
        }
        if request.terminates {
            request.payloads.extend_from_slice(b"</stream:stream>");
            self.phase = Phase::Terminating;
        }
        if !request.payloads.is_empty() {
            self.input = request.payloads.into();
        }
        let (rid, until) = (request.rid, now + self.terms.wait);
        self.held.push_back(Held { rid, until, reply });
        if let Some(pause) = request.pause.filter(|_| !request.terminates) {
            self.release(self.held.len(), now);
            self.inactive_at = now + pause.min(self.terms.pause_max);
        }
    }

    /// The next response for `stream`, and how many of its bytes are in it.
    fn response(&mut self, stream: &[u8]) -> Result<(Response, usize), XmlError> {
        let is_last = self.phase == Phase::Terminating && self.held.len() == 1;
        let (mut response, mut condition) = (Response::default(), None);
        let (mut rest, mut taken) = (stream, 0);
        while let Some(piece) = Piece::take(&mut rest)? {
            match piece {
                Piece::Open(header) if self.phase == Phase::Creating => {
                    response.grant(&self.terms, &header);
                    self.phase = Phase::Open;
                }
                Piece::Open(_) | Piece::KeepAlive => {}
                Piece::Element(element) => response.push(element),
                // Clients ignore stanzas in a response that terminates, so the end gets a response of its own.
                Piece::Error(_) | Piece::Close if response.has_payloads() && condition.is_none() && !is_last => break,
                Piece::Error(error) => {
                    condition = Some(Condition::of_stream_error(error));
                    response.push(error);
                }
                Piece::Close => self.phase = Phase::Over,
            }
            taken = stream.len() - rest.len();
        }
        if self.is_over() {
            response.terminate(condition);
        } else if is_last {
            return Ok((Response::default(), 0));
        }
        Ok((response, taken))
    }

    /// Responds to the oldest request.
    fn respond(&mut self, response: &Response, now: Duration) {
        let Some(held) = self.held.pop_front() else { return };
        let body = response.to_bytes();
        if self.sent.len() > self.terms.requests() {
            self.sent.pop_front();
        }
        self.sent.push_back((held.rid, body.clone()));
        self.inactive_at = now + self.terms.inactivity;
        held.reply.send(body);
    }

    /// Gives the `count` oldest requests an empty response.
    fn release(&mut self, count: usize, now: Duration) {
        for _ in 0..count {
            self.respond(&Response::default(), now);
        }
    }

    fn end(&mut self, now: Duration) {
        self.phase = Phase::Over;
        self.release(self.held.len(), now);
        self.queued.clear();
    }
}
