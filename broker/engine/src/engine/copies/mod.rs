//! Copies of sessions at a third node (`docs/decisions/0016-second-copy.md`).
//!
//! A resumable session is *exposed* if its edge fails together with this leader. A follower in another failure domain, the
//! *holder*, then keeps what that edge would attach. For the rest of the shard the holder is only a slower link to the edge:
//! a message for an exposed connection waits at the [`gate`] until the holder has confirmed the changes that it implies. So
//! the copy has all that the device has seen, and an edge's confirmation of a delivery says that the holder has it too.
//!
//! [`choosing`] finds and replaces the holder, and names it in a [`row`]. Without a holder, [`saving`] does its job. The [`pass`] copies idle sessions in the
//! background. A new leader [`claims`] edges one by one. [`holder`] is the follower's side, and [`former_leader`](super::terms::former_leader) fetches the copies after a failure.

mod choosing;
mod claims;
mod gate;
mod holder;
mod pass;
mod row;
mod saving;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashMap;

use super::session::Session;
use super::{Effect, Engine, Io, SessionIndex, Transaction};
use crate::link::copies::{Change, Changed, CopyMessage};
use crate::link::{Conn, EdgeId, NodeId, SessionId, Term, ToReplica};
use choosing::Search;
use heronry_xmpp::stanza::Stanza;
use pass::Pass;

pub(super) use holder::HeldCopies;
pub(super) use row::HolderRow;

/// A leader's side of the copies, for one round.
#[derive(Debug, Default)]
pub(super) struct Copies {
    exposed: HashMap<(EdgeId, Conn), Exposed>,
    /// The nodes that have had exposed sessions. Messages to other edges need no look at `exposed`.
    nodes: Vec<NodeId>,
    /// How many of the exposed sessions the holder has been sent.
    copied: usize,
    /// As it was loaded or last written.
    pub(super) row: HolderRow,
    /// As it was loaded. It decides which replica knows the sessions of former terms.
    pub(super) inherited: HolderRow,
    claims: claims::Claims,
    /// How often in a row a holder has confirmed too late, and when that last happened.
    lateness: (u32, Duration),
    state: State,
    /// The tenure whose holder is to have everything before an exposed session sees it; 0 if there is no such holder.
    tenure: u64,
    search: Option<Search>,
    feed: Feed,
    /// Effects whose changes are not recorded yet, because no holder was ready. The credit of the sessions, and the
    /// windows of their frames and of other shards, bound both queues.
    waiting: VecDeque<Effect>,
    /// Effects that wait until the holder has confirmed the changes with that number.
    held: VecDeque<(u64, Effect)>,
    /// Whether this step has put a message into one of the queues.
    pub(super) has_held: bool,
    pass: Option<Pass>,
    /// Whether the cluster has changed so that other sessions may be exposed.
    pub(super) is_outdated: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    /// No session has been exposed.
    #[default]
    Idle,
    /// No follower has offered to be the holder yet.
    Seeking,
    /// The row that names the holder, or says that there is none, is not committed.
    Noting,
    /// The holder or the rows get the changes.
    Copying,
    /// There is no holder, and the feature level does not let the rows take its place. So messages for exposed sessions are committed first.
    Unprotected,
}

/// An exposed session, from the effect that gives it its connection to the effect that takes that away.
#[derive(Debug)]
struct Exposed {
    session: SessionId,
    /// Its last delivery that has reached the gate. Later ones wait for a commit, which may fail.
    sent: u64,
    /// The tenure in which it was copied; 0: none.
    tenure: u64,
    /// The number of the changes that did so.
    number: u64,
    /// The presence in its copy.
    presence: Option<Arc<Stanza>>,
}

/// The changes for the present holder.
#[derive(Debug, Default)]
struct Feed {
    unsent: Vec<Change>,
    unsent_bytes: usize,
    sent: u64,
    /// The number that has, or will have, the last change that cannot wait for a tick.
    due: u64,
    confirmed: u64,
    /// Since when nothing has been confirmed, or nothing has been sent.
    since: Duration,
}

/// A step of the copying that has waited for a commit or for the holder.
#[derive(Debug)]
pub enum Task {
    /// A session is at this connection, and its deliveries up to that number have left.
    Expose(SessionId, EdgeId, Conn, u64),
    /// No session is at this connection any more.
    Forget(EdgeId, Conn),
    /// The row of this tenure is committed.
    Noted(u64),
    /// The rows have the changes of this tenure up to that number.
    Saved(u64, u64),
    /// The rows of a slice of the pass are committed.
    SliceCommitted,
    /// The holder has that slice.
    SliceCopied,
}

impl Copies {
    /// Notes an exposed session that has no copy yet.
    pub(super) fn add(&mut self, session: SessionId, edge: EdgeId, conn: Conn, sent: u64) {
        self.remove(edge, conn);
        if !self.nodes.contains(&edge.node) {
            self.nodes.push(edge.node);
        }
        let exposed = Exposed {
            session,
            sent,
            tenure: 0,
            number: 0,
            presence: None,
        };
        self.exposed.insert((edge, conn), exposed);
    }

    fn remove(&mut self, edge: EdgeId, conn: Conn) {
        if let Some(exposed) = self.exposed.remove(&(edge, conn)) {
            self.copied -= usize::from(self.is_copied(&exposed));
        }
    }

    fn is_copied(&self, exposed: &Exposed) -> bool {
        self.state == State::Copying && exposed.tenure == self.tenure
    }

