//! The parts of a shard: where each begins and ends, and how much of it is committed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use prost::Message as _;

use super::rows::{Mark, Stored, part_key, publisher_in, time_in};
use crate::engine::{BatchNo, Transaction};
use crate::link::ShardId;
use crate::link::streams::Stream;
use crate::quotas::Meter;
use crate::rows::damaged_row;
use crate::tables::Table;
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// Names a part in the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartId {
    /// [`Stream::id`].
    pub stream: u64,
    /// The part's number.
    pub part: u32,
}

/// A part of this shard. Its records lie between `floor` and `head`.
#[derive(Clone, Debug)]
pub struct Part {
    /// The stream's id and the part's number.
    pub id: PartId,
    /// The domain and the name of its stream.
    pub domain: Arc<str>,
    /// The name of its stream.
    pub stream: Arc<str>,
    /// The last record that is deleted.
    pub floor: Mark,
    /// The last one that is committed, and may be read.
    pub committed: Mark,
    /// The last one of all finished transactions.
    pub head: Mark,
    /// The time of the first one; 0 without any.
    pub first_at: u64,
    /// Its [ancestors](Stream::ancestors), each with its shard.
    pub ancestors: Arc<[(u32, ShardId)]>,
    shard: ShardId,
    /// The running bytes from which on its stream is full and refuses.
    full_at: u64,
    /// The running bytes whose commit the service waits for.
    wake_at: u64,
    /// Whether it is in [`Parts::changed`].
    is_changed: bool,
}

/// The parts of a shard.
#[derive(Debug, Default)]
pub struct Parts {
    all: BTreeMap<PartId, Part>,
    /// The records of the batches in flight, in order.
    uncommitted: VecDeque<(BatchNo, PartId, Mark)>,
    /// The parts that retention has to look at, each once.
    changed: VecDeque<PartId>,
}

impl PartId {
    /// The part of a stream to which a shard appends.
    pub fn of_shard(stream: &Stream, shard: ShardId) -> Self {
        let (stream, part) = (stream.id, stream.part_of(shard));
        Self { stream, part }
    }
}

impl Part {
    /// The bytes of its records.
    pub fn bytes(&self) -> u64 {
        self.head.bytes.saturating_sub(self.floor.bytes)
    }

    /// Whether its stream refuses publishes.
    pub fn is_full(&self) -> bool {
        self.is_over_by(0)
    }

    /// Whether its stream refuses publishes, and has taken so many further bytes nevertheless.
    pub(super) fn is_over_by(&self, bytes: u64) -> bool {
        self.head.bytes >= self.full_at.saturating_add(bytes)
    }

