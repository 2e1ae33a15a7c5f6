//! Lost sessions: an edge has died, or is not heard of, and nobody can say how far their devices had come.
//!
//! Their rows say that they exist. XEP-0198 §5 wants to know how many stanzas had been handled, so they cannot be resumed. On a lone node, where that is the rule after a
//! crash, such a session waits for its device all the same: what comes for it is kept, those who see it hear nothing, and when the device binds another session
//! that gets the messages it missed. In a cluster [`former_leader`](super::former_leader) knows most of them.

use super::{Hooks, Io, Router, SessionIndex, Transaction};
use crate::engine::account::stored::stored_key;
use crate::engine::session::{Drain, Item, QueueRow, Session, WAITING, queue_key};
use crate::link::{Attachment, Conn, Delivery, EdgeId, Origin, ResumeRefused, SessionId, ToEdge};
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::stanza::StanzaError;

/// A request to resume a session.
#[derive(Debug)]
pub(super) struct Resumption {
    pub(super) edge: EdgeId,
    pub(super) conn: Conn,
    pub(super) account: BareJid,
    pub(super) version: u64,
    pub(super) previd: Box<str>,
    pub(super) h: u32,
}

impl<H: Hooks> Router<'_, H> {
    /// Nobody knows how far a session had come that could be resumed.
    pub(super) fn lose(&mut self, place: SessionIndex, io: &mut Io<'_>) {
        self.restore_carried_over(place);
        let Some(session) = self.engine.sessions.get_mut(place) else {
            return;
        };
        if let Some(managed) = &mut session.managed {
            (managed.resumable, managed.lost) = (false, true);
        }
        let mut transaction = Transaction::of(&session.full.bare());
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, place, io);
        self.engine.detach(&mut transaction, place, io);
        self.finish(transaction, io);
    }

    /// The lost session that was at that connection of that edge.
    pub(super) fn lost_at(&self, session: SessionId, edge: EdgeId, conn: Conn) -> Option<SessionIndex> {
        let place = self.engine.sessions.find(session)?;
        let session = self.engine.sessions.get(place)?;
        (session.is_lost() && (session.edge, session.conn) == (edge, conn)).then_some(place)
    }

    /// It is known how far a session had come: from now on it is one that has lost its socket.
    pub(super) fn recover(&mut self, place: SessionIndex, attachment: Attachment, io: &mut Io<'_>) {
        let Some(lost) = self.engine.sessions.remove(place) else {
            return;
        };
        let managed = lost.managed.map(|managed| Box::new(managed.known_again()));
        let mut session = Session::attached(lost.edge, attachment, managed, io.elapsed);
        session.blocks = lost.blocks;
        session.uses = lost.uses;
        session.handed_over = lost.handed_over;
        session.bound_at = lost.bound_at;
        session.drain = lost.drain.map(|drain| {
            Box::new(Drain {
                detached_until: None,
                ..*drain
            })
        });
        let (id, full) = (session.id, session.full.clone());
        let mut transaction = Transaction::of(&full.bare());
        session
            .outbound
            .find_rows(|delivery| self.row_under_way(&mut transaction, &full, id, delivery, io));
        let place = self.engine.sessions.insert(session, io.elapsed);
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, place, io);
        self.engine.detach(&mut transaction, place, io);
        self.finish(transaction, io);
    }

    /// The row of what is under way to a session, if it is in one.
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

    /// What a former leader had under way to a lost session is before all that has come for it since.
    pub(super) fn add_under_way(&mut self, place: SessionIndex, deliveries: &[Delivery], io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(place) else {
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

    /// The device of a lost session wants to go on with it.
    pub(super) fn resume_lost(&mut self, place: SessionIndex, resumption: &Resumption, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(&resumption.account);
        self.engine.end(&mut transaction, place, "edge-lost", io);
        let refused = ResumeRefused {
            error: StanzaError::item_not_found(),
            h: None,
        };
        let (conn, result) = (resumption.conn, Err(refused));
        transaction.to_edge(resumption.edge, ToEdge::Resumed { conn, result });
        self.finish(transaction, io);
    }
}
