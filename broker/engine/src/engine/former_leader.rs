//! The former leader of a shard: it attaches sessions in place of an edge that died before it could.
//!
//! Rows record that a session exists, but only its edge and its leader know its device's progress. When the edge is
//! gone, the next leader queries the former one ([`ToReplica::Missing`]) before it evaluates anything, so that no
//! device receives a notification twice. The former leader has just reported its deliveries in flight, so it answers at
//! once. A missing answer costs `attach_timeout` and the sessions.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::time::Duration;

use super::attach::CatchingUp;
use super::carried_over::CarriedOver;
use super::{Hooks, Io, Role, Router};
use crate::link::{Attachment, Conn, EdgeId, SessionId, Term, ToReplica};

/// How long a new term waits for a former leader to report its deliveries in flight.
const UNDER_WAY_TIMEOUT: Duration = Duration::from_millis(500);

/// The most sessions in one query.
const QUERY_SESSIONS_MAX: usize = 4096;

/// Sessions in one part of an answer at most.
const ANSWER_SESSIONS_MAX: usize = 256;

/// Approximate bytes of stanzas in one part of an answer.
const PART_BYTES: usize = 128 << 10;

/// The answers of former leaders about sessions whose edge is gone.
#[derive(Debug)]
pub(super) struct FormerLeaders {
    /// The deadline for their reports and answers.
    until: Duration,
    /// The number of incomplete answers; `None` before the query.
    unanswered: Option<usize>,
    /// The sessions to ask about, by the edge that had them.
    missing: BTreeMap<EdgeId, Vec<SessionId>>,
    /// Where the search for those goes on; `None` once it is through.
    searches_from: Option<Bound<SessionId>>,
    attached: HashMap<SessionId, Attachment>,
}

impl FormerLeaders {
    /// The state at the beginning of a term.
    pub(super) fn at(elapsed: Duration) -> Self {
        Self {
            until: elapsed + UNDER_WAY_TIMEOUT,
            unanswered: None,
            missing: BTreeMap::new(),
            searches_from: Some(Bound::Unbounded),
            attached: HashMap::new(),
        }
    }

    /// Takes a former leader's attachment for the session at that connection.
    pub(super) fn attachment(&mut self, session: SessionId, conn: Conn) -> Option<Attachment> {
        self.attached
            .remove(&session)
            .filter(|attachment| attachment.conn == conn)
    }
}

impl CatchingUp {
    /// Searches so many rows for sessions that could be resumed, and that neither an edge nor this replica knows.
    /// Returns whether all are searched.
    fn search_missing(&mut self, known: &CarriedOver, slice: usize) -> bool {
        let leaders = &mut self.former_leaders;
        let Some(from) = leaders.searches_from else { return true };
        let mut rows = self.rows.range((from, Bound::Unbounded));
        for (session, found) in rows.by_ref().take(slice) {
            if found.row.managed.as_ref().is_some_and(|managed| managed.resumable)
                && found.row.detached_until == 0
                && !self.asking.contains(&(found.edge(), found.conn()))
                && known.attachment(*session, found.edge()).is_none()
            {
                leaders.missing.entry(found.edge()).or_default().push(*session);
            }
        }
        leaders.searches_from = rows.next().map(|(session, _)| Bound::Included(*session));
        leaders.searches_from.is_none()
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Whether the shard has to wait before it leads, because former leaders may know missing sessions. Sends them the
    /// query.
    pub(super) fn waits_for_former_leaders(&mut self, io: &mut Io<'_>) -> bool {
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return false;
        };
        if self.engine.alone || self.engine.feature_level < crate::levels::LOST_SESSIONS {
            return false;
        }
        let (former, former_leaders) = (&catching_up.former, &catching_up.former_leaders);
        let waits = io.elapsed < former_leaders.until;
        if let Some(unanswered) = former_leaders.unanswered {
            return waits && unanswered > 0;
        }
        // Former leaders that have reported are queried however long the wait for edges took.
        if !waits && former.is_empty() {
            return false;
        }
        let former = former.clone();
        if !catching_up.search_missing(&self.engine.carried_over, self.engine.config.recovery_slice) {
            self.engine.recover_later(io);
            return true;
        }
        let missing = &catching_up.former_leaders.missing;
        if missing.is_empty() {
            return false;
        }
        if !former.is_empty() {
            catching_up.former_leaders.unanswered = Some(former.len());
            catching_up.former_leaders.until = io.elapsed + self.engine.config.limits.attach_timeout;
        }
        for to in former {
            let parts = missing
                .iter()
                .flat_map(|(edge, sessions)| sessions.chunks(QUERY_SESSIONS_MAX).map(|part| (*edge, part.to_vec())));
            let mut parts = parts.peekable();
            while let Some((edge, sessions)) = parts.next() {
                let last = parts.peek().is_none();
                io.send_to_replica(Some(to), self.engine.term, ToReplica::Missing { edge, sessions, last });
            }
        }
        true
    }

    /// Answers the leader of `term` with this replica's state of the sessions that an edge has not attached.
    pub(super) fn attach_for_edge(
        &self,
        leader: EdgeId,
        term: Term,
        edge: EdgeId,
        missing: &[SessionId],
        last: bool,
        io: &mut Io<'_>,
    ) {
        let mut send = |sessions, last| io.send_to_replica(Some(leader), term, ToReplica::Attach { sessions, last });
        let (mut part, mut bytes) = (Vec::new(), 0);
        let known = |session: &SessionId| self.engine.carried_over.attachment(*session, edge);
        for attachment in missing.iter().filter_map(known) {
            let under_way = attachment.unreleased.iter().map(|delivery| delivery.stanza.size());
            bytes += under_way.sum::<usize>();
            part.push(attachment);
            if part.len() >= ANSWER_SESSIONS_MAX || bytes >= PART_BYTES {
                bytes = 0;
                send(std::mem::take(&mut part), false);
            }
        }
        send(part, last);
    }

    /// Takes sessions that a former leader attaches in place of their edge; `last` marks the end of its answer. They
    /// are ignored once this replica leads.
    pub(super) fn attached_by_former(&mut self, sessions: Vec<Attachment>, last: bool, io: &mut Io<'_>) {
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return;
        };
        let leaders = &mut catching_up.former_leaders;
        for attachment in sessions {
            for delivery in &attachment.unreleased {
                // Stanzas that are accepted from now on get later stamps.
                self.engine.clock = self.engine.clock.max(delivery.at.0);
            }
            leaders.attached.insert(attachment.session, attachment);
        }
        if last {
            leaders.unanswered = leaders.unanswered.map(|left| left.saturating_sub(1));
            self.try_to_lead(io);
        }
    }
}
