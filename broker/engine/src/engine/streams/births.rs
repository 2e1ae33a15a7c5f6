//! Sparkplug's births, which a part keeps beside its records: later messages have only aliases, and a birth may be months
//! older than the oldest record (`docs/decisions/0042-sinks.md`). No shard decodes them.
//!
//! A *subject* is an edge node or a device of one account. Its last birth stays, and an earlier one until retention has
//! passed the next.

use heronry_payload::sparkplug::{Kind, Topic};
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::rows::{part_in, part_key, time_in};
use super::{Entry, PartId};
use crate::engine::{Config, Engine, Io, Transaction};
use crate::erasure::Erasure;
use crate::levels;
use crate::link::ShardId;
use crate::link::streams::{DataMessage, LastBirth, Stream};
use crate::rows::{EvaluationRows, damaged_row};
use crate::tables::Table;
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// Bytes of births in a part. Full: replaced ones are deleted early, and then the oldest.
const BYTES_MAX: u64 = 128 << 20;

/// What a birth counts besides its payload and its publisher.
const OVERHEAD_BYTES: usize = 160;

/// Births that are deleted at most with a new one, and with a cut of the part.
const DELETED_MAX: (usize, usize) = (8, 128);

const SUBJECT_BYTES: usize = 16;

/// The first byte of a key behind its part, which the rest in brackets follows.
#[derive(Clone, Copy)]
enum Row {
    /// (subject, time): a [`Noted`].
    Noted = 0,
    /// (time): the subject and the payload.
    Payload = 1,
    /// (time): the subject of a birth whose predecessor is kept.
    Successor = 2,
    /// The [`Sum`].
    Sum = 3,
    /// (subject): a [`Noted`] with its payload, in a transaction that is not finished.
    Unsealed = 4,
}

#[derive(Clone, prost::Message)]
struct Noted {
    #[prost(string, tag = "1")]
    publisher: String,
    /// Its qualified topic, if that was of this shard: what no MQTT session publishes is recorded there.
    #[prost(string, optional, tag = "2")]
    home: Option<String>,
    /// The birth before it is deleted.
    #[prost(bool, tag = "3")]
    follows_gap: bool,
    #[prost(uint64, tag = "4")]
    bytes: u64,
    /// Empty once it is sealed.
    #[prost(bytes = "bytes", tag = "5")]
    payload: Value,
    /// For erasures. Empty in the rows of programs before feature level 23.
    #[prost(string, tag = "6")]
    topic: String,
}

#[derive(Clone, prost::Message)]
struct Sum {
    #[prost(uint64, tag = "1")]
    bytes: u64,
    /// Up to this time, last births have been deleted for room.
    #[prost(uint64, tag = "2")]
    evicted_until: u64,
}

/// The births of one part.
#[derive(Clone, Copy, Debug)]
pub struct BirthRows {
    /// The shard that has it.
    pub shard: ShardId,
    /// The part.
    pub id: PartId,
}

/// Whether a topic is that of an NBIRTH or a DBIRTH. Streams have to see those even if they record only the data.
#[inline]
pub fn is_birth(topic: &str) -> bool {
    topic.starts_with("spBv1.0/") && Topic::parse(topic).is_some_and(|topic| topic.kind == Kind::Birth)
}

impl Engine {
    /// Adds a birth for each stream that records its data or has its predecessor, whether the stream is full or not.
    /// `is_here`: this shard appends the publisher's records to the stream.
    pub(super) fn note_birth(
        &self,
        transaction: &mut Transaction,
        entry: &Entry<'_>,
        is_here: impl Fn(&Stream) -> bool,
        io: &Io<'_>,
    ) {
        let is_possible = !self.restoring && self.feature_level() >= levels::SINK_ROWS;
        let Some(topic) = Topic::parse(&entry.message.topic).filter(|_| is_possible) else {
            return;
        };
        let (Topic { group, edge, .. }, subject) = (topic, subject(entry.publisher, &topic));
        let data = match topic.device {
            "" => format!("spBv1.0/{group}/NDATA/{edge}"),
            device => format!("spBv1.0/{group}/DDATA/{edge}/{device}"),
        };
        let home = format!("{}.{}/{}", self.config.pubsub_label, entry.domain, entry.message.topic);
        let noted = Noted {
            publisher: entry.publisher.to_owned(),
            home: Some(home).filter(|home| self.config.shard_of(home) == self.id),
            payload: entry.message.payload.clone(),
            topic: entry.message.topic.clone(),
            ..Noted::default()
        };
        for stream in self
            .catalogs()
            .of(entry.domain)
            .map(|it| &it.stream)
            .filter(|it| is_here(it))
        {
            // The birth of an edge node ends those of its devices.
            let is_for_devices = |filter: &str| topic.device.is_empty() && filter.contains("/DDATA/");
            let is_wanted = |filter: &String| heronry_mqtt::topic::matches(filter, &data) || is_for_devices(filter);
            let (shard, id) = (self.id, PartId::of_shard(stream, self.id));
            let births = BirthRows { shard, id };
            let has_former = || !matches!(births.before(&self.rows(io), &subject, u64::MAX), Ok(None));
            if stream.topics.iter().any(is_wanted) || has_former() {
                transaction.put(births.key(Row::Unsealed, &subject, None), &noted);
            }
        }
    }

