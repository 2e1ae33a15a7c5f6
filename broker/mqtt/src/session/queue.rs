//! The queue of a session: its deliveries with QoS 1 and 2 until they are complete (§4.3, §4.4). Each is a row from
//! before it is sent, unless it is [`Rowless`].

use std::collections::VecDeque;
use std::sync::Arc;

use prost::Message;

use super::backlog::Reading;
use super::commands::{is_outdated, send_receipt_for_row};
use super::packet_ids::{counted_after, id_of};
use super::payloads::{Batch, load_payload};
use super::rights::Withheld;
use super::rowless::Rowless;
use super::{Client, Sessions, notice_to, transaction_of};
use crate::rows::{Position, client_key};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::rights::{Asking, ReadPermit};
use heronry_broker_engine::engine::{BatchNo, Engine, Io, Loss, RefusalReason, Transaction};
use heronry_broker_engine::link::mqtt::things::{Attempt, Outcome};
use heronry_broker_engine::link::mqtt::{Acknowledged, Delivery, Notice};
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_rows::{Key, Rows, Value, Write};

/// Bytes in flight to one client, one message more or less.
const IN_FLIGHT_BYTES_MAX: usize = 512 << 10;

/// A leader's state of a queue that is not empty.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The newest delivery.
    pub(super) last: Position,
    /// Rows up to this `seq` are committed.
    pub(super) committed: u64,
    /// Rows up to here have been sent on this connection, or are gone.
    pub(super) cursor: Position,
    /// Rows up to this `seq` may have been sent before.
    sent_before: u64,
    /// Deliveries that have been sent and are not complete, and the sum of their bytes.
    pub(super) in_flight: VecDeque<Open>,
    in_flight_bytes: usize,
    /// Deliveries without a row that wait for room in the window. They follow all rows.
    pub(super) rowless: VecDeque<Open>,
    /// The newest delivery before them.
    pub(super) before_rowless: Position,
    /// Whether its client is among the watched members of shared subscriptions.
    pub(super) is_watched: bool,
    pub(super) reading: Reading,
    /// Nothing is sent [before this batch is committed](Sessions::hold_queue).
    awaited: Option<BatchNo>,
}

/// A delivery in memory.
#[derive(Debug)]
pub(super) struct Open {
    pub(super) position: Position,
    /// Its packet identifier.
    pub(super) id: u16,
    pub(super) bytes: usize,
    /// `None` if it has a row.
    pub(super) rowless: Option<Arc<Rowless>>,
    /// Its row is an [`Attempt`].
    pub(super) needs_receipt: bool,
}

/// A row that has been added to a queue.
#[derive(Debug)]
pub struct Queued {
    pub(super) client: String,
    pub(super) position: Position,
    /// The `seq` of the row before it, and its content, if it may be sent without being read.
    pub(super) next: Option<(u64, QueueRow)>,
}

impl Queue {
    /// How many more deliveries may be in flight.
    pub(super) fn room(&self, window: u16) -> usize {
        match self.in_flight_bytes {
            0..IN_FLIGHT_BYTES_MAX if self.awaited.is_none() => {
                usize::from(window).saturating_sub(self.in_flight.len())
            }
            _ => 0,
        }
    }

    /// How many more bytes may be in flight, one message more or less.
    pub(super) fn room_in_bytes(&self) -> usize {
        IN_FLIGHT_BYTES_MAX.saturating_sub(self.in_flight_bytes)
    }

    /// No row comes after this position.
    pub(super) fn end_of_rows(&self) -> Position {
        if self.rowless.is_empty() {
            self.last
        } else {
            self.before_rowless
        }
    }

    fn may_send(&self, id: u16, window: u16) -> bool {
        self.room(window) > 0 && self.in_flight.iter().all(|open| open.id != id)
    }

    fn sends(&mut self, open: Open) {
        (self.cursor, self.in_flight_bytes) = (open.position, self.in_flight_bytes + open.bytes);
        self.in_flight.push_back(open);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.cursor.seq >= self.last.seq && self.awaited.is_none()
    }

