//! An established TLS connection. While idle it holds keys and sequence numbers, and no buffer
//! (`docs/decisions/0029-tls.md`).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use rustls::{AlertDescription, ContentType, ProtocolVersion, SupportedCipherSuite};
use rustls_pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::record::{self, Keys, PLAINTEXT_BYTES_MAX};

#[cfg(test)]
pub(super) mod tests;

/// Plaintext that one write takes.
const WRITE_BYTES_MAX: usize = 3 * PLAINTEXT_BYTES_MAX;

/// Records in a row without application data: empty ones, warnings, key updates. One more: `unexpected_message`.
const EMPTY_RECORDS_MAX: u8 = 32;

/// A `KeyUpdate` message that requests none in return (RFC 8446 §4.6.3). The last byte is `request_update`.
const KEY_UPDATE: [u8; 5] = [24, 0, 0, 1, 0];

/// Alert levels (RFC 8446 §6).
const WARNING: u8 = 1;
pub(super) const FATAL: u8 = 2;

/// The server's end of a TLS connection over `S`, after [`Accept`](super::Accept).
pub struct Stream<S> {
    wire: Wire<S>,
    suite: SupportedCipherSuite,
    read_keys: Keys,
    write_keys: Keys,
    /// Records that one key may protect (RFC 8446 §5.5). Then TLS 1.3 updates the key, and TLS 1.2 closes.
    records_max: u64,
    /// Bytes of plaintext in a record to the client.
    record_bytes_max: u16,
    client_chain: Box<[CertificateDer<'static>]>,
    /// Decrypted, and not yet read.
    plaintext: Vec<u8>,
    /// The alert, from either side, after which nothing is read.
    ended_by: Option<AlertDescription>,
    write_closed: bool,
    /// The peer has requested a key update. It precedes our next data, so many requests get one answer.
    owes_key_update: bool,
    /// Bytes received of a `KeyUpdate`, which may span records.
    key_update_bytes: u8,
    empty_records: u8,
}

/// A transport with the records that wait in either direction.
pub(super) struct Wire<S> {
    pub(super) transport: S,
    /// Read and not processed: at most one record and one read.
    pub(super) received: Vec<u8>,
    /// Not taken by the transport yet.
    pub(super) unsent: Vec<u8>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    /// Reads at least one byte. TLS ends with an alert, so the end of the transport is an error (RFC 8446 §6.1).
    pub(super) fn poll_receive(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(&mut self.transport).poll_read(context, &mut buffer))?;
        Poll::Ready(match buffer.filled().len() {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            length => Ok(length),
        })
    }

    /// Writes all that is unsent, and frees its buffer.
    pub(super) fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.transport).poll_write(context, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => consume(&mut self.unsent, written),
            }
        }
        Poll::Ready(Ok(()))
    }
}

/// Removes the first `length` bytes, and frees the buffer when that was all.
pub(super) fn consume(buffer: &mut Vec<u8>, length: usize) {
    if length == buffer.len() {
        *buffer = Vec::new();
    } else {
        buffer.drain(..length);
    }
}

