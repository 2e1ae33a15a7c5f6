//! MQTT in the world: `topics` and `sessions` by the standard, `xmpp` across protocols, `faults` while leaders, edges
//! and sockets die.

mod actors;
mod anonymous;
mod browsing;
mod commands;
mod contracts;
mod devices;
mod domains;
mod exactly_once;
pub(crate) mod faults;
mod finding;
mod fleets;
mod formats;
mod groups;
mod identities;
mod imports;
mod index;
mod labels;
mod leases;
mod offices;
mod operators;
mod order;
mod owner_copies;
mod owner_loans;
mod owner_sales;
mod owners;
mod policy;
mod queues;
pub(crate) mod quotas;
mod repeats;
mod requests;
mod returning;
mod rollouts;
mod routes;
pub(crate) mod rules;
pub(crate) mod rules_in_xmpp;
mod sessions;
mod shadows;
mod shapes;
mod silent;
mod sleeping;
mod sparkplug;
mod splits;
mod splits_in_xmpp;
pub(crate) mod standing;
mod things;
mod topics;
mod unheard;
mod usage;
mod values;
mod waiting;
mod wills;
mod xmpp;

use std::time::Duration;

use crate::world::World;
use heronry_broker::tables::Table;
use heronry_broker::testkit::conversation::{self, Conversation, Stage};
use heronry_broker::testkit::{Stall, Topology};
use heronry_mqtt::{Connect, Packet, Property, Publish, QoS, Reason, Subscribe, SubscriptionOptions, Will};
use heronry_xmpp::jid::FullJid;
use heronry_xmpp::xml::{Element, Limits, StreamPrefixes};

/// Accounts, at least one in each shard. Each has the XMPP resource `desk`.
pub(crate) const USERS: [&str; 6] = ["ann", "bob", "cy", "dan", "eve", "fay"];

/// The tables that these tests back up and restore.
pub(crate) const TABLES: [Table; 11] = [
    Table::MqttSession,
    Table::MqttSubscription,
    Table::MqttFilter,
    Table::MqttQueue,
    Table::MqttReceived,
    Table::MqttRoute,
    Table::MqttCopiedRoute,
    Table::MqttRetained,
    Table::MqttProgress,
    Table::MqttSequenced,
    Table::MqttPayload,
];

pub(crate) const NOTHING: [&str; 0] = [];

/// A world in which no XMPP resource has connected.
pub(crate) fn world_of(topology: Topology, seed: u64) -> World {
    World::stage(topology, seed, &desks())
}

pub(crate) fn world() -> World {
    let mut world = world_of(Topology::Apart, 1);
    conversation::play(&desks(), &mut world).unwrap();
    world
}

pub(crate) fn desks() -> Conversation {
    Conversation::read(&USERS.map(|user| format!("{user}/desk connects\n")).concat()).unwrap()
}

pub(crate) fn desk(user: &str) -> FullJid {
    FullJid::parse(&format!("{user}@example.org/desk")).unwrap()
}

pub(crate) fn message(topic: &str, payload: &str, qos: u8) -> Publish {
    Publish {
        topic: topic.into(),
        payload: payload.to_owned().into(),
        qos: QoS::new(qos).unwrap(),
        ..Publish::default()
    }
}

pub(crate) fn retained(topic: &str, payload: &str) -> Publish {
    Publish {
        retain: true,
        ..message(topic, payload, 1)
    }
}

pub(crate) fn options(qos: u8) -> SubscriptionOptions {
    SubscriptionOptions {
        qos: QoS::new(qos).unwrap(),
        ..SubscriptionOptions::default()
    }
}

pub(crate) fn lasting(seconds: u32) -> Connect {
    Connect {
        properties: [Property::SessionExpiry(seconds)].into_iter().collect(),
        ..Connect::default()
    }
}

/// With the will `will gone`.
pub(crate) fn with_will(connect: Connect, delay: u32) -> Connect {
    let will = Will {
        topic: "will".into(),
        payload: "gone".into(),
        qos: QoS::AtLeastOnce,
        retain: false,
        properties: [Property::WillDelay(delay)].into_iter().collect(),
    };
    Connect {
        will: Some(will),
        ..connect
    }
}

impl World {
    /// Lets everything happen that takes no time.
    pub(crate) fn drain(&mut self) {
        while self.step() {}
    }

    pub(crate) fn sleep(&mut self, seconds: u64) {
        self.drain();
        self.pass(Duration::from_secs(seconds));
        self.drain();
    }

    /// Connects `user/identifier`, and returns its number.
    pub(crate) fn client_with(&mut self, name: &str, connect: Connect) -> usize {
        let (user, id) = name.split_once('/').unwrap();
        let number = self.clients.len();
        self.clients.resize_with(number + 1, Default::default);
        self.clients[number].user = user.to_owned();
        self.clients[number].connect = Connect {
            client_id: id.into(),
            ..connect
        };
        self.reconnect(number);
        number
    }

