//! Appending: a message becomes one row in each stream that records its topic. Only `unique_by` reads rows for that.
//!
//! A record gets its time and its running counts when its transaction is finished. So the records of a part are
//! committed in the order of their times however transactions nest, and one that is given up leaves no gap.

use bytes::{BufMut as _, BytesMut};
use prost::Message as _;
use prost::encoding::{self, WireType};

use super::PartId;
use super::births::is_birth;
use super::rows::{HEADER_BYTES, Mark, part_in, part_key};
use super::tail::PACKET_ID_TAG;
use crate::engine::{Engine, Event, Io, Output, Transaction};
use crate::link::ShardId;
use crate::link::mqtt::Message;
use crate::link::mqtt::peer::account_of;
use crate::link::streams::{DeadLetter, EffectBody, Record, Referral, Stream};
use crate::quotas::Quota;
use crate::tables::Table;
use heronry_rows::{Key, Value, Write};
use heronry_xmpp::jid;

/// A message for the streams of a domain.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The domain of its topic.
    pub domain: &'a str,
    /// As in [`Record`].
    pub publisher: &'a str,
    /// With its topic as clients write it.
    pub message: &'a Message,
    /// As in [`Record`].
    pub is_closed: bool,
    /// As in [`Record`].
    pub is_private: bool,
    /// As in [`Record`].
    pub is_relayed: bool,
    /// What becomes of it at a full stream.
    pub claim: Claim,
    /// That of an MQTT client's PUBLISH, by which a [`Tail`](super::Tail) recognizes it; else 0.
    pub packet_id: u32,
    /// The address whose shard gets all repeats of it, and so records it for the streams with `unique_by`: the
    /// publisher's account, or a qualified topic of this shard. `None` for a connection event.
    pub home: Option<&'a str>,
    /// Whether its publisher may send it twice. A will that is like the last one is still another.
    pub may_repeat: bool,
}

/// What streams have made of an [`Entry`].
#[derive(Debug, Default)]
pub(crate) struct Appended {
    /// The transaction has a record of it.
    pub(crate) is_recorded: bool,
    /// A stream had one already.
    is_repeat: bool,
    /// The shard of its home, and the ids of the streams for which that has to record it.
    referred: Option<(ShardId, Vec<u64>)>,
}

/// The claim of a message to a place in a stream that is full and refuses publishes. One that is left out is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// It has passed its [`Engine::stream_admission`] and will be acknowledged, so it is always recorded.
    Admitted,
    /// It cannot be refused, as a will or an event cannot. It is recorded until the stream has twice its bound.
    Unrefusable,
    /// It has QoS 0, and is left out. So it is in a domain that has reached its quota of stored bytes, and while
    /// too many batches are held.
    Volatile,
    /// A restore makes it, after the rows of all parts. It is always recorded.
    Restored,
}

impl Engine {
    /// Whether streams of a domain record a publish of about so many bytes.
    ///
    /// # Errors
    /// When one of them is full, or the copies for all of them are too large for one batch.
    pub fn stream_admission(&self, domain: &str, topic: &str, bytes: usize) -> Result<bool, Quota> {
        let mut copies = 0;
        for stream in self.streams.catalogs.recording(domain, topic) {
            if self.is_stream_over_by(stream, 0) {
                return Err(Quota::StreamFull);
            }
            copies += 1;
        }
        match copies > 1 && copies * bytes > self.config.limits.streams.copies_bytes_max {
            true => Err(Quota::StreamCopies),
            false => Ok(copies > 0 || is_birth(topic)),
        }
    }

