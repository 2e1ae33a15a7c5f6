//! Session detachment: how sessions lose their socket, and how they end.
//!
//! A resumable session commits its queue and continues without a socket: until its device is back, every stanza for it
//! is a row before it is accepted (docs/reference/design.md §4.4). Any other session ends: its row is deleted, and its
//! undelivered stanzas are treated as for an unavailable resource (XEP-0198 §4). Messages are stored, and requests are
//! answered with an error.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message;

use super::endings::Detach;
use crate::devices::Cause;
use crate::engine::account::delivery::Disposition;
use crate::engine::account::last_activity;
use crate::engine::account::stored::{Lateness, is_storable, lateness};
use crate::engine::session::{Drain, Item, QueueRow, Queued, Session, Stage, queue_key, queue_prefix, session_key};
use crate::engine::stanzas::deliver::is_stored;
use crate::engine::stanzas::executed::executed_key;
use crate::engine::{Awake, BatchNo, Effect, Engine, Event, Hooks, Io, Output, Router, SessionIndex, Transaction};
use crate::link::{Origin, ToEdge};
use heronry_rows::{Key, Rows, Timestamp, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::is_anonymous;
use heronry_xmpp::stanza::{Kind, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

/// The most queue rows that are read when a session ends; `session_queue_bytes_max` allows far fewer.
const QUEUE_ROWS: usize = 65_536;

impl<H: Hooks> Router<'_, H> {
    /// Detaches or ends a session whose edge reports that the socket is closed.
    pub(crate) fn socket_gone(&mut self, detach: &Detach, io: &mut Io<'_>) {
        let Detach { edge, conn, clean, .. } = *detach;
        let Some(index) = self.engine.sessions.at(detach.session, edge, conn) else {
            // The batch that has moved the session may not be committed. Until then the edge has its second copy.
            let mut transaction = Transaction::of_shard();
            transaction.to_edge(edge, ToEdge::Detached { conn });
            return self.finish(transaction, io);
        };
        self.progress(index, 0, detach.released, &detach.voided, io);
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let mut transaction = Transaction::of(&session.full.bare());
        let survives = session.is_resumable() && !clean;
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, index, io);
        let reason = if clean { "closed" } else { "lost" };
        let cause = detach.cause.unwrap_or_else(|| Cause::of_any_session_end(reason));
        if survives {
            self.engine.detach(&mut transaction, index, Some(cause), io);
        } else {
            self.engine
                .end_for(&mut transaction, index, (reason, cause), Heir::Account, io);
        }
        self.report_departures(&mut transaction, io);
        let is_unseen = |effect: &Effect| matches!(effect, Effect::Copies(_));
        let (urgent, can_wait) = (
            self.engine.pipeline.urgent,
            clean && transaction.effects.iter().all(is_unseen),
        );
        transaction.to_edge(edge, ToEdge::Detached { conn });
        self.finish(transaction, io);
        if can_wait {
            self.engine.pipeline.urgent = urgent;
        }
    }

    /// Detaches or ends a session whose edge has died.
    pub(crate) fn socket_lost(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let mut transaction = Transaction::of(&session.full.bare());
        let survives = session.is_resumable();
        self.engine.pushes().wake_for_unconfirmed(&mut transaction, index, io);
        if survives {
            self.engine.detach(&mut transaction, index, Some(Cause::EdgeLost), io);
        } else {
            self.engine.end(&mut transaction, index, "edge-lost", io);
        }
        self.finish(transaction, io);
    }

    /// Ends a session whose resource another connection binds. Unconfirmed messages wait for the new session.
    pub(crate) fn replace(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        self.engine.close(transaction, index, StreamError::conflict());
        self.engine.end_for(
            transaction,
            index,
            ("replaced", Cause::TakenOver),
            Heir::SameResource,
            io,
        );
    }

    /// Gives up a session that no edge has attached to this term and whose progress is unknown.
    pub(crate) fn give_up_session(&mut self, index: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        if session.is_resumable() && self.engine.alone {
            return self.lose(index, io);
        }
        let (account, id) = (session.full.bare(), session.id);
        let mut transaction = Transaction::of(&account);
        if session.is_resumable() && !is_anonymous(&account) {
            self.engine.note_given_up(&mut transaction, &account, id, io);
        }
        self.engine.restore_carried_over(index);
        self.engine.end(&mut transaction, index, "edge-lost", io);
        self.finish(transaction, io);
    }

    /// Ends one detached session whose resumption time has expired, and returns whether there was one.
    pub(crate) fn end_overdue(&mut self, io: &mut Io<'_>) -> bool {
        let index = self.engine.sessions.overdue(io.now.0);
        let Some((index, session)) = index.and_then(|index| Some((index, self.engine.sessions.get(index)?))) else {
            return false;
        };
        self.engine.gone.note(session);
        let mut transaction = Transaction::of(&session.full.bare());
        self.engine.end(&mut transaction, index, "not-resumed", io);
        self.finish(transaction, io);
        true
    }
}

