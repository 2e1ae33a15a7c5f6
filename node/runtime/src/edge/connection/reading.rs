//! Socket reads. From the socket to the connection: the TLS handshake, bytes, frames, and how much of them there may
//! be.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use heronry_broker::devices::Cause;
use heronry_xmpp::{stream::StreamError, xml::Frame};

use super::{READ_BYTES, Scratch, Task};
use crate::edge::{metrics, socket::Socket, traffic};

/// Reads in one turn, or one that fills the buffer; then other connections have theirs.
pub(super) const READS: usize = 4;

/// Bytes that are read and not yet wanted. It is one word, since most connections never have any.
#[derive(Default)]
pub(super) struct Unread(Option<Box<Box<[u8]>>>);

impl From<&[u8]> for Unread {
    fn from(bytes: &[u8]) -> Self {
        Self((!bytes.is_empty()).then(|| Box::new(Box::<[u8]>::from(bytes))))
    }
}

impl std::ops::Deref for Unread {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.0.as_ref().map_or(&[], |bytes| &bytes[..])
    }
}

impl Task {
    /// Goes on with a TLS handshake.
    pub(super) fn handshake(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) {
        match self.socket.poll_handshake(context) {
            Poll::Pending => {}
            Poll::Ready(Ok(bindings)) => {
                let began = self
                    .negotiation
                    .as_ref()
                    .map_or(scratch.elapsed, |negotiation| negotiation.tls_since);
                metrics::handshake_done(self.socket.tls_version(), scratch.elapsed.saturating_sub(began));
                let bindings = match &mut self.negotiation {
                    Some(negotiation) => negotiation.read_certificate(&self.edge, &self.socket, self.begins, bindings),
                    None => bindings,
                };
                self.step(scratch, |connection, io| connection.tls_established(bindings, io));
            }
            Poll::Ready(Err(error)) => {
                if let Some(negotiation) = &self.negotiation {
                    self.edge
                        .handshake_failed(negotiation.stranger.address(), self.begins, &error);
                }
                self.gone(scratch);
            }
        }
    }

    /// Reads while the connection wants frames and there is something to read.
    pub(super) fn read(&mut self, context: &mut Context<'_>, scratch: &mut Scratch, reads: &mut usize) {
        while self.wants_input() {
            if !self.unread.is_empty() {
                let unread = std::mem::take(&mut self.unread);
                self.feed(&unread, scratch);
                continue;
            }
            if *reads == 0 {
                // Others first.
                context.waker().wake_by_ref();
                return;
            }
            *reads -= 1;
            let mut buffer = std::mem::take(&mut scratch.read);
            match self.socket.poll_read(context, &mut buffer) {
                Poll::Ready(Ok(0) | Err(_)) => self.gone(scratch),
                Poll::Ready(Ok(length)) if self.has_said_too_much(length) => {
                    metrics::negotiation_too_long();
                    let error = StreamError::policy_violation()
                        .with_text("this negotiation is too long (limits.before_auth.bytes_max)");
                    self.step(scratch, |connection, io| connection.fail(error, io));
                }
                Poll::Ready(Ok(length)) => {
                    self.connection.record_activity(scratch.elapsed);
                    self.edge.stanzas.bytes_read(length);
                    scratch.counts.bytes_received += length as i64;
                    if length == buffer.len() {
                        // Whoever has much to say lets others come between.
                        *reads = 0;
                    }
                    self.feed(&buffer[..length], scratch);
                }
                Poll::Pending => {
                    scratch.read = buffer;
                    return;
                }
            }
            scratch.read = buffer;
        }
        let is_queued = self.awaits_password() || self.awaits_credit_since().is_some();
        if self.connection.awaits_connack() || (is_queued && self.socket.tcp().is_some()) {
            self.read_ahead(context, scratch);
        }
    }

    pub(super) fn awaits_password(&self) -> bool {
        self.negotiation.as_ref().is_some_and(|it| it.awaits_password)
    }

