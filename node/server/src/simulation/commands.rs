//! A valve, and an operator that commands it at any node, and repeats what is not confirmed. Each key makes one command,
//! which comes in order, and whose state is true. It comes once at most to a clean session. A persistent one loses none,
//! although each of its links dies unnoticed, and with QoS 2 gets none twice.

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use heronry_broker::{
    browse::{Browse, Browsing, Search},
    commands::{ANSWERS, Command, Order, Request, State, What},
    shard::{Administer, Administered, Inspect},
};
use heronry_mqtt::{Ack, Connect, Packet, Property, Publish, QoS, Subscribe, SubscriptionOptions};
use heronry_node_control::Broker as _;
use heronry_xmpp::jid::{BareJid, slot};
use tokio::time::{Instant, sleep, timeout_at};

use super::{
    device::PASSWORD,
    mqtt::Link,
    net::{HostId, Plug},
    world::{STEP, World},
};

const VALVE: &str = "valve@localhost";

/// Milliseconds from one request of the operator to the next.
const ASK_EVERY: u64 = 700;

/// Commands of a world: all may be open, and all are kept.
const COMMANDS_MAX: u32 = 100;

/// How long the valve stays connected.
const AWAKE: Duration = Duration::from_secs(6);

/// How long the link of a persistent session then stays dead, which is longer than the time for an answer.
const DEAD: Duration = Duration::from_secs(4);

/// Both, as the world looks at them. Clones are handles.
#[derive(Clone, Default)]
pub(super) struct Commands(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// The QoS of the valve's subscription, if its session is persistent.
    persistent: Option<QoS>,
    /// The identifiers of its messages with QoS 2 that wait for PUBREL.
    unreleased: BTreeSet<u16>,
    /// The commands up to this number, which is their key and their payload, are confirmed.
    confirmed: u32,
    /// The numbers that the valve has got.
    got: Vec<u32>,
    /// The last list, the newest first.
    listed: Vec<Command>,
}

impl Commands {
    /// Makes the account, and waits until the valve has its first command.
    pub(super) fn start(world: &mut World) -> Self {
        world.add_accounts(vec![BareJid::parse(VALVE).expect("an address")]);
        let commands = Self::default();
        commands.seen().persistent = match world.has("commands with QoS 2", 3) {
            true => Some(QoS::ExactlyOnce),
            false => world.has("commands for a sleeper", 2).then_some(QoS::AtLeastOnce),
        };
        world.spawn(|plug| commands.clone().run(plug, world.edges()));
        world.until("the valve has a command", |world| {
            commands.step(world);
            !commands.seen().got.is_empty()
        });
        commands
    }

    /// The operator sends the first command that is not confirmed, if it is time for that.
    pub(super) fn step(&self, world: &World) {
        let number = (self.seen().confirmed + 1).min(COMMANDS_MAX);
        let order = Order {
            key: number.to_string(),
            topic: "valve/do/${id}".to_owned(),
            payload: number.to_string().into(),
            answer_topic: "valve/done/${id}".to_owned(),
            timeout_millis: 3_000,
            ..Order::default()
        };
        self.ask(world, What::Send(Box::new(order)), move |seen, _| {
            seen.confirmed = seen.confirmed.max(number);
        });
    }

