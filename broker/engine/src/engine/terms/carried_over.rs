//! Deliveries in flight across terms: they are carried over when a shard starts over, on this replica or another.
//!
//! A message that an edge on another node has confirmed is safe because it has two copies, at that edge and in the
//! shard (docs/reference/design.md §4.2). Neither side may drop its copy alone. A shard that begins another round of its term
//! therefore keeps its deliveries in flight until each edge has attached. A replica that becomes a follower keeps them
//! until the next leader reports them safe. It sends them to that leader at once, in time for the sessions
//! whose edge does not attach. Deliveries that an edge, a former leader or a holder of copies still has for a session
//! that was given up meanwhile are treated as undelivered.
//!
//! The sessions are kept equally long: rows do not record a device's progress, and an edge that dies before it has
//! attached cannot report it ([`former_leader`](super::former_leader)).

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};

use super::waking::Takeover;
use crate::engine::lifecycle::endings::{Ending, Subject};
use crate::engine::session::{Queued, Session};
use crate::engine::{
    Awake, BatchNo, Effect, Engine, Hooks, Io, Output, Role, Router, SessionIndex, Sessions, Transaction,
};
use crate::failure_domains::FailureDomains;
use crate::link::{
    Addressee, Attachment, Delivery, EdgeId, Knowledge, NodeId, Origin, SessionId, Term, ToReplica, UnderWay,
};
use heronry_xmpp::jid::{BareJid, Jid};

/// Approximate bytes of stanzas in one part of a report to a successor.
const PART_BYTES: usize = 128 << 10;

/// The most earlier rounds whose sessions are kept.
const ROUNDS_MAX: usize = 4;

/// The deliveries in flight of earlier rounds and terms, by session.
#[derive(Debug, Default)]
pub(crate) struct CarriedOver {
    under_way: BTreeMap<SessionId, Vec<Delivery>>,
    /// Once this batch is committed, the deliveries of all unattached sessions are in rows.
    until: Option<BatchNo>,
    /// The next leader and its term, as far as this replica knows.
    successor: Option<(EdgeId, Term)>,
    /// Sessions that ended or were lost at the beginning of this term because their edge did not attach. A former
    /// leader may still report deliveries for them.
    lost: HashMap<SessionId, Awake<BareJid>>,
    /// The rounds in which this replica led, the last one first. One that has ended early has not woken all sessions.
    rounds: VecDeque<Round>,
    /// The rounds that are no longer needed, until the next tick.
    retired: Vec<Round>,
}

/// The sessions of a round as they were at its end, except those that a later round has taken up.
#[derive(Debug)]
struct Round {
    sessions: Sessions,
    led: Term,
    /// A node that may have led since, with its view. Only the sessions that were exposed there can be unchanged.
    interim: Option<(NodeId, FailureDomains)>,
    /// Whether any session may have changed since, because several nodes have led, or one that made no copies.
    is_outdated: bool,
    /// Set in the last round, if that was a whole term and has not woken all sessions: those that it has ended.
    ended: Option<HashSet<SessionId>>,
    /// The states in which sessions have left their connections without a commit, the last one first.
    left: HashMap<SessionId, Vec<(EdgeId, Attachment)>>,
}

impl Round {
    /// Whether a later leader may have changed the sessions of an edge without making copies.
    fn is_outdated_at(&self, edge: EdgeId) -> bool {
        let is_apart = |(node, view): &(NodeId, FailureDomains)| edge.node != *node && !view.is_close(edge.node);
        self.is_outdated || self.interim.as_ref().is_some_and(is_apart)
    }
}

