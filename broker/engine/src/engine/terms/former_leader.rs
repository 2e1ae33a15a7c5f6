//! Former leaders and the [holder of copies](crate::engine::copies): they attach sessions in place of an edge that died before it could.
//!
//! Rows record that a session exists, but not its device's progress. When the edge is gone, the next leader queries
//! those replicas ([`ToReplica::Missing`]) before it takes the session up, so that no device receives a notification
//! twice. A former leader has reported its deliveries in flight, and a row names the holder. One query is open at a time.
//! A session that the holder lacks is asked for again, by the row before. A leader that has stepped down during its takeover
//! names the sessions that it has not woken, and for those its predecessor's state counts, or the row that it has inherited.
//!
//! A former leader is awaited for `attach_timeout`, and the holder for `forward_timeout` or until its death. Each is awaited
//! only once. The sessions that only a silent replica knew are given up, and it [hands in](super::carried_over) their messages later.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use super::carried_over::CarriedOver;
use super::waking::{Found, State};
use crate::engine::copies::{HeldCopies, HolderRow};
use crate::engine::{Engine, Hooks, Io, Output, Router};
use crate::link::{Attachment, Conn, EdgeId, Knowledge, SessionId, Term, ToReplica};

/// How long a new term waits for a former leader to report its deliveries in flight.
const UNDER_WAY_TIMEOUT: Duration = Duration::from_millis(500);

/// Sessions in one part of an answer at most.
const ANSWER_SESSIONS_MAX: usize = 256;

/// Approximate bytes of stanzas in one part of an answer.
const PART_BYTES: usize = 128 << 10;

/// The queries to former leaders and to the holder about sessions whose edge is gone.
#[derive(Debug)]
pub(crate) struct FormerLeaders {
    /// The deadline for the reports of former leaders.
    until: Duration,
    /// The last tick. Deadlines pass only there, since another step may come while answers wait unread.
    pub(super) ticked_at: Duration,
    /// Former leaders that have reported their deliveries in flight. They keep these until they receive
    /// [`ToReplica::Safe`].
    pub(super) former: Vec<EdgeId>,
    /// The replicas that have died, or have left a query unanswered.
    silent: BTreeSet<EdgeId>,
    /// The sessions to ask about, by the edge that had them.
    missing: BTreeMap<Place, VecDeque<SessionId>>,
    /// The place of the last query.
    last: Place,
    query: Option<Query>,
}

/// An edge, and how many tenures, from the last one back, are known to have no copy of some of its sessions.
type Place = (EdgeId, usize);

/// A query about sessions of one edge.
#[derive(Debug, Default)]
struct Query {
    place: Option<Place>,
    sessions: Vec<SessionId>,
    /// The replicas that have been queried.
    asked: BTreeSet<EdgeId>,
    /// Those whose answer is incomplete.
    unanswered: BTreeSet<EdgeId>,
    /// The deadline for the answers, and the latest time to which living replicas can extend it.
    answered_by: (Duration, Duration),
    /// The holder, once it has said that it has all copies of its tenure.
    holder: Option<EdgeId>,
    attached: HashMap<(SessionId, Conn), (Knowledge, Attachment)>,
    outdated: HashMap<(SessionId, Conn), (Knowledge, Attachment)>,
    /// The last term through which a session has slept.
    asleep: HashMap<SessionId, Term>,
}

/// What the new leader's own replica knows of the sessions of one edge.
#[derive(Clone, Copy)]
struct KnownHere<'a> {
    carried_over: &'a CarriedOver,
    copies: &'a HeldCopies,
    row: &'a HolderRow,
    /// Whether the row names this replica as the holder.
    is_holder: bool,
}

impl KnownHere<'_> {
    /// Whether no other replica can know the session better.
    fn has_current(&self, found: &Found) -> bool {
        let (edge, conn) = (found.edge(), found.conn());
        let has_led_last =
            |(known, _): (Knowledge, _)| !known.is_outdated && self.row.admits_state_of(known.term, false);
        (self.is_holder && self.copies.has(self.row.tenure, found.id, edge, conn))
            || self.led(found).is_some_and(has_led_last)
    }

    /// The session at the connection that its row names, as this replica knew it when it led.
    fn led(&self, found: &Found) -> Option<(Knowledge, Attachment)> {
        let mut known = self.carried_over.attachments(found.id, found.edge()).into_iter();
        known.find(|(_, it)| it.conn == found.conn())
    }
}

