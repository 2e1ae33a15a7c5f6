//! Session attachment at the beginning of a term (docs/design.md §4.5). Session rows name the edges that held sessions;
//! each of them attaches the sessions that it still holds or counts as dead. Nothing is evaluated until then, so no
//! connected device is reported as gone.
//!
//! An MQTT session is whole in its rows, and its messages wait in its queue. So the shard leads without an edge that nobody
//! hears and that has held only MQTT clients, and ends their connections when that edge's time is over.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::endings::{Ending, Subject};
use super::former_leader::FormerLeaders;
use super::hooks::{ClientIndex, Clients};
use super::loading::{Found, Loaded};
use super::{Effect, Engine, Hooks, Io, Output, Role, Router, Service, SessionIndex, Transaction};
use crate::devices::events::Arrival;
use crate::engine::account::presence;
use crate::engine::session::{Drain, Inbound, OriginRow, Outbound, Repeats, Session, session_key};
use crate::identity::SessionIdentity;
use crate::link::{Attachment, Conn, Delivery, EdgeId, SessionId, ToEdge, ToReplica};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stanza::{PresenceType, Stanza};
use heronry_xmpp::stream::StreamError;

/// The state of a shard while its edges attach.
#[derive(Debug)]
pub(super) struct CatchingUp {
    /// Edges that session rows name and that have not attached yet.
    waiting: Awaited,
    /// The edges that only rows of MQTT name, and none of a consumer's member.
    of_clients: BTreeSet<EdgeId>,
    /// The rows, until an attachment is found for them.
    rows: BTreeMap<SessionId, Found>,
    /// Attached sessions that have rows in their queue, or stored messages.
    draining: Vec<SessionId>,
    /// Ended sessions whose unavailable presence may not have reached all recipients.
    unavailables: Vec<(BareJid, SessionId)>,
    /// Connections that will repeat their bind or resume request.
    asking: BTreeSet<(EdgeId, Conn)>,
    /// Deliveries that edges hold for sessions that have ended.
    left: Vec<(FullJid, Vec<Delivery>)>,
    /// Former leaders that have reported their deliveries in flight. They keep these until they receive
    /// [`ToReplica::Safe`].
    pub(super) former: Vec<EdgeId>,
    /// Their attachments for sessions that no edge attaches.
    pub(super) former_leaders: FormerLeaders,
    /// Sessions that had been lost to an earlier term, and whose edge is back.
    regained: Vec<SessionIndex>,
}

/// Edges that have not attached.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    edges: BTreeSet<EdgeId>,
    /// When they count as dead.
    deadline: Duration,
    /// The latest time to which live edges can extend the deadline.
    deadline_max: Duration,
    /// The connections in the parts of their attachments that have come since the shard leads.
    named: BTreeSet<(EdgeId, Conn)>,
}

impl Awaited {
    /// Stops waiting for an edge.
    pub(super) fn remove(&mut self, edge: EdgeId) {
        self.edges.remove(&edge);
    }

    /// Stops waiting once the deadline has passed, and returns the edges that count as dead from now on.
    pub(super) fn take_late(&mut self, elapsed: Duration) -> BTreeSet<EdgeId> {
        match elapsed >= self.deadline {
            true => std::mem::take(&mut self.edges),
            false => BTreeSet::new(),
        }
    }

    fn extend_if(&mut self, lives: impl Fn(EdgeId) -> bool, until: Duration) {
        if self.edges.iter().copied().any(lives) {
            self.deadline = self.deadline.max(until.min(self.deadline_max));
        }
    }
}

impl CatchingUp {
    /// Sessions that could be resumed and that no edge has attached, with the edge that had them.
    pub(super) fn missing(&self) -> impl Iterator<Item = (EdgeId, SessionId)> {
        let is_missing = |found: &Found| {
            let resumable = found.row.managed.as_ref().is_some_and(|managed| managed.resumable);
            resumable && found.row.detached_until == 0 && !self.asking.contains(&(found.edge(), found.conn()))
        };
        let missing = self.rows.iter().filter(move |(_, found)| is_missing(found));
        missing.map(|(session, found)| (found.edge(), *session))
    }

    /// Stops waiting for edges if their time is over.
    pub(super) fn give_up_if_late(&mut self, elapsed: Duration) {
        self.waiting.take_late(elapsed);
    }

    /// Notes a former leader that has reported all of its deliveries in flight.
    pub(super) fn reported_by(&mut self, former: EdgeId) {
        self.former.push(former);
    }

