//! Vote guard: what this replica has promised to the leader of its group, looked at before anybody else gets its vote.

use std::sync::{Mutex, MutexGuard, PoisonError};

use heronry_storage::NodeId;

use crate::PeerId;

/// The guard of one group.
#[derive(Debug, Default)]
pub(super) struct Guard(Mutex<Record>);

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    /// The leader that was heard of last, and its term.
    leader: Option<(PeerId, u64)>,
    /// It has said that it leads in that term no more, so nothing is promised to it.
    resigned: bool,
    /// Its hand-overs up to this one permit nothing.
    void: u64,
    /// The highest term for which a vote was let through.
    let_through: u64,
    /// How many votes were let through.
    votes: u64,
    /// How many of them Raft has not answered yet.
    voting: u32,
}

/// A leader's permission to be followed by another while promises to it still hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HandOver {
    /// The leader's term.
    pub(super) term: u64,
    /// Counts its hand-overs in that term, from 1.
    pub(super) number: u64,
}

/// A vote that was let through, until Raft has answered it.
#[derive(Debug)]
pub(super) struct Ticket {
    term: u64,
    before: u64,
}

/// A question on its way through Raft: an append, or which vote it has given itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hearing {
    leader: PeerId,
    term: u64,
    void: u64,
    votes: u64,
    /// No vote was on its way when it began.
    settled: bool,
}

impl Guard {
    /// That process leads in `term`, and its hand-overs up to `void` permit nothing. To be called before Raft hears of
    /// it.
    pub(super) fn heard_of(&self, leader: PeerId, term: u64, void: u64) -> Hearing {
        let mut record = self.record();
        record.follow(leader, term, void);
        record.hearing(leader, term, void)
    }

    /// Raft has accepted what was heard: says whether that leader is supported.
    pub(super) fn accepted(&self, hearing: Hearing) -> bool {
        let mut record = self.record();
        if hearing.settled && record.votes == hearing.votes {
            // Every vote was answered before, and none of a later term can have been granted.
            record.let_through = record.let_through.min(hearing.term);
        }
        let supports = record.let_through <= hearing.term;
        if supports {
            // It may not have been when it was heard: a vote that came to nothing was let through before. Without it
            // this replica would wait for the leader before this one, for as long as that one's node lives.
            record.follow(hearing.leader, hearing.term, hearing.void);
        }
        supports
    }

    /// That node's Raft is in `term`, and it acts as leader of no earlier one: what it led before is over, and what was
    /// promised for it.
    pub(super) fn has_moved_on(&self, node: NodeId, term: u64) {
        let mut record = self.record();
        let led_before = |(leader, led): (PeerId, u64)| leader.node == node && led < term;
        record.resigned |= record.leader.is_some_and(led_before);
    }

    /// Whether nobody has been let through in a later term.
    pub(super) fn supports(&self, term: u64) -> bool {
        self.record().let_through <= term
    }

    /// The leader that was heard of last, and its term.
    pub(super) fn leader(&self) -> Option<(PeerId, u64)> {
        self.record().leader
    }

    /// The leader to which something is promised, as long as promises to its process hold.
    pub(super) fn supported(&self) -> Option<PeerId> {
        let record = self.record();
        record.leader.filter(|_| !record.resigned).map(|(leader, _)| leader)
    }

    /// Whether a vote in `term` for that candidate would break a promise; `holds` says whether one to a process holds
    /// now. `handed_over`: the leader wants the candidate to follow it.
    pub(super) fn would_let_through(
        &self,
        candidate: NodeId,
        term: u64,
        handed_over: Option<HandOver>,
        holds: impl Fn(PeerId) -> bool,
    ) -> bool {
        self.record().admits(candidate, term, handed_over, holds)
    }

    /// Lets the vote through, unless it [would break](Self::would_let_through) a promise.
    pub(super) fn let_through(
        &self,
        candidate: NodeId,
        term: u64,
        handed_over: Option<HandOver>,
        holds: impl Fn(PeerId) -> bool,
    ) -> Option<Ticket> {
        let mut record = self.record();
        if !record.admits(candidate, term, handed_over, holds) {
            return None;
        }
        let before = record.let_through;
        record.let_through = before.max(term);
        record.votes += 1;
        record.voting += 1;
        Some(Ticket { term, before })
    }

    /// Raft has granted the vote, or not.
    pub(super) fn voted(&self, ticket: &Ticket, granted: bool) {
        let mut record = self.record();
        record.voting = record.voting.saturating_sub(1);
        if !granted && record.let_through == ticket.term {
            record.let_through = ticket.before;
        }
    }

