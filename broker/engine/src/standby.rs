//! Standbys: the steps by which a shard takes the rows of another cluster as they are, and later serves them
//! (`docs/decisions/0064-continuous-backup.md`). Not below feature level 25. Every step may be repeated.

use bytes::Bytes;

use crate::link::ShardId;
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// Whether a shard serves its rows. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
pub enum State {
    /// It does.
    Serving = 0,
    /// It refuses logins until a backup is restored.
    Awaiting = 1,
    /// It is dormant, and takes the writes of a backup.
    Following = 2,
    /// It is dormant, because another cluster has taken over.
    Fenced = 3,
}

/// A step for one shard.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Request {
    /// A step that writes is refused if the shard has had one with a higher number.
    #[prost(uint64, tag = "1")]
    pub turn: u64,
    /// Without one, the shard only answers.
    #[prost(oneof = "Step", tags = "2, 3, 4, 5, 6")]
    pub step: Option<Step>,
}

/// What a [`Request`] asks.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Step {
    /// Changes the state. Only a shard without accounts begins to follow, and only a promotion ends that.
    #[prost(enumeration = "State", tag = "2")]
    Enter(i32),
    /// Commits writes as they are, while it follows. They must fit into an entry.
    #[prost(message, tag = "3")]
    Write(Writes),
    /// Keeps these bytes for later answers.
    #[prost(bytes = "bytes", tag = "4")]
    Note(Bytes),
    /// Reads a page of rows.
    #[prost(message, tag = "5")]
    Read(Reading),
    /// Ends [`State::Following`].
    #[prost(message, tag = "6")]
    Promote(Promotion),
}

/// Writes in their order.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Writes {
    /// A later one wins.
    #[prost(message, repeated, tag = "1")]
    pub all: Vec<RowWrite>,
}

/// A [`Write`] as a message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RowWrite {
    /// The row, or the first of a range.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Key,
    /// `None` deletes.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Value>,
    /// The end of a deleted range.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub end: Option<Key>,
}

/// Names a page of rows, in all slots that the shard has or could prepare for a split.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reading {
    /// The number of a table. Without one, the page has the first row of each slot.
    #[prost(uint32, optional, tag = "1")]
    pub table: Option<u32>,
    /// [`Answer::next`] of the page before, or nothing. From a [`staged_key`] on, only the shard's staged rows are read.
    #[prost(bytes = "bytes", tag = "2")]
    pub from: Key,
}

/// Where the numbers of a promoted shard go on.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Promotion {
    /// The highest term in the original.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// No stamp of the original is later, in microseconds since 1970.
    #[prost(uint64, tag = "2")]
    pub at: u64,
}

/// The answer to a [`Request`]. A dormant shard gives it to other requests too, with `is_refused`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// The state after the step.
    #[prost(enumeration = "State", tag = "1")]
    pub state: i32,
    /// The step does not fit the state, or has lost its turn.
    #[prost(bool, tag = "2")]
    pub is_refused: bool,
    /// Whether it could begin to follow. Only the answer to a request without a step says so.
    #[prost(bool, tag = "3")]
    pub is_empty: bool,
    /// Whether it refuses logins until a restore, by its state or its configuration.
    #[prost(bool, tag = "4")]
    pub awaits_restore: bool,
    /// The last [`Step::Note`].
    #[prost(bytes = "bytes", tag = "5")]
    pub note: Bytes,
    /// The page of a [`Step::Read`].
    #[prost(message, repeated, tag = "6")]
    pub rows: Vec<RowWrite>,
    /// Where the next page begins, if there is one.
    #[prost(bytes = "bytes", optional, tag = "7")]
    pub next: Option<Key>,
}

/// The rows as a dormant shard sees them: those of an empty one, but for its domains and the admin port.
pub struct Dormant<'a>(pub &'a dyn Rows);

impl State {
    /// Whether a shard in this state neither reads nor changes the rows of its devices.
    pub const fn is_dormant(self) -> bool {
        matches!(self, Self::Following | Self::Fenced)
    }
}

impl From<Write> for RowWrite {
    fn from(write: Write) -> Self {
        let (key, value, end) = match write {
            Write::Put(key, value) => (key, Some(value), None),
            Write::Delete(key) => (key, None, None),
            Write::DeleteRange(key, end) => (key, None, Some(end)),
        };
        Self { key, value, end }
    }
}

impl From<RowWrite> for Write {
    fn from(RowWrite { key, value, end }: RowWrite) -> Self {
        match (value, end) {
            (Some(value), _) => Self::Put(key, value),
            (None, Some(end)) => Self::DeleteRange(key, end),
            (None, None) => Self::Delete(key),
        }
    }
}

impl Dormant<'_> {
    /// Whether a dormant shard may change that row by itself.
    pub(crate) fn writes(key: &[u8]) -> bool {
        matches!(
            Table::of_key(key),
            Some(Table::Split | Table::Standby | Table::ApiKey | Table::AdminSession | Table::Audit)
        )
    }

    /// Whether it sees that row.
    pub(crate) fn sees(key: &[u8]) -> bool {
        Self::writes(key) || matches!(Table::of_key(key), Some(Table::Domain | Table::RevokedCertificate))
    }
}

impl Rows for Dormant<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        if Self::sees(key) { self.0.row(key) } else { Ok(None) }
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        match Self::sees(prefix) {
            true => self.0.scan(prefix, from, limit),
            false => Ok(Vec::new()),
        }
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        match Self::sees(prefix) {
            true => self.0.scan_back(prefix, before, limit),
            false => Ok(Vec::new()),
        }
    }
}

/// The key of a row with writes that a following shard keeps to be applied later.
pub fn staged_key(shard: ShardId, number: u64) -> Key {
    shard_key(Table::Standby, OwnSlot::lasting(shard), &number.to_be_bytes())
}

/// Whether a key is a [`staged_key`], or lies between two of them.
pub fn is_staged(key: &[u8]) -> bool {
    Table::of_key(key) == Some(Table::Standby) && key.len() > 3
}
