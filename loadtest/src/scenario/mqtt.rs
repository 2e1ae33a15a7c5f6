//! MQTT against any broker: the counterparts of `messages`, `fanout`, `telemetry` and `idle`.

use std::{
    cell::{Cell, RefCell},
    collections::{HashMap, VecDeque},
    convert::Infallible,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::bail;
use clap::{ArgGroup, Args, value_parser};
use heronry_mqtt::{Ack, Packet, Publish, QoS, Text};
use tokio::{sync::Notify, task::JoinSet, time::sleep};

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
/// What is in flight counts as lost when no message has arrived for this long.
const PATIENCE: Duration = Duration::from_secs(10);

/// MQTT clients publish, each to topics of its own (`--pairs` of them): CPU time per delivered message, latencies, messages per second,
/// and messages that are lost or out of their publisher's order.
#[derive(Debug, Args)]
#[command(mut_arg("server", |server| server.default_value(DEFAULT_SERVER)))]
#[command(group(ArgGroup::new("below").args(["wildcard", "by_name"]).multiple(true)))]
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
    /// All publishers have the same subscribers, whose filter ends with `#`.
    #[arg(long)]
    pub wildcard: bool,
    /// These are the members of a shared subscription, so each message reaches one of them.
    #[arg(long, requires = "wildcard")]
    pub shared: bool,
    /// These are the members of a new consumer of this stream, which must be empty and record all topics.
    #[arg(long, value_name = "NAME", requires = "wildcard", conflicts_with = "shared")]
    pub stream: Option<String>,
    /// Topics among which each publisher takes turns, like a bridge. The warm-up begins after the first turn, which creates them.
    #[arg(long, default_value_t = 1, requires = "below", value_parser = value_parser!(u32).range(1..=1_000_000))]
    pub topics: u32,
    /// The second level of a topic is its publisher's user name, as access rules often want. A subscriber's filter ends with `#`.
    #[arg(long)]
    pub by_name: bool,
}

/// What all clients of a run share. Topics are `PREFIX/NUMBER` or `PREFIX/USER/NUMBER`, and each publisher has a range of the
/// numbers.
struct Load {
    prefix: String,
    /// What gives the user names in topics, if they have any.
    named_by: Option<ServerOptions>,
    qos: QoS,
    traffic: TrafficOptions,
    /// Topics of each publisher.
    topics: usize,
    /// Deliveries of each message.
    copies: u32,
    publishers: Vec<Publisher>,
    tally: Tally,
    /// The measured time is over, and publishers send no more.
    is_over: Cell<bool>,
}

/// The messages of one publisher, which are numbered across its topics.
#[derive(Default)]
struct Publisher {
    /// Messages that all subscribers have.
    completed: Cell<usize>,
    /// Of each later one: when it was published, and how many subscribers lack it.
    in_flight: RefCell<VecDeque<(Instant, u32)>>,
    has_room: Notify,
}

/// For each publisher, the number after the highest that one subscriber has received.
type Positions = HashMap<usize, usize>;

/// Connects, subscribes and measures.
///
/// # Errors
/// When a client is refused or loses its connection.
pub async fn run(options: &MqttOptions) -> anyhow::Result<Report<Messages>> {
    let (fleet, pairs) = (Fleet::new(&options.server, false)?, options.traffic.pairs);
    let audiences = if options.wildcard { 1 } else { pairs };
    let clients = pairs.saturating_add(audiences.saturating_mul(options.subscribers as usize));
    fleet.check_room(clients)?;
    let load = Rc::new(Load::new(options));
    let join = |number| {
        let filter = (number >= pairs).then(|| options.filter(&load.prefix, number % audiences));
        join(fleet.clone(), number, filter, load.qos)
    };
    let clients = together(0..clients, CONCURRENT_LOGINS, join, |_| {}).await?;

    let mut running = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        match number < pairs {
            true => running.spawn_local(Rc::clone(&load).publish(client, number)),
            false => running.spawn_local(Rc::clone(&load).receive(client)),
        };
    }
    tokio::select! {
        report = load.measure(&options.server) => report,
        Some(stopped) = running.join_next() => match stopped?? {},
    }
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

/// Connects a publisher, or with a filter a subscriber.
async fn join(fleet: Fleet, number: usize, filter: Option<Text>, qos: QoS) -> anyhow::Result<Client> {
    let is_persistent = filter.is_some() && qos == QoS::AtLeastOnce;
    let session = is_persistent.then(|| format!("{}-{number}", Service::new_node()));
    let mut client = Client::connect(&fleet, number, session).await?;
    if let Some(filter) = filter {
        client.subscribe(filter, qos).await?;
    }
    Ok(client)
}

