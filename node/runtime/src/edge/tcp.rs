//! The TCP socket of a connection: watched by tokio if a preamble or a handshake comes first, and by a
//! [worker](super::workers) from when it carries a stream.

use std::io::{self, Read as _};
use std::net::{Shutdown, SocketAddr};
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::net::{SendFlags, send};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A non-blocking TCP socket.
pub(super) enum Tcp {
    /// Registered with the runtime.
    Tokio(Box<tokio::net::TcpStream>),
    /// In the epoll set of a worker, or on its way there. It keeps no waker: the worker polls the socket's owner at
    /// every event.
    Worker(std::net::TcpStream, Input, Output),
    /// It could not be moved from the one to the other.
    Closed,
}

/// What a read would find, as far as events have told.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Input {
    /// Nothing.
    Drained,
    /// Bytes. A read that does not fill its buffer has taken them all (epoll(7)).
    Bytes,
    /// The end, an error or urgent data, perhaps after bytes: a short read says nothing, and no further event comes.
    Exceptional,
}

/// When written bytes leave.
#[derive(Clone, Copy)]
pub(super) enum Output {
    /// Bytes are written as they come.
    AtOnce,
    /// In one segment with the FIN, which follows at once.
    WithShutdown,
}

impl From<std::net::TcpStream> for Tcp {
    /// Nothing can be read before [`Tcp::move_to`] or [`Tcp::into_tokio`].
    fn from(stream: std::net::TcpStream) -> Self {
        Self::Worker(stream, Input::Drained, Output::AtOnce)
    }
}

impl From<tokio::net::TcpStream> for Tcp {
    fn from(stream: tokio::net::TcpStream) -> Self {
        Self::Tokio(Box::new(stream))
    }
}

impl Tcp {
    /// Moves the socket into an epoll set, edge-triggered. It leaves the set when it is closed.
    ///
    /// # Errors
    /// What the operating system says; the socket is closed then.
    pub(super) fn move_to(&mut self, set: &OwnedFd, token: u32) -> io::Result<()> {
        let stream = match std::mem::replace(self, Self::Closed) {
            Self::Tokio(stream) => stream.into_std()?,
            Self::Worker(stream, ..) => stream,
            Self::Closed => return Err(io::ErrorKind::NotConnected.into()),
        };
        let interest = EventFlags::IN | EventFlags::OUT | EventFlags::PRI | EventFlags::RDHUP | EventFlags::ET;
        epoll::add(set, &stream, EventData::new_u64(token.into()), interest)?;
        *self = stream.into();
        Ok(())
    }

    /// Has the runtime watch a socket that is in no worker's set. `None`: it cannot, and the socket is closed.
    pub(super) fn into_tokio(self) -> Option<tokio::net::TcpStream> {
        match self {
            Self::Tokio(stream) => Some(*stream),
            Self::Worker(stream, ..) => tokio::net::TcpStream::from_std(stream)
                .inspect_err(
                    |error| tracing::warn!(%error, "a connection is closed because its socket cannot be watched"),
                )
                .ok(),
            Self::Closed => None,
        }
    }

    /// The socket will be shut down as soon as the next bytes are written.
    pub(super) fn expect_shutdown(&mut self) {
        if let Self::Worker(.., output) = self {
            *output = Output::WithShutdown;
        }
    }

    /// Has the operating system probe a silent peer, by its own settings (RFC 9293 §3.8.4). The user timeout goes, for
    /// with it Linux gives up at the first probe that is lost.
    pub(super) fn keep_alive(&self) {
        let socket = match self {
            Self::Tokio(stream) => SockRef::from(&**stream),
            Self::Worker(stream, ..) => SockRef::from(stream),
            Self::Closed => return,
        };
        if let Err(error) = socket
            .set_tcp_user_timeout(None)
            .and_then(|()| socket.set_keepalive(true))
        {
            tracing::debug!(%error, "TCP keep-alive cannot be switched on");
        }
    }

    /// Takes note of an event from the epoll set.
    pub(super) fn note_event(&mut self, flags: EventFlags) {
        let Self::Worker(_, input, _) = self else { return };
        if flags.intersects(EventFlags::RDHUP | EventFlags::HUP | EventFlags::ERR | EventFlags::PRI) {
            *input = Input::Exceptional;
        } else if flags.contains(EventFlags::IN) {
            *input = Input::Bytes.max(*input);
        }
    }

    pub(super) fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tokio(stream) => stream.local_addr(),
            Self::Worker(stream, ..) => stream.local_addr(),
            Self::Closed => Err(io::ErrorKind::NotConnected.into()),
        }
    }

    pub(super) fn peer_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Tokio(stream) => stream.peer_addr(),
            Self::Worker(stream, ..) => stream.peer_addr(),
            Self::Closed => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

fn pending_if_blocked(result: io::Result<usize>) -> Poll<io::Result<usize>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
        result => Poll::Ready(result),
    }
}

impl AsyncRead for Tcp {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tokio(stream) => Pin::new(stream).poll_read(context, buffer),
            Self::Worker(_, Input::Drained, _) => Poll::Pending,
            Self::Worker(stream, input, _) => {
                let read = pending_if_blocked(stream.read(buffer.initialize_unfilled()))?;
                let is_short = matches!(read, Poll::Ready(length @ 1..) if length < buffer.remaining());
                if read.is_pending() || (is_short && *input == Input::Bytes) {
                    *input = Input::Drained;
                }
                buffer.advance(ready!(read));
                Poll::Ready(Ok(()))
            }
            Self::Closed => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Tcp {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Tokio(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Worker(stream, _, output) => {
                let flags = match output {
                    Output::AtOnce => SendFlags::NOSIGNAL,
                    Output::WithShutdown => SendFlags::NOSIGNAL | SendFlags::MORE,
                };
                pending_if_blocked(send(stream, bytes, flags).map_err(Into::into))
            }
            Self::Closed => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Tokio(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Worker(stream, ..) => Poll::Ready(match stream.shutdown(Shutdown::Write) {
                // The peer was faster; what it has sent can still be read.
                Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
                result => result,
            }),
            Self::Closed => Poll::Ready(Ok(())),
        }
    }
}
