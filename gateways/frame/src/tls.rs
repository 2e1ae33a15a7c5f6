//! TLS settings that depend on the `ClientHello`: the size of records, and what a client without the extended master
//! secret may do. rustls shows neither extension, so the message is read here too. All listeners use this.

use std::{io, sync::Arc};

use rustls::{
    ServerConfig,
    server::{Acceptor, ClientHello, NoServerSessionStorage},
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::server::{StartHandshake, TlsStream};

/// Content type, version and length of a record.
pub const HEADER_BYTES: usize = 5;

/// The most plaintext in one record (RFC 8446 §5.1).
pub const PLAINTEXT_BYTES_MAX: usize = 1 << 14;

/// The content type of handshake records.
const HANDSHAKE: u8 = 22;

/// Records and bytes in which a `ClientHello` is looked for. A longer one is left to rustls, as if it asked for
/// nothing.
const HELLO_RECORDS_MAX: usize = 128;
const HELLO_BYTES_MAX: usize = 16 << 10;

const MAX_FRAGMENT_LENGTH: usize = 1;
const EXTENDED_MASTER_SECRET: usize = 23;
const RECORD_SIZE_LIMIT: usize = 28;
const SUPPORTED_VERSIONS: usize = 43;

/// What a `ClientHello` asks for. The default is a client that asks for nothing and gets no exception.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// Bytes of plaintext in a record: the lower of RFC 6066 §4 and RFC 8449 §4.
    record_bytes_max: Option<usize>,
    /// The client has neither TLS 1.3 nor the extended master secret (RFC 7627).
    pub lacks_extended_master_secret: bool,
}

impl Hello {
    /// Reads the first bytes of a connection; `None` while more are needed. What is malformed is left to rustls.
    pub fn read(mut received: &[u8]) -> Option<Self> {
        let mut message = Vec::new();
        for _ in 0..HELLO_RECORDS_MAX {
            let [kind, major, ..] = *received.first_chunk::<HEADER_BYTES>()?;
            received = &received[3..];
            if kind != HANDSHAKE || major != 3 || number(&mut &*received, 2)? > PLAINTEXT_BYTES_MAX {
                break;
            }
            message.extend_from_slice(vector(&mut received, 2)?);
            let Some(rest) = message.get(1..) else { break };
            if let Some(body) = vector(&mut &*rest, 3) {
                return Some(Self::parse(body).unwrap_or_default());
            }
            if message.len() > HELLO_BYTES_MAX {
                break;
            }
        }
        Some(Self::default())
    }

    /// RFC 8446 §4.1.2.
    fn parse(body: &[u8]) -> Option<Self> {
        // Version and random; then session id, cipher suites and compression methods.
        let mut rest = body.get(34..)?;
        for length_bytes in [1, 2, 1] {
            vector(&mut rest, length_bytes)?;
        }
        let mut extensions = vector(&mut rest, 2)?;
        let (mut fragment, mut limit, mut has_secret, mut has_tls13) = (None, None, false, false);
        while !extensions.is_empty() {
            match (number(&mut extensions, 2)?, vector(&mut extensions, 2)?) {
                (MAX_FRAGMENT_LENGTH, &[code @ 1..=4]) => fragment = Some(256_usize << code),
                (RECORD_SIZE_LIMIT, mut data) => limit = number(&mut data, 2).filter(|limit| *limit >= 64),
                (EXTENDED_MASTER_SECRET, _) => has_secret = true,
                (SUPPORTED_VERSIONS, mut data) => has_tls13 = vector(&mut data, 1)?.chunks(2).any(|one| one == [3, 4]),
                _ => {}
            }
        }
        // In TLS 1.3 the limit counts the byte of the content type.
        let limit = limit.map(|limit| limit - usize::from(has_tls13));
        Some(Self {
            record_bytes_max: fragment.into_iter().chain(limit).min(),
            lacks_extended_master_secret: !has_secret && !has_tls13,
        })
    }

    /// Makes a listener's settings those of this client. Returns the bytes of plaintext that a record to it may have.
    ///
    /// Where the listener admits a client without the extended master secret, that client resumes no session and leaves
    /// none behind (RFC 7627 §5.3, §5.4).
    pub fn adapt(self, config: &mut ServerConfig) -> usize {
        if self.lacks_extended_master_secret {
            config.session_storage = Arc::new(NoServerSessionStorage {});
        } else {
            config.require_ems = true;
        }
        let configured = config.max_fragment_size.map(|size| size.saturating_sub(HEADER_BYTES));
        let asked = [configured, self.record_bytes_max].into_iter().flatten();
        let bytes = asked.fold(PLAINTEXT_BYTES_MAX, usize::min);
        config.max_fragment_size = Some(bytes + HEADER_BYTES);
        bytes
    }
}

/// Cuts the server's first flight anew, so that a handshake message in the clear spans records only if it is longer
/// than `bytes_max`. rustls cuts anywhere, and mbedTLS before 3.6.3 cannot put a message together.
pub fn align_records(flight: &mut Vec<u8>, bytes_max: usize) {
    if flight.len() <= bytes_max {
        return;
    }
    let (mut rest, mut messages) = (&flight[..], Vec::new());
    while let [HANDSHAKE, _, _, record @ ..] = rest {
        let mut record = record;
        let Some(content) = vector(&mut record, 2) else { return };
        messages.extend_from_slice(content);
        rest = record;
    }
    let (mut aligned, mut messages) = (Vec::new(), &messages[..]);
    while let [_, after_type @ ..] = messages {
        let Some(body) = vector(&mut &*after_type, 3) else {
            return;
        };
        let (message, others) = messages.split_at(4 + body.len());
        for part in message.chunks(bytes_max) {
            let [.., high, low] = part.len().to_be_bytes();
            aligned.extend([HANDSHAKE, 3, 3, high, low]);
            aligned.extend_from_slice(part);
        }
        messages = others;
    }
    aligned.extend_from_slice(rest);
    *flight = aligned;
}

