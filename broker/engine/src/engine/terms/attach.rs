//! The edges at the beginning of a term (docs/reference/design.md §4.5): attachments, pulls, and the roll call.
//!
//! Busy connections attach by themselves. The shard *pulls* an idle one when its account [wakes](super::waking). An edge that
//! owes an answer for too long is given up, and [other replicas](super::former_leader) stand in for it. After the pass, the
//! *roll call* has all remaining connections speak, so that those which only one side knows are closed. It calls a few
//! connections of one edge at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::waiting::Work;
use super::waking::{Found, State};
use crate::engine::hooks::ClientIndex;
use crate::engine::lifecycle::endings::Subject;
use crate::engine::lifecycle::sweeps::Lost;
use crate::engine::{Awake, Engine, Hooks, Io, Limits, Output, Router, Transaction};
use crate::link::{Attachment, Call, Conn, EdgeId, Lazy, SessionId, Term, ToEdge};
use heronry_xmpp::stream::StreamError;

/// Connections in one pull, and those that speak for one credit of the roll call.
const CONNECTIONS: usize = 256;

/// The time between a used credit of the roll call and the next one. Its answers share the inbox with devices' messages.
const CALL_PAUSE: Duration = Duration::from_millis(100);

/// How long an edge that does not answer its credit holds up the roll call of the others.
const CALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The edges that rows name or that have answered in this term.
#[derive(Debug, Default)]
pub(crate) struct Edges {
    /// What the `Lead` of this term has said.
    pub(crate) lazy: Lazy,
    known: BTreeMap<EdgeId, Edge>,
    /// When the next edge may get a credit of the roll call.
    next_call: Duration,
}

#[derive(Debug, Default)]
struct Edge {
    /// Whether anything has come from it.
    is_heard: bool,
    /// Whether its busy connections have attached.
    has_answered: bool,
    /// Whether all its connections have.
    is_complete: bool,
    /// Whether it is dead or silent. It is not pulled before it speaks again.
    is_given_up: bool,
    /// Whether the shard has yet to end its connections, because it has died or has never answered.
    is_to_be_buried: bool,
    /// Whether the caller has been asked if it is dead.
    is_awaited: bool,
    /// Whether its MQTT connections of former terms have been dealt with.
    is_swept: bool,
    /// Whether it has a credit of the roll call.
    has_credit: bool,
    /// The sessions whose attachment is awaited, and their connections that it has not been asked for yet.
    pulled: BTreeMap<Conn, SessionId>,
    unsent: Vec<Conn>,
    /// The connections that will repeat their request for a session.
    asking: BTreeSet<Conn>,
    /// Since when it has owed an answer and sent nothing.
    since: Duration,
    /// When it is given up. Signs of life move this, up to `forward_timeout` after `since`.
    deadline: Duration,
}

impl Edge {
    fn owes_answer(&self) -> bool {
        !self.is_given_up && (!self.has_answered || !self.pulled.is_empty())
    }

    fn renew(&mut self, now: Duration, limits: &Limits) {
        (self.since, self.deadline) = (now, now + limits.attach_timeout);
    }
}

impl Edges {
    fn entry(&mut self, id: EdgeId, now: Duration, limits: &Limits) -> &mut Edge {
        self.known.entry(id).or_insert_with(|| {
            let mut edge = Edge::default();
            edge.renew(now, limits);
            edge
        })
    }

    /// Has a session's edge attach it. Returns the state of the session so far.
    pub(super) fn pull(&mut self, found: &Found, now: Duration, limits: &Limits) -> State {
        let edge = self.entry(found.edge(), now, limits);
        if edge.asking.contains(&found.conn()) {
            return State::Asking;
        }
        if edge.is_given_up || edge.is_complete {
            return State::Missing;
        }
        if !edge.owes_answer() {
            edge.renew(now, limits);
        }
        edge.pulled.insert(found.conn(), found.id);
        edge.unsent.push(found.conn());
        State::Pulled
    }

