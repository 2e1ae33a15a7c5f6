//! Sweeps: passes through a shard's sessions, in slices, that queue the [endings](super::endings) of lost connections.
//!
//! A session whose client acts before the sweep has reached it is judged at once, so no client can tell how far a sweep is.

use std::collections::BTreeSet;

use super::endings::{Ending, Subject};
use crate::engine::hooks::Clients;
use crate::engine::mqtt_index::MqttIndex;
use crate::engine::session::Session;
use crate::engine::{Engine, Hooks, Io, Router};
use crate::link::{Conn, EdgeId};

/// The connections that a sweep ends.
#[derive(Debug)]
pub enum Lost {
    /// All of this edge.
    At(EdgeId),
    /// Those of MQTT at this edge that have not resumed in this term.
    InheritedAt(EdgeId),
    /// The same at all edges but these.
    InheritedExcept(BTreeSet<EdgeId>),
}

/// Lost connections, without those that their edge has named, or that have logged in since.
#[derive(Debug)]
struct Loss {
    lost: Lost,
    spared: BTreeSet<(EdgeId, Conn)>,
}

/// A sweep. One is under way at a time, and the next one has all losses that come meanwhile.
#[derive(Debug, Default)]
pub struct Sweep {
    losses: Vec<Loss>,
    has_begun: bool,
    /// Where it goes on among the sessions of XMPP, unless it is through with them.
    next_session: Option<u32>,
    /// The same among MQTT clients.
    next_client: Option<String>,
}

impl Loss {
    fn ends(&self, edge: EdgeId, conn: Conn, is_inherited: bool) -> bool {
        let is_lost = match &self.lost {
            Lost::At(lost) => *lost == edge,
            Lost::InheritedAt(lost) => is_inherited && *lost == edge,
            Lost::InheritedExcept(edges) => is_inherited && !edges.contains(&edge),
        };
        is_lost && !self.spared.contains(&(edge, conn))
    }

    fn may_end_clients(&self, index: &MqttIndex<'_>) -> bool {
        match self.lost {
            Lost::At(edge) | Lost::InheritedAt(edge) => index.has_connections_at(edge),
            Lost::InheritedExcept(_) => true,
        }
    }
}

impl Sweep {
    /// Whether it ends a connection. One `is_inherited` if it is of MQTT and has not resumed in this term.
    pub fn ends(&self, edge: EdgeId, conn: Conn, is_inherited: bool) -> bool {
        self.losses.iter().any(|loss| loss.ends(edge, conn, is_inherited))
    }

    fn ending_of(&self, session: &Session) -> Option<(Subject, Ending)> {
        let Session { id, edge, conn, .. } = *session;
        let is_lost = self.ends(edge, conn, false) && session.is_attached();
        is_lost.then_some((Subject::Session(id), Ending::EdgeLost(id, edge, conn)))
    }
}

impl Engine {
    /// Begins a sweep, whose first slice comes with the next tick at the latest. The sessions for which a sender waits go first.
    pub fn begin_sweep(&mut self, lost: Lost, spared: BTreeSet<(EdgeId, Conn)>) {
        let mut next = self.sweeps.pop_back_if(|it| !it.has_begun).unwrap_or_default();
        if matches!(lost, Lost::At(_)) {
            next.next_session = Some(0);
        }
        next.next_client = Some(String::new());
        next.losses.push(Loss { lost, spared });
        let awaited = self.sessions.busy().filter(|(_, it)| it.outbound.has_waiting_sender());
        let endings = Vec::from_iter(awaited.filter_map(|(_, it)| next.ending_of(it)));
        self.queue_endings(endings);
        self.sweeps.push_back(next);
    }

    /// Asks for the next slice of a sweep, unless the endings of the last one wait for a commit. After a lull the tick asks.
    pub(super) fn sweep_later(&mut self, io: &mut Io<'_>) {
        if !self.sweeps.is_empty() && !self.endings.is_full() && !self.overload.is_in_lull {
            self.recover_later(io);
        }
    }

    /// A connection logs in: its edge is back, if it counted as dead.
    pub(crate) fn spare(&mut self, edge: EdgeId, conn: Conn) {
        let losses = self.sweeps.iter_mut().flat_map(|sweep| &mut sweep.losses);
        for loss in losses.filter(|loss| loss.ends(edge, conn, false)) {
            loss.spared.insert((edge, conn));
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Continues the oldest sweep.
    pub(crate) fn sweep_slice(&mut self, io: &mut Io<'_>) {
        let Some(mut sweep) = self.engine.sweeps.pop_front_if(|_| !self.engine.overload.is_in_lull) else {
            return;
        };
        if !std::mem::replace(&mut sweep.has_begun, true) {
            // A node that is only a core has held none.
            let index = self.engine.mqtt_index(io.rows);
            let may_end_clients = sweep.losses.iter().any(|loss| loss.may_end_clients(&index));
            sweep.next_client.take_if(|_| !may_end_clients);
        }
        let slice = self.engine.paced(self.engine.config.recovery_slice);
        if let Some(from) = sweep.next_client.take() {
            sweep.next_client = self.clients().sweep(&sweep, &from, slice, io);
        }
        if let Some(from) = sweep.next_session {
            let (sessions, to) = (&self.engine.sessions, from.saturating_add(slice as u32));
            sweep.next_session = sessions.is_beyond(to).then_some(to);
            let endings = Vec::from_iter(
                sessions
                    .numbered_if_awake(from..to)
                    .filter_map(|it| sweep.ending_of(it)),
            );
            self.engine.queue_endings(endings);
        }
        if sweep.next_client.is_some() || sweep.next_session.is_some() {
            self.engine.sweeps.push_front(sweep);
        }
        self.continue_endings(io);
        self.engine.sweep_later(io);
    }

    /// Has all sweeps judge one session now.
    pub(crate) fn sweep_one(&mut self, subject: &Subject, io: &Io<'_>) {
        let sweeps = std::mem::take(&mut self.engine.sweeps);
        for sweep in &sweeps {
            match subject {
                Subject::Client(_) if sweep.next_client.is_none() => {}
                Subject::Client(name) => drop(self.clients().sweep(sweep, name, 1, io)),
                Subject::Session(id) => {
                    let sessions = &self.engine.sessions;
                    let ending = sessions.find(*id).and_then(|it| sweep.ending_of(sessions.get(it)?));
                    self.engine.queue_endings(ending);
                }
                Subject::Account(_) | Subject::FormerLeader(_) | Subject::Term => {}
            }
        }
        self.engine.sweeps = sweeps;
    }
}
