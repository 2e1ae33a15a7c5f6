//! MQTT clients in the world. They speak MQTT to real connections, acknowledge what they get, and repeat what is
//! unacknowledged when they reconnect.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::World;
use super::edges::Socket;
use crate::edge::{Connection, mqtt};
use crate::testkit::network::{Parcel, Party};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::{Conn, EdgeId, ShardId};
use heronry_broker_engine::tables::Table;
use heronry_mqtt::{Ack, Connect, Framer, Packet, Publish, QoS};
use heronry_rows::Write;
use heronry_xmpp::sasl::{CertifiedName, ChannelBindings, ScramHash};

/// On the network clients are the devices from this number on.
pub(super) const FIRST_CLIENT: usize = 1 << 16;

/// A party whose messages wait, in both directions, until [`World::go_on`].
#[derive(Clone, Copy)]
pub enum Stall {
    /// The shard with this number.
    Shard(usize),
    /// This edge.
    Edge(EdgeId),
    /// The device with this number.
    Device(usize),
    /// The MQTT client with this number.
    Client(usize),
}

/// A client of MQTT.
#[derive(Default)]
pub struct Client {
    /// The localpart of its account; empty for a client without a certificate.
    pub user: String,
    /// What it connects with.
    pub connect: Connect,
    /// Where it connects.
    pub listener: mqtt::Listener,
    /// It does not acknowledge messages.
    pub is_stalled: bool,
    /// What its application has got.
    pub messages: Vec<Publish>,
    /// The other packets.
    pub answers: Vec<Packet>,
    /// Its PUBLISH and PUBREL packets that are not answered, with their identifiers.
    pub unanswered: Vec<(u16, Packet)>,
    /// Where its socket is.
    pub edge: Option<EdgeId>,
    /// How many sockets it has had.
    pub sockets: u32,
    /// The identifiers of its messages with QoS 2 that wait for PUBREL.
    pub unreleased: BTreeSet<u16>,
    /// The identifiers of the PUBRECs on its socket that have no PUBREL, in order.
    pub pubrecs: VecDeque<u16>,
}

impl Client {
    /// Takes a packet, and returns the one that answers it.
    fn receive(&mut self, packet: Packet) -> Option<Packet> {
        let answer = match &packet {
            Packet::Publish(publish) => return self.message(publish).filter(|_| !self.is_stalled),
            Packet::PubRel(ack) => {
                if self.pubrecs.pop_front_if(|id| *id == ack.id).is_none() {
                    assert!(
                        !self.pubrecs.contains(&ack.id),
                        "PUBRELs keep the order of PUBRECs (§4.6)"
                    );
                }
                self.unreleased.remove(&ack.id);
                return Some(Packet::PubComp(Ack::new(ack.id)));
            }
            Packet::PubAck(ack) | Packet::PubRec(ack) | Packet::PubComp(ack) => {
                self.unanswered.retain(|(id, _)| *id != ack.id);
                (matches!(packet, Packet::PubRec(_)) && !ack.reason.is_error())
                    .then(|| Packet::PubRel(Ack::new(ack.id)))
            }
            _ => None,
        };
        self.answers.push(packet);
        answer
    }

    fn message(&mut self, publish: &Publish) -> Option<Packet> {
        if publish.qos != QoS::ExactlyOnce || self.unreleased.insert(publish.id) {
            self.messages.push(publish.clone());
        }
        match publish.qos {
            QoS::AtMostOnce => None,
            QoS::AtLeastOnce => Some(Packet::PubAck(Ack::new(publish.id))),
            QoS::ExactlyOnce => Some(Packet::PubRec(Ack::new(publish.id))),
        }
    }
}