    /// Adds the rows for a write of [`Self::note_birth`] to `sealed`, with a time among those of the part's records.
    /// Returns whether it is such a write.
    pub(super) fn seal_birth(&mut self, (key, row): (&Key, &Value), sealed: &mut Vec<Write>, io: &Io<'_>) -> bool {
        let Some(births) = part_in(key).map(|id| BirthRows { shard: self.id, id }) else {
            return false;
        };
        let Some(subject) = key.strip_prefix(&births.key(Row::Unsealed, &[], None)[..]) else {
            return false;
        };
        let at = self.stamp(io).0;
        self.change_births(births, sealed, io, |rows, sum, floor| {
            births.delete(rows, sum, floor, DELETED_MAX.0)?;
            births.add(rows, sum, (subject, at), decoded(key, row.clone())?)
        });
        true
    }

    /// Deletes the births of a part that none of its records needs any more.
    pub(super) fn forget_births(&self, transaction: &mut Transaction, id: PartId, io: &Io<'_>) {
        let births = BirthRows { shard: self.id, id };
        self.change_births(births, &mut transaction.writes, io, |rows, sum, floor| {
            births.delete(rows, sum, floor, DELETED_MAX.1)
        });
    }

    fn change_births(
        &self,
        births: BirthRows,
        writes: &mut Vec<Write>,
        io: &Io<'_>,
        change: impl FnOnce(&mut EvaluationRows<'_>, &mut Sum, u64) -> Result<(), RowsError>,
    ) {
        let Some(part) = self.parts().get(births.id) else {
            return;
        };
        let before = self.rows(io);
        let mut rows = EvaluationRows::new(&before);
        for write in &*writes {
            rows.write(write.clone());
        }
        let sum = births.sum(&rows.view());
        match sum.and_then(|mut sum| change(&mut rows, &mut sum, part.floor.at).map(|()| sum)) {
            Ok(_) if rows.writes().len() == writes.len() => {}
            Ok(sum) => {
                rows.put(births.key(Row::Sum, &[], None), &sum);
                *writes = rows.into_writes();
            }
            Err(error) => tracing::error!(%error, "the births of a stream cannot be read"),
        }
    }
}

impl BirthRows {
    /// The last birth before a message.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn last(self, rows: &dyn Rows, config: &Config, message: &DataMessage) -> Result<LastBirth, RowsError> {
        let void = |at| LastBirth {
            at,
            ..LastBirth::default()
        };
        let Some(topic) = Topic::parse(&message.topic) else {
            return Ok(void(0));
        };
        let own = subject(&message.publisher, &topic);
        let last = match self.before(rows, &own, message.at)? {
            Some((at, noted)) => LastBirth {
                at,
                is_kept: true,
                is_final: noted.publisher == message.publisher
                    && noted.home.is_none_or(|home| config.shard_of(&home) == self.shard),
            },
            None => match self.first(rows, Row::Noted, &own)? {
                Some((key, row)) if decoded::<Noted>(&key, row.clone())?.follows_gap => void(message.at),
                _ => void(self.sum(rows)?.evicted_until.min(message.at)),
            },
        };
        if topic.device.is_empty() {
            return Ok(last);
        }
        // Sparkplug 3.0 §5.6: the birth of a device follows that of its edge node, in the same session.
        let node = subject(&message.publisher, &Topic { device: "", ..topic });
        let later = self.before(rows, &node, message.at)?.filter(|(at, _)| *at > last.at);
        Ok(later.map_or(last, |(at, _)| void(at)))
    }

    /// The payload of the birth of a time; empty if it is not kept.
    ///
    /// # Errors
    /// When the row cannot be read.
    pub fn payload(self, rows: &dyn Rows, at: u64) -> Result<Value, RowsError> {
        let row = rows.row(&self.key(Row::Payload, &[], Some(at)))?.unwrap_or_default();
        Ok(row.slice(SUBJECT_BYTES.min(row.len())..))
    }

    /// The prefix of the rows that name the publishers of births.
    pub fn publishers(self) -> Key {
        self.key(Row::Noted, &[], None)
    }

