//! MQTT against any broker: the counterparts of `messages`, `fanout`, `telemetry` and `idle`.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    convert::Infallible,
    rc::Rc,
    time::Instant,
};

use anyhow::bail;
use clap::{Args, value_parser};
use heronry_mqtt::{Ack, Packet, Publish, QoS, Text};
use tokio::{sync::Notify, task::JoinSet, time::Interval};

use super::{
    idle::{self, Idle},
    messages::{self, Messages},
};
use crate::{
    fleet::{Fleet, together},
    mqtt::{Client, DEFAULT_SERVER},
    options::{IdleOptions, OutputOptions, ServerOptions, TrafficOptions},
    pubsub::Service,
    report::Report,
    traffic::Tally,
};

const CONCURRENT_LOGINS: usize = 32;
/// A payload begins with its number, in so many digits.
const DIGITS: usize = 12;

/// MQTT clients publish, each to a topic of its own (`--pairs` of them): CPU time per delivered message, latencies, messages per second.
#[derive(Debug, Args)]
#[command(mut_arg("server", |server| server.default_value(DEFAULT_SERVER)))]
pub struct MqttOptions {
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub server: ServerOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub output: OutputOptions,
    #[command(flatten)]
    #[allow(missing_docs, reason = "options common to scenarios")]
    pub traffic: TrafficOptions,
    /// Subscribers of each topic. A message is in flight until the last of them has it.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..))]
    pub subscribers: u32,
    /// With 1, a message is also in flight until its PUBACK, and subscribers have persistent sessions, which stay on the broker.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(0..=1))]
    pub qos: u8,
}

/// What a publisher and its subscribers share.
struct Topic {
    name: Text,
    qos: QoS,
    subscribers: u32,
    /// Messages that all subscribers have.
    completed: Cell<usize>,
    /// Of each later one: when it was published, and how many subscribers lack it.
    in_flight: RefCell<VecDeque<(Instant, u32)>>,
    has_room: Notify,
}

/// Connects, subscribes and measures.
///
/// # Errors
/// When a client is refused or loses its connection.
pub async fn run(options: &MqttOptions) -> anyhow::Result<Report<Messages>> {
    let (fleet, traffic) = (Fleet::new(&options.server, false)?, &options.traffic);
    let clients = traffic.pairs.saturating_mul(1 + options.subscribers as usize);
    fleet.check_room(clients)?;
    let prefix = Service::new_node();
    let topic = |number| Rc::new(Topic::new(format!("{prefix}/{number}"), options));
    let topics: Vec<_> = (0..traffic.pairs).map(topic).collect();
    let join =
        |number: usize| Rc::clone(&topics[number % topics.len()]).join(fleet.clone(), number, number >= topics.len());
    let clients = together(0..clients, CONCURRENT_LOGINS, join, |_| {}).await?;

    let (tally, mut running) = (Rc::new(Tally::default()), JoinSet::new());
    for (number, (client, topic)) in clients.into_iter().zip(topics.iter().cloned().cycle()).enumerate() {
        match number < topics.len() {
            true => running.spawn_local(topic.publish(client, traffic.clone(), traffic.pace(number))),
            false => running.spawn_local(topic.receive(client, Rc::clone(&tally))),
        };
    }
    let (mut found, verdict) = tokio::select! {
        found = messages::watch(traffic, &tally, options.server.process()) => found?,
        Some(stopped) = running.join_next() => match stopped?? {},
    };
    found.pairs = traffic.pairs;
    Ok(Report::new("mqtt", found, verdict))
}

/// Opens connections step by step and reads the broker's memory at each.
///
/// # Errors
/// As [`idle::run`].
pub async fn idle(options: &IdleOptions) -> anyhow::Result<Report<Idle>> {
    let open = |fleet: Fleet, number| async move {
        let mut client = Client::connect(&fleet, number, None).await?;
        Ok(async move { while client.read().await.is_ok() {} })
    };
    idle::measure("mqtt-idle", options, open).await
}