    /// Sends the pulls of this run of messages, and has the caller look for the edges that have become known.
    pub(super) fn send_pulls(&mut self, term: Term, io: &mut Io<'_>) {
        let mut awaited = Vec::new();
        for (id, edge) in &mut self.known {
            let mut unsent = std::mem::take(&mut edge.unsent);
            unsent.retain(|conn| self.lazy.xmpp && edge.pulled.contains_key(conn));
            for part in unsent.chunks(CONNECTIONS) {
                io.send_to_edge(*id, term, ToEdge::Pull(part.to_vec()));
            }
            awaited.extend((!std::mem::replace(&mut edge.is_awaited, true)).then_some(*id));
        }
        if !awaited.is_empty() {
            io.out.push(Output::Await(awaited));
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Tells all edges of the term, and awaits those that hold MQTT clients.
    pub(super) fn call_edges(&mut self, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        let (shards, lazy) = (engine.config.map.after_split(), engine.lazy());
        engine.edges.lazy = lazy;
        let (term, message) = (engine.term, ToEdge::Lead { shards, lazy });
        io.out.push(Output::AllEdges { term, message });
        for edge in self.hooks.client_index().edges() {
            engine.edges.entry(edge, io.elapsed, &engine.config.limits);
        }
    }

    /// Takes a part of the connections of an edge; `last` says that none is left.
    pub(crate) fn attach(
        &mut self,
        id: EdgeId,
        (sessions, asking): (Vec<Attachment>, Vec<Conn>),
        last: bool,
        io: &mut Io<'_>,
    ) {
        let is_taking_over = self.engine.takeover.is_some();
        let edge = self.engine.hear_edge(id, io.elapsed);
        let pulled = Vec::from_iter(asking.iter().filter_map(|conn| edge.pulled.remove(conn)));
        if is_taking_over || !edge.is_swept {
            edge.asking.extend(asking);
        }
        if let Some(takeover) = &mut self.engine.takeover {
            pulled.into_iter().for_each(|it| takeover.settle(it, State::Asking));
        }
        for attachment in sessions {
            self.take_attachment(id, Box::new(attachment), io);
        }
        if last {
            let edge = self.engine.hear_edge(id, io.elapsed);
            (edge.has_answered, edge.is_complete) = (true, true);
            if std::mem::take(&mut edge.has_credit) {
                self.engine.edges.next_call = io.elapsed;
            }
            self.engine.taken_for_dead.remove(id);
            self.engine.stop_pulling(id);
            self.settle_edges(io);
        }
    }

    fn take_attachment(&mut self, edge: EdgeId, attachment: Box<Attachment>, io: &mut Io<'_>) {
        let (engine, account) = (&mut *self.engine, attachment.full.bare());
        let (session, conn) = (attachment.session, attachment.conn);
        engine.read_account(account.as_str(), io);
        let found = engine.takeover.as_ref().and_then(|it| it.found(session));
        let is_held = found.is_some_and(|it| it.edge() == edge && it.conn() == conn && it.may_attach());
        let (is_resumable, is_leading) = (found.is_some_and(Found::is_resumable), engine.is_leading());
        if is_held {
            engine.keep_attached(&attachment);
        }
        if is_held && is_resumable && is_leading {
            // Accounts are taken up one by one, and would wait for the commit of each edge's claim in turn.
            engine.claim_edge(edge, io);
            engine.tenure_at(edge, io);
        }
        match &mut engine.takeover {
            Some(takeover) if is_held => {
                if !attachment.unreleased.is_empty() {
                    // These deliveries need their second copy.
                    takeover.hurry(account.as_str());
                }
                takeover.settle(session, State::Attached(attachment));
            }
            _ if is_leading => self.evaluate_work(Work::Stale(edge, attachment), io),
            _ => {
                if let Some(work) = engine.queue_work(account.as_str(), Work::Stale(edge, attachment)) {
                    engine.queue_after_pass(work);
                }
            }
        }
        self.engine.connections_gone(edge, &[conn], io);
    }

    /// Takes an attachment once its account is awake. A session that its edge no longer owns has ended or moved, so the
    /// connection is closed.
    pub(crate) fn attach_late(&mut self, edge: EdgeId, attachment: Attachment, io: &mut Io<'_>) {
        let (session, conn, name) = (attachment.session, attachment.conn, attachment.full.bare());
        let Some(account) = self.engine.woken(&name, io).map(Awake::cloned) else {
            return self
                .engine
                .wait_for(name.as_str(), Work::Stale(edge, Box::new(attachment)));
        };
        self.end_now(&Subject::Session(session), io);
        let sessions = &self.engine.sessions;
        if sessions.at(session, edge, conn).is_some() {
            return;
        }
        // A session that has another socket stays there. The device of any other may reconnect, which some would not do
        // after a `conflict` (RFC 6120 §4.9.3.16).
        let index = sessions.find(session);
        let error = match index.is_some_and(|index| sessions.is(index, |it| it.is_attached())) {
            true => StreamError::conflict(),
            false => StreamError::reset().with_text("the session was given up"),
        };
        match self.lost_at(session, edge, conn) {
            // The device can resume the session.
            Some(index) => self.recover(index, attachment, io),
            None if index.is_none() => self.engine.take_left_over(&account, attachment.unreleased, io),
            None => {}
        }
        // The edge then forgets the attachment, so all that replaces it has to be committed.
        let mut transaction = Transaction::of(&name);
        transaction.to_edge(edge, ToEdge::Close { conn, error });
        self.finish(transaction, io);
    }

    /// An edge has done what a call has asked of it.
    pub(crate) fn edge_answered(&mut self, id: EdgeId, call: Call, io: &mut Io<'_>) {
        let edge = self.engine.hear_edge(id, io.elapsed);
        match call {
            Call::Lead => edge.has_answered = true,
            Call::RollCall => {
                edge.has_credit = false;
                self.engine.edges.next_call = io.elapsed + CALL_PAUSE;
            }
            Call::Leading => self.clients_have_resumed(id, io),
        }
        self.settle_edges(io);
    }

    /// Gives up the edges whose time is over. The shard is slow while an edge, or the waking of accounts, holds work up.
    pub(crate) fn tick_edges(&mut self, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        let (interval, mut late) = (engine.notice_interval(), Vec::new());
        if let Some(takeover) = &mut engine.takeover {
            (takeover.has_ticked, takeover.replicas.ticked_at) = (true, io.elapsed);
            if takeover.works == 0 {
                takeover.without_work_at = io.elapsed;
            } else if io.elapsed >= takeover.without_work_at + interval {
                engine.progress.note_late(io.elapsed);
            }
        }
        for (id, edge) in engine.edges.known.iter_mut().filter(|(_, edge)| edge.owes_answer()) {
            if io.elapsed >= edge.deadline {
                edge.is_given_up = true;
                edge.is_to_be_buried = !edge.is_heard && engine.edges.lazy.mqtt;
                late.push(*id);
            } else if !edge.pulled.is_empty() && io.elapsed >= edge.since + interval {
                engine.progress.note_late(io.elapsed);
            }
        }
        late.into_iter().for_each(|edge| engine.stop_pulling(edge));
        self.settle_edges(io);
    }

    /// Ends the connections that edges have lost, and goes on with the roll call, if the shard leads.
    pub(crate) fn settle_edges(&mut self, io: &mut Io<'_>) {
        if !self.engine.is_leading() {
            return;
        }
        let engine = &mut *self.engine;
        let (lazy, is_over) = (engine.edges.lazy, engine.takeover.is_none());
        let (mut dead, mut swept) = (Vec::new(), Vec::new());
        for (id, edge) in &mut engine.edges.known {
            dead.extend(std::mem::take(&mut edge.is_to_be_buried).then_some(*id));
            let is_settled = edge.has_answered || edge.is_given_up;
            if is_settled && !std::mem::replace(&mut edge.is_swept, true) && !lazy.mqtt {
                swept.push((*id, edge.asking.iter().map(|conn| (*id, *conn)).collect()));
            }
            if is_over && edge.is_swept {
                edge.asking.clear();
            }
            let is_due = (is_over && io.elapsed >= engine.edges.next_call) || engine.taken_for_dead.contains(*id);
            let is_called = is_due && edge.has_answered && !edge.is_complete && !edge.is_given_up;
            if is_called && !std::mem::replace(&mut edge.has_credit, true) {
                engine.edges.next_call = io.elapsed + CALL_TIMEOUT;
                let credit = CONNECTIONS as u32;
                io.send_to_edge(*id, engine.term, ToEdge::RollCall { credit });
            }
        }
        for edge in dead {
            self.bury_edge(edge, io);
        }
        for (edge, named) in swept {
            self.engine.begin_sweep(Lost::InheritedAt(edge), named);
            self.sweep_slice(io);
        }
    }
}

impl Engine {
    /// The protocols whose idle connections may stay silent in a term that begins now.
    fn lazy(&self) -> Lazy {
        match self.feature_level >= crate::levels::LAZY_ATTACHMENT {
            true => Lazy::ALL,
            false => Lazy::NONE,
        }
    }

    /// An edge has answered. One that was given up may have died after all, so the caller is asked again.
    fn hear_edge(&mut self, id: EdgeId, now: Duration) -> &mut Edge {
        let edge = self.edges.entry(id, now, &self.config.limits);
        edge.is_awaited &= !std::mem::take(&mut edge.is_given_up);
        edge.is_heard = true;
        edge.renew(now, &self.config.limits);
        edge
    }

    /// An edge will attach nothing further for these connections.
    pub(crate) fn connections_gone(&mut self, id: EdgeId, conns: &[Conn], io: &Io<'_>) {
        let Some(edge) = self.edges.known.get_mut(&id) else {
            return;
        };
        edge.renew(io.elapsed, &self.config.limits);
        let sessions = Vec::from_iter(conns.iter().filter_map(|conn| edge.pulled.remove(conn)));
        self.edge_lacks(id, sessions);
    }

    fn stop_pulling(&mut self, id: EdgeId) {
        let pulled = self.edges.known.get_mut(&id).map(|it| std::mem::take(&mut it.pulled));
        self.edge_lacks(id, pulled.unwrap_or_default().into_values());
    }

    fn edge_lacks(&mut self, edge: EdgeId, sessions: impl IntoIterator<Item = SessionId>) {
        let Some(takeover) = &mut self.takeover else { return };
        for session in sessions {
            if takeover
                .found(session)
                .is_some_and(|it| matches!(it.state, State::Pulled))
            {
                takeover.settle(session, State::Missing);
                takeover.replicas.lacks(edge, session);
            }
        }
    }

    /// A process has died. What it has attached loses its socket, and what it has sent is not evaluated.
    pub(crate) fn give_up_edge(&mut self, id: EdgeId, now: Duration) {
        let edge = self.edges.entry(id, now, &self.config.limits);
        (edge.is_given_up, edge.is_to_be_buried, edge.is_awaited, edge.is_swept) = (true, true, true, true);
        self.stop_pulling(id);
        let Some(takeover) = &mut self.takeover else { return };
        takeover.replicas.died(id);
        for waiting in takeover.accounts.values_mut() {
            for found in waiting.sessions.iter_mut().filter(|found| found.edge() == id) {
                found.state = match std::mem::replace(&mut found.state, State::Unknown) {
                    State::Attached(attachment) => State::Orphaned(attachment),
                    state => state,
                };
            }
            let before = waiting.work.len();
            (waiting.work).retain(|work| !matches!(work, Work::Edge(edge, _) if *edge == id));
            takeover.works -= before - waiting.work.len();
        }
    }

    /// See `Shard::await_living_edges`.
    pub fn await_living_edges(&mut self, lives: impl Fn(EdgeId) -> bool, elapsed: Duration) {
        let limits = &self.config.limits;
        let until = elapsed + limits.attach_timeout;
        for (id, edge) in &mut self.edges.known {
            if edge.owes_answer() && lives(*id) {
                edge.deadline = edge.deadline.max(until.min(edge.since + limits.forward_timeout));
            }
        }
        if let Some(takeover) = &mut self.takeover {
            takeover.replicas.extend_if(&lives, until);
        }
    }

    /// See `Shard::pass_over_edges`.
    pub fn pass_over_edges(&mut self, is_absent: impl Fn(EdgeId) -> bool) {
        for (id, edge) in &mut self.edges.known {
            if !edge.pulled.is_empty() && is_absent(*id) {
                edge.deadline = Duration::ZERO;
            }
        }
    }

    /// The shard has not read its input for a while, so no edge's time is over before `attach_timeout` from `now`.
    pub(crate) fn await_unread_attachments(&mut self, now: Duration) {
        let until = now + self.config.limits.attach_timeout;
        for edge in self.edges.known.values_mut() {
            edge.deadline = edge.deadline.max(until);
        }
    }

    /// Whether the background pass has begun and not ended, and whether an edge owes an answer to the roll call.
    pub fn pass_and_roll_call(&self) -> (bool, bool) {
        let is_called = |edge: &Edge| edge.has_credit && !edge.is_complete && !edge.is_given_up;
        let is_in_pass = self.takeover.as_ref().is_some_and(|takeover| takeover.has_ticked);
        (is_in_pass, self.edges.known.values().any(is_called))
    }

    /// Whether an edge that rows name may still attach its busy connections.
    pub fn has_unheard(&self) -> bool {
        let mut edges = self.edges.known.values();
        edges.any(|edge| !edge.has_answered && !edge.is_given_up)
    }
}
