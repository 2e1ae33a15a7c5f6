//! Delivery from an account to its device: the session's queue, its credit, and rows for stanzas that the device cannot
//! take now.

use std::sync::Arc;

use crate::engine::account::gateway_inbox::is_for_inbox;
use crate::engine::account::stored::{is_storable, stored_count_key};
use crate::engine::hooks::Nodes;
use crate::engine::rights::{Asking, Denial, Revealed, SessionPermit};
use crate::engine::session::{Drain, Item, QueueRow, Receipt, WAITING, queue_key};
use crate::engine::{Effect, Engine, Hooks, Io, Loss, RefusalReason, Router, SessionIndex, Transaction};
use crate::link::address::NodeAddress;
use crate::link::{Addressee, Origin, ToEdge};
use crate::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

impl Engine {
    /// Gives a session a stanza, if it may read that. `awaited` is the receipt to answer when the stanza is safe, with the
    /// number up to which the sender's frames are settled.
    pub fn enqueue(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        origin: Origin,
        stanza: Arc<Stanza>,
        awaited: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        match self.may_deliver(index, &Revealed::by(&stanza, &self.config), Asking::First, io) {
            Ok(permit) => self.enqueue_permitted(transaction, &permit, origin, Arc::clone(&stanza), awaited, io),
            Err(denial) => self.withhold(transaction, (index, origin), (&stanza, &denial), awaited, io),
        }
    }

    /// As [`Self::enqueue`], for a session that has been asked about.
    pub fn enqueue_permitted(
        &mut self,
        transaction: &mut Transaction,
        permit: &SessionPermit<'_>,
        origin: Origin,
        stanza: Arc<Stanza>,
        awaited: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let index = permit.account();
        if self.sessions.is(index, |session| is_for_inbox(session, &stanza)) {
            return self.put_into_inbox(transaction, index, &stanza, awaited, io);
        }
        // A sender that waits marks its repeats, for `absorb_repeat`.
        if awaited.is_none() && self.sessions.is(index, |session| session.is_repeat(origin)) {
            return;
        }
        let at = self.stamp(io);
        // A stanza that causes a push notification is committed with it, so that a repeat causes no other.
        let is_pushed = self.pushes().wake_session(transaction, index, &stanza, io);
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        // One stanza may exceed the credit, so that every stanza that may be sent can also be delivered.
        session.queue_beyond(session.credit(&self.config.limits));
        if session.drain.is_some() {
            self.keep_earlier(transaction, index, origin, io);
            return self.wait_in_row(transaction, permit, &Item { origin, at, stanza }, awaited, io);
        }
        let Some((receipt, settled)) = awaited else {
            return self.deliver(transaction, permit, Item { origin, at, stanza }, None, None);
        };
        let (edge, has_copy) = (session.edge.node, self.copies.protects(session));
        let edge_is_elsewhere = has_copy || !self.fails_with(edge);
        if self.alone && !is_pushed {
            self.deliver(transaction, permit, Item { origin, at, stanza }, None, None);
            transaction.answer(receipt, Vec::new());
        } else if edge_is_elsewhere && !is_pushed {
            // The stanza is safe once two machines have it: this one, and the edge's when it confirms. An edge that fails
            // with this node gets the stanza after the holder of its copy.
            self.deliver(transaction, permit, Item { origin, at, stanza }, None, Some(receipt));
        } else {
            self.keep_earlier(transaction, index, origin, io);
            self.deliver_from_row(transaction, permit, Item { origin, at, stanza });
            self.safe_in_row(transaction, index, receipt, settled, io);
        }
    }

    /// Answers for a stanza that is kept from a session: a sender that waits gets an error, and so does a session that
    /// waits for this result.
    #[cold]
    fn withhold(
        &mut self,
        transaction: &mut Transaction,
        (index, origin): (SessionIndex, Origin),
        (stanza, denial): (&Stanza, &Denial),
        awaited: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let mut error = match denial {
            // The session is gone.
            Denial::Unreadable => return,
            Denial::Label(_) => denial.error(),
            _ => Denial::Blocked.error(),
        };
        if let Some((receipt, _)) = awaited {
            transaction.reply(receipt, stanza.error(&error));
        }
        if stanza.kind == Kind::Iq(IqType::Result) {
            // The text names the label, which only its sender is to know.
            error.text = None;
            let mut refusal = stanza.with_payload(&error.to_element());
            refusal.kind = Kind::Iq(IqType::Error);
            self.enqueue(transaction, index, origin, Arc::new(refusal), None, io);
        }
    }