    /// Waits until all have ended, unless a wrong clock may hold their time-outs, and compares them with what the valve got.
    pub(super) fn judge(&self, world: &mut World) {
        let is_timely = world.devices.timely.load(Ordering::Acquire);
        let all = Search {
            limit: 2 * COMMANDS_MAX,
            ..Search::default()
        };
        world.until("all commands have ended", |world| {
            self.ask(world, What::List(all.clone()), |seen, listed| seen.listed = listed);
            let seen = self.seen();
            seen.listed.len() >= seen.confirmed.max(1) as usize
                && seen.listed.iter().all(|it| it.ended != 0 || !is_timely)
        });
        let seen = self.seen();
        let may_repeat = seen.persistent == Some(QoS::AtLeastOnce);
        assert!(
            seen.got
                .is_sorted_by(|one, next| one < next || (may_repeat && one == next)),
            "the valve got {:?}",
            seen.got
        );
        for (number, command) in (1..).zip(seen.listed.iter().rev()) {
            let is_true = match command.state() {
                State::Answered => {
                    seen.got.contains(&number) && command.answer.as_ref() == Some(&command.order.payload)
                }
                State::Unanswered if seen.persistent.is_some() && is_timely => {
                    command.attempts == 1 && command.acknowledged != 0 && seen.got.contains(&number)
                }
                State::Unanswered => command.attempts == 1,
                State::Expired => !is_timely && !seen.got.contains(&number),
                _ => command.ended == 0,
            };
            assert!(
                is_true && command.order.key == number.to_string(),
                "{command:?}, and the valve got {:?}",
                seen.got
            );
        }
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the machines in turn, and waits for none.
    fn ask(&self, world: &World, what: What, take: impl FnOnce(&mut Seen, Vec<Command>) + Send + 'static) {
        let host = world
            .hosts
            .values()
            .nth((world.now / ASK_EVERY) as usize % world.hosts.len());
        let host = host.filter(|host| world.now % ASK_EVERY < STEP && host.stopped.is_none() && host.is_open());
        let Some((node, runtime)) = host.and_then(|host| host.node().zip(host.runtime())) else {
            return;
        };
        let (commands, device, what) = (self.clone(), VALVE.to_owned(), Some(what));
        let what = Some(Browse::Commands(Request { device, what }));
        runtime.spawn(async move {
            let (broker, request) = (node.broker(), Administer::Inspect(Inspect::Browse(Browsing { what })));
            let Ok(shard) = broker.shard_map().map(|map| map.shard_of(slot(VALVE))) else {
                return;
            };
            if let Ok(Administered::Findings(found)) = broker.ask_shard(shard, request).await
                && let Some(found) = found.browsed.filter(|found| found.refusal.is_none())
            {
                take(&mut commands.seen(), found.commands);
            }
        });
    }

    async fn run(self, plug: Plug, edges: Vec<HostId>) {
        for edge in edges.into_iter().cycle() {
            let ends = Instant::now() + AWAKE;
            if let Ok(Ok(mut link)) = timeout_at(ends, Link::dial(&plug, edge)).await {
                let _ = timeout_at(ends, self.live(&mut link)).await;
                let is_persistent = self.seen().persistent.is_some();
                if is_persistent {
                    sleep(DEAD).await;
                }
            }
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// It answers at its answer topic and at the Response Topic in turn.
    async fn live(&self, link: &mut Link) -> io::Result<()> {
        let (persistent, qos) = (self.seen().persistent, QoS::AtLeastOnce);
        let mut packets = vec![Packet::Connect(Box::new(Connect {
            client_id: "valve".into(),
            username: Some("valve".into()),
            password: Some(PASSWORD.into()),
            properties: persistent
                .map(|_| Property::SessionExpiry(u32::MAX))
                .into_iter()
                .collect(),
            ..Connect::default()
        }))];
        loop {
            link.write(&mut packets).await?;
            for packet in link.read().await? {
                match packet {
                    Packet::ConnAck(_) => packets.push(Packet::Subscribe(Subscribe {
                        id: u16::MAX,
                        filters: vec![(
                            "valve/do/+".into(),
                            SubscriptionOptions {
                                qos: persistent.unwrap_or(qos),
                                ..SubscriptionOptions::default()
                            },
                        )],
                        ..Subscribe::default()
                    })),
                    Packet::PubRel(Ack { id, .. }) => {
                        self.seen().unreleased.remove(&id);
                        packets.push(Packet::PubComp(Ack::new(id)));
                    }
                    Packet::Publish(Publish {
                        id,
                        topic,
                        payload,
                        qos: delivered,
                        ..
                    }) => {
                        let is_once = delivered == QoS::ExactlyOnce;
                        let ack = if is_once {
                            Packet::PubRec(Ack::new(id))
                        } else {
                            Packet::PubAck(Ack::new(id))
                        };
                        if is_once && !self.seen().unreleased.insert(id) {
                            packets.push(ack);
                            continue;
                        }
                        let number: u16 = String::from_utf8_lossy(&payload).parse().expect("a number");
                        self.seen().got.push(number.into());
                        let answers = [ANSWERS, "valve/done/"][usize::from(number % 2)];
                        let topic = topic.as_str().replace("valve/do/", answers).into();
                        packets.push(Packet::Publish(Publish {
                            id: number,
                            qos,
                            topic,
                            payload,
                            ..Publish::default()
                        }));
                        packets.push(ack);
                    }
                    _ => {}
                }
            }
        }
    }
}