impl MqttOptions {
    /// The filter of a publisher's subscribers.
    fn filter(&self, prefix: &str, publisher: usize) -> Text {
        if let Some(stream) = &self.stream {
            return format!("$queue/{stream}/{prefix}").into();
        }
        match (self.wildcard, self.shared) {
            (_, true) => format!("$share/{prefix}/{prefix}/#").into(),
            (true, false) => format!("{prefix}/#").into(),
            (false, false) if self.by_name => format!("{prefix}/{}/#", self.server.user(publisher)).into(),
            (false, false) => format!("{prefix}/{publisher}").into(),
        }
    }
}

impl Load {
    fn new(options: &MqttOptions) -> Self {
        Self {
            prefix: Service::new_node(),
            named_by: options.by_name.then(|| options.server.clone()),
            qos: if options.qos == 0 {
                QoS::AtMostOnce
            } else {
                QoS::AtLeastOnce
            },
            traffic: options.traffic.clone(),
            topics: options.topics as usize,
            copies: match options.shared || options.stream.is_some() {
                true => 1,
                false => options.subscribers,
            },
            publishers: (0..options.traffic.pairs).map(|_| Publisher::default()).collect(),
            tally: Tally::default(),
            is_over: Cell::new(false),
        }
    }

    async fn measure(&self, server: &ServerOptions) -> anyhow::Result<Report<Messages>> {
        let first_turn = (self.publishers.len() * (self.topics - 1)) as u64 * u64::from(self.copies);
        self.wait_until(|| self.tally.received.get() >= first_turn).await;
        let (mut found, verdict) = messages::watch(&self.traffic, &self.tally, server.process()).await?;
        self.is_over.set(true);
        self.wait_until(|| self.missing() == 0).await;
        found.pairs = self.publishers.len();
        found.misplaced = self.tally.misplaced.get();
        found.missing = Some(self.missing());
        Ok(Report::new("mqtt", found, verdict))
    }

    /// Waits for a condition, as long as messages arrive.
    async fn wait_until(&self, holds: impl Fn() -> bool) {
        let (mut received, mut since) = (self.tally.received.get(), Instant::now());
        while !holds() && since.elapsed() < PATIENCE {
            sleep(Duration::from_millis(10)).await;
            if self.tally.received.get() > received {
                (received, since) = (self.tally.received.get(), Instant::now());
            }
        }
    }

    /// Deliveries that are still to come.
    fn missing(&self) -> u64 {
        self.publishers.iter().map(Publisher::missing).sum()
    }

    async fn publish(self: Rc<Self>, mut client: Client, index: usize) -> anyhow::Result<Infallible> {
        let (publisher, mut pace) = (&self.publishers[index], self.traffic.pace(index));
        let topics = self.topics_of(index);
        let (mut next, mut unacknowledged) = (0, 0_usize);
        loop {
            let in_flight = unacknowledged.max(next - publisher.completed.get());
            for _ in in_flight..self.traffic.window as usize {
                if let Some(pace) = &mut pace {
                    pace.tick().await;
                }
                if self.is_over.get() {
                    break;
                }
                client.queue(&Packet::Publish(self.message(&topics, next)));
                publisher.sent(self.copies);
                unacknowledged += usize::from(self.qos == QoS::AtLeastOnce);
                next += 1;
            }
            client.flush().await?;
            let packets = tokio::select! {
                () = publisher.has_room.notified() => continue,
                packets = client.read() => packets?,
            };
            let acknowledgements = packets.iter().filter(|packet| matches!(packet, Packet::PubAck(_)));
            unacknowledged = unacknowledged.saturating_sub(acknowledgements.count());
        }
    }

    fn topics_of(&self, publisher: usize) -> Vec<Text> {
        let numbers = publisher * self.topics..(publisher + 1) * self.topics;
        let name = self
            .named_by
            .as_ref()
            .map(|server| server.user(publisher) + "/")
            .unwrap_or_default();
        numbers
            .map(|number| format!("{}/{name}{number}", self.prefix).into())
            .collect()
    }

    fn message(&self, topics: &[Text], number: usize) -> Publish {
        let mut payload = format!("{number:0DIGITS$}").into_bytes();
        payload.resize(self.traffic.body_bytes.max(DIGITS), b'x');
        Publish {
            qos: self.qos,
            topic: topics[number % topics.len()].clone(),
            id: (number % usize::from(u16::MAX)) as u16 + 1,
            payload: payload.into(),
            ..Publish::default()
        }
    }