    /// Whether all its deliveries are committed rows, and nothing is under way for it.
    pub(super) fn is_in_rows(&self) -> bool {
        self.committed >= self.last.seq && self.awaited.is_none() && !matches!(self.reading, Reading::Asked(_))
    }

    /// No delivery with a lower `seq` is in it.
    pub(super) fn first_seq(&self) -> u64 {
        self.in_flight
            .front()
            .map_or(self.cursor.seq + 1, |first| first.position.seq)
    }

    /// The unsent rows are those after the first position, up to the second.
    pub(super) fn unsent(&self) -> (Position, Position) {
        (self.cursor, self.end_of_rows())
    }

    /// Deliveries in flight, and bytes that wait behind them.
    pub(super) fn backlog(&self) -> (usize, u64) {
        (
            self.in_flight.len(),
            self.last.offset.saturating_sub(self.cursor.offset),
        )
    }
}

/// A cursor from which this row is the next.
fn before(position: Position) -> Position {
    let seq = position.seq.saturating_sub(1);
    Position { seq, ..position }
}

impl Client {
    /// The highest `seq` that may have been sent.
    pub(super) fn sent(&self) -> u64 {
        self.queue
            .as_ref()
            .map_or(0, |queue| queue.sent_before.max(queue.cursor.seq))
    }

    /// Everything that is not complete is to be sent again, up to `sent_before` as a duplicate.
    pub(super) fn rewind(&mut self, sent_before: u64) {
        if let Some(queue) = &mut self.queue {
            queue.sent_before = sent_before;
            (queue.in_flight_bytes, queue.reading) = (0, Reading::Changed);
            if let Some(first) = std::mem::take(&mut queue.in_flight).front() {
                queue.cursor = before(first.position);
            }
        }
    }

    /// Takes a row of its queue from the store or from a backup. The first and the last one are enough.
    pub(super) fn take_queued(&mut self, position: Position) {
        let cursor = self.queue.as_ref().map_or(position, |queue| queue.cursor);
        let queue = self.queue.get_or_insert_default();
        (queue.cursor, queue.last) = (cursor.min(before(position)), queue.last.max(position));
        (queue.committed, queue.sent_before) = (queue.last.seq, queue.last.seq);
        self.last_id = queue.last.id;
    }

    /// Takes the next position in its queue for a delivery of so many bytes. Returns the `seq` before it, too.
    pub(super) fn append(&mut self, seq: u64, bytes: usize) -> (u64, Position) {
        // Reads begin here, not among the deleted rows before.
        let id = self.last_id;
        let start = before(Position { seq, offset: 0, id });
        let queue = self.queue.get_or_insert_with(|| {
            Box::new(Queue {
                last: start,
                cursor: start,
                ..Queue::default()
            })
        });
        self.last_id = counted_after(self.last_id, 1);
        let position = Position {
            seq,
            offset: queue.last.offset + bytes as u64,
            id: self.last_id,
        };
        (std::mem::replace(&mut queue.last, position).seq, position)
    }

    /// The next delivery without a row, if all rows are sent and it has room in the window.
    pub(super) fn next_rowless(&self) -> Option<(Position, &QueueRow)> {
        let queue = self
            .queue
            .as_ref()
            .filter(|it| it.cursor.seq >= it.before_rowless.seq)?;
        let next = queue
            .rowless
            .front()
            .filter(|next| queue.may_send(next.id, self.window))?;
        Some((next.position, &next.rowless.as_ref()?.row))
    }

    /// Sends [that one](Self::next_rowless).
    pub(super) fn send_rowless<O>(&mut self, permit: &ReadPermit<'_, O>, engine: &mut Engine) {
        if let Some(open) = self.queue.as_mut().and_then(|queue| queue.rowless.pop_front()) {
            let delivery = Delivery {
                seq: open.position.seq,
                id: open.id.into(),
                dup: open
                    .rowless
                    .as_ref()
                    .is_some_and(|it| self.may_have_had(it.row.first_sent_in)),
                has_no_row: true,
                ..open
                    .rowless
                    .as_ref()
                    .map(|it| it.row.delivery(permit))
                    .unwrap_or_default()
            };
            engine.defer(notice_to(self.edge, self.conn, Notice::Deliver(delivery)));
            if let Some(queue) = &mut self.queue {
                queue.sends(open);
            }
        }
    }
}