    pub(crate) fn client(&mut self, name: &str) -> usize {
        self.client_with(name, Connect::default())
    }

    pub(crate) fn subscriber(&mut self, name: &str, filter: &str, qos: u8) -> usize {
        let client = self.client_with(name, lasting(1000));
        assert_eq!(self.subscribe(client, filter, options(qos)), Reason(qos));
        client
    }

    /// Says whether the session was present.
    pub(crate) fn reconnect(&mut self, client: usize) -> bool {
        self.clients[client].answers.clear();
        self.mqtt_connect(client);
        self.drain();
        matches!(&self.clients[client].answers[0], Packet::ConnAck(ack) if ack.session_present)
    }

    pub(crate) fn leave_silently(&mut self, client: usize) {
        self.mqtt_cut(client);
        self.drain();
    }

    /// The reason in the last packet that a client has got.
    pub(crate) fn reason(&mut self, client: usize) -> Reason {
        self.drain();
        match self.clients[client].answers.pop().expect("an answer") {
            Packet::ConnAck(ack) => ack.reason,
            Packet::PubAck(ack) | Packet::PubRec(ack) | Packet::PubComp(ack) => ack.reason,
            Packet::SubAck(ack) | Packet::UnsubAck(ack) => ack.reasons[0],
            Packet::Disconnect(outcome) => outcome.reason,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn send_subscribe(
        &mut self,
        client: usize,
        filter: &str,
        options: SubscriptionOptions,
        properties: &[Property],
    ) {
        let (filters, properties) = (vec![(filter.into(), options)], properties.iter().cloned().collect());
        self.mqtt_send(
            client,
            Packet::Subscribe(Subscribe {
                id: u16::MAX,
                properties,
                filters,
            }),
        );
    }

    pub(crate) fn subscribe(&mut self, client: usize, filter: &str, options: SubscriptionOptions) -> Reason {
        self.send_subscribe(client, filter, options, &[]);
        self.reason(client)
    }

    /// With the lowest free packet identifier, so identifiers are reused as early as they may be.
    pub(crate) fn send_publish(&mut self, client: usize, mut publish: Publish) {
        let is_free = |id: &u16| self.clients[client].unanswered.iter().all(|(used, _)| used != id);
        if publish.qos != QoS::AtMostOnce {
            publish.id = (1..u16::MAX).find(is_free).unwrap();
        }
        self.mqtt_send(client, Packet::Publish(publish));
    }

    pub(crate) fn publish(&mut self, client: usize, publish: Publish) {
        self.send_publish(client, publish);
        self.drain();
    }

    /// What a client has got since it was last asked, as `topic payload`.
    pub(crate) fn got(&mut self, client: usize) -> Vec<String> {
        self.drain();
        let text = |got: Publish| {
            format!(
                "{} {}",
                got.topic.as_str(),
                String::from_utf8_lossy(&got.payload).trim_end()
            )
        };
        self.clients[client].messages.drain(..).map(text).collect()
    }

    pub(crate) fn rows_in(&self, table: Table) -> usize {
        let keys = self.disks().flat_map(|disk| disk.keys());
        keys.filter(|key| Table::of_key(key) == Some(table)).count()
    }

    /// A user's XMPP resource sends this; returns what it has heard by the end of it.
    pub(crate) fn stanza(&mut self, user: &str, xml: &str) -> String {
        self.say(
            &desk(user),
            &Element::parse_in(xml, &Limits::trusted(), &StreamPrefixes::client()).unwrap(),
        );
        self.stanzas_of(user)
    }

    pub(crate) fn stanzas_of(&mut self, user: &str) -> String {
        self.drain();
        let (device, mut xml) = (self.told(&desk(user)), String::new());
        for heard in self.devices[device].heard().drain(..) {
            heard.write_str(&mut xml, heronry_xmpp::xml::CLIENT);
        }
        xml
    }

    /// A request to the pubsub service: `get`, `set`, or `owner` for a set in that namespace.
    pub(crate) fn pubsub(&mut self, user: &str, kind: &str, request: &str) -> String {
        let (type_, fragment) = if kind == "owner" { ("set", "#owner") } else { (kind, "") };
        let query = format!("<pubsub xmlns='http://jabber.org/protocol/pubsub{fragment}'>{request}</pubsub>");
        self.stanza(
            user,
            &format!("<iq type='{type_}' id='1' to='pubsub.example.org'>{query}</iq>"),
        )
    }
}

/// A new cluster from a backup of this one, with the desks logged in.
pub(crate) fn restore(world: &World) -> World {
    use crate::operations::restored;
    with_desks(restored::restore(&restored::rows(world)))
}

fn with_desks(mut restored: World) -> World {
    restored.devices = std::mem::take(&mut world_of(Topology::Apart, 1).devices);
    conversation::play(&desks(), &mut restored).unwrap();
    restored
}
