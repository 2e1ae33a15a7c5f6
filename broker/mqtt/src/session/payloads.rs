//! Shared payloads: the rows of many queues refer to one row of their shard for a large payload.
//!
//! A payload has lists of its holders, and a deadline at which it is removed if none of them needs it any more. The
//! deadline doubles its age, so a payload stays at most as long again as it was needed, and at most a day.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use prost::Message as _;

use crate::MqttService;
use crate::rows::{Position, client_key};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::mqtt::{Message, SECOND};
use heronry_broker_engine::rows::unreadable;
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::stanza::StanzaError;

/// Bytes of queue rows in one batch, one row more or less.
pub(super) const BATCH_BYTES: usize = 128 << 10;

/// A payload is shared if it has so many bytes, and its further copies would have so many together.
const WORTH: (usize, usize) = (256, 8 << 10);

/// Microseconds until a payload is looked at again, at least and at most.
const INTERVAL: (u64, u64) = (SECOND, 24 * 3600 * SECOND);

/// Payloads and holders that one tick looks at.
const SWEPT: (usize, usize) = (512, 2048);

/// The first byte of a key after the table: a payload by its id, a list of its holders by id and stamp, or its
/// deadline.
const PAYLOAD: u8 = b'p';
const HOLDERS: u8 = b'h';
const DEADLINE: u8 = b'd';

/// Bits of an id below its stamp. They hold the shard, so that ids stay distinct in a restore.
const SHARD_BITS: u32 = 12;

/// The queues that refer to a payload.
#[derive(Clone, PartialEq, prost::Message)]
struct HoldersRow {
    /// The highest `seq` with it, by client.
    #[prost(btree_map = "string, uint64", tag = "1")]
    clients: BTreeMap<String, u64>,
}

/// The id of the shared payload that a row is about, and the clients that it names as holders. `None` for a deadline.
pub fn payload_in(key: &[u8], row: &[u8]) -> Option<(u64, Vec<String>)> {
    let id = u64::from_be_bytes(*key.get(4..)?.first_chunk()?);
    match key[3] {
        HOLDERS => Some((id, HoldersRow::decode(row).ok()?.clients.into_keys().collect())),
        kind => (kind == PAYLOAD).then_some((id, Vec::new())),
    }
}

/// Queue rows that are being written: one batch, and the payloads of this and earlier ones.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) transaction: Transaction,
    bytes: usize,
    /// The id of each payload by its address in memory, which the held bytes keep from being used again.
    ids: HashMap<(usize, usize), (u64, Bytes)>,
    holders: BTreeMap<u64, HoldersRow>,
}

impl Batch {
    pub(super) fn new() -> Self {
        Self {
            transaction: Transaction::of_shard(),
            bytes: 0,
            ids: HashMap::new(),
            holders: BTreeMap::new(),
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    /// Counts bytes that the caller has added to the transaction.
    pub(super) fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
    }
}

/// Whether the queues of so many clients should share the payload of a message.
pub(super) fn is_worth_sharing(message: &Message, clients: usize) -> bool {
    message.payload.len() >= WORTH.0 && message.payload.len() * clients.saturating_sub(1) >= WORTH.1
}

fn key(engine: &Engine, kind: u8, numbers: &[u64]) -> Key {
    let rest = [kind]
        .into_iter()
        .chain(numbers.iter().flat_map(|number| number.to_be_bytes()));
    shard_key(Table::MqttPayload, engine.own_slot(), &Vec::from_iter(rest))
}

/// Puts a shared payload back into its message. Returns whether the message is whole.
///
/// # Errors
/// When the payload cannot be read now.
pub(super) fn load_payload(engine: &Engine, row: &mut QueueRow, io: &Io<'_>) -> Result<bool, StanzaError> {
    let Some((id, message)) = row.payload.take().zip(row.message.as_mut()) else {
        return Ok(true);
    };
    let Some(payload) = engine.rows(io).row(&key(engine, PAYLOAD, &[id])).map_err(unreadable)? else {
        tracing::error!(id, "the payload of a queued message is missing");
        return Ok(false);
    };
    (message.payload, row.payload_bytes) = (payload, 0);
    Ok(true)
}

impl MqttService<'_> {
    /// Whether the queue of a client may still have the row with this `seq`. One read tells that of a sleeping client.
    fn holds(&self, name: &str, seq: u64, io: &Io<'_>) -> bool {
        if let Some(client) = self.mqtt.sessions.clients.if_awake(name) {
            return client.queue.as_ref().is_some_and(|queue| queue.first_seq() <= seq);
        }
        let prefix = client_key(self.engine, Table::MqttQueue, name, &[]);
        let first = self.engine.scan_or_log(&prefix, &prefix, 1, io).pop();
        first
            .and_then(|(key, _)| Position::of_key(&key))
            .is_some_and(|first| first.seq <= seq)
    }

    /// Writes the row at a position of a client's queue. A payload that is `for_many` is written once.
    pub(super) fn put_queue_row(
        &mut self,
        batch: &mut Batch,
        (name, position): (&str, Position),
        row: &QueueRow,
        for_many: bool,
        io: &Io<'_>,
    ) {
        self.note_queue(&mut batch.transaction, name, io);
        let value = match &row.message {
            Some(message) if for_many => {
                let (id, mut row) = (self.share_payload(batch, &message.payload, io), row.clone());
                batch
                    .holders
                    .entry(id)
                    .or_default()
                    .clients
                    .insert(name.to_owned(), position.seq);
                row.message.iter_mut().for_each(|message| message.payload.clear());
                let is_metered = self.engine.feature_level() >= heronry_broker_engine::levels::TENANTS;
                QueueRow {
                    payload: Some(id),
                    payload_bytes: if is_metered { message.payload.len() as u64 } else { 0 },
                    ..row
                }
                .encode_to_vec()
            }
            _ => row.encode_to_vec(),
        };
        batch.bytes += value.len() + (1 + usize::from(for_many)) * (name.len() + size_of::<Position>());
        batch
            .transaction
            .put_bytes(position.key(self.engine, name), value.into());
    }

