//! Reads of operators, sinks and accounts: a scan reads a page of committed records beside the shard's thread, and a
//! read that finds none waits until its part has grown.

use std::collections::BTreeMap;
use std::time::Duration;

use super::checks::{self, no_stream};
use super::service::answer;
use super::{StreamsService, Task, index};
use heronry_broker_engine::engine::scans::Errand;
use heronry_broker_engine::engine::streams::{Part, PartId, Stored};
use heronry_broker_engine::engine::{Effect, Event, Io, Output, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::streams::{
    Answer, Page, PartPage, PartRead, PeerBody, Read, Record, Refusal, RefusalKind, StopRead,
};
use heronry_mqtt::topic;
use heronry_rows::{Rows, RowsError};

/// The longest that a shard lets a [`Read`] wait. One that asks for more gets an empty page then.
pub const WAIT_MAX: Duration = Duration::from_secs(30);

/// The longest that a sink's or operator's read waits once it has passed over records. Until it is answered they
/// count as the sink's lag.
const WAIT_AFTER_SKIP: Duration = Duration::from_millis(500);

/// Bytes of records after which a page ends.
const PAGE_BYTES: usize = 1 << 20;

/// Bytes of records after which a page ends however few of them were wanted.
const LOOKED_AT_BYTES: usize = 2 << 20;

/// Rows that are read at once: at first, and at most. In between it is as many as the page has room for.
const ROWS: (usize, usize) = (16, 128);

/// Reads whose wait is ended in one tick.
const ENDED_MAX: usize = 1024;

/// The reads that wait for a record, by part and asker.
#[derive(Debug, Default)]
pub(super) struct Readers {
    waiting: BTreeMap<(PartId, Asker), Box<Reading>>,
    /// No wait ends before this.
    due: Duration,
}

/// Where the answer to a read goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Asker {
    /// To a request with this ticket.
    Operator(u64),
    /// To a [reader](PartRead::reader) in this shard.
    Reader(ShardId, u64),
}

/// A read, and its page so far.
#[derive(Debug)]
pub struct Reading {
    asker: Asker,
    read: Read,
    /// Bytes of records after which its page ends.
    bytes: usize,
    /// When it stops waiting, by [`Io::elapsed`].
    until: Duration,
    /// The part as it was when the scan began.
    part: Part,
    page: Page,
    /// See [`Answer::policy_version`].
    policy_version: u64,
}