impl Query {
    /// Takes the newest state that any replica has of a session, unless its device may have seen more since. It stays
    /// missing if the row before decides.
    fn state_of(&mut self, found: &Found, here: KnownHere<'_>) -> State {
        if found.row.detached_until != 0 || !found.is_resumable() {
            return State::Unknown;
        }
        let (edge, conn) = (found.edge(), found.conn());
        let held = here.copies.attachment(here.row.tenure, found.id, edge, conn);
        let of_copies = here.copies.knowledge_of(here.row.tenure).filter(|_| here.is_holder);
        // A session for which no copy has come is then known to have none.
        let lacks_copy = match here.row.is_in_rows {
            true => found.row.tenure < here.row.tenure,
            false => of_copies.is_some() || self.holder.is_some_and(|it| !self.unanswered.contains(&it)),
        };
        let known = [
            self.attached.remove(&(found.id, conn)),
            self.outdated.remove(&(found.id, conn)),
            here.led(found),
            of_copies.zip(held),
        ];
        // A connection repeats a resumption whose answer it has missed, and that numbers the deliveries anew.
        let is_renumbered = |it: &Attachment| found.row.tenure != 0 && it.released < found.row.released;
        let mut known = Vec::from_iter(known.into_iter().flatten().filter(|(_, it)| !is_renumbered(it)));
        known.sort_by_key(|(knowledge, _)| (!knowledge.is_outdated, *knowledge));
        let admits = |term| here.row.admits_state_of(term, lacks_copy);
        if let Some((_, newest)) = known.pop_if(|(it, _)| !it.is_outdated && (it.is_copy || admits(it.term))) {
            return State::Known(Box::new(newest));
        }
        if here.row.admits_row(&found.row, lacks_copy) {
            return State::AsInRow;
        }
        if lacks_copy && here.row.before(edge).is_some() {
            return State::Missing;
        }
        let asleep = (self.asleep.remove(&found.id)).max(here.carried_over.slept_through(found.id, edge));
        let has_lasted = |it: &Knowledge| asleep.is_some_and(|next| next.term == it.term.term + 1 && admits(next));
        match known.into_iter().find(|(knowledge, _)| has_lasted(knowledge)) {
            Some((_, attachment)) => State::Known(Box::new(attachment)),
            None if asleep == Some(here.row.term()) && here.row.behind(edge).is_some() => State::Missing,
            None => State::Unknown,
        }
    }
}

impl FormerLeaders {
    /// The state at the beginning of a term.
    pub(super) fn at(elapsed: Duration) -> Self {
        Self {
            until: elapsed + UNDER_WAY_TIMEOUT,
            ticked_at: elapsed,
            former: Vec::new(),
            silent: BTreeSet::new(),
            missing: BTreeMap::new(),
            last: Place::default(),
            query: None,
        }
    }

    /// An edge will not attach a session.
    pub(super) fn lacks(&mut self, edge: EdgeId, session: SessionId) {
        self.missing.entry((edge, 0)).or_default().push_back(session);
    }

    /// Whether another query can begin.
    pub(super) fn has_next_query(&self) -> bool {
        self.query.is_none() && !self.missing.is_empty()
    }

    /// Stops waiting for a replica.
    pub(super) fn died(&mut self, replica: EdgeId) {
        self.silent.insert(replica);
        if let Some(query) = &mut self.query
            && query.unanswered.remove(&replica)
        {
            query.holder.take_if(|holder| *holder == replica);
        }
    }

    /// Goes on waiting for answers, if a replica that owes one is only slow.
    pub(super) fn extend_if(&mut self, lives: impl Fn(EdgeId) -> bool, until: Duration) {
        if let Some(query) = &mut self.query
            && query.unanswered.iter().copied().any(lives)
        {
            query.answered_by.0 = query.answered_by.0.max(until.min(query.answered_by.1));
        }
    }

