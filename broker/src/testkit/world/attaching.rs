//! How the connections of an edge attach to a new leader. Every idle connection stays silent if it may.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::edges::EdgeHost;
use super::{Event, World};
use crate::edge::{Attach, Shards};
use crate::testkit::network::{Parcel, Party};
use heronry_broker_engine::link::mqtt::Notice;
use heronry_broker_engine::link::{Call, Conn, Lazy, ShardId, Term, ToEdge, ToShard};

/// How far an edge has attached.
#[derive(Default)]
pub(super) struct Attaching {
    /// The shards whose last `Lead` was lazy.
    lazy: BTreeSet<ShardId>,
    /// The connections that have not attached since, with their slots.
    silent: BTreeMap<Conn, u16>,
}

/// The shards as one connection knows them: without a leader until it has attached.
pub(super) struct View<'a> {
    edge: &'a EdgeHost,
    is_silent: bool,
    wants_leader: Cell<bool>,
}

impl<'a> View<'a> {
    pub(super) fn of(edge: &'a EdgeHost, conn: Conn) -> Self {
        Self {
            edge,
            is_silent: edge.attaching.silent.contains_key(&conn),
            wants_leader: Cell::new(false),
        }
    }

    /// Whether the connection was silent, and has asked for its leader.
    pub(super) fn wants_leader(&self) -> bool {
        self.wants_leader.get()
    }
}

impl Shards for View<'_> {
    fn leading(&self, slot: u16) -> Option<(ShardId, Term)> {
        self.wants_leader.set(self.is_silent);
        self.edge.leading(slot).filter(|_| !self.is_silent)
    }

    fn is_elsewhere(&self, slot: u16) -> bool {
        self.edge.is_elsewhere(slot)
    }

    fn has_peers(&self) -> bool {
        self.edge.has_peers()
    }

    fn progressed_at(&self, slot: u16) -> Option<Duration> {
        self.edge.progressed_at(slot)
    }

    fn any_progressed_at(&self) -> Option<Duration> {
        self.edge.any_progressed_at()
    }
}

fn part(attached: impl IntoIterator<Item = Attach>, last: bool) -> ToShard {
    let (mut sessions, mut asking) = (Vec::new(), Vec::new());
    for attach in attached {
        match attach {
            Attach::Session(attachment) => sessions.push(*attachment),
            Attach::Asking(conn) => asking.push(conn),
            Attach::Nothing => {}
        }
    }
    ToShard::Attach { sessions, asking, last }
}

impl World {
    /// How many connections have not attached to the present leaders.
    pub fn silent_connections(&self) -> usize {
        self.edges
            .iter()
            .flatten()
            .map(|edge| edge.attaching.silent.len())
            .sum()
    }

    fn say(&mut self, place: usize, shard: ShardId, message: ToShard) {
        if let Some(edge) = &self.edges[place]
            && let Some((term, _)) = edge.terms.get(&shard)
        {
            let parcel = Parcel::ToShard(*term, message);
            self.network.send(Party::Edge(edge.id), Party::Shard(shard), parcel);
        }
    }

    /// Takes a `Lead`.
    pub(super) fn attach(&mut self, place: usize, shard: ShardId, lazy: Lazy) {
        let Some(edge) = &mut self.edges[place] else { return };
        let (slots, mut attached) = (edge.map.slots_of(shard), Vec::new());
        edge.attaching.silent.retain(|_, slot| !slots.contains(slot));
        for (conn, socket) in &mut edge.connections {
            match socket.connection.slot().filter(|slot| slots.contains(slot)) {
                Some(slot) if socket.connection.activity().is_silent(lazy) => {
                    _ = edge.attaching.silent.insert(*conn, slot);
                }
                _ => attached.push(socket.connection.attach(&slots)),
            }
        }
        if lazy == Lazy::NONE {
            edge.attaching.lazy.remove(&shard);
            return self.say(place, shard, part(attached, true));
        }
        edge.attaching.lazy.insert(shard);
        self.say(place, shard, part(attached, false));
        self.say(place, shard, ToShard::Answered(Call::Lead));
    }

