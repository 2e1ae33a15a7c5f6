//! Idle devices in great numbers, and the work that the world has done.
//!
//! An idle device logs in like any other. Then the world forgets the device and keeps its socket, so that a step takes no
//! longer than without it.

use super::World;
use super::mqtt::{Client, FIRST_CLIENT};
use crate::shard::{Account, Administer};
use crate::testkit::device::{self, Device};
use heronry_mqtt::{Connect, Packet, Property, Subscribe, SubscriptionOptions};
use heronry_xmpp::jid::BareJid;

/// The device number of all idle sockets. What they are sent is dropped.
pub(super) const IDLE: usize = FIRST_CLIENT - 1;

/// What shards and edges have done since the world began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work {
    /// By shards, their actors and their scans.
    pub rows_read: usize,
    /// Between edges, shards and replicas.
    pub messages: usize,
    /// How often an edge has turned to a connection.
    pub connection_steps: usize,
}

impl World {
    /// Adds the account `name`, and a connected device of it with resumption and presence.
    pub fn add_idle_device(&mut self, name: &str) {
        let account = self.add_account(name);
        let number = self.devices.len();
        let mut device = Device::new(&format!("{account}/idle"), true, Vec::new());
        // All are at the first edge.
        device.roams = number;
        self.devices.push(device);
        while self.step() {}
        assert!(self.devices.pop().is_some_and(|device| device.is_online()));
        self.make_idle(number);
    }

    /// Adds the account `name`, and a connected client of it with a persistent session and one subscription.
    pub fn add_idle_client(&mut self, name: &str, filter: &str) {
        self.add_account(name);
        let (others, edges) = (self.clients.len(), self.edges.iter().flatten().count());
        let number = others.next_multiple_of(edges);
        self.clients.resize_with(number + 1, Client::default);
        self.clients[number].user = name.to_owned();
        self.clients[number].connect = Connect {
            client_id: "idle".into(),
            properties: [Property::SessionExpiry(86_400)].into_iter().collect(),
            ..Connect::default()
        };
        self.mqtt_connect(number);
        let options = SubscriptionOptions {
            qos: heronry_mqtt::QoS::AtLeastOnce,
            ..SubscriptionOptions::default()
        };
        let subscribe = Subscribe {
            id: 1,
            properties: Default::default(),
            filters: vec![(filter.into(), options)],
        };
        self.mqtt_send(number, Packet::Subscribe(subscribe));
        while self.step() {}
        let answer = self.clients[number].answers.last();
        assert!(matches!(answer, Some(Packet::SubAck(ack)) if !ack.reasons[0].is_error()));
        self.clients.truncate(others);
        self.make_idle(FIRST_CLIENT + number);
    }

    /// The idle devices and clients that have their sockets.
    pub fn idle_sockets(&self) -> usize {
        let sockets = self.edges.iter().flatten().flat_map(|edge| edge.connections.values());
        sockets.filter(|socket| socket.peer == Some((IDLE, 0))).count()
    }

    /// The work until now.
    pub fn work(&self) -> Work {
        Work {
            rows_read: self.rows_read + self.rows_read_by_actors() + self.rows_read_by_scans(),
            messages: self.network.between_nodes,
            connection_steps: self.connection_steps,
        }
    }

    fn add_account(&mut self, name: &str) -> BareJid {
        let jid = BareJid::new(Some(name), "example.org").expect("a proper name");
        let account = Account {
            jid: jid.clone(),
            keys: vec![device::keys().server_side()],
        };
        self.administer(self.shard_of(&jid), Administer::Add(account));
        while self.step() {}
        self.administered.pop();
        jid
    }

    fn make_idle(&mut self, device: usize) {
        let edge = self.edges.iter_mut().flatten().next().expect("an edge");
        let socket = edge.connections.values_mut().next_back().expect("the newest socket");
        assert_eq!(socket.peer.replace((IDLE, 0)), Some((device, 1)));
    }
}

impl std::ops::Sub for Work {
    type Output = Self;

    fn sub(self, before: Self) -> Self {
        Self {
            rows_read: self.rows_read - before.rows_read,
            messages: self.messages - before.messages,
            connection_steps: self.connection_steps - before.connection_steps,
        }
    }
}