impl Engine {
    /// See `Shard::urgent_batch`.
    pub fn urgent_batch(&self) -> BatchNo {
        self.pipeline.urgent
    }

    /// Keeps a session without a socket, with its deliveries in rows. There is no cause if it had no socket before.
    pub(crate) fn detach(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        cause: Option<Cause>,
        io: &mut Io<'_>,
    ) {
        if let Some(cause) = cause {
            self.session_disconnected(transaction, index, cause, io);
        }
        self.forget_copy(transaction, index);
        let now = self.stamp(io).0;
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let max = session.managed.as_ref().map_or(0, |managed| u64::from(managed.max));
        let expires_at = session.identity.grant().and_then(|grant| grant.expires_at);
        let until = (now + max * 1_000_000).min(expires_at.unwrap_or(u64::MAX));
        let acknowledged = session.outbound.acknowledged();
        transaction.effects.extend(until_in_rows(session));
        if session.is_resumable() && !self.alone {
            let state = session.attachment(session.outbound.unreleased());
            transaction.cause(Effect::Left(session.edge, Box::new(state)));
        }
        let under_way = session.outbound.take();
        let sizes = || under_way.iter().map(|queued| queued.delivery.stanza.size());
        let drain = session.drain.get_or_insert_default();
        **drain = Drain {
            detached_until: Some(until),
            stored: drain.stored || drain.stage == Stage::Stored || drain.stored_soon > 0,
            // Pending commits will still decrement these counters.
            uncommitted: drain.uncommitted,
            stored_soon: drain.stored_soon,
            last_row_at: if under_way.is_empty() { drain.last_row_at } else { now },
            queued_bytes: drain.queued_bytes + sizes().sum::<usize>(),
            large_bytes: drain.large_bytes + sizes().map(Drain::if_large).sum::<usize>(),
            ..Drain::default()
        };
        let mut row = session.row();
        row.acknowledged = acknowledged;
        transaction.put(session_key(&session.full.bare(), session.id), &row);
        let (account, full, id) = (session.full.bare(), session.full.clone(), session.id);
        let superseded = superseded_rows(session, &under_way);
        self.sessions.ends_at(index, until);
        self.remove_keys(transaction, &account, &superseded, io);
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

    /// Notes the frames of deliveries in flight as executed. Their senders may have missed the acknowledgement, for
    /// example by losing their edge as well, and then repeat them.
    fn note_under_way(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        under_way: &[Queued],
        io: &mut Io<'_>,
    ) {
        if is_anonymous(account) {
            // Nothing remains of an anonymous account, so it cannot receive a duplicate.
            return;
        }
        let origins = under_way.iter().map(|queued| queued.delivery.origin);
        self.note_delivered(transaction, account, origins, io);
    }

    /// Ends a session and sends its device a stream error.
    pub(crate) fn expel(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        error: StreamError,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        self.close(transaction, index, error);
        self.end(transaction, index, reason, io);
    }

    fn close(&mut self, transaction: &mut Transaction, index: SessionIndex, error: StreamError) {
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        if session.is_attached() {
            let conn = session.conn;
            transaction.to_edge(session.edge, ToEdge::Close { conn, error });
        }
        self.gone.note(session);
    }

    /// Ends a session. Its undelivered messages pass to the account.
    pub(crate) fn end(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        let cause = Cause::of_any_session_end(reason);
        self.end_for(transaction, index, (reason, cause), Heir::Account, io);
    }

    fn end_for(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        (reason, cause): (&'static str, Cause),
        heir: Heir,
        io: &mut Io<'_>,
    ) {
        if self.sessions.get(index).is_some_and(Session::is_domain) {
            return self.end_domain(transaction, index, reason, io);
        }
        let took = self.sessions.get(index).is_some_and(Session::takes_bare);
        // A session that did not take messages for the bare JID reserves none for its successor.
        let heir = if took { heir } else { Heir::Account };
        let is_succeeded = heir == Heir::Account && self.is_succeeded(index);
        self.broadcast_unavailable(transaction, index, io);
        self.session_disconnected(transaction, index, cause, io);
        self.forget_copy(transaction, index);

        let Some(mut session) = self.sessions.remove(index) else {
            return;
        };
        self.note_ended(session.id);
        self.accepted.retain(|other| *other != index);
        let account = session.account();
        transaction.delete(session_key(&account, session.id));
        transaction.delete(executed_key(&account, session.id));
        self.note_last_activity(transaction, &account, io);
        transaction.effects.extend(until_in_rows(&session));
        let under_way = session.outbound.take();
        let queue = self.queue_of(transaction, &session, io);
        self.note_under_way(transaction, &account, &under_way, io);
        if cause == Cause::EdgeLost && !is_anonymous(&account) {
            // A backup or a split may have given rows to deliveries in flight that this leader has never seen.
            self.note_delivered(transaction, &account, queue.iter().map(|(_, row)| row.origin()), io);
        }
        // A repeat may wait beside its original, since only their delivery would have dropped it.
        let mut frames = BTreeSet::new();
        let mut is_first = |origin| match origin {
            Origin::Frame { session, frame } => frames.insert((session, frame)),
            _ => true,
        };
        let mut stored = false;
        for queued in under_way {
            if let Some(receipt) = queued.receipt {
                transaction.answer(receipt, Vec::new());
            }
            // A stored message still has its row, and queue rows are handled below.
            if queued.row.is_some() {
                stored = true;
            } else if !queued.voided && is_first(queued.delivery.origin) {
                let stanza = queued.delivery.addressed(&session.full);
                self.gone.drops(&session, &stanza);
                stored |= self.left_over(transaction, &session, is_succeeded, &stanza, queued.delivery.at, io);
            }
        }
        for (key, row) in queue {
            if let Some(stanza) = row.stanza().filter(|_| is_first(row.origin())) {
                self.gone.drops(&session, &stanza);
                stored |= self.left_over(transaction, &session, is_succeeded, &stanza, Timestamp(row.at), io);
            }
            transaction.delete(key);
        }
        io.out.push(Output::Count(Event::SessionEnded(reason)));
        io.report_end(session.full.as_str(), reason);
        // The session may have replaced another one that left messages for it.
        stored |= !took
            && !self.sessions.of_account(&account).is_empty()
            && self.stored_count(transaction, &account, io).messages > 0;
        if stored && heir == Heir::Account {
            self.offer_stored(transaction, &account);
        }
    }

    /// Ends a domain session and passes its undelivered stanzas to the domain's other sessions. They may exceed one
    /// batch, so each stanza gets its own transaction, before the one that deletes the session's row.
    fn end_domain(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        reason: &'static str,
        io: &mut Io<'_>,
    ) {
        let Some(mut session) = self.sessions.remove(index) else {
            return;
        };
        self.note_ended(session.id);
        self.accepted.retain(|other| *other != index);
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

    /// XEP-0012: records the time at which the last session of an account ends.
    fn note_last_activity(&mut self, transaction: &mut Transaction, account: &Awake<BareJid>, io: &Io<'_>) {
        let is_noted = self.feature_level >= crate::levels::LAST_ACTIVITY
            && self.sessions.of_account(account).is_empty()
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

    /// The rows of a session's queue, with the transaction's writes applied.
    pub fn queue_of(&self, transaction: &Transaction, session: &Session, io: &Io<'_>) -> Vec<(Key, QueueRow)> {
        let prefix = queue_prefix(&session.full, session.id);
        let rows = self.rows(io).scan(&prefix, &prefix, QUEUE_ROWS);
        let rows = rows.inspect_err(|error| tracing::error!(%error, "the queue of a session that ends cannot be read"));
        let mut rows = rows.unwrap_or_default();
        let is_of_queue = |write: &&Write| write.key().starts_with(&prefix);
        for write in transaction.writes.iter().filter(is_of_queue) {
            rows.retain(|(key, _)| key != write.key());
            if let Write::Put(key, value) = write {
                rows.push((key.clone(), value.clone()));
            }
        }
        let row = |(key, value): (Key, Value)| Some((key, QueueRow::decode(value).ok()?));
        rows.into_iter().filter_map(row).collect()
    }

    /// Treats a stanza whose resource is gone as one for an unavailable resource (XEP-0198 §4). Returns whether it was
    /// stored.
    pub(crate) fn undelivered(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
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
        if self.is_missed(account, stanza, io)
            && let Some(error) = stanza.error(&StanzaError::service_unavailable())
        {
            self.durably(transaction, Arc::new(error), io);
        }
        false
    }

    /// Whether the sender would get an error if the stanza arrived now and were not stored.
    fn is_missed(&self, account: &Awake<BareJid>, stanza: &Stanza, io: &Io<'_>) -> bool {
        let (Kind::Message(type_), Some(to)) = (stanza.kind, &stanza.to) else {
            return stanza.kind.is_request();
        };
        let to = account.own(to).map_or_else(|| account.to_jid(), Awake::cloned);
        match self.destination(type_, &to, stanza, io) {
            Disposition::Bounce(_) => true,
            Disposition::Ignore => false,
            Disposition::Deliver(_) | Disposition::Store => lateness(stanza) != Lateness::Pointless,
        }
    }

    /// Delivers stored messages to another resource, if one takes them.
    pub(crate) fn offer_stored(&mut self, transaction: &mut Transaction, account: &Awake<BareJid>) {
        let mut indexes = self.sessions.of_account(account).iter().copied();
        if let Some(index) = indexes.rfind(|index| self.sessions.is(*index, Session::takes_bare)) {
            self.expect_stored(transaction, index);
        }
    }
}

/// The recipient of the messages that a session leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Heir {
    /// Any resource of the account that takes them.
    Account,
    /// The session that is being bound with the same resource, as soon as it is available.
    SameResource,
}

/// The former rows of deliveries in flight, which are keyed by their delivery numbers from now on.
fn superseded_rows(session: &Session, under_way: &[Queued]) -> Vec<Key> {
    let superseded = |queued: &Queued| {
        let row = queued.row.as_ref()?;
        // The session that has taken over may not have read the row yet.
        let is_awaited = is_stored(row) && queued.delivery.at.0 <= session.handed_over;
        let is_superseded = queued.voided || *row != queue_key(&session.full, session.id, queued.delivery.seq);
        (is_superseded && !is_awaited).then(|| row.clone())
    };
    under_way.iter().filter_map(superseded).collect()
}

/// The effect that keeps a session's deliveries in flight until the transaction is committed.
fn until_in_rows(session: &Session) -> Option<Effect> {
    let under_way: Vec<Queued> = session.outbound.unreleased().cloned().collect();
    (!under_way.is_empty()).then_some(Effect::InRows(session.id, under_way))
}
