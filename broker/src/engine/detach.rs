//! Session detachment: how sessions lose their socket, and how they end.
//!
//! A session that may be resumed commits its queue and goes on without a socket: until its device is back, every stanza
//! for it is a row before it is accepted (docs/design.md §4.4). Any other session ends: its row goes, and what its device did not get
//! is treated as for a resource that is gone (XEP-0198 §4): messages are stored, requests are answered with an error.

use std::sync::Arc;

use prost::Message;

use super::deliver::is_stored;
use super::endings::Detach;
use super::executed::executed_key;
use super::{BatchNo, Effect, Engine, Event, Hooks, Io, Output, Router, SessionIndex, Transaction};
use crate::engine::account::delivery::Disposition;
use crate::engine::account::last_activity;
use crate::engine::account::stored::{Lateness, is_storable, lateness};
use crate::engine::session::{Drain, Item, QueueRow, Queued, Session, Stage, queue_key, queue_prefix, session_key};
use crate::link::{SessionId, ToEdge};
use heronry_rows::{Key, Rows, Timestamp, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{Kind, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

/// Rows of a session's queue that are looked at when it ends; `session_queue_bytes_max` keeps them far fewer.
const QUEUE_ROWS: usize = 65_536;

impl<H: Hooks> Router<'_, H> {
    /// The edge says that a session's socket is gone.
    pub(super) fn socket_gone(&mut self, detach: &Detach, io: &mut Io<'_>) {
        let Detach {
            edge,
            conn,
            session,
            released,
            ref voided,
            clean,
        } = *detach;
        let Some(place) = self.engine.sessions.at(session, edge, conn) else {
            let message = ToEdge::Detached { conn };
            return io.out.push(Output::Edge {
                to: edge,
                term: self.engine.term,
                message,
            });
        };
        self.progress(place, 0, released, voided, io);
        let Some(session) = self.engine.sessions.get(place) else {
            return;
        };
        let mut transaction = Transaction::of(&session.full.bare());
        let goes_on = session.is_resumable() && !clean;
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, place, io);
        if goes_on {
            self.engine.detach(&mut transaction, place, io);
        } else {
            self.engine
                .end(&mut transaction, place, if clean { "closed" } else { "lost" }, io);
        }
        self.report_departures(&mut transaction, io);
        let (urgent, concerns_nobody) = (self.engine.pipeline.urgent, clean && transaction.effects.is_empty());
        transaction.to_edge(edge, ToEdge::Detached { conn });
        self.finish(transaction, io);
        if concerns_nobody {
            self.engine.pipeline.urgent = urgent;
        }
    }

    /// The edge is gone, and the socket with it.
    pub(super) fn socket_lost(&mut self, place: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(place) else {
            return;
        };
        let mut transaction = Transaction::of(&session.full.bare());
        let goes_on = session.is_resumable();
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, place, io);
        if goes_on {
            self.engine.detach(&mut transaction, place, io);
        } else {
            self.engine.end(&mut transaction, place, "edge-lost", io);
        }
        self.finish(transaction, io);
    }

    /// Another connection binds the session's resource: what its device has not confirmed waits for that one.
    pub(super) fn replace(&mut self, transaction: &mut Transaction, place: SessionIndex, io: &mut Io<'_>) {
        self.engine.close(transaction, place, StreamError::conflict());
        self.engine
            .end_for(transaction, place, "replaced", Heir::SameResource, io);
    }

    /// No edge has attached a session to this term, and nobody knows how far it had come.
    pub(super) fn give_up_session(&mut self, place: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get_mut(place) else {
            return;
        };
        if let Some(drain) = &mut session.drain {
            drain.detached_until = None;
        }
        if session.is_resumable() && self.engine.alone {
            return self.lose(place, io);
        }
        let mut transaction = Transaction::of(&session.full.bare());
        self.restore_carried_over(place);
        self.engine.end(&mut transaction, place, "edge-lost", io);
        self.finish(transaction, io);
    }

    /// Ends a detached session whose time is over; says whether there was one.
    pub(super) fn end_overdue(&mut self, io: &mut Io<'_>) -> bool {
        let place = self.engine.sessions.overdue(io.now.0);
        let Some((place, session)) = place.and_then(|place| Some((place, self.engine.sessions.get(place)?))) else {
            return false;
        };
        self.engine.gone.note(session);
        let mut transaction = Transaction::of(&session.full.bare());
        self.engine.end(&mut transaction, place, "not-resumed", io);
        self.finish(transaction, io);
        true
    }
}

