//! Taking over: the shard begins to lead, and takes up the [waking](super::waking) accounts whose sessions are known.
//!
//! An account that a step has named is taken up when the run of messages ends. The others are taken up in the background, a
//! slice after the commit of the one before.

use std::sync::Arc;

use super::waking::{Found, State, Takeover};
use crate::devices::Cause;
use crate::devices::events::Arrival;
use crate::engine::account::management::AccountRow;
use crate::engine::account::{avatar, presence};
use crate::engine::lifecycle::endings::work_of;
use crate::engine::session::{Drain, Inbound, OriginRow, Outbound, Repeats, Session, queue_prefix, session_key};
use crate::engine::{Effect, Engine, Event, Hooks, Io, Output, Role, Router, Service, SessionIndex, Transaction};
use crate::identity::SessionIdentity;
use crate::link::{Attachment, Term, ToReplica};
use crate::rows::Counted;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{PresenceType, Stanza};

/// Rows read, rows written and messages sent in one slice; its last account may go beyond.
const SLICE: usize = 1024;

/// What a session needs once all sessions of its account are in memory.
enum Next {
    Nothing,
    /// It goes on with its backlog. The flag says that it had been lost to an earlier term.
    Continue(bool),
    /// Its edge has died since it attached the session.
    LoseSocket,
    /// It is detached with the counters that a replica has known.
    Detach,
    GiveUp,
}

