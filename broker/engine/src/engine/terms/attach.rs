//! Session attachment at the beginning of a term (docs/reference/design.md §4.5). Session rows name the edges that held sessions;
//! each of them attaches the sessions that it still holds or counts as dead. Nothing is evaluated until then, so no
//! connected device is reported as gone.
//!
//! An MQTT session is whole in its rows, and its messages wait in its queue. So the shard leads without an edge that nobody
//! hears and that has held only MQTT clients, and ends their connections when that edge's time is over.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::former_leader::FormerLeaders;
use super::loading::{Found, Loaded};
use crate::engine::hooks::ClientIndex;
use crate::engine::lifecycle::endings::Subject;
use crate::engine::lifecycle::sweeps::Lost;
use crate::engine::session::{Drain, Session};
use crate::engine::{Effect, Engine, Hooks, Io, Output, Role, Router, SessionIndex};
use crate::link::{Attachment, Conn, Delivery, EdgeId, SessionId, ToEdge, ToReplica, ToShard};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stream::StreamError;

/// The state of a shard while its edges attach.
#[derive(Debug)]
pub(crate) struct CatchingUp {
    /// Edges that session rows name and that have not attached yet.
    waiting: Awaited,
    /// The edges that only rows of MQTT name, and none of a consumer's member.
    of_clients: BTreeSet<EdgeId>,
    /// The rows, until an attachment is found for them.
    pub(crate) rows: BTreeMap<SessionId, Box<Found>>,
    /// Attached sessions that take the stored messages of their account.
    pub(crate) with_stored: Vec<(SessionId, SessionIndex)>,
    /// Ended sessions whose unavailable presence may not have reached all recipients.
    pub(crate) unavailables: Vec<(BareJid, SessionId)>,
    /// Connections that will repeat their bind or resume request.
    pub(crate) asking: BTreeSet<(EdgeId, Conn)>,
    /// Deliveries that edges hold for sessions that have ended.
    pub(crate) left: Vec<(FullJid, Vec<Delivery>)>,
    /// Former leaders that have reported their deliveries in flight. They keep these until they receive
    /// [`ToReplica::Safe`].
    pub(crate) former: Vec<EdgeId>,
    /// Their attachments for sessions that no edge attaches.
    pub(crate) former_leaders: FormerLeaders,
    /// Sessions that had been lost to an earlier term, and whose edge is back.
    pub(crate) regained: Vec<SessionIndex>,
    /// Edges that have died since they were last heard.
    pub(crate) dead: BTreeSet<EdgeId>,
    /// Once the shard takes over: the attachments that have come since, which it takes when it leads.
    pub(crate) late: Option<Vec<(EdgeId, ToShard)>>,
}

/// Edges that have not attached.
#[derive(Debug, Default)]
pub(crate) struct Awaited {
    pub(crate) edges: BTreeSet<EdgeId>,
    /// When they count as dead.
    deadline: Duration,
    /// The latest time to which live edges can extend the deadline.
    deadline_max: Duration,
    /// The connections in the parts of their attachments that have come since the shard leads.
    named: BTreeSet<(EdgeId, Conn)>,
}

impl Awaited {
    /// Stops waiting for an edge.
    pub(crate) fn remove(&mut self, edge: EdgeId) {
        self.edges.remove(&edge);
    }

    /// Stops waiting once the deadline has passed, and returns the edges that count as dead from now on.
    pub(crate) fn take_late(&mut self, elapsed: Duration) -> BTreeSet<EdgeId> {
        match elapsed >= self.deadline {
            true => std::mem::take(&mut self.edges),
            false => BTreeSet::new(),
        }
    }

    /// Lets living edges extend the deadline up to that time.
    fn allow_until(&mut self, until: Duration) {
        self.deadline_max = self.deadline_max.max(until);
    }

    fn extend_if(&mut self, lives: impl Fn(EdgeId) -> bool, until: Duration) {
        if self.edges.iter().copied().any(lives) {
            self.deadline = self.deadline.max(until.min(self.deadline_max));
        }
    }
}

impl CatchingUp {
    /// Stops waiting for edges if their time is over.
    pub(crate) fn give_up_if_late(&mut self, elapsed: Duration) {
        self.waiting.take_late(elapsed);
    }

    /// Notes a former leader that has reported all of its deliveries in flight.
    pub(crate) fn reported_by(&mut self, former: EdgeId) {
        self.former.push(former);
    }

