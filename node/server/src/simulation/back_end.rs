//! Back ends: two members of a shared subscription and two of a queue, each pair of which has to get all that roamers
//! were acknowledged. They have wills, and leave only with DISCONNECT or when their edge is silent.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex, PoisonError, atomic::Ordering},
    time::Duration,
};

use heronry_broker::{
    link::streams::{self, Change, Consumer, PROPERTY_ID, Stream, Unique, WhenFull},
    policy::{PolicyRequest, PolicyRow, TopicsRow},
    shard::Administer,
};
use heronry_loadtest::history::What;
use heronry_mqtt::{
    Ack, Connect, Outcome, Packet, Property, Publish, QoS, Subscribe, SubscriptionOptions, Will, relay,
};
use heronry_payload::Definitions;
use heronry_xmpp::jid::BareJid;
use tokio::time::{Instant, sleep, timeout};

use super::{
    device::{Devices, PASSWORD, PATIENCE},
    mqtt::Link,
    net::{HostId, Plug},
    world::{SHARDS, World},
};

/// Longer than any outage.
pub(super) const WILL_GRACE: Duration = Duration::from_secs(120);

/// The feature of a world whose stream is often full.
pub(super) const REFUSING: &str = "a stream that refuses";

const FILTERS: [&str; 2] = ["$share/work/plant/#", "$queue/plant/work/#"];

/// The bound of a stream that refuses publishes: about twenty records.
const SMALL_BYTES: u64 = 2048;