impl StreamsService<'_> {
    pub(super) fn read(&mut self, ticket: u64, domain: &str, read: Read, io: &mut Io<'_>) {
        self.read_for(Asker::Operator(ticket), domain, read, PAGE_BYTES, io);
    }

    /// Reads for an account whose session is in that shard, which decides what it gets of the page.
    pub(super) fn peer_reads(&mut self, peer: ShardId, request: PartRead, io: &mut Io<'_>) {
        let (asker, bytes) = (
            Asker::Reader(peer, request.reader),
            PAGE_BYTES.min(request.bytes as usize),
        );
        self.read_for(asker, &request.domain, request.read, bytes, io);
    }

    /// Forgets a reader's read, if that waits.
    pub(super) fn peer_stops_reading(&mut self, peer: ShardId, stop: &StopRead) {
        let (stream, part) = (stop.stream, stop.part);
        let key = (PartId { stream, part }, Asker::Reader(peer, stop.reader));
        self.streams.readers.waiting.remove(&key);
    }

    fn read_for(&mut self, asker: Asker, domain: &str, mut read: Read, bytes: usize, io: &mut Io<'_>) {
        let part = match self.part_for(domain, &mut read) {
            Ok(part) => part,
            Err(refusal) => return self.engine.defer(asker.answer(&read, Some(refusal.into()))),
        };
        if !read.publisher.is_empty() {
            // A part that has not changed since an upgrade has no index yet.
            self.index(part.id, io);
        }
        let (through, wait) = match read.after {
            u64::MAX => (part.committed.at, Duration::ZERO),
            after => (after, Duration::from_millis(read.wait.into()).min(WAIT_MAX)),
        };
        let stream = self.engine.catalogs().stream(domain, &read.stream);
        let page = Page {
            through,
            parts: stream.filter(|it| it.added_parts() > 0).map_or(0, |it| it.parts),
            ..Page::default()
        };
        let reading = Reading {
            asker,
            read,
            bytes,
            until: io.elapsed + wait,
            part,
            page,
            policy_version: 0,
        };
        self.go_on(Box::new(reading), io);
    }

    fn part_for(&self, domain: &str, read: &mut Read) -> Result<Part, Refusal> {
        checks::filters(&mut read.topics, &self.engine.config().limits.streams)?;
        let stream = self.engine.catalogs().stream(domain, &read.stream);
        let (stream, part) = (stream.ok_or_else(|| no_stream(&read.stream))?.id, read.part);
        let found = self.engine.parts().get(PartId { stream, part }).cloned();
        found.ok_or_else(|| Refusal::new(RefusalKind::Invalid, format!("this shard has no part {part}")))
    }

    /// Has a read with an empty page scan, wait or end.
    fn go_on(&mut self, mut reading: Box<Reading>, io: &mut Io<'_>) {
        let (asker, id) = (reading.asker, reading.part.id);
        let Some(part) = self.engine.parts().get(id) else {
            return self.engine.defer(reading.refusal(no_stream(&reading.read.stream)));
        };
        if reading.page.through < part.committed.at {
            reading.part = part.clone();
            reading.policy_version = self.policy_version(&part.domain);
            let failed = asker.answer(&reading.read, None);
            return self.engine.scan_for_service(reading, failed, io);
        }
        if io.elapsed >= reading.until {
            return self.engine.defer(reading.answer());
        }
        let readers = &mut self.streams.readers;
        if readers.waiting.len() >= self.engine.config().limits.streams.waiting_reads_max {
            let sentence = "as many reads wait for records as `limits.streams.waiting_reads_max` allows";
            let refusal = Refusal::new(RefusalKind::Limit, sentence);
            return self.engine.defer(reading.refusal(refusal));
        }
        readers.due = readers.due.min(reading.until);
        readers.waiting.insert((id, asker), reading);
        self.engine.parts_mut().await_records(id);
    }

    /// Answers with what a scan has found, unless that is nothing and the read may wait.
    pub(super) fn page_is_read(&mut self, mut reading: Box<Reading>, io: &mut Io<'_>) {
        let records = reading.page.records.len() as u64;
        let is_at_end = reading.page.through >= reading.part.committed.at;
        if records == 0 && is_at_end && io.elapsed < reading.until {
            if matches!(reading.asker, Asker::Operator(_)) {
                reading.until = reading.until.min(io.elapsed + WAIT_AFTER_SKIP);
            }
            return self.go_on(reading, io);
        }
        let part = self.engine.parts().get(reading.part.id);
        reading.page.has_more = part.is_some_and(|part| reading.page.through < part.committed.at);
        io.out.push(Output::Count(Event::Stream("read", records)));
        self.engine.defer(reading.answer());
    }

    pub(super) fn wake_readers(&mut self, id: PartId, io: &mut Io<'_>) {
        let waiting = &mut self.streams.readers.waiting;
        let of_part = (id, Asker::Operator(0))..=(id, Asker::Reader(ShardId(u16::MAX), u64::MAX));
        for (_, reading) in Vec::from_iter(waiting.extract_if(of_part, |_, _| true)) {
            self.go_on(reading, io);
        }
    }

    /// Answers the reads that have waited long enough.
    pub(super) fn end_waits(&mut self, io: &Io<'_>) {
        let Readers { waiting, due } = &mut self.streams.readers;
        if io.elapsed < *due {
            return;
        }
        let ended = waiting.extract_if(.., |_, reading| reading.until <= io.elapsed);
        let ended = ended.take(ENDED_MAX).map(|(_, reading)| reading.answer());
        self.engine.defer_all(ended);
        let untils = waiting.values().map(|reading| reading.until);
        *due = untils.min().unwrap_or(Duration::MAX);
    }

    /// Refuses the reads that wait for a stream which the transaction removes.
    pub(super) fn end_readers_of(&mut self, transaction: &mut Transaction, stream: u64, name: &str) {
        let waiting = &mut self.streams.readers.waiting;
        for (_, reading) in waiting.extract_if(.., |(id, _), _| id.stream == stream) {
            transaction.cause(reading.refusal(no_stream(name)));
        }
    }
}