impl CarriedOver {
    /// Keeps the sessions of a finished round of the term `led`, and their deliveries in flight. `uncommitted` are the
    /// effects that have waited for a commit. They have what the rows lack of the sessions that were detached or ended.
    pub(crate) fn keep<'s>(
        &mut self,
        sessions: Sessions,
        led: Term,
        unfinished: Option<Box<Takeover>>,
        uncommitted: impl DoubleEndedIterator<Item = &'s Effect>,
    ) {
        self.until = None;
        self.lost.clear();
        for (_, session) in sessions.busy() {
            let under_way = safe_without_row(session.outbound.unreleased());
            if !under_way.is_empty() {
                self.under_way.insert(session.id, under_way);
            }
        }
        let mut left: HashMap<SessionId, Vec<_>> = HashMap::new();
        for effect in uncommitted.rev() {
            match effect {
                Effect::InRows(session, earlier) => {
                    let safe = safe_without_row(earlier.iter());
                    if !safe.is_empty() {
                        self.under_way.entry(*session).or_default().splice(0..0, safe);
                    }
                }
                Effect::Left(edge, state) => left.entry(state.session).or_default().push((*edge, (**state).clone())),
                _ => {}
            }
        }
        if let Some(before) = self.rounds.front_mut() {
            before.ended = None;
        }
        self.rounds.push_front(Round {
            sessions,
            led,
            interim: None,
            is_outdated: false,
            ended: unfinished.filter(|_| led.round == 0).map(|takeover| takeover.ended),
            left,
        });
        self.rounds
            .retain(|round| round.sessions.len() > 0 || round.ended.is_some());
        self.retired
            .extend(self.rounds.drain(ROUNDS_MAX.min(self.rounds.len())..));
    }

    /// The states of a resumable session at that edge as this replica knew them when it led, and when that was. There is one
    /// for each connection that the session's row may name.
    pub(crate) fn attachments(&self, id: SessionId, edge: EdgeId) -> Vec<(Knowledge, Attachment)> {
        let mut rounds = self.rounds.iter();
        let Some((round, session)) = rounds.find_map(|it| Some((it, it.sessions.get(it.sessions.find(id)?)?))) else {
            return Vec::new();
        };
        let left = round.left.get(&id).into_iter().flatten();
        let mut states = Vec::from_iter(left.filter(|(at, _)| *at == edge).map(|(_, state)| state.clone()));
        if session.edge == edge && session.is_resumable() {
            // A detached session no longer has its deliveries in memory.
            let place = if session.is_attached() { 0 } else { states.len() };
            states.insert(place, session.attachment(session.outbound.unreleased()));
        }
        states.sort_by_key(|state| state.conn);
        states.dedup_by_key(|state| state.conn);
        let knowledge = Knowledge {
            term: round.led,
            is_copy: false,
            is_outdated: round.is_outdated_at(edge),
        };
        Vec::from_iter(states.into_iter().map(|state| (knowledge, state)))
    }

    /// The last term of this replica, if a session of that edge has slept through it. The state of the term before is then as
    /// good as one of this term.
    pub(crate) fn slept_through(&self, id: SessionId, edge: EdgeId) -> Option<Term> {
        let round = self.rounds.front().filter(|round| !round.is_outdated_at(edge))?;
        (!round.ended.as_ref()?.contains(&id) && round.sessions.find(id).is_none()).then_some(round.led)
    }

    /// This round has a session in memory, and its deliveries in flight too if it `is_described` by an attachment.
    pub(super) fn taken_up(&mut self, session: SessionId, is_described: bool) {
        if is_described {
            self.under_way.remove(&session);
        }
        for round in &mut self.rounds {
            if let Some(index) = round.sessions.find(session) {
                round.sessions.remove(index);
            }
        }
    }

    /// The last replica that is known to have begun to lead after that term.
    pub(crate) fn successor_after(&self, term: Term) -> Option<NodeId> {
        let (replica, successor) = self.successor?;
        (successor > term).then_some(replica.node)
    }

    /// Adds a former leader's deliveries in flight to a session.
    pub(crate) fn add(&mut self, UnderWay { session, deliveries }: UnderWay) {
        let under_way = self.under_way.entry(session).or_default();
        under_way.extend(deliveries);
        under_way.sort_by_key(|delivery| delivery.at);
        under_way.dedup_by_key(|delivery| delivery.at);
    }

    fn sessions(&self) -> impl Iterator<Item = UnderWay> {
        self.under_way.iter().map(|(session, deliveries)| UnderWay {
            session: *session,
            deliveries: deliveries.clone(),
        })
    }

    /// Batches up to this one are committed.
    pub(crate) fn committed(&mut self, no: BatchNo) {
        if self.until.is_some_and(|until| until <= no) {
            self.forget();
        }
    }

    /// Drops everything, once all deliveries are safe elsewhere.
    pub(crate) fn forget(&mut self) {
        self.until = None;
        self.under_way = BTreeMap::new();
        self.retired.extend(self.rounds.drain(..));
    }

    /// Has the sessions of the rounds that are no longer needed freed beside the shard's thread.
    pub(crate) fn discard_retired(&mut self, io: &mut Io<'_>) {
        if !self.retired.is_empty() {
            io.out
                .push(Output::Discard(Box::new(std::mem::take(&mut self.retired))));
        }
    }
}

