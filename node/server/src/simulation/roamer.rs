//! A roaming MQTT client: a persistent session that connects at any edge, drops its connection now and then, and
//! repeats what was not answered. It publishes bursts across topics with every QoS, and subscribes to retained counters
//! while they change, to events while their topics are lent, and to an inbox below its own name. Now and then it
//! subscribes to new filters, *calls*, to which other clients publish as soon as the SUBACK has come. What it sees goes into the
//! history.
//!
//! Clients that do all this seldom keep a connection through an outage, so most have a calmer [`Temper`].

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use heronry_loadtest::history::{MqttMessage, What};
use heronry_mqtt::{
    Ack, Connect, Packet, Property, Publish, QoS, RetainHandling, Subscribe, SubscriptionOptions, Version,
};
use heronry_xmpp::jid::BareJid;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, sleep_until, timeout},
};

use super::{
    device::{Devices, PASSWORD, PATIENCE, PING_AFTER},
    mqtt::Link,
    net::{HostId, Plug},
    world::{SLEEPERS, World},
};

/// Clients that subscribe to everything. In a fleet the others have only their inboxes.
const SUBSCRIBERS: usize = 3;

/// Clients of a world in which all share one account.
const FLEET: usize = 12;

/// The most milliseconds from one action of a client to its next, for each client of the world.
const PAUSE_MAX: u64 = 500;

/// A client begins no burst while so many of its messages are not answered.
const UNANSWERED_MAX: usize = 12;

/// Clients that only make and answer calls.
const CALLERS: usize = 6;

/// Calls in one SUBSCRIBE of a caller. With so many, an outage of any shard holds up the SUBACK.
const CALLS: usize = 4;

/// The most milliseconds from one action of a caller or a sleeper to its next.
const DOZE_MAX: u64 = 3_000;

/// The packet identifier of SUBSCRIBE. Those of messages are their numbers.
const SUBSCRIBE_ID: u16 = u16::MAX;

/// The topic and the payload of a message.
type Named = (String, Vec<u8>);

/// The new topics of all clients that have a subscriber and no message yet.
#[derive(Default)]
struct Calls {
    topics: Mutex<Vec<String>>,
    made: Notify,
}

/// What a client does of its own accord. Clients are numbered in this order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Temper {
    /// Everything.
    Busy,
    /// It keeps its connection, and makes and answers calls.
    Caller,
    /// Nothing: it keeps its connection, and seldom gets a message in its inbox.
    Sleeper,
}

/// A client.
struct Roamer {
    temper: Temper,
    account: String,
    /// Its client identifier, and its name in topics and in the history.
    name: String,
    /// Its version of MQTT, and whether that is 3.1.
    speaks: (Version, bool),
    edges: Vec<HostId>,
    /// The number of busy clients in its world.
    count: usize,
    random: fastrand::Rng,
    devices: Arc<Devices>,
    /// The number of its last message.
    published: u16,
    /// Messages with QoS 1 and 2 that have no PUBACK or PUBREC.
    unanswered: BTreeMap<u16, MqttMessage>,
    /// Its own packet identifiers between PUBREC and PUBCOMP.
    released: BTreeSet<u16>,
    /// The broker's packet identifiers between PUBLISH and PUBREL, in order.
    received: Vec<u16>,
    /// The packet identifiers with which each message of QoS 1 has come, by its topic and payload.
    identifiers: BTreeMap<Named, BTreeSet<u16>>,
    /// The PUBACKs that it sends with its next action.
    withheld: Vec<(u16, Named)>,
    /// The messages whose PUBACKs were withheld when a connection ended.
    owed: BTreeSet<Named>,
    calls: Arc<Calls>,
    /// The filters that have no SUBACK yet.
    subscribing: Vec<String>,
    /// Filters that it subscribes to later, the last one first.
    filters: Vec<String>,
    /// What it writes next.
    out: Vec<Packet>,
}