impl Asker {
    /// The effect that answers a read; with `None`, that it is to be tried again.
    fn answer(self, read: &Read, found: Option<Answer>) -> Effect {
        match self {
            Self::Operator(ticket) => answer(ticket, found),
            Self::Reader(shard, reader) => {
                let page = PartPage {
                    reader,
                    part: read.part,
                    after: read.after,
                    answer: found,
                };
                Effect::Peer(shard, PeerBody::Page(Box::new(page)).into())
            }
        }
    }
}

impl Reading {
    fn refusal(&self, refusal: Refusal) -> Effect {
        self.asker.answer(&self.read, Some(refusal.into()))
    }

    fn answer(self) -> Effect {
        let found = Answer {
            page: Some(self.page),
            policy_version: self.policy_version,
            ..Answer::default()
        };
        self.asker.answer(&self.read, Some(found))
    }

    fn read_back(&mut self, rows: &dyn Rows, limit: usize) -> Result<(), RowsError> {
        let (count, only_dead, mut looked_at) = (ROWS.0.min(limit), self.read.dead_letters.is_some(), 0);
        (self.page.through, self.page.has_more) = (self.read.before, true);
        while self.page.has_more {
            let found = self.part.read_back(rows, self.page.through, count, only_dead)?;
            self.page.has_more = !found.is_empty();
            for Stored { record, .. } in found {
                (self.page.through, looked_at) = (record.at, looked_at + prost::Message::encoded_len(&record));
                if self.wants(&record) {
                    self.page.records.push(record);
                }
                if self.page.records.len() >= limit || looked_at >= PAGE_BYTES {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn read_of_publisher(&mut self, rows: &dyn Rows, limit: usize) -> Result<(), RowsError> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        let take = |Stored { record, .. }| {
            if self.wants(&record) {
                bytes += prost::Message::encoded_len(&record);
                records.push(record);
            }
            records.len() < limit && bytes < self.bytes
        };
        let (part, publisher) = (&self.part, &self.read.publisher);
        if self.read.before > 0 {
            let next = index::records_before(part, rows, publisher, self.read.before, take)?;
            (self.page.through, self.page.has_more) = (next.unwrap_or_default(), next.is_some());
        } else {
            self.page.through = index::records_after(part, rows, publisher, self.page.through, take)?;
        }
        self.page.records = records;
        Ok(())
    }

    fn wants(&self, record: &Record) -> bool {
        let is_of_kind = match (&self.read.dead_letters, &record.dead_letter) {
            (Some(consumer), Some(why)) => consumer.is_empty() || *consumer == why.consumer,
            (wanted, why) => wanted.is_none() && why.is_none(),
        };
        let (filters, name) = (&self.read.topics, &record.message.topic);
        let is_of_publisher = self.read.publisher.is_empty() || index::is_of(&record.publisher, &self.read.publisher);
        is_of_kind
            && is_of_publisher
            && (filters.is_empty() || filters.iter().any(|filter| topic::matches(filter, name)))
    }
}

impl Errand for Reading {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let limit = match self.read.limit {
            0 => usize::MAX,
            limit => limit as usize,
        };
        if !self.read.publisher.is_empty() && self.read.dead_letters.is_none() {
            return self.read_of_publisher(rows, limit);
        }
        if self.read.before > 0 {
            return self.read_back(rows, limit);
        }
        let (mut count, mut bytes, mut looked_at, mut largest) = (ROWS.0.min(limit), 0, 0, 1);
        loop {
            let found = match self.read.dead_letters {
                None => self.part.read(rows, self.page.through, count)?,
                Some(_) => self.part.read_dead_letters(rows, self.page.through, count)?,
            };
            if found.is_empty() {
                self.page.through = self.part.committed.at;
            }
            for Stored { record, .. } in found {
                let size = prost::Message::encoded_len(&record);
                (self.page.through, looked_at, largest) = (record.at, looked_at + size, largest.max(size));
                if self.wants(&record) {
                    bytes += size;
                    self.page.records.push(record);
                }
                if self.page.records.len() >= limit || bytes >= self.bytes || looked_at >= LOOKED_AT_BYTES {
                    return Ok(());
                }
            }
            if self.page.through >= self.part.committed.at {
                return Ok(());
            }
            count = ((self.bytes - bytes) / largest).clamp(1, ROWS.1);
        }
    }

    fn end(self: Box<Self>) -> Effect {
        match self.read.before {
            0 => Task::Read(self).into(),
            _ => self.answer(),
        }
    }
}
