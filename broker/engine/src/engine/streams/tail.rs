//! The tail of a part: its last records, by the MQTT client that has sent them. It tells whether a message that is sent
//! again on another connection (MQTT §4.4) is recorded already.
//!
//! The same packet identifier, topic and payload do not prove that: a client may use an identifier again as soon as it
//! is acknowledged. So a record counts only if the client's identifiers ascend from the record before it to its last
//! one. Then the client has not come round to that identifier again.
//!
//! The tail of a part that a split has added goes on in its ancestors, whose shards read the slices.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use prost::Message as _;

use super::rows::{HEADER_BYTES, Mark, time_in};
use super::{Part, PartId};
use crate::link::ShardId;
use crate::link::mqtt::Message;
use crate::rows::damaged_row;
use crate::tables::Table;
use heronry_rows::{Rows, RowsError};

/// The records, and their bytes, after which no older ones are read. Newer ones may double that.
const RECORDS_MAX: u64 = 128 << 10;
const BYTES_MAX: u64 = 256 << 20;

/// Rows that are read at once, and the rows and bytes after which a slice ends.
const ROWS: usize = 32;
const SLICE: (u64, u64) = (1024, 1 << 20);

/// A client's records that are looked at for one message. No client has more in flight.
const IN_FLIGHT_MAX: usize = 4096;

/// The field of a record's row that has the packet identifier. It is no part of the record.
pub(super) const PACKET_ID_TAG: u32 = 270;

/// What has been read of a part.
#[derive(Debug)]
pub struct Tail {
    /// The packet identifier and the digest of each message, by the digest of its client and its time.
    sent: BTreeMap<(u64, u64), (u16, u64)>,
    /// All records from this time up to that mark are read.
    oldest: u64,
    newest: Mark,
    /// Their number, and their bytes.
    size: (u64, u64),
    /// How many ancestors are read, and the time before which the next one is not.
    inherited: (usize, u64),
}

/// A slice of a tail from an ancestor of its part: the first four fields ask for it. Not below feature level 15.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Inheritance {
    #[prost(uint64, tag = "1")]
    stream: u64,
    #[prost(uint32, tag = "2")]
    part: u32,
    #[prost(uint32, tag = "3")]
    ancestor: u32,
    #[prost(uint64, tag = "4")]
    before: u64,
    /// The next `before`; 0 if older records are deleted or cannot be read.
    #[prost(uint64, tag = "5")]
    next: u64,
    /// The ancestor has no older record.
    #[prost(bool, tag = "6")]
    is_last: bool,
    /// The records that were read, and their bytes.
    #[prost(uint64, tag = "7")]
    records: u64,
    #[prost(uint64, tag = "8")]
    bytes: u64,
    /// Four numbers for each entry of [`Tail::sent`].
    #[prost(fixed64, repeated, tag = "9")]
    sent: Vec<u64>,
}

/// A message with the DUP flag.
#[derive(Clone, Copy, Debug)]
pub struct Resent {
    client: u64,
    id: u16,
    message: u64,
    /// When its session and its connection began.
    session: u64,
    /// When the connection began on which it has come again.
    pub connection: u64,
}

/// The records that a tail lacks for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// Those after the ones that it has.
    Newer,
    /// Those before them.
    Older,
    /// Those of an ancestor.
    Inherited,
}

/// The next records for a tail, which are read beside the shard's thread.
#[derive(Debug)]
pub struct Slice {
    part: Part,
    lack: Lack,
    read: Tail,
}

/// The fields of a record's row that a tail needs.
#[derive(prost::Message)]
struct SentRow {
    #[prost(bytes = "bytes", tag = "3")]
    publisher: bytes::Bytes,
    #[prost(message, required, tag = "4")]
    message: Message,
    #[prost(uint32, tag = "270")]
    packet_id: u32,
}

impl Resent {
    /// The message of the client at a full JID, whose session and connection began at these times.
    pub fn new(client: &str, id: u32, message: &Message, (session, connection): (u64, u64)) -> Self {
        Self {
            client: digest(client.as_bytes()),
            id: id as u16,
            message: digest_of(message),
            session,
            connection,
        }
    }
}

impl Tail {
    /// A tail of which nothing is read.
    pub fn of(part: &Part) -> Self {
        Self {
            sent: BTreeMap::new(),
            oldest: part.committed.at + 1,
            newest: part.committed,
            size: (0, 0),
            inherited: (0, u64::MAX),
        }
    }