impl World {
    /// A client opens a socket with the certificate of its account, and sends its CONNECT and what is unanswered.
    pub fn mqtt_connect(&mut self, number: usize) {
        self.network.has_one_inbox = self.shard_config.alone;
        let edges = self.edges.iter().flatten().count();
        let edge = self.edges.iter_mut().flatten().nth(number % edges).expect("an edge");
        let client = &mut self.clients[number];
        (client.edge, client.sockets) = (Some(edge.id), client.sockets + 1);
        client.pubrecs.clear();
        edge.conns += 1;
        let level = &self.edge_config.responder.feature_level;
        level.fetch_max(heronry_broker_engine::levels::MQTT, Ordering::Relaxed);
        if client.user.is_empty() {
            level.fetch_max(self.shard_config.feature_level, Ordering::Relaxed);
        }
        let config = mqtt::Config {
            edge: Arc::clone(&self.edge_config),
            limits: mqtt::Limits::default(),
        };
        let name = CertifiedName::Host(format!("{}.example.org", client.user).into());
        let tls = ChannelBindings::none().with_client(vec![name]);
        let socket = Socket {
            connection: Connection::mqtt(Conn(edge.conns), Arc::new(config), Some(tls), self.elapsed)
                .at_listener(client.listener.clone()),
            framer: heronry_xmpp::xml::Framer::new(),
            input: VecDeque::new(),
            peer: Some((FIRST_CLIENT + number, client.sockets)),
            taken: 0,
        };
        edge.connections.insert(Conn(edge.conns), socket);
        let (connect, unanswered) = (client.connect.clone(), std::mem::take(&mut client.unanswered));
        self.mqtt_send(number, Packet::Connect(Box::new(connect)));
        for (_, mut packet) in unanswered {
            // §3.3.1.1
            if let Packet::Publish(publish) = &mut packet {
                publish.dup = true;
            }
            self.mqtt_send(number, packet);
        }
    }

    /// A client sends a packet, and does not wait.
    pub fn mqtt_send(&mut self, number: usize, packet: Packet) {
        let (client, mut bytes) = (&mut self.clients[number], Vec::new());
        packet.encode(client.connect.version, &mut bytes);
        if let Packet::PubRec(ack) = &packet {
            client.pubrecs.extend((!ack.reason.is_error()).then_some(ack.id));
        }
        if let Packet::Publish(Publish { id: id @ 1.., .. }) | Packet::PubRel(Ack { id, .. }) = packet {
            client.unanswered.push((id, packet));
        }
        if let Some(edge) = client.edge {
            let parcel = Parcel::Bytes(client.sockets, bytes);
            self.network
                .send(Party::Device(FIRST_CLIENT + number), Party::Edge(edge), parcel);
        }
    }

    /// A client's socket closes.
    pub fn mqtt_cut(&mut self, number: usize) {
        let client = &mut self.clients[number];
        if let Some(edge) = client.edge.take() {
            let parcel = Parcel::End(client.sockets);
            self.network
                .send(Party::Device(FIRST_CLIENT + number), Party::Edge(edge), parcel);
        }
    }

    /// An edge drops a client's connection and tells no shard, as one of an earlier version did after a time-out.
    pub fn lose_connection_of(&mut self, number: usize) {
        let client = &mut self.clients[number];
        let (edge, socket) = (client.edge.take().expect("a socket"), client.sockets);
        let (place, conn) = self
            .socket_of(edge, FIRST_CLIENT + number, socket)
            .expect("a connection");
        self.edges[place].as_mut().expect("an edge").connections.remove(&conn);
    }

    pub(super) fn mqtt_arrives(&mut self, number: usize, parcel: Parcel) {
        let current = self.clients[number].edge.map(|_| self.clients[number].sockets);
        match parcel {
            Parcel::End(socket) if Some(socket) == current => self.mqtt_cut(number),
            Parcel::Bytes(socket, bytes) if Some(socket) == current => {
                let mut input = &bytes[..];
                while let Some(frame) = Framer::default().next(&mut input, usize::MAX).expect("a frame") {
                    let packet = Packet::decode(frame, self.clients[number].connect.version).expect("a packet");
                    if let Some(answer) = self.clients[number].receive(packet) {
                        self.mqtt_send(number, answer);
                    }
                }
            }
            _ => {}
        }
    }