    /// Stops waiting for an edge.
    pub(super) fn edge_died(&mut self, edge: EdgeId) {
        self.waiting.remove(edge);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Asks the edges to attach, once the sessions are loaded.
    pub(super) fn await_attachments(&mut self, loaded: Loaded, io: &mut Io<'_>) {
        let (Loaded { rows, unavailables }, term) = (loaded, self.engine.term);
        let attached = rows.values().filter(|found| found.row.detached_until == 0);
        let of_sessions = BTreeSet::from_iter(
            attached
                .map(Found::edge)
                .chain(self.hooks.client_index().edges_of_members()),
        );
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
            draining: Vec::new(),
            unavailables,
            asking: BTreeSet::new(),
            left: Vec::new(),
            former: Vec::new(),
            former_leaders: FormerLeaders::at(io.elapsed),
            regained: Vec::new(),
        }));
        let shards = self.engine.config.map.after_split();
        let message = ToEdge::Lead { shards };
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
    pub(super) fn attach(
        &mut self,
        edge: EdgeId,
        sessions: Vec<Attachment>,
        asking: &[Conn],
        last: bool,
        io: &mut Io<'_>,
    ) {
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return;
        };
        if self.engine.unheard.edges.remove(&edge) {
            catching_up.waiting.edges.insert(edge);
            catching_up.waiting.deadline = catching_up.waiting.deadline.max(self.engine.unheard.deadline);
        }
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
            catching_up
                .draining
                .extend((found.has_queue || found.has_stored).then_some(id));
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
            let index = self.engine.sessions.insert(session, io.elapsed);
            catching_up.regained.extend(was_lost.then_some(index));
        }
        if last {
            catching_up.edge_died(edge);
        }
        self.try_to_lead(io);
    }

    /// Takes the attachment of an edge that is no longer awaited. Sessions that it no longer owns have ended or moved,
    /// so their devices have to reconnect.
    pub(super) fn attach_late(&mut self, edge: EdgeId, sessions: Vec<Attachment>, io: &mut Io<'_>) {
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
    pub(super) fn attach_unheard(&mut self, edge: EdgeId, asking: &[Conn], last: bool) {
        let unheard = &mut self.engine.unheard;
        if unheard.edges.contains(&edge) {
            unheard.named.extend(asking.iter().map(|conn| (edge, *conn)));
            if last {
                self.settle_unheard(edge);
            }
        }
    }

    /// Ends the wait for the unheard edges if their time is over.
    pub(super) fn tick_unheard(&mut self, elapsed: Duration) {
        for edge in self.engine.unheard.take_late(elapsed) {
            self.settle_unheard(edge);
        }
    }

    fn settle_unheard(&mut self, edge: EdgeId) {
        self.engine.unheard.remove(edge);
        let named = BTreeSet::from_iter(self.engine.unheard.named.extract_if(.., |(of, _)| *of == edge));
        self.clients().edge_settled(edge, &named);
    }

    /// Begins to lead once no edge and no former leader is awaited.
    pub(super) fn try_to_lead(&mut self, io: &mut Io<'_>) {
        if matches!(&self.engine.role, Role::CatchingUp(catching_up) if catching_up.waiting.edges.is_empty())
            && !self.waits_for_former_leaders(io)
            && let Role::CatchingUp(caught_up) = std::mem::replace(&mut self.engine.role, Role::Leading)
        {
            self.take_over(*caught_up, io);
        }
    }

    /// Takes up the sessions that no edge has attached and the unfinished work of former terms.
    fn take_over(&mut self, mut caught_up: CatchingUp, io: &mut Io<'_>) {
        self.engine.take_over_copying(io);
        let limits = &self.engine.config.limits;
        let mut lost = Vec::new();
        let grace = io.now.0 + u64::try_from(limits.asking_timeout.as_micros()).unwrap_or(u64::MAX / 2);
        for (id, mut found) in caught_up.rows {
            let asking = found.row.detached_until == 0 && caught_up.asking.contains(&(found.edge(), found.conn()));
            if asking {
                // The connection does not know the session yet, so nothing can be delivered until it repeats its
                // request.
                found.row.detached_until = grace;
            }
            let session = unattached(id, found, io.elapsed);
            let index = self.engine.sessions.insert(session, io.elapsed);
            match self.engine.sessions.get(index).and_then(Session::detached_until) {
                Some(until) => self.engine.sessions.ends_at(index, until),
                None => lost.push(index),
            }
        }
        if self.engine.sessions.len() > 0 {
            self.engine.revocations.begin(io.elapsed + limits.forward_timeout);
        }
        if !self.engine.alone {
            self.engine.federation.await_reports(io.elapsed);
        }
        self.administration().read_notices(io);
        self.engine.read_access_lists(io);
        self.begin_metering(io);
        self.engine.announce_leading(io);
        for index in lost {
            let Some(session) = self.engine.sessions.get(index) else {
                continue;
            };
            if session.is_resumable() {
                let (id, edge, conn) = (session.id, session.edge, session.conn);
                let here = self.engine.carried_over.attachment(id, edge);
                let here = here.filter(|known| known.conn == conn);
                if let Some(attachment) = here.or_else(|| caught_up.former_leaders.attachment(id, conn)) {
                    self.adopt(index, attachment, io);
                    self.end_in_slices([(Subject::Session(id), Ending::Adopted(id))], io);
                    continue;
                }
            }
            self.end_unattached(index, io);
        }
        for index in caught_up.regained {
            let Some(session) = self.engine.sessions.get(index) else {
                continue;
            };
            let account = session.full.bare();
            let mut transaction = Transaction::of(&account);
            transaction.put(session_key(&account, session.id), &session.row());
            self.engine
                .session_connected(&mut transaction, index, Arrival::Resumed, io);
            self.finish(transaction, io);
        }
        for (full, unreleased) in caught_up.left {
            self.left_at_edge(&full, unreleased, io);
        }
        self.keep_until_committed();
        for replica in caught_up.former {
            self.report_safe(replica, io);
        }
        for (account, session) in caught_up.unavailables {
            self.repeat_unavailable(&account, session, io);
        }
        self.engine.capabilities.begin(io.elapsed);
        self.engine.load_departing(io);
        self.services().begin_term(&caught_up.asking, io);
        self.continue_endings(io);
        self.send_outboxes(io);
        self.engine.hold_results_again(io);
        self.resume_drains(caught_up.draining, io);
    }

    /// Continues the drains of a former leader.
    fn resume_drains(&mut self, sessions: Vec<SessionId>, io: &mut Io<'_>) {
        for id in sessions {
            let Some(index) = self.engine.sessions.find(id) else {
                continue;
            };
            let Some(session) = self.engine.sessions.get(index).filter(|it| it.is_attached()) else {
                continue;
            };
            let (drains, takes) = (session.drain.is_some(), session.takes_bare());
            let account = session.full.bare();
            if takes {
                self.engine.drain_stored(&account, index, io);
            }
            if drains {
                let mut transaction = Transaction::of(&account);
                transaction.cause(Effect::Read(id));
                self.finish(transaction, io);
            }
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
        }
        self.unheard.extend_if(lives, until);
    }

    /// Whether any edge [is unheard](Self::is_unheard).
    pub fn has_unheard(&self) -> bool {
        !self.unheard.edges.is_empty()
    }

    /// Whether the shard leads without an edge that may still attach its MQTT clients.
    pub fn is_unheard(&self, edge: EdgeId) -> bool {
        self.unheard.edges.contains(&edge)
    }
}