/// Sends deliveries in flight to the leader of a term, in parts. If they are the `last`, that leader reports them safe.
pub(crate) fn report_under_way(
    sessions: impl IntoIterator<Item = UnderWay>,
    (leader, term): (EdgeId, Term),
    last: bool,
    io: &mut Io<'_>,
) {
    let mut send = |sessions, last| io.send_to_replica(Some(leader), term, ToReplica::UnderWay { sessions, last });
    let (mut part, mut bytes) = (Vec::new(), 0);
    for session in sessions {
        bytes += session.deliveries.iter().map(|it| it.stanza.size()).sum::<usize>();
        part.push(session);
        if bytes >= PART_BYTES {
            bytes = 0;
            send(std::mem::take(&mut part), false);
        }
    }
    if last || !part.is_empty() {
        send(part, last);
    }
}

/// The deliveries whose only copies are at an edge and in this shard's memory.
fn safe_without_row<'q>(under_way: impl Iterator<Item = &'q Queued>) -> Vec<Delivery> {
    let safe = under_way.filter(|queued| queued.is_safe_without_row());
    safe.map(|queued| queued.delivery.clone()).collect()
}

impl Engine {
    /// Another replica may have led, and then has newer state. Sessions that were exposed there have seen nothing without
    /// a copy. The next leader decides by [the holder's row](crate::engine::copies::HolderRow) whether they count. The others count
    /// only if they have [slept through](CarriedOver::slept_through) that replica's term.
    pub(crate) fn outdate_sessions(&mut self, successor: NodeId) {
        let view = self.may_copy().then(|| self.failure_domains.seen_from(successor));
        for round in &mut self.carried_over.rounds {
            if round.interim.is_none() {
                round.interim = view.clone().map(|view| (successor, view));
            }
            round.is_outdated |= round.interim.as_ref().is_none_or(|(known, _)| *known != successor);
        }
    }

    /// Keeps the deliveries in flight of an attachment for the next round, until its session is taken up.
    pub(super) fn keep_attached(&mut self, attachment: &Attachment) {
        for delivery in &attachment.unreleased {
            // Stanzas that are accepted from now on get later stamps.
            self.advance_clock(delivery.at.0);
        }
        let of_devices = attachment
            .unreleased
            .iter()
            .filter(|it| matches!(it.origin, Origin::Frame { .. }));
        let (session, deliveries) = (attachment.session, Vec::from_iter(of_devices.cloned()));
        if !deliveries.is_empty() {
            self.carried_over.add(UnderWay { session, deliveries });
        }
    }

    /// Gives a session whose edge is gone its deliveries from earlier rounds, so that its end handles them.
    pub(crate) fn restore_carried_over(&mut self, index: SessionIndex) {
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let under_way = self.carried_over.under_way.remove(&session.id);
        for delivery in under_way.into_iter().flatten() {
            session.outbound.restore(delivery);
        }
        if !self.alone {
            self.carried_over.lost.insert(session.id, session.account());
        }
    }

    /// Takes the deliveries in flight that a replica has kept for a session, if any leader has given that up without them.
    pub(crate) fn salvage(&mut self, UnderWay { session, deliveries }: UnderWay, io: &mut Io<'_>) {
        let named = deliveries.iter().find(|delivery| delivery.to == Addressee::Named);
        // A stanza without an address is for its sender's account.
        let account = named.and_then(|it| it.stanza.to.as_ref().or(it.stanza.from.as_ref()));
        let account = account.map(Jid::to_bare);
        if let Some(account) = account.filter(|account| self.was_given_up(account, session, io))
            && let Some(account) = self.woken(account, io)
        {
            self.take_left_over(&account, deliveries, io);
        }
    }

