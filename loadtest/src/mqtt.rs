//! MQTT clients for load: connect, subscribe, and packets in batches. They speak MQTT 3.1.1, which every broker does.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use heronry_client::connection::Transport;
use heronry_mqtt::{Connect, Framer, Packet, QoS, Reason, Subscribe, SubscriptionOptions, Text, Version};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};

use crate::fleet::Fleet;

/// Where MQTT scenarios connect unless they are told.
pub const DEFAULT_SERVER: &str = "127.0.0.1:1883";

const VERSION: Version = Version::V3_1_1;
const READ_BYTES: usize = 2048;
const PACKET_BYTES_MAX: usize = 16 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);

/// A connection that the broker has accepted.
#[derive(Debug)]
pub struct Client {
    transport: Transport,
    framer: Framer,
    input: Vec<u8>,
    output: Vec<u8>,
    /// The packets that have come behind the answer to a request.
    unread: Vec<Packet>,
}

impl Client {
    /// Connects as account `number`. With `session` as its client id, the broker keeps the session beyond the
    /// connection.
    ///
    /// # Errors
    /// When the connection fails or is refused; the message names the account.
    pub async fn connect(fleet: &Fleet, number: usize, session: Option<String>) -> anyhow::Result<Self> {
        let clean_start = session.is_none();
        let client_id = session.unwrap_or_else(|| fleet.server().user(number));
        Self::connect_as(fleet, number, &client_id, clean_start).await
    }

    /// Connects as account `number` with any client id.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_as(fleet: &Fleet, number: usize, client_id: &str, clean_start: bool) -> anyhow::Result<Self> {
        let (server, user) = (fleet.server(), fleet.server().user(number));
        let connect = Connect {
            clean_start,
            client_id: client_id.into(),
            // Longer than any run, so there are no pings.
            keep_alive: u16::MAX,
            username: Some(format!("{user}@{}", server.domain).into()),
            password: Some(server.password(number).into()),
            ..Connect::default()
        };
        let connected = async { Self::log_in(fleet.connect(number).await?, connect).await };
        connected.await.with_context(|| format!("{user} cannot connect"))
    }

    /// Sends CONNECT on a new connection.
    ///
    /// # Errors
    /// When the connection fails or is refused.
    pub async fn log_in(transport: Transport, mut connect: Connect) -> anyhow::Result<Self> {
        connect.version = VERSION;
        let mut client = Self {
            transport,
            framer: Framer::default(),
            input: Vec::with_capacity(READ_BYTES),
            output: Vec::new(),
            unread: Vec::new(),
        };
        match client.request(&Packet::Connect(Box::new(connect))).await? {
            Packet::ConnAck(answer) if answer.reason == Reason::SUCCESS => Ok(client),
            other => bail!("the broker answered {other:?}"),
        }
    }

    /// Subscribes to a topic.
    ///
    /// # Errors
    /// When the broker does not grant this QoS.
    pub async fn subscribe(&mut self, topic: Text, qos: QoS) -> anyhow::Result<()> {
        let options = SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        };
        let subscribe = Subscribe {
            id: 1,
            filters: vec![(topic, options)],
            ..Subscribe::default()
        };
        match self.request(&Packet::Subscribe(subscribe)).await? {
            Packet::SubAck(answer) if answer.reasons == [Reason(qos as u8)] => Ok(()),
            other => bail!("the broker answered a subscription with {other:?}"),
        }
    }

    /// Adds a packet to what the next [`flush`](Self::flush) writes.
    pub fn queue(&mut self, packet: &Packet) {
        packet.encode(VERSION, &mut self.output);
    }

    /// Writes what is queued.
    ///
    /// # Errors
    /// Those of the socket.
    pub async fn flush(&mut self) -> std::io::Result<()> {
        self.transport.write_all(&self.output).await?;
        self.output.clear();
        self.transport.flush().await
    }

    /// Waits for at least one packet, and gives all that have come. Cancel safe.
    ///
    /// # Errors
    /// When the connection ends, or carries something that is not MQTT.
    pub async fn read(&mut self) -> anyhow::Result<Vec<Packet>> {
        let mut packets = std::mem::take(&mut self.unread);
        while packets.is_empty() {
            self.input.clear();
            let read = self.transport.read_buf(&mut self.input).await?;
            ensure!(read > 0, "the broker closed a connection");
            let mut input = &self.input[..];
            while let Some(frame) = self.framer.next(&mut input, PACKET_BYTES_MAX)? {
                packets.push(Packet::decode(frame, VERSION)?);
            }
        }
        Ok(packets)
    }

    async fn request(&mut self, packet: &Packet) -> anyhow::Result<Packet> {
        self.queue(packet);
        self.flush().await?;
        self.unread = timeout(TIMEOUT, self.read()).await.context("no answer")??;
        Ok(self.unread.remove(0))
    }
}