    fn share_payload(&mut self, batch: &mut Batch, payload: &Bytes, io: &Io<'_>) -> u64 {
        let address = (payload.as_ptr().addr(), payload.len());
        if let Some((id, _)) = batch.ids.get(&address) {
            return *id;
        }
        let id = (self.engine.stamp(io).0 << SHARD_BITS) | u64::from(self.engine.id().0);
        batch.ids.insert(address, (id, payload.clone()));
        batch.bytes += payload.len();
        batch
            .transaction
            .put_bytes(key(self.engine, PAYLOAD, &[id]), payload.clone());
        self.look_at_payload_after(&mut batch.transaction, id, INTERVAL.0, io);
        id
    }

    fn look_at_payload_after(&mut self, transaction: &mut Transaction, id: u64, micros: u64, io: &Io<'_>) {
        transaction.put_bytes(key(self.engine, DEADLINE, &[io.now.0 + micros, id]), Value::new());
        self.mqtt.sessions.payload_deadlines.note(io.now.0 + micros);
    }

    /// Takes the writes and effects of a batch, which is empty afterwards.
    fn take_batch(&mut self, batch: &mut Batch, io: &Io<'_>) -> Transaction {
        for (id, holders) in std::mem::take(&mut batch.holders) {
            let stamp = self.engine.stamp(io).0;
            batch.transaction.put(key(self.engine, HOLDERS, &[id, stamp]), &holders);
        }
        batch.bytes = 0;
        std::mem::replace(&mut batch.transaction, Transaction::of_shard())
    }

    /// Proposes a batch. Further rows may follow, and refer to the same payloads.
    pub(super) fn finish_batch(&mut self, batch: &mut Batch, io: &mut Io<'_>) {
        let transaction = self.take_batch(batch, io);
        self.engine.finish(transaction, io);
    }

    /// Makes a batch a part of a transaction.
    pub(super) fn merge_batch(&mut self, mut batch: Batch, transaction: &mut Transaction, io: &Io<'_>) {
        let part = self.take_batch(&mut batch, io);
        transaction.writes.extend(part.writes);
        transaction.effects.extend(part.effects);
    }

    /// Removes the payloads that are due and that no queue needs.
    pub(crate) fn sweep_payloads(&mut self, io: &mut Io<'_>) {
        if self.engine.restores_any() || self.engine.feature_level() < heronry_broker_engine::levels::SEQUENCER {
            return;
        }
        let (prefix, rows) = (key(self.engine, DEADLINE, &[]), self.engine.rows(io));
        let deadlines = self
            .mqtt
            .sessions
            .payload_deadlines
            .due(&prefix, &rows, io.now.0, SWEPT.0);
        let (mut transaction, mut budget) = (Transaction::of_shard(), SWEPT.1);
        for due in deadlines {
            let id = due.name.first_chunk().map_or(0, |id| u64::from_be_bytes(*id));
            match self.release_holders(&mut transaction, id, &mut budget, io) {
                None => break,
                Some(true) => transaction.delete(key(self.engine, PAYLOAD, &[id])),
                Some(false) => {
                    let age = io.now.0.saturating_sub(id >> SHARD_BITS);
                    self.look_at_payload_after(&mut transaction, id, age.clamp(INTERVAL.0, INTERVAL.1), io);
                }
            }
            transaction.delete(due.key);
        }
        self.engine.finish(transaction, io);
    }

    /// Removes the first lists of a payload's holders, as far as none of those needs it. Returns whether that was all;
    /// `None` if that is not known yet.
    fn release_holders(&self, transaction: &mut Transaction, id: u64, budget: &mut usize, io: &Io<'_>) -> Option<bool> {
        let prefix = key(self.engine, HOLDERS, &[id]);
        let mut from = prefix.clone();
        while *budget > 0 {
            let Some((list, row)) = self
                .engine
                .rows(io)
                .scan(&prefix, &from, 1)
                .map_err(unreadable)
                .ok()?
                .pop()
            else {
                return Some(true);
            };
            let clients = HoldersRow::decode(row).unwrap_or_default().clients;
            *budget = budget.saturating_sub(clients.len());
            if clients.iter().any(|(name, seq)| self.holds(name, *seq, io)) {
                return Some(false);
            }
            from = [&list[..], &[0]].concat().into();
            transaction.delete(list);
        }
        None
    }

    /// Restores a row of a shared payload. Every shard gets it, and removes it if none of its own queues needs it.
    /// `None`: the row is damaged.
    pub(crate) fn restore_payload(&mut self, former: &Key, value: &Value, io: &mut Io<'_>) -> Option<()> {
        let (rest, mut transaction) = (former.get(3..)?, Transaction::of_shard());
        let (kind, id) = (*rest.first()?, u64::from_be_bytes(*rest.get(1..)?.first_chunk()?));
        if kind == PAYLOAD {
            self.look_at_payload_after(&mut transaction, id, INTERVAL.0, io);
        }
        if kind != DEADLINE {
            transaction.put_bytes(
                shard_key(Table::MqttPayload, self.engine.own_slot(), rest),
                value.clone(),
            );
        }
        self.engine.finish(transaction, io);
        Some(())
    }
}
