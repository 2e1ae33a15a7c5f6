//! The socket of a connection: in the clear, under TLS, on the way there, carried by HTTP, or gone.

use std::future::Future as _;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use heronry_node_tls::{self as tls, Accept, Accepted, Shown, TlsMaterial};
use heronry_xmpp::sasl::ChannelBindings;
use rustls::ProtocolVersion;
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::{
    http::{BoshSocket, WebSocket},
    tcp::Tcp,
};

/// The socket of a connection.
pub(super) enum Socket {
    /// In the clear.
    Plain(Tcp),
    /// In the clear, on a network that is simulated.
    #[cfg(feature = "simulation")]
    Simulated(Box<dyn Simulated>),
    /// A TLS handshake is under way.
    Handshake(Box<Handshake>),
    /// Under TLS.
    Tls(Box<tls::Stream<Tcp>>),
    /// A WebSocket, over one of the above.
    #[expect(clippy::enum_variant_names, reason = "the name of the protocol")]
    WebSocket(Box<WebSocket>),
    /// A BOSH session.
    Bosh(Box<BoshSocket>),
    /// Closed.
    Gone,
}

/// A connection of a network that is simulated.
#[cfg(feature = "simulation")]
pub trait Simulated: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send {}

#[cfg(feature = "simulation")]
impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send> Simulated for S {}

/// A handshake, and the certificate that it shows.
pub(super) struct Handshake {
    accept: Accept<Tcp>,
    shown: Arc<Shown>,
}

impl Socket {
    /// Begins a TLS handshake as the server, with the certificate for this domain. Only a socket in the clear can.
    pub(super) fn begin_tls(&mut self, tls: &TlsMaterial, domain: Option<&str>) {
        let shown = Arc::clone(tls.shown(domain));
        let config = tls.with_mode(&shown.starttls, tls.identities.mode_at(|| self.local()));
        if let Self::Plain(stream) = std::mem::replace(self, Self::Gone) {
            let accept = Accept::new(config, stream).resuming_by(tls);
            *self = Self::Handshake(Box::new(Handshake { accept, shown }));
        }
    }

    /// Goes on with the handshake, if there is one. When it is done, the channel's bindings are returned.
    pub(super) fn poll_handshake(&mut self, context: &mut Context<'_>) -> Poll<io::Result<ChannelBindings>> {
        let Self::Handshake(handshake) = self else {
            return Poll::Pending;
        };
        let Accepted { stream, bindings, .. } = ready!(Pin::new(&mut handshake.accept).poll(context))?;
        let bindings = bindings.with_server_end_point(handshake.shown.server_end_point());
        *self = Self::Tls(stream);
        Poll::Ready(Ok(bindings))
    }

    /// Reads into `buffer`; 0 is the end. Pending during a handshake.
    pub(super) fn poll_read(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut buffer = ReadBuf::new(buffer);
        ready!(match self {
            Self::WebSocket(socket) => return socket.poll_read(context, buffer.initialize_unfilled()),
            Self::Bosh(socket) => return socket.poll_read(buffer.initialize_unfilled()),
            Self::Plain(stream) => Pin::new(stream).poll_read(context, &mut buffer),
            #[cfg(feature = "simulation")]
            Self::Simulated(stream) => Pin::new(stream).poll_read(context, &mut buffer),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_read(context, &mut buffer),
            Self::Handshake(_) => Poll::Pending,
            Self::Gone => Poll::Ready(Ok(())),
        })?;
        Poll::Ready(Ok(buffer.filled().len()))
    }

    /// Writes what can be written now.
    pub(super) fn poll_write(&mut self, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self {
            Self::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            #[cfg(feature = "simulation")]
            Self::Simulated(stream) => Pin::new(stream).poll_write(context, bytes),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_write(context, bytes),
            Self::WebSocket(socket) => socket.poll_write(context, bytes),
            Self::Bosh(socket) => socket.poll_write(context, bytes),
            Self::Handshake(_) => Poll::Pending,
            Self::Gone => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    /// Everything written is in the hands of the operating system when this is ready.
    pub(super) fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Tls(stream) => Pin::new(&mut **stream).poll_flush(context),
            Self::WebSocket(socket) => socket.poll_flush(context),
            _ => Poll::Ready(Ok(())),
        }
    }

    /// Says that nothing more will be written.
    pub(super) fn poll_shutdown(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            #[cfg(feature = "simulation")]
            Self::Simulated(stream) => Pin::new(stream).poll_shutdown(context),
            Self::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(context),
            Self::WebSocket(socket) => socket.poll_shutdown(context),
            Self::Bosh(_) | Self::Handshake(_) | Self::Gone => Poll::Ready(Ok(())),
        }
    }

    /// Where it comes from; `None` when it is gone.
    pub(super) fn peer(&self) -> Option<IpAddr> {
        let stream = match self {
            Self::Plain(stream) => stream,
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => return None,
            Self::Handshake(handshake) => handshake.accept.transport()?,
            Self::Tls(stream) => stream.transport(),
            Self::WebSocket(socket) => return Some(socket.client),
            Self::Bosh(socket) => return Some(socket.client),
            Self::Gone => return None,
        };
        stream.peer_addr().ok().map(|peer| peer.ip())
    }

    /// What it is, for operators.
    pub(super) const fn transport(&self) -> &'static str {
        match self {
            Self::Handshake(_) | Self::Tls(_) => "tls",
            Self::WebSocket(_) => "websocket",
            Self::Bosh(_) => "bosh",
            _ => "tcp",
        }
    }

    /// The version of TLS, where there is TLS.
    pub(super) fn tls_version(&self) -> Option<ProtocolVersion> {
        match self {
            Self::Tls(stream) => Some(stream.version()),
            _ => None,
        }
    }

    /// The certificates that the client has shown, its own first.
    pub(super) fn client_chain(&self) -> &[CertificateDer<'static>] {
        match self {
            Self::Tls(stream) => stream.client_chain(),
            Self::WebSocket(socket) => socket.transport.client_chain(),
            _ => &[],
        }
    }

    /// The address that the client has connected to, if it has a TCP socket of its own and no handshake is under way.
    pub(super) fn local(&self) -> Option<SocketAddr> {
        match self {
            Self::Plain(stream) => stream.local_addr().ok(),
            Self::Tls(stream) => stream.transport().local_addr().ok(),
            Self::WebSocket(socket) => socket.transport.local(),
            _ => None,
        }
    }

    /// The TCP socket underneath, if it has one of its own.
    pub(super) fn tcp(&mut self) -> Option<&mut Tcp> {
        match self {
            Self::Plain(tcp) => Some(tcp),
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => None,
            Self::Handshake(handshake) => handshake.accept.transport_mut(),
            Self::Tls(stream) => Some(stream.transport_mut()),
            Self::WebSocket(socket) => socket.transport.tcp(),
            Self::Bosh(_) | Self::Gone => None,
        }
    }

    pub(super) fn is_gone(&self) -> bool {
        matches!(self, Self::Gone)
    }

    pub(super) fn is_handshake(&self) -> bool {
        matches!(self, Self::Handshake(_))
    }
}