    /// Stops waiting for an edge. What it has attached ends when the shard leads.
    pub(crate) fn edge_died(&mut self, edge: EdgeId) {
        self.dead.insert(edge);
        self.former_leaders.died(edge);
        self.waiting.remove(edge);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Asks the edges to attach, once the sessions are loaded.
    pub(crate) fn await_attachments(&mut self, loaded: Loaded, io: &mut Io<'_>) {
        let (
            Loaded {
                rows,
                edges,
                unavailables,
            },
            term,
        ) = (loaded, self.engine.term);
        let of_sessions = &edges | &BTreeSet::from_iter(self.hooks.client_index().edges_of_members());
        let of_clients = &BTreeSet::from_iter(self.hooks.client_index().edges()) - &of_sessions;
        let waiting = &of_sessions | &of_clients;
        let awaited = |edges| Awaited {
            edges,
            deadline: io.elapsed + self.engine.config.limits.attach_timeout,
            deadline_max: io.elapsed + self.engine.config.limits.forward_timeout,
            named: BTreeSet::new(),
        };
        let (awaited, unheard) = (awaited(waiting.clone()), awaited(BTreeSet::new()));
        self.engine.unheard = unheard;
        self.engine.sessions_bound = 0;
        self.engine.role = Role::CatchingUp(Box::new(CatchingUp {
            waiting: awaited,
            of_clients,
            rows,
            with_stored: Vec::new(),
            unavailables,
            asking: BTreeSet::new(),
            left: Vec::new(),
            former: Vec::new(),
            former_leaders: FormerLeaders::at(io.elapsed),
            regained: Vec::new(),
            dead: BTreeSet::new(),
            late: None,
        }));
        let shards = self.engine.config.map.after_split();
        let message = ToEdge::Lead {
            shards,
            lazy: crate::link::Lazy::NONE,
        };
        io.out.push(Output::AllEdges { term, message });
        if self.engine.feature_level >= crate::levels::SUCCESSION {
            io.send_to_replica(None, term, ToReplica::NewLeader);
        }
        if !waiting.is_empty() {
            io.out.push(Output::Await(waiting.into_iter().collect()));
        }
        self.try_to_lead(io);
    }

    /// Takes the sessions that an edge holds.
    pub(crate) fn attach(
        &mut self,
        edge: EdgeId,
        sessions: Vec<Attachment>,
        asking: Vec<Conn>,
        last: bool,
        io: &mut Io<'_>,
    ) {
        let is_exposed = self.engine.exposes(edge);
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return;
        };
        catching_up.dead.remove(&edge);
        if let Some(late) = &mut catching_up.late {
            return late.push((edge, ToShard::Attach { sessions, asking, last }));
        }
        if self.engine.unheard.edges.remove(&edge) {
            catching_up.waiting.edges.insert(edge);
            catching_up.waiting.deadline = catching_up.waiting.deadline.max(self.engine.unheard.deadline);
        }
        // Edges that are only slow keep their sessions.
        let limits = &self.engine.config.limits;
        let until = io.elapsed + limits.forward_timeout.max(limits.attach_timeout);
        catching_up.waiting.allow_until(until);
        catching_up.asking.extend(asking.iter().map(|conn| (edge, *conn)));
        for attachment in sessions {
            let (id, conn) = (attachment.session, attachment.conn);
            let held = catching_up.rows.get(&id).is_some_and(|found| {
                let may_attach = found.row.detached_until == 0 || found.is_lost();
                found.edge() == edge && found.conn() == conn && may_attach
            });
            if !held {
                // The edge's view of the session is stale. A session that has another socket stays there; the device of
                // any other may reconnect.
                let row = catching_up.rows.get(&id).map(|found| &found.row);
                let elsewhere = row.is_some_and(|row| row.detached_until == 0);
                if row.is_none() {
                    catching_up.left.push((attachment.full, attachment.unreleased));
                }
                let error = if elsewhere { StreamError::conflict() } else { given_up() };
                io.send_to_edge(edge, self.engine.term, ToEdge::Close { conn, error });
                continue;
            }
            let Some(found) = catching_up.rows.remove(&id) else {
                continue;
            };
            let was_lost = found.is_lost();
            for delivery in &attachment.unreleased {
                // Stanzas that are accepted from now on get later stamps.
                self.engine.clock = self.engine.clock.max(delivery.at.0);
            }
            let managed = found.row.managed.map(|managed| Box::new(managed.known_again()));
            let mut session = Session::attached(edge, attachment, managed, io.elapsed);
            session.handed_over = found.row.handed_over;
            session.bound_at = found.row.bound_at;
            found.account.apply_to(&mut session);
            session.drain = found.has_queue.then(|| Box::new(Drain::inherited()));
            if is_exposed && session.is_resumable() {
                self.engine.copies.add(id, edge, conn, session.outbound.last());
            }
            let takes_stored = found.has_stored && session.takes_bare();
            let index = self.engine.sessions.insert(session, io.elapsed);
            catching_up.regained.extend(was_lost.then_some(index));
            catching_up.with_stored.extend(takes_stored.then_some((id, index)));
            self.engine
                .backlogs
                .extend(found.has_queue.then_some((id, Effect::Read(id))));
        }
        if last {
            catching_up.waiting.remove(edge);
        }
        self.try_to_lead(io);
    }