    /// Up to `limit` committed records after a time, dead letters included. `rows` are the applied ones, and a copy
    /// of the part may read them beside the shard's thread.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn read(&self, rows: &dyn Rows, after: u64, limit: usize) -> Result<Vec<Stored>, RowsError> {
        let found = self.scan(rows, Table::StreamRecord, after, limit)?;
        found.iter().map(|(key, row)| Stored::of_row(key, row)).collect()
    }

    /// As [`Self::read`], but it decodes only the mark and the publisher of each.
    pub fn each_publisher(
        &self,
        rows: &dyn Rows,
        after: u64,
        limit: usize,
        take: &mut dyn FnMut(Mark, &[u8]),
    ) -> Result<(), RowsError> {
        for (key, row) in &self.scan(rows, Table::StreamRecord, after, limit)? {
            let mark = Mark::of_row(key, row).ok_or_else(|| damaged_row(key))?;
            take(mark, publisher_in(row).unwrap_or_default());
        }
        Ok(())
    }

    /// The key of one of its rows.
    pub fn key_with(&self, table: Table, rest: &[u8]) -> Key {
        part_key(table, self.shard, self.id, rest)
    }

    /// As [`Self::read`], for dead letters only.
    pub fn read_dead_letters(&self, rows: &dyn Rows, after: u64, limit: usize) -> Result<Vec<Stored>, RowsError> {
        let found = self.scan(rows, Table::StreamDeadLetter, after, limit)?;
        let times = found.iter().filter_map(|(key, _)| time_in(key));
        times.filter_map(|at| self.record(rows, at).transpose()).collect()
    }

    /// Up to `limit` committed records before a time, the latest first: all, or only the dead letters.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn read_back(
        &self,
        rows: &dyn Rows,
        before: u64,
        limit: usize,
        only_dead: bool,
    ) -> Result<Vec<Stored>, RowsError> {
        // A search from here would step over deleted rows.
        if self.first_at == 0 || before <= self.first_at {
            return Ok(Vec::new());
        }
        let table = if only_dead {
            Table::StreamDeadLetter
        } else {
            Table::StreamRecord
        };
        let prefix = part_key(table, self.shard, self.id, &[]);
        let found = rows.scan_back(&prefix, &self.key(table, before.min(self.committed.at + 1)), limit)?;
        let times = found.iter().filter_map(|(key, _)| time_in(key));
        times.filter_map(|at| self.record(rows, at).transpose()).collect()
    }

    /// The committed record of a time, unless retention has deleted it.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn record(&self, rows: &dyn Rows, at: u64) -> Result<Option<Stored>, RowsError> {
        let key = self.key(Table::StreamRecord, at);
        let row = rows.row(&key)?.filter(|_| at > self.floor.at);
        row.map(|row| Stored::of_row(&key, &row)).transpose()
    }

    /// The mark of the last committed record up to a time, or else the floor. It reads at most one row.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn mark_at(&self, rows: &dyn Rows, time: u64) -> Result<Mark, RowsError> {
        if time >= self.committed.at {
            return Ok(self.committed);
        }
        // A search from here would step over deleted rows.
        if self.first_at == 0 || time < self.first_at {
            return Ok(self.floor);
        }
        self.last_before(rows, time + 1)
    }

    fn last_before(&self, rows: &dyn Rows, time: u64) -> Result<Mark, RowsError> {
        let prefix = part_key(Table::StreamRecord, self.shard, self.id, &[]);
        match rows.scan_back(&prefix, &self.key(Table::StreamRecord, time), 1)?.pop() {
            Some((key, row)) => Mark::of_row(&key, &row).ok_or_else(|| damaged_row(&key)),
            None => Ok(self.floor),
        }
    }

    fn first_after(&self, rows: &dyn Rows, table: Table, time: u64) -> Result<Option<u64>, RowsError> {
        Ok(self
            .scan(rows, table, time, 1)?
            .pop()
            .and_then(|(key, _)| time_in(&key)))
    }

    fn scan(&self, rows: &dyn Rows, table: Table, after: u64, limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let after = after.max(self.floor.at);
        if after >= self.committed.at {
            return Ok(Vec::new());
        }
        let prefix = part_key(table, self.shard, self.id, &[]);
        let mut found = rows.scan(&prefix, &self.key(table, after + 1), limit)?;
        found.truncate(found.partition_point(|(key, _)| time_in(key) <= Some(self.committed.at)));
        Ok(found)
    }

    pub(super) fn key(&self, table: Table, at: u64) -> Key {
        part_key(table, self.shard, self.id, &at.to_be_bytes())
    }

    fn floor_key(&self) -> Key {
        part_key(Table::StreamFloor, self.shard, self.id, &[])
    }

    /// The committed bytes, as the quota of its domain counts them.
    fn stored_bytes(&self) -> i64 {
        self.committed.bytes.saturating_sub(self.floor.bytes).cast_signed()
    }

    fn load(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let key = self.floor_key();
        self.floor = Mark::decode(rows.row(&key)?.unwrap_or_default()).map_err(|_| damaged_row(&key))?;
        self.committed.at = u64::MAX;
        self.first_at = self.first_after(rows, Table::StreamRecord, 0)?.unwrap_or_default();
        self.head = match self.first_at {
            0 => self.floor,
            _ => self.last_before(rows, u64::MAX)?,
        };
        self.committed = self.head;
        Ok(())
    }
}

impl Parts {
    /// Whether no domain has a stream.
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// A part, if this shard has it.
    pub fn get(&self, id: PartId) -> Option<&Part> {
        self.all.get(&id)
    }

    /// The parts that this shard has of the stream with an id. The first is the one to which it appends.
    pub fn of(&self, stream: u64) -> impl Iterator<Item = &Part> {
        let [first, last] = [0, u32::MAX].map(|part| PartId { stream, part });
        self.all.range(first..=last).map(|(_, part)| part)
    }

    /// The part to which this shard appends, of the stream with an id. It names none if there is no such stream.
    pub fn own(&self, stream: u64) -> PartId {
        let none = PartId { stream, part: 0 };
        self.of(stream).next().map_or(none, |part| part.id)
    }

    /// Has the service [woken](crate::engine::hooks::Streams::parts_have_grown) once, when the part has committed
    /// another record.
    pub fn await_records(&mut self, id: PartId) {
        self.await_bytes(id, 0);
    }

    /// As [`Self::await_records`], when its running bytes have reached a number.
    pub fn await_bytes(&mut self, id: PartId, bytes: u64) {
        if let Some(part) = self.all.get_mut(&id) {
            part.wake_at = part.wake_at.min(bytes);
        }
    }

    /// Lets a part take so many more bytes before its stream refuses publishes; `None`: it never does.
    pub fn set_room(&mut self, id: PartId, bytes: Option<u64>) {
        if let Some(part) = self.all.get_mut(&id) {
            part.full_at = bytes.map_or(u64::MAX, |bytes| part.head.bytes.saturating_add(bytes));
        }
    }

    /// Has retention look at a part.
    pub fn note_change(&mut self, id: PartId) {
        if let Some(part) = self.all.get_mut(&id)
            && !std::mem::replace(&mut part.is_changed, true)
        {
            self.changed.push_back(id);
        }
    }

