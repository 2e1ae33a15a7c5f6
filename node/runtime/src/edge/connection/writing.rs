//! Socket writes: from the connection to the socket, until the stream is over and the socket closed.

use std::io::ErrorKind;
use std::task::{Context, Poll};

use heronry_broker::{
    devices::{Cause, Incident, IncidentKind},
    edge::Connection,
};

use super::{Scratch, Task};
use crate::edge::{metrics, socket::Socket};

/// Reads between two ticks of what a device says after its stream has ended: most have said it before they could know.
const LAST_READS: usize = 4;

/// For how many ticks a device is not read that does not read.
const CHOKED_TICKS: u8 = 4;

impl Task {
    /// Writes what there is, and tells the connection.
    pub(super) fn write(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) {
        if self.closing.is_some()
            && matches!(self.socket, Socket::Plain(_) | Socket::Tls(_))
            && let Some(tcp) = self.socket.tcp()
        {
            tcp.expect_shutdown();
        }
        let mut written = 0;
        let mut broken = None;
        while written < scratch.bytes.len() {
            match self.socket.poll_write(context, &scratch.bytes[written..]) {
                Poll::Ready(result @ (Ok(0) | Err(_))) => {
                    broken = Some(result.map_or_else(|error| error.kind(), |_| ErrorKind::WriteZero));
                    break;
                }
                Poll::Ready(Ok(length)) => written += length,
                Poll::Pending => break,
            }
        }
        let is_reset = matches!(broken, Some(ErrorKind::BrokenPipe | ErrorKind::ConnectionReset));
        if is_reset && self.awaits_disconnect() {
            // The client's DISCONNECT may be among what is not read yet. The end of the input follows it.
            self.taken += scratch.bytes.len() as u64;
            scratch.bytes.clear();
            self.unflushed = false;
            return self.listens_less(context, false);
        }
        if broken.is_some() {
            return self.gone(scratch);
        }
        if written > 0 {
            scratch.bytes.drain(..written);
            self.taken += written as u64;
            self.edge.stanzas.bytes_written(written);
            self.unflushed = true;
        }
        // Under TLS what was written may still be here.
        if self.unflushed && matches!(self.socket.poll_flush(context), Poll::Ready(Ok(()))) {
            self.unflushed = false;
            let taken = self.taken;
            self.step(scratch, |connection, io| connection.written(taken, io));
        }
        self.listens_less(context, self.unflushed || !scratch.bytes.is_empty());
    }

    /// Whether the input of an MQTT client is read to its end, although nothing can be written any more.
    fn awaits_disconnect(&self) -> bool {
        self.connection.is_mqtt() && self.connection.listens()
    }

    /// Whoever does not read is read slowly: what it makes others say to it would only pile up. It is never ignored,
    /// because it may be a program that says a lot before it reads, or a device that others flood.
    fn listens_less(&mut self, context: &Context<'_>, is_full: bool) {
        if is_full && self.connection.is_bound() {
            if self.choked == 0 {
                // Between two BOSH requests nothing can be written, however fast the client is.
                if !matches!(self.socket, Socket::Bosh(_)) {
                    metrics::slowed();
                }
                self.choked = CHOKED_TICKS;
            }
        } else if self.choked > 0 {
            self.choked = 0;
            context.waker().wake_by_ref();
        }
    }

    /// The stream is over: when all is written, says so, and waits for the device to do the same.
    pub(super) fn close(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) {
        if self.closing.is_none() || self.socket.is_gone() {
            return;
        }
        if self.socket.is_handshake() {
            // Nobody is there who would understand.
            return self.gone(scratch);
        }
        if self.connection.is_bound() && matches!(self.socket, Socket::WebSocket(_)) {
            // A WebSocket cannot be half closed: the close frame waits for the client's `<close/>` (RFC 7395 §3.6).
            return;
        }
        if scratch.bytes.is_empty() && !self.shut_down {
            match self.socket.poll_shutdown(context) {
                Poll::Pending => return,
                Poll::Ready(Err(_)) if !self.awaits_disconnect() => return self.gone(scratch),
                Poll::Ready(_) => self.shut_down = true,
            }
        }
        let listens = self.connection.listens();
        if !listens && !self.waits && self.is_silent(context, scratch) && (self.shut_down || scratch.bytes.is_empty()) {
            self.gone(scratch);
        }
    }

    /// Reads what the device still says when it is not wanted: it has broken a rule, or its session is not here any
    /// more. Says whether that was its last. Whoever does not stop is heard again at the next tick, so that it takes no
    /// time from others.
    fn is_silent(&mut self, context: &mut Context<'_>, scratch: &mut Scratch) -> bool {
        for _ in 0..LAST_READS {
            match self.socket.poll_read(context, &mut scratch.read) {
                Poll::Ready(Ok(length)) if length > 0 => {}
                Poll::Ready(_) => return true,
                Poll::Pending => return false,
            }
        }
        self.waits = true;
        false
    }

    /// The socket is of no use any more.
    pub(super) fn gone(&mut self, scratch: &mut Scratch) {
        if self.closing.is_none() && self.connection.is_bound() {
            self.record(Incident::new(IncidentKind::Disconnect, Cause::SocketClosed));
        }
        self.socket = Socket::Gone;
        self.negotiation = None;
        self.unread = super::Unread::default();
        scratch.bytes.clear();
        self.step(scratch, Connection::closed);
        scratch.bytes.clear();
    }
}
