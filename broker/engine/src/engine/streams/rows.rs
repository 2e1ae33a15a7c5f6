//! Keys and rows of streams. The catalog is in the shard's own slot, and the rows of parts are in its lasting one.
//!
//! The row of a record is its two running counts, as 8 bytes each, and then the [`Record`] without the time and the
//! part, which its key has. Such rows and the index of dead letters never enter the shard's overlay or caches: they
//! are read from the applied rows, and only there.

use prost::Message as _;

use super::PartId;
use crate::link::ShardId;
use crate::link::streams::{Change, Record};
use crate::rows::damaged_row;
use crate::tables::{OnRestore, OwnSlot, Table, key};
use heronry_rows::{Key, RowsError, Value, Write};

/// The bytes before the record in its row.
pub(super) const HEADER_BYTES: usize = 16;

/// A place in a part: right after the record of a time. The difference of two marks is what lies between them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Mark {
    /// The time of that record; 0 before the first.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The records that the part has ever taken up to here, without dead letters.
    #[prost(uint64, tag = "2")]
    pub records: u64,
    /// The bytes of their keys and rows, with dead letters.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
}

/// A record as it is read.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The place right after it.
    pub mark: Mark,
    /// Its content.
    pub record: Record,
}

impl Mark {
    /// The mark of a record's row.
    pub(super) fn of_row(key: &[u8], row: &[u8]) -> Option<Self> {
        let (records, rest) = row.split_first_chunk()?;
        Some(Self {
            at: time_in(key)?,
            records: u64::from_be_bytes(*records),
            bytes: u64::from_be_bytes(*rest.first_chunk()?),
        })
    }
}

impl Stored {
    /// The record in a row. Its payload shares the row's bytes.
    ///
    /// # Errors
    /// When the row is damaged.
    pub(crate) fn of_row(key: &[u8], row: &Value) -> Result<Self, RowsError> {
        let read = || {
            let mark = Mark::of_row(key, row)?;
            let mut record = Record::decode(row.slice(HEADER_BYTES..)).ok()?;
            (record.at, record.part) = (mark.at, part_in(key)?.part);
            Some(Self { mark, record })
        };
        read().ok_or_else(|| damaged_row(key))
    }
}

/// The publisher in a record's row, where it is the first field.
pub(super) fn publisher_in(row: &[u8]) -> Option<&[u8]> {
    let mut rest = row.get(HEADER_BYTES..)?.strip_prefix(b"\x1a")?;
    let bytes = prost::decode_length_delimiter(&mut rest).ok()?;
    rest.get(..bytes)
}

/// The row of a record after its [erasure](Record::is_erased). It keeps the running counts.
pub fn erased(row: &[u8]) -> Option<Value> {
    let blank = Record {
        dead_letter: Some(Box::default()),
        ..Record::default()
    };
    Some([row.get(..HEADER_BYTES)?, &blank.encode_to_vec()].concat().into())
}

/// The key of a row that belongs to a part. The rows of a table with [`OnRestore::WithPart`] have such keys: they are
/// deleted with their stream, and restored to the shard that has their part then.
pub fn part_key(table: Table, shard: ShardId, id: PartId, rest: &[u8]) -> Key {
    let parts = [&id.stream.to_be_bytes()[..], &id.part.to_be_bytes(), rest];
    key(OwnSlot::lasting(shard).number(), table, &parts)
}

/// The part in a [`part_key`].
pub fn part_in(key: &[u8]) -> Option<PartId> {
    let (stream, rest) = key.get(3..)?.split_first_chunk()?;
    Some(PartId {
        stream: u64::from_be_bytes(*stream),
        part: u32::from_be_bytes(*rest.first_chunk()?),
    })
}

/// The time in the key of a record, or of its entry in the index of dead letters.
pub fn time_in(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}

/// The deletions of all rows that a shard has of a stream.
pub(super) fn deletions(shard: ShardId, stream: u64) -> impl Iterator<Item = Write> {
    let tables = Table::ALL.iter().copied();
    let bound = move |table, stream: u64| key(OwnSlot::lasting(shard).number(), table, &[&stream.to_be_bytes()]);
    tables
        .filter(|table| table.on_restore() == OnRestore::WithPart)
        .map(move |table| Write::DeleteRange(bound(table, stream), bound(table, stream.saturating_add(1))))
}

/// The key of the entry that a change puts or removes. A domain's streams sort before its consumers and sinks.
pub(super) fn catalog_key(slot: OwnSlot, domain: &str, change: &Change) -> Option<Key> {
    let (kind, stream, name) = match change {
        Change::PutStream(stream) => (1, &*stream.name, ""),
        Change::RemoveStream(name) => (1, &**name, ""),
        Change::PutConsumer(consumer) => (2, &*consumer.stream, &*consumer.name),
        Change::RemoveConsumer(consumer) => (2, &*consumer.stream, &*consumer.name),
        Change::PutSink(sink) => (3, "", &*sink.name),
        Change::RemoveSink(name) => (3, "", &**name),
        Change::Seek(_) | Change::ControlSink(_) => return None,
    };
    let parts: [&[u8]; 5] = [domain.as_bytes(), &[0, kind], stream.as_bytes(), &[0], name.as_bytes()];
    Some(key(slot.number(), Table::StreamCatalog, &parts))
}

/// The domain in the key of an entry of the catalog.
pub fn domain_in(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(3..)?.split(|byte| *byte == 0).next()?).ok()
}