impl Sessions {
    /// Sends nothing to a client until the rows that were just taken out of its queue are gone for good. A next leader
    /// might find them there, and an edge that has had a later delivery would take them for repeats.
    pub(super) fn hold_queue(&mut self, name: &str, engine: &mut Engine, io: &mut Io<'_>) {
        if let Some(queue) = self.clients.if_awake_mut(name).and_then(|client| client.queue.as_mut()) {
            queue.awaited = Some(engine.pipeline().waits_for(None));
        }
        let mut transaction = Transaction::of_shard();
        transaction.cause(Task::SendQueue(name.to_owned()));
        engine.finish(transaction, io);
    }

    /// Ends [`Self::hold_queue`] if its batch is committed.
    pub(crate) fn release_queue(&mut self, name: &str, engine: &Engine) {
        if let Some(client) = self.clients.if_awake_mut(name)
            && let Some(queue) = &mut client.queue
        {
            queue.awaited.take_if(|batch| engine.pipeline().is_committed(*batch));
            client.queue.take_if(|queue| queue.is_empty());
        }
    }
}

/// Bytes that a delivery takes of a client's queue.
pub(super) fn bytes_of(row: &QueueRow, name: &str) -> usize {
    row.encoded_len() + name.len() + size_of::<Position>()
}

