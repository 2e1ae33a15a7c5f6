//! Socket of a server-to-server stream, with its buffers. It reads while it writes: two servers that both send must not
//! wait for each other.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use heronry_xmpp::xml::{Frame, Framer, Limits, XmlError};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead as _, AsyncWrite as _, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_util::either::Either;

/// Bytes read at once.
const READ_BYTES: usize = 8 << 10;

/// A connection to another server.
pub(super) struct Socket {
    /// `None` when it is closed, and during the handshake.
    transport: Option<Either<TcpStream, Box<TlsStream<TcpStream>>>>,
    pub(super) framer: Framer,
    input: Box<[u8]>,
    unread: Range<usize>,
    /// What the transport has not taken.
    pub(super) output: Vec<u8>,
    /// Bytes that it has taken, and those of them that the operating system has.
    pub(super) taken: u64,
    flushed: u64,
}

/// What a socket has done.
pub(super) enum Progress {
    Read,
    Flushed,
}

impl Socket {
    pub(super) fn new(tcp: TcpStream) -> Self {
        Self {
            transport: Some(Either::Left(tcp)),
            framer: Framer::new(),
            input: vec![0; READ_BYTES].into(),
            unread: 0..0,
            output: Vec::new(),
            taken: 0,
            flushed: 0,
        }
    }

    /// The next complete frame of what was read.
    pub(super) fn frame(&mut self, limits: &Limits) -> Result<Option<Frame>, XmlError> {
        let mut input = &self.input[self.unread.clone()];
        let mut frame = None;
        while frame.is_none() && !input.is_empty() {
            frame = self.framer.next(&mut input, limits)?;
        }
        self.unread.start = self.unread.end - input.len();
        Ok(frame)
    }

    /// Writes the output and, if `reads` and all input is framed, reads.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, reads: bool) -> Poll<io::Result<Progress>> {
        let Some(transport) = &mut self.transport else {
            return Poll::Pending;
        };
        let mut transport = Pin::new(transport);
        while !self.output.is_empty()
            && let Poll::Ready(written) = transport.as_mut().poll_write(context, &self.output)?
        {
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.output.drain(..written);
            self.taken += written as u64;
        }
        if self.flushed < self.taken && transport.as_mut().poll_flush(context)?.is_ready() {
            self.flushed = self.taken;
            return Poll::Ready(Ok(Progress::Flushed));
        }
        if !reads || !self.unread.is_empty() {
            return Poll::Pending;
        }
        let mut buffer = ReadBuf::new(&mut self.input);
        let read = ready!(transport.poll_read(context, &mut buffer));
        self.unread = 0..buffer.filled().len();
        Poll::Ready(match read {
            Ok(()) if !self.unread.is_empty() => Ok(Progress::Read),
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            _ => Err(io::Error::other("the server has closed the connection")),
        })
    }

    /// Gives the connection up for a handshake. Input that came in the clear is discarded (RFC 6120 §5.4.3.3).
    pub(super) async fn take_for_tls(&mut self) -> io::Result<TcpStream> {
        let Some(Either::Left(mut tcp)) = self.transport.take() else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        self.unread = 0..0;
        tcp.write_all(&std::mem::take(&mut self.output)).await?;
        Ok(tcp)
    }

    pub(super) fn continue_with(&mut self, tls: TlsStream<TcpStream>) {
        self.transport = Some(Either::Right(Box::new(tls)));
    }

    pub(super) const fn is_tls(&self) -> bool {
        matches!(self.transport, Some(Either::Right(_)))
    }

    /// The peer's chain; empty without TLS.
    pub(super) fn certificates(&self) -> Vec<CertificateDer<'static>> {
        match &self.transport {
            Some(Either::Right(tls)) => tls.get_ref().1.peer_certificates().unwrap_or_default().to_vec(),
            _ => Vec::new(),
        }
    }

    /// Writes the rest and closes. Cancelled, it closes at once.
    pub(super) async fn close(&mut self) -> io::Result<()> {
        let Some(mut transport) = self.transport.take() else {
            return Ok(());
        };
        transport.write_all(&self.output).await?;
        transport.shutdown().await
    }
}