impl Topic {
    fn new(name: String, options: &MqttOptions) -> Self {
        Self {
            name: name.into(),
            qos: if options.qos == 0 {
                QoS::AtMostOnce
            } else {
                QoS::AtLeastOnce
            },
            subscribers: options.subscribers,
            completed: Cell::new(0),
            in_flight: RefCell::default(),
            has_room: Notify::new(),
        }
    }

    fn is_acknowledged(&self) -> bool {
        self.qos == QoS::AtLeastOnce
    }

    async fn join(self: Rc<Self>, fleet: Fleet, number: usize, subscribes: bool) -> anyhow::Result<Client> {
        let session = (subscribes && self.is_acknowledged()).then(|| format!("{}-{number}", Service::new_node()));
        let mut client = Client::connect(&fleet, number, session).await?;
        if subscribes {
            client.subscribe(self.name.clone(), self.qos).await?;
        }
        Ok(client)
    }

    async fn publish(
        self: Rc<Self>,
        mut client: Client,
        traffic: TrafficOptions,
        mut pace: Option<Interval>,
    ) -> anyhow::Result<Infallible> {
        let (mut next, mut unacknowledged) = (0, 0_usize);
        loop {
            let in_flight = unacknowledged.max(next - self.completed.get());
            for _ in in_flight..traffic.window as usize {
                if let Some(pace) = &mut pace {
                    pace.tick().await;
                }
                client.queue(&self.message(next, traffic.body_bytes));
                self.in_flight
                    .borrow_mut()
                    .push_back((Instant::now(), self.subscribers));
                unacknowledged += usize::from(self.is_acknowledged());
                next += 1;
            }
            client.flush().await?;
            let packets = tokio::select! {
                () = self.has_room.notified() => continue,
                packets = client.read() => packets?,
            };
            let acknowledgements = packets.iter().filter(|packet| matches!(packet, Packet::PubAck(_)));
            unacknowledged = unacknowledged.saturating_sub(acknowledgements.count());
        }
    }

    fn message(&self, number: usize, bytes: usize) -> Packet {
        let mut payload = format!("{number:0DIGITS$}").into_bytes();
        payload.resize(bytes.max(DIGITS), b'x');
        Packet::Publish(Publish {
            qos: self.qos,
            topic: self.name.clone(),
            id: (number % usize::from(u16::MAX)) as u16 + 1,
            payload: payload.into(),
            ..Publish::default()
        })
    }

    async fn receive(self: Rc<Self>, mut client: Client, tally: Rc<Tally>) -> anyhow::Result<Infallible> {
        let mut expected = 0;
        loop {
            for packet in client.read().await? {
                let Packet::Publish(message) = packet else {
                    bail!("a subscriber received {packet:?}")
                };
                if message.qos == QoS::AtLeastOnce {
                    client.queue(&Packet::PubAck(Ack::new(message.id)));
                }
                if number(&message.payload) == Some(expected)
                    && let Some(published) = self.arrived(expected)
                {
                    tally.latencies.borrow_mut().record(published.elapsed());
                    tally.received.set(tally.received.get() + 1);
                    expected += 1;
                } else {
                    tally.misplaced.set(tally.misplaced.get() + 1);
                }
            }
            client.flush().await?;
        }
    }

    /// One more subscriber has this message. When it was published; `None`: it is not in flight.
    fn arrived(&self, number: usize) -> Option<Instant> {
        let mut in_flight = self.in_flight.borrow_mut();
        let (published, lacking) = in_flight.get_mut(number.checked_sub(self.completed.get())?)?;
        let published = *published;
        *lacking -= 1;
        if in_flight.pop_front_if(|(_, lacking)| *lacking == 0).is_some() {
            self.completed.set(self.completed.get() + 1);
            self.has_room.notify_one();
        }
        Some(published)
    }
}

fn number(payload: &[u8]) -> Option<usize> {
    std::str::from_utf8(payload.get(..DIGITS)?).ok()?.parse().ok()
}
