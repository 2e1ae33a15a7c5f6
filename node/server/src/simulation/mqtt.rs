//! MQTT in a simulation: a connection, and a client that has a will, subscribes to everything, and publishes numbers
//! with QoS 1 at a steady pace. That client never connects again, so a socket that closes stays on record.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use heronry_cluster::transport::Net as _;
use heronry_mqtt::{Ack, Connect, Framer, Packet, Publish, QoS, Reason, Subscribe, SubscriptionOptions, Version, Will};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    device::PASSWORD,
    host::MQTT_PORT,
    net::{End, HostId, Plug, address},
};

/// From one publish to the next.
const PUBLISH_EVERY: Duration = Duration::from_millis(500);

/// Topics that a client publishes to in turn, so that every shard has some.
const TOPICS: u16 = 3;

/// A connection that speaks MQTT 5, unless it is told otherwise.
pub(super) struct Link {
    pub(super) version: Version,
    /// Its CONNECT of 3.1.1 names MQTT 3.1.
    pub(super) is_3_1: bool,
    stream: End,
    framer: Framer,
}

/// A client, as the world looks at it. Clones are handles.
#[derive(Clone)]
pub(super) struct MqttClient {
    /// The localpart of its account.
    pub(super) name: String,
    pub(super) edge: HostId,
    seen: Arc<Mutex<Seen>>,
}

/// What a client has done and seen.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) is_subscribed: bool,
    /// Its publishes, which are numbered from 1.
    pub(super) published: u16,
    /// The numbers of those that the broker has taken.
    pub(super) acknowledged: Vec<u16>,
    /// The numbers that have come, by the name of their publisher.
    pub(super) received: BTreeMap<String, Vec<u16>>,
    /// The names of the clients whose wills have come.
    pub(super) wills: Vec<String>,
    /// Refusals, and the end of the connection.
    pub(super) troubles: Vec<String>,
}

impl Link {
    pub(super) async fn dial(plug: &Plug, edge: HostId) -> io::Result<Self> {
        let stream = plug.dial(&address(edge, MQTT_PORT).to_string()).await?;
        let framer = Framer::default();
        Ok(Self {
            version: Version::V5,
            is_3_1: false,
            stream,
            framer,
        })
    }

    /// Takes these packets and writes them.
    pub(super) async fn write(&mut self, packets: &mut Vec<Packet>) -> io::Result<()> {
        let mut bytes = Vec::new();
        for packet in packets.drain(..) {
            packet.encode(self.version, &mut bytes);
            if self.is_3_1 && matches!(packet, Packet::Connect(_)) {
                // It is the first packet, and shorter than 126 bytes.
                bytes = [&[bytes[0], bytes[1] + 2][..], b"\0\x06MQIsdp\x03", &bytes[9..]].concat();
            }
        }
        self.stream.write_all(&bytes).await
    }

    /// Waits for at least one packet. The end of the connection is an error. Cancel safe.
    pub(super) async fn read(&mut self) -> io::Result<Vec<Packet>> {
        let (mut packets, mut buffer) = (Vec::new(), [0; 1024]);
        while packets.is_empty() {
            let read = self.stream.read(&mut buffer).await?;
            let mut input = &buffer[..read];
            if input.is_empty() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            while let Some(frame) = self.framer.next(&mut input, 1 << 20).expect("a frame") {
                packets.push(Packet::decode(frame, self.version).expect("a packet"));
            }
        }
        Ok(packets)
    }
}

impl MqttClient {
    pub(super) fn new(name: String, edge: HostId) -> Self {
        let seen = Arc::default();
        Self { name, edge, seen }
    }

    pub(super) fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lives until its connection ends. It publishes while `may_publish` says so.
    pub(super) async fn run(self, plug: Plug, may_publish: impl Fn() -> bool) {
        let ended = self.talk(plug, may_publish).await;
        self.seen().troubles.push(format!("closed: {ended:?}"));
    }

    async fn talk(&self, plug: Plug, may_publish: impl Fn() -> bool) -> io::Result<()> {
        let mut link = Link::dial(&plug, self.edge).await?;
        let mut ticks = tokio::time::interval(PUBLISH_EVERY);
        let mut packets = vec![self.connect()];
        loop {
            link.write(&mut packets).await?;
            // Both are cancel safe.
            tokio::select! {
                _ = ticks.tick() => packets.extend(may_publish().then(|| self.publish())),
                read = link.read() => packets.extend(read?.into_iter().filter_map(|packet| self.answer(packet))),
            }
        }
    }

    fn connect(&self) -> Packet {
        let will = Will {
            topic: format!("dead/{}", self.name).into(),
            qos: QoS::AtLeastOnce,
            ..Will::default()
        };
        Packet::Connect(Box::new(Connect {
            client_id: "client".into(),
            username: Some(self.name.as_str().into()),
            password: Some(PASSWORD.into()),
            will: Some(will),
            ..Connect::default()
        }))
    }

    fn publish(&self) -> Packet {
        let mut seen = self.seen();
        seen.published += 1;
        Packet::Publish(Publish {
            qos: QoS::AtLeastOnce,
            id: seen.published,
            topic: format!("plant/{}/{}", self.name, seen.published % TOPICS).into(),
            payload: seen.published.to_string().into(),
            ..Publish::default()
        })
    }

    fn answer(&self, packet: Packet) -> Option<Packet> {
        let mut seen = self.seen();
        match packet {
            Packet::ConnAck(ack) if ack.reason == Reason::SUCCESS => {
                let options = SubscriptionOptions {
                    qos: QoS::AtLeastOnce,
                    ..SubscriptionOptions::default()
                };
                return Some(Packet::Subscribe(Subscribe {
                    id: u16::MAX,
                    filters: vec![("plant/#".into(), options), ("dead/#".into(), options)],
                    ..Subscribe::default()
                }));
            }
            Packet::SubAck(_) => seen.is_subscribed = true,
            Packet::PubAck(ack) if ack.reason == Reason::SUCCESS => seen.acknowledged.push(ack.id),
            Packet::Publish(publish) => {
                let name = publish.topic.as_str().split('/').nth(1).expect("a name").to_owned();
                match String::from_utf8_lossy(&publish.payload).parse() {
                    Ok(number) => seen.received.entry(name).or_default().push(number),
                    Err(_) => seen.wills.push(name),
                }
                return Some(Packet::PubAck(Ack::new(publish.id)));
            }
            other => seen.troubles.push(format!("{other:?}")),
        }
        None
    }
}