    fn record(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record {
    /// Remembers that leader, unless a later one is known or was voted for.
    fn follow(&mut self, leader: PeerId, term: u64, void: u64) {
        if self.leader == Some((leader, term)) {
            self.void = self.void.max(void);
        } else if self.leader.is_none_or(|(_, known)| known <= term) && self.let_through <= term {
            self.leader = Some((leader, term));
            self.resigned = false;
            self.void = void;
        }
    }

    fn hearing(&self, leader: PeerId, term: u64, void: u64) -> Hearing {
        Hearing {
            leader,
            term,
            void,
            votes: self.votes,
            settled: self.voting == 0,
        }
    }

    fn admits(
        &self,
        candidate: NodeId,
        term: u64,
        handed_over: Option<HandOver>,
        holds: impl Fn(PeerId) -> bool,
    ) -> bool {
        match self.leader {
            // A leader that asks again has begun anew, and follows nobody but itself.
            Some((leader, led)) if !self.resigned && leader.node != candidate && led < term => {
                let permitted = handed_over.is_some_and(|by| by.term == led && by.number > self.void);
                permitted || !holds(leader)
            }
            _ => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: PeerId = PeerId {
        node: NodeId(1),
        start: 11,
    };
    const C: NodeId = NodeId(3);

    #[test]
    fn a_promise_that_holds_is_kept() {
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        assert!(guard.let_through(C, 5, None, |leader| leader == A).is_none());
        assert!(guard.supports(4));
        assert!(guard.let_through(C, 5, None, |_| false).is_some());
        assert!(!guard.supports(4));
    }

    #[test]
    fn a_leader_may_hand_over_its_own_term_only() {
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        let by = |term, number| Some(HandOver { term, number });
        assert!(guard.let_through(C, 5, by(3, 1), |_| true).is_none());
        guard.heard_of(A, 4, 1);
        assert!(guard.let_through(C, 5, by(4, 1), |_| true).is_none());
        assert!(guard.let_through(C, 5, by(4, 2), |_| true).is_some());
    }

    #[test]
    fn what_raft_does_not_grant_is_taken_back() {
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        let ticket = guard.let_through(C, 9, None, |_| false).unwrap();
        guard.voted(&ticket, false);
        assert!(guard.supports(4));
        assert!(guard.let_through(C, 5, None, |_| true).is_none());
    }

    #[test]
    fn an_append_does_not_count_once_somebody_else_was_let_through() {
        let guard = Guard::default();
        let hearing = guard.heard_of(A, 4, 0);
        let ticket = guard.let_through(C, 5, None, |_| false).unwrap();
        assert!(!guard.accepted(hearing));
        guard.voted(&ticket, true);
        assert!(!guard.accepted(hearing));
    }

    #[test]
    fn a_leader_that_goes_on_is_supported_again() {
        let guard = Guard::default();
        let one = guard.let_through(C, 5, None, |_| false).unwrap();
        let two = guard.let_through(NodeId(4), 7, None, |_| false).unwrap();
        guard.voted(&one, false);
        guard.voted(&two, false);
        assert!(!guard.supports(4));
        assert!(guard.accepted(guard.heard_of(A, 4, 0)));
        assert!(guard.supports(4));
    }

    #[test]
    fn an_append_that_met_a_vote_says_nothing_of_it() {
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        let ticket = guard.let_through(C, 5, None, |_| false).unwrap();
        // Raft takes the append first, then grants the vote.
        let hearing = guard.heard_of(A, 4, 0);
        guard.voted(&ticket, true);
        assert!(!guard.accepted(hearing));
        assert!(!guard.supports(4));
    }

    #[test]
    fn a_leader_whose_own_candidacy_came_too_late_supports_itself_again() {
        let me = NodeId(1);
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        // It stands for term 5 while the election of term 4 is being won: Raft leaves it at that.
        let ticket = guard.let_through(me, 5, None, |_| false).unwrap();
        let too_early = guard.heard_of(A, 4, 0);
        guard.voted(&ticket, true);
        assert!(!guard.accepted(too_early));
        assert!(guard.accepted(guard.heard_of(A, 4, 0)));
        assert!(guard.supports(4));
    }

    #[test]
    fn two_nodes_never_wait_for_each_other_to_lead() {
        let (a, b) = (Guard::default(), Guard::default());
        let b_id = PeerId {
            node: NodeId(2),
            start: 22,
        };
        a.heard_of(b_id, 5, 0);
        // A is elected in term 6, and has stood for term 7 meanwhile: Raft leaves it at that.
        let late = a.let_through(A.node, 7, None, |_| false).unwrap();
        a.heard_of(A, 6, 0);
        a.voted(&late, true);
        b.heard_of(A, 6, 0);
        assert!(a.accepted(a.heard_of(A, 6, 0)));
        assert_eq!(a.leader(), Some((A, 6)));
        assert_eq!(b.leader(), Some((A, 6)));
    }

    #[test]
    fn who_says_that_it_leads_no_more_is_promised_nothing() {
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        // In the term that it leads it says nothing new, and another node cannot speak for it.
        guard.has_moved_on(A.node, 4);
        guard.has_moved_on(C, 9);
        assert!(guard.let_through(C, 6, None, |_| true).is_none());
        guard.has_moved_on(A.node, 5);
        assert_eq!(guard.supported(), None);
        // What it had sent before comes late.
        guard.heard_of(A, 4, 0);
        assert!(guard.let_through(C, 6, None, |_| true).is_some());
        let c = PeerId { node: C, start: 33 };
        guard.heard_of(c, 6, 0);
        assert_eq!(guard.supported(), Some(c));
        assert!(guard.let_through(A.node, 7, None, |_| true).is_none());
    }

    #[test]
    fn a_leader_of_an_earlier_term_is_not_heard_any_more() {
        let guard = Guard::default();
        guard.heard_of(A, 4, 0);
        let _ = guard.let_through(C, 6, None, |_| false);
        guard.heard_of(A, 5, 0);
        assert_eq!(guard.leader(), Some((A, 4)));
        let c = PeerId { node: C, start: 33 };
        guard.heard_of(c, 6, 0);
        assert_eq!(guard.leader(), Some((c, 6)));
    }
}