    /// How many messages it keeps in memory.
    pub fn messages(&self) -> usize {
        self.sent.len()
    }

    /// Whether the part has surely recorded a message. The records of the client's former connections are committed.
    ///
    /// # Errors
    /// The records that have to be read first.
    pub fn has(&self, part: &Part, resent: &Resent) -> Result<bool, Lack> {
        if self.newest.at < part.committed.at.min(resent.connection) {
            return Err(Lack::Newer);
        }
        let sent = self
            .sent
            .range((resent.client, resent.session)..=(resent.client, u64::MAX));
        let is_full = self.size.0 >= RECORDS_MAX || self.size.1 >= BYTES_MAX;
        let is_whole = is_full || part.first_at == 0 || self.oldest <= part.first_at.max(resent.session);
        let is_in_session = |(_, next): (ShardId, Inheritance)| next.before > resent.session;
        match is_among(sent.rev().map(|(_, sent)| *sent), (resent.id, resent.message)) {
            None if !is_whole => Err(Lack::Older),
            None if !is_full && self.next_inheritance(part).is_some_and(is_in_session) => Err(Lack::Inherited),
            found => Ok(found == Some(true)),
        }
    }

    /// What an ancestor's shard is asked for next. Deleted records would leave a gap, so the tail ends at them.
    pub fn next_inheritance(&self, part: &Part) -> Option<(ShardId, Inheritance)> {
        let (read, before) = self.inherited;
        let &(ancestor, shard) = part.ancestors.get(read).filter(|_| part.floor.at == 0)?;
        let question = Inheritance {
            stream: part.id.stream,
            part: part.id.part,
            ancestor,
            before: match part.first_at {
                0 => before,
                first_at => before.min(first_at),
            },
            ..Inheritance::default()
        };
        Some((shard, question))
    }

    /// Takes an ancestor's slice. Returns `false` for a repeat.
    pub fn inherit(&mut self, part: &Part, slice: &Inheritance) -> bool {
        let (read, before) = self.inherited;
        let is_of_next = part.ancestors.get(read).is_some_and(|next| next.0 == slice.ancestor);
        if !is_of_next || slice.before > before {
            return false;
        }
        for &[client, at, id, message] in slice.sent.as_chunks::<4>().0 {
            self.sent.insert((client, at), (id as u16, message));
        }
        self.inherited = (read + usize::from(slice.is_last), slice.next);
        self.size = (self.size.0 + slice.records, self.size.1 + slice.bytes);
        true
    }

    /// The slice that reads what is lacking of its own part. A tail that would grow too long begins anew.
    pub fn next_slice(&mut self, part: &Part, mut lack: Lack) -> Slice {
        let is_too_long = self.size.0 + part.committed.records - self.newest.records > 2 * RECORDS_MAX
            || self.size.1 + part.committed.bytes - self.newest.bytes > 2 * BYTES_MAX;
        if lack == Lack::Newer && is_too_long {
            (*self, lack) = (Self::of(part), Lack::Older);
        }
        let read = Self {
            sent: BTreeMap::new(),
            size: (0, 0),
            ..*self
        };
        let part = part.clone();
        Slice { part, lack, read }
    }

    /// Takes the last slice that it has given out.
    pub fn add(&mut self, Slice { read, .. }: Slice) {
        self.sent.extend(read.sent);
        (self.oldest, self.newest) = (read.oldest, read.newest);
        self.size = (self.size.0 + read.size.0, self.size.1 + read.size.1);
    }
}

impl Inheritance {
    /// The part that asks, and the ancestor.
    pub fn parts(&self) -> [PartId; 2] {
        let stream = self.stream;
        [self.part, self.ancestor].map(|part| PartId { stream, part })
    }

    /// The slice that answers it.
    pub fn slice_of(&self, ancestor: &Part) -> Slice {
        let mut tail = Tail::of(ancestor);
        tail.oldest = tail.oldest.min(self.before);
        tail.next_slice(ancestor, Lack::Older)
    }

    /// The answer, when that slice is read.
    pub fn with(self, Slice { part, read, .. }: Slice) -> Self {
        let (sent, is_last) = (read.sent.into_iter(), read.oldest == 0);
        let sent = sent.flat_map(|((client, at), (id, message))| [client, at, id.into(), message]);
        Self {
            next: if is_last && part.floor.at == 0 {
                self.before
            } else {
                read.oldest
            },
            is_last,
            records: read.size.0,
            bytes: read.size.1,
            sent: sent.collect(),
            ..self
        }
    }
}

