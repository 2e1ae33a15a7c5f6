//! Delivery. From an account to its device: the session's queue, its credit, and rows when the device cannot take a
//! stanza now.

use std::sync::Arc;

use super::hooks::Nodes;
use super::{Effect, Engine, Hooks, Io, Loss, RefusalReason, Router, SessionIndex, Transaction};
use crate::engine::account::gateway_inbox::is_for_inbox;
use crate::engine::account::stored::{is_storable, stored_count_key};
use crate::engine::session::{Drain, Item, QueueRow, Receipt, WAITING, queue_key};
use crate::link::address::NodeAddress;
use crate::link::{Addressee, Origin, ToEdge};
use crate::tables::Table;
use heronry_rows::Key;
use heronry_xmpp::jid::{BareJid, FullJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

impl Engine {
    /// Gives a session a stanza. `owed` is who wants to hear that it is safe, and up to where that sender's frames are settled.
    pub(crate) fn enqueue(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        origin: Origin,
        stanza: Arc<Stanza>,
        owed: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        if self
            .sessions
            .get(place)
            .is_some_and(|session| is_for_inbox(session, &stanza))
        {
            return self.put_into_inbox(transaction, place, &stanza, owed, io);
        }
        let at = self.stamp(io);
        // A stanza that causes a push notification is committed with it, so that a repeat causes no other.
        let is_pushed = self.pushes().wake_session(transaction, place, &stanza, io);
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        // One stanza may go beyond: whatever is small enough to be sent is small enough to be delivered.
        session.queue_beyond(session.credit(&self.config.limits));
        if session.drain.is_some() {
            return self.wait_in_row(transaction, place, &Item { origin, at, stanza }, owed, io);
        }
        let Some((receipt, settled)) = owed else {
            return self.deliver(transaction, place, Item { origin, at, stanza }, None, None);
        };
        let edge_is_elsewhere = session.edge.node != self.config.node;
        if self.alone && !is_pushed {
            self.deliver(transaction, place, Item { origin, at, stanza }, None, None);
            transaction.answer(receipt, Vec::new());
        } else if edge_is_elsewhere && !is_pushed {
            // Safe once two machines have it: this one, and the edge's when it says so.
            self.deliver(transaction, place, Item { origin, at, stanza }, None, Some(receipt));
        } else {
            self.deliver_from_row(transaction, place, Item { origin, at, stanza });
            self.safe_in_row(transaction, place, receipt, settled, io);
        }
    }

    /// As [`Self::enqueue`]; but of what comes from one pubsub node while the session cannot take it, only the newest waits.
    pub(crate) fn enqueue_newest(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        node: &NodeAddress,
        origin: Origin,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let at = self.stamp(io);
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        session.queue_beyond(session.credit(&self.config.limits));
        let Some(drain) = &mut session.drain else {
            return self.enqueue(transaction, place, origin, stanza, None, io);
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
        self.pushes().wake_session(transaction, place, &stanza, io);
        self.wait_in_row(transaction, place, &Item { origin, at, stanza }, None, io);
    }

    /// Whether the session has been given a stanza that its sender says it may have sent before. Then `owed` hears that it is safe, or will.
    pub(crate) fn absorb_repeat(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        origin: Origin,
        owed: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) -> bool {
        let (alone, node) = (self.alone, self.config.node);
        let Some(session) = self.sessions.get_mut(place) else {
            return false;
        };
        let edge_is_elsewhere = session.edge.node != node;
        if session.given.as_ref().is_some_and(|given| given.contains(origin)) {
            if let Some((receipt, _)) = owed {
                transaction.answer(receipt, Vec::new());
            }
            return true;
        }
        let (id, full, counted) = (session.id, session.full.clone(), session.managed.is_some());
        let Some((queued, edge_has_it)) = session.outbound.find(origin) else {
            return false;
        };
        let Some((receipt, settled)) = owed else { return true };
        if alone || queued.row.is_some() || (edge_is_elsewhere && edge_has_it) {
            transaction.answer(receipt, Vec::new());
        } else if edge_is_elsewhere {
            queued.receipt = Some(receipt);
        } else {
            // A former leader gave it to this node's edge; nobody else has it now.
            let key = queue_key(&full, id, queued.delivery.seq);
            queued.row = Some(key.clone());
            transaction.put(key, &QueueRow::new(&Item::of(&queued.delivery, &full), counted));
            self.safe_in_row(transaction, place, receipt, settled, io);
        }
        true
    }

    /// Gives a session a stanza that is committed before it leaves, wherever its edge is.
    pub(crate) fn enqueue_durably(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        stanza: Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get(place) else {
            return;
        };
        if session.drain.is_some() || !session.has_credit(&self.config.limits) || is_for_inbox(session, &stanza) {
            self.enqueue(transaction, place, Origin::None, stanza, None, io);
        } else {
            let at = self.stamp(io);
            self.pushes().wake_session(transaction, place, &stanza, io);
            self.deliver_from_row(
                transaction,
                place,
                Item {
                    origin: Origin::None,
                    at,
                    stanza,
                },
            );
        }
    }

    pub(super) fn deliver(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        item: Item,
        row: Option<Key>,
        receipt: Option<Receipt>,
    ) {
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let delivery = session.outbound.push(item, row, receipt);
        transaction.to_edge(
            session.edge,
            ToEdge::Deliver {
                conn: session.conn,
                delivery,
            },
        );
    }

    fn deliver_from_row(&mut self, transaction: &mut Transaction, place: SessionIndex, mut item: Item) {
        let Some(session) = self.sessions.get(place) else {
            return;
        };
        let order = match session.outbound.has_waited() {
            // Whoever leads next reads those rows later, and must not find this one before.
            true => WAITING | item.at.0,
            false => session.outbound.last() + 1,
        };
        let key = queue_key(&session.full, session.id, order);
        transaction.put(key.clone(), &QueueRow::new(&item, session.managed.is_some()));
        if item.origin == Origin::None {
            item.origin = Origin::Stored { stamp: item.at.0 };
        }
        self.deliver(transaction, place, item, Some(key), None);
    }

    /// The session is detached, or rows are before this stanza: it becomes one too.
    pub(crate) fn wait_in_row(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        item: &Item,
        owed: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let stanza = &item.stanza;
        let large = Drain::if_large(stanza.size());
        let max = self.queue_bytes_max(place, large);
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let is_component = session.is_domain();
        let Some(drain) = &mut session.drain else { return };
        if is_component && drain.queued_bytes + stanza.size() > self.config.limits.component.queue_bytes_max {
            // To end the session would cut off everything that is behind it.
            io.count_refusal(RefusalReason::ComponentQueueFull);
            let error = StanzaError::resource_constraint()
                .with_text("the component does not keep up (limits.component.queue_bytes_max)");
            return self.return_to_sender(transaction, stanza, owed, &error, io);
        }
        if !is_component && drain.queued_bytes + stanza.size() > max {
            io.count_refusal(RefusalReason::SessionQueueFull);
            // Whatever was left out, the device would count on having got everything (XEP-0198 §5).
            return self.overwhelmed(transaction, place, stanza, owed, io);
        }
        drain.queued_bytes += stanza.size();
        drain.large_bytes += large;
        drain.uncommitted += 1;
        drain.last_row_at = drain.last_row_at.max(item.at.0);
        let row = QueueRow::new(item, false);
        transaction.put(queue_key(&session.full, session.id, WAITING | item.at.0), &row);
        transaction.effects.push(Effect::RowWaits(session.id));
        if let Some((receipt, settled)) = owed {
            self.safe_in_row(transaction, place, receipt, settled, io);
        }
    }

    /// Bytes that a session's queue may have when `large` bytes of large stanzas are added. These have room of their
    /// own, so that a few of them fit and the number of rows stays small.
    pub(super) fn queue_bytes_max(&self, place: SessionIndex, large: usize) -> usize {
        let limits = &self.config.limits;
        if self.feature_level < crate::levels::SIZES {
            return limits.session_queue_bytes_max;
        }
        let drain = self.sessions.get(place).and_then(|session| session.drain.as_ref());
        let large = large + drain.map_or(0, |drain| drain.large_bytes);
        limits.session_queue_bytes_max + large.min(limits.session_queue_large_bytes_max)
    }

    /// The turn commits the stanza: that is noted against repeats, and then it is safe.
    pub(crate) fn safe_in_row(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        receipt: Receipt,
        settled: u64,
        io: &mut Io<'_>,
    ) {
        let Some(account) = self.sessions.get(place).map(|session| session.full.bare()) else {
            return;
        };
        self.note_executed(transaction, &account, receipt.session, receipt.frame, settled, &[], io);
        transaction.answer(receipt, Vec::new());
    }

    /// A device does not read, or does not come back, and no more is kept for it: its session ends, what it did not get is stored.
    pub(crate) fn overwhelmed(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        stanza: &Stanza,
        owed: Option<(Receipt, u64)>,
        io: &mut Io<'_>,
    ) {
        let Some(account) = self.sessions.get(place).map(|session| session.full.bare()) else {
            return;
        };
        let text = "the client does not keep up (limits.shard.session_queue_bytes_max)";
        self.expel(
            transaction,
            place,
            StreamError::resource_constraint().with_text(text),
            "too-slow",
            io,
        );
        let at = self.stamp(io);
        let kept = is_storable(stanza) && self.store(transaction, &account, stanza, at, io);
        if kept {
            self.offer_stored(transaction, &account);
        } else if owed.is_none() {
            self.count_lost_stanza(&account, stanza, io);
        }
        let Some((receipt, settled)) = owed else { return };
        if kept {
            self.note_executed(transaction, &account, receipt.session, receipt.frame, settled, &[], io);
            transaction.answer(receipt, Vec::new());
        } else {
            let error = stanza.error(&StanzaError::service_unavailable());
            transaction.answer(receipt, error.map(Arc::new).into_iter().collect());
        }
    }

    /// Deletes rows of what has reached its device, or is kept elsewhere now.
    pub(super) fn remove_keys(&mut self, transaction: &mut Transaction, account: &BareJid, keys: &[Key], io: &Io<'_>) {
        let (mut unstored, mut bytes) = (0, 0);
        for key in keys {
            // One that is gone already went to a device that has come back since.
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
    /// The edge tells how far deliveries have come.
    pub(super) fn progress(
        &mut self,
        place: SessionIndex,
        received: u64,
        released: u64,
        voided: &[u64],
        io: &mut Io<'_>,
    ) {
        self.nodes().edge_keeps_up();
        let Some(session) = self.engine.sessions.get_mut(place) else {
            return;
        };
        for seq in voided {
            session.outbound.void(*seq);
        }
        let receipts = session.outbound.received(received);
        let done = session.outbound.release(released);
        let (id, account) = (session.id, session.full.bare());
        let more = session.drain.as_ref().is_some_and(|drain| drain.reading.is_none());
        if !self.engine.alone {
            // On one node what was answered is known to have been: sender and recipient share its fate.
            let given = done.iter().map(|queued| queued.delivery.origin);
            self.engine.sessions.note_given(place, given, io.elapsed);
        }
        let mut transaction = Transaction::of(&account);
        for receipt in receipts
            .into_iter()
            .chain(done.iter().filter_map(|queued| queued.receipt))
        {
            transaction.answer(receipt, Vec::new());
        }
        let rows: Vec<Key> = done.into_iter().filter_map(|queued| queued.row).collect();
        self.engine.remove_keys(&mut transaction, &account, &rows, io);
        if more {
            transaction.effects.push(Effect::Read(id));
        }
        if !transaction.writes.is_empty() || !transaction.effects.is_empty() {
            self.finish(transaction, io);
        }
    }
}

pub(super) fn is_stored(key: &Key) -> bool {
    key.get(2) == Some(&(Table::Stored as u8))
}

impl Engine {
    /// As whom a session can share in a message to its edge, if nothing is in the way: nothing of its account waits to be committed,
    /// nothing waits in rows, and its device reads fast enough.
    pub(crate) fn can_share(&self, place: SessionIndex, jid: &Jid) -> Option<Addressee> {
        let session = self.sessions.get(place)?;
        let to = addressee(jid, &session.full)?;
        let understands = session.edge.node == self.config.node || self.feature_level >= crate::levels::FANOUT;
        let held = !self
            .pipeline
            .is_committed(self.pipeline.waits_for(Some(jid.bare_str())));
        let is_slow = session.drain.is_some() || session.outbound.bytes() >= self.config.limits.session_credit_bytes;
        (understands && !held && !is_slow && !session.needs_waking()).then_some(to)
    }
}

/// How a device of that address is addressed by this one; `None` when it gets what is for another resource.
fn addressee(jid: &Jid, device: &FullJid) -> Option<Addressee> {
    if jid.is_bare() {
        Some(Addressee::Account)
    } else {
        (jid.as_str() == device.as_str()).then_some(Addressee::Resource)
    }
}
