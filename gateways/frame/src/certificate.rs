//! Client certificates at gateways. TLS proves that the client has the key; the chain is then relayed to an edge, which
//! finds the account in it, and ends the connection when the certificate expires or is revoked. Where a listener needs a
//! certificate, the gateway watches it too, because no edge sees that of a client that logs in with a password.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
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

/// A stream that fails once its client's certificate has lapsed.
struct Watched {
    stream: TlsStream<TcpStream>,
    /// `None` at a listener that needs no certificate.
    lapse: Option<Lapse>,
    has_lapsed: bool,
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
        Watched {
            lapse: shown.and_then(|(lapses, chain)| lapses(socket.local_addr().ok(), chain)),
            has_lapsed: false,
            stream,
        }
    }

    /// The login to relay for [`Form::Certificate`]; `None` if no gateway has sealed it.
    pub(crate) fn certificate_login(&self, protocol: crate::Protocol, sealed: &str) -> Option<RelayedLogin> {
        let text = String::from_utf8(self.secret().unseal(PURPOSE, sealed)?).ok()?;
        let (listener, chain) = text.split_once(' ')?;
        Some(RelayedLogin::of_certificate(protocol, listener, chain))
    }
}

impl Watched {
    /// The stream, while the certificate holds. The task is woken when it lapses.
    fn checked(&mut self, context: &mut Context<'_>) -> io::Result<Pin<&mut TlsStream<TcpStream>>> {
        let is_over = |lapse: &mut Lapse| lapse.as_mut().poll(context).is_ready();
        self.has_lapsed = self.has_lapsed || self.lapse.as_mut().is_some_and(is_over);
        if self.has_lapsed {
            let sentence = "the client's certificate has expired or is revoked";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, sentence));
        }
        Ok(Pin::new(&mut self.stream))
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.checked(context)?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.checked(context)?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.checked(context)?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