    /// Lets a party's messages wait until [`Self::go_on`].
    pub fn stall(&mut self, party: Stall) {
        self.stalled.push(match party {
            Stall::Shard(shard) => Party::Shard(ShardId(shard as u16)),
            Stall::Edge(edge) => Party::Edge(edge),
            Stall::Device(device) => Party::Device(device),
            Stall::Client(client) => Party::Device(FIRST_CLIENT + client),
        });
    }

    /// The leaders find that no node has a link to an edge, before it counts as dead.
    pub fn miss_edge(&mut self, edge: EdgeId) {
        for host in &mut self.hosts {
            host.shard.pass_over_edges(|it| it == edge);
        }
    }

    /// The connections that edges still keep, with or without a socket.
    pub fn connections_at_edges(&self) -> usize {
        self.edges.iter().flatten().map(|edge| edge.connections.len()).sum()
    }

    /// The rows that the actors of all shards have read.
    pub fn rows_read_by_actors(&self) -> usize {
        self.hosts.iter().map(|host| host.actors.rows_read).sum()
    }

    /// Whether a batch that is not committed deletes a row of a table.
    pub fn is_deleting(&self, table: Table) -> bool {
        let batches = self.hosts.iter().flat_map(|host| &host.proposed);
        let mut writes = batches.flat_map(|(_, batch)| &batch.writes);
        writes.any(|write| matches!(write, Write::Delete(key) if Table::of_key(key) == Some(table)))
    }

    /// Ends all stalls.
    pub fn go_on(&mut self) {
        self.stalled.clear();
    }

    /// Lets accounts change their passwords and remove themselves (XEP-0077). No device may have connected yet.
    pub fn allow_registration(&mut self) {
        let responder = Arc::get_mut(&mut self.edge_config).and_then(|config| Arc::get_mut(&mut config.responder));
        responder.expect("no connection").registration = Some([ScramHash::Sha1].into());
        self.configure(|config| config.registration = true);
    }

    /// The configuration that new leaders get.
    pub fn shard_config(&self) -> &crate::shard::Config {
        &self.shard_config
    }

    /// Gives all shards a feature level. A lower one takes new leaders, and the rows of migrations that it does not know.
    pub fn set_level(&mut self, level: u32) {
        if level < levels::MIGRATIONS && self.shard_config.feature_level >= levels::MIGRATIONS {
            while self.step() {}
            self.hosts.iter_mut().for_each(|host| host.disk.undo_migrations());
        }
        let is_lower = level < std::mem::replace(&mut self.shard_config.feature_level, level);
        for shard in 0..self.hosts.len() {
            self.hosts[shard].shard.set_feature_level(level);
            if is_lower {
                self.renew_followers(shard);
                self.fault(super::Fault::Leader {
                    shard,
                    keep_messages: true,
                    keep_batches: true,
                });
            }
        }
        self.calm();
        assert!(self.hosts.iter().all(|host| host.shard.engine.feature_level() == level));
    }

    /// Gives all shards a higher feature level, and lets nothing happen yet.
    pub fn raise_level(&mut self, level: u32) {
        self.shard_config.feature_level = level;
        self.hosts
            .iter_mut()
            .for_each(|host| host.shard.set_feature_level(level));
    }

    /// Changes the configuration of all shards, and of their next leaders.
    pub fn configure(&mut self, change: impl Fn(&mut crate::shard::Config)) {
        change(&mut self.shard_config);
        for host in &mut self.hosts {
            change(host.shard.engine.config_mut());
        }
    }

    /// Has the edges take clients of an added domain.
    pub fn serve_at_edges(&self, domain: &str) {
        let domain = heronry_xmpp::jid::BareJid::new(None, domain).expect("a proper domain");
        self.edge_config.responder.added_domains.replace([domain]);
    }
}
