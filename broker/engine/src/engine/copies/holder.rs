//! The holder's side: a follower keeps, for each exposed session of its leader, what the session's edge would attach.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use crate::engine::Io;
use crate::engine::session::{GIVEN_MAX, Repeats};
use crate::link::copies::{Change, Changed, CopyMessage};
use crate::link::{Addressee, Attachment, Conn, Delivery, EdgeId, Origin, SessionId, Term, ToReplica};

/// After so long without changes a holder asks whether its copies are still wanted. No time-out drops them, since the
/// shard may be without a leader for long.
const ASK_AFTER: Duration = Duration::from_secs(10);

/// The copies at this replica. Each is as bounded as its session at the leader.
#[derive(Debug, Default)]
pub(in crate::engine) struct HeldCopies {
    /// The last tenure for which this replica has offered itself, with its term.
    offered: (Term, u64),
    /// The tenure of the copies; 0: none.
    tenure: u64,
    /// The term and the number of the last changes.
    term: Term,
    number: u64,
    /// The leader, while it has not been told of that number.
    unconfirmed: Option<EdgeId>,
    heard_at: Duration,
    copies: BTreeMap<(EdgeId, Conn), Box<SessionCopy>>,
}

#[derive(Debug)]
struct SessionCopy {
    /// Its `seen` is empty.
    session: Attachment,
    /// The origins of the deliveries that were released lately.
    given: Option<Box<Repeats>>,
    /// The round in which it was made.
    round: u32,
}

impl SessionCopy {
    fn deliver(&mut self, delivery: Delivery) {
        if delivery.seq > self.session.received {
            self.session.received = delivery.seq;
            self.session.unreleased.push(delivery);
        }
    }

    fn release(&mut self, released: u64, voided: &[u64], elapsed: Duration) {
        let unreleased = &mut self.session.unreleased;
        unreleased.retain(|delivery| !voided.contains(&delivery.seq));
        let count = unreleased.partition_point(|delivery| delivery.seq <= released);
        for delivery in unreleased.drain(..count).filter(|it| it.origin != Origin::None) {
            self.given.get_or_insert_default().note(delivery.origin, elapsed);
        }
        if unreleased.is_empty() {
            unreleased.shrink_to_fit();
        }
        self.session.released = released;
    }

    fn attachment(&self) -> Attachment {
        let mut attachment = self.session.clone();
        for delivery in &mut attachment.unreleased {
            (delivery.stanza, delivery.to) = (delivery.addressed(&self.session.full), Addressee::Named);
        }
        attachment.seen = self.given.as_ref().map(|given| given.seen()).unwrap_or_default();
        attachment.seen.drain(..attachment.seen.len().saturating_sub(GIVEN_MAX));
        attachment
    }
}

impl HeldCopies {
    pub(in crate::engine) fn len(&self) -> usize {
        self.copies.len()
    }

    /// Takes a message of the leader of `term`.
    pub(super) fn take(&mut self, leader: EdgeId, term: Term, tenure: u64, message: CopyMessage, io: &mut Io<'_>) {
        match message {
            CopyMessage::Wanted if (term, tenure) >= self.offered => {
                self.offered = (term, tenure);
                let message = CopyMessage::Offer;
                io.send_to_replica(Some(leader), term, ToReplica::Copies { tenure, message });
            }
            CopyMessage::Changes { number, changes } if self.is_next(term, tenure, number) => {
                if tenure != self.tenure {
                    self.copies.clear();
                }
                (self.tenure, self.term, self.number) = (tenure, term, number);
                (self.unconfirmed, self.heard_at) = (Some(leader), io.elapsed);
                changes.into_iter().for_each(|change| self.apply(change, io.elapsed));
            }
            CopyMessage::Current => self.keep_current(term, tenure),
            _ => {}
        }
    }

    /// Whether these changes follow without a gap. After a gap nothing is confirmed, and the leader begins another tenure.
    fn is_next(&self, term: Term, tenure: u64, number: u64) -> bool {
        let is_begun = (term, tenure) == (self.term, self.tenure);
        term >= self.term && self.has_all_of(tenure) && number == if is_begun { self.number + 1 } else { 1 }
    }