    /// Adds a record to the transaction for each stream that records the message's topic, or the durable effect
    /// with which the shard of its [home](Entry::home) does.
    pub fn append_record(&mut self, transaction: &mut Transaction, entry: &Entry<'_>, io: &mut Io<'_>) {
        let mut birth_for = None;
        if is_birth(&entry.message.topic) {
            // A birth is kept beside its data, also by a stream that does not record it.
            let home = entry.home.map_or(self.id, |home| self.config.shard_of(home));
            let is_here = |stream: &Stream| stream.unique.is_none() || home == self.id;
            self.note_birth(transaction, entry, is_here, io);
            if !self.catalogs().of(entry.domain).all(|it| is_here(&it.stream)) {
                birth_for = Some((home, Vec::new()));
            }
        }
        let appended = self.append_record_where(transaction, entry, |_| true, io);
        self.trace_appended(entry, &appended, io);
        if let Some((home, streams)) = appended.referred.or(birth_for) {
            self.refer_record(transaction, entry, (home, streams), io);
        }
    }

    /// Records what the client of one of this shard's accounts has published in another shard.
    pub fn append_referral(&mut self, transaction: &mut Transaction, referral: &Referral, io: &mut Io<'_>) {
        let record = &referral.record;
        let entry = Entry {
            domain: &referral.domain,
            publisher: &record.publisher,
            message: &record.message,
            is_closed: record.is_closed,
            is_private: record.is_private,
            is_relayed: record.is_relayed,
            claim: Claim::Admitted,
            packet_id: 0,
            home: Some(account_of(&record.publisher)),
            may_repeat: referral.may_repeat,
        };
        let streams = self.streams.catalogs.of(entry.domain).map(|it| &it.stream);
        let streams = streams.filter(|stream| referral.streams.contains(&stream.id));
        if is_birth(&entry.message.topic) {
            self.note_birth(transaction, &entry, |stream| stream.unique.is_some(), io);
        }
        let appended = self.append_to(transaction, &entry, streams, io);
        self.trace_appended(&entry, &appended, io);
    }

    /// Adds the records of this shard for some of the streams that record the message's topic.
    pub(crate) fn append_record_where(
        &self,
        transaction: &mut Transaction,
        entry: &Entry<'_>,
        is_wanted: impl Fn(&&Stream) -> bool,
        io: &mut Io<'_>,
    ) -> Appended {
        let recording = self.streams.catalogs.recording(entry.domain, &entry.message.topic);
        self.append_to(transaction, entry, recording.filter(is_wanted), io)
    }