    async fn receive(self: Rc<Self>, mut client: Client) -> anyhow::Result<Infallible> {
        let mut positions = Positions::new();
        loop {
            for packet in client.read().await? {
                let Packet::Publish(message) = packet else {
                    bail!("a subscriber received {packet:?}")
                };
                if message.qos == QoS::AtLeastOnce {
                    client.queue(&Packet::PubAck(Ack::new(message.id)));
                }
                if self.count(&message, &mut positions) != Some(true) {
                    self.tally.misplaced.set(self.tally.misplaced.get() + 1);
                }
            }
            client.flush().await?;
        }
    }

    /// Counts a delivery, and says whether it is in its publisher's order. `None`: the message is not in flight.
    fn count(&self, message: &Publish, positions: &mut Positions) -> Option<bool> {
        let index = message.topic.as_str().rsplit_once('/')?.1.parse::<usize>().ok()? / self.topics;
        let number = number(&message.payload)?;
        let published = self.publishers.get(index)?.arrived(number)?;
        self.tally.latencies.borrow_mut().record(published.elapsed());
        self.tally.received.set(self.tally.received.get() + 1);
        let position = positions.entry(index).or_default();
        let is_in_order = number >= *position;
        *position = (*position).max(number + 1);
        Some(is_in_order)
    }
}

impl Publisher {
    fn sent(&self, copies: u32) {
        self.in_flight.borrow_mut().push_back((Instant::now(), copies));
    }

    /// One more subscriber has this message. When it was published; `None`: it is not in flight.
    fn arrived(&self, number: usize) -> Option<Instant> {
        let mut in_flight = self.in_flight.borrow_mut();
        let (published, lacking) = in_flight.get_mut(number.checked_sub(self.completed.get())?)?;
        let published = *published;
        *lacking = lacking.checked_sub(1)?;
        while in_flight.pop_front_if(|(_, lacking)| *lacking == 0).is_some() {
            self.completed.set(self.completed.get() + 1);
            self.has_room.notify_one();
        }
        Some(published)
    }

    fn missing(&self) -> u64 {
        let in_flight = self.in_flight.borrow();
        in_flight.iter().map(|(_, lacking)| u64::from(*lacking)).sum()
    }
}

fn number(payload: &[u8]) -> Option<usize> {
    std::str::from_utf8(payload.get(..DIGITS)?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::options::{Options, Scenario};

    /// Two publishers send three messages each, and `deliveries` arrive as (subscriber, publisher, number). Gives the
    /// deliveries that are misplaced, and how many are missing.
    fn judge(flags: &str, deliveries: &[(usize, usize, usize)]) -> (usize, u64) {
        let line = format!("x mqtt --pairs 2 --wildcard {flags}");
        let Scenario::Mqtt(options) = Options::parse_from(line.split_whitespace()).scenario else {
            panic!("mqtt");
        };
        let (load, mut positions) = (Load::new(&options), [Positions::new(), Positions::new()]);
        for publisher in load.publishers.iter().cycle().take(6) {
            publisher.sent(load.copies);
        }
        let misplaced = deliveries.iter().filter(|&&(subscriber, publisher, number)| {
            let message = load.message(&load.topics_of(publisher), number);
            load.count(&message, &mut positions[subscriber]) != Some(true)
        });
        (misplaced.count(), load.missing())
    }

    #[test]
    fn order_is_that_of_each_publisher_across_its_topics() {
        let in_order = [(0, 1, 0), (0, 1, 1), (0, 0, 0), (0, 0, 1), (0, 1, 2), (0, 0, 2)];
        assert_eq!(judge("--topics 3", &in_order), (0, 0));
        assert_eq!(judge("--topics 3 --by-name", &in_order), (0, 0));
        assert_eq!(judge("--topics 3", &[(0, 1, 1), (0, 1, 0), (0, 1, 2)]), (1, 3));
    }

    #[test]
    fn a_gap_is_missing_and_a_repeat_is_misplaced() {
        assert_eq!(judge("", &[(0, 0, 0), (0, 0, 2)]), (0, 4));
        assert_eq!(judge("", &[(0, 0, 1), (0, 0, 1)]), (1, 5));
        assert_eq!(judge("--subscribers 2", &[(0, 0, 0), (0, 0, 0)]).0, 1);
    }

    #[test]
    fn members_of_a_shared_subscription_may_overtake_each_other_but_get_nothing_twice() {
        let flags = "--shared --subscribers 2";
        assert_eq!(judge(flags, &[(0, 0, 1), (1, 0, 0), (1, 0, 2)]), (0, 3));
        assert_eq!(judge(flags, &[(0, 0, 1), (1, 0, 1)]), (1, 5));
    }
}