impl Engine {
    /// See [`Shard::urgent_batch`](crate::shard::Shard::urgent_batch).
    pub(crate) fn urgent_batch(&self) -> BatchNo {
        self.pipeline.urgent
    }

    /// The session goes on without a socket.
    pub(super) fn detach(&mut self, transaction: &mut Transaction, place: SessionIndex, io: &mut Io<'_>) {
        let now = self.stamp(io).0;
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let max = session.managed.as_ref().map_or(0, |managed| u64::from(managed.max));
        let until = now + max * 1_000_000;
        let acknowledged = session.outbound.acknowledged();
        let stored = session
            .drain
            .as_ref()
            .is_some_and(|drain| drain.stored || drain.stage == Stage::Stored || drain.stored_soon > 0);
        let drain = session.drain.as_ref();
        let (queued_bytes, uncommitted, stored_soon, last_row_at) = drain.map_or((0, 0, 0, 0), |drain| {
            (
                drain.queued_bytes,
                drain.uncommitted,
                drain.stored_soon,
                drain.last_row_at,
            )
        });
        let large_bytes = drain.map_or(0, |drain| drain.large_bytes);
        transaction.effects.extend(until_in_rows(session));
        let under_way = session.outbound.take();
        let sizes = || under_way.iter().map(|queued| queued.delivery.stanza.size());
        session.drain = Some(Box::new(Drain {
            detached_until: Some(until),
            stored,
            // Their commits are still heard of, and counted off.
            uncommitted,
            stored_soon,
            last_row_at: if under_way.is_empty() { last_row_at } else { now },
            queued_bytes: queued_bytes + sizes().sum::<usize>(),
            large_bytes: large_bytes + sizes().map(Drain::if_large).sum::<usize>(),
            ..Drain::default()
        }));
        let mut row = session.row();
        row.acknowledged = acknowledged;
        transaction.put(session_key(&session.full.bare(), session.id), &row);
        let (account, full, id) = (session.full.bare(), session.full.clone(), session.id);
        self.sessions.ends_at(place, until);
        self.remove_superseded_rows(transaction, &account, &under_way, &full, id, io);
        self.note_under_way(transaction, &account, &under_way, io);
        for queued in under_way {
            if let Some(receipt) = queued.receipt {
                transaction.answer(receipt, Vec::new());
            }
            let key = queue_key(&full, id, queued.delivery.seq);
            if !queued.voided && queued.row.as_ref() != Some(&key) {
                transaction.put(key, &QueueRow::new(&Item::of(&queued.delivery, &full), true));
            }
        }
    }

    /// The senders of what was under way may not have heard that it is safe, and send it again: perhaps they lose their edge as well.
    fn note_under_way(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        under_way: &[Queued],
        io: &mut Io<'_>,
    ) {
        if is_anonymous(account) {
            // Nothing is left of it that could come twice.
            return;
        }
        let origins = under_way.iter().map(|queued| queued.delivery.origin);
        self.note_delivered(transaction, account, origins, io);
    }

    /// What was under way is kept under its delivery's number from now on.
    fn remove_superseded_rows(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        under_way: &[Queued],
        full: &heronry_xmpp::jid::FullJid,
        id: SessionId,
        io: &Io<'_>,
    ) {
        let handed_over = self.sessions.find(id).and_then(|place| self.sessions.get(place));
        let handed_over = handed_over.map_or(0, |session| session.handed_over);
        // Whoever has taken the session's place may not have read it yet.
        let is_awaited = |queued: &Queued, row: &Key| is_stored(row) && queued.delivery.at.0 <= handed_over;
        let superseded = |queued: &&Queued| {
            queued.row.as_ref().is_some_and(|row| {
                (queued.voided || *row != queue_key(full, id, queued.delivery.seq)) && !is_awaited(queued, row)
            })
        };
        let rows: Vec<Key> = under_way
            .iter()
            .filter(superseded)
            .filter_map(|queued| queued.row.clone())
            .collect();
        self.remove_keys(transaction, account, &rows, io);
    }