/// Starts the clients of a world: each with an account, except that in every fourth world the busy ones are a fleet on one.
pub(super) fn start(world: &mut World) {
    let is_fleet = world.has("a fleet", 4);
    let count = if is_fleet { FLEET } else { SUBSCRIBERS };
    let names = Vec::from_iter((0..count + CALLERS + SLEEPERS).map(|number| format!("roamer{number}")));
    let mut accounts = names.clone();
    if is_fleet {
        accounts[..count].fill(names[0].clone());
    }
    let address = |name: &String| BareJid::new(Some(name), "localhost").expect("an address");
    world.add_accounts(BTreeSet::from_iter(&accounts).into_iter().map(address).collect());
    // MQTT 5 goes on after a refusal. A client that misses it repeats that message behind later ones.
    let newest = if world.features.contains(&super::back_end::REFUSING) {
        Version::V3_1_1
    } else {
        Version::V5
    };
    let calls = Arc::default();
    for (number, name) in names.iter().enumerate() {
        let (mut random, subscribes) = (world.random.fork(), number < SUBSCRIBERS);
        let mut filters = counters(if subscribes { &names[..count] } else { &[] }, &mut random);
        filters.push(format!("inbox/+/{name}/#"));
        let temper = match number.checked_sub(count) {
            None => Temper::Busy,
            Some(..CALLERS) => Temper::Caller,
            Some(_) => Temper::Sleeper,
        };
        let subscribing = match temper {
            Temper::Busy => subscribes.then(|| "plant/#".to_owned()),
            Temper::Caller | Temper::Sleeper => filters.pop(),
        };
        let roamer = Roamer {
            temper,
            account: accounts[number].clone(),
            name: name.clone(),
            speaks: [(newest, false), (Version::V3_1_1, false), (Version::V3_1_1, true)][number % 3],
            edges: world.edges(),
            count,
            devices: Arc::clone(&world.devices),
            published: 0,
            unanswered: BTreeMap::new(),
            released: BTreeSet::new(),
            received: Vec::new(),
            identifiers: BTreeMap::new(),
            withheld: Vec::new(),
            owed: BTreeSet::new(),
            calls: Arc::clone(&calls),
            subscribing: Vec::from_iter(subscribing),
            filters,
            out: Vec::new(),
            random,
        };
        let settled = world.await_settled();
        world.spawn(|plug| roamer.run(plug, settled));
    }
}

/// Filters for the counters and events of these clients, with and without wildcards, in any order. None overlaps another.
fn counters(names: &[String], random: &mut fastrand::Rng) -> Vec<String> {
    let of_client = |name| match random.bool() {
        true => vec![format!("counter/{name}/#")],
        false => (0..3).map(|qos| format!("counter/{name}/{qos}")).collect(),
    };
    let mut filters: Vec<_> = names.iter().flat_map(of_client).collect();
    filters.extend(names.iter().map(|name| format!("event/{name}")));
    random.shuffle(&mut filters);
    filters
}

impl Roamer {
    /// Lives for ever. It is `settled` while its connection answers and none of its requests is under way.
    async fn run(mut self, plug: Plug, settled: Arc<AtomicBool>) {
        loop {
            let edge = self.edges[self.random.usize(..self.edges.len())];
            if let Ok(Ok(link)) = timeout(PATIENCE, Link::dial(&plug, edge)).await {
                // It comes back, whatever has ended the connection.
                if self.live(link, &settled).await.is_err() && self.unanswered.len() > 1 {
                    self.devices.was_hung_up_on.store(true, Ordering::Release);
                }
            }
            settled.store(false, Ordering::Release);
            sleep(Duration::from_millis(self.random.u64(20..1500))).await;
        }
    }

    async fn live(&mut self, mut link: Link, settled: &AtomicBool) -> io::Result<()> {
        (link.version, link.is_3_1) = self.speaks;
        self.owed.extend(self.withheld.drain(..).map(|(_, named)| named));
        self.out = vec![self.connect()];
        link.write(&mut self.out).await?;
        let mut packets = timeout(PATIENCE, link.read()).await??;
        if !matches!(&packets[0], Packet::ConnAck(ack) if !ack.reason.is_error()) {
            return Ok(());
        }
        let (mut heard, mut next) = (Instant::now(), self.next_action());
        loop {
            // In the end only what it hears makes it settled, so a connection that has died in silence does not count.
            if !packets.is_empty() {
                heard = Instant::now();
                packets.drain(..).for_each(|packet| self.answer(packet));
                settled.store(self.is_settled(), Ordering::Release);
            }
            link.write(&mut self.out).await?;
            // All are cancel safe.
            tokio::select! {
                biased;
                read = link.read() => packets = read?,
                () = self.calls.made.notified(), if !self.devices.is_calm() => self.answer_calls(),
                () = sleep_until(next) => {
                    next = self.next_action();
                    if heard.elapsed() > PATIENCE || !self.act(heard.elapsed()) {
                        return link.write(&mut self.out).await;
                    }
                }
            }
        }
    }

