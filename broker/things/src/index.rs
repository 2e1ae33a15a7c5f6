//! Index of a shard's things: one table whose keys are a term followed by the key of the row that has it, and whose
//! values are that key.

use heronry_broker_engine::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;

/// What a term finds, with the parts that follow. The numbers are on disk.
#[derive(Clone, Copy, Debug)]
pub(super) enum By {
    /// (time): rows that expire then.
    Deadline = 1,
    /// (account): rows that change when it is removed.
    Mention = 2,
    /// (domain, digest of tags): the thing that they claim.
    Claim = 3,
    /// (domain, owner): its things.
    Owner = 4,
    /// (domain): public things.
    Public = 5,
    /// (domain, name, text): public things with that tag.
    TextTag = 6,
    /// (domain, name, number): likewise.
    NumberTag = 7,
    /// (domain, EUI-64): claimed things of that name.
    Eui64 = 8,
    /// (domain, owner): its open questions.
    Question = 9,
    /// (token): its certificate.
    Token = 10,
    /// (thing, topic): its descriptions of what it reports there.
    Report = 99,
    /// (thing, node, name): its description of that field or control.
    Control = 100,
    /// (domain, latitude): positions.
    Latitude = 11,
    /// (domain, whole degrees of latitude, longitude): positions.
    Band = 12,
    /// (domain, level, column, row): subscriptions to areas that touch the cell.
    Cell = 13,
    /// (service, rollout, phase, time): its things.
    Member = 105,
    /// (device, sender, idempotency key): its command.
    CommandKey = 120,
    /// The lines of devices with open commands.
    Line = 121,
}

/// A term, or the beginning of some. Terms sort as their parts do.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IndexTerm(Vec<u8>);

impl IndexTerm {
    pub(super) fn new(by: By) -> Self {
        Self(vec![by as u8])
    }

    /// `at` is in the shard's microseconds.
    pub(super) fn deadline(at: u64) -> Self {
        Self::new(By::Deadline).bytes(&at.to_be_bytes())
    }

    pub(super) fn mention(account: &str) -> Self {
        Self::new(By::Mention).text(account)
    }

    pub(super) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// XML has no zero bytes.
    pub(super) fn text(self, text: &str) -> Self {
        self.bytes(text.as_bytes()).bytes(&[0])
    }

    /// `number` is finite.
    pub(super) fn number(self, number: f64) -> Self {
        let bits = (number + 0.0).to_bits();
        let ordered = if bits >> 63 == 0 { bits | 1 << 63 } else { !bits };
        self.bytes(&ordered.to_be_bytes())
    }

    /// Sorts after all entries that begin with this term: no text, finite number or key begins with these bytes.
    pub(super) fn end(self) -> Self {
        self.bytes(&[0xff, 0xff])
    }

    /// All entries that begin with this term.
    pub(super) fn all(self) -> std::ops::Range<Self> {
        self.clone()..self.end()
    }

    pub(super) fn into_bytes(self) -> bytes::Bytes {
        self.0.into()
    }

    /// What the keys of its entries begin with.
    pub(super) fn prefix(&self, own: OwnSlot) -> Key {
        shard_key(Table::ThingIndex, own, &self.0)
    }

    /// The key of the entry for a row.
    pub(super) fn entry(self, own: OwnSlot, row: &[u8]) -> Key {
        self.bytes(row).prefix(own)
    }
}

/// The time of an entry, if it is a deadline.
pub(super) fn deadline_of(key: &[u8]) -> Option<u64> {
    let time = key
        .get(2..)?
        .strip_prefix(&[Table::ThingIndex as u8, By::Deadline as u8])?;
    time.first_chunk().map(|time| u64::from_be_bytes(*time))
}

/// The first key after this one.
pub(super) fn after(key: &[u8]) -> Key {
    [key, &[0]].concat().into()
}
