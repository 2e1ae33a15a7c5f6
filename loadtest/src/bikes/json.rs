//! Bikes that are things in JSON, over MQTT or CoAP (`docs/things/things-mqtt.md`, `docs/connect/coap.md`).

use std::{convert::Infallible, net::SocketAddr, time::Duration};

use anyhow::{Context as _, bail};
use heronry_client::{Trust, connection::Transport, jid::BareJid};
use heronry_mqtt::{Ack, Connect, Packet, Publish, QoS};
use serde_json::{Value, json};
use tokio::{
    sync::oneshot,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{PATIENCE, bike::Equipment, coap};
use crate::mqtt;

/// The time between a lost connection and the next.
const RECONNECT_AFTER: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Mqtt,
    Coap,
}

/// What a bike needs to reach the broker.
pub(super) struct Firmware {
    pub(super) protocol: Protocol,
    /// Leads to the protocol's listener with TLS.
    pub(super) phone: SocketAddr,
    pub(super) trust: Trust,
    pub(super) account: BareJid,
    pub(super) password: String,
    pub(super) tags: Value,
    pub(super) report_interval: Duration,
}

/// Gets the outcome of the first registration.
type Registered = oneshot::Sender<anyhow::Result<()>>;

enum Connection {
    /// With the last packet identifier.
    Mqtt(mqtt::Client, u16),
    Coap(coap::Client),
}

impl Firmware {
    /// Serves the bike, and connects again after each loss. Ends when the first connection does not register it.
    pub(super) async fn run(self, mut bike: Equipment, registered: Registered) {
        let mut registered = Some(registered);
        loop {
            let Err(error) = self.serve(&mut bike, &mut registered).await;
            if let Some(registered) = registered.take() {
                let _ = registered.send(Err(error.context(format!("registering {}", self.account))));
                return;
            }
            sleep(RECONNECT_AFTER).await;
        }
    }

    async fn serve(&self, bike: &mut Equipment, registered: &mut Option<Registered>) -> anyhow::Result<Infallible> {
        let mut connection = self.connect().await?;
        let mut reports = interval(self.report_interval);
        reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let events = tokio::select! {
                events = connection.events() => events?,
                _ = reports.tick(), if registered.is_none() => {
                    connection.say("report", &bike.report());
                    Vec::new()
                }
            };
            for event in events {
                match event["event"].as_str().unwrap_or_default() {
                    "registered" => drop(registered.take().map(|registered| registered.send(Ok(())))),
                    "set" => connection.say("answer", &answer(bike, &event)),
                    "error" if registered.is_some() => bail!("{}", event["error"]),
                    _ => {}
                }
            }
            connection.flush().await?;
        }
    }

    /// Connects, registers, and asks for events.
    async fn connect(&self) -> anyhow::Result<Connection> {
        let transport = Transport::connect(self.phone, None, PATIENCE).await?;
        let transport = transport.encrypt(&self.trust, self.account.domain(), false).await?;
        let mut connection = match self.protocol {
            Protocol::Mqtt => {
                let connect = Connect {
                    client_id: "bike".into(),
                    clean_start: true,
                    username: Some(self.account.as_str().into()),
                    password: Some(self.password.clone().into()),
                    ..Connect::default()
                };
                let mut client = mqtt::Client::log_in(transport, connect).await?;
                client.subscribe("$things/events".into(), QoS::AtLeastOnce).await?;
                Connection::Mqtt(client, 0)
            }
            Protocol::Coap => Connection::Coap(coap::Client::new(transport, self.account.as_str(), &self.password)),
        };
        connection.say("register", &json!({"tags": self.tags}));
        if let Connection::Coap(client) = &mut connection {
            client.observe("events");
        }
        connection.flush().await?;
        Ok(connection)
    }
}

impl Connection {
    /// Queues a document for the next [`flush`](Self::flush).
    fn say(&mut self, verb: &str, document: &Value) {
        match self {
            Self::Mqtt(client, id) => {
                *id = *id % u16::MAX + 1;
                client.queue(&Packet::Publish(Publish {
                    qos: QoS::AtLeastOnce,
                    id: *id,
                    topic: format!("$things/{verb}").into(),
                    payload: document.to_string().into(),
                    ..Publish::default()
                }));
            }
            Self::Coap(client) => client.post(verb, document.to_string().into()),
        }
    }

    async fn flush(&mut self) -> std::io::Result<()> {
        match self {
            Self::Mqtt(client, _) => client.flush().await,
            Self::Coap(client) => client.flush().await,
        }
    }

    /// The events among what comes next; the responses of CoAP are written as MQTT has them. Cancel safe.
    async fn events(&mut self) -> anyhow::Result<Vec<Value>> {
        let mut events = Vec::new();
        match self {
            Self::Mqtt(client, _) => {
                for packet in client.read().await? {
                    let Packet::Publish(event) = packet else { continue };
                    if event.qos == QoS::AtLeastOnce {
                        client.queue(&Packet::PubAck(Ack::new(event.id)));
                    }
                    events.push(serde_json::from_slice(&event.payload).context("an event is no JSON")?);
                }
            }
            Self::Coap(client) => match client.read().await? {
                Some((path, _)) if path == "register" => events.push(json!({"event": "registered"})),
                Some((_, payload)) => events.extend(serde_json::from_slice::<Value>(&payload).ok()),
                None => {}
            },
        }
        Ok(events)
    }
}

fn answer(bike: &mut Equipment, request: &Value) -> Value {
    let mut values = request["values"].as_object().into_iter().flatten();
    match values.try_for_each(|(name, value)| bike.set(name, value)) {
        Ok(()) => json!({"id": request["id"]}),
        Err(error) => json!({"id": request["id"], "error": error}),
    }
}
