//! Lost sessions: their edge has died or is unreachable, so their stream management counters are unknown.
//!
//! The session rows still exist, but the sessions cannot be resumed: XEP-0198 §5 needs the count of handled stanzas. On
//! a lone node every crash has this result, and a lost session waits for its device all the same: stanzas for it are
//! kept, its contacts get no unavailable presence, and the device's next session gets the missed messages. In a cluster
//! [`former_leader`](super::former_leader) knows the counters of most sessions.

use prost::Message;

use crate::devices::Cause;
use crate::engine::account::stored::{stamp_of, stored_key, stored_prefix};
use crate::engine::session::{Item, QueueRow, Session, WAITING, queue_key, queue_prefix};
use crate::engine::{Awake, Hooks, Io, Router, SessionIndex, Transaction};
use crate::identity::LoginGrant;
use crate::link::{Attachment, Binding, Conn, Delivery, EdgeId, Origin, ResumeRefused, SessionId, ToEdge};
use heronry_rows::{Key, Value};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stanza::StanzaError;

/// The first rows of a queue or a store among which released ones are looked for at once.
const MATCHED_MAX: usize = 256;

/// A request to resume a session.
#[derive(Debug)]
pub(crate) struct Resumption {
    pub(crate) edge: EdgeId,
    pub(crate) conn: Conn,
    pub(crate) account: Awake<BareJid>,
    pub(crate) version: u64,
    pub(crate) previd: Box<str>,
    pub(crate) h: u32,
    pub(crate) grant: Option<Box<LoginGrant>>,
    pub(crate) remote: Option<Box<crate::devices::Remote>>,
}

impl Resumption {
    /// Answers the request once the transaction is committed.
    pub(crate) fn answer(&self, transaction: &mut Transaction, result: Result<Box<Binding>, ResumeRefused>) {
        let conn = self.conn;
        transaction.to_edge(self.edge, ToEdge::Resumed { conn, result });
    }
}

/// The refusal of a resumption without a count of handled stanzas.
pub(crate) fn refusal(error: StanzaError) -> ResumeRefused {
    ResumeRefused { error, h: None }
}