    fn append_to<'s>(
        &self,
        transaction: &mut Transaction,
        entry: &Entry<'_>,
        streams: impl Iterator<Item = &'s Stream>,
        io: &mut Io<'_>,
    ) -> Appended {
        let (mut appended, mut room) = (Appended::default(), self.config.limits.streams.copies_bytes_max);
        for stream in streams {
            let is_copy = appended.is_recorded || appended.referred.is_some();
            let is_left_out = match entry.claim {
                Claim::Restored => false,
                // The running counts of a part are not known before its rows are.
                _ if self.restoring => true,
                Claim::Admitted => false,
                _ if room < entry.message.payload.len() && is_copy => true,
                Claim::Unrefusable => self.is_stream_over_by(stream, stream.max_bytes),
                Claim::Volatile if self.holds.is_full() => true,
                Claim::Volatile => self.is_stream_over_by(stream, 0) || self.meter.is_full(&self.config, entry.domain),
            };
            if is_left_out {
                io.out.push(Output::Count(Event::Stream("left-out", 1)));
                continue;
            }
            room = room.saturating_sub(entry.message.payload.len());
            if let (Some(unique), Some(home)) = (&stream.unique, entry.home) {
                let slot = jid::slot(home);
                let shard = self.config.map.shard_of(slot);
                if shard != self.id {
                    appended.referred.get_or_insert((shard, Vec::new())).1.push(stream.id);
                    continue;
                }
                if entry.may_repeat && self.is_repeat(transaction, (stream, unique), (entry, slot), io) {
                    io.out.push(Output::Count(Event::Stream("repeated", 1)));
                    appended.is_repeat = true;
                    continue;
                }
            }
            let marks = (self.is_closed_record(entry), entry.is_private, entry.is_relayed);
            let row = row(
                entry.publisher,
                entry.message,
                marks,
                (self.streams.epoch, entry.packet_id),
                None,
            );
            transaction.put_bytes(self.unsealed_key(PartId::of_shard(stream, self.id)), row);
            appended.is_recorded = true;
        }
        appended
    }

    /// Sends a message to the shard of its home. If that outbox is full, one with QoS 0 is left out; the sequencer holds
    /// the others back.
    fn refer_record(
        &mut self,
        transaction: &mut Transaction,
        entry: &Entry<'_>,
        (home, streams): (ShardId, Vec<u64>),
        io: &mut Io<'_>,
    ) {
        // Without a birth, later data would get the names of the former one.
        let owed_max = self.config.limits.pubsub.outbox_max * if is_birth(&entry.message.topic) { 16 } else { 1 };
        let owed = self.peers().pressure(home, io.elapsed).owed;
        if entry.claim == Claim::Volatile && owed >= owed_max {
            return io
                .out
                .push(Output::Count(Event::Stream("left-out", streams.len() as u64)));
        }
        let referral = Referral {
            domain: entry.domain.to_owned(),
            streams,
            record: Record {
                publisher: entry.publisher.to_owned(),
                message: entry.message.clone(),
                is_closed: self.is_closed_record(entry),
                is_private: entry.is_private,
                is_relayed: entry.is_relayed,
                ..Record::default()
            },
            may_repeat: entry.may_repeat,
        };
        self.enqueue_effect(transaction, home, EffectBody::Referral(Box::new(referral)).into(), io);
    }

    /// Access rules may be taken away later.
    fn is_closed_record(&self, entry: &Entry<'_>) -> bool {
        entry.is_closed || self.config.policies.rules_of(entry.domain).is_some()
    }

    fn trace_appended(&mut self, entry: &Entry<'_>, appended: &Appended, io: &Io<'_>) {
        if appended.is_recorded {
            self.trace_client("appended to a stream", entry.publisher, Some(entry.message), io.now);
        }
        if appended.is_repeat {
            self.trace_client("in a stream already", entry.publisher, Some(entry.message), io.now);
        }
    }

    /// Adds the copy of a record that a consumer has given up to the record's part, which is one of this shard.
    pub fn append_dead_letter(&self, transaction: &mut Transaction, id: PartId, original: &Record, why: &DeadLetter) {
        let marks = (original.is_closed, original.is_private, original.is_relayed);
        let row = row(
            &original.publisher,
            &original.message,
            marks,
            (original.epoch, 0),
            Some(why),
        );
        transaction.put_bytes(self.unsealed_key(id), row);
    }

    /// Gives the new records among the writes of the upcoming batch their times and their running counts. Those of a stream
    /// that has been removed since are dropped.
    #[inline]
    pub(in crate::engine) fn seal_records(&mut self, writes: &mut Vec<Write>, io: &Io<'_>) {
        if self.streams.parts.is_empty() {
            return;
        }
        let mut index = Vec::new();
        writes.retain_mut(|write| match write {
            Write::Put(key, row) if Table::of_key(key) == Some(Table::StreamRecord) && key.ends_with(&[0; 8]) => {
                self.seal_record((key, row), &mut index, io).is_some()
            }
            Write::Put(key, row) if key.get(2) == Some(&(Table::StreamBirth as u8)) => {
                !self.seal_birth((key, row), &mut index, io)
            }
            _ => true,
        });
        writes.append(&mut index);
    }

    fn seal_record(&mut self, (key, row): (&mut Key, &mut Value), index: &mut Vec<Write>, io: &Io<'_>) -> Option<()> {
        let more = Mark {
            at: self.stamp(io).0,
            records: Mark::of_row(key, row)?.records,
            bytes: (key.len() + row.len()) as u64,
        };
        let batch = self.pipeline.upcoming();
        let part = self.streams.parts.advance(batch, part_in(key)?, more)?;
        // Nothing else holds these bytes, so they are changed in place.
        let (mut sealed_key, mut sealed_row) =
            (BytesMut::from(std::mem::take(key)), BytesMut::from(std::mem::take(row)));
        *sealed_key.last_chunk_mut()? = more.at.to_be_bytes();
        let mut header = &mut sealed_row[..];
        header.put_u64(part.head.records);
        header.put_u64(part.head.bytes);
        (*key, *row) = (sealed_key.freeze(), sealed_row.freeze());
        if more.records == 0 {
            index.push(Write::Put(part.key(Table::StreamDeadLetter, more.at), Value::new()));
        }
        Some(())
    }

    fn is_stream_over_by(&self, stream: &Stream, bytes: u64) -> bool {
        let part = self.streams.parts.get(PartId::of_shard(stream, self.id));
        part.is_some_and(|part| part.is_over_by(bytes))
    }

    /// The key of a record that has no time yet.
    fn unsealed_key(&self, id: PartId) -> Key {
        part_key(Table::StreamRecord, self.id, id, &[0; 8])
    }
}

