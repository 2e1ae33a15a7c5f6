//! Edges, and the sockets of devices.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::World;
use super::attaching::{Attaching, View};
use crate::edge::{self, Connection, Shards};
use crate::shard::ShardMap;
use crate::testkit::device::Wish;
use crate::testkit::network::{Parcel, Party};
use heronry_broker_engine::link::{Conn, EdgeId, NodeId, ShardId, Term, ToEdge};
use heronry_xmpp::sasl::PasswordJob;
use heronry_xmpp::xml::Framer;

/// An edge and its sockets.
pub(super) struct EdgeHost {
    pub(super) id: EdgeId,
    pub(super) node: usize,
    pub(super) connections: BTreeMap<Conn, Socket>,
    pub(super) conns: u64,
    /// The highest term of each shard, and whether it has said that it leads.
    pub(super) terms: BTreeMap<ShardId, (Term, bool)>,
    /// For how long no term of a shard has led.
    pub(super) leaderless: BTreeMap<ShardId, Duration>,
    /// Shards of which nothing arrives until their next `Lead`.
    pub(super) muted: BTreeSet<ShardId>,
    /// When each shard has last reported progress.
    progressed: BTreeMap<ShardId, Duration>,
    /// Shards whose highest term is on another node.
    pub(super) elsewhere: BTreeSet<ShardId>,
    pub(super) map: ShardMap,
    has_peers: bool,
    pub(super) attaching: Attaching,
}

pub(super) struct Socket {
    pub(super) connection: Connection,
    pub(super) framer: Framer,
    pub(super) input: VecDeque<u8>,
    /// The device at the other end, and which of its sockets this is; `None` once it is gone.
    pub(super) peer: Option<(usize, u32)>,
    pub(super) taken: u64,
}

impl Shards for EdgeHost {
    fn leading(&self, slot: u16) -> Option<(ShardId, Term)> {
        let shard = self.map.shard_of(slot);
        let (term, leads) = self.terms.get(&shard)?;
        leads.then_some((shard, *term))
    }

    fn is_elsewhere(&self, slot: u16) -> bool {
        self.elsewhere.contains(&self.map.shard_of(slot))
    }

    fn has_peers(&self) -> bool {
        self.has_peers
    }

    fn progressed_at(&self, slot: u16) -> Option<Duration> {
        self.progressed.get(&self.map.shard_of(slot)).copied()
    }

    fn any_progressed_at(&self) -> Option<Duration> {
        self.progressed.values().copied().max()
    }
}

impl EdgeHost {
    /// Takes the map of a `Lead` if it has more shards; none of them has a leader then. Says whether it is the edge's.
    fn follows(&mut self, shards: u16) -> bool {
        if shards > self.map.shards() {
            self.map = self.map.with_shards(shards).expect("a map of this cluster");
            self.terms = (0..shards).map(|shard| (ShardId(shard), Default::default())).collect();
        }
        shards.max(self.map.founded()) == self.map.shards()
    }
}

impl World {
    pub(super) fn start_edge(&mut self, place: usize) {
        self.lives += 1;
        let id = EdgeId {
            node: NodeId(place as u64),
            start: self.lives,
        };
        let maps = self.hosts.iter().map(|host| host.shard.map());
        let map = maps.max_by_key(|map| map.shards()).unwrap_or(&self.shard_config.map);
        let terms = self
            .hosts
            .iter()
            .filter(|host| host.shard.map().shards() == map.shards())
            .map(|host| (host.shard.id(), (host.shard.term(), host.serves())));
        let elsewhere = self.hosts.iter().filter(|host| host.node != place);
        let elsewhere = elsewhere.map(|host| host.shard.id()).collect();
        self.edges[place] = Some(EdgeHost {
            elsewhere,
            id,
            node: place,
            connections: BTreeMap::new(),
            conns: 0,
            terms: terms.collect(),
            leaderless: BTreeMap::new(),
            muted: BTreeSet::new(),
            progressed: BTreeMap::new(),
            map: map.clone(),
            has_peers: !self.shard_config.alone,
            attaching: Attaching::default(),
        });
    }

