//! A ledger: meters publish numbers for a reader that is away, and note when each was acknowledged. Any cluster that has
//! this one's rows must then give the reader those numbers, once and in order.

use std::{
    io,
    sync::{Arc, Mutex, atomic::Ordering},
    time::Duration,
};

use heronry_mqtt::{Ack, Connect, Packet, Publish, QoS, Reason, Subscribe, SubscriptionOptions, Version};
use heronry_xmpp::jid::BareJid;
use tokio::time::{sleep, timeout};

use super::{
    device::{Devices, PASSWORD},
    mqtt::Link,
    net::{HostId, Plug},
    world::World,
};

const METERS: [&str; 4] = ["gas", "heat", "power", "water"];
const READER: &str = "reader";

/// The readings of a meter. Those of all fit into the reader's queue.
const READINGS: u16 = 220;

#[derive(Clone)]
pub(super) struct Ledger {
    /// Each reading with the millisecond of its acknowledgement.
    acknowledged: Arc<Mutex<Vec<(String, u64)>>>,
    devices: Arc<Devices>,
}

impl Ledger {
    /// Has the reader subscribe, and the meters begin at whichever of these edges takes them.
    pub(super) fn start(world: &mut World, edges: &[HostId]) -> Self {
        let account = |name| BareJid::new(Some(name), "localhost").expect("an address");
        world.add_accounts(METERS.into_iter().chain([READER]).map(account).collect());
        let edge = edges[0];
        world.on_devices("the reader has subscribed", |plug| async move {
            let (mut link, qos) = (connect(&plug, edge, READER).await.expect("a login"), QoS::AtLeastOnce);
            let filters = vec![(
                "ledger/#".into(),
                SubscriptionOptions {
                    qos,
                    ..Default::default()
                },
            )];
            let subscribe = Packet::Subscribe(Subscribe {
                id: 1,
                filters,
                ..Subscribe::default()
            });
            link.write(&mut vec![subscribe]).await.expect("a connection");
            link.read().await.expect("a SUBACK");
        });
        let ledger = Self {
            acknowledged: Arc::default(),
            devices: Arc::clone(&world.devices),
        };
        for first in 0..METERS.len() {
            world.spawn(|plug| ledger.clone().run(first, plug, edges.to_vec()));
        }
        ledger
    }

    /// How many readings are acknowledged.
    pub(super) fn len(&self) -> usize {
        self.acknowledged.lock().unwrap().len()
    }

    /// The reader at an edge has no reading twice, and has in order those that were acknowledged at these times.
    pub(super) fn judge(&self, world: &mut World, edge: HostId, is_due: impl Fn(u64) -> bool) {
        let mut due = self.acknowledged.lock().unwrap().clone();
        due.retain(|(_, at)| is_due(*at));
        let mut got = world.on_devices("the reader has its queue", |plug| read(plug, edge));
        // The order within a meter stays.
        got.sort_by_key(|reading| reading.as_bytes()[0]);
        due.sort_by_key(|(reading, _)| reading.as_bytes()[0]);
        let due = Vec::from_iter(due.into_iter().map(|(reading, _)| reading));
        assert_eq!(
            std::collections::BTreeSet::from_iter(&got).len(),
            got.len(),
            "twice in {got:?}"
        );
        got.retain(|reading| due.contains(reading));
        assert_eq!(got, due);
    }

    async fn run(self, meter: usize, plug: Plug, edges: Vec<HostId>) {
        let mut numbers = 1..=READINGS;
        for edge in edges.into_iter().cycle().skip(meter) {
            if self.publish(METERS[meter], &mut numbers, &plug, edge).await.is_ok() {
                return;
            }
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// A reading that gets no answer is not sent again.
    async fn publish(
        &self,
        meter: &str,
        numbers: impl Iterator<Item = u16>,
        plug: &Plug,
        edge: HostId,
    ) -> io::Result<()> {
        let patience = Duration::from_secs(8);
        let mut link = timeout(patience, connect(plug, edge, meter)).await??;
        for id in numbers.take_while(|_| !self.devices.calm.load(Ordering::Acquire)) {
            let (reading, topic, qos) = (
                format!("{meter} {id}"),
                format!("ledger/{meter}").into(),
                QoS::AtLeastOnce,
            );
            let payload = reading.clone().into();
            link.write(&mut vec![Packet::Publish(Publish {
                qos,
                id,
                topic,
                payload,
                ..Publish::default()
            })])
            .await?;
            timeout(patience, link.read()).await??;
            let now = self.devices.now.load(Ordering::Acquire);
            self.acknowledged.lock().unwrap().push((reading, now));
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }
}

/// A persistent session of MQTT 3.1.1, and what has come with its CONNACK.
async fn dial(plug: &Plug, edge: HostId, name: &str) -> io::Result<(Link, Vec<Packet>)> {
    let mut link = Link::dial(plug, edge).await?;
    link.version = Version::V3_1_1;
    let connect = Connect {
        version: link.version,
        client_id: name.into(),
        clean_start: false,
        username: Some(name.into()),
        password: Some(PASSWORD.into()),
        ..Connect::default()
    };
    link.write(&mut vec![Packet::Connect(Box::new(connect))]).await?;
    let packets = link.read().await?;
    match &packets[0] {
        Packet::ConnAck(ack) if ack.reason == Reason::SUCCESS => Ok((link, packets)),
        Packet::ConnAck(ack) if ack.reason == Reason::SERVER_UNAVAILABLE => Err(io::ErrorKind::WouldBlock.into()),
        other => Err(io::Error::other(format!("{other:?}"))),
    }
}

/// [`io::ErrorKind::WouldBlock`] if the client is told to try later.
pub(super) async fn connect(plug: &Plug, edge: HostId, name: &str) -> io::Result<Link> {
    Ok(dial(plug, edge, name).await?.0)
}

async fn read(plug: Plug, edge: HostId) -> Vec<String> {
    let ((mut link, mut packets), mut got) = (dial(&plug, edge, READER).await.expect("a login"), Vec::new());
    loop {
        let mut acks = Vec::new();
        for packet in packets {
            if let Packet::Publish(publish) = packet {
                got.push(String::from_utf8_lossy(&publish.payload).into_owned());
                acks.push(Packet::PubAck(Ack::new(publish.id)));
            }
        }
        link.write(&mut acks).await.expect("a connection");
        match timeout(Duration::from_secs(2), link.read()).await {
            Ok(next) => packets = next.expect("a connection"),
            Err(_) => return got,
        }
    }
}