/// The server's handshake with the settings that `config` chooses, adapted to the client. The caller bounds its time.
///
/// # Errors
/// The socket, `config` or the handshake has failed.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    mut socket: S,
    config: impl FnOnce(ClientHello<'_>) -> io::Result<ServerConfig>,
) -> io::Result<TlsStream<S>> {
    let (mut acceptor, mut received, mut hello) = (Acceptor::default(), Vec::new(), None);
    let accepted = loop {
        if socket.read_buf(&mut received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        hello = hello.or_else(|| Hello::read(&received));
        if hello.is_none() {
            continue;
        }
        let mut unread = &std::mem::take(&mut received)[..];
        while !unread.is_empty() && acceptor.read_tls(&mut unread)? > 0 {}
        let mut alert = Vec::new();
        let error = match acceptor.accept() {
            Ok(Some(accepted)) => break accepted,
            Ok(None) => continue,
            Err((error, mut answer)) => answer.write_all(&mut alert).map(|()| error)?,
        };
        socket.write_all(&alert).await?;
        return Err(io::Error::new(io::ErrorKind::InvalidData, error));
    };
    let mut config = config(accepted.client_hello())?;
    let bytes_max = hello.unwrap_or_default().adapt(&mut config);
    let mut flight = Vec::new();
    let mut handshake = StartHandshake::from_parts(accepted, socket).into_stream_with(config.into(), |connection| {
        while connection.wants_write() && connection.write_tls(&mut flight).is_ok() {}
    });
    align_records(&mut flight, bytes_max);
    if let Some(socket) = handshake.get_mut() {
        socket.write_all(&flight).await?;
    }
    drop(flight);
    handshake.await
}

/// Takes a big-endian number of `length` bytes.
fn number(bytes: &mut &[u8], length: usize) -> Option<usize> {
    let digits = bytes.split_off(..length)?;
    Some(digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)))
}

/// Takes a vector whose length has `length_bytes` (RFC 8446 §3.4).
fn vector<'b>(bytes: &mut &'b [u8], length_bytes: usize) -> Option<&'b [u8]> {
    let length = number(bytes, length_bytes)?;
    bytes.split_off(..length)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A `ClientHello` with these extensions, in records of `cut` bytes.
    fn hello(extensions: &[(u8, &[u8])], cut: usize) -> Vec<u8> {
        let extension = |(kind, data): &(u8, &[u8])| [&[0, *kind, 0, data.len() as u8], *data].concat();
        let extensions: Vec<u8> = extensions.iter().flat_map(extension).collect();
        let lists = [0, 0, 2, 0xc0, 0x2b, 1, 0, 0, extensions.len() as u8];
        let body = [&[3; 34][..], &lists, &extensions].concat();
        records(&[&[1, 0, 0, body.len() as u8], &body[..]].concat(), cut)
    }

    fn records(content: &[u8], cut: usize) -> Vec<u8> {
        let record = |part: &[u8]| [&[HANDSHAKE, 3, 3, 0, part.len() as u8], part].concat();
        content.chunks(cut).flat_map(record).collect()
    }

    #[test]
    fn a_hello_is_read_when_it_is_complete_however_it_is_cut() {
        let tls13 = (43, &[4, 3, 4, 3, 3][..]);
        for (extensions, record_bytes_max, lacks_extended_master_secret) in [
            (&[][..], None, true),
            (&[(23, &[][..])], None, false),
            (&[tls13], None, false),
            (&[(43, &[2, 3, 3])], None, true),
            (&[(1, &[1])], Some(512), true),
            (&[(1, &[4])], Some(4096), true),
            (&[(1, &[5])], None, true),
            (&[(28, &[0, 63])], None, true),
            (&[(28, &[4, 0]), (1, &[4])], Some(1024), true),
            (&[(28, &[4, 0]), tls13], Some(1023), false),
        ] {
            for cut in [1, 7, 255] {
                let bytes = hello(extensions, cut);
                assert!((0..bytes.len()).all(|length| Hello::read(&bytes[..length]).is_none()));
                let expected = Hello {
                    record_bytes_max,
                    lacks_extended_master_secret,
                };
                assert_eq!(Hello::read(&bytes), Some(expected), "{extensions:?}");
            }
        }
        assert_eq!(Hello::read(b"GET / HTTP/1.1"), Some(Hello::default()));
    }

    #[test]
    fn only_a_message_that_is_too_long_spans_records() {
        let message = |length: u8| [&[11, 0, 0, length][..], &vec![7; length.into()]].concat();
        let (messages, encrypted) = ([message(40), message(50), message(100)], [20, 3, 3, 0, 1, 1]);
        let mut flight = [&records(&messages.concat(), 64)[..], &encrypted].concat();
        align_records(&mut flight, 64);
        let expected = messages.map(|message| records(&message, 64)).concat();
        assert_eq!(flight, [&expected[..], &encrypted].concat());
    }
}