    /// As [`Self::enqueue_permitted`], but only the newest notification of a pubsub node waits while the session cannot take it.
    pub fn enqueue_newest(
        &mut self,
        transaction: &mut Transaction,
        permit: &SessionPermit<'_>,
        node: &NodeAddress,
        origin: Origin,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let (index, at) = (permit.account(), self.stamp(io));
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        session.queue_beyond(session.credit(&self.config.limits));
        let Some(drain) = &mut session.drain else {
            return self.enqueue_permitted(transaction, permit, origin, stanza, None, io);
        };
        let newest = (queue_key(&session.full, session.id, WAITING | at.0), stanza.size());
        if let Some((former, bytes)) = drain.newest.insert(node.clone(), newest)
            && !drain.may_have_read(&former)
        {
            drain.queued_bytes = drain.queued_bytes.saturating_sub(bytes);
            drain.large_bytes = drain.large_bytes.saturating_sub(Drain::if_large(bytes));
            transaction.delete(former);
            let full = session.full.clone();
            self.count_loss(Loss::Superseded, full.as_str(), 1, io);
        }
        self.pushes().wake_session(transaction, index, &stanza, io);
        self.wait_in_row(transaction, permit, &Item { origin, at, stanza }, None, io);
    }

    /// Whether the session already has a stanza that is marked as a possible repeat. If so, `awaited` is answered as
    /// soon as the stanza is safe.
    pub(crate) fn absorb_repeat(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        origin: Origin,
        awaited: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) -> bool {
        let alone = self.alone;
        let edge_is_elsewhere = self.sessions.is(index, |session| {
            !self.fails_with(session.edge.node) || self.copies.is_confirmed(session)
        });
        let Some(session) = self.sessions.get_mut(index) else {
            return false;
        };
        if session.was_given(origin) {
            if let Some((receipt, _)) = awaited {
                transaction.answer(receipt, Vec::new());
            }
            return true;
        }
        let (id, full, counted) = (session.id, session.full.clone(), session.managed.is_some());
        let Some((queued, edge_has_it)) = session.outbound.find(origin) else {
            return false;
        };
        let Some((receipt, settled)) = awaited else { return true };
        if alone || queued.row.is_some() || (edge_is_elsewhere && edge_has_it) {
            transaction.answer(receipt, Vec::new());
        } else if edge_is_elsewhere {
            queued.receipt = Some(receipt);
        } else {
            // A former leader gave the stanza to an edge that fails with this node, so there is no second copy now.
            let key = queue_key(&full, id, queued.delivery.seq);
            queued.row = Some(key.clone());
            transaction.put(key, &QueueRow::new(&Item::of(&queued.delivery, &full), counted));
            self.safe_in_row(transaction, index, receipt, settled, io);
        }
        true
    }

    /// Gives a session a stanza that is committed before it leaves, wherever its edge is, if it may read that.
    pub fn enqueue_durably(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        match self.may_deliver(index, &Revealed::by(&stanza, &self.config), Asking::First, io) {
            Ok(permit) => self.enqueue_permitted_durably(transaction, &permit, Arc::clone(&stanza), io),
            Err(denial) => self.withhold(transaction, (index, Origin::None), (&stanza, &denial), None, io),
        }
    }

    /// As [`Self::enqueue_durably`], for a session that has been asked about.
    pub(crate) fn enqueue_permitted_durably(
        &mut self,
        transaction: &mut Transaction,
        permit: &SessionPermit<'_>,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let index = permit.account();
        let Some(session) = self.sessions.get(index) else {
            return;
        };
        if session.drain.is_some() || !session.has_credit(&self.config.limits) || is_for_inbox(session, &stanza) {
            self.enqueue_permitted(transaction, permit, Origin::None, stanza, None, io);
        } else {
            let at = self.stamp(io);
            self.pushes().wake_session(transaction, index, &stanza, io);
            let origin = Origin::None;
            self.deliver_from_row(transaction, permit, Item { origin, at, stanza });
        }
    }

    pub(crate) fn deliver(
        &mut self,
        transaction: &mut Transaction,
        permit: &SessionPermit<'_>,
        item: Item,
        row: Option<Key>,
        receipt: Option<Receipt>,
    ) {
        let Some(session) = self.sessions.get_mut(permit.account()) else {
            return;
        };
        let (conn, delivery) = (session.conn, session.outbound.push(permit, item, row, receipt));
        transaction.to_edge(session.edge, ToEdge::Deliver { conn, delivery });
        self.sessions.set_busy(permit.account(), true);
    }