    #[inline]
    fn of(&self, session: &Session) -> Option<&Exposed> {
        if !self.nodes.contains(&session.edge.node) {
            return None;
        }
        self.exposed.get(&(session.edge, session.conn))
    }

    /// Whether the session's edge gets a stanza only after it is in a copy, or committed for want of a holder.
    #[inline]
    pub(super) fn protects(&self, session: &Session) -> bool {
        self.tenure != 0 && self.of(session).is_some()
    }

    /// Whether the holder has everything that the session's edge has.
    pub(super) fn is_confirmed(&self, session: &Session) -> bool {
        self.of(session)
            .is_some_and(|exposed| self.is_copied(exposed) && exposed.number <= self.feed.confirmed)
    }

    /// The number of exposed sessions without a copy.
    pub(super) fn uncopied(&self) -> usize {
        self.exposed.len() - self.copied
    }

    /// The number of effects at the gate.
    pub(super) fn backlog(&self) -> usize {
        self.waiting.len() + self.held.len()
    }

    /// Whether it is settled who holds the copies, if anybody does.
    fn is_steady(&self) -> bool {
        !matches!(self.state, State::Seeking | State::Noting)
    }
}

impl Engine {
    /// Whether the cluster can keep copies: it has the level, and a core in another failure domain.
    pub(super) fn may_copy(&self) -> bool {
        !self.alone && self.feature_level >= crate::levels::COPIES && self.failure_domains.has_distant_core()
    }

    /// Whether the resumable sessions of that edge need copies. The row may say so after the cluster has changed.
    pub(super) fn exposes(&self, edge: EdgeId) -> bool {
        (self.may_copy() && self.fails_with(edge.node)) || (self.copies.claims.has_row && self.copies.row.guards(edge))
    }

    /// Has a session copied if it is exposed. To be called before the transaction gets the answer that tells the device of
    /// its resumable session.
    pub(super) fn expose(&self, transaction: &mut Transaction, index: SessionIndex) {
        let session = self.sessions.get(index);
        if let Some(it) = session.filter(|it| it.is_resumable() && self.exposes(it.edge)) {
            transaction.cause(Effect::Copies(Task::Expose(
                it.id,
                it.edge,
                it.conn,
                it.outbound.last(),
            )));
        }
    }

    /// The same for a session that its edge has attached, and that is about to enter the table.
    pub(super) fn expose_attached(&mut self, session: &Session, io: &mut Io<'_>) {
        if session.is_resumable() && self.exposes(session.edge) {
            self.copies
                .add(session.id, session.edge, session.conn, session.outbound.last());
            self.tenure_at(session.edge, io);
        }
    }

    /// Drops a session's copy once the transaction, which takes its connection away, is committed.
    pub(super) fn forget_copy(&self, transaction: &mut Transaction, index: SessionIndex) {
        if let Some(session) = self.sessions.get(index).filter(|it| self.copies.of(it).is_some()) {
            transaction.cause(Effect::Copies(Task::Forget(session.edge, session.conn)));
        }
    }

    /// Performs an [`Effect::Copies`].
    pub(super) fn perform_for_copies(&mut self, task: Task, io: &mut Io<'_>) {
        match task {
            Task::Expose(session, edge, conn, sent) => {
                if self.sessions.at(session, edge, conn).is_some() {
                    self.copies.add(session, edge, conn, sent);
                    self.tenure_at(edge, io);
                }
            }
            Task::Forget(edge, conn) => {
                self.copies.remove(edge, conn);
                if self.copies.state == State::Copying {
                    self.record(edge, conn, Changed::Gone, io);
                }
            }
            Task::Noted(tenure) => self.holder_noted(tenure, io),
            Task::Saved(tenure, number) => self.copies_confirmed(tenure, number, io),
            Task::SliceCommitted => self.hold_for_copy(Effect::Copies(Task::SliceCopied), io),
            Task::SliceCopied => self.slice_copied(io),
        }
    }

    /// Takes a [`ToReplica::Copies`].
    pub(super) fn copy_message(
        &mut self,
        from: EdgeId,
        term: Term,
        tenure: u64,
        message: CopyMessage,
        io: &mut Io<'_>,
    ) {
        if !message.is_from_follower() {
            if self.is_following() && term > self.term {
                self.held_copies.take(from, term, tenure, message, io);
            }
            return;
        }
        match message {
            _ if !self.is_leading() => {}
            CopyMessage::Holds if self.copies.pass.is_none() && self.takeover.is_none() && self.copies.is_steady() => {
                self.tell_followers(Some(from), self.copies.row.tenure, CopyMessage::Current, io);
            }
            CopyMessage::Offer if term == self.term => self.offered(from, tenure, io),
            CopyMessage::Confirmed(number) if term == self.term => self.copies_confirmed(tenure, number, io),
            _ => {}
        }
    }

    /// Sends a message to one follower, or to all.
    fn tell_followers(&self, to: Option<EdgeId>, tenure: u64, message: CopyMessage, io: &mut Io<'_>) {
        io.send_to_replica(to, self.term, ToReplica::Copies { tenure, message });
    }

    /// Ends a run of messages: a leader sends its changes, and a holder confirms those that it has got.
    #[inline]
    pub(super) fn flush_copies(&mut self, io: &mut Io<'_>) {
        if self.copies.feed.due > self.copies.feed.sent {
            self.send_changes(io);
        }
        self.held_copies.confirm(io);
    }
}