impl<H: Hooks> Router<'_, H> {
    /// Marks a resumable session as lost, and detaches it.
    pub(crate) fn lose(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        self.engine.restore_carried_over(index);
        let Some(session) = self.engine.sessions.get_mut(index) else {
            return;
        };
        if let Some(managed) = &mut session.managed {
            (managed.resumable, managed.lost) = (false, true);
        }
        let mut transaction = Transaction::of(&session.full.bare());
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, index, io);
        self.engine.detach(&mut transaction, index, Some(Cause::EdgeLost), io);
        self.finish(transaction, io);
    }

    /// The lost session that was at that connection of that edge.
    pub(crate) fn lost_at(&self, session: SessionId, edge: EdgeId, conn: Conn) -> Option<SessionIndex> {
        let index = self.engine.sessions.find(session)?;
        let session = self.engine.sessions.get(index)?;
        (session.is_lost() && (session.edge, session.conn) == (edge, conn)).then_some(index)
    }

    /// Turns a lost session into an ordinary detached one, with the counters of `attachment`.
    pub(crate) fn recover(&mut self, index: SessionIndex, attachment: Attachment, io: &mut Io<'_>) {
        if let Some(index) = self.adopt(index, attachment, io) {
            self.detach_adopted(index, None, io);
        }
    }

    /// Gives a session that its edge has not attached the counters of `attachment`, in memory. It then counts as attached.
    pub(crate) fn adopt(&mut self, index: SessionIndex, attachment: Attachment, io: &Io<'_>) -> Option<SessionIndex> {
        let lost = self.engine.sessions.remove(index)?;
        let managed = lost.managed.map(|managed| Box::new(managed.known_again()));
        let mut session = Session::attached(lost.edge, attachment, managed, io.elapsed);
        session.blocks = lost.blocks;
        session.uses = lost.uses;
        session.identity = lost.identity;
        session.handed_over = lost.handed_over;
        session.bound_at = lost.bound_at;
        session.drain = lost.drain;
        if let Some(drain) = &mut session.drain {
            drain.detached_until = None;
        }
        let (id, full) = (session.id, session.full.clone());
        let mut transaction = Transaction::of(&full.bare());
        session
            .outbound
            .find_rows(|delivery| self.row_under_way(&mut transaction, &full, id, delivery, io));
        Some(self.engine.sessions.insert(session, io.elapsed))
    }

    /// Detaches a session after [`Self::adopt`]. It has a `cause` unless the end of its connection is known already.
    pub(crate) fn detach_adopted(&mut self, index: SessionIndex, cause: Option<Cause>, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let mut transaction = Transaction::of(&session.full.bare());
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, index, io);
        self.engine.detach(&mut transaction, index, cause, io);
        self.finish(transaction, io);
    }

    /// Matches the rows of an attached session with its attachment: deliveries in flight get theirs, and those of released ones
    /// are deleted. The backlog would do that too, but the session may end before that is read.
    pub(super) fn match_rows(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &Io<'_>) {
        let Some((session, drain)) = self
            .engine
            .sessions
            .get(index)
            .and_then(|it| Some((it, it.drain.as_ref()?)))
        else {
            return;
        };
        let (id, full, account) = (session.id, &session.full, session.full.bare());
        let is_released = |(key, value): &(Key, Value)| {
            let is_given = || QueueRow::decode(value.clone()).is_ok_and(|row| session.was_given(row.origin()));
            stamp_of(key) <= session.outbound.released() || is_given()
        };
        let first_rows = |prefix: Key| self.engine.scan_or_log(&prefix, &prefix, MATCHED_MAX, io).into_iter();
        let mut released = Vec::from_iter(
            first_rows(queue_prefix(full, id))
                .filter(is_released)
                .map(|(key, _)| key),
        );
        if drain.stored_soon > 0 {
            let stored = first_rows(stored_prefix(&account)).map(|(key, _)| key);
            released.extend(stored.filter(|key| session.was_given(Origin::Stored { stamp: stamp_of(key) })));
        }
        let rows = session.outbound.unreleased();
        let rows = Vec::from_iter(rows.map(|it| self.row_under_way(transaction, full, id, &it.delivery, io)));
        let mut rows = rows.into_iter();
        if let Some(session) = self.engine.sessions.get_mut(index) {
            session.outbound.find_rows(|_| rows.next().flatten());
        }
        self.engine.remove_keys(transaction, &account, &released, io);
    }

    /// The key of the row that holds a delivery in flight, if there is one.
    fn row_under_way(
        &self,
        transaction: &mut Transaction,
        full: &FullJid,
        session: SessionId,
        delivery: &Delivery,
        io: &Io<'_>,
    ) -> Option<Key> {
        let queued = [delivery.seq, WAITING | delivery.at.0].map(|order| queue_key(full, session, order));
        let stored = matches!(delivery.origin, Origin::Stored { .. }).then(|| stored_key(&full.bare(), delivery.at));
        let mut rows = queued.into_iter().chain(stored);
        rows.find(|row| self.engine.row_after(transaction, row, io).is_some())
    }

    /// Queues a former leader's deliveries in flight for a lost session, ahead of all stanzas that have arrived since.
    pub(crate) fn add_under_way(&mut self, index: SessionIndex, deliveries: &[Delivery], io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (id, full) = (session.id, session.full.clone());
        let account = full.bare();
        let mut transaction = Transaction::of(&account);
        let origins = deliveries.iter().map(|delivery| delivery.origin);
        self.engine.note_delivered(&mut transaction, &account, origins, io);
        for delivery in deliveries {
            let row = QueueRow::new(&Item::of(delivery, &full), true);
            transaction.put(queue_key(&full, id, delivery.seq), &row);
        }
        self.finish(transaction, io);
    }

    /// Refuses to resume a lost session, and ends it.
    pub(crate) fn resume_lost(&mut self, index: SessionIndex, resumption: &Resumption, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(&resumption.account);
        self.engine.end(&mut transaction, index, "edge-lost", io);
        resumption.answer(&mut transaction, Err(refusal(StanzaError::item_not_found())));
        self.finish(transaction, io);
    }
}
