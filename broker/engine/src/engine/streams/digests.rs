//! Digests of recorded messages, by which a stream with `unique_by` recognizes repeats
//! (`docs/decisions/0041-streams.md`).
//!
//! A digest is a row in the batch of its record, and nothing of it is kept in memory. Its key has a *period* of twice the
//! window, so two reads find it and one range deletion removes all that have expired. It also has the slot of the
//! message's [home](Entry::home), which it follows in a split and a restore.

use std::hash::Hasher as _;

use prost::Message as _;
use siphasher::sip128::{Hasher128 as _, SipHasher13};

use super::rows::part_key;
use super::{Entry, PartId};
use crate::engine::{Engine, Io, Transaction};
use crate::link::mqtt::peer::account_of;
use crate::link::mqtt::{Message, SECOND};
use crate::link::streams::{Repeats, Stream, Unique, UniqueKey};
use crate::tables::{OwnSlot, Table, key};
use heronry_mqtt::{Properties, Property, Text, relay};
use heronry_rows::{Key, Rows as _, Value, Write};

/// Where the period begins and ends in a key, behind the table and the stream's id.
const PERIOD: std::ops::Range<usize> = 11..19;

impl Engine {
    /// Whether a stream has recorded this message within its window. If not, the transaction notes that it does now. If
    /// so, it counts the repeat: with that write its effects wait for a batch that follows the original's.
    ///
    /// A digest that cannot be read counts as missing, since a duplicate is better than a loss.
    pub(super) fn is_repeat(
        &self,
        transaction: &mut Transaction,
        (stream, unique): (&Stream, &Unique),
        (entry, slot): (&Entry<'_>, u16),
        io: &Io<'_>,
    ) -> bool {
        let Some(by) = unique.key() else { return false };
        // Not the shard's stamp, which stands still after a clock has been ahead.
        let (now, window) = (io.now.0, window(unique));
        let parts = [
            &stream.id.to_be_bytes()[..],
            &[0; 8],
            &slot.to_be_bytes(),
            &digest(entry, by),
        ];
        let mut key = Vec::from(key(self.own_slot().number(), Table::StreamDigest, &parts));
        let move_to = |key: &mut [u8], time: u64| key[PERIOD].copy_from_slice(&(time / (2 * window)).to_be_bytes());
        let rows = self.overlay.uncached(io.rows);
        // The clock of a former leader may have been ahead.
        let is_known = [now.saturating_sub(window), now + window].into_iter().any(|time| {
            move_to(&mut key, time);
            let row = rows
                .row(&key)
                .inspect_err(|error| tracing::error!(%error, "a digest cannot be read"));
            matches!(row, Ok(Some(row)) if number(&row).abs_diff(now) <= window)
        });
        move_to(&mut key, now);
        let key = Key::from(key);
        if !is_known && transaction.written(&key).is_none() {
            transaction.put_bytes(key, Value::copy_from_slice(&now.to_be_bytes()));
            return false;
        }
        // Equal payloads have equal keys, so only these few are decoded.
        let has_key = self.has_key(entry, by);
        self.count_repeat(transaction, PartId::of_shard(stream, self.id), has_key, io);
        has_key
    }

    /// The repeats that a part of this shard has met, if any.
    pub fn repeats(&self, id: PartId, io: &Io<'_>) -> Option<Repeats> {
        self.row_or_log(&part_key(Table::StreamRepeats, self.id, id, &[]), io)
    }

    /// Deletes the digests of a stream that have expired. Returns when to do so again; `None` if it has no digests.
    pub fn expire_digests(&mut self, stream: &Stream, io: &mut Io<'_>) -> Option<u64> {
        let (own, window) = (self.own_slot(), window(stream.unique.as_ref()?));
        let prefix = prefix(own, stream.id, &[]);
        let (first, _) = self.scan_or_log(&prefix, &prefix, 1, io).pop()?;
        let needed = io.now.0.saturating_sub(window) / (2 * window);
        let end = self::prefix(own, stream.id, &needed.to_be_bytes());
        if first < end {
            let mut transaction = Transaction::of_shard();
            transaction.writes.push(Write::DeleteRange(first, end));
            self.finish(transaction, io);
        }
        Some((needed + 1) * 2 * window + window)
    }

    fn has_key(&self, entry: &Entry<'_>, by: UniqueKey<'_>) -> bool {
        let message = entry.message;
        match by {
            UniqueKey::Pointer(pointer) => {
                let reader = self.config.reader_at(entry.domain, &message.topic);
                let is_key = |json: &str| matches!(json.as_bytes(), [b'-' | b'0'..=b'9', ..] | [b'"', _, _, ..]);
                reader.find(&message.payload, pointer).is_some_and(|json| is_key(&json))
            }
            UniqueKey::Property(name) => property(message, name).is_some_and(|it| !it.as_str().is_empty()),
            UniqueKey::Payload => !message.payload.is_empty(),
        }
    }

    fn count_repeat(&self, transaction: &mut Transaction, id: PartId, has_key: bool, io: &Io<'_>) {
        let key = part_key(Table::StreamRepeats, self.id, id, &[]);
        let former = match transaction.written(&key) {
            Some(Write::Put(_, row)) => Repeats::decode(&row[..]).ok(),
            _ => self.repeats(id, io),
        };
        let mut repeats = former.unwrap_or_default();
        repeats.skipped += u64::from(has_key);
        repeats.keyless += u64::from(!has_key);
        transaction.replace(key, &repeats);
    }
}

/// The stream's id and the slot of the home in the key of a digest. `rest` is that key after the table.
pub fn place_in(rest: &[u8]) -> Option<(u64, u16)> {
    let slot = rest.get(16..)?.first_chunk()?;
    Some((number(rest), u16::from_be_bytes(*slot)))
}

/// The deletion of all digests that a shard has of a stream.
pub(super) fn deletion(own: OwnSlot, stream: u64) -> Write {
    Write::DeleteRange(prefix(own, stream, &[]), prefix(own, stream.saturating_add(1), &[]))
}

fn prefix(own: OwnSlot, stream: u64, rest: &[u8]) -> Key {
    key(own.number(), Table::StreamDigest, &[&stream.to_be_bytes(), rest])
}

/// In microseconds.
fn window(unique: &Unique) -> u64 {
    unique.within.clamp(1, *Unique::WITHIN_RANGE.end()) * SECOND
}

fn number(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// What a repeat has in common with its original. Rows have it, so it is the same in all versions and on all processors.
fn digest(entry: &Entry<'_>, by: UniqueKey<'_>) -> [u8; 16] {
    let (message, mut hasher) = (entry.message, SipHasher13::new());
    // UTF-8 has none of the bytes that end the texts, and the topic is the last of these.
    let mut add = |text: &str, end: u8| {
        hasher.write(text.as_bytes());
        hasher.write_u8(end);
    };
    add(account_of(entry.publisher), 0xfc);
    if entry.is_relayed
        && let Some(origin) = property(message, relay::ORIGIN_PUBLISHER)
    {
        add(account_of(origin.as_str()), 0xfd);
    }
    if let UniqueKey::Property(name) = by
        && let Some(key) = property(message, name)
    {
        add(key.as_str(), 0xfe);
    }
    add(&message.topic, 0xff);
    hasher.write(&message.payload);
    hasher.finish128().as_bytes()
}

fn property(message: &Message, wanted: &str) -> Option<Text> {
    let properties = Properties::new(message.properties.clone()).ok()?;
    properties.iter().find_map(|property| match property {
        Property::User(name, value) if name.as_str() == wanted => Some(value),
        _ => None,
    })
}