impl<H: Hooks> Router<'_, H> {
    /// Begins the takeover, once the rows of the shard as a whole are loaded.
    pub(super) fn begin_takeover(&mut self, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        let slots = engine.config.map.slots_of(engine.id);
        let is_empty = engine.migrations.empty_slots == slots.len();
        let takeover = Takeover::new(if is_empty { 0..0 } else { slots }, io.elapsed);
        (engine.takeover, engine.role) = (Some(Box::new(takeover)), Role::CatchingUp);
        engine.sessions_bound = 0;
        self.call_edges(io);
        if self.engine.feature_level >= crate::levels::SUCCESSION {
            io.send_to_replica(None, self.engine.term, ToReplica::NewLeader);
        }
        self.continue_takeover(io);
    }

    /// Does what is due, at the end of a run of messages.
    #[cold]
    pub(crate) fn continue_takeover(&mut self, io: &mut Io<'_>) {
        self.ask_replicas(io);
        if !self.engine.is_leading() && self.engine.may_lead(io) {
            self.begin_leading(io);
        }
        if self.engine.is_leading() && !self.in_slice(SLICE, io, Self::continue_urgent) {
            self.engine.recover_later(io);
        }
        self.engine.edges.send_pulls(self.engine.term, io);
        let Some(takeover) = &self.engine.takeover else { return };
        let is_free = self.engine.pipeline.is_committed(takeover.batch) && self.engine.are_claims_committed();
        let has_work = self.engine.is_leading() && (!takeover.idle.is_empty() || takeover.is_through());
        if (is_free && (has_work || self.engine.may_read_on())) || takeover.replicas.has_next_query() {
            self.engine.recover_later(io);
        }
    }

    /// Does the next slice of the background work, unless the last one is not committed.
    pub(super) fn takeover_slice(&mut self, io: &mut Io<'_>) {
        let takeover = self.engine.takeover.as_ref();
        if !takeover.is_some_and(|it| self.engine.pipeline.is_committed(it.batch)) {
            return;
        }
        if self.engine.may_read_on() {
            self.engine.read_on(io);
        }
        if self.engine.is_leading() {
            let before = self.engine.pipeline.waits_for(None);
            self.in_slice(self.engine.paced(SLICE), io, Self::continue_idle);
            let after = self.engine.pipeline.waits_for(None);
            if let Some(takeover) = self.engine.takeover.as_mut().filter(|_| after != before) {
                takeover.batch = after;
            }
        }
    }

    /// Repeats a step while it finds work, for one slice. Returns whether it has come to the end.
    fn in_slice(&mut self, size: usize, io: &mut Io<'_>, step: fn(&mut Self, &mut Io<'_>) -> bool) -> bool {
        let (rows, mut work, mut steps) = (Counted::new(io.rows), 0, 0);
        let io = &mut io.reading(&rows);
        while work + rows.read() < size && steps < self.engine.config.recovery_slice {
            let outputs = io.out.len();
            if !step(self, io) {
                return true;
            }
            (work, steps) = (work + 1 + 2 * work_of(&io.out[outputs..]), steps + 1);
        }
        false
    }

    fn continue_urgent(&mut self, io: &mut Io<'_>) -> bool {
        match self.engine.takeover.as_ref().and_then(|it| it.urgent.front().cloned()) {
            Some(name) => self.continue_account(&name, io),
            None => self.continue_lanes(io),
        }
    }

    fn continue_idle(&mut self, io: &mut Io<'_>) -> bool {
        let Some(takeover) = &mut self.engine.takeover else {
            return false;
        };
        if let Some(name) = takeover.idle.front().cloned() {
            return self.continue_account(&name, io);
        }
        if !takeover.is_through() {
            return false;
        }
        if !takeover.lanes.is_empty() {
            return self.continue_lanes(io);
        }
        match takeover.after_pass.pop_front() {
            Some(work) => self.evaluate_work(work, io),
            None => self.end_takeover(io),
        }
        true
    }

    /// Takes the next step for the first account of a queue: takes it up, evaluates one work, or lets it go. Returns `false`
    /// if the account has to wait for the commit of a [claim](Engine::claim_edge).
    fn continue_account(&mut self, name: &Arc<str>, io: &mut Io<'_>) -> bool {
        if !self.engine.claim_edges_of(name, io) {
            return false;
        }
        let Some(takeover) = &mut self.engine.takeover else {
            return false;
        };
        let waiting = takeover.accounts.get_mut(name);
        let Some(waiting) = waiting.filter(|it| !(it.sessions.is_empty() && it.work.is_empty())) else {
            takeover.urgent.pop_front_if(|first| first == name);
            takeover.idle.pop_front_if(|first| first == name);
            if let Some(done) = takeover.accounts.remove(name) {
                done.ids.iter().for_each(|id| drop(takeover.by_session.remove(id)));
                let sessions = &self.engine.sessions;
                let mut indexes = sessions.of_account_if_awake(name).iter();
                if done.was_missed && indexes.any(|index| sessions.is(*index, Session::is_attached)) {
                    self.services().account_wakes(&done.account, io);
                    self.perform_ready(io);
                }
            }
            return true;
        };
        takeover.current = Some(Arc::clone(name));
        if !waiting.sessions.is_empty() {
            let (account, sessions) = (waiting.account.clone(), std::mem::take(&mut waiting.sessions));
            self.take_up(&account, sessions, io);
        } else if let Some(work) = waiting.work.pop_front() {
            takeover.works -= 1;
            self.evaluate_work(work, io);
        }
        if let Some(takeover) = &mut self.engine.takeover {
            takeover.current = None;
        }
        true
    }

    /// Puts the sessions of an account into memory, and does the work that former terms have left for them.
    fn take_up(&mut self, account: &BareJid, sessions: Vec<Found>, io: &mut Io<'_>) {
        let row = self.engine.account(account, io).ok().flatten().unwrap_or_default();
        let inserted = Vec::from_iter(sessions.into_iter().filter_map(|it| self.insert_found(it, &row, io)));
        for (index, _) in &inserted {
            self.services().session_taken_up(*index, io);
        }
        for (index, next) in inserted {
            match next {
                Next::Nothing => {}
                Next::Continue(was_lost) => self.continue_session(account, index, was_lost, io),
                Next::LoseSocket => self.socket_lost(index, io),
                Next::Detach => self.detach_adopted(index, Some(Cause::EdgeLost), io),
                Next::GiveUp => self.give_up_session(index, io),
            }
        }
    }

    fn insert_found(&mut self, mut found: Found, row: &AccountRow, io: &mut Io<'_>) -> Option<(SessionIndex, Next)> {
        let (id, edge, was_lost) = (found.id, found.edge(), found.is_lost());
        let (state, has_presence) = (
            std::mem::replace(&mut found.state, State::Unknown),
            found.row.presence.is_some(),
        );
        if matches!(state, State::Asking) && found.row.detached_until == 0 {
            // The connection does not know the session yet, so nothing can be delivered until it repeats its request.
            let timeout = self.engine.config.limits.asking_timeout.as_micros();
            found.row.detached_until = io.now.0 + u64::try_from(timeout).unwrap_or(u64::MAX / 2);
        }
        let is_described = matches!(state, State::Attached(_) | State::Orphaned(_) | State::Known(_));
        self.engine.carried_over.taken_up(id, is_described);
        let identity = SessionIdentity::of(row.identity.clone()).with(found.row.grant.as_deref());
        let (mut session, known, next) = match state {
            State::Attached(it) => (self.engine.attached(found, *it, io), None, Next::Continue(was_lost)),
            State::Orphaned(it) => (self.engine.attached(found, *it, io), None, Next::LoseSocket),
            _ if found.row.detached_until != 0 => (unattached(found, io), None, Next::Nothing),
            State::Known(attachment) => (unattached(found, io), Some(*attachment), Next::Detach),
            State::AsInRow => {
                let unreleased = found.row.unreleased.iter().filter_map(|it| it.delivery()).collect();
                let session = unattached(found, io);
                let attachment = Attachment {
                    presence: session.presence.clone().filter(|_| has_presence),
                    unreleased,
                    ..session.attachment([])
                };
                (session, Some(attachment), Next::Detach)
            }
            _ => (unattached(found, io), None, Next::GiveUp),
        };
        (session.blocks, session.uses, session.identity) = (row.blocks, row.uses.unwrap_or_default(), identity);
        // An edge attaches the presence as the device wrote it.
        if let Some(hash) = &row.avatar {
            session.presence = session.presence.take().map(|it| avatar::with_hash(it, hash));
        }
        if matches!(next, Next::Continue(_)) {
            self.engine.spare(edge, session.conn);
            self.engine.expose_attached(&session, io);
        }
        let until = session.detached_until();
        let index = self.engine.sessions.insert(session, io.elapsed);
        if let Some(until) = until {
            self.engine.sessions.ends_at(index, until);
        }
        match known {
            Some(attachment) => Some((self.adopt(index, attachment, io)?, next)),
            None => Some((index, next)),
        }
    }

    /// Starts the backlog of a session that its edge has attached.
    fn continue_session(&mut self, account: &BareJid, index: SessionIndex, was_lost: bool, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        let Some(session) = engine.sessions.get(index) else {
            return;
        };
        let (id, takes_bare, mut transaction) = (session.id, session.takes_bare(), Transaction::of(account));
        transaction
            .effects
            .extend(session.drain.as_ref().map(|_| Effect::Read(id)));
        engine.capabilities.inherit(session);
        if was_lost {
            transaction.put(session_key(account, id), &session.row());
            engine.session_connected(&mut transaction, index, Arrival::Resumed, io);
        }
        if takes_bare && engine.stored_count(&mut transaction, account, io).messages > 0 {
            engine.expect_stored(&mut transaction, index);
        }
        engine.pause_inherited_queue(index);
        self.match_rows(&mut transaction, index, io);
        self.engine.protect(index, io);
        self.finish(transaction, io);
    }

    /// Begins to lead, with the unfinished work that former terms have left for the shard as a whole.
    fn begin_leading(&mut self, io: &mut Io<'_>) {
        self.engine.role = Role::Leading;
        self.engine.begin_migrations(io);
        self.engine.take_over_copying(io);
        self.engine.begin_copies(io);
        if self.engine.term > (Term { term: 1, round: 0 }) || self.engine.split.terms_before() > 0 {
            let limits = &self.engine.config.limits;
            self.engine.revocations.begin(io.elapsed + limits.forward_timeout_max());
        }
        if !self.engine.alone {
            self.engine.federation.await_reports(io.elapsed);
        }
        self.administration().read_notices(io);
        self.engine.read_access_lists(io);
        self.begin_metering(io);
        self.engine.announce_leading(io);
        self.engine.capabilities.begin(io.elapsed);
        for component in self.engine.own_components() {
            self.take_up_component(&component, io);
        }
        self.engine.load_departing(io);
        self.services().begin_term(io);
        self.settle_edges(io);
        self.send_outboxes(io);
        self.engine.hold_results_again(io);
    }

    /// Takes up a component at once: any step may send it a stanza, and it cannot resume a session, so it needs no claim.
    fn take_up_component(&mut self, domain: &BareJid, io: &mut Io<'_>) {
        let takeover = self.engine.takeover.as_mut();
        if let Some(waiting) = takeover.and_then(|it| it.accounts.get_mut(domain.as_str())) {
            let sessions = std::mem::take(&mut waiting.sessions);
            self.take_up(domain, sessions, io);
        }
    }

    /// All accounts are awake. Former leaders and holders may drop their state once that is committed and copied.
    fn end_takeover(&mut self, io: &mut Io<'_>) {
        let Some(takeover) = self.engine.takeover.take() else {
            return;
        };
        let time = io.elapsed.saturating_sub(takeover.began);
        io.out.push(Output::Count(Event::TakenOver(time)));
        self.engine.copies_taken_over(io);
        self.keep_until_committed(io);
        for former in takeover.replicas.former {
            self.report_safe(former, io);
        }
        self.settle_edges(io);
        self.tick_returning(io);
    }
}