    /// Takes the attachment of an edge that is no longer awaited. Sessions that it no longer owns have ended or moved,
    /// so their devices have to reconnect.
    pub(crate) fn attach_late(&mut self, edge: EdgeId, sessions: Vec<Attachment>, io: &mut Io<'_>) {
        for attachment in sessions {
            let (session, conn) = (attachment.session, attachment.conn);
            self.end_now(&Subject::Session(session), io);
            if self.engine.sessions.at(session, edge, conn).is_some() {
                continue;
            }
            let error = given_up();
            io.send_to_edge(edge, self.engine.term, ToEdge::Close { conn, error });
            match self.lost_at(session, edge, conn) {
                // The device can resume the session.
                Some(index) => self.recover(index, attachment, io),
                None if self.engine.sessions.find(session).is_none() => {
                    self.left_at_edge(&attachment.full, attachment.unreleased, io);
                }
                None => {}
            }
        }
    }

    /// Takes the connections that an edge names after the shard has begun to lead without it.
    pub(crate) fn attach_unheard(&mut self, edge: EdgeId, asking: &[Conn], last: bool, io: &mut Io<'_>) {
        let unheard = &mut self.engine.unheard;
        if unheard.edges.contains(&edge) {
            unheard.allow_until(io.elapsed + self.engine.config.limits.forward_timeout);
            unheard.named.extend(asking.iter().map(|conn| (edge, *conn)));
            if last {
                self.settle_unheard(edge, io);
            }
        }
    }

    /// Ends the wait for the unheard edges if their time is over.
    pub(crate) fn tick_unheard(&mut self, io: &mut Io<'_>) {
        for edge in self.engine.unheard.take_late(io.elapsed) {
            self.settle_unheard(edge, io);
        }
    }

    fn settle_unheard(&mut self, edge: EdgeId, io: &mut Io<'_>) {
        self.engine.unheard.remove(edge);
        let named = BTreeSet::from_iter(self.engine.unheard.named.extract_if(.., |(of, _)| *of == edge));
        self.engine.begin_sweep(Lost::InheritedAt(edge), named);
        self.sweep_slice(io);
    }

    /// Begins to take over once no edge and no former leader is awaited.
    pub(crate) fn try_to_lead(&mut self, io: &mut Io<'_>) {
        if matches!(&self.engine.role, Role::CatchingUp(it) if it.waiting.edges.is_empty() && it.late.is_none())
            && !self.waits_for_former_leaders(io)
            && let Role::CatchingUp(catching_up) = &mut self.engine.role
        {
            catching_up.late = Some(Vec::new());
            self.take_up_slice(io);
        }
    }
}

impl Engine {
    /// See `Shard::await_living_edges`.
    pub fn await_living_edges(&mut self, lives: impl Fn(EdgeId) -> bool, elapsed: Duration) {
        let until = elapsed + self.config.limits.attach_timeout;
        if let Role::CatchingUp(catching_up) = &mut self.role {
            let is_unheard = |edge: &EdgeId| !self.alone && catching_up.of_clients.contains(edge) && !lives(*edge);
            self.unheard
                .edges
                .extend(catching_up.waiting.edges.extract_if(.., is_unheard));
            catching_up.waiting.extend_if(&lives, until);
            catching_up.former_leaders.extend_if(&lives, until);
        }
        self.unheard.extend_if(lives, until);
    }

    /// See `Shard::pass_over_edges`.
    pub fn pass_over_edges(&mut self, is_absent: impl Fn(EdgeId) -> bool) {
        if let Role::CatchingUp(catching_up) = &mut self.role {
            catching_up.waiting.edges.retain(|edge| !is_absent(*edge));
        }
    }

    /// The shard has not read its input for a while, so no edge's time is over before `attach_timeout` from `now`.
    pub(crate) fn await_unread_attachments(&mut self, now: Duration) {
        let until = now + self.config.limits.attach_timeout;
        if let Role::CatchingUp(catching_up) = &mut self.role {
            catching_up.waiting.deadline = catching_up.waiting.deadline.max(until);
        }
        self.unheard.deadline = self.unheard.deadline.max(until);
    }

    /// Whether the shard leads without an edge that may still attach its MQTT clients.
    pub fn has_unheard(&self) -> bool {
        !self.unheard.edges.is_empty()
    }
}

/// RFC 6120 §4.9.3.16: the stream has to be negotiated again. Some devices would not reconnect after a `conflict`.
fn given_up() -> StreamError {
    StreamError::reset().with_text("the session was given up")
}
