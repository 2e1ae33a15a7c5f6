//! Connections that a former leader has had (`docs/decisions/0059-waking.md`).
//!
//! A busy one resumes by itself, and then its edge *answers*. From then on any other connection at that edge has nothing in
//! flight, and counts as connected. Only one that the shard has work for is pulled, to learn how far it has had its queue.
//! Nothing here is kept for an idle client.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::in_turn::ending;
use super::{Client, Sessions, State};
use crate::rows::session_key;
use crate::{MqttService, Task};
use heronry_broker_engine::engine::endings::{Ending, Subject};
use heronry_broker_engine::engine::hooks::Cause;
use heronry_broker_engine::engine::{Effect, Io, ServiceTask};
use heronry_broker_engine::link::{Conn, EdgeId, ToEdge};
use heronry_broker_engine::tables::mqtt::SessionRow;

/// Clients in one slice of a pass.
const SLICE: usize = 64;

/// What a leader knows of the connections of former terms.
#[derive(Debug, Default)]
pub(super) struct Inherited {
    /// The living edges whose busy connections have resumed and repeated their requests.
    answered: BTreeSet<EdgeId>,
    /// The clients whose `Resume` has been asked for.
    pulled: BTreeMap<(EdgeId, Conn), Box<str>>,
    /// Clients that were passed over for a command, because they did not count as connected yet.
    wanted: RefCell<BTreeSet<Box<str>>>,
    /// Connections that their edge does not have, until the pass has looked for their clients.
    gone: BTreeSet<(EdgeId, Conn)>,
    /// The name from which a pass over the clients that are awake goes on.
    pass: Option<String>,
}

impl Inherited {
    /// Whether no connection at that edge repeats a request of a former term any more.
    pub(super) fn has_answered(&self, edge: EdgeId) -> bool {
        self.answered.contains(&edge)
    }

    /// Whether a client's `Resume` is awaited.
    pub(super) fn is_pulled(&self, client: &Client) -> bool {
        self.pulled.contains_key(&(client.edge, client.conn))
    }

    /// Has commands offered to a client as soon as it counts as connected.
    pub(super) fn want(&self, name: &str) {
        self.wanted.borrow_mut().insert(name.into());
    }

    /// A connection has resumed or ended.
    pub(super) fn forget(&mut self, edge: EdgeId, conn: Conn) {
        self.pulled.remove(&(edge, conn));
    }

    /// An edge is gone with its sockets.
    pub(super) fn edge_died(&mut self, edge: EdgeId) {
        self.answered.remove(&edge);
    }
}

