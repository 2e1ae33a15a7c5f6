//! The former leader of a shard: it attaches sessions in place of an edge that died before it could.
//!
//! Rows say that a session exists and not how far its device had come; its edge and its leader know that. When the edge is gone, the next leader
//! asks the former one ([`ToReplica::Missing`]) before it evaluates anything, so that nobody is notified again of what it has had. Who led has just said what
//! it had under way, so it answers at once; one that does not costs `attach_timeout` and the sessions.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::attach::CatchingUp;
use super::{Hooks, Io, Output, Role, Router};
use crate::link::{Attachment, Conn, EdgeId, SessionId, Term, ToReplica};

/// How long after the beginning of a term a former leader that has not said what it had under way is waited for.
const UNDER_WAY_TIMEOUT: Duration = Duration::from_millis(500);

/// Sessions that are asked for in one message.
const ASKED: usize = 4096;

/// Sessions in one part of an answer at most.
const ATTACHED: usize = 256;

/// Bytes of stanzas in one part of an answer, about.
const PART_BYTES: usize = 128 << 10;

/// What former leaders say of sessions whose edge is gone.
#[derive(Debug)]
pub(super) struct FormerLeaders {
    /// Until then they may say something.
    until: Duration,
    /// Those that were asked and have not answered completely.
    asked: Option<usize>,
    attached: HashMap<SessionId, Attachment>,
}

impl FormerLeaders {
    /// A term begins.
    pub(super) fn at(elapsed: Duration) -> Self {
        Self {
            until: elapsed + UNDER_WAY_TIMEOUT,
            asked: None,
            attached: HashMap::new(),
        }
    }

    /// What one of them has said of that session at that connection.
    pub(super) fn attachment(&mut self, session: SessionId, conn: Conn) -> Option<Attachment> {
        self.attached
            .remove(&session)
            .filter(|attachment| attachment.conn == conn)
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Whether the shard has to wait for former leaders before it leads: sessions are missing that one of them may know. Asks them.
    pub(super) fn waits_for_former_leaders(&mut self, io: &mut Io<'_>) -> bool {
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return false;
        };
        if self.engine.alone || self.engine.feature_level < crate::levels::LOST_SESSIONS {
            return false;
        }
        let CatchingUp {
            former, former_leaders, ..
        } = &mut **catching_up;
        let waits = io.elapsed < former_leaders.until;
        if let Some(unanswered) = former_leaders.asked {
            return waits && unanswered > 0;
        }
        // Those that have spoken are asked however long the edges were waited for.
        if !waits && former.is_empty() {
            return false;
        }
        let former = former.clone();
        let mut missing: BTreeMap<EdgeId, Vec<SessionId>> = BTreeMap::new();
        for (edge, session) in catching_up.missing() {
            if self.engine.carried_over.attachment(session, edge).is_none() {
                missing.entry(edge).or_default().push(session);
            }
        }
        if missing.is_empty() {
            return false;
        }
        if !former.is_empty() {
            catching_up.former_leaders.asked = Some(former.len());
            catching_up.former_leaders.until = io.elapsed + self.engine.config.limits.attach_timeout;
        }
        for to in former {
            let parts = missing
                .iter()
                .flat_map(|(edge, sessions)| sessions.chunks(ASKED).map(|part| (*edge, part.to_vec())));
            let mut parts = parts.peekable();
            while let Some((edge, sessions)) = parts.next() {
                let last = parts.peek().is_none();
                io.out.push(Output::Replica {
                    to: Some(to),
                    term: self.engine.term,
                    message: ToReplica::Missing { edge, sessions, last },
                });
            }
        }
        true
    }

    /// Who leads in `term` misses sessions of an edge: says what was known of them here.
    pub(super) fn attach_for_edge(
        &self,
        leader: EdgeId,
        term: Term,
        edge: EdgeId,
        missing: &[SessionId],
        last: bool,
        io: &mut Io<'_>,
    ) {
        let mut say = |sessions, last| {
            io.out.push(Output::Replica {
                to: Some(leader),
                term,
                message: ToReplica::Attach { sessions, last },
            });
        };
        let (mut part, mut bytes) = (Vec::new(), 0);
        for attachment in missing
            .iter()
            .filter_map(|session| self.engine.carried_over.attachment(*session, edge))
        {
            let under_way = attachment.unreleased.iter().map(|delivery| delivery.stanza.size());
            bytes += under_way.sum::<usize>();
            part.push(attachment);
            if part.len() >= ATTACHED || bytes >= PART_BYTES {
                bytes = 0;
                say(std::mem::take(&mut part), false);
            }
        }
        say(part, last);
    }

    /// A former leader attaches sessions in place of their edge. `last`: it knows of no others. Once this one leads it is too late.
    pub(super) fn attached_by_former(&mut self, sessions: Vec<Attachment>, last: bool, io: &mut Io<'_>) {
        let Role::CatchingUp(catching_up) = &mut self.engine.role else {
            return;
        };
        let leaders = &mut catching_up.former_leaders;
        for attachment in sessions {
            for delivery in &attachment.unreleased {
                // Whatever is accepted from now on comes later.
                self.engine.clock = self.engine.clock.max(delivery.at.0);
            }
            leaders.attached.insert(attachment.session, attachment);
        }
        if last {
            leaders.asked = leaders.asked.map(|left| left.saturating_sub(1));
            self.try_to_lead(io);
        }
    }
}
