//! The queue of a session: a delivery with QoS 1 or 2 is a row from before it is sent until it is complete (§4.3,
//! §4.4).

use std::collections::VecDeque;

use prost::Message;

use super::{Client, Sessions, transaction_of};
use crate::engine::{Io, Loss, RefusalReason, Transaction};
use crate::link::mqtt::{Acknowledged, Delivery, Notice};
use crate::mqtt::rows::{Position, QueueRow, client_key};
use crate::mqtt::{MqttService, Task};
use crate::tables::Table;
use heronry_rows::{Value, Write};

/// Bytes in flight to one client, one message more or less.
const IN_FLIGHT_BYTES_MAX: usize = 512 << 10;

/// Rows that are read at once.
const ROWS: usize = 32;

/// A leader's state of a queue that is not empty.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The newest row.
    last: Position,
    /// Rows up to this `seq` are committed.
    committed: u64,
    /// Rows up to here have been sent on this connection, or are gone.
    cursor: Position,
    /// Rows up to this `seq` may have been sent before.
    sent_before: u64,
    /// Deliveries that have been sent and are not complete, with their bytes.
    in_flight: VecDeque<(Position, usize)>,
}

/// A row that has been added to a queue.
#[derive(Debug)]
pub(crate) struct Queued {
    client: String,
    /// The `seq` of the row before it.
    after: u64,
    position: Position,
    value: Value,
}

impl Queue {
    /// How many more deliveries may be in flight.
    fn room(&self, window: u16) -> usize {
        match self.in_flight.iter().map(|(_, bytes)| bytes).sum() {
            0..IN_FLIGHT_BYTES_MAX => usize::from(window).saturating_sub(self.in_flight.len()),
            _ => 0,
        }
    }

    fn uses(&self, id: u16) -> bool {
        self.in_flight.iter().any(|(position, _)| position.id == id)
    }

    fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.cursor.seq >= self.last.seq
    }

    /// The unsent rows are those after the first position, up to the second.
    pub(super) fn unsent(&self) -> (Position, Position) {
        (self.cursor, self.last)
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
            if let Some((first, _)) = std::mem::take(&mut queue.in_flight).front() {
                queue.cursor = before(*first);
            }
        }
    }
}

impl Sessions {
    /// Takes a row of a queue, in a new term or from a backup. The first and the last one are enough.
    pub(in crate::services::mqtt) fn load_queued(&mut self, name: &str, position: Position) {
        let Some(client) = self.clients.get_mut(name) else {
            return;
        };
        let cursor = client.queue.as_ref().map_or(position, |queue| queue.cursor);
        let queue = client.queue.get_or_insert_default();
        (queue.cursor, queue.last) = (cursor.min(before(position)), queue.last.max(position));
        queue.committed = queue.last.seq;
        client.last_id = queue.last.id;
    }
}