/// RFC 6120 §4.9.3.16: the stream has to be negotiated again. Some devices would not reconnect after a `conflict`.
fn given_up() -> StreamError {
    StreamError::reset().with_text("the session was given up")
}

/// A session that no edge holds: detached, lost, or bound by a connection that will repeat its request.
fn unattached(id: SessionId, found: Found, elapsed: Duration) -> Session {
    let (edge, conn) = (found.edge(), found.conn());
    let Found { full, row, account, .. } = found;
    let base = row.managed.as_ref().map_or(0, |managed| managed.delivery_base);
    let detached = (row.detached_until != 0).then_some(row.detached_until);
    let presence = row.presence.and_then(|presence| Stanza::decode(presence).ok());
    // Only the dead edge knew whether the session was available. It counts as available, so that its end sends
    // unavailable presence.
    let lost = || Stanza::presence(PresenceType::Available, []).with_from(&full);
    let presence = presence.or_else(|| detached.is_none().then(lost)).map(Arc::new);
    let mut outbound = Outbound::after(row.released, base, row.acknowledged);
    outbound.resume_after(row.last);
    let given = Repeats::of(row.given.iter().map(OriginRow::origin), elapsed);
    let mut session = Session {
        id,
        full,
        edge,
        conn,
        inbound: Inbound::inherited(row.accepted),
        outbound,
        managed: row.managed.map(Box::new),
        priority: presence.as_deref().map(presence::priority),
        presence,
        flags: row.flags.map(|flags| Arc::new(flags.into())),
        blocks: false,
        uses: Default::default(),
        identity: SessionIdentity::default(),
        handed_over: row.handed_over,
        bound_at: row.bound_at,
        given,
        drain: Some(Box::new(Drain {
            detached_until: detached,
            ..Drain::inherited()
        })),
    };
    account.apply_to(&mut session);
    session
}