    /// The broker ends a session: its device is told why.
    pub(crate) fn expel(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        error: StreamError,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        self.close(transaction, place, error);
        self.end(transaction, place, reason, io);
    }

    fn close(&mut self, transaction: &mut Transaction, place: SessionIndex, error: StreamError) {
        let Some(session) = self.sessions.get(place) else {
            return;
        };
        if session.is_attached() {
            let conn = session.conn;
            transaction.to_edge(session.edge, ToEdge::Close { conn, error });
        }
        self.gone.note(session);
    }

    /// The session is over.
    pub(super) fn end(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        self.end_for(transaction, place, reason, Heir::Account, io);
    }

    fn end_for(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        reason: &'static str,
        heir: Heir,
        io: &mut Io<'_>,
    ) {
        if self.sessions.get(place).is_some_and(Session::is_domain) {
            return self.end_domain(transaction, place, reason, io);
        }
        let took = self.sessions.get(place).is_some_and(Session::takes_bare);
        // Who has never been available has no use for what waits for it, nor has its successor.
        let heir = if took { heir } else { Heir::Account };
        let is_succeeded = heir == Heir::Account && self.is_succeeded(place);
        self.broadcast_unavailable(transaction, place, io);

        let Some(mut session) = self.sessions.remove(place) else {
            return;
        };
        self.accepted.retain(|other| *other != place);
        let account = session.full.bare();
        transaction.delete(session_key(&account, session.id));
        transaction.delete(executed_key(&account, session.id));
        self.note_last_activity(transaction, &account, io);
        transaction.effects.extend(until_in_rows(&session));
        let under_way = session.outbound.take();
        let queue = self.queue_of(transaction, &session, io);
        self.note_under_way(transaction, &account, &under_way, io);
        let mut stored = false;
        for queued in under_way {
            if let Some(receipt) = queued.receipt {
                transaction.answer(receipt, Vec::new());
            }
            // What came out of the account's store is still there; what is in the queue comes with the queue.
            if queued.row.is_some() {
                stored = true;
            } else if !queued.voided {
                let stanza = queued.delivery.addressed(&session.full);
                stored |= self.left_over(transaction, &session, is_succeeded, &stanza, queued.delivery.at, io);
            }
        }
        for (key, row) in queue {
            if let Some(stanza) = row.stanza() {
                stored |= self.left_over(transaction, &session, is_succeeded, &stanza, Timestamp(row.at), io);
            }
            transaction.delete(key);
        }
        io.out.push(Output::Count(Event::SessionEnded(reason)));
        // It may have replaced one that left something for it.
        stored |= !took
            && !self.sessions.of_account(account.as_str()).is_empty()
            && self.stored_count(transaction, &account, io).messages > 0;
        if stored && heir == Heir::Account {
            self.offer_stored(transaction, &account);
        }
    }

    /// A domain session is over: what it has not got passes to the domain's other sessions. That may be more than one batch holds, so each
    /// stanza is a transaction of its own, before the one that deletes the session's row.
    fn end_domain(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        let Some(mut session) = self.sessions.remove(place) else {
            return;
        };
        self.accepted.retain(|other| *other != place);
        let domain = session.full.bare();
        transaction.delete(session_key(&domain, session.id));
        transaction.effects.extend(until_in_rows(&session));
        for queued in session.outbound.take() {
            let mut passing = Transaction::of(&domain);
            self.note_under_way(&mut passing, &domain, std::slice::from_ref(&queued), io);
            if !queued.voided {
                self.redeliver_to_component(&mut passing, &queued.delivery.stanza, io);
            }
            passing.writes.extend(queued.row.map(Write::Delete));
            if let Some(receipt) = queued.receipt {
                passing.answer(receipt, Vec::new());
            }
            self.finish(passing, io);
        }
        loop {
            let queue = self.queue_of(&Transaction::of(&domain), &session, io);
            if queue.is_empty() {
                break;
            }
            for (key, row) in queue {
                let mut passing = Transaction::of(&domain);
                if let Some(stanza) = row.stanza() {
                    self.redeliver_to_component(&mut passing, &stanza, io);
                }
                passing.delete(key);
                self.finish(passing, io);
            }
        }
        io.out.push(Output::Count(Event::SessionEnded(reason)));
    }

