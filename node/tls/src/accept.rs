//! The server's TLS handshake. rustls does it, and then hands its keys to a [`Stream`].

use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use heronry_gateway::tls::{Hello, align_records};
use heronry_xmpp::sasl::ChannelBindings;
use rustls::{
    ContentType, HandshakeKind, KeyLog, NamedGroup, ProtocolVersion, ServerConfig, ServerConnection,
    crypto::tls13::OkmBlock,
    server::{Acceptor, danger::ClientCertVerifier},
};
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    TlsMaterial, key_exchange,
    record::{self, Keys},
    stream::{FATAL, Stream, Wire, alert_error, consume},
    unique::{self, Finished},
};

/// Bytes read at once; most flights of a client are shorter.
const READ_BYTES: usize = 4096;

/// A handshake over `S`. The caller bounds its time; rustls bounds its messages.
pub struct Accept<S>(Option<(Wire<S>, Handshake)>);

/// The result of a handshake.
pub struct Accepted<S> {
    /// The encrypted stream.
    pub stream: Box<Stream<S>>,
    /// All but `tls-server-end-point`, which is the certificate's, and the client's names.
    pub bindings: ChannelBindings,
    /// The name that the client has asked for (RFC 6066 §3).
    pub server_name: Option<String>,
}

struct Handshake {
    config: Arc<ServerConfig>,
    /// Reads the `ClientHello`.
    acceptor: Acceptor,
    /// What that asks for. rustls gets no byte before this is known.
    hello: Option<Hello>,
    /// Bytes of plaintext in a record to the client.
    record_bytes_max: usize,
    /// Does the rest.
    connection: Option<ServerConnection>,
    /// The groups that the `ClientHello` lists.
    groups: Vec<NamedGroup>,
    secrets: Arc<TrafficSecrets>,
    unique: Option<Finished>,
    /// Verifies the chain of a session that is resumed.
    clients: Option<Arc<dyn ClientCertVerifier>>,
}

impl<S> Accept<S> {
    /// Begins the server's side of a handshake.
    pub fn new(config: Arc<ServerConfig>, transport: S) -> Self {
        let wire = Wire {
            transport,
            received: Vec::new(),
            unsent: Vec::new(),
        };
        let handshake = Handshake {
            config,
            acceptor: Acceptor::default(),
            hello: None,
            record_bytes_max: record::PLAINTEXT_BYTES_MAX,
            connection: None,
            groups: Vec::new(),
            secrets: Arc::default(),
            unique: None,
            clients: None,
        };
        Self(Some((wire, handshake)))
    }

    /// Has a resumed session's certificates verified by `tls`. Without this, a session that has any is not resumed.
    #[must_use]
    pub fn resuming_by(mut self, tls: &TlsMaterial) -> Self {
        if let Some((_, handshake)) = &mut self.0 {
            handshake.clients = Some(Arc::clone(&tls.clients));
        }
        self
    }

    /// `None` once the handshake is done.
    pub fn transport(&self) -> Option<&S> {
        self.0.as_ref().map(|(wire, _)| &wire.transport)
    }