    /// Looks whether a client that waits for its login has given up. What it has sent meanwhile is kept, up to
    /// [`READ_BYTES`].
    fn read_ahead(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) {
        for _ in 0..READS {
            let room = READ_BYTES.saturating_sub(self.unread.len());
            if room == 0 {
                return;
            }
            match self.socket.poll_read(context, &mut scratch.read[..room]) {
                Poll::Ready(Ok(0) | Err(_)) => {
                    self.mailbox.leave();
                    if self.connection.mqtt_hung_up() && self.unread.is_empty() {
                        self.gone(scratch);
                    }
                    return;
                }
                Poll::Ready(Ok(length)) => {
                    self.edge.stanzas.bytes_read(length);
                    self.unread = [&self.unread[..], &scratch.read[..length]].concat()[..].into();
                }
                Poll::Pending => return,
            }
        }
    }

    /// Counts bytes of a stranger.
    fn has_said_too_much(&mut self, length: usize) -> bool {
        let max = self.edge.limits.negotiation_bytes_max;
        self.negotiation.as_mut().is_some_and(|negotiation| {
            negotiation.bytes += length;
            negotiation.bytes > max
        })
    }

    fn wants_input(&self) -> bool {
        let ready = !self.held
            && !self.share.waits()
            && !self.waits
            && !self.is_paced
            && self.choked == 0
            && !self.upgrades
            && !self.socket.is_gone()
            && !self.socket.is_handshake();
        ready && self.connection.wants_frames()
    }

    /// Gives the connection the frames in `input`; what it does not want yet is kept.
    fn feed(&mut self, mut input: &[u8], scratch: &mut Scratch) {
        while !input.is_empty() && !self.upgrades {
            if self.waits || self.is_paced || !self.connection.wants_frames() {
                self.unread = input.into();
                return;
            }
            if self.connection.is_mqtt() {
                self.feed_packet(&mut input, scratch);
                continue;
            }
            let limits = self.connection.limits();
            let next = match &mut self.socket {
                Socket::WebSocket(socket) => socket.next_frame(&mut self.framer, &mut input, &limits),
                _ => self.framer.next(&mut input, &limits),
            };
            match next {
                Ok(Some(frame)) => {
                    let share = match &frame {
                        Frame::Element(bytes) => self.takes_share(bytes.len(), scratch.elapsed),
                        _ => traffic::Taken::More,
                    };
                    self.step(scratch, |connection, io| connection.frame(frame, io));
                    if share == traffic::Taken::TooLong {
                        let error = StreamError::policy_violation()
                            .with_text("too much is said on this stream (limits.rate.over_rate_timeout)");
                        self.step(scratch, |connection, io| connection.fail(error, io));
                    }
                }
                Ok(None) => {}
                Err(error) => {
                    self.step(scratch, |connection, io| connection.malformed(error, io));
                    return;
                }
            }
        }
    }

    /// Gives an MQTT connection the next packet in `input`. For rate limits a packet counts as a stanza.
    fn feed_packet(&mut self, input: &mut &[u8], scratch: &mut Scratch) {
        let mut size = None;
        self.step(scratch, |connection, io| size = connection.mqtt_input(input, io));
        scratch.counts.packets_received += i64::from(size.is_some());
        if size.is_some_and(|size| self.takes_share(size, scratch.elapsed) == traffic::Taken::TooLong) {
            let error = StreamError::resource_constraint()
                .with_text("above the rate limit for too long (limits.rate.over_rate_timeout)");
            self.step(scratch, |connection, io| connection.fail(error, io));
        }
    }

    /// Takes what a frame costs from the buckets of whoever says it; when one of them is empty, the next frame has to
    /// wait.
    fn takes_share(&mut self, bytes: usize, now: Duration) -> traffic::Taken {
        let Some(established) = &mut self.established else {
            return traffic::Taken::More;
        };
        let taken = self
            .edge
            .traffic_at(self.begins)
            .take(&mut established.allowance, bytes, now);
        match taken {
            traffic::Taken::More => {}
            traffic::Taken::Empty(whose) => {
                metrics::delayed(whose);
                self.record_delay(Cause::RateLimit, &self.edge.traffic_at(self.begins).limit_of(whose));
                self.waits = true;
            }
            traffic::Taken::TooLong => metrics::pressed_too_long(),
        }
        taken
    }
}