    fn deliver_from_row(&mut self, transaction: &mut Transaction, permit: &SessionPermit<'_>, mut item: Item) {
        let Some(session) = self.sessions.get(permit.account()) else {
            return;
        };
        let order = match session.outbound.has_waited() {
            // The next leader reads the waiting rows last, and must not find this row before them.
            true => WAITING | item.at.0,
            false => session.outbound.last() + 1,
        };
        let key = queue_key(&session.full, session.id, order);
        transaction.put(key.clone(), &QueueRow::new(&item, session.managed.is_some()));
        if item.origin == Origin::None {
            item.origin = Origin::Stored { stamp: item.at.0 };
        }
        self.deliver(transaction, permit, item, Some(key), None);
    }

    /// Queues a stanza as a row, because the session is detached or earlier stanzas wait in rows.
    pub fn wait_in_row(
        &mut self,
        transaction: &mut Transaction,
        permit: &SessionPermit<'_>,
        item: &Item,
        awaited: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let (index, stanza) = (permit.account(), &item.stanza);
        let large = Drain::if_large(stanza.size());
        let max = self.queue_bytes_max(index, large);
        let Some(session) = self.sessions.get_mut(index) else {
            return;
        };
        let is_component = session.is_domain();
        let Some(drain) = &mut session.drain else { return };
        if is_component && drain.queued_bytes + stanza.size() > self.config.limits.component.queue_bytes_max {
            // Ending the session would cut off all entities behind the component.
            io.count_refusal(RefusalReason::ComponentQueueFull);
            let error = StanzaError::resource_constraint()
                .with_text("the component does not keep up (limits.component.queue_bytes_max)");
            return self.return_to_sender(transaction, stanza, awaited, &error, io);
        }
        if !is_component && drain.queued_bytes + stanza.size() > max {
            io.count_refusal(RefusalReason::SessionQueueFull);
            // No stanza can be skipped: the device would assume that it had received all of them (XEP-0198 §5).
            return self.overwhelmed(transaction, index, stanza, awaited, io);
        }
        drain.queued_bytes += stanza.size();
        drain.large_bytes += large;
        drain.uncommitted += 1;
        drain.last_row_at = drain.last_row_at.max(item.at.0);
        let row = QueueRow::new(item, false);
        transaction.put(queue_key(&session.full, session.id, WAITING | item.at.0), &row);
        transaction.cause(Effect::RowWaits(session.id));
        if let Some((receipt, settled)) = awaited {
            self.safe_in_row(transaction, index, receipt, settled, io);
        }
    }

    /// Bytes that a session's queue may have when `large` bytes of large stanzas are added. These have room of their
    /// own, so that a few of them fit and the number of rows stays small.
    pub(crate) fn queue_bytes_max(&self, index: SessionIndex, large: usize) -> usize {
        let limits = &self.config.limits;
        if self.feature_level < crate::levels::SIZES {
            return limits.session_queue_bytes_max;
        }
        let drain = self.sessions.get(index).and_then(|session| session.drain.as_ref());
        let large = large + drain.map_or(0, |drain| drain.large_bytes);
        limits.session_queue_bytes_max + large.min(limits.session_queue_large_bytes_max)
    }

    /// Notes the frame as executed in the transaction that commits its stanza, and answers the receipt after the
    /// commit.
    pub(crate) fn safe_in_row(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        receipt: Receipt,
        settled: u64,
        io: &mut Io<'_>,
    ) {
        let Some(account) = self.sessions.get(index).map(|session| session.full.bare()) else {
            return;
        };
        self.note_executed(transaction, &account, receipt.frame_id(settled), &[], io);
        transaction.answer(receipt, Vec::new());
    }

    /// Ends a session whose queue is full because its device does not read or does not resume. Undelivered messages are
    /// stored.
    pub fn overwhelmed(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: &Stanza,
        awaited: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let Some(account) = self.sessions.get(index).map(|session| session.account()) else {
            return;
        };
        let text = "the client does not keep up (limits.shard.session_queue_bytes_max)";
        let error = StreamError::resource_constraint().with_text(text);
        self.expel(transaction, index, error, "too-slow", io);
        let at = self.stamp(io);
        let stored = is_storable(stanza) && self.store(transaction, &account, stanza, at, io);
        if stored {
            self.offer_stored(transaction, &account);
        } else if awaited.is_none() {
            self.count_lost_stanza(&account, stanza, io);
        }
        let Some((receipt, settled)) = awaited else { return };
        if stored {
            self.note_executed(transaction, &account, receipt.frame_id(settled), &[], io);
            transaction.answer(receipt, Vec::new());
        } else {
            let mut error = StanzaError::service_unavailable();
            if is_storable(stanza) {
                error = error.with_text("no more messages are kept for this account");
            }
            transaction.reply(receipt, stanza.error(&error));
        }
    }