impl Engine {
    /// Whether the shard can announce that it leads. It waits for its components. If edges attach all at once, it waits for all
    /// sessions, since the frames of an older edge could overtake their attachments.
    fn may_lead(&mut self, io: &Io<'_>) -> bool {
        if !self.edges.lazy.xmpp {
            return (self.takeover.as_ref()).is_some_and(|it| it.has_read_all() && it.incomplete == 0);
        }
        let mut is_complete = true;
        for domain in self.own_components() {
            if !self.wake_account(domain.as_str(), io) {
                let waiting = self.takeover.as_ref().and_then(|it| it.accounts.get(domain.as_str()));
                is_complete &= waiting.is_none_or(|it| it.is_complete());
            }
        }
        is_complete
    }

    fn own_components(&self) -> Vec<BareJid> {
        let domains = self.config.components.iter().map(|component| &component.domain);
        let own = domains.filter(|domain| self.config.shard_of(domain.as_str()) == self.id);
        own.cloned().collect()
    }

    /// Claims the edges that hold resumable sessions of a waiting account. Returns whether those claims are committed.
    fn claim_edges_of(&mut self, account: &str, io: &mut Io<'_>) -> bool {
        let waiting = self.takeover.as_ref().and_then(|it| it.accounts.get(account));
        let sessions = waiting.into_iter().flat_map(|it| &it.sessions);
        let attached = sessions.filter(|found| found.is_resumable() && matches!(found.state, State::Attached(_)));
        let edges = Vec::from_iter(attached.map(Found::edge));
        edges.iter().for_each(|edge| self.claim_edge(*edge, io));
        edges.is_empty() || self.are_claims_committed()
    }

