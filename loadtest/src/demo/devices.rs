//! The MQTT clients of the demo: pumps, meters, a valve and their backend, some of them with a fault.

use std::{net::SocketAddr, ops::RangeInclusive, time::Duration};

use anyhow::Context as _;
use heronry_client::connection::Transport;
use heronry_mqtt::{Ack, Connect, Outcome, Packet, Publish, QoS, Subscribe, SubscriptionOptions, Will};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{DEVICE_ROLE, swinging};
use crate::mqtt::Client;

/// A second domain, with quotas.
pub(super) const TENANT: &str = "harbour.example";

/// How long the broker may take to answer.
const PATIENCE: Duration = Duration::from_secs(30);

/// The time from one round of a client's values to the next.
const ROUND: Duration = Duration::from_secs(2);

pub(super) const SITES: [&str; 2] = ["south", "north"];

/// The numbers of the first domain's pumps.
pub(super) const PUMPS: RangeInclusive<u32> = 1..=6;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Publishes a number and a JSON object, both retained, reports to its twin, and answers commands.
    Pump,
    /// A pump whose link breaks again and again, which causes its will.
    FlakyPump,
    /// Publishes a number with QoS 0.
    Meter,
    /// A meter that publishes at a site that is not its own.
    StrayMeter,
    /// A meter with a wrong password.
    LockedMeter,
    /// Connects once a minute; its session keeps its commands meanwhile.
    Valve,
    /// Subscribes to everything, and gives the valve its commands.
    Backend,
}

pub(super) struct Device {
    kind: Kind,
    number: u32,
    name: String,
    pub(super) site: &'static str,
    domain: String,
    password: String,
    server: SocketAddr,
    firmware: &'static str,
    /// Those that it has got and not answered.
    commands: Vec<bytes::Bytes>,
}

impl Device {
    /// The whole fleet.
    pub(super) fn all(server: SocketAddr, domain: &str, password: &str) -> Vec<Self> {
        let groups = [
            (Kind::Valve, "valve", 1..=1, domain),
            (Kind::Backend, "backend", 1..=1, domain),
            (Kind::Pump, "pump", 1..=5, domain),
            (Kind::FlakyPump, "pump", 6..=6, domain),
            (Kind::Meter, "meter", 1..=10, domain),
            (Kind::StrayMeter, "meter", 11..=11, domain),
            (Kind::LockedMeter, "meter", 12..=12, domain),
            (Kind::Pump, "bilge-pump", 1..=3, TENANT),
        ];
        let group = groups.into_iter().flat_map(|(kind, class, numbers, domain)| {
            numbers.map(move |number: u32| Self {
                kind,
                number,
                name: format!("{class}-{number}"),
                site: SITES[number as usize % SITES.len()],
                domain: domain.to_owned(),
                password: password.to_owned(),
                server,
                firmware: if number < 3 { "1.9.0" } else { "2.0.4" },
                commands: Vec::new(),
            })
        });
        group.collect()
    }

    pub(super) fn account(&self) -> String {
        format!("{}@{}", self.name, self.domain)
    }