    /// Takes up to `most` of the parts that retention has to look at, the longest waiting first.
    pub fn take_changed(&mut self, most: usize) -> Vec<PartId> {
        let changed: Vec<_> = self.changed.drain(..most.min(self.changed.len())).collect();
        for id in &changed {
            self.all.entry(*id).and_modify(|part| part.is_changed = false);
        }
        changed
    }

    /// Adds the parts of a stream that belong to a shard, unless it has them. The cluster was founded with so many.
    pub(super) fn add(&mut self, domain: &str, stream: &Stream, (shard, founded): (ShardId, u16)) {
        let with_shard = |part| (part, stream.shard_of(part, founded));
        for (part, _) in (0..stream.parts).map(with_shard).filter(|(_, its)| *its == shard) {
            let id = PartId {
                stream: stream.id,
                part,
            };
            self.all.entry(id).or_insert_with(|| Part {
                id,
                domain: domain.into(),
                stream: stream.name.as_str().into(),
                floor: Mark::default(),
                committed: Mark::default(),
                head: Mark::default(),
                first_at: 0,
                ancestors: stream.ancestors(part).map(with_shard).collect(),
                shard,
                full_at: u64::MAX,
                wake_at: u64::MAX,
                is_changed: false,
            });
            self.note_change(id);
        }
    }

    pub(super) fn remove(&mut self, meter: &Meter, stream: u64) {
        let [first, last] = [0, u32::MAX].map(|part| PartId { stream, part });
        for (_, part) in self.all.extract_if(first..=last, |_, _| true) {
            meter.count_stored(&part.domain, -part.stored_bytes());
        }
    }

    /// Finds the ends of the parts that have no record in flight. Returns the time of the newest record.
    pub(super) fn load(&mut self, meter: &Meter, rows: &dyn Rows) -> Result<u64, RowsError> {
        let mut last_at = 0;
        for part in self.all.values_mut().filter(|part| part.head == part.committed) {
            let mut loaded = part.clone();
            loaded.load(rows)?;
            meter.count_stored(&loaded.domain, loaded.stored_bytes() - part.stored_bytes());
            (last_at, *part) = (last_at.max(loaded.head.at), loaded);
        }
        Ok(last_at)
    }

    /// Adds a record of a batch to a part. `more` has its time, and what it adds to the running counts.
    pub(super) fn advance(&mut self, batch: BatchNo, id: PartId, more: Mark) -> Option<&Part> {
        let part = self.all.get_mut(&id)?;
        part.head = Mark {
            at: more.at,
            records: part.head.records + more.records,
            bytes: part.head.bytes + more.bytes,
        };
        if part.first_at == 0 {
            part.first_at = more.at;
        }
        self.uncommitted.push_back((batch, id, part.head));
        Some(part)
    }

    /// Returns the number of records in the batches up to `batch`, and the awaited parts among theirs.
    pub(super) fn committed(&mut self, meter: &Meter, batch: BatchNo) -> (u64, Vec<PartId>) {
        let (mut records, mut woken) = (0, Vec::new());
        while let Some((_, id, mark)) = self.uncommitted.pop_front_if(|(of, ..)| *of <= batch) {
            let is_followed = |(of, next, _): &(BatchNo, PartId, Mark)| *of <= batch && *next == id;
            if self.uncommitted.front().is_some_and(is_followed) {
                continue;
            }
            let Some(part) = self.all.get_mut(&id) else { continue };
            let former = std::mem::replace(&mut part.committed, mark);
            records += mark.records - former.records;
            meter.count_stored(&part.domain, (mark.bytes - former.bytes).cast_signed());
            if mark.bytes >= part.wake_at {
                part.wake_at = u64::MAX;
                woken.push(id);
            }
            self.note_change(id);
        }
        (records, woken)
    }

    /// See `Engine::cut_part`.
    pub(super) fn cut(
        &mut self,
        meter: &Meter,
        transaction: &mut Transaction,
        id: PartId,
        through: Mark,
        rows: &dyn Rows,
    ) -> Result<u64, RowsError> {
        let Some(part) = self.all.get_mut(&id).filter(|part| through.at > part.floor.at) else {
            return Ok(0);
        };
        let in_flight = || self.uncommitted.iter().find(|(_, of, _)| *of == id);
        let next = part.first_after(rows, Table::StreamRecord, through.at)?;
        let next = next.or_else(|| in_flight().map(|(.., mark)| mark.at));
        let dead_letter = part.first_after(rows, Table::StreamDeadLetter, 0)?;
        let index = dead_letter.is_some_and(|at| at <= through.at);
        // Ranges that do not overlap keep reads of the store fast.
        for table in std::iter::once(Table::StreamRecord).chain(index.then_some(Table::StreamDeadLetter)) {
            let (first, end) = (part.key(table, part.floor.at + 1), part.key(table, through.at + 1));
            transaction.writes.push(Write::DeleteRange(first, end));
        }
        transaction.put(part.floor_key(), &through);
        let former = std::mem::replace(&mut part.floor, through);
        part.first_at = next.unwrap_or_default();
        meter.count_stored(&part.domain, -(through.bytes - former.bytes).cast_signed());
        Ok(through.records - former.records)
    }
}
