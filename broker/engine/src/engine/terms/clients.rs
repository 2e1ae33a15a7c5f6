//! What edges say of their MQTT clients after a lazy `Lead`. The service decides what becomes of those connections.

use std::collections::VecDeque;

use crate::engine::hooks::Clients;
use crate::engine::{Engine, Hooks, Io, Router};
use crate::link::{Conn, EdgeId};

/// The deaths of edges that a replica remembers.
const DEATHS_MAX: usize = 256;

/// The edges that a replica has heard to be dead, in whichever role and term. One that is heard again may still hold
/// sockets whose wills are published, so its roll call does not wait for the other work of a new leader.
#[derive(Debug, Default)]
pub(crate) struct TakenForDead(VecDeque<EdgeId>);

impl TakenForDead {
    /// An edge counts as dead.
    pub(crate) fn insert(&mut self, edge: EdgeId) {
        self.remove(edge);
        self.0.truncate(DEATHS_MAX - 1);
        self.0.push_front(edge);
    }

    /// All connections of an edge have spoken.
    pub(crate) fn remove(&mut self, edge: EdgeId) {
        self.0.retain(|it| *it != edge);
    }

    pub(super) fn contains(&self, edge: EdgeId) -> bool {
        self.0.contains(&edge)
    }
}

impl Engine {
    /// Whether an edge counts as dead, and not all of its connections have spoken since.
    pub fn is_taken_for_dead(&self, edge: EdgeId) -> bool {
        self.taken_for_dead.contains(edge)
    }

    /// Has the roll call of an edge begin as soon as the edge answers.
    pub fn hurry_roll_call(&mut self, edge: EdgeId) {
        self.taken_for_dead.insert(edge);
    }

    /// Whether the `Lead` of this term has let idle MQTT clients stay silent.
    pub fn are_clients_lazy(&self) -> bool {
        self.edges.lazy.mqtt
    }
}

impl<H: Hooks> Router<'_, H> {
    /// The busy connections of an edge have repeated their requests.
    pub(crate) fn clients_have_resumed(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        if self.engine.are_clients_lazy() {
            self.clients().edge_answered(edge, io);
            self.continue_endings(io);
        }
    }

    /// An edge does not have these connections.
    pub(crate) fn clients_are_gone(&mut self, edge: EdgeId, conns: &[Conn], io: &mut Io<'_>) {
        if self.engine.is_leading() && self.engine.are_clients_lazy() {
            self.clients().gone(edge, conns);
            self.continue_endings(io);
        }
    }
}
