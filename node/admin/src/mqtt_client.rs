//! A blocking MQTT 5 client, for the self-test and for reading the retained values of a mosquitto.

use std::{
    collections::VecDeque,
    io::{self, Read, Write},
    net::{TcpStream, ToSocketAddrs as _},
    sync::Arc,
    time::{Duration, Instant},
};

use heronry_mqtt::{
    Ack, Connect, Framer, Outcome, Packet, Properties, Property, Publish, QoS, Reason, Subscribe, SubscriptionOptions,
    Text, Unsubscribe, Version,
};
use rustls::{ClientConfig, ClientConnection, StreamOwned, pki_types::ServerName};

/// How long the broker may be silent while it owes an answer.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long one read waits.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

const READ_BYTES: usize = 256 << 10;

/// The largest packet of MQTT (§2.1.4).
const PACKET_BYTES_MAX: usize = (256 << 20) + 4;

trait Socket: Read + Write {}

impl<S: Read + Write> Socket for S {}

/// A connection that has logged in.
pub struct Connection {
    socket: Box<dyn Socket>,
    framer: Framer,
    buffer: Vec<u8>,
    received: VecDeque<Packet>,
    unsent: Vec<u8>,
    heard: Instant,
    last_id: u16,
    /// The largest packet that the broker takes, in bytes.
    pub packet_bytes_max: usize,
}

impl Connection {
    /// Connects to `HOST:PORT`, and logs in.
    ///
    /// # Errors
    /// [`io::ErrorKind::PermissionDenied`] if the login is refused.
    pub fn open(address: &str, tls: Option<ClientConfig>, connect: Connect) -> io::Result<Self> {
        let mut tcp = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in address.to_socket_addrs()? {
            tcp = tcp.or_else(|_| TcpStream::connect_timeout(&address, PATIENCE));
        }
        let tcp = tcp?;
        tcp.set_nodelay(true)?;
        tcp.set_write_timeout(Some(PATIENCE))?;
        tcp.set_read_timeout(Some(PATIENCE))?;
        let timer = tcp.try_clone()?;
        let socket: Box<dyn Socket> = match tls {
            Some(config) => {
                let host = address
                    .rsplit_once(':')
                    .map_or(address, |(host, _)| host.trim_matches(['[', ']']));
                let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                Box::new(StreamOwned::new(
                    ClientConnection::new(Arc::new(config), name).map_err(io::Error::other)?,
                    tcp,
                ))
            }
            None => Box::new(tcp),
        };
        let mut connection = Self {
            socket,
            framer: Framer::default(),
            buffer: vec![0; READ_BYTES],
            received: VecDeque::new(),
            unsent: Vec::new(),
            heard: Instant::now(),
            last_id: 0,
            packet_bytes_max: PACKET_BYTES_MAX,
        };
        connection.log_in(connect)?;
        timer.set_read_timeout(Some(READ_TIMEOUT))?;
        Ok(connection)
    }