/// What the back ends of a world have seen.
#[derive(Clone, Default)]
pub(super) struct BackEnds(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// The stream has `unique_by`, so a message with QoS 1 is one record too.
    is_unique: bool,
    subscribed: BTreeSet<String>,
    /// The ids of the records of each message, by filter, publisher and number.
    got: BTreeMap<(&'static str, String, u64), BTreeSet<String>>,
    /// The connections whose wills have come, and those that may have one.
    wills: BTreeSet<String>,
    excused: BTreeSet<String>,
}

struct BackEnd {
    name: String,
    filter: &'static str,
    /// It keeps a connection for as long as that answers.
    stays: bool,
    /// Its window has one message, and it pauses now and then, so that its messages are handed on.
    is_slow: bool,
    random: fastrand::Rng,
    devices: Arc<Devices>,
    all: BackEnds,
}

impl BackEnds {
    /// Makes the stream, the accounts and a policy with these formats, and waits until all have subscribed.
    pub(super) fn start(world: &mut World, payloads: Option<Definitions>) -> Self {
        let is_unique = world.has("a stream without repeats", 2);
        prepare(world, is_unique, payloads);
        let names = Vec::from_iter((0..4).map(|number| format!("worker{number}")));
        let address = |name: &String| BareJid::new(Some(name), "localhost").expect("an address");
        world.add_accounts(names.iter().map(address).collect());
        let (all, stays) = (Self::default(), !world.has("members that leave", 2));
        all.seen().is_unique = is_unique;
        let are_slow = world.has("slow members", 2);
        for (name, filter) in names.into_iter().zip(FILTERS.into_iter().cycle()) {
            let (random, devices, all) = (world.random.fork(), Arc::clone(&world.devices), all.clone());
            let back_end = BackEnd {
                name,
                filter,
                stays,
                is_slow: are_slow && filter == FILTERS[0],
                random,
                devices,
                all,
            };
            world.spawn(|plug| back_end.run(plug, world.edges()));
        }
        world.until("the back ends have subscribed", |_| all.seen().subscribed.len() == 4);
        all
    }

    /// What is wrong by now. A message that is on its way is, too.
    pub(super) fn faults(&self, devices: &Devices) -> Vec<String> {
        let (seen, history) = (
            self.seen(),
            devices.history.lock().unwrap_or_else(PoisonError::into_inner),
        );
        let mut faults = Vec::from_iter(
            seen.wills
                .difference(&seen.excused)
                .map(|of| format!("the will of {of} has come")),
        );
        let mut sent = BTreeMap::new();
        for event in history.events() {
            match &event.what {
                What::MqttSent(message) if message.topic.starts_with("plant/") => {
                    _ = sent.insert((&event.by, message.number), message.qos);
                }
                What::MqttAcknowledged { number } => {
                    let Some(qos) = sent.get(&(&event.by, *number)) else {
                        continue;
                    };
                    for key in FILTERS.map(|filter| (filter, event.by.clone(), *number)) {
                        match seen.got.get(&key) {
                            None => faults.push(format!("{key:?} has reached no member")),
                            Some(ids) if (*qos == 2 || seen.is_unique) && ids.len() > 1 => {
                                faults.push(format!("{key:?} has the records {ids:?}"));
                            }
                            Some(_) => {}
                        }
                    }
                }
                _ => {}
            }
        }
        faults
    }

    fn seen(&self) -> std::sync::MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The stream with its consumer, and the settings of its topics.
fn prepare(world: &mut World, is_unique: bool, payloads: Option<Definitions>) {
    let stream = Stream {
        name: "plant".to_owned(),
        topics: vec!["plant/#".to_owned()],
        max_bytes: if world.has(REFUSING, 3) { SMALL_BYTES } else { 0 },
        when_full: WhenFull::Refuse.into(),
        unique: is_unique.then(|| Unique {
            by: "payload".to_owned(),
            within: *Unique::WITHIN_RANGE.end(),
        }),
        ..Stream::default()
    };
    let consumer = Consumer {
        stream: stream.name.clone(),
        name: "work".to_owned(),
        ordered: world.has("an ordered consumer", 2),
        tries_max: u32::MAX,
        ..Consumer::default()
    };
    for change in [Change::PutStream(stream), Change::PutConsumer(consumer)] {
        let (domain, what) = (
            "localhost".to_owned(),
            Some(streams::What::Change(Box::new(change.into()))),
        );
        world.administer(0, Administer::Streams(Box::new(streams::Request { domain, what })));
    }
    let keep = world.has("keep = 0", 2).then_some(0);
    if keep.is_some() || payloads.is_some() {
        let topics = Vec::from(["plant/#", "event/#", "spBv1.0/#"].map(|filter| TopicsRow {
            filter: filter.to_owned(),
            keep,
            expire_after_seconds: None,
        }));
        let policy = Some(PolicyRow {
            version: 1,
            payloads,
            topics,
            ..PolicyRow::default()
        });
        let request = PolicyRequest {
            domain: "localhost".to_owned(),
            policy,
            ..PolicyRequest::default()
        };
        (0..SHARDS).for_each(|shard| _ = world.administer(shard, Administer::Policy(request.clone())));
    }
}

impl BackEnd {
    async fn run(mut self, plug: Plug, edges: Vec<HostId>) {
        for number in 0..u32::MAX {
            let (edge, connection) = (
                edges[self.random.usize(..edges.len())],
                format!("{} {number}", self.name),
            );
            if let Ok(Ok(link)) = timeout(PATIENCE, Link::dial(&plug, edge)).await {
                self.say(format_args!("connection {number} to {edge}"));
                let ended = self.live(link, &connection).await;
                self.say(format_args!("ended: {ended:?}"));
                // A network that is cut may keep a DISCONNECT from the edge.
                let is_cut = self.devices.were_cut_off.load(Ordering::Acquire);
                if ended.map_or_else(|error| error.kind() == io::ErrorKind::TimedOut, |()| is_cut) {
                    self.all.seen().excused.insert(connection);
                }
            }
            // A DISCONNECT whose packet is lost once arrives before the next CONNECT.
            sleep(Duration::from_millis(self.random.u64(250..1500))).await;
        }
    }

    async fn live(&mut self, mut link: Link, connection: &str) -> io::Result<()> {
        link.write(&mut vec![self.connect(connection)]).await?;
        let (mut packets, mut heard) = (timeout(PATIENCE, link.read()).await??, Instant::now());
        let leaves_at = heard + Duration::from_millis(self.random.u64(500..15_000));
        loop {
            let mut out = Vec::from_iter(packets.is_empty().then_some(Packet::PingReq));
            out.extend(packets.drain(..).filter_map(|packet| self.answer(packet)));
            if self.is_slow && !self.devices.is_calm() && self.random.u8(..8) == 0 {
                sleep(Duration::from_millis(self.random.u64(1000..3000))).await;
            }
            link.write(&mut out).await?;
            if !self.stays && !self.devices.is_calm() && Instant::now() > leaves_at {
                link.write(&mut vec![Packet::Disconnect(Outcome::default())]).await?;
                // A closed socket answers a delivery with a reset, which here overtakes the DISCONNECT.
                tokio::spawn(async move { while link.read().await.is_ok() {} });
                return Ok(());
            }
            match timeout(Duration::from_secs(1), link.read()).await {
                Ok(read) => (packets, heard) = (read?, Instant::now()),
                Err(silence) if heard.elapsed() > PATIENCE => return Err(silence.into()),
                Err(_) => {}
            }
        }
    }

    fn connect(&self, connection: &str) -> Packet {
        let payload = connection.to_owned().into();
        Packet::Connect(Box::new(Connect {
            client_id: "worker".into(),
            username: Some(self.name.as_str().into()),
            password: Some(PASSWORD.into()),
            properties: [Property::SessionExpiry(u32::MAX)]
                .into_iter()
                .chain(self.is_slow.then_some(Property::ReceiveMaximum(1)))
                .collect(),
            will: Some(Will {
                topic: "dead".into(),
                qos: QoS::AtLeastOnce,
                payload,
                ..Will::default()
            }),
            ..Connect::default()
        }))
    }

    fn answer(&self, packet: Packet) -> Option<Packet> {
        match packet {
            Packet::ConnAck(_) if !self.all.seen().subscribed.contains(&self.name) => {
                let options = SubscriptionOptions {
                    qos: QoS::AtLeastOnce,
                    ..SubscriptionOptions::default()
                };
                // Messages of its own stay in its queue, between those that are handed on.
                let filters = [self.filter, "dead"]
                    .into_iter()
                    .chain(self.is_slow.then_some("counter/#"));
                let filters = filters.map(|filter| (filter.into(), options)).collect();
                Some(Packet::Subscribe(Subscribe {
                    id: 1,
                    filters,
                    ..Subscribe::default()
                }))
            }
            Packet::SubAck(ack) => {
                assert!(!ack.reasons.iter().any(|reason| reason.is_error()), "{ack:?}");
                self.all.seen().subscribed.insert(self.name.clone());
                None
            }
            Packet::Publish(publish) => {
                self.take(&publish);
                (publish.qos == QoS::AtLeastOnce).then(|| Packet::PubAck(Ack::new(publish.id)))
            }
            _ => None,
        }
    }

    fn take(&self, publish: &Publish) {
        let (topic, text) = (publish.topic.as_str(), String::from_utf8_lossy(&publish.payload));
        self.say(format_args!("got {topic} {text}"));
        let Some(publisher) = topic.rsplit('/').nth(1) else {
            self.all.seen().wills.insert(text.into_owned());
            return;
        };
        let key = (self.filter, publisher.to_owned(), text.parse().expect("a number"));
        let id = relay::values(&publish.properties, PROPERTY_ID).map(|id| id.as_str().to_owned());
        self.all.seen().got.entry(key).or_default().extend(id);
    }

    fn say(&self, what: std::fmt::Arguments<'_>) {
        if self.devices.aloud {
            println!("{:6} {} {what}", self.devices.now.load(Ordering::Acquire), self.name);
        }
    }
}