    fn apply(&mut self, Change { edge, conn, what }: Change, elapsed: Duration) {
        match (what, self.copies.get_mut(&(edge, conn))) {
            (Changed::Whole(mut session), _) => {
                let copy = SessionCopy {
                    given: Repeats::of(std::mem::take(&mut session.seen), elapsed),
                    session: *session,
                    round: self.term.round,
                };
                self.copies.insert((edge, conn), Box::new(copy));
            }
            (Changed::Fanout(fanout), _) => {
                for (conn, delivery) in fanout.deliveries() {
                    if let Some(copy) = self.copies.get_mut(&(edge, conn)) {
                        copy.deliver(delivery);
                    }
                }
            }
            (Changed::Gone, _) => drop(self.copies.remove(&(edge, conn))),
            (_, None) => {}
            (Changed::Delivery(delivery), Some(copy)) => copy.deliver(delivery),
            (Changed::Accepted(up_to), Some(copy)) => copy.session.accepted = copy.session.accepted.max(up_to),
            (Changed::Presence(presence), Some(copy)) => copy.session.presence = presence,
            (Changed::Flags(flags), Some(copy)) => copy.session.flags = flags,
            (
                Changed::Progress {
                    released,
                    acknowledged,
                    voided,
                },
                Some(copy),
            ) => {
                copy.release(released, &voided, elapsed);
                copy.session.acknowledged = acknowledged;
            }
        }
    }

    /// Tells the leader of the changes that have been applied since the last time.
    #[inline]
    pub(super) fn confirm(&mut self, io: &mut Io<'_>) {
        if let Some(leader) = self.unconfirmed.take() {
            let (tenure, message) = (self.tenure, CopyMessage::Confirmed(self.number));
            io.send_to_replica(Some(leader), self.term, ToReplica::Copies { tenure, message });
        }
    }

    /// Drops the copies that the leader of `term` has not made in this tenure.
    pub(super) fn keep_current(&mut self, term: Term, tenure: u64) {
        if term >= self.term {
            let is_same = tenure == self.tenure;
            self.copies.retain(|_, copy| is_same && copy.round == term.round);
        }
    }

    /// Asks whoever leads about copies that may have been given up while this replica was not heard.
    pub(in crate::engine) fn tick(&mut self, io: &mut Io<'_>) {
        if !self.copies.is_empty() && io.elapsed >= self.heard_at + ASK_AFTER {
            self.heard_at = io.elapsed;
            let (tenure, message) = (self.tenure, CopyMessage::Holds);
            io.send_to_replica(None, self.term, ToReplica::Copies { tenure, message });
        }
    }

    /// Whether this replica has everything that was confirmed in a tenure, which may be nothing.
    pub(in crate::engine) fn has_all_of(&self, tenure: u64) -> bool {
        tenure != 0 && (tenure == self.tenure || tenure == self.offered.1)
    }

    /// The term of the last changes.
    pub(in crate::engine) fn term(&self) -> Term {
        self.term
    }

    fn get(&self, tenure: u64, session: SessionId, edge: EdgeId, conn: Conn) -> Option<&SessionCopy> {
        let copy = self.copies.get(&(edge, conn)).filter(|_| tenure == self.tenure)?;
        (copy.session.session == session).then_some(&**copy)
    }

    /// Whether a tenure has left a copy of the session at that connection.
    pub(in crate::engine) fn has(&self, tenure: u64, session: SessionId, edge: EdgeId, conn: Conn) -> bool {
        self.get(tenure, session, edge, conn).is_some()
    }

    /// That copy.
    pub(in crate::engine) fn attachment(
        &self,
        tenure: u64,
        session: SessionId,
        edge: EdgeId,
        conn: Conn,
    ) -> Option<Attachment> {
        self.get(tenure, session, edge, conn).map(SessionCopy::attachment)
    }

    /// The copies that a tenure has left of these sessions at an edge.
    pub(in crate::engine) fn attachments(&self, tenure: u64, edge: EdgeId, sessions: &[SessionId]) -> Vec<Attachment> {
        let wanted: HashSet<&SessionId> = sessions.iter().filter(|_| tenure == self.tenure).collect();
        let copies = self.copies.range((edge, Conn(0))..=(edge, Conn(u64::MAX)));
        let copies = copies.filter(|(_, copy)| wanted.contains(&copy.session.session));
        copies.map(|(_, copy)| copy.attachment()).collect()
    }
}
