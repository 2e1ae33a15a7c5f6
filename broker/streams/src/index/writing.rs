//! Writing of the index, in rounds. A round reads beside the shard's thread, and ends as one batch; a part has one at a
//! time. It finds its place in the rows, so a new leader and a stream from before the index need nothing else.

use super::{BUCKETS, Entry, RECENT, Span, bucket_of, entry, key, spans_after, spans_before};
use crate::{StreamsService, Task};
use heronry_broker_engine::engine::scans::Errand;
use heronry_broker_engine::engine::streams::{Mark, Part, PartId};
use heronry_broker_engine::engine::{Effect, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_rows::{Rows, RowsError, Write};

/// The records without entries, or their bytes, at which a round is due.
const DUE: (u64, u64) = (256, 1 << 20);

/// The records, and their bytes, after which a round ends.
const ROUND: (usize, u64) = (4096, 4 << 20);

/// The entries, or the recent rows, that become a run.
const RUN: (usize, usize) = (16 << 10, 128);

/// Records that are read at once: at first, and at most. In between it is as many as [`DUE`] has bytes for.
const ROWS: (u64, u64) = (16, 128);

/// How far the index of a part is, as this term has found.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The last record that has an entry.
    indexed: Mark,
    /// No row ends at or before this time.
    deleted: u64,
    /// When the oldest row ends.
    oldest: Option<u64>,
    is_busy: bool,
}

/// A round, and what it has made.
#[derive(Debug)]
pub struct Round {
    part: Part,
    progress: Progress,
    writes: Vec<Write>,
}

impl Progress {
    fn is_behind(&self, part: &Part) -> bool {
        part.committed.records >= self.indexed.records + DUE.0 || part.committed.bytes >= self.indexed.bytes + DUE.1
    }
}

impl StreamsService<'_> {
    /// Begins a round if a part has enough records without entries, or a row of which all records are deleted.
    pub(crate) fn index(&mut self, id: PartId, io: &mut Io<'_>) {
        let Some(part) = self.engine.parts().get(id).filter(|_| self.may_index()) else {
            return;
        };
        let progress = self.streams.index.entry(id).or_default();
        let is_due = progress.is_behind(part) || progress.oldest.is_some_and(|at| at <= part.floor.at);
        if is_due && !progress.is_busy {
            let round = Box::new(Round {
                part: part.clone(),
                progress: *progress,
                writes: Vec::new(),
            });
            progress.is_busy = true;
            self.engine.scan_for_service(round, Task::Indexed(id, None).into(), io);
        }
    }

    pub(crate) fn round_is_read(&mut self, round: Round, io: &mut Io<'_>) {
        let id = round.part.id;
        if !self.may_index() || self.engine.parts().get(id).is_none() {
            return self.round_has_ended(id, None, io);
        }
        let mut transaction = Transaction::of_shard();
        transaction.writes = round.writes;
        transaction.cause(Task::Indexed(id, Some(round.progress)));
        self.engine.finish(transaction, io);
    }

    /// After a failure, the part's next change begins anew.
    pub(crate) fn round_has_ended(&mut self, id: PartId, progress: Option<Progress>, io: &mut Io<'_>) {
        if let (Some(_), Some(progress)) = (self.streams.index.remove(&id), progress) {
            self.streams.index.insert(id, progress);
            self.index(id, io);
        }
    }

    fn may_index(&self) -> bool {
        let engine = &*self.engine;
        let is_serving = engine.is_leading() && !engine.is_draining() && !engine.is_restoring();
        is_serving && engine.feature_level() >= levels::PUBLISHER_INDEX
    }
}

impl Errand for Round {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let (part, deleted) = (&self.part, self.progress.deleted);
        let oldest_run = spans_after(part, rows, 0, deleted, 1)?.pop().map(|run| run.through);
        if let Some(through) = oldest_run.filter(|through| *through <= part.floor.at) {
            let deletions = (0..BUCKETS).map(|bucket| Write::Delete(key(part, bucket, through)));
            self.writes.extend(deletions);
            // So the next round is due at once.
            (self.progress.deleted, self.progress.oldest) = (through, Some(through));
            return Ok(());
        }
        let merged = match oldest_run {
            Some(_) => spans_before(part, rows, 0, u64::MAX, 1)?.pop().map(|run| run.through),
            None => None,
        };
        let mut recent = spans_after(part, rows, RECENT, merged.unwrap_or(deleted), RUN.1)?;
        let expired = recent.extract_if(.., |span| span.through <= part.floor.at);
        self.writes
            .extend(expired.map(|span| Write::Delete(key(part, RECENT, span.through))));
        let after = recent
            .last()
            .map(|last| last.through)
            .or(merged)
            .unwrap_or(part.floor.at);
        self.progress.indexed = part.mark_at(rows, after)?;
        self.progress.deleted = part.floor.at;
        self.progress.oldest = oldest_run.or_else(|| recent.first().map(|first| first.through));
        if self.progress.is_behind(part) {
            let entries = self.read_entries(rows, after)?;
            self.put(&recent, after, &entries);
        }
        Ok(())
    }

    fn end(self: Box<Self>) -> Effect {
        Task::Index(self).into()
    }
}

impl Round {
    /// The entries of the next records, which then count as indexed.
    fn read_entries(&mut self, rows: &dyn Rows, after: u64) -> Result<Vec<Entry>, RowsError> {
        let (part, indexed) = (&self.part, &mut self.progress.indexed);
        let (mut entries, mut count, bytes_max) = (Vec::new(), ROWS.0, indexed.bytes + ROUND.1);
        indexed.at = after;
        while entries.len() < ROUND.0 && indexed.bytes < bytes_max {
            let former = *indexed;
            part.each_publisher(rows, former.at, count as usize, &mut |mark, publisher| {
                entries.push(entry(publisher, mark.at));
                *indexed = mark;
            })?;
            if *indexed == former {
                *indexed = part.committed;
                break;
            }
            count = (count * DUE.1 / indexed.bytes.saturating_sub(former.bytes).max(1)).clamp(1, ROWS.1);
        }
        Ok(entries)
    }

    /// Writes the entries after a time as a further recent row, or with all those as a run.
    fn put(&mut self, recent: &[Span], after: u64, entries: &[Entry]) {
        let (part, through) = (&self.part, self.progress.indexed.at);
        if through <= after {
            return;
        }
        self.progress.oldest.get_or_insert(through);
        let count = recent.iter().map(|span| span.entries().len()).sum::<usize>() + entries.len();
        if count < RUN.0 && recent.len() < RUN.1 {
            let row = [&after.to_be_bytes()[..], entries.as_flattened()].concat();
            return self.writes.push(Write::Put(key(part, RECENT, through), row.into()));
        }
        let after = recent.first().map_or(after, |first| first.after);
        let mut run = vec![after.to_be_bytes().to_vec(); BUCKETS.into()];
        for entry in recent.iter().flat_map(Span::entries).chain(entries) {
            run[usize::from(bucket_of(entry))].extend_from_slice(entry);
        }
        let puts = (0..)
            .zip(run)
            .map(|(bucket, row)| Write::Put(key(part, bucket, through), row.into()));
        let deletions = recent.iter().map(|span| Write::Delete(key(part, RECENT, span.through)));
        self.writes.extend(puts.chain(deletions));
    }
}