    /// `None` once the handshake is done.
    pub fn transport_mut(&mut self) -> Option<&mut S> {
        self.0.as_mut().map(|(wire, _)| &mut wire.transport)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Future for Accept<S> {
    type Output = io::Result<Accepted<S>>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Some((wire, handshake)) = &mut self.0 {
            ready!(handshake.poll(wire, context))?;
            handshake.check_resumed()?;
        }
        let accepted = self.0.take().and_then(|(wire, handshake)| handshake.finish(wire));
        Poll::Ready(accepted.ok_or_else(|| io::Error::other("the TLS handshake has left no keys")))
    }
}

impl Handshake {
    fn poll<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        wire: &mut Wire<S>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let (processed, finished) = unique::noted_during(|| self.process(wire));
            self.unique = self.unique.or(finished);
            if processed.is_ok() && self.established() == Some(ProtocolVersion::TLSv1_3) && !wire.received.is_empty() {
                // The client's first data is here: the session ticket shares a packet with the answer.
                return Poll::Ready(Ok(()));
            }
            let sent = wire.poll_send(context);
            // An alert is not waited for.
            processed?;
            ready!(sent)?;
            if self.established().is_some() {
                return Poll::Ready(Ok(()));
            }
            let mut buffer = [0; READ_BYTES];
            let length = ready!(wire.poll_receive(context, &mut buffer))?;
            wire.received.extend_from_slice(&buffer[..length]);
        }
    }

    /// A client that resumes a session is not asked for its chain again. A certificate of that, or a revocation list, may
    /// have expired since, and each resumption gives a ticket for the next.
    fn check_resumed(&self) -> io::Result<()> {
        let is_resumed = |connection: &&ServerConnection| connection.handshake_kind() == Some(HandshakeKind::Resumed);
        let resumed = self.connection.as_ref().filter(is_resumed);
        let Some((own, others)) = resumed.and_then(|connection| connection.peer_certificates()?.split_first()) else {
            return Ok(());
        };
        let clients = self.clients.as_ref().ok_or(io::ErrorKind::PermissionDenied)?;
        let verdict = clients.verify_client_cert(own, others, super::now());
        verdict.map(drop).map_err(io::Error::other)
    }

    /// The version, once the handshake is complete.
    fn established(&self) -> Option<ProtocolVersion> {
        let connection = self
            .connection
            .as_ref()
            .filter(|connection| !connection.is_handshaking());
        connection?.protocol_version()
    }

    /// Gives rustls one record at a time, so that it never holds bytes that follow the handshake.
    fn process<S>(&mut self, wire: &mut Wire<S>) -> io::Result<()> {
        while self.established().is_none() {
            let length = record::length(&wire.received).map_err(|alert| {
                // Later an alert would have to be encrypted.
                if self.connection.is_none() {
                    wire.unsent.extend(record::header(ContentType::Alert, 2));
                    wire.unsent.extend([FATAL, alert.into()]);
                }
                alert_error(alert)
            })?;
            let Some(length) = length else { break };
            self.hello = self.hello.or_else(|| Hello::read(&wire.received));
            if self.hello.is_none() {
                break;
            }
            self.read_record(&wire.received[..length])?;
            consume(&mut wire.received, length);
            self.answer(&mut wire.unsent)?;
        }
        Ok(())
    }

    fn read_record(&mut self, mut record: &[u8]) -> io::Result<()> {
        while !record.is_empty() {
            let taken = match &mut self.connection {
                Some(connection) => connection.read_tls(&mut record)?,
                None => self.acceptor.read_tls(&mut record)?,
            };
            if taken == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    }

    /// Appends to `out` what rustls answers, which is an alert when this fails.
    fn answer(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        let is_first = self.connection.is_none();
        if is_first && let Err((error, mut alert)) = self.accept_hello() {
            alert.write_all(out)?;
            return Err(io::Error::other(error));
        }
        let Some(connection) = &mut self.connection else {
            return Ok(());
        };
        let processed = key_exchange::among(&self.groups, || connection.process_new_packets());
        while connection.wants_write() {
            connection.write_tls(out)?;
        }
        if is_first {
            align_records(out, self.record_bytes_max);
        }
        processed.map(drop).map_err(io::Error::other)
    }

    /// Starts the connection if the `ClientHello` is complete.
    fn accept_hello(&mut self) -> Result<(), (rustls::Error, rustls::server::AcceptedAlert)> {
        let Some(hello) = self.acceptor.accept()? else {
            return Ok(());
        };
        self.groups = hello.client_hello().named_groups().unwrap_or_default().to_vec();
        let mut config = ServerConfig::clone(&self.config);
        self.record_bytes_max = self.hello.unwrap_or_default().adapt(&mut config);
        config.enable_secret_extraction = true;
        config.key_log = self.secrets.clone();
        self.connection = Some(key_exchange::among(&self.groups, || {
            hello.into_connection(Arc::new(config))
        })?);
        Ok(())
    }

    fn finish<S>(self, wire: Wire<S>) -> Option<Accepted<S>> {
        let connection = self.connection?;
        let bindings = bindings(&connection, self.unique, self.hello?)?;
        let record_bytes_max = self.record_bytes_max.try_into().ok()?;
        let server_name = connection.server_name().map(str::to_owned);
        let chain = connection.peer_certificates().unwrap_or_default().into();
        let suite = connection.negotiated_cipher_suite()?;
        let extracted = connection.dangerous_extract_secrets().ok()?;
        let keys = |extracted, secret: &OnceLock<OkmBlock>| match suite.tls13() {
            Some(_) => Keys::new(extracted, Some(secret.get()?.clone())),
            None => Keys::new(extracted, None),
        };
        let read_keys = keys(extracted.rx, &self.secrets.client)?;
        let write_keys = keys(extracted.tx, &self.secrets.server)?;
        Some(Accepted {
            stream: Box::new(Stream::new(wire, suite, read_keys, write_keys, record_bytes_max, chain)),
            bindings,
            server_name,
        })
    }
}

/// `tls-exporter` and `tls-unique` are safe over TLS 1.2 only with the extended master secret and without
/// renegotiation (RFC 9266 §4.2, RFC 7627 §5.4).
fn bindings(connection: &ServerConnection, unique: Option<Finished>, hello: Hello) -> Option<ChannelBindings> {
    let bindings = ChannelBindings::none();
    if hello.lacks_extended_master_secret {
        return Some(bindings);
    }
    // RFC 9266 §2: an empty context.
    let exporter = connection.export_keying_material([0; 32], b"EXPORTER-Channel-Binding", Some(b""));
    Some(bindings.with_unique(unique).with_exporter(exporter.ok()?))
}

/// The first application traffic secrets of one TLS 1.3 connection, from which key updates derive. rustls hands them
/// out through its key log interface; nothing is logged.
#[derive(Default)]
struct TrafficSecrets {
    client: OnceLock<OkmBlock>,
    server: OnceLock<OkmBlock>,
}

impl KeyLog for TrafficSecrets {
    fn log(&self, label: &str, _client_random: &[u8], secret: &[u8]) {
        let side = match label {
            "CLIENT_TRAFFIC_SECRET_0" => &self.client,
            "SERVER_TRAFFIC_SECRET_0" => &self.server,
            _ => return,
        };
        side.get_or_init(|| OkmBlock::new(secret));
    }
}

impl fmt::Debug for TrafficSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TrafficSecrets").finish_non_exhaustive()
    }
}