impl MqttService<'_> {
    /// Lets an awake client of a former term count as connected, or pulls it. If its edge has not answered, that happens then.
    pub(super) fn inherit_connection(&mut self, name: &str, io: &mut Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        let is_due = |it: &&Client| it.state == State::Inherited && sessions.inherited.has_answered(it.edge);
        let Some(client) = sessions.clients.if_awake(name).filter(is_due) else {
            return;
        };
        let (edge, conn) = (client.edge, client.conn);
        if client.queue.is_none() && client.retrieval.is_none() && !client.shares && !sessions.consuming.has(name) {
            if let Some(client) = sessions.clients.if_awake_mut(name) {
                client.state = State::Connected;
            }
            sessions.offer_commands(self.engine, name, io);
        } else if sessions.inherited.pulled.insert((edge, conn), name.into()).is_none() {
            self.engine.defer(Effect::Edge(edge, ToEdge::Pull(vec![conn])));
        }
    }

    /// A former leader's connection continues; it has had the queue up to `received`. It says so before its first request
    /// in the term, also if it counts as connected already.
    pub(super) fn resume_client(&mut self, name: &str, received: u64, io: &mut Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        let Some(client) = sessions
            .clients
            .if_awake_mut(name)
            .filter(|it| it.state != State::Connecting)
        else {
            return;
        };
        sessions.inherited.forget(client.edge, client.conn);
        let was_inherited = std::mem::replace(&mut client.state, State::Connected) == State::Inherited;
        if let Some(by) = &mut sessions.resume_by {
            // Slow edges are waited for as long as connections go on resuming.
            *by = io.elapsed + self.engine.config().limits.asking_timeout;
        }
        let has_work = was_inherited && (client.queue.is_some() || client.retrieval.is_some() || client.shares);
        if was_inherited && client.queue.is_some() {
            let row = self
                .engine
                .row_or_log::<SessionRow>(&session_key(self.engine, name), io);
            client.rewind(received.max(row.map_or(0, |row| row.sent)));
        }
        self.await_will(name, io);
        if has_work {
            // A former leader may have found it busy.
            self.update_shared_routes(name, true, io);
            self.send_queue(name, io);
            self.restart_retrieval(name, io);
        }
        self.join_queues(name, io);
        self.mqtt.sessions.offer_commands(self.engine, name, io);
        self.want_records(name);
    }

    /// See [`Clients::edge_answered`](heronry_broker_engine::engine::hooks::Clients::edge_answered).
    pub(super) fn inherit_edge(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        if self.mqtt.sessions.inherited.answered.insert(edge) {
            self.pull_closing(edge);
            self.review_awake();
            self.inherit_wanted(io);
        }
    }

    /// Takes up the clients that commands wait for, as far as their edges have answered.
    pub(crate) fn inherit_wanted(&mut self, io: &mut Io<'_>) {
        for name in self.mqtt.sessions.inherited.wanted.take() {
            let sessions = &mut self.mqtt.sessions;
            match sessions.wake(self.engine, &name, io).map(|it| (it.state, it.edge)) {
                Some((State::Inherited, edge)) if !sessions.inherited.has_answered(edge) => {
                    sessions.inherited.want(&name);
                }
                Some((State::Inherited, _)) => self.inherit_connection(&name, io),
                Some((State::Connected, _)) => sessions.offer_commands(self.engine, &name, io),
                _ => {}
            }
        }
    }

    /// See [`Clients::gone`](heronry_broker_engine::engine::hooks::Clients::gone).
    pub(super) fn lose_connections(&mut self, edge: EdgeId, conns: &[Conn]) {
        let Sessions { inherited, clients, .. } = &mut self.mqtt.sessions;
        let mut is_unknown = false;
        for conn in conns {
            match inherited.pulled.remove(&(edge, *conn)) {
                Some(name) => {
                    let client = clients.if_awake(&name).filter(|client| client.is_at(edge, *conn));
                    self.engine
                        .queue_endings(client.map(|it| ending(&name, Cause::Lost(it.connection))));
                }
                None => is_unknown |= inherited.gone.insert((edge, *conn)),
            }
        }
        if is_unknown {
            self.review_awake();
        }
    }

    /// Begins the pass, or has it begin again.
    fn review_awake(&mut self) {
        if self.mqtt.sessions.inherited.pass.replace(String::new()).is_none() {
            self.queue_slice();
        }
    }

    fn queue_slice(&mut self) {
        let task = ServiceTask::of::<MqttService>(Task::Inherit);
        self.engine.queue_endings([(Subject::Term, Ending::Service(task))]);
    }

    /// Takes up the next clients that are awake, and ends the connections that are gone.
    pub(crate) fn inherit_slice(&mut self, io: &mut Io<'_>) {
        let Sessions { inherited, clients, .. } = &mut self.mqtt.sessions;
        let Some(from) = inherited.pass.take() else { return };
        let (mut awake, mut names) = (clients.awake_from(&from), Vec::new());
        for (name, client) in awake.by_ref().take(SLICE) {
            if client.has_connection() && inherited.gone.contains(&(client.edge, client.conn)) {
                self.engine
                    .queue_endings([ending(name, Cause::Lost(client.connection))]);
            } else if client.state == State::Inherited {
                names.push(name.to_owned());
            }
        }
        inherited.pass = awake.next().map(|(name, _)| name.to_owned());
        drop(awake);
        match inherited.pass {
            Some(_) => self.queue_slice(),
            None => inherited.gone.clear(),
        }
        for name in names {
            self.inherit_connection(&name, io);
        }
    }
}