    /// The writes that leave the birth in such a row without publisher and payload, if the erasure takes it.
    pub fn erased(self, (key, row): (&Key, &Value), erasure: &Erasure) -> Option<[Write; 2]> {
        let mut noted = Noted::decode(row.clone())
            .ok()
            .filter(|it| erasure.takes(&it.publisher, &it.topic, Default::default))?;
        let subject = key.strip_prefix(&self.publishers()[..])?.get(..SUBJECT_BYTES)?;
        (noted.publisher, noted.topic, noted.home) = (String::new(), String::new(), None);
        Some([
            Write::Put(key.clone(), noted.encode_to_vec().into()),
            Write::Put(
                self.key(Row::Payload, &[], time_in(key)),
                Value::copy_from_slice(subject),
            ),
        ])
    }

    fn add(
        self,
        rows: &mut EvaluationRows<'_>,
        sum: &mut Sum,
        (subject, at): (&[u8], u64),
        mut noted: Noted,
    ) -> Result<(), RowsError> {
        let mut payload = std::mem::take(&mut noted.payload);
        if sum.bytes > BYTES_MAX {
            // It still ends its predecessor.
            payload.clear();
        }
        if self.before(&rows.view(), subject, at)?.is_some() {
            rows.put_bytes(self.key(Row::Successor, &[], Some(at)), Value::copy_from_slice(subject));
        }
        noted.bytes = (OVERHEAD_BYTES + noted.encoded_len() + payload.len()) as u64;
        sum.bytes += noted.bytes;
        rows.put(self.key(Row::Noted, subject, Some(at)), &noted);
        rows.put_bytes(
            self.key(Row::Payload, &[], Some(at)),
            [subject, &payload].concat().into(),
        );
        Ok(())
    }

    /// Deletes births whose successors are not later than `floor`, and others while there are too many.
    fn delete(self, rows: &mut EvaluationRows<'_>, sum: &mut Sum, floor: u64, most: usize) -> Result<(), RowsError> {
        for _ in 0..most {
            let is_full = sum.bytes > BYTES_MAX;
            let successor = self.first(&rows.view(), Row::Successor, &[])?;
            let subject = match successor {
                Some((key, subject)) if is_full || time_in(&key) <= Some(floor) => {
                    let own = self.key(Row::Noted, &subject, time_in(&key));
                    let mut noted: Noted = decoded(&own, rows.view().row(&own)?.unwrap_or_default())?;
                    noted.follows_gap = true;
                    rows.put(own, &noted);
                    rows.delete(key);
                    subject
                }
                None if is_full => {
                    let (key, row) = self.first(&rows.view(), Row::Payload, &[])?.unwrap_or_default();
                    sum.evicted_until = time_in(&key).ok_or_else(|| damaged_row(&key))?;
                    row.slice(..SUBJECT_BYTES.min(row.len()))
                }
                _ => break,
            };
            let oldest = self.first(&rows.view(), Row::Noted, &subject)?;
            let (key, row) = oldest.ok_or_else(|| damaged_row(&subject))?;
            sum.bytes = sum.bytes.saturating_sub(decoded::<Noted>(&key, row)?.bytes);
            rows.delete(self.key(Row::Payload, &[], time_in(&key)));
            rows.delete(key);
        }
        Ok(())
    }

    fn before(self, rows: &dyn Rows, subject: &[u8], at: u64) -> Result<Option<(u64, Noted)>, RowsError> {
        let [prefix, end] = [None, Some(at)].map(|at| self.key(Row::Noted, subject, at));
        let last = rows.scan_back(&prefix, &end, 1)?.pop();
        let last = last.map(|(key, row)| Ok((time_in(&key).unwrap_or_default(), decoded(&key, row)?)));
        last.transpose()
    }

    fn first(self, rows: &dyn Rows, row: Row, subject: &[u8]) -> Result<Option<(Key, Value)>, RowsError> {
        let prefix = self.key(row, subject, None);
        Ok(rows.scan(&prefix, &prefix, 1)?.pop())
    }

    fn sum(self, rows: &dyn Rows) -> Result<Sum, RowsError> {
        let key = self.key(Row::Sum, &[], None);
        decoded(&key, rows.row(&key)?.unwrap_or_default())
    }

    fn key(self, row: Row, subject: &[u8], at: Option<u64>) -> Key {
        let mut rest = [&[row as u8], subject].concat();
        rest.extend(at.into_iter().flat_map(u64::to_be_bytes));
        part_key(Table::StreamBirth, self.shard, self.id, &rest)
    }
}

fn subject(publisher: &str, topic: &Topic<'_>) -> Vec<u8> {
    let account = publisher.split('/').next().unwrap_or_default();
    Sha256::digest([account, topic.group, topic.edge, topic.device].join("/"))[..SUBJECT_BYTES].to_vec()
}

fn decoded<M: prost::Message + Default>(key: &[u8], row: Value) -> Result<M, RowsError> {
    M::decode(row).map_err(|_| damaged_row(key))
}
