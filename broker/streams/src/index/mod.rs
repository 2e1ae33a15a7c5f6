//! Index of a part's records by publisher (`docs/decisions/0063-index-by-publisher.md`).
//!
//! An *entry* has the digests of a record's account and publisher, and its time. `writing` follows the committed records:
//! it puts their entries into *recent* rows, and merges those into a *run*, which has a row for each *bucket* of
//! accounts. `searching` reads one bucket, then the recent rows, and then the records that have no entry yet.

mod searching;
mod writing;

pub(crate) use searching::{records_after, records_before};
pub(crate) use writing::{Progress, Round};

use heronry_broker_engine::engine::streams::Part;
use heronry_broker_engine::rows::damaged_row;
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Rows, RowsError, Value};

/// The rows of a run. Keys depend on it, so no version may change it.
const BUCKETS: u16 = 512;

/// Stands for the bucket in the key of a recent row.
const RECENT: u16 = u16::MAX;

/// The digests of an account (4 bytes) and of a whole publisher (2), and a time (8).
type Entry = [u8; 14];

/// A row of the index: all entries of its bucket between two times, in their order.
#[derive(Debug)]
struct Span {
    after: u64,
    through: u64,
    entries: Value,
}

impl Span {
    fn of_row((key, row): (Key, Value)) -> Result<Self, RowsError> {
        let (after, through) = row
            .first_chunk()
            .zip(key.last_chunk())
            .ok_or_else(|| damaged_row(&key))?;
        Ok(Self {
            after: u64::from_be_bytes(*after),
            through: u64::from_be_bytes(*through),
            entries: row.slice(8..),
        })
    }

    fn entries(&self) -> &[Entry] {
        self.entries.as_chunks().0
    }
}

/// Up to `limit` rows of a bucket that end after a time.
fn spans_after(part: &Part, rows: &dyn Rows, bucket: u16, time: u64, limit: usize) -> Result<Vec<Span>, RowsError> {
    let from = key(part, bucket, time.saturating_add(1));
    let found = rows.scan(&from[..from.len() - 8], &from, limit)?;
    found.into_iter().map(Span::of_row).collect()
}

/// Up to `limit` rows of a bucket that end before a time, the latest first.
fn spans_before(part: &Part, rows: &dyn Rows, bucket: u16, time: u64, limit: usize) -> Result<Vec<Span>, RowsError> {
    let before = key(part, bucket, time);
    let found = rows.scan_back(&before[..before.len() - 8], &before, limit)?;
    found.into_iter().map(Span::of_row).collect()
}

fn key(part: &Part, bucket: u16, through: u64) -> Key {
    let rest = (u128::from(bucket) << 64 | u128::from(through)).to_be_bytes();
    part.key_with(Table::StreamIndex, &rest[6..])
}

/// The digests are FNV-1a, which no version may change.
fn entry(publisher: &[u8], at: u64) -> Entry {
    let (mut digest, mut of_account) = (0x811c_9dc5_u32, None);
    for &byte in publisher {
        if byte == b'/' {
            of_account.get_or_insert(digest);
        }
        digest = (digest ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    let mut entry = Entry::default();
    entry[..4].copy_from_slice(&of_account.unwrap_or(digest).to_be_bytes());
    entry[4..6].copy_from_slice(&(digest as u16).to_be_bytes());
    entry[6..].copy_from_slice(&at.to_be_bytes());
    entry
}

fn bucket_of(entry: &Entry) -> u16 {
    u16::from_be_bytes([entry[0], entry[1]]) % BUCKETS
}

fn time_of(&[_, _, _, _, _, _, time @ ..]: &Entry) -> u64 {
    u64::from_be_bytes(time)
}

/// Whether a record's publisher is the wanted one, or a client of the wanted account.
pub(crate) fn is_of(publisher: &str, wanted: &str) -> bool {
    publisher == wanted || publisher.split_once('/').is_some_and(|(account, _)| account == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digest of `foobar` is a test vector of FNV-1a.
    #[test]
    fn entries_stay_as_rows_have_them() {
        assert_eq!(entry(b"foobar", 7), *b"\xbf\x9c\xf9\x68\xf9\x68\0\0\0\0\0\0\0\x07");
        assert_eq!(entry(b"foobar/a/b", 7)[..4], entry(b"foobar", 7)[..4]);
        assert_eq!(bucket_of(&entry(b"foobar", 7)), 0x19c);
    }
}
