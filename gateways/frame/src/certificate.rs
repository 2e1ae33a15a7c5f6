//! Client certificates at gateways. TLS proves that the client has the key; the chain is then relayed to an edge, which
//! finds the account in it, and ends the connection when the certificate expires or is revoked. Where a listener needs a
//! certificate, the gateway watches it too, because no edge sees that of a client that logs in with a password.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustls::pki_types::CertificateDer;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;

use crate::{Credentials, Gateway, Lapse, RelayedLogin, credentials::Form};

const PURPOSE: &str = "client certificate";

/// Waits until a process that may have missed a revocation has read the revoked certificates again. Cancel safe.
pub type Doubt = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// Returns a [`Doubt`] while the process may have missed a revocation.
pub type DoubtSource = Arc<dyn Fn() -> Option<Doubt> + Send + Sync>;

/// A stream that fails once its client's certificate has lapsed, and passes no byte during a [`Doubt`].
pub struct Watched<S> {
    stream: S,
    /// `None` at a listener that needs no certificate.
    lapse: Option<Lapse>,
    has_lapsed: bool,
    doubts: Option<DoubtSource>,
    /// The doubts for which a reader and a writer wait. They may be different tasks.
    waits: [Option<Doubt>; 2],
}

/// An index of [`Watched::waits`].
#[derive(Clone, Copy)]
enum Half {
    Reading,
    Writing,
}

/// Reads the secret of a relayed login by certificate: the client's chain, its own certificate first.
pub fn relayed_chain(secret: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let certificates = secret.split(|byte| *byte == b',');
    certificates
        .map(|text| Some(STANDARD.decode(text).ok()?.into()))
        .collect()
}

impl Gateway {
    /// The certificate that a client has shown, if that is a login at its listener.
    pub fn certificate(&self, stream: &TlsStream<TcpStream>) -> Option<Credentials> {
        let (socket, connection) = stream.get_ref();
        let (chain, local) = (connection.peer_certificates()?, socket.local_addr().ok()?);
        let listener = self.0.config.tls.as_ref()?(Some(local));
        let chain: Vec<_> = chain.iter().map(|der| STANDARD.encode(der)).collect();
        // Sealed, because it passes as a header, which a client could write too.
        let sealed = self
            .secret()
            .seal(PURPOSE, format!("{local} {}", chain.join(",")).into_bytes());
        listener
            .certificates_log_in
            .then_some(Credentials(Form::Certificate(sealed)))
    }

    /// The stream of a handshake. If its listener needs a certificate, it fails when that expires or is revoked.
    pub fn watched(&self, stream: TlsStream<TcpStream>) -> impl AsyncRead + AsyncWrite + Unpin + Send + Sync + use<> {
        let (socket, connection) = stream.get_ref();
        let shown = self.0.config.lapses.as_ref().zip(connection.peer_certificates());
        let lapse = shown.and_then(|(lapses, chain)| lapses(socket.local_addr().ok(), chain));
        Watched::new(stream, lapse, self.0.doubts.get().cloned())
    }

    /// Has the [watched](Self::watched) streams wait during these doubts. Only the first call counts.
    pub fn wait_during(&self, doubts: DoubtSource) {
        self.0.doubts.get_or_init(|| doubts);
    }

    /// The login to relay for [`Form::Certificate`]; `None` if no gateway has sealed it.
    pub(crate) fn certificate_login(&self, protocol: crate::Protocol, sealed: &str) -> Option<RelayedLogin> {
        let text = String::from_utf8(self.secret().unseal(PURPOSE, sealed)?).ok()?;
        let (listener, chain) = text.split_once(' ')?;
        Some(RelayedLogin::of_certificate(protocol, listener, chain))
    }
}

impl<S: Unpin> Watched<S> {
    /// Without a `lapse`, the stream neither fails nor waits.
    pub fn new(stream: S, lapse: Option<Lapse>, doubts: Option<DoubtSource>) -> Self {
        Self {
            stream,
            doubts: doubts.filter(|_| lapse.is_some()),
            lapse,
            has_lapsed: false,
            waits: [None, None],
        }
    }

    /// Ends the watching.
    pub fn into_inner(self) -> S {
        self.stream
    }

    /// The stream, while the certificate holds. The task is woken when it lapses.
    fn checked(&mut self, half: Half, context: &mut Context<'_>) -> Poll<io::Result<Pin<&mut S>>> {
        let wait = &mut self.waits[half as usize];
        while let Some(doubt) = wait.take().or_else(|| self.doubts.as_ref()?()) {
            ready!(wait.insert(doubt).as_mut().poll(context));
            *wait = None;
        }
        let is_over = |lapse: &mut Lapse| lapse.as_mut().poll(context).is_ready();
        self.has_lapsed = self.has_lapsed || self.lapse.as_mut().is_some_and(is_over);
        if self.has_lapsed {
            let sentence = "the client's certificate has expired or is revoked";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::PermissionDenied, sentence)));
        }
        Poll::Ready(Ok(Pin::new(&mut self.stream)))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.checked(Half::Reading, context))?.poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.checked(Half::Writing, context))?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.checked(Half::Writing, context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
