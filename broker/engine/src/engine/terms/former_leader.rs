//! Former leaders and the [holder of copies](crate::engine::copies): they attach sessions in place of an edge that died before it could.
//!
//! Rows record that a session exists, but not its device's progress. When the edge is gone, the next leader queries
//! those replicas ([`ToReplica::Missing`]) before it evaluates anything, so that no device receives a notification
//! twice. A former leader has just reported its deliveries in flight, and a row names the holder. A missing answer
//! costs `attach_timeout` and the sessions.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::time::Duration;

use super::attach::CatchingUp;
use super::carried_over::CarriedOver;
use super::loading::Found;
use crate::engine::copies::{HeldCopies, HolderRow};
use crate::engine::{Hooks, Io, Output, Role, Router};
use crate::link::{Attachment, Conn, EdgeId, Knowledge, SessionId, Term, ToReplica};

/// How long a new term waits for a former leader to report its deliveries in flight.
const UNDER_WAY_TIMEOUT: Duration = Duration::from_millis(500);

/// The most sessions in one query.
const QUERY_SESSIONS_MAX: usize = 4096;

/// Sessions in one part of an answer at most.
const ANSWER_SESSIONS_MAX: usize = 256;

/// Approximate bytes of stanzas in one part of an answer.
const PART_BYTES: usize = 128 << 10;

/// The answers of former leaders and of the holder about sessions whose edge is gone.
#[derive(Debug)]
pub(crate) struct FormerLeaders {
    /// The deadline for the reports of former leaders.
    until: Duration,
    /// The replicas that have been queried.
    asked: BTreeSet<EdgeId>,
    /// Those whose answer is incomplete.
    unanswered: BTreeSet<EdgeId>,
    /// The deadline for the answers, and the latest time to which living replicas can extend it.
    answered_by: (Duration, Duration),
    /// The holder, once it has said that it has all copies of its tenure.
    holder: Option<EdgeId>,
    /// The sessions to ask about, by the edge that had them.
    missing: BTreeMap<EdgeId, Vec<SessionId>>,
    /// Where the search for those goes on; `None` once it is through.
    searches_from: Option<Bound<SessionId>>,
    attached: HashMap<(SessionId, Conn), (Knowledge, Attachment)>,
}

/// What the new leader's own replica knows of sessions.
#[derive(Clone, Copy)]
pub(crate) struct KnownHere<'a> {
    pub(crate) carried_over: &'a CarriedOver,
    pub(in crate::engine) copies: &'a HeldCopies,
    pub(in crate::engine) row: &'a HolderRow,
    /// Whether the row names this replica as the holder.
    pub(crate) is_holder: bool,
}

impl KnownHere<'_> {
    /// Whether no other replica can know the session better.
    fn has_current(&self, session: SessionId, found: &Found) -> bool {
        let (edge, conn) = (found.edge(), found.conn());
        let has_led_last = self.row.admits_state_of(self.carried_over.knowledge().term, false);
        (self.is_holder && self.copies.has(self.row.tenure, session, edge, conn))
            || (has_led_last && self.carried_over.attachment(session, edge).is_some())
    }
}

impl FormerLeaders {
    /// The state at the beginning of a term.
    pub(crate) fn at(elapsed: Duration) -> Self {
        Self {
            until: elapsed + UNDER_WAY_TIMEOUT,
            asked: BTreeSet::new(),
            unanswered: BTreeSet::new(),
            answered_by: (elapsed, elapsed),
            holder: None,
            missing: BTreeMap::new(),
            searches_from: Some(Bound::Unbounded),
            attached: HashMap::new(),
        }
    }

    /// Takes the newest state that any replica has of a session, unless its device may have seen more since.
    pub(crate) fn attachment(&mut self, session: SessionId, found: &Found, here: KnownHere<'_>) -> Option<Attachment> {
        let (edge, conn) = (found.edge(), found.conn());
        let led = here.carried_over.attachment(session, edge).filter(|it| it.conn == conn);
        let held = here.copies.attachment(here.row.tenure, session, edge, conn);
        let of_copies = Knowledge {
            term: here.copies.term(),
            is_copy: true,
        };
        let known = [
            self.attached.remove(&(session, conn)),
            led.map(|it| (here.carried_over.knowledge(), it)),
            held.filter(|_| here.is_holder).map(|it| (of_copies, it)),
        ];
        let (newest, attachment) = known.into_iter().flatten().max_by_key(|(knowledge, _)| *knowledge)?;
        (newest.is_copy || here.row.admits_state_of(newest.term, self.has_all_copies(here))).then_some(attachment)
    }

    /// Whether a session for which no copy has come is known to have none.
    pub(crate) fn has_all_copies(&self, here: KnownHere<'_>) -> bool {
        (here.is_holder && here.copies.has_all_of(here.row.tenure))
            || self.holder.is_some_and(|holder| !self.unanswered.contains(&holder))
    }

    /// Stops waiting for a replica.
    pub(crate) fn died(&mut self, replica: EdgeId) {
        if self.unanswered.remove(&replica) {
            self.holder.take_if(|holder| *holder == replica);
        }
    }

    /// Goes on waiting for answers, if a replica that owes one is only slow.
    pub(crate) fn extend_if(&mut self, lives: impl Fn(EdgeId) -> bool, until: Duration) {
        if self.unanswered.iter().copied().any(lives) {
            self.answered_by.0 = self.answered_by.0.max(until.min(self.answered_by.1));
        }
    }