    /// A session as its edge has attached it.
    fn attached(&self, found: Found, attachment: Attachment, io: &Io<'_>) -> Session {
        let (edge, queue) = (found.edge(), queue_prefix(&found.full, found.id));
        let managed = found.row.managed.map(|managed| Box::new(managed.known_again()));
        let has_queue = !self.scan_or_log(&queue, &queue, 1, io).is_empty();
        Session {
            handed_over: found.row.handed_over,
            bound_at: found.row.bound_at,
            drain: has_queue.then(|| Box::new(Drain::inherited())),
            ..Session::attached(edge, attachment, managed, io.elapsed)
        }
    }
}

/// A session that no edge holds: detached, lost, or bound by a connection that will repeat its request.
fn unattached(found: Found, io: &Io<'_>) -> Session {
    let (edge, conn) = (found.edge(), found.conn());
    let Found { id, full, row, .. } = found;
    let base = row.managed.as_ref().map_or(0, |managed| managed.delivery_base);
    let detached = (row.detached_until != 0).then_some(row.detached_until);
    let presence = row.presence.and_then(|presence| Stanza::decode(presence).ok());
    // Only the dead edge knew whether the session was available. It counts as available, so that its end sends
    // unavailable presence.
    let lost = || Stanza::presence(PresenceType::Available, []).with_from(&full);
    let presence = presence.or_else(|| detached.is_none().then(lost)).map(Arc::new);
    let mut outbound = Outbound::after(row.released, base, row.acknowledged);
    outbound.resume_after(row.last);
    Session {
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
        given: Repeats::of(row.given.iter().map(OriginRow::origin), io.elapsed),
        drain: Some(Box::new(Drain {
            detached_until: detached,
            ..Drain::inherited()
        })),
    }
}
