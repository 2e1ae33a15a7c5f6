//! Delivery. From an account to its device: the session's queue, its credit, and rows when the device cannot take a
//! stanza now.

use std::sync::Arc;

use prost::Message;

use super::{Effect, Event, Io, Output, Read, Reader, SessionIndex, Shard, Transaction};
use crate::account::stored::{StoredRow, is_storable, stored_count_key, stored_prefix};
use crate::link::{Origin, SessionId, ToEdge};
use crate::pubsub::NodeAddress;
use crate::session::{Drain, Item, QueueRow, Receipt, Session, Stage, WAITING, queue_key, queue_prefix};
use crate::tables::Table;
use heronry_rows::{Key, Timestamp, Value, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

impl Shard {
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
        let at = self.stamp(io);
        // A stanza that causes a push notification is committed with it, so that a repeat causes no other.
        let is_pushed = self.wake_session(transaction, place, &stanza, io);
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
            transaction.delete(former);
        }
        self.wake_session(transaction, place, &stanza, io);
        self.wait_in_row(transaction, place, &Item { origin, at, stanza }, None, io);
    }

    /// Whether the session has been given a stanza that its sender says it may have sent before. Then `owed` hears that it is safe, or will.
    pub(crate) fn comes_again(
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
        if session.drain.is_some() || !session.has_credit(&self.config.limits) {
            self.enqueue(transaction, place, Origin::None, stanza, None, io);
        } else {
            let at = self.stamp(io);
            self.wake_session(transaction, place, &stanza, io);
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

    fn deliver(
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
        let max = self.config.limits.session_queue_bytes_max;
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let is_component = session.is_domain();
        let Some(drain) = &mut session.drain else { return };
        if is_component && drain.queued_bytes + stanza.size() > self.config.limits.component.queue_bytes_max {
            // To end the session would cut off everything that is behind it.
            io.out.push(Output::Count(Event::Refused("component-queue-full")));
            let error = StanzaError::resource_constraint().with_text("the component does not keep up");
            return self.return_to_sender(transaction, stanza, owed, &error, io);
        }
        if !is_component && drain.queued_bytes + stanza.size() > max {
            io.out.push(Output::Count(Event::Refused("session-queue-full")));
            // Whatever was left out, the device would count on having got everything (XEP-0198 §5).
            return self.overwhelmed(transaction, place, stanza, owed, io);
        }
        drain.queued_bytes += stanza.size();
        drain.uncommitted += 1;
        drain.last_row_at = drain.last_row_at.max(item.at.0);
        let row = QueueRow::new(item, false);
        transaction.put(queue_key(&session.full, session.id, WAITING | item.at.0), &row);
        transaction.effects.push(Effect::RowWaits(session.id));
        if let Some((receipt, settled)) = owed {
            self.safe_in_row(transaction, place, receipt, settled, io);
        }
    }

    /// The turn commits the stanza: that is noted against repeats, and then it is safe.
    fn safe_in_row(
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
        self.expel(transaction, place, StreamError::resource_constraint(), "too-slow", io);
        let at = self.stamp(io);
        let kept = is_storable(stanza) && self.store(transaction, &account, stanza, at, io);
        if kept {
            self.offer_stored(transaction, &account);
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

    /// The edge tells how far deliveries have come.
    pub(super) fn progress(
        &mut self,
        place: SessionIndex,
        received: u64,
        released: u64,
        voided: &[u64],
        io: &mut Io<'_>,
    ) {
        self.edge_keeps_up();
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        for seq in voided {
            session.outbound.void(*seq);
        }
        let receipts = session.outbound.received(received);
        let done = session.outbound.release(released);
        let (id, account) = (session.id, session.full.bare());
        let more = session.drain.as_ref().is_some_and(|drain| drain.reading.is_none());
        if !self.alone {
            // On one node what was answered is known to have been: sender and recipient share its fate.
            let given = done.iter().map(|queued| queued.delivery.origin);
            self.sessions.note_given(place, given, io.elapsed);
        }
        let mut transaction = Transaction::of(&account);
        for receipt in receipts
            .into_iter()
            .chain(done.iter().filter_map(|queued| queued.receipt))
        {
            transaction.answer(receipt, Vec::new());
        }
        let rows: Vec<Key> = done.into_iter().filter_map(|queued| queued.row).collect();
        self.remove_keys(&mut transaction, &account, &rows, io);
        if more {
            transaction.effects.push(Effect::Read(id));
        }
        if !transaction.writes.is_empty() || !transaction.effects.is_empty() {
            self.finish(transaction, io);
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

    /// Has the account's stored messages brought to this resource.
    pub(crate) fn drain_stored(&mut self, account: &BareJid, place: SessionIndex, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(account);
        if self.stored_count(&mut transaction, account, io).messages == 0 {
            return;
        }
        self.expect_stored(&mut transaction, place);
        self.finish(transaction, io);
    }

    /// From now on the session's stanzas come after what is stored.
    pub(super) fn expect_stored(&mut self, transaction: &mut Transaction, place: SessionIndex) {
        if self.retrieves_stored(place) {
            return;
        }
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let id = session.id;
        let drain = session.drain.get_or_insert_with(|| {
            Box::new(Drain {
                stage: Stage::Stored,
                ..Drain::default()
            })
        });
        drain.stored_soon += 1;
        transaction.effects.push(Effect::BringStored(id));
    }

    /// What was stored is committed.
    pub(super) fn bring_stored(&mut self, id: SessionId, io: &mut Io<'_>) {
        let session = self.sessions.find(id).and_then(|place| self.sessions.get_mut(place));
        let Some(drain) = session.and_then(|session| session.drain.as_mut()) else {
            return;
        };
        drain.stored_soon = drain.stored_soon.saturating_sub(1);
        drain.stored = true;
        self.read(id, io);
    }

    /// A row of the session's queue is committed: it can be read.
    pub(super) fn row_waits(&mut self, id: SessionId, io: &mut Io<'_>) {
        let session = self.sessions.find(id).and_then(|place| self.sessions.get_mut(place));
        let Some(drain) = session.and_then(|session| session.drain.as_mut()) else {
            return;
        };
        drain.uncommitted = drain.uncommitted.saturating_sub(1);
        // A page that is being read now may have missed it.
        drain.written = true;
        self.read(id, io);
    }

    /// Asks for the next page, if there is room for it.
    pub(super) fn read(&mut self, id: SessionId, io: &mut Io<'_>) {
        if self.is_queue_paused(id) {
            return;
        }
        let limits = &self.config.limits;
        let Some(session) = self.sessions.find(id).and_then(|place| self.sessions.get_mut(place)) else {
            return;
        };
        let room = session.has_credit(limits);
        if !session.is_attached() || !room {
            return;
        }
        let Some(drain) = &mut session.drain else { return };
        let not_yet = drain.stage == Stage::Stored && drain.read.is_none() && !drain.stored;
        if drain.reading.is_some() || not_yet {
            return;
        }
        let ticket = self.clock + 1;
        self.clock = ticket;
        drain.reading = Some(ticket);
        drain.written = false;
        let (prefix, first) = match drain.stage {
            Stage::UnderWay => (queue_prefix(&session.full, id), queue_key(&session.full, id, 0)),
            Stage::Stored => {
                drain.stored = false;
                let prefix = stored_prefix(&session.full.bare());
                (prefix.clone(), prefix)
            }
            Stage::Waiting => (queue_prefix(&session.full, id), queue_key(&session.full, id, WAITING)),
        };
        let from = drain.read.as_ref().map_or(first, successor);
        io.out.push(Output::Read(Read {
            reader: Reader::Session(id),
            ticket,
            prefix,
            from,
            limit: limits.drain_rows,
        }));
    }

    /// A page has been read.
    pub(super) fn drained(&mut self, id: SessionId, ticket: u64, rows: Vec<(Key, Value)>, io: &mut Io<'_>) {
        let config = Arc::clone(&self.config);
        let Some(place) = self.sessions.find(id) else { return };
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let account = session.full.bare();
        let attached = session.is_attached();
        let Some(drain) = &mut session.drain else { return };
        // The session may have lost its socket and found another since the page was asked for.
        if drain.reading.take_if(|awaited| *awaited == ticket).is_none() || !attached {
            return;
        }
        let stage = drain.stage;
        let short = rows.len() < config.limits.drain_rows;
        let mut transaction = Transaction::of(&account);
        let mut held_up = false;
        let mut stage_over = short;
        for (key, value) in rows {
            if stage == Stage::UnderWay && order(&key) >= WAITING {
                stage_over = true;
                break;
            }
            let Some(session) = self.sessions.get_mut(place) else {
                return;
            };
            if !session.has_credit(&config.limits) {
                held_up = true;
                break;
            }
            if let Some(drain) = &mut session.drain {
                drain.read = Some(key.clone());
            }
            self.deliver_row(&mut transaction, place, stage, key, &value, io);
        }
        if !held_up {
            let Some(session) = self.sessions.get_mut(place) else {
                return;
            };
            match if stage_over { next_stage(session) } else { Next::Read } {
                Next::Read => transaction.effects.push(Effect::Read(id)),
                Next::Wait => {}
                Next::Over => session.drain = None,
            }
        }
        self.finish(transaction, io);
    }

    fn deliver_row(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        stage: Stage,
        key: Key,
        value: &Value,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        let read = match stage {
            Stage::Stored => StoredRow::decode(value.as_ref()).ok().and_then(|row| {
                let stamp = order(&key);
                Some(Item {
                    origin: Origin::Stored { stamp },
                    at: Timestamp(stamp),
                    stanza: row.delivered(&session.full.bare())?,
                })
            }),
            Stage::UnderWay | Stage::Waiting => QueueRow::decode(value.as_ref()).ok().and_then(|row| {
                let stanza = Arc::new(row.stanza()?);
                Some(Item {
                    origin: row.origin(),
                    at: Timestamp(row.at),
                    stanza,
                })
            }),
        };
        let Some(item) = read else {
            tracing::error!(key = %key.escape_ascii(), "a queued stanza cannot be read; it is dropped");
            return transaction.delete(key);
        };
        if session.outbound.is_under_way(&key, item.origin) {
            return;
        }
        let account = session.full.bare();
        let given = session.given.as_ref().is_some_and(|given| given.contains(item.origin));
        let released = stage == Stage::UnderWay && order(&key) <= session.outbound.released();
        if given || released {
            // A former leader gave it to the device and had no time to remove the row.
            return self.remove_keys(transaction, &account, &[key], io);
        }
        let is_unwanted = stage != Stage::UnderWay
            && (self.is_of_blocked(&account, &item.stanza, io) || self.comes_too_late(transaction, &item.stanza, io));
        if is_unwanted {
            return self.remove_keys(transaction, &account, &[key], io);
        }
        let Some(session) = self.sessions.get_mut(place) else {
            return;
        };
        if session.is_domain()
            && let Some(drain) = &mut session.drain
        {
            // The queue of a busy component may never be empty.
            drain.queued_bytes = drain.queued_bytes.saturating_sub(item.stanza.size());
        }
        let seq = session.outbound.last() + 1;
        if stage == Stage::UnderWay && order(&key) != seq {
            // The row of what is under way has its delivery's number.
            let moved = queue_key(&session.full, session.id, seq);
            transaction.delete(key);
            transaction.writes.push(Write::Put(moved.clone(), value.clone()));
            return self.deliver(transaction, place, item, Some(moved), None);
        }
        self.deliver(transaction, place, item, Some(key), None);
    }
}

/// What comes after a stage has been read to its end.
enum Next {
    /// There may be more rows.
    Read,
    /// Rows are on their way to the disk.
    Wait,
    /// That was all.
    Over,
}

fn next_stage(session: &mut Session) -> Next {
    let Some(drain) = &mut session.drain else {
        return Next::Over;
    };
    drain.stage = match drain.stage {
        Stage::UnderWay if drain.stored => Stage::Stored,
        Stage::UnderWay if drain.stored_soon > 0 => return Next::Wait,
        Stage::UnderWay | Stage::Stored => Stage::Waiting,
        // Read on from where the page ended.
        Stage::Waiting if drain.written => return Next::Read,
        Stage::Waiting if drain.stored => Stage::Stored,
        Stage::Waiting if drain.uncommitted > 0 || drain.stored_soon > 0 => return Next::Wait,
        Stage::Waiting => return Next::Over,
    };
    drain.read = None;
    Next::Read
}

pub(super) fn is_stored(key: &Key) -> bool {
    key.get(2) == Some(&(Table::Stored as u8))
}

/// The last eight bytes of a queue's or store's key: its order.
fn order(key: &Key) -> u64 {
    key.last_chunk::<8>().map_or(0, |order| u64::from_be_bytes(*order))
}

fn successor(key: &Key) -> Key {
    let mut next = key.to_vec();
    next.push(0);
    next.into()
}