impl<S> Stream<S> {
    pub(super) fn new(
        wire: Wire<S>,
        suite: SupportedCipherSuite,
        read_keys: Keys,
        write_keys: Keys,
        record_bytes_max: u16,
        client_chain: Box<[CertificateDer<'static>]>,
    ) -> Self {
        let common = match suite {
            SupportedCipherSuite::Tls12(suite) => &suite.common,
            SupportedCipherSuite::Tls13(suite) => &suite.common,
        };
        Self {
            wire,
            suite,
            read_keys,
            write_keys,
            // The last record is the key update or the alert.
            records_max: common.confidentiality_limit - 1,
            record_bytes_max,
            client_chain,
            plaintext: Vec::new(),
            ended_by: None,
            write_closed: false,
            owes_key_update: false,
            key_update_bytes: 0,
            empty_records: 0,
        }
    }

    /// The connection below TLS.
    pub fn transport(&self) -> &S {
        &self.wire.transport
    }

    /// As [`Self::transport`]; bytes that are read or written there break the stream.
    pub fn transport_mut(&mut self) -> &mut S {
        &mut self.wire.transport
    }

    /// The negotiated version of TLS.
    pub fn version(&self) -> ProtocolVersion {
        self.suite.version().version
    }

    /// The verified certificates of the client, its own first; empty when it has presented none.
    pub fn client_chain(&self) -> &[CertificateDer<'static>] {
        &self.client_chain
    }

    /// Handles a record without application data.
    fn control(&mut self, kind: ContentType, content: &[u8]) -> Result<(), AlertDescription> {
        self.empty_records += 1;
        if self.empty_records > EMPTY_RECORDS_MAX {
            return Err(AlertDescription::UnexpectedMessage);
        }
        match (kind, content) {
            (ContentType::ApplicationData, _) => {}
            (ContentType::Alert, &[level, description]) => self.alerted(level, description.into()),
            (ContentType::Alert, _) => return Err(AlertDescription::DecodeError),
            (ContentType::Handshake, [_, ..]) => return self.handshake_fragment(content),
            _ => return Err(AlertDescription::UnexpectedMessage),
        }
        Ok(())
    }

    /// RFC 8446 §6: TLS 1.3 has no warnings but `user_canceled`, and `close_notify` ends one direction only.
    fn alerted(&mut self, level: u8, alert: AlertDescription) {
        let is_warning = level == WARNING && (self.suite.tls13().is_none() || alert == AlertDescription::UserCanceled);
        if alert == AlertDescription::CloseNotify {
            self.ended_by = Some(alert);
        } else if !is_warning {
            (self.ended_by, self.write_closed) = (Some(alert), true);
        }
    }

    /// The only handshake message that a client may still send is `KeyUpdate`, which ends with its record (RFC 8446
    /// §5.1).
    fn handshake_fragment(&mut self, fragment: &[u8]) -> Result<(), AlertDescription> {
        let suite = self.suite.tls13().ok_or(AlertDescription::NoRenegotiation)?;
        let expected = &KEY_UPDATE[usize::from(self.key_update_bytes)..KEY_UPDATE.len() - 1];
        if expected.starts_with(fragment) {
            self.key_update_bytes += fragment.len() as u8;
            return Ok(());
        }
        match fragment.strip_prefix(expected) {
            Some([0]) => {}
            Some([1]) => self.owes_key_update = true,
            Some([_]) => return Err(AlertDescription::IllegalParameter),
            // It is a `KeyUpdate`, of another length (RFC 8446 §6.2).
            None if self.key_update_bytes > 0 || fragment.first() == KEY_UPDATE.first() => {
                return Err(AlertDescription::DecodeError);
            }
            _ => return Err(AlertDescription::UnexpectedMessage),
        }
        self.key_update_bytes = 0;
        self.read_keys.update(suite.hkdf_provider);
        Ok(())
    }

    /// Queues the last record.
    fn close(&mut self, level: u8, alert: AlertDescription) {
        if !std::mem::replace(&mut self.write_closed, true) {
            self.write_keys
                .seal(ContentType::Alert, &[level, alert.into()], &mut self.wire.unsent);
        }
    }

    /// Queues one record of application data, after a key update if one is due.
    fn encrypt(&mut self, plaintext: &[u8]) -> io::Result<()> {
        if std::mem::take(&mut self.owes_key_update) || self.write_keys.records() >= self.records_max {
            let Some(suite) = self.suite.tls13() else {
                self.close(WARNING, AlertDescription::CloseNotify);
                return Err(io::Error::other("the TLS 1.2 key has reached its usage limit"));
            };
            self.write_keys
                .seal(ContentType::Handshake, &KEY_UPDATE, &mut self.wire.unsent);
            self.write_keys.update(suite.hkdf_provider);
        }
        self.write_keys
            .seal(ContentType::ApplicationData, plaintext, &mut self.wire.unsent);
        Ok(())
    }

    /// Decrypts the complete records in `buffer` and keeps the rest. Their application data is `buffer[..*data]`, also
    /// after an error.
    fn open_records(&mut self, buffer: &mut [u8], data: &mut usize) -> Result<(), AlertDescription> {
        let mut start = 0;
        while self.ended_by.is_none() {
            let Some(length) = record::length(&buffer[start..])? else {
                self.wire.received = buffer[start..].to_vec();
                break;
            };
            let (kind, content) = self.read_keys.open(&mut buffer[*data..start + length], start - *data)?;
            start += length;
            if self.key_update_bytes > 0 && kind != ContentType::Handshake {
                return Err(AlertDescription::UnexpectedMessage);
            }
            if kind == ContentType::ApplicationData && !content.is_empty() {
                *data += content.len();
                self.empty_records = 0;
            } else {
                self.control(kind, content)?;
            }
        }
        Ok(())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream<S> {
    /// Decrypts in place and returns the length of the application data. A bad record ends the connection after that
    /// data.
    fn decrypt(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> usize {
        let mut data = 0;
        if let Err(alert) = self.open_records(buffer, &mut data) {
            self.ended_by = Some(alert);
            // RFC 5246 §7.2.2: `no_renegotiation` is always a warning.
            let is_warning = alert == AlertDescription::NoRenegotiation;
            self.close(if is_warning { WARNING } else { FATAL }, alert);
            // The alert is not waited for.
            let _ = self.wire.poll_send(context);
        }
        data
    }

    /// Records that arrive whole are decrypted in the caller's buffer; the others are collected first.
    fn poll_plaintext(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        while self.plaintext.is_empty() && !buffer.is_empty() {
            match self.ended_by {
                None => {}
                Some(AlertDescription::CloseNotify) => break,
                Some(alert) => return Poll::Ready(Err(alert_error(alert))),
            }
            if record::length(&self.wire.received) != Ok(None) {
                let mut records = std::mem::take(&mut self.wire.received);
                let data = self.decrypt(context, &mut records);
                if data > 0 {
                    records.truncate(data);
                    self.plaintext = records;
                }
                continue;
            }
            let length = ready!(self.wire.poll_receive(context, buffer))?;
            if !self.wire.received.is_empty() {
                self.wire.received.extend_from_slice(&buffer[..length]);
            } else if let data @ 1.. = self.decrypt(context, &mut buffer[..length]) {
                return Poll::Ready(Ok(data));
            }
        }
        let length = self.plaintext.len().min(buffer.len());
        buffer[..length].copy_from_slice(&self.plaintext[..length]);
        consume(&mut self.plaintext, length);
        Poll::Ready(Ok(length))
    }
}

/// The error of a connection that ends with this alert.
pub(super) fn alert_error(alert: AlertDescription) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("TLS alert {alert:?}"))
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.poll_plaintext(context, buffer.initialize_unfilled());
        read.map_ok(|length| buffer.advance(length))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.write_closed {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if self.wire.unsent.len() >= PLAINTEXT_BYTES_MAX {
            ready!(self.wire.poll_send(context))?;
        }
        let bytes = &bytes[..bytes.len().min(WRITE_BYTES_MAX)];
        let encrypted = bytes
            .chunks(self.record_bytes_max.into())
            .try_for_each(|chunk| self.encrypt(chunk));
        let _ = self.wire.poll_send(context)?;
        Poll::Ready(encrypted.map(|()| bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.wire.poll_send(context))?;
        Pin::new(&mut self.wire.transport).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close(WARNING, AlertDescription::CloseNotify);
        ready!(self.wire.poll_send(context))?;
        Poll::Ready(
            match ready!(Pin::new(&mut self.wire.transport).poll_shutdown(context)) {
                // The peer was faster.
                Err(error) if error.kind() == io::ErrorKind::NotConnected => Ok(()),
                result => result,
            },
        )
    }
}