impl MqttService<'_> {
    /// Adds a row to a session's queue, whose payload may be one `for_many`. Returns whether there is a session with
    /// room. The session has no [waiting delivery without a row](Self::make_way_for_rows).
    pub(super) fn queue_for_client<O>(
        &mut self,
        batch: &mut Batch,
        permit: &ReadPermit<'_, O>,
        row: QueueRow,
        for_many: bool,
        io: &mut Io<'_>,
    ) -> bool {
        let (name, seq) = (permit.account(), self.engine.stamp(io).0);
        let Some(client) = self.mqtt.sessions.wake(self.engine, name, io) else {
            return false;
        };
        let backlog = client.queue.as_ref().map_or(0, |queue| queue.backlog().1);
        if backlog > self.engine.config().limits.mqtt.queue_bytes_max as u64 {
            io.count_refusal(RefusalReason::MqttQueueFull);
            self.mqtt
                .sessions
                .tally
                .count(name, heronry_broker_engine::quotas::Figure::MessagesDropped, 1);
            self.engine.count_loss(Loss::MqttQueueFull, name, 1, io);
            return false;
        }
        let (after, position) = client.append(seq, bytes_of(&row, name));
        if row.share.is_some() {
            self.mqtt.sessions.watch(name);
        }
        self.put_queue_row(batch, (name, position), &row, for_many, io);
        if self.engine.is_traced() {
            self.engine.trace_client("queued", name, row.message.as_ref(), io.now);
        }
        let queued = Queued {
            client: name.to_owned(),
            position,
            next: Some((after, row)),
        };
        batch.transaction.cause(Task::Queued(Box::new(queued)));
        true
    }

    /// The row is sent without being read, if it is the next.
    pub(crate) fn queue_row_committed(&mut self, queued: Queued, io: &mut Io<'_>) {
        let Queued { client, position, next } = queued;
        let receiver = self.mqtt.sessions.clients.if_awake_mut(&client);
        let is_inherited = receiver.as_ref().is_some_and(|it| it.state == super::State::Inherited);
        let Some(queue) = receiver.and_then(|client| client.queue.as_mut()) else {
            return;
        };
        queue.committed = queue.committed.max(position.seq);
        if is_inherited {
            return self.inherit_connection(&client, io);
        }
        let has_more = !queue.rowless.is_empty();
        match next.filter(|(after, _)| (*after..position.seq).contains(&queue.cursor.seq)) {
            Some((_, row)) => {
                if self.send_rows(&client, [(position, row)], io) && has_more {
                    self.send_waiting_rowless(&client, io);
                }
            }
            None => self.send_queue(&client, io),
        }
    }

    /// Sends waiting deliveries, as far as the client's window allows.
    pub(crate) fn send_queue(&mut self, name: &str, io: &mut Io<'_>) {
        self.send_queue_from(name, true, io);
    }

    /// As [`Self::send_queue`]. Unless it `may_ask` the session's actor, its first read is the shard's in any case.
    pub(super) fn send_queue_from(&mut self, name: &str, mut may_ask: bool, io: &mut Io<'_>) {
        while let Some(client) = self.mqtt.sessions.connected_if_awake(name)
            && let Some(queue) = client.queue.as_mut().filter(|queue| queue.cursor.seq < queue.committed)
            && let room @ 1.. = queue.room(client.window)
        {
            if std::mem::replace(&mut may_ask, true) && queue.is_long(room, self.engine) {
                return queue.ask_actor(name, room, self.engine, io);
            }
            let limit = room.min(self.engine.config().limits.drain_rows.max(1));
            let Some(rows) = read_queue(self.engine, name, queue.cursor.seq, limit, io) else {
                return;
            };
            if rows.is_empty() {
                // The last rows have been handed on.
                queue.cursor = queue.cursor.max(queue.end_of_rows());
                client.queue.take_if(|queue| queue.is_empty());
            }
            if !self.send_rows(name, rows, io) {
                break;
            }
        }
        self.send_waiting_rowless(name, io);
    }

    /// Sends the next rows, and returns whether to continue at once. Those that have expired or may no longer be read
    /// are deleted, and sending then continues after that commit.
    pub(super) fn send_rows(
        &mut self,
        name: &str,
        rows: impl IntoIterator<Item = (Position, QueueRow)>,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(client) = self.mqtt.sessions.connected_if_awake(name) else {
            return false;
        };
        let Some(mut queue) = client.queue.take() else {
            return false;
        };
        let (start, mut expired, mut withheld) = (queue.cursor, Vec::new(), Vec::new());
        let mut hands_on = false;
        for (position, mut row) in rows {
            let id = id_of(position, &row);
            if position.seq > queue.committed || !queue.may_send(id, client.window) {
                break;
            }
            let dup = position.seq <= queue.sent_before || client.may_have_had(row.first_sent_in);
            // A row without a message stands for a PUBREL.
            let has_message = row.message.is_some();
            let is_open = dup && row.message.as_ref().is_some_and(|message| message.qos == 2);
            let is_old = position.seq < client.connection;
            let is_outdated = is_outdated(self.engine, name, &row, is_old, is_open, io);
            let ask = || {
                client
                    .may_get_row(self.engine, (name, position), (&row, Some(position)), Asking::Again, io)
                    .ok()
            };
            let permit = (has_message && !is_outdated).then(ask).flatten();
            if has_message && permit.is_none() {
                let row = std::mem::take(&mut row);
                hands_on |= row.share.is_some() && !is_open;
                withheld.push(Withheld {
                    position,
                    row,
                    is_old,
                    is_open,
                });
                if !is_open {
                    queue.cursor = position;
                    continue;
                }
            }
            if hands_on {
                break;
            }
            // §4.3.3: a message whose delivery has begun does not expire.
            let has_expired = row
                .message
                .as_mut()
                .is_some_and(|message| !message.age(position.seq, io.now))
                && !dup;
            let Ok(is_whole) = load_payload(self.engine, &mut row, io) else {
                break;
            };
            if has_expired || !is_whole {
                queue.cursor = position;
                expired.push(Write::Delete(position.key(self.engine, name)));
                continue;
            }
            queue.sends(Open {
                position,
                id,
                bytes: row.encoded_len(),
                rowless: None,
                needs_receipt: Attempt::of(&row.commands).is_some(),
            });
            let delivery = Delivery {
                seq: position.seq,
                id: id.into(),
                dup,
                ..permit.map(|permit| row.into_delivery(&permit)).unwrap_or_default()
            };
            self.engine.defer(client.notice(Notice::Deliver(delivery)));
        }
        let has_moved = queue.cursor != start;
        client.queue = Some(queue).filter(|queue| hands_on || !queue.is_empty());
        let goes_on = has_moved && withheld.is_empty();
        if !withheld.is_empty() {
            self.withhold(name, withheld, io);
        }
        if expired.is_empty() {
            return goes_on;
        }
        self.engine
            .count_loss(Loss::MqttMessageExpired, name, expired.len() as u64, io);
        let mut transaction = transaction_of(name);
        transaction.writes.extend(expired);
        transaction.cause(Task::SendQueue(name.to_owned()));
        self.engine.finish(transaction, io);
        false
    }

    /// PUBREC. PUBREL leaves when the message can never be sent again.
    pub(super) fn delivery_received(&mut self, name: &str, seq: u64, io: &mut Io<'_>) {
        let Some(client) = self.mqtt.sessions.clients.if_awake(name) else {
            return;
        };
        let mut in_flight = client.queue.iter().flat_map(|queue| &queue.in_flight);
        let Some(&Open {
            position,
            id,
            needs_receipt,
            ..
        }) = in_flight.find(|open| open.position.seq == seq)
        else {
            return;
        };
        let release = Delivery {
            seq,
            id: id.into(),
            ..Delivery::default()
        };
        let (mut transaction, key) = (transaction_of(name), position.key(self.engine, name));
        if needs_receipt {
            let row = (name, client.connection, &key);
            send_receipt_for_row(self.engine, &mut transaction, row, Outcome::Acknowledged, io);
        }
        transaction.put(key, &QueueRow::default());
        transaction.cause(client.notice(Notice::Deliver(release)));
        self.engine.finish(transaction, io);
    }

    /// PUBACK and PUBCOMP.
    pub(super) fn deliveries_complete(&mut self, name: &str, complete: &Acknowledged, io: &mut Io<'_>) {
        self.engine
            .count_loss(Loss::MqttTooLarge, name, complete.too_large.into(), io);
        let Some(client) = self.mqtt.sessions.clients.if_awake_mut(name) else {
            return;
        };
        let Some(queue) = &mut client.queue else { return };
        // No effect depends on these deletions, so the account does not wait for them.
        let mut transaction = Transaction::of_shard();
        for seq in &complete.seqs {
            if let Ok(index) = queue.in_flight.binary_search_by_key(seq, |open| open.position.seq)
                && let Some(open) = queue.in_flight.remove(index)
            {
                queue.in_flight_bytes -= open.bytes;
                match open.rowless {
                    Some(rowless) => self.engine.defer(rowless.confirmation()),
                    None => {
                        let key = open.position.key(self.engine, name);
                        if open.needs_receipt {
                            // An edge reports one that it has skipped at once, so that is the last.
                            let is_skipped = complete.too_large > 0 && complete.seqs.last() == Some(seq);
                            let outcome = if is_skipped {
                                Outcome::TooLarge
                            } else {
                                Outcome::Acknowledged
                            };
                            let row = (name, client.connection, &key);
                            send_receipt_for_row(self.engine, &mut transaction, row, outcome, io);
                        }
                        transaction.delete(key);
                    }
                }
            }
        }
        let has_more = queue.cursor.seq < queue.last.seq;
        client.queue.take_if(|queue| queue.is_empty());
        let awaits_queue = matches!(&client.retrieval, Some(retrieval) if retrieval.awaits_queue);
        self.engine.finish(transaction, io);
        if has_more {
            self.send_queue(name, io);
        }
        if awaits_queue {
            self.retained_flushed(name, io);
        }
        self.want_records(name);
    }
}

/// Up to `limit` rows of a queue after `seq`, without their shared payloads; `None` if they cannot be read.
pub(super) fn read_queue(
    engine: &Engine,
    name: &str,
    seq: u64,
    limit: usize,
    io: &Io<'_>,
) -> Option<Vec<(Position, QueueRow)>> {
    let prefix = client_key(engine, Table::MqttQueue, name, &[]);
    let from = client_key(engine, Table::MqttQueue, name, &(seq + 1).to_be_bytes());
    let rows = engine.rows(io).scan(&prefix, &from, limit).map_err(unreadable).ok()?;
    let decoded =
        |(key, value): (Key, Value)| Some((Position::of_key(&key)?, QueueRow::decode(value).unwrap_or_default()));
    Some(rows.into_iter().filter_map(decoded).collect())
}