    /// Edges tell connections, each time that it has passed, for how long nobody has led their shard.
    pub(super) fn tell_orphans(&mut self, passed: Duration) {
        let timeout = self.edge_config.limits.orphan_timeout;
        let rounds = |time: Duration| time.as_millis() / timeout.as_millis();
        for place in 0..self.edges.len() {
            let Some(edge) = &mut self.edges[place] else { continue };
            let mut orphans = Vec::new();
            for (shard, (_, leads)) in &edge.terms {
                let leaderless = edge.leaderless.entry(*shard).or_default();
                let before = *leaderless;
                *leaderless = if *leads { Duration::ZERO } else { before + passed };
                if rounds(*leaderless) > rounds(before) {
                    orphans.push((edge.map.slots_of(*shard), *leaderless));
                }
            }
            for (slots, time) in orphans {
                for conn in self.conns(place) {
                    self.with_connection(place, conn, |connection, io| {
                        if connection.is_in(&slots) {
                            connection.orphaned(time, io);
                        }
                    });
                }
            }
        }
    }

    pub(super) fn conns(&self, edge: usize) -> Vec<Conn> {
        self.edges[edge]
            .iter()
            .flat_map(|edge| edge.connections.keys().copied())
            .collect()
    }

    pub(super) fn with_connection(
        &mut self,
        place: usize,
        conn: Conn,
        step: impl FnOnce(&mut Connection, &mut edge::Io<'_>),
    ) {
        let Some(edge) = &mut self.edges[place] else { return };
        let Some(mut socket) = edge.connections.remove(&conn) else {
            return;
        };
        let (mut bytes, mut out) = (Vec::new(), Vec::new());
        self.connection_steps += 1;
        let view = View::of(edge, conn);
        let mut io = edge::Io {
            shards: &view,
            elapsed: self.elapsed,
            random: &mut self.seed,
            bytes: &mut bytes,
            taken: socket.taken,
            out: &mut out,
        };
        step(&mut socket.connection, &mut io);
        socket.connection.flush(&mut io);
        let total = io.taken + io.bytes.len() as u64;
        if socket.peer.is_some() {
            // The operating system takes everything at once.
            socket.connection.written(total, &mut io);
        }
        socket.taken = total;
        let (id, wants_leader) = (edge.id, view.wants_leader());
        if let Some((device, number)) = socket.peer.filter(|_| !bytes.is_empty()) {
            self.network
                .send(Party::Edge(id), Party::Device(device), Parcel::Bytes(number, bytes));
        }
        let mut forget = false;
        let mut jobs = Vec::new();
        for output in out {
            match output {
                edge::Output::Shard { to, term, mut message } => {
                    if let Some((remote, (device, _))) = message.remote_mut().zip(socket.peer) {
                        *remote = Some(Box::new(crate::devices::Remote::new(
                            [192, 0, 2, device as u8].into(),
                            self.certificate.clone(),
                        )));
                    }
                    self.network
                        .send(Party::Edge(id), Party::Shard(to), Parcel::ToShard(term, message));
                }
                edge::Output::Restart => socket.framer.restart(),
                edge::Output::Close => {
                    let listens = socket.connection.listens();
                    let peer = if listens { socket.peer } else { socket.peer.take() };
                    if let Some((device, number)) = peer {
                        self.network
                            .send(Party::Edge(id), Party::Device(device), Parcel::End(number));
                    }
                }
                edge::Output::Forget => forget = true,
                edge::Output::Incident(incident) => self.edge_incidents.push(*incident),
                edge::Output::Authenticated { .. }
                | edge::Output::NotAuthenticated(_)
                | edge::Output::TimedOut(_)
                | edge::Output::AtFault(_)
                | edge::Output::Verify(_)
                | edge::Output::Judged(_)
                | edge::Output::Claims { .. }
                | edge::Output::Mqtt(_)
                | edge::Output::Silent => {}
                edge::Output::Password(job) => jobs.push(job),
                edge::Output::StartTls | edge::Output::Register(_) | edge::Output::Complete(_) => {
                    panic!("nobody asks for this here")
                }
            }
        }
        if let Some(edge) = &mut self.edges[place]
            && !forget
        {
            edge.connections.insert(conn, socket);
        }
        if wants_leader {
            self.catch_up(place, conn);
        }
        for job in jobs {
            self.hash(place, conn, *job);
        }
    }

    /// What an edge's pool for passwords does.
    fn hash(&mut self, place: usize, conn: Conn, job: PasswordJob) {
        let done = job.run();
        self.with_connection(place, conn, |connection, io| connection.password_done(done, io));
    }

    /// Feeds a connection what it has been sent, as far as it wants it.
    pub(super) fn feed(&mut self, place: usize, conn: Conn) {
        loop {
            let Some(edge) = &mut self.edges[place] else { return };
            let Some(socket) = edge.connections.get_mut(&conn) else {
                return;
            };
            if !socket.connection.wants_frames() || socket.input.is_empty() {
                return;
            }
            if socket.connection.is_mqtt() {
                let mut bytes = std::mem::take(&mut socket.input);
                let mut input: &[u8] = bytes.make_contiguous();
                self.with_connection(place, conn, |connection, io| {
                    connection.mqtt_input(&mut input, io);
                });
                if let Some(socket) = self.edges[place]
                    .as_mut()
                    .and_then(|edge| edge.connections.get_mut(&conn))
                {
                    socket.input.extend(input);
                }
                continue;
            }
            let length = socket.input.len();
            let mut input: &[u8] = socket.input.make_contiguous();
            let frame = socket.framer.next(&mut input, &socket.connection.limits());
            let used = length - input.len();
            socket.input.drain(..used);
            match frame {
                Ok(Some(frame)) => self.with_connection(place, conn, |connection, io| connection.frame(frame, io)),
                Ok(None) => return,
                Err(error) => panic!("a device sent what is not XML: {error}"),
            }
        }
    }

    pub(super) fn from_shard(&mut self, place: usize, shard: ShardId, term: Term, message: ToEdge) {
        let Some(edge) = &mut self.edges[place] else { return };
        if matches!(message, ToEdge::Lead { shards, .. } if !edge.follows(shards)) {
            return;
        }
        if matches!(message, ToEdge::Lead { .. }) {
            edge.muted.remove(&shard);
        } else if edge.muted.contains(&shard) {
            return;
        }
        let known = edge.terms.entry(shard).or_default();
        if term < known.0 {
            return;
        }
        match &message {
            ToEdge::Lead { .. } => {
                *known = (term, false);
                let host = &self.hosts[usize::from(shard.0)];
                // Should it have gone on already, its next term is about to be heard of.
                if host.node == edge.node {
                    edge.elsewhere.remove(&shard);
                } else {
                    edge.elsewhere.insert(shard);
                }
            }
            // A shard of a former map is not heard.
            _ if known.0 == Term::default() && edge.map.after_split() > 0 => return,
            ToEdge::Leading => *known = (term, true),
            _ if term > known.0 => return,
            _ => {}
        }
        match message {
            ToEdge::Lead { lazy, .. } => self.attach(place, shard, lazy),
            ToEdge::Leading => self.leading(place, shard),
            ToEdge::Pull(conns) => self.pull(place, shard, conns),
            ToEdge::RollCall { credit } => self.roll_call(place, shard, credit),
            ToEdge::Progressing => {
                edge.progressed.insert(shard, self.elapsed);
                edge.leaderless.remove(&shard);
            }
            ToEdge::Accepted(accepted) => {
                for (conn, up_to) in accepted {
                    self.tell_connection(place, shard, conn, ToEdge::Accepted(vec![(conn, up_to)]));
                }
            }
            ToEdge::Fanout(fanout) => {
                for (conn, delivery) in fanout.deliveries() {
                    self.tell_connection(place, shard, conn, ToEdge::Deliver { conn, delivery });
                }
            }
            ToEdge::MqttFanout(fanout) => {
                for (conn, notice) in fanout.notices() {
                    self.from_shard(place, shard, term, ToEdge::Mqtt { conn, notice });
                }
            }
            // The world has no other servers.
            ToEdge::Dial(_) | ToEdge::Declined { .. } => {}
            ToEdge::Credentials { conn, .. }
            | ToEdge::Registered { conn, .. }
            | ToEdge::Redeemed { conn, .. }
            | ToEdge::Admitted { conn, .. }
            | ToEdge::Token { conn, .. }
            | ToEdge::Bound { conn, .. }
            | ToEdge::Resumed { conn, .. }
            | ToEdge::Managed { conn, .. }
            | ToEdge::Remember { conn, .. }
            | ToEdge::Voided { conn, .. }
            | ToEdge::Deliver { conn, .. }
            | ToEdge::Mqtt { conn, .. }
            | ToEdge::Detached { conn }
            | ToEdge::Close { conn, .. } => self.tell_connection(place, shard, conn, message),
        }
    }

    /// An edge hears that a shard takes nothing more in a term.
    pub(super) fn paused(&mut self, edge: EdgeId, shard: ShardId, term: Term) {
        let edge = self.edges.iter_mut().flatten().find(|host| host.id == edge);
        if let Some((known, leads)) = edge.and_then(|edge| edge.terms.get_mut(&shard)) {
            *leads &= *known != term;
        }
    }

    pub(super) fn connect(&mut self, device: usize) {
        let open: Vec<usize> = (0..self.edges.len())
            .filter(|place| self.edges[*place].is_some())
            .collect();
        // Each device has an edge it prefers: sessions of one account are spread.
        let place = open
            .iter()
            .copied()
            .find(|place| *place == (device + self.devices[device].roams) % 2)
            .unwrap_or(open[0]);
        let opening = self.devices[device].connect();
        let number = self.devices[device].socket;
        let Some(edge) = &mut self.edges[place] else { return };
        edge.conns += 1;
        let conn = Conn(edge.conns);
        let channel = self.devices[device].channel();
        let listener = match self.devices[device].is_component() {
            true => crate::testkit::components::listener(&self.shard_config.components),
            false => Arc::clone(&self.edge_config),
        };
        let connection = Connection::new(conn, listener, channel);
        let peer = Some((device, number));
        let socket = Socket {
            connection,
            framer: Framer::new(),
            input: VecDeque::new(),
            peer,
            taken: 0,
        };
        edge.connections.insert(conn, socket);
        let id = edge.id;
        self.network
            .send(Party::Device(device), Party::Edge(id), Parcel::Bytes(number, opening));
    }

    pub(in crate::testkit) fn grant(&mut self, device: usize, wishes: Vec<Wish>) {
        let number = self.devices[device].socket;
        let edge = self.edges.iter().flatten().find(|edge| {
            edge.connections
                .values()
                .rev()
                .any(|socket| socket.peer == Some((device, number)))
        });
        let Some(id) = edge.map(|edge| edge.id) else { return };
        for wish in wishes {
            let parcel = match wish {
                Wish::Send(bytes) => Parcel::Bytes(number, bytes),
                Wish::HangUp => Parcel::End(number),
            };
            self.network.send(Party::Device(device), Party::Edge(id), parcel);
        }
    }

    pub(super) fn socket_of(&self, edge: EdgeId, device: usize, number: u32) -> Option<(usize, Conn)> {
        let place = self
            .edges
            .iter()
            .position(|host| host.as_ref().is_some_and(|host| host.id == edge))?;
        let host = self.edges[place].as_ref()?;
        let socket = host
            .connections
            .iter()
            .rfind(|(_, socket)| socket.peer == Some((device, number)));
        socket.map(|(conn, _)| (place, *conn))
    }
}
