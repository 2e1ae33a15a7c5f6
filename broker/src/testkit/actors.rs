//! The actors of a shard's entities, driven one message at a time.

use std::collections::{BTreeMap, VecDeque};

use crate::shard::{Io, Shard};
use heronry_broker_engine::actors::{Activation, Machine, NodeActor, Order, Reply, SessionActor, Want};
use heronry_rows::Rows;

/// The actors of one shard, and the orders that they have not had.
#[derive(Debug, Default)]
pub struct Actors {
    orders: VecDeque<Order>,
    nodes: BTreeMap<Activation, NodeActor>,
    sessions: BTreeMap<Activation, SessionActor>,
    /// So many of the next messages make their actors panic.
    pub panics: usize,
    /// So many of the next messages make their actors panic after the reply, as if while they read ahead.
    pub late_panics: usize,
    /// The actor that has done so. The shard hears of it before its next order is carried out.
    failed: Option<Activation>,
    /// The rows that all actors have read.
    pub rows_read: usize,
}

/// What became of a message: a reply, or `None` after a panic.
pub struct Outcome(Activation, Option<Reply>);

impl Outcome {
    /// Takes the shard's step for it.
    pub fn tell(self, shard: &mut Shard, io: &mut Io<'_>) {
        match self.1 {
            Some(reply) => shard.from_actor(self.0, reply, io),
            None => shard.actor_failed(self.0, io),
        }
    }
}

impl Actors {
    /// Takes an order of the shard.
    pub fn push(&mut self, order: Order) {
        match order {
            Order::Passivate(activation) => self.stop(activation),
            order => self.orders.push_back(order),
        }
    }

    /// Whether a message waits.
    pub(crate) fn has_mail(&self) -> bool {
        !self.orders.is_empty() || self.failed.is_some()
    }

    /// How many actors there are.
    pub fn count(&self) -> usize {
        self.nodes.len() + self.sessions.len()
    }

    /// Drops all actors, whose term is over.
    pub(crate) fn clear(&mut self) {
        (self.orders, self.nodes, self.sessions, self.failed) = Default::default();
    }

    /// Lets the actor with the oldest message work until it is idle.
    pub fn run(&mut self, rows: &dyn Rows) -> Option<Outcome> {
        if let Some(activation) = self.failed.take() {
            self.stop(activation);
            return Some(Outcome(activation, None));
        }
        let read = &mut self.rows_read;
        let (activation, reply) = match self.orders.pop_front()? {
            Order::Node(to, message) => (to, drive(self.nodes.entry(to).or_default(), message, rows, read)),
            Order::Session(to, message) => (to, drive(self.sessions.entry(to).or_default(), message, rows, read)),
            Order::Passivate(_) => return None,
        };
        if self.panics == 0 {
            self.failed = (self.late_panics > 0).then_some(activation);
            self.late_panics = self.late_panics.saturating_sub(1);
            return Some(Outcome(activation, Some(reply)));
        }
        self.panics -= 1;
        self.stop(activation);
        Some(Outcome(activation, None))
    }

    fn stop(&mut self, activation: Activation) {
        self.nodes.remove(&activation);
        self.sessions.remove(&activation);
    }
}

fn drive<M: Machine>(machine: &mut M, message: M::Message, rows: &dyn Rows, rows_read: &mut usize) -> Reply {
    machine.receive(message);
    let mut replies = Vec::new();
    while let Some(next) = machine.next() {
        match next {
            Want::Read(read) => {
                let page = rows.scan(&read.prefix, &read.from, read.limit).expect("readable");
                *rows_read += page.len();
                machine.page(page);
            }
            Want::Reply(reply) => replies.push(reply),
        }
    }
    let [reply] = replies.try_into().expect("one reply");
    reply
}