impl Slice {
    /// The part that it reads.
    pub fn part(&self) -> PartId {
        self.part.id
    }

    /// Reads its committed rows.
    ///
    /// # Errors
    /// When they cannot be read.
    pub fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let (part, read) = (&self.part, &mut self.read);
        let key = |at| part.key(Table::StreamRecord, at);
        let prefix = key(0).slice(..key(0).len() - 8);
        while read.size.0 < SLICE.0 && read.size.1 < SLICE.1 {
            let mut found = match self.lack {
                Lack::Newer => rows.scan(&prefix, &key(read.newest.at.max(part.floor.at) + 1), ROWS)?,
                Lack::Older | Lack::Inherited => rows.scan_back(&prefix, &key(read.oldest), ROWS)?,
            };
            found.retain(|(key, _)| time_in(key) <= Some(part.committed.at));
            for (key, row) in &found {
                let mark = Mark::of_row(key, row).ok_or_else(|| damaged_row(key))?;
                let sent = SentRow::decode(row.slice(HEADER_BYTES..)).map_err(|_| damaged_row(key))?;
                if sent.packet_id != 0 {
                    let message = (sent.packet_id as u16, digest_of(&sent.message));
                    read.sent.insert((digest(&sent.publisher[..]), mark.at), message);
                }
                read.oldest = read.oldest.min(mark.at);
                read.newest = std::cmp::max_by_key(read.newest, mark, |mark| mark.at);
                read.size = (read.size.0 + 1, read.size.1 + (key.len() + row.len()) as u64);
            }
            if found.len() < ROWS {
                match self.lack {
                    Lack::Newer => read.newest = part.committed,
                    Lack::Older | Lack::Inherited => read.oldest = 0,
                }
                break;
            }
        }
        Ok(())
    }
}

/// Whether a message is surely one of those that its client has sent, which come newest first. `None`: older ones would
/// tell.
fn is_among(sent: impl Iterator<Item = (u16, u64)>, (id, message): (u16, u64)) -> Option<bool> {
    let mut sent = sent.peekable();
    let (last, _) = *sent.peek()?;
    // How far an identifier is before the last one. They wrap, so half of all count as later ones.
    let age = |id: u16| last.wrapping_sub(id).cast_signed();
    let mut younger = -1;
    for (count, (other, its_message)) in sent.enumerate() {
        if younger == age(id) && younger >= 0 {
            return Some(age(other) > younger);
        }
        let is_other = other == id && its_message != message;
        if age(other) <= younger || age(other) > age(id) || is_other || count >= IN_FLIGHT_MAX {
            return Some(false);
        }
        younger = age(other);
    }
    None
}

fn digest_of(message: &Message) -> u64 {
    digest((&message.topic, &message.payload))
}

fn digest(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All messages are alike.
    fn is_repeat(sent: &[u16], id: u16) -> Option<bool> {
        is_among(sent.iter().rev().map(|id| (*id, 0)), (id, 0))
    }

    #[test]
    fn a_client_that_counts_is_recognized() {
        for (sent, id) in [
            (&[6, 7][..], 7),
            (&[9, 2, 5, 6, 8], 5),
            (&[65_534, 65_535, 1, 2], 65_535),
            (&[65_535, 1], 1),
        ] {
            assert_eq!(is_repeat(sent, id), Some(true), "{sent:?} {id}");
        }
        assert_eq!(is_repeat(&[6, 7], 8), Some(false));
        assert_eq!(is_repeat(&[5, 7], 6), Some(false));
        assert_eq!(is_among([(7, 1), (6, 0)].into_iter(), (7, 0)), Some(false));
    }

    #[test]
    fn a_client_that_may_have_used_an_identifier_again_is_not() {
        let lowest_free = [(&[1, 1][..], 1), (&[1, 2, 3, 1, 2], 1), (&[1, 2, 1], 2)];
        let round_of_four = [(&[3, 4, 1, 2, 3][..], 4), (&[4, 1, 2, 3, 4], 1)];
        for (sent, id) in lowest_free.into_iter().chain(round_of_four) {
            assert_eq!(is_repeat(sent, id), Some(false), "{sent:?} {id}");
        }
        assert_eq!(
            [is_repeat(&[], 1), is_repeat(&[1], 1), is_repeat(&[1, 2], 1)],
            [None; 3]
        );
    }
}