    /// Takes the oldest missing sessions of one edge. Edges take turns, since each may get new ones during every query.
    fn next_missing(&mut self, max: usize) -> Option<(Place, Vec<SessionId>)> {
        let later = self.missing.range((Bound::Excluded(self.last), Bound::Unbounded));
        self.last = *later.chain(&self.missing).next()?.0;
        let all = self.missing.get_mut(&self.last)?;
        let sessions = Vec::from_iter(all.drain(..max.min(all.len())));
        if all.is_empty() {
            self.missing.remove(&self.last);
        }
        Some((self.last, sessions))
    }
}

impl Engine {
    fn known_here(&self, (edge, back): Place) -> KnownHere<'_> {
        let row = (0..back).fold(self.copies.inherited.of(edge), |row, _| row.behind(edge).unwrap_or(row));
        KnownHere {
            carried_over: &self.carried_over,
            copies: &self.held_copies,
            row,
            is_holder: row.holder().is_some_and(|holder| holder.node == self.config.node),
        }
    }

    /// Begins the next query. The sessions that no other replica can know better are settled at once.
    fn begin_query(&mut self) -> Option<Query> {
        let (place, sessions) = self
            .takeover
            .as_mut()?
            .replicas
            .next_missing(self.config.recovery_slice)?;
        let (takeover, here) = (self.takeover.as_ref()?, self.known_here(place));
        let may_ask = !self.alone && self.feature_level >= crate::levels::LOST_SESSIONS;
        let is_asked_for = |found: &Found| {
            may_ask && found.is_resumable() && found.row.detached_until == 0 && !here.has_current(found)
        };
        let (asked, settled) = (sessions.into_iter()).partition(|it| takeover.found(*it).is_some_and(is_asked_for));
        let query = |sessions| Query {
            place: Some(place),
            sessions,
            ..Query::default()
        };
        self.end_query(query(settled));
        Some(query(asked)).filter(|query| !query.sessions.is_empty())
    }

    /// Sends a query to the replicas that have not had it. Returns whether its answers are still awaited.
    fn send_query(&self, query: &mut Query, io: &mut Io<'_>) -> bool {
        let Some((place, takeover)) = query.place.zip(self.takeover.as_ref()) else {
            return false;
        };
        let (replicas, here, limits) = (&takeover.replicas, self.known_here(place), &self.config.limits);
        let holder = here.row.holder().filter(|_| !here.is_holder);
        for to in replicas.former.iter().copied().chain(holder) {
            if !replicas.silent.contains(&to) && query.asked.insert(to) {
                query.unanswered.insert(to);
                // Only the holder has the acknowledged messages of an edge that has died with its leader.
                let patience = match Some(to) == holder && here.row.guards(place.0) {
                    true => limits.forward_timeout,
                    false => limits.attach_timeout,
                };
                let deadline = query.answered_by.0.max(io.elapsed + patience);
                query.answered_by = (deadline, io.elapsed + limits.forward_timeout);
                let message = ToReplica::Missing {
                    edge: place.0,
                    sessions: query.sessions.clone(),
                    last: true,
                    tenure: if Some(to) == holder { here.row.tenure } else { 0 },
                };
                io.send_to_replica(Some(to), self.term, message);
                io.out.extend((Some(to) == holder).then(|| Output::Await(vec![to])));
            }
        }
        let may_report = replicas.former.is_empty() && replicas.ticked_at < replicas.until;
        match query.unanswered.is_empty() {
            true => may_report && query.attached.len() < query.sessions.len(),
            false => replicas.ticked_at < query.answered_by.0,
        }
    }

    /// Settles the sessions of a query with the answers so far.
    fn end_query(&mut self, mut query: Query) {
        let Some((edge, back)) = query.place else { return };
        for session in std::mem::take(&mut query.sessions) {
            let found = self.takeover.as_ref().and_then(|it| it.found(session));
            // Its edge may have attached it after all.
            let Some(found) = found.filter(|found| matches!(found.state, State::Missing)) else {
                continue;
            };
            let state = query.state_of(found, self.known_here((edge, back)));
            if matches!(state, State::Unknown) && found.is_resumable() && found.row.detached_until == 0 {
                let row = self.known_here((edge, back)).row;
                let (jid, holder, asked, silent) = (&found.full, row.holder(), &query.asked, &query.unanswered);
                tracing::debug!(%jid, ?edge, ?holder, ?asked, ?silent, "no replica has the state of a session");
            }
            if let State::Known(attachment) = &state {
                self.keep_attached(attachment);
            }
            let Some(takeover) = &mut self.takeover else { return };
            match state {
                State::Missing => (takeover.replicas.missing.entry((edge, back + 1)).or_default()).push_back(session),
                state => takeover.settle(session, state),
            }
        }
        if let Some(takeover) = &mut self.takeover {
            takeover.replicas.silent.append(&mut query.unanswered);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Goes on with the open query, or begins the next.
    pub(super) fn ask_replicas(&mut self, io: &mut Io<'_>) {
        let open = self.engine.takeover.as_mut().and_then(|it| it.replicas.query.take());
        let Some(mut query) = open.or_else(|| self.engine.begin_query()) else {
            return;
        };
        if !self.engine.send_query(&mut query, io) {
            self.engine.end_query(query);
        } else if let Some(takeover) = &mut self.engine.takeover {
            takeover.replicas.query = Some(query);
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
        let mut answer = |known: Vec<Attachment>, mut asleep: Vec<SessionId>, knowledge, last| {
            let mut send = |sessions, last| {
                let part = ToReplica::Attach {
                    sessions,
                    asleep: std::mem::take(&mut asleep),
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
        if let Some(knowledge) = copies.knowledge_of(tenure) {
            answer(copies.attachments(tenure, edge, missing), Vec::new(), knowledge, false);
        }
        let mut led: BTreeMap<Knowledge, (Vec<Attachment>, Vec<SessionId>)> = BTreeMap::new();
        for &session in missing {
            for (knowledge, attachment) in carried_over.attachments(session, edge) {
                led.entry(knowledge).or_default().0.push(attachment);
            }
            if let Some(term) = carried_over.slept_through(session, edge) {
                let knowledge = Knowledge {
                    term,
                    ..Knowledge::default()
                };
                led.entry(knowledge).or_default().1.push(session);
            }
        }
        let (newest, (of_newest, asleep)) = led.pop_last().unwrap_or_default();
        for (knowledge, (attachments, asleep)) in led {
            answer(attachments, asleep, knowledge, false);
        }
        answer(of_newest, asleep, newest, last);
    }

    /// Takes sessions that a replica attaches in place of their edge; `last` marks the end of its answer.
    pub(crate) fn attached_by_replica(
        &mut self,
        (replica, knowledge): (EdgeId, Knowledge),
        sessions: Vec<Attachment>,
        asleep: Vec<SessionId>,
        last: bool,
    ) {
        let query = self.engine.takeover.as_mut().and_then(|it| it.replicas.query.as_mut());
        let Some(query) = query.filter(|query| query.unanswered.contains(&replica)) else {
            return;
        };
        if knowledge.is_copy {
            query.holder = Some(replica);
        }
        let known = match knowledge.is_outdated {
            true => &mut query.outdated,
            false => &mut query.attached,
        };
        for attachment in sessions {
            let key = (attachment.session, attachment.conn);
            if known.get(&key).is_none_or(|(other, _)| *other <= knowledge) {
                known.insert(key, (knowledge, attachment));
            }
        }
        for session in asleep {
            let term = query.asleep.entry(session).or_default();
            *term = knowledge.term.max(*term);
        }
        if last {
            query.unanswered.remove(&replica);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_take_turns_and_their_oldest_sessions_go_first() {
        let mut replicas = FormerLeaders::at(Duration::ZERO);
        let asked = [0, 1, 2, 3].map(|counter| {
            for start in 1..=3 {
                let edge = EdgeId {
                    start,
                    ..EdgeId::default()
                };
                replicas.lacks(
                    edge,
                    SessionId {
                        counter,
                        ..SessionId::default()
                    },
                );
            }
            let ((edge, _), sessions) = replicas.next_missing(1).unwrap();
            (edge.start, sessions[0].counter)
        });
        assert_eq!(asked, [(1, 0), (2, 0), (3, 0), (1, 1)]);
    }
}