    /// XEP-0012: with the last session of an account it is noted when that was.
    fn note_last_activity(&mut self, transaction: &mut Transaction, account: &BareJid, io: &Io<'_>) {
        let is_noted = self.feature_level >= crate::levels::LAST_ACTIVITY
            && self.sessions.of_account(account.as_str()).is_empty()
            && !is_anonymous(account);
        if !is_noted {
            return;
        }
        let now = self.stamp(io);
        match last_activity::left(&self.overlay.over(io.rows), account, now) {
            Ok(row) => transaction
                .writes
                .extend(row.map(|(key, value)| Write::Put(key, value))),
            Err(error) => tracing::error!(%error, "a roster cannot be read"),
        }
    }

    /// The rows of a session's queue, as the turn leaves them.
    pub(crate) fn queue_of(&self, transaction: &Transaction, session: &Session, io: &Io<'_>) -> Vec<(Key, QueueRow)> {
        let prefix = queue_prefix(&session.full, session.id);
        let mut rows = self
            .overlay
            .over(io.rows)
            .scan(&prefix, &prefix, QUEUE_ROWS)
            .unwrap_or_else(|error| {
                tracing::error!(%error, "the queue of a session that ends cannot be read");
                Vec::new()
            });
        for write in transaction
            .writes
            .iter()
            .filter(|write| write.key().starts_with(&prefix))
        {
            rows.retain(|(key, _)| key != write.key());
            if let Write::Put(key, value) = write {
                rows.push((key.clone(), value.clone()));
            }
        }
        let row = |(key, value): (Key, Value)| Some((key, QueueRow::decode(value).ok()?));
        rows.into_iter().filter_map(row).collect()
    }

    /// A stanza whose resource is gone: as if it had come for one that is not available (XEP-0198 §4). Says whether it was stored.
    pub(super) fn undelivered(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        stanza: &Stanza,
        at: Timestamp,
        io: &mut Io<'_>,
    ) -> bool {
        if account.local().is_none() {
            self.redeliver_to_component(transaction, stanza, io);
            return false;
        }
        if is_storable(stanza) {
            if self.may_not_be_stored(transaction, stanza, io) {
                return false;
            }
            if self.store(transaction, account, stanza, at, io) {
                return true;
            }
        }
        self.count_lost_stanza(account, stanza, io);
        if self.is_missed(stanza, io)
            && let Some(error) = stanza.error(&StanzaError::service_unavailable())
        {
            self.durably(transaction, Arc::new(error), io);
        }
        false
    }

    /// Whether its sender would hear of it if a stanza came now and were not stored.
    fn is_missed(&self, stanza: &Stanza, io: &Io<'_>) -> bool {
        let (Kind::Message(type_), Some(to)) = (stanza.kind, &stanza.to) else {
            return stanza.kind.is_request();
        };
        match self.destination(type_, to, stanza, io) {
            Disposition::Bounce(_) => true,
            Disposition::Ignore => false,
            Disposition::Deliver(_) | Disposition::Store => lateness(stanza) != Lateness::Pointless,
        }
    }

    /// Has stored messages brought to another resource, if there is one that takes them.
    pub(crate) fn offer_stored(&mut self, transaction: &mut Transaction, account: &BareJid) {
        let places = self.sessions.of_account(account.as_str()).to_vec();
        let taker = places
            .into_iter()
            .rev()
            .find(|place| self.sessions.get(*place).is_some_and(|session| session.takes_bare()));
        if let Some(place) = taker {
            self.expect_stored(transaction, place);
        }
    }
}

/// Who gets the messages that a session leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Heir {
    /// Whichever resource of the account takes them.
    Account,
    /// The session that is being bound with the same resource, as soon as it is available.
    SameResource,
}

/// Keeps what is under way to a session until the turn is committed.
fn until_in_rows(session: &Session) -> Option<Effect> {
    let under_way: Vec<Queued> = session.outbound.unreleased().cloned().collect();
    (!under_way.is_empty()).then_some(Effect::InRows(session.id, under_way))
}