    /// Takes a `Leading`.
    pub(super) fn leading(&mut self, place: usize, shard: ShardId) {
        let Some(edge) = &self.edges[place] else { return };
        let (slots, is_lazy) = (edge.map.slots_of(shard), edge.attaching.lazy.contains(&shard));
        let attached = edge
            .connections
            .iter()
            .filter(|(conn, _)| !edge.attaching.silent.contains_key(conn));
        let attached = attached.filter(|(_, socket)| socket.connection.is_in(&slots));
        for conn in Vec::from_iter(attached.map(|(conn, _)| *conn)) {
            self.with_connection(place, conn, |connection, io| connection.leading(&slots, io));
            self.feed(place, conn);
        }
        if is_lazy {
            self.say(place, shard, ToShard::Answered(Call::Leading));
        }
    }

    /// A connection attaches if it is silent, and repeats its requests if its shard leads.
    pub(super) fn catch_up(&mut self, place: usize, conn: Conn) {
        let Some(edge) = &mut self.edges[place] else { return };
        let silent = edge.attaching.silent.remove(&conn);
        let Some((slot, socket)) = silent.zip(edge.connections.get_mut(&conn)) else {
            return;
        };
        let slots = slot..slot + 1;
        let attach = socket.connection.attach_late(&slots);
        let (shard, leads) = (edge.map.shard_of(slot), edge.leading(slot).is_some());
        if !matches!(attach, Attach::Nothing) {
            self.say(place, shard, part([attach], false));
        }
        if leads {
            self.with_connection(place, conn, |connection, io| connection.leading(&slots, io));
        }
    }

    /// Takes a `Pull`.
    pub(super) fn pull(&mut self, place: usize, shard: ShardId, mut conns: Vec<Conn>) {
        let Some(edge) = &self.edges[place] else { return };
        let slots = edge.map.slots_of(shard);
        conns.retain(|conn| {
            let mut is_here = false;
            self.catch_up(place, *conn);
            self.with_connection(place, *conn, |connection, io| is_here = connection.pulled(&slots, io));
            !is_here
        });
        if !conns.is_empty() {
            self.say(place, shard, ToShard::Gone(conns));
        }
    }

    /// Takes a `RollCall`.
    pub(super) fn roll_call(&mut self, place: usize, shard: ShardId, credit: u32) {
        let Some(edge) = &self.edges[place] else { return };
        let slots = edge.map.slots_of(shard);
        let mut silent = edge.attaching.silent.iter().filter(|(_, slot)| slots.contains(slot));
        let called = Vec::from_iter(silent.by_ref().take(credit as usize).map(|(conn, _)| *conn));
        let answer = match silent.next() {
            Some(_) => ToShard::Answered(Call::RollCall),
            None => part([], true),
        };
        called.into_iter().for_each(|conn| self.catch_up(place, conn));
        self.say(place, shard, answer);
    }

    /// Gives a connection a message of its shard.
    pub(super) fn tell_connection(&mut self, place: usize, shard: ShardId, conn: Conn, message: ToEdge) {
        let Some(edge) = &self.edges[place] else { return };
        if !edge.connections.contains_key(&conn) && message.needs_connection() && edge.attaching.lazy.contains(&shard) {
            return self.say(place, shard, ToShard::Gone(vec![conn]));
        }
        if matches!(&message, ToEdge::Mqtt { notice, .. } if matches!(**notice, Notice::Check(())))
            && let Some((device, _)) = edge.connections.get(&conn).and_then(|socket| socket.peer)
        {
            // An edge reads the socket before it answers that.
            let socket = (Party::Device(device), Party::Edge(edge.id));
            while self.open_links().any(|link| link == socket) {
                self.happen(Event::Arrive(socket));
            }
        }
        self.catch_up(place, conn);
        self.with_connection(place, conn, |connection, io| connection.from_shard(message, io));
        self.feed(place, conn);
    }
}