impl MqttService<'_> {
    /// Adds an encoded [`QueueRow`] to a session's queue. Returns the bytes written: none if there is no session or no
    /// room.
    pub(super) fn queue_for_client(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        value: Value,
        io: &mut Io<'_>,
    ) -> usize {
        let seq = self.engine.stamp(io).0;
        let Some(client) = self.mqtt.sessions.clients.get_mut(name) else {
            // Only the route of a shared subscription names a session that may be over.
            self.engine.count_loss(Loss::MqttSharedMember, name, 1, io);
            return 0;
        };
        let queue = client.queue.get_or_insert_with(|| {
            // Reads begin here, not among the deleted rows before.
            let start = before(Position { seq, offset: 0, id: 0 });
            Box::new(Queue {
                last: start,
                cursor: start,
                ..Queue::default()
            })
        });
        if queue.backlog().1 > self.engine.config().limits.mqtt.queue_bytes_max as u64 {
            io.count_refusal(RefusalReason::MqttQueueFull);
            self.engine.count_loss(Loss::MqttQueueFull, name, 1, io);
            return 0;
        }
        client.last_id = client.last_id.checked_add(1).unwrap_or(1);
        let bytes = value.len() + name.len() + size_of::<Position>();
        let position = Position {
            seq,
            offset: queue.last.offset + bytes as u64,
            id: client.last_id,
        };
        let after = std::mem::replace(&mut queue.last, position).seq;
        transaction.put_bytes(position.key(self.engine, name), value.clone());
        if self.engine.is_traced() {
            let message = QueueRow::decode(value.clone()).ok().and_then(|row| row.message);
            self.engine.trace_client("queued", name, message.as_ref(), io.now);
        }
        let queued = Queued {
            client: name.to_owned(),
            after,
            position,
            value,
        };
        transaction.cause(Task::Queued(Box::new(queued)));
        bytes
    }

    /// The row is sent without being read, if it is the next.
    pub(in crate::services::mqtt) fn queue_row_committed(&mut self, queued: Queued, io: &mut Io<'_>) {
        let Queued {
            client,
            after,
            position,
            value,
        } = queued;
        let receiver = self.mqtt.sessions.clients.get_mut(&*client);
        let Some(queue) = receiver.and_then(|client| client.queue.as_mut()) else {
            return;
        };
        queue.committed = queue.committed.max(position.seq);
        if !(after..position.seq).contains(&queue.cursor.seq) {
            return self.send_queue(&client, io);
        }
        self.send_rows(&client, [(position, value)], io);
    }

    /// Sends waiting rows, as far as the client's window allows.
    pub(in crate::services::mqtt) fn send_queue(&mut self, name: &str, io: &mut Io<'_>) {
        while let Some(client) = self.mqtt.sessions.connected(name)
            && let Some(queue) = client.queue.as_ref().filter(|queue| queue.cursor.seq < queue.committed)
            && let room @ 1.. = queue.room(client.window)
        {
            let prefix = client_key(self.engine, Table::MqttQueue, name, &[]);
            let from = client_key(
                self.engine,
                Table::MqttQueue,
                name,
                &(queue.cursor.seq + 1).to_be_bytes(),
            );
            let rows = self.engine.scan_or_log(&prefix, &from, room.min(ROWS), io).into_iter();
            let rows = rows.filter_map(|(key, value)| Some((Position::of_key(&key)?, value)));
            if !self.send_rows(name, rows, io) {
                return;
            }
        }
    }

    /// Sends the next rows, and returns whether to continue at once. Expired ones are deleted, and sending then
    /// continues after that commit.
    fn send_rows(&mut self, name: &str, rows: impl IntoIterator<Item = (Position, Value)>, io: &mut Io<'_>) -> bool {
        let Some(client) = self.mqtt.sessions.connected(name) else {
            return false;
        };
        let Some(mut queue) = client.queue.take() else {
            return false;
        };
        let (start, mut expired) = (queue.cursor, Vec::new());
        for (position, value) in rows {
            if position.seq > queue.committed || queue.room(client.window) == 0 || queue.uses(position.id) {
                break;
            }
            queue.cursor = position;
            let (bytes, dup) = (value.len(), position.seq <= queue.sent_before);
            let mut row = QueueRow::decode(value).unwrap_or_default();
            // §4.3.3: a message whose delivery has begun does not expire.
            let message = row.message.as_mut();
            if message.is_some_and(|message| !message.age(position.seq, io.now)) && !dup {
                expired.push(Write::Delete(position.key(self.engine, name)));
                continue;
            }
            queue.in_flight.push_back((position, bytes));
            let delivery = Delivery {
                seq: position.seq,
                id: position.id.into(),
                dup,
                ..row.into()
            };
            self.engine.defer(client.notice(Notice::Deliver(delivery)));
        }
        let has_moved = queue.cursor != start;
        client.queue = Some(queue).filter(|queue| !queue.is_empty());
        if expired.is_empty() {
            return has_moved;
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
        let Some(client) = self.mqtt.sessions.clients.get(name) else {
            return;
        };
        let mut in_flight = client.queue.iter().flat_map(|queue| &queue.in_flight);
        let Some(&(position, _)) = in_flight.find(|(position, _)| position.seq == seq) else {
            return;
        };
        let release = Delivery {
            seq,
            id: position.id.into(),
            ..Delivery::default()
        };
        let mut transaction = transaction_of(name);
        transaction.put(position.key(self.engine, name), &QueueRow::default());
        transaction.cause(client.notice(Notice::Deliver(release)));
        self.engine.finish(transaction, io);
    }

    /// PUBACK and PUBCOMP.
    pub(super) fn deliveries_complete(&mut self, name: &str, complete: &Acknowledged, io: &mut Io<'_>) {
        self.engine
            .count_loss(Loss::MqttTooLarge, name, complete.too_large.into(), io);
        let Some(client) = self.mqtt.sessions.clients.get_mut(name) else {
            return;
        };
        let Some(queue) = &mut client.queue else { return };
        // No effect depends on these deletions, so the account does not wait for them.
        let mut transaction = Transaction::of_shard();
        for seq in &complete.seqs {
            if let Ok(index) = queue.in_flight.binary_search_by_key(seq, |(position, _)| position.seq)
                && let Some((position, _)) = queue.in_flight.remove(index)
            {
                transaction.delete(position.key(self.engine, name));
            }
        }
        client.queue.take_if(|queue| queue.is_empty());
        let awaits_queue = matches!(&client.retrieval, Some(retrieval) if retrieval.awaits_queue);
        self.engine.finish(transaction, io);
        self.send_queue(name, io);
        if awaits_queue {
            self.retained_flushed(name, io);
        }
    }
}
