//! Peer state. One other node: which connections with it work.
//!
//! Of each kind there is one at a time. A connection is *held* from the moment when both sides have said Hello; whoever
//! comes later from the same process, or from a later one of the node, takes its place, and an earlier process is
//! refused while a later one is connected. The connection for pings is held only beside the one for calls, so that no
//! lease outlives the way of its entries.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use heronry_storage::NodeId;
use tokio::sync::{Notify, Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::{
    PeerId, Refusal, RefusalReason,
    connection::{Broken, Connection},
    control::Calls,
    lane::Kind,
    limits::TransportLimits,
    queue::Queue,
};

/// A node that is wanted.
pub(super) struct Peer {
    pub(super) node: NodeId,
    /// `host:port`.
    pub(super) address: watch::Sender<String>,
    /// Cancelled when it is no longer wanted.
    pub(super) unwanted: CancellationToken,
    held: Mutex<Held>,
    /// Whoever has it speaks with the handler: `up`, messages, `down`, and only then the next connection.
    pub(super) turn: tokio::sync::Mutex<()>,
    /// A ping has found no connection of its own.
    pub(super) wants_pings: Notify,
    /// Requests of it that may yet be under way.
    pub(super) calls_in: Arc<Semaphore>,
    /// Transfers, to it and of it, that may yet be under way.
    pub(super) transfers_out: Arc<Semaphore>,
    pub(super) transfers_in: Arc<Semaphore>,
}

#[derive(Default)]
struct Held {
    control: Option<Link<Arc<Calls>>>,
    messages: Option<Link<Arc<Queue>>>,
    pings: Option<Link<Arc<Calls>>>,
    /// Nodes that may relay connections with it.
    relays: Vec<NodeId>,
    /// How often one of them was chosen.
    relays_chosen: usize,
}

/// A connection in its place.
struct Link<W> {
    peer: PeerId,
    connection: Arc<Connection>,
    /// What is used of it, once it works.
    working: Option<W>,
}

impl<W> Link<W> {
    fn is(&self, connection: &Arc<Connection>) -> bool {
        Arc::ptr_eq(&self.connection, connection)
    }
}

impl Peer {
    pub(super) fn new(
        node: NodeId,
        address: String,
        limits: &TransportLimits,
        parent: &CancellationToken,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            address: watch::Sender::new(address),
            unwanted: parent.child_token(),
            held: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            wants_pings: Notify::new(),
            calls_in: Arc::new(Semaphore::new(limits.calls_in_flight_max)),
            transfers_out: Arc::new(Semaphore::new(limits.transfers_max)),
            transfers_in: Arc::new(Semaphore::new(limits.transfers_max)),
        })
    }

    /// Whether a process may connect now: not if a later one of its node is connected.
    pub(super) fn admits(&self, process: PeerId) -> Result<(), Refusal> {
        self.held().admits(process)
    }

    /// Gives the connection its place; those of earlier processes, and the one that had it, are closed.
    pub(super) fn hold(&self, kind: Kind, process: PeerId, connection: &Arc<Connection>) -> Result<(), Refusal> {
        let mut held = self.held();
        if self.unwanted.is_cancelled() {
            let sentence = format!("node {} is no longer a member of the cluster", self.node);
            return Err(Refusal::new(RefusalReason::UnknownNode, sentence));
        }
        held.admits(process)?;
        held.close_older(process);
        match kind {
            Kind::Control => {
                held.close_pings();
                replace(&mut held.control, process, connection);
            }
            Kind::Pings if held.control.as_ref().is_some_and(|link| link.peer == process) => {
                replace(&mut held.pings, process, connection);
            }
            Kind::Pings => connection.close(Broken::Done),
            Kind::Messages => replace(&mut held.messages, process, connection),
            Kind::Bulk | Kind::Ask | Kind::Relay => {}
        }
        Ok(())
    }

    /// Gives the connection's place back.
    pub(super) fn release(&self, connection: &Arc<Connection>) {
        let mut held = self.held();
        if held.control.take_if(|link| link.is(connection)).is_some() {
            held.close_pings();
        }
        held.pings.take_if(|link| link.is(connection));
        held.messages.take_if(|link| link.is(connection));
    }

    /// Calls can be made over the connection, unless it has lost its place.
    pub(super) fn set_calls(&self, connection: &Arc<Connection>, calls: Arc<Calls>) {
        let mut held = self.held();
        let Held { control, pings, .. } = &mut *held;
        if let Some(link) = control.iter_mut().chain(pings).find(|link| link.is(connection)) {
            link.working = Some(calls);
        }
    }

    /// Messages can be sent over the connection; whether it still has its place.
    pub(super) fn set_messages(&self, connection: &Arc<Connection>, queue: Arc<Queue>) -> bool {
        let mut held = self.held();
        let Some(link) = held.messages.as_mut().filter(|link| link.is(connection)) else {
            return false;
        };
        link.working = Some(queue);
        true
    }

    /// How to ask it.
    pub(super) fn calls(&self) -> Option<Arc<Calls>> {
        self.held().control.as_ref()?.working.clone()
    }

    /// How to ping it over the connection for pings.
    pub(super) fn pings(&self) -> Option<Arc<Calls>> {
        self.held().pings.as_ref()?.working.clone()
    }

    /// Whether it is silent, although its port takes connections.
    pub(super) fn is_paused(&self) -> bool {
        self.held().connections().any(|(_, connection)| connection.is_paused())
    }

    /// Closes the connections over which nothing has come for so long.
    pub(super) fn close_silent(&self, time: Duration) {
        for (_, connection) in self.held().connections() {
            if connection.heard_at().elapsed() >= time {
                connection.close(Broken::Silent);
            }
        }
    }

    /// Does something with the queue of messages. What it answers with closes the connection and takes the queue away.
    pub(super) fn with_messages<T>(&self, does: impl FnOnce(&Queue) -> (T, Option<Broken>)) -> Option<T> {
        let mut held = self.held();
        let link = held.messages.as_mut()?;
        let (result, broken) = does(link.working.as_ref()?);
        if let Some(why) = broken {
            link.connection.close(why);
            link.working = None;
        }
        Some(result)
    }

    /// The process that messages are sent to.
    pub(super) fn connected(&self) -> Option<PeerId> {
        let held = self.held();
        let link = held.messages.as_ref()?;
        link.working.as_ref().map(|_| link.peer)
    }

    /// These nodes may relay connections with it from now on.
    pub(super) fn set_relays(&self, relays: Vec<NodeId>) {
        self.held().relays = relays;
    }

    /// A node that may relay a connection with it, each in its turn.
    pub(super) fn next_relay(&self) -> Option<NodeId> {
        let mut held = self.held();
        held.relays_chosen = held.relays_chosen.wrapping_add(1);
        let turn = held.relays_chosen.checked_rem(held.relays.len())?;
        held.relays.get(turn).copied()
    }

    /// The node that relays one of its connections.
    pub(super) fn relay(&self) -> Option<NodeId> {
        self.held().connections().find_map(|(_, connection)| connection.relay())
    }

    /// Closes everything: it is no longer wanted.
    pub(super) fn close(&self) {
        self.unwanted.cancel();
        for (_, connection) in self.held().connections() {
            connection.close(Broken::Unwanted);
        }
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Held {
    fn connections(&self) -> impl Iterator<Item = (PeerId, &Arc<Connection>)> {
        let control = self.control.iter().map(|link| (link.peer, &link.connection));
        let messages = self.messages.iter().map(|link| (link.peer, &link.connection));
        let pings = self.pings.iter().map(|link| (link.peer, &link.connection));
        control
            .chain(messages)
            .chain(pings)
            .filter(|(_, connection)| !connection.is_closed())
    }

    fn admits(&self, process: PeerId) -> Result<(), Refusal> {
        match self
            .connections()
            .find(|(connected, _)| connected.start > process.start)
        {
            None => Ok(()),
            Some((connected, _)) => Err(Refusal::new(
                RefusalReason::OlderProcess,
                format!(
                    "node {} is connected already, by a process that started later ({}) than this one ({})",
                    process.node, connected.start, process.start
                ),
            )),
        }
    }

    fn close_pings(&mut self) {
        if let Some(link) = self.pings.take() {
            link.connection.close(Broken::Done);
        }
    }

    fn close_older(&self, process: PeerId) {
        for (connected, connection) in self.connections() {
            if connected.start < process.start {
                connection.close(Broken::Displaced);
            }
        }
    }
}

fn replace<W>(place: &mut Option<Link<W>>, peer: PeerId, connection: &Arc<Connection>) {
    let link = Link {
        peer,
        connection: Arc::clone(connection),
        working: None,
    };
    if let Some(former) = place.replace(link) {
        former.connection.close(Broken::Displaced);
    }
}