    fn next_action(&mut self) -> Instant {
        let pause_max = match self.temper {
            _ if self.devices.is_calm() => PAUSE_MAX,
            Temper::Busy => PAUSE_MAX * self.count as u64,
            Temper::Caller | Temper::Sleeper => DOZE_MAX,
        };
        Instant::now() + Duration::from_millis(self.random.u64(20..pause_max))
    }

    fn is_settled(&self) -> bool {
        let is_answered = self.unanswered.is_empty() && self.released.is_empty() && self.subscribing.is_empty();
        self.devices.is_calm() && is_answered && self.withheld.is_empty()
    }

    /// Does what chance wants, and says whether the connection is to go on.
    fn act(&mut self, silence: Duration) -> bool {
        if silence > PING_AFTER {
            self.out.push(Packet::PingReq);
        }
        let withheld = self.withheld.drain(..).map(|(id, _)| Packet::PubAck(Ack::new(id)));
        self.out.extend(withheld);
        if self.devices.is_calm() || self.temper == Temper::Sleeper {
            return true;
        }
        self.answer_calls();
        let is_busy = self.temper == Temper::Busy;
        if is_busy && self.unanswered.len() < UNANSWERED_MAX {
            self.burst();
        }
        if self.subscribing.is_empty() && self.random.bool() {
            self.subscribing = if !is_busy {
                Vec::from_iter((0..CALLS).map(|_| self.new_call()))
            } else if self.random.bool() {
                vec![self.new_call()]
            } else {
                Vec::from_iter(self.filters.pop())
            };
            self.subscribe();
        }
        !is_busy || self.random.u8(..10) > 0
    }

    fn new_call(&mut self) -> String {
        let publisher = match self.random.bool() {
            true => "+".to_owned(),
            false => format!("roamer{}", self.random.usize(..self.count + CALLERS)),
        };
        format!("call/{publisher}/{}", self.random.u32(..))
    }

    /// Publishes to the new topics that name this client.
    fn answer_calls(&mut self) {
        let (own, calls) = (format!("call/{}/", self.name), Arc::clone(&self.calls));
        let mut topics = calls.topics.lock().expect("a lock");
        for topic in topics.extract_if(.., |topic| topic.starts_with(&own)) {
            self.publish_new(topic, 1, false);
        }
    }

    /// Publishes a few messages, mostly with one QoS. A counter is a retained topic that always has the same QoS.
    fn burst(&mut self) {
        let usual = self.random.u8(..3);
        for _ in 0..self.random.u8(1..=5) {
            let qos = if self.random.u8(..4) == 0 {
                self.random.u8(..3)
            } else {
                usual
            };
            let retain = self.random.bool();
            let topic = match retain {
                true => format!("counter/{}/{qos}", self.name),
                false if self.random.u8(..3) == 0 => {
                    format!("inbox/{}/roamer{}", self.name, self.random.usize(..self.count))
                }
                false if self.random.u8(..3) == 0 => format!("event/{}", self.name),
                false => format!("plant/{}/{}", self.name, self.random.u8(..4)),
            };
            self.publish_new(topic, qos, retain);
        }
        let sleeper = self.count + CALLERS + self.random.usize(..SLEEPERS);
        for _ in 0..self.random.u8(..4).saturating_sub(1) {
            self.publish_new(format!("inbox/{}/roamer{sleeper}", self.name), usual.max(1), false);
        }
    }

    fn publish_new(&mut self, topic: String, qos: u8, retain: bool) {
        self.published += 1;
        let message = MqttMessage {
            number: self.published.into(),
            topic,
            qos,
            retain,
        };
        if qos > 0 {
            self.unanswered.insert(self.published, message.clone());
        }
        self.publish(self.published, message, false);
    }

    fn connect(&self) -> Packet {
        Packet::Connect(Box::new(Connect {
            version: self.speaks.0,
            client_id: self.name.as_str().into(),
            username: Some(self.account.as_str().into()),
            password: Some(PASSWORD.into()),
            properties: [Property::SessionExpiry(u32::MAX)].into_iter().collect(),
            ..Connect::default()
        }))
    }

    fn publish(&mut self, id: u16, message: MqttMessage, dup: bool) {
        self.out.push(Packet::Publish(Publish {
            dup,
            qos: QoS::new(message.qos).expect("a QoS"),
            retain: message.retain,
            topic: message.topic.as_str().into(),
            id,
            payload: message.number.to_string().into(),
            ..Publish::default()
        }));
        self.record(What::MqttSent(message));
    }