/// The row of a record, in one allocation and without a copy of its message. Until it is sealed, its first count is
/// what it adds to the records of its part.
fn row(
    publisher: &str,
    message: &Message,
    (is_closed, is_private, is_relayed): (bool, bool, bool),
    (epoch, packet_id): (u32, u32),
    dead_letter: Option<&DeadLetter>,
) -> Value {
    let bytes = 1 + prost::length_delimiter_len(publisher.len()) + publisher.len();
    let bytes = bytes
        + encoding::message::encoded_len(4, message)
        + encoding::fixed32::encoded_len(10, &epoch)
        + 2 * (usize::from(is_closed) + usize::from(is_private) + usize::from(is_relayed));
    let bytes = match packet_id {
        0 => bytes,
        _ => bytes + encoding::uint32::encoded_len(PACKET_ID_TAG, &packet_id),
    };
    let mut row = Vec::with_capacity(HEADER_BYTES + bytes + dead_letter.map_or(0, |why| 4 + why.encoded_len()));
    row.put_u64(dead_letter.is_none().into());
    row.put_u64(0);
    encoding::encode_key(3, WireType::LengthDelimited, &mut row);
    encoding::encode_varint(publisher.len() as u64, &mut row);
    row.put_slice(publisher.as_bytes());
    encoding::message::encode(4, message, &mut row);
    if is_closed {
        encoding::bool::encode(5, &true, &mut row);
    }
    if packet_id != 0 {
        encoding::uint32::encode(PACKET_ID_TAG, &packet_id, &mut row);
    }
    if let Some(why) = dead_letter {
        encoding::message::encode(6, why, &mut row);
    }
    if is_private {
        encoding::bool::encode(7, &true, &mut row);
    }
    if is_relayed {
        encoding::bool::encode(9, &true, &mut row);
    }
    encoding::fixed32::encode(10, &epoch, &mut row);
    row.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_its_record() {
        let why = DeadLetter {
            consumer: "billing".into(),
            reason: "it does not fit".into(),
            original_at: 7,
            generation: 3,
        };
        for (is_closed, why) in [(false, None), (true, Some(why))] {
            let record = Record {
                publisher: "ann@example.org/pump".into(),
                message: Message {
                    topic: "plant/7".into(),
                    payload: vec![0xff; 300].into(),
                    ..Message::default()
                },
                is_closed,
                is_private: is_closed,
                is_relayed: is_closed,
                epoch: 9,
                dead_letter: why.clone().map(Box::new),
                ..Record::default()
            };
            let row = row(
                &record.publisher,
                &record.message,
                (is_closed, is_closed, is_closed),
                (record.epoch, 0),
                why.as_ref(),
            );
            assert_eq!(row[HEADER_BYTES..], record.encode_to_vec());
        }
    }
}