    /// Deletes the rows of stanzas that have reached their device or are now kept elsewhere.
    pub(crate) fn remove_keys(&mut self, transaction: &mut Transaction, account: &BareJid, keys: &[Key], io: &Io<'_>) {
        let (mut unstored, mut bytes) = (0, 0);
        for key in keys {
            // A row that is already deleted went to a device that has since reconnected.
            if is_stored(key)
                && let Some(row) = self.row_after(transaction, key, io)
            {
                unstored += 1;
                bytes += row.len() as u64;
            }
            transaction.delete(key.clone());
        }
        if unstored > 0 {
            let mut count = self.stored_count(transaction, account, io);
            count.messages = count.messages.saturating_sub(unstored);
            count.bytes = count.bytes.saturating_sub(bytes);
            if count.messages == 0 {
                transaction.delete(stored_count_key(account));
            } else {
                transaction.put(stored_count_key(account), &count);
            }
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Takes an edge's report on the progress of a session's deliveries.
    pub(crate) fn progress(
        &mut self,
        index: SessionIndex,
        received: u64,
        released: u64,
        voided: &[u64],
        io: &mut Io<'_>,
    ) {
        self.nodes().edge_keeps_up();
        let Some(session) = self.engine.sessions.get_mut(index) else {
            return;
        };
        for seq in voided {
            session.outbound.void(*seq);
        }
        let receipts = session.outbound.received(received);
        let done = session.outbound.release(released);
        let (id, account) = (session.id, session.full.bare());
        let more = session.drain.as_ref().is_some_and(|drain| !drain.reading);
        let (has_backlog, is_busy) = (session.drain.is_some(), session.outbound.oldest().is_some());
        self.engine.sessions.set_busy(index, is_busy);
        if !done.is_empty() || !voided.is_empty() {
            self.engine.record_progress(index, voided, io);
        }
        if !self.engine.alone || (has_backlog && (self.engine.takeover.is_some() || !self.engine.backlogs.is_empty())) {
            // On a single node sender and recipient fail together. There only an inherited backlog may repeat them.
            let given = done.iter().map(|queued| queued.delivery.origin);
            self.engine.sessions.note_given(index, given, io.elapsed);
        }
        let mut transaction = Transaction::of(&account);
        let of_released = done.iter().filter_map(|queued| queued.receipt);
        for receipt in receipts.into_iter().chain(of_released) {
            transaction.answer(receipt, Vec::new());
        }
        let rows: Vec<Key> = done.into_iter().filter_map(|queued| queued.row).collect();
        self.engine.remove_keys(&mut transaction, &account, &rows, io);
        if more {
            transaction.cause(Effect::Read(id));
        }
        if !transaction.writes.is_empty() || !transaction.effects.is_empty() {
            self.finish(transaction, io);
        }
    }
}

pub(crate) fn is_stored(key: &Key) -> bool {
    key.get(2) == Some(&(Table::Stored as u8))
}

impl Engine {
    /// How a session is addressed in a delivery that it shares with others at its edge. `None` if its account has
    /// uncommitted batches, its stanzas wait in rows, its device reads too slowly or needs waking, or its edge may not
    /// support shared deliveries.
    pub fn can_share(&self, index: SessionIndex, jid: &Jid) -> Option<Addressee> {
        let session = self.sessions.get(index)?;
        addressee(jid, &session.full).filter(|_| self.takes_shared(session))
    }

    /// [`Self::can_share`] for an address that is known to be the session's.
    pub fn takes_shared(&self, session: &crate::engine::session::Session) -> bool {
        let understands = session.edge.node == self.config.node || self.feature_level >= crate::levels::FANOUT;
        let held = !self.is_settled(session.full.bare_str());
        let is_slow = session.drain.is_some() || session.outbound.bytes() >= self.config.limits.session_credit_bytes;
        understands && !held && !is_slow && !session.needs_waking()
    }
}

/// How `jid` addresses the device; `None` if it names another resource.
fn addressee(jid: &Jid, device: &FullJid) -> Option<Addressee> {
    if jid.is_bare() {
        Some(Addressee::Account)
    } else {
        (jid.as_str() == device.as_str()).then_some(Addressee::Resource)
    }
}