    fn subscribe(&mut self) {
        let Some(filter) = self.subscribing.first() else { return };
        // A SUBACK that waits for retained values would hide one that does not wait for its route.
        let retain_handling = match filter.starts_with("call/") {
            true => RetainHandling::Never,
            false => RetainHandling::Always,
        };
        let options = SubscriptionOptions {
            qos: QoS::ExactlyOnce,
            retain_handling,
            ..SubscriptionOptions::default()
        };
        self.out.push(Packet::Subscribe(Subscribe {
            id: SUBSCRIBE_ID,
            filters: Vec::from_iter(self.subscribing.iter().map(|it| (it.as_str().into(), options))),
            ..Subscribe::default()
        }));
    }

    /// Repeats all that has no answer, in its order (MQTT 5 §4.4, §4.6).
    fn resume(&mut self) {
        self.record(What::MqttConnected);
        let releases = self.released.iter().map(|id| Packet::PubRel(Ack::new(*id)));
        self.out.extend(releases);
        for (id, message) in self.unanswered.clone() {
            self.publish(id, message, true);
        }
        self.subscribe();
    }

    fn answer(&mut self, packet: Packet) {
        match packet {
            Packet::ConnAck(_) => self.resume(),
            Packet::SubAck(ack) => {
                assert_eq!(ack.reasons.len(), self.subscribing.len(), "{ack:?}");
                for (filter, reason) in std::mem::take(&mut self.subscribing).into_iter().zip(ack.reasons) {
                    match reason.is_error() {
                        true => self.filters.push(filter),
                        false => self.subscribed(filter),
                    }
                }
            }
            Packet::PubAck(ack) | Packet::PubRec(ack) => self.answered(&ack),
            Packet::PubComp(ack) => assert!(self.released.remove(&ack.id), "{ack:?} answers no PUBREL"),
            Packet::Publish(publish) => self.receive(&publish),
            Packet::PubRel(ack) => {
                let is_early = self.received.iter().skip(1).any(|id| *id == ack.id);
                assert!(
                    !is_early,
                    "{} gets {ack:?} ahead of {:?} (§4.6)",
                    self.name, self.received
                );
                self.received.retain(|id| *id != ack.id);
                self.out.push(Packet::PubComp(Ack::new(ack.id)));
            }
            Packet::PingResp | Packet::Disconnect(_) => {}
            other => panic!("{} has received {other:?}", self.name),
        }
    }

    fn subscribed(&mut self, filter: String) {
        if filter.starts_with("call/") {
            let callers = (self.count..self.count + CALLERS).filter(|_| self.random.bool());
            let topics = BTreeSet::from_iter(callers.map(|caller| filter.replace('+', &format!("roamer{caller}"))));
            self.calls.topics.lock().expect("a lock").extend(topics);
            self.calls.made.notify_waiters();
        }
        self.record(What::MqttSubscribed { filter });
    }

    fn answered(&mut self, ack: &Ack) {
        let message = self.unanswered.remove(&ack.id).expect("a message is answered once");
        if ack.reason.is_error() {
            return;
        }
        self.record(What::MqttAcknowledged { number: message.number });
        if message.qos == 2 {
            self.released.insert(ack.id);
            self.out.push(Packet::PubRel(Ack::new(ack.id)));
        }
    }

    fn receive(&mut self, publish: &Publish) {
        match publish.qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => self.withhold(publish),
            QoS::ExactlyOnce => self.out.push(Packet::PubRec(Ack::new(publish.id))),
        }
        if publish.qos == QoS::ExactlyOnce {
            if self.received.contains(&publish.id) {
                return;
            }
            self.received.push(publish.id);
        }
        let topic = publish.topic.as_str();
        self.record(What::MqttReceived {
            from: topic.split('/').nth(1).expect("a name").to_owned(),
            message: MqttMessage {
                number: String::from_utf8_lossy(&publish.payload).parse().expect("a number"),
                topic: topic.to_owned(),
                qos: publish.qos as u8,
                retain: publish.retain,
            },
        });
    }

    /// Keeps the PUBACK back. A message that had none on an earlier connection must come as a repeat (MQTT 5 §4.4).
    fn withhold(&mut self, publish: &Publish) {
        let named = (publish.topic.as_str().to_owned(), publish.payload.to_vec());
        let identifiers = self.identifiers.entry(named.clone()).or_default();
        let is_repeat = !identifiers.insert(publish.id) && publish.dup;
        if self.owed.remove(&named) && !is_repeat && !publish.retain {
            let what = format!("gets a message of {} again as a new one", named.0);
            self.devices.suffer(&self.name, &what);
        }
        self.withheld.push((publish.id, named));
    }

    fn record(&self, what: What) {
        self.devices.record(&self.name, what);
    }
}