    pub(super) const fn role(&self) -> &'static str {
        match self.kind {
            Kind::Backend => "demo-backend",
            _ => DEVICE_ROLE,
        }
    }

    /// The first connection; `None` for the device that is meant to be refused.
    pub(super) async fn begin(&mut self) -> anyhow::Result<Option<Client>> {
        match self.connect().await {
            Err(_) if self.kind == Kind::LockedMeter => Ok(None),
            connected => connected
                .map(Some)
                .with_context(|| format!("connecting {}", self.account())),
        }
    }

    /// Works, and comes back after each end of its connection, also one that an operator has caused.
    pub(super) async fn live(mut self, mut connection: Option<Client>) {
        let pause = match self.kind {
            Kind::Valve => 60,
            Kind::FlakyPump | Kind::LockedMeter => 15,
            _ => 5,
        };
        loop {
            if let Some(client) = connection {
                // The console shows why it has ended.
                let _ = self.work(client).await;
            }
            sleep(Duration::from_secs(pause)).await;
            connection = self.connect().await.ok();
        }
    }

    async fn connect(&mut self) -> anyhow::Result<Client> {
        let password = match self.kind {
            Kind::LockedMeter => "forgotten",
            _ => &self.password,
        };
        let connect = Connect {
            client_id: self.name.as_str().into(),
            clean_start: self.kind != Kind::Valve,
            keep_alive: 30,
            username: Some(self.account().into()),
            password: Some(password.to_owned().into()),
            will: Some(Will {
                topic: self.topic("status").into(),
                payload: "offline".into(),
                qos: QoS::AtLeastOnce,
                retain: true,
                ..Will::default()
            }),
            ..Connect::default()
        };
        let mut client = Client::log_in(Transport::connect(self.server, None, PATIENCE).await?, connect).await?;
        let (filter, qos) = match self.kind {
            Kind::Backend => ("plant/#".to_owned(), QoS::AtMostOnce),
            _ => (self.topic("command"), QoS::AtLeastOnce),
        };
        let options = SubscriptionOptions {
            qos,
            ..SubscriptionOptions::default()
        };
        client.queue(&Packet::Subscribe(Subscribe {
            id: 1,
            filters: vec![(filter.into(), options)],
            ..Subscribe::default()
        }));
        self.publish(&mut client, retained(self.topic("status"), "online"))
            .await?;
        if self.is_pump() {
            let thing = json!({ "tags": pump_tags(&self.name, self.number) });
            self.publish(&mut client, passing("$things/register".to_owned(), thing))
                .await?;
        }
        Ok(client)
    }

    /// Publishes round after round, until the connection ends or is meant to.
    async fn work(&mut self, mut client: Client) -> anyhow::Result<()> {
        let rounds = match self.kind {
            Kind::Valve => 1,
            Kind::FlakyPump => 10,
            _ => u32::MAX,
        };
        for round in 0..rounds {
            let next = Instant::now() + ROUND;
            for value in self.values(round) {
                self.publish(&mut client, value).await?;
            }
            for command in std::mem::take(&mut self.commands) {
                let answer = self.obey(&command);
                self.publish(&mut client, passing(self.topic("answer"), answer)).await?;
            }
            while let Ok(packets) = timeout_at(next, client.read()).await {
                self.acknowledge(&mut client, &packets?).await?;
            }
        }
        if self.kind == Kind::Valve {
            self.publish(&mut client, retained(self.topic("status"), "asleep"))
                .await?;
            client.queue(&Packet::Disconnect(Outcome::default()));
        }
        Ok(client.flush().await?)
    }

    fn values(&self, round: u32) -> Vec<Publish> {
        let around = |mean: f64| swinging(mean, self.number);
        let flow = |topic: String| Publish {
            topic: topic.into(),
            payload: around(40.0 + f64::from(self.number)).to_string().into(),
            ..Publish::default()
        };
        match self.kind {
            Kind::Pump | Kind::FlakyPump => {
                let state = json!({ "running": true, "rpm": around(1450.0) as u32, "celsius": around(52.0) });
                let report = json!({ "version": self.firmware, "battery": 100 - 14 * self.number });
                vec![
                    retained(self.topic("pressure"), around(4.2)),
                    retained(self.topic("state"), state),
                    passing("$things/report".to_owned(), report),
                ]
            }
            Kind::Meter | Kind::LockedMeter => vec![flow(self.topic("flow"))],
            Kind::StrayMeter => vec![flow(format!("plant/east/{}/flow", self.name))],
            Kind::Valve => vec![retained(self.topic("position"), around(60.0).round())],
            Kind::Backend if round.is_multiple_of(5) => {
                let command = json!({ "open_percent": around(60.0) as u32 });
                vec![passing(format!("plant/{}/valve-1/command", self.site), command)]
            }
            Kind::Backend => Vec::new(),
        }
    }

    fn is_pump(&self) -> bool {
        matches!(self.kind, Kind::Pump | Kind::FlakyPump)
    }

    /// Carries a command out, and returns the answer.
    fn obey(&mut self, command: &[u8]) -> &'static str {
        match command {
            b"log" => "06:00 started; 06:02 pressure reached; no faults",
            b"update" => {
                self.firmware = "2.1.0";
                "updating"
            }
            _ => "unknown: try log or update",
        }
    }

    /// Sends a message, and waits for the acknowledgement that its QoS asks for.
    async fn publish(&mut self, client: &mut Client, message: Publish) -> anyhow::Result<()> {
        let mut is_done = message.qos == QoS::AtMostOnce;
        client.queue(&Packet::Publish(message));
        client.flush().await?;
        while !is_done {
            let packets = timeout(PATIENCE, client.read()).await.context("no acknowledgement")??;
            is_done = packets.iter().any(|packet| matches!(packet, Packet::PubAck(_)));
            self.acknowledge(client, &packets).await?;
        }
        Ok(())
    }

    async fn acknowledge(&mut self, client: &mut Client, packets: &[Packet]) -> std::io::Result<()> {
        for packet in packets {
            let Packet::Publish(message) = packet else { continue };
            if message.qos == QoS::AtLeastOnce {
                client.queue(&Packet::PubAck(Ack::new(message.id)));
            }
            if self.is_pump() {
                self.commands.push(message.payload.clone());
            }
        }
        client.flush().await
    }

    fn topic(&self, leaf: &str) -> String {
        format!("plant/{}/{}/{leaf}", self.site, self.name)
    }
}

/// A retained value with QoS 1. One is in flight at a time, so all have the same identifier.
fn retained(topic: String, value: impl ToString) -> Publish {
    Publish {
        topic: topic.into(),
        payload: value.to_string().into(),
        qos: QoS::AtLeastOnce,
        retain: true,
        id: 2,
        ..Publish::default()
    }
}

/// The same, not retained.
fn passing(topic: String, value: impl ToString) -> Publish {
    Publish {
        retain: false,
        ..retained(topic, value)
    }
}

/// What a pump registers with, and is claimed by.
pub(super) fn pump_tags(name: &str, number: u32) -> Value {
    let model = if number < 5 { "P-200" } else { "P-450" };
    json!({ "CLASS": "pump", "MODEL": model, "KEY": format!("demo-{name}") })
}