    fn ask(&self, to: EdgeId, term: Term, tenure: u64, io: &mut Io<'_>) {
        let parts = (self.missing.iter())
            .flat_map(|(edge, sessions)| sessions.chunks(QUERY_SESSIONS_MAX).map(|part| (*edge, part.to_vec())));
        let mut parts = parts.peekable();
        while let Some((edge, sessions)) = parts.next() {
            let query = ToReplica::Missing {
                edge,
                sessions,
                last: parts.peek().is_none(),
                tenure,
            };
            io.send_to_replica(Some(to), term, query);
        }
    }
}

impl CatchingUp {
    /// Searches so many rows for sessions that could be resumed, and that neither an edge nor this replica knows.
    /// Returns whether all are searched.
    fn search_missing(&mut self, here: KnownHere<'_>, slice: usize) -> bool {
        let leaders = &mut self.former_leaders;
        let Some(from) = leaders.searches_from else { return true };
        let mut rows = self.rows.range((from, Bound::Unbounded));
        for (session, found) in rows.by_ref().take(slice) {
            if found.row.managed.as_ref().is_some_and(|managed| managed.resumable)
                && found.row.detached_until == 0
                && !self.asking.contains(&(found.edge(), found.conn()))
                && !here.has_current(*session, found)
            {
                leaders.missing.entry(found.edge()).or_default().push(*session);
            }
        }
        leaders.searches_from = rows.next().map(|(session, _)| Bound::Included(*session));
        leaders.searches_from.is_none()
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Whether the shard has to wait before it leads, because other replicas may know missing sessions. Sends them the
    /// query.
    pub(crate) fn waits_for_former_leaders(&mut self, io: &mut Io<'_>) -> bool {
        let engine = &mut *self.engine;
        let Role::CatchingUp(catching_up) = &mut engine.role else {
            return false;
        };
        if engine.alone || engine.feature_level < crate::levels::LOST_SESSIONS {
            return false;
        }
        let row = &engine.copies.row;
        let holder = row.holder().filter(|holder| holder.node != engine.config.node);
        let may_report = catching_up.former.is_empty() && io.elapsed < catching_up.former_leaders.until;
        // Replicas that are known to have state are queried however long the wait for edges took.
        let sources = Vec::from_iter(catching_up.former.iter().copied().chain(holder));
        if !may_report && sources.is_empty() {
            return false;
        }
        let here = KnownHere {
            carried_over: &engine.carried_over,
            copies: &engine.held_copies,
            row,
            is_holder: row.holder() != holder,
        };
        if !catching_up.search_missing(here, engine.config.recovery_slice) {
            engine.recover_later(io);
            return true;
        }
        let (leaders, limits) = (&mut catching_up.former_leaders, &engine.config.limits);
        if leaders.missing.is_empty() {
            return false;
        }
        for to in sources {
            if leaders.asked.insert(to) {
                leaders.unanswered.insert(to);
                leaders.answered_by = (io.elapsed + limits.attach_timeout, io.elapsed + limits.forward_timeout);
                if Some(to) == holder {
                    leaders.ask(to, engine.term, row.tenure, io);
                    io.out.push(Output::Await(vec![to]));
                } else {
                    leaders.ask(to, engine.term, 0, io);
                }
            }
        }
        match leaders.unanswered.is_empty() {
            true => may_report && leaders.attached.len() < leaders.missing.values().map(Vec::len).sum(),
            false => io.elapsed < leaders.answered_by.0,
        }
    }

    /// Answers the leader of a term with this replica's state of the sessions that an edge has not attached: its copies of
    /// that tenure, and what it knew as their leader.
    pub(crate) fn attach_for_edge(
        &self,
        (leader, term): (EdgeId, Term),
        tenure: u64,
        edge: EdgeId,
        missing: &[SessionId],
        last: bool,
        io: &mut Io<'_>,
    ) {
        let mut answer = |known: Vec<Attachment>, knowledge, last| {
            let mut send = |sessions, last| {
                let part = ToReplica::Attach {
                    sessions,
                    last,
                    knowledge,
                };
                io.send_to_replica(Some(leader), term, part);
            };
            let (mut part, mut bytes) = (Vec::new(), 0);
            for attachment in known {
                let under_way = attachment.unreleased.iter().map(|delivery| delivery.stanza.size());
                bytes += under_way.sum::<usize>();
                part.push(attachment);
                if part.len() >= ANSWER_SESSIONS_MAX || bytes >= PART_BYTES {
                    bytes = 0;
                    send(std::mem::take(&mut part), false);
                }
            }
            send(part, last);
        };
        let (copies, carried_over) = (&self.engine.held_copies, &self.engine.carried_over);
        if copies.has_all_of(tenure) {
            let knowledge = Knowledge {
                term: copies.term(),
                is_copy: true,
            };
            answer(copies.attachments(tenure, edge, missing), knowledge, false);
        }
        let led = missing.iter().filter_map(|it| carried_over.attachment(*it, edge));
        answer(led.collect(), carried_over.knowledge(), last);
    }

    /// Takes sessions that a replica attaches in place of their edge; `last` marks the end of its answer. They
    /// are ignored once this replica leads.
    pub(crate) fn attached_by_replica(
        &mut self,
        (replica, knowledge): (EdgeId, Knowledge),
        sessions: Vec<Attachment>,
        last: bool,
        io: &mut Io<'_>,
    ) {
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return;
        };
        let leaders = &mut catching_up.former_leaders;
        if knowledge.is_copy && leaders.unanswered.contains(&replica) {
            leaders.holder = Some(replica);
        }
        for attachment in sessions {
            let key = (attachment.session, attachment.conn);
            if leaders.attached.get(&key).is_none_or(|(other, _)| *other <= knowledge) {
                leaders.attached.insert(key, (knowledge, attachment));
            }
        }
        if last {
            leaders.unanswered.remove(&replica);
            self.try_to_lead(io);
        }
    }
}