    /// The retained values that mosquitto sends for one SUBSCRIBE. It handles a client's packets in order, so they are
    /// followed by its answer to an UNSUBSCRIBE.
    pub fn query(&mut self, filters: &[Text], qos: QoS, mut take: impl FnMut(Publish)) -> io::Result<()> {
        let options = SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        };
        let subscribe = Subscribe {
            id: self.next_id(),
            filters: filters.iter().map(|filter| (filter.clone(), options)).collect(),
            ..Subscribe::default()
        };
        self.send(&Packet::Subscribe(subscribe));
        let mut fences = vec![self.unsubscribe(filters)];
        loop {
            match self.receive()? {
                Some(Packet::Publish(publish)) => {
                    match publish.qos {
                        QoS::AtMostOnce => {}
                        QoS::AtLeastOnce => self.send(&Packet::PubAck(Ack::new(publish.id))),
                        QoS::ExactlyOnce => self.send(&Packet::PubRec(Ack::new(publish.id))),
                    }
                    // What is published meanwhile comes without the flag (§3.3.1.3).
                    if publish.retain {
                        take(publish);
                    }
                }
                Some(Packet::PubRel(ack)) => self.send(&Packet::PubComp(Ack::new(ack.id))),
                Some(Packet::SubAck(ack)) if ack.reasons.iter().any(|reason| reason.is_error()) => {
                    return Err(io::Error::other("it refuses the subscription"));
                }
                Some(Packet::UnsubAck(ack)) if fences.contains(&ack.id) => return Ok(()),
                Some(Packet::Disconnect(outcome)) => {
                    return Err(refusal("it has ended the connection", outcome.reason));
                }
                Some(_) => {}
                // With a full queue mosquitto drops answers too.
                None => fences.push(self.unsubscribe(filters)),
            }
        }
    }

    /// Subscribes to `filter`, publishes on `topic`, and waits for the message.
    pub(crate) fn echo(&mut self, filter: &str, topic: &str) -> io::Result<()> {
        let filters = [(filter.into(), SubscriptionOptions::default())].into();
        let id = self.next_id();
        self.send(&Packet::Subscribe(Subscribe {
            id,
            filters,
            ..Subscribe::default()
        }));
        loop {
            match self.receive()? {
                Some(Packet::SubAck(ack)) if ack.reasons.iter().any(|reason| reason.is_error()) => {
                    return Err(io::Error::other("it refuses the subscription"));
                }
                Some(Packet::SubAck(_)) => {
                    let (id, qos) = (self.next_id(), QoS::AtLeastOnce);
                    let (topic, payload) = (topic.into(), "self-test".into());
                    self.send(&Packet::Publish(Publish {
                        id,
                        qos,
                        topic,
                        payload,
                        ..Publish::default()
                    }));
                }
                Some(Packet::PubAck(ack)) if ack.reason.is_error() => {
                    return Err(refusal("it refuses a message", ack.reason));
                }
                Some(Packet::Publish(_)) => return Ok(()),
                _ => {}
            }
        }
    }

    /// Ends it with a DISCONNECT.
    pub fn close(mut self) {
        self.send(&Packet::Disconnect(Outcome::default()));
        let _ = self.flush();
    }

    fn log_in(&mut self, connect: Connect) -> io::Result<()> {
        self.send(&Packet::Connect(Box::new(Connect {
            clean_start: true,
            keep_alive: 600,
            // This lifts `max_inflight_messages`.
            properties: Properties::from_iter([Property::ReceiveMaximum(u16::MAX)]),
            ..connect
        })));
        let Some(Packet::ConnAck(ack)) = self.receive()? else {
            return Err(io::Error::other("it does not answer as an MQTT 5 broker"));
        };
        for property in ack.properties.iter() {
            if let Property::MaximumPacketSize(bytes) = property {
                self.packet_bytes_max = bytes as usize;
            }
        }
        match ack.reason {
            Reason::SUCCESS => Ok(()),
            Reason::NOT_AUTHORIZED | Reason::BAD_USER_NAME_OR_PASSWORD => Err(io::ErrorKind::PermissionDenied.into()),
            reason => Err(refusal("it refuses the connection", reason)),
        }
    }

    fn unsubscribe(&mut self, filters: &[Text]) -> u16 {
        let id = self.next_id();
        self.send(&Packet::Unsubscribe(Unsubscribe {
            id,
            filters: filters.to_vec(),
            ..Unsubscribe::default()
        }));
        id
    }

    fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    fn send(&mut self, packet: &Packet) {
        packet.encode(Version::V5, &mut self.unsent);
    }

    fn flush(&mut self) -> io::Result<()> {
        self.socket.write_all(&std::mem::take(&mut self.unsent))?;
        self.socket.flush()
    }

    /// The next packet; `None` after a pause.
    fn receive(&mut self) -> io::Result<Option<Packet>> {
        while self.received.is_empty() {
            self.flush()?;
            let mut input = match self.socket.read(&mut self.buffer) {
                Ok(0) => return Err(io::Error::other("it has closed the connection")),
                Ok(bytes) => &self.buffer[..bytes],
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if self.heard.elapsed() < PATIENCE => return Ok(None),
                Err(_) => return Err(io::Error::other("it does not answer")),
            };
            self.heard = Instant::now();
            let not_mqtt = |error| io::Error::other(format!("it does not speak MQTT 5: {error}"));
            while let Some(frame) = self.framer.next(&mut input, PACKET_BYTES_MAX).map_err(not_mqtt)? {
                self.received
                    .push_back(Packet::decode(frame, Version::V5).map_err(not_mqtt)?);
            }
        }
        Ok(self.received.pop_front())
    }
}

fn refusal(what: &str, reason: Reason) -> io::Error {
    io::Error::other(format!("{what} with the reason code {:#04x}", reason.0))
}
