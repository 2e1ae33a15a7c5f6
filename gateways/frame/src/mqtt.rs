//! An MQTT connection in the name of a session's account ([`heronry_mqtt::gateway`]).

use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use heronry_client::connection::{OpenSession, Transport};
use heronry_mqtt::{ConnAck, Connect, Framer, Outcome, Packet, Property, Reason, Version, gateway::RESOURCE};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::{Instant, timeout_at},
};

use crate::{Error, ErrorKind, Session, pool::Proof};

/// The silence after which the edge is sent a ping. After as much again the connection counts as lost.
const PING_AFTER: Duration = Duration::from_secs(30);

const READ_BYTES: usize = 4 << 10;

/// A connection that is read and written only while its owner waits for a packet. So what a slow client cannot take
/// stays in the broker, within the broker's limits.
pub(crate) struct Connection {
    transport: Transport,
    framer: Framer,
    /// One read at most.
    input: BytesMut,
    /// A request, or acknowledgements of one window.
    output: Vec<u8>,
    silent_at: Instant,
    has_pinged: bool,
}

impl Connection {
    /// Logs in as the session has, and connects a client whose MQTT session outlives the connection by `lifetime`.
    pub(crate) async fn open(
        session: &Session,
        client_id: &str,
        clean_start: bool,
        lifetime: Duration,
    ) -> Result<(Self, ConnAck), Error> {
        let (gateway, account, address) = (&session.gateway, session.account(), session.link.address);
        let options = match &*session.proof {
            Proof::Relayed(login) => gateway.relay_options(login, account.clone(), address).await?,
            keys @ Proof::Keys(_) => gateway.scram_options(account, address, None, Some(keys))?,
        };
        let options = options.resource(RESOURCE);
        let opened = Box::pin(OpenSession::open(&options)).await;
        let mut connection = Self {
            transport: opened.map_err(|error| gateway.login_error(&error))?.transport,
            framer: Framer::default(),
            input: BytesMut::new(),
            output: Vec::new(),
            silent_at: Instant::now() + PING_AFTER,
            has_pinged: false,
        };
        let expiry = Property::SessionExpiry(lifetime.as_secs().try_into().unwrap_or(u32::MAX));
        connection.send(&Packet::Connect(Box::new(Connect {
            client_id: client_id.into(),
            clean_start,
            properties: [expiry].into_iter().collect(),
            ..Connect::default()
        })));
        match connection.next().await? {
            Packet::ConnAck(ack) if !ack.reason.is_error() => Ok((connection, ack)),
            Packet::ConnAck(ack) => Err(refusal(ack.reason, "a session for wildcards")),
            _ => Err(Error::disconnected()),
        }
    }

    /// Queues a packet, which [`next`](Self::next) writes before it reads.
    pub(crate) fn send(&mut self, packet: &Packet) {
        packet.encode(Version::V5, &mut self.output);
    }

    /// The next packet. Cancel safe.
    ///
    /// # Errors
    /// `Unavailable` when the connection has ended.
    pub(crate) async fn next(&mut self) -> Result<Packet, Error> {
        loop {
            let mut rest = &self.input[..];
            // The edge has proven itself, and bounds what it sends.
            let frame = self.framer.next(&mut rest, usize::MAX);
            let taken = self.input.len() - rest.len();
            self.input.advance(taken);
            if let Some(frame) = frame.map_err(|_| Error::disconnected())? {
                return match Packet::decode(frame, Version::V5) {
                    Ok(Packet::Disconnect(_)) | Err(_) => Err(Error::disconnected()),
                    Ok(packet) => Ok(packet),
                };
            }
            self.flush().await.map_err(|_| Error::disconnected())?;
            self.input.reserve(READ_BYTES);
            match timeout_at(self.silent_at, self.transport.read_buf(&mut self.input)).await {
                Ok(Ok(1..)) => self.has_pinged = false,
                Err(_) if !self.has_pinged => {
                    self.has_pinged = true;
                    self.send(&Packet::PingReq);
                }
                _ => return Err(Error::disconnected()),
            }
            self.silent_at = Instant::now() + PING_AFTER;
        }
    }

    /// Ends the connection, and waits until the edge has taken that.
    pub(crate) async fn close(mut self) {
        self.send(&Packet::Disconnect(Outcome::default()));
        while self.next().await.is_ok() {}
    }

    /// Cancel safe.
    async fn flush(&mut self) -> std::io::Result<()> {
        while !self.output.is_empty() {
            match self.transport.write(&self.output).await? {
                0 => return Err(std::io::ErrorKind::WriteZero.into()),
                written => drop(self.output.drain(..written)),
            }
        }
        self.transport.flush().await
    }
}

/// The error for a reason code with which the broker has refused `what`.
pub(crate) fn refusal(reason: Reason, what: &str) -> Error {
    let (kind, why) = match reason {
        Reason::NOT_AUTHORIZED | Reason::BANNED => (ErrorKind::Forbidden, "the account may not `subscribe` there"),
        Reason::QUOTA_EXCEEDED => (ErrorKind::Busy, "a limit of `limits.mqtt` or a quota is reached"),
        Reason::TOPIC_FILTER_INVALID => (ErrorKind::BadRequest, "it is not a valid filter"),
        _ => (ErrorKind::Unavailable, "the cluster does not answer now"),
    };
    Error::new(kind, format!("{what} is refused: {why}"))
}
