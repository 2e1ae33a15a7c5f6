//! The holder's side: a follower keeps, for each exposed session of its leader, what the session's edge would attach.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::engine::session::{GIVEN_MAX, Repeats};
use crate::engine::terms::carried_over::report_under_way;
use crate::engine::{Io, Output};
use crate::link::copies::{Change, Changed, CopyMessage};
use crate::link::{
    Addressee, Attachment, Conn, Delivery, EdgeId, Knowledge, Origin, SessionId, Term, ToReplica, UnderWay,
};

/// After so long without changes a holder asks whether its copies are still wanted. No time-out drops them, since the
/// shard may be without a leader for long.
const ASK_AFTER: Duration = Duration::from_secs(10);

/// The most earlier tenures whose copies count.
const EARLIER_MAX: usize = 16;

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
    /// The sessions of those copies. One that has moved may have a copy at its former connection for a while.
    conns: BTreeSet<(SessionId, EdgeId, Conn)>,
    /// Earlier tenures for which this replica has offered itself, each with its last term. A new leader reads their copies
    /// while it makes its own, so they stay until it says that its own are complete.
    earlier: VecDeque<(u64, Term)>,
}

#[derive(Debug)]
struct SessionCopy {
    /// Its `seen` is empty.
    session: Attachment,
    /// The origins of the deliveries that were released lately.
    given: Option<Box<Repeats>>,
    /// The tenure and the round in which it was made.
    tenure: u64,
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

    /// Its unreleased stanzas of devices, if there are any.
    fn under_way(&self) -> Option<UnderWay> {
        let unreleased = self.session.unreleased.iter();
        let deliveries = Vec::from_iter(
            unreleased
                .filter(|it| matches!(it.origin, Origin::Frame { .. }))
                .cloned(),
        );
        let session = self.session.session;
        (!deliveries.is_empty()).then_some(UnderWay { session, deliveries })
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
                let (former_term, former) = std::mem::replace(&mut self.offered, (term, tenure));
                if former != tenure && former != self.tenure {
                    self.note_earlier(former, former_term);
                }
                let message = CopyMessage::Offer;
                io.send_to_replica(Some(leader), term, ToReplica::Copies { tenure, message });
            }
            CopyMessage::Changes { number, changes } if self.is_next(term, tenure, number) => {
                if tenure != self.tenure {
                    self.note_earlier(self.tenure, self.term);
                }
                (self.tenure, self.term, self.number) = (tenure, term, number);
                (self.unconfirmed, self.heard_at) = (Some(leader), io.elapsed);
                changes.into_iter().for_each(|change| self.apply(change, io.elapsed));
            }
            CopyMessage::Current => report_under_way(self.keep_current(term, tenure, io), (leader, term), false, io),
            _ => {}
        }
    }

    fn note_earlier(&mut self, tenure: u64, term: Term) {
        self.earlier.push_front((tenure, term));
        self.earlier.truncate(EARLIER_MAX);
    }

    /// Whether these changes follow without a gap. After a gap nothing is confirmed, and the leader begins another tenure.
    fn is_next(&self, term: Term, tenure: u64, number: u64) -> bool {
        let is_begun = (term, tenure) == (self.term, self.tenure);
        let is_held = tenure != 0 && (tenure == self.tenure || tenure == self.offered.1);
        term >= self.term && is_held && number == if is_begun { self.number + 1 } else { 1 }
    }

    fn apply(&mut self, Change { edge, conn, what }: Change, elapsed: Duration) {
        match (what, self.copies.get_mut(&(edge, conn))) {
            (Changed::Whole(mut session), _) => {
                let copy = SessionCopy {
                    given: Repeats::of(std::mem::take(&mut session.seen), elapsed),
                    session: *session,
                    tenure: self.tenure,
                    round: self.term.round,
                };
                self.conns.insert((copy.session.session, edge, conn));
                self.copies.insert((edge, conn), Box::new(copy));
            }
            (Changed::Fanout(fanout), _) => {
                for (conn, delivery) in fanout.deliveries() {
                    if let Some(copy) = self.copies.get_mut(&(edge, conn)) {
                        copy.deliver(delivery);
                    }
                }
            }
            (Changed::Gone, _) => {
                if let Some(copy) = self.copies.remove(&(edge, conn)) {
                    self.conns.remove(&(copy.session.session, edge, conn));
                }
            }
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

    /// Drops the copies that the leader of `term` has not made in this tenure. Returns their deliveries in flight, which the
    /// leader lacks if it has given a session up while this replica was silent.
    pub(super) fn keep_current(&mut self, term: Term, tenure: u64, io: &mut Io<'_>) -> Vec<UnderWay> {
        if term < self.term {
            return Vec::new();
        }
        let is_current = |copy: &SessionCopy| (copy.tenure, copy.round) == (tenure, term.round);
        let dropped = self.copies.values().filter(|copy| !is_current(copy));
        let under_way = Vec::from_iter(dropped.filter_map(|copy| copy.under_way()));
        if tenure != self.tenure && !self.copies.is_empty() {
            let all = (std::mem::take(&mut self.copies), std::mem::take(&mut self.conns));
            io.out.push(Output::Discard(Box::new(all)));
        }
        for ((edge, conn), copy) in self.copies.extract_if(.., |_, copy| !is_current(copy)) {
            self.conns.remove(&(copy.session.session, edge, conn));
        }
        self.earlier.clear();
        under_way
    }

    /// Asks whoever leads about copies that may have been given up while this replica was not heard.
    pub(in crate::engine) fn tick(&mut self, io: &mut Io<'_>) {
        if !self.copies.is_empty() && io.elapsed >= self.heard_at + ASK_AFTER {
            self.heard_at = io.elapsed;
            let (tenure, message) = (self.tenure, CopyMessage::Holds);
            io.send_to_replica(None, self.term, ToReplica::Copies { tenure, message });
        }
    }

    /// How this replica knows the copies of a tenure, if it has everything that was confirmed in it. That may be nothing.
    pub(in crate::engine) fn knowledge_of(&self, tenure: u64) -> Option<Knowledge> {
        let latest = [(self.tenure, self.term), (self.offered.1, self.offered.0)];
        let mut tenures = latest.iter().chain(&self.earlier);
        let (_, term) = *tenures.find(|(known, _)| tenure != 0 && *known == tenure)?;
        Some(Knowledge {
            term,
            is_copy: true,
            is_outdated: false,
        })
    }

    fn get(&self, tenure: u64, session: SessionId, edge: EdgeId, conn: Conn) -> Option<&SessionCopy> {
        let copy = self.copies.get(&(edge, conn)).filter(|copy| copy.tenure == tenure)?;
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
        let of = |session: &SessionId| {
            self.conns
                .range((*session, edge, Conn(0))..=(*session, edge, Conn(u64::MAX)))
        };
        let conns = sessions.iter().flat_map(of);
        conns
            .filter_map(|(session, _, conn)| self.attachment(tenure, *session, edge, *conn))
            .collect()
    }
}