    /// Takes stanzas that an edge or a replica still holds for a session that has ended without them. They are treated as
    /// undelivered, unless they are noted as executed, or their sender has repeated them to a later session.
    pub(crate) fn take_left_over(&mut self, account: &Awake<BareJid>, unreleased: Vec<Delivery>, io: &mut Io<'_>) {
        let sessions = &self.sessions;
        let is_repeated = |sender, frame| {
            let mut others = sessions.of_account(account).iter();
            others.any(|index| sessions.is(*index, |session| session.has_surely_had(sender, frame)))
        };
        let unattended: Vec<Delivery> = unreleased
            .into_iter()
            .filter(|delivery| match delivery.origin {
                Origin::Frame { session, frame } => {
                    !is_repeated(session, frame) && self.executed(account, session, frame, io).is_none()
                }
                // An answer is only for the ended session, a stanza with a row is delivered from that row, and a
                // notification with a serial is never stored.
                Origin::Answer { .. } | Origin::Stored { .. } | Origin::Notification(_) | Origin::None => false,
            })
            .collect();
        if unattended.is_empty() {
            return;
        }
        let mut transaction = Transaction::of(account);
        let origins = unattended.iter().map(|delivery| delivery.origin);
        self.note_delivered(&mut transaction, account, origins, io);
        let mut stored = false;
        for delivery in &unattended {
            stored |= self.undelivered(&mut transaction, account, &delivery.stanza, delivery.at, io);
        }
        if stored {
            self.offer_stored(&mut transaction, account);
        }
        self.finish(transaction, io);
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Keeps the carried-over state only until the batches that handle the unattached sessions are committed.
    pub(crate) fn keep_until_committed(&mut self, io: &mut Io<'_>) {
        for unclaimed in Vec::from_iter(self.engine.carried_over.sessions()) {
            self.engine.salvage(unclaimed, io);
        }
        self.perform_ready(io);
        let until = self.engine.pipeline.waits_for(None);
        self.engine.carried_over.until = Some(until);
        if self.engine.pipeline.is_committed(until) {
            self.engine.carried_over.committed(until);
        }
    }

    /// Another replica begins to lead in `term`.
    pub(crate) fn succeeded_by(&mut self, replica: EdgeId, term: Term, io: &mut Io<'_>) {
        if term > self.engine.term && self.engine.carried_over.successor.is_none_or(|(_, known)| known < term) {
            let former = self.engine.carried_over.successor.replace((replica, term));
            if let Some((former, _)) =
                former.filter(|(_, former)| *former > self.engine.term && former.term < term.term)
            {
                self.engine.outdate_sessions(former.node);
            }
            self.report_to_successor(io);
        }
    }

    /// Reports the deliveries in flight to the next leader, once this replica follows.
    pub(crate) fn report_to_successor(&mut self, io: &mut Io<'_>) {
        let carried_over = &self.engine.carried_over;
        let successor = carried_over.successor.filter(|(_, term)| *term > self.engine.term);
        let has_state = !carried_over.under_way.is_empty() || !carried_over.rounds.is_empty();
        let Some((to, term)) = successor.filter(|_| self.engine.is_following() && has_state) else {
            return;
        };
        report_under_way(carried_over.sessions(), (to, term), true, io);
    }

    /// Takes the deliveries in flight of a former leader or holder. They are kept for the sessions that still sleep, and apply at once to
    /// those that have ended or were lost without them.
    pub(crate) fn inherit(&mut self, former: EdgeId, sessions: Vec<UnderWay>, last: bool, io: &mut Io<'_>) {
        if !matches!(self.engine.role, Role::CatchingUp | Role::Leading) {
            return;
        }
        for UnderWay { session, deliveries } in sessions {
            self.end_now(&Subject::Session(session), io);
            let Some(account) = self.engine.carried_over.lost.remove(&session) else {
                if self.engine.may_sleep(session) {
                    self.engine.carried_over.add(UnderWay { session, deliveries });
                } else {
                    self.engine.salvage(UnderWay { session, deliveries }, io);
                }
                continue;
            };
            match self.engine.sessions.find(session) {
                Some(index) if self.engine.sessions.get(index).is_some_and(Session::is_lost) => {
                    self.add_under_way(index, &deliveries, io);
                }
                // The attachment that recovered the session included these deliveries.
                Some(_) => {}
                None => self.engine.take_left_over(&account, deliveries, io),
            }
        }
        self.perform_ready(io);
        match &mut self.engine.takeover {
            _ if !last => {}
            Some(takeover) => takeover.replicas.former.push(former),
            None => self.report_safe(former, io),
        }
    }

    /// Lets a former leader drop its deliveries in flight, once the endings that wait and all resulting writes are committed.
    pub(crate) fn report_safe(&mut self, former: EdgeId, io: &mut Io<'_>) {
        self.end_in_slices([(Subject::FormerLeader(former), Ending::Safe(former))], io);
    }
}
