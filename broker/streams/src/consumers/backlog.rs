//! Backlog of a consumer: old records may have to come from the disk, so a scan reads them beside the shard's thread.

use std::collections::VecDeque;

use super::super::{StreamsService, Task};
use super::settling::Settled;
use super::{CursorId, GRACE};
use heronry_broker_engine::engine::scans::Errand;
use heronry_broker_engine::engine::streams::{Mark, Part, Stored};
use heronry_broker_engine::engine::{Effect, Engine, Io};
use heronry_rows::{Rows, RowsError};

/// One read: records, and their bytes if they have the mean size of those that wait. A cursor that is no further behind
/// reads for itself, since such recent rows are in memory.
const READ: (u64, u64) = (128, 256 << 10);

/// The records after which a page ends, unless it has the bytes of one read before.
const PAGE_RECORDS: usize = 256;

/// The records after a cursor that a scan has read.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) records: VecDeque<Stored>,
    pub(super) is_awaited: bool,
}

/// A scan for the next records of a cursor.
#[derive(Debug)]
pub struct BacklogPage {
    cursor: CursorId,
    part: Part,
    after: Mark,
    records: Vec<Stored>,
}

/// Whether the records after a mark are more than one read.
pub(super) fn is_backlog(part: &Part, after: Mark) -> bool {
    part.committed.records.saturating_sub(after.records) > READ.0
        || part.committed.bytes.saturating_sub(after.bytes) > READ.1
}

/// How many of the records after a mark are one read.
pub(super) fn records_of_read(part: &Part, after: Mark) -> usize {
    let waiting = part.committed.records.saturating_sub(after.records).max(1);
    let mean = part.committed.bytes.saturating_sub(after.bytes) / waiting;
    waiting.min(READ.1 / mean.max(1)).clamp(1, READ.0) as usize
}

/// Has a scan read the records of a cursor after a mark.
pub(super) fn read(engine: &mut Engine, cursor: CursorId, part: Part, after: Mark, io: &mut Io<'_>) {
    let page = BacklogPage {
        cursor,
        part,
        after,
        records: Vec::new(),
    };
    engine.scan_for_service(Box::new(page), Task::Backlog(cursor, None).into(), io);
}

impl Errand for BacklogPage {
    fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let mut through = self.after;
        while self.records.len() < PAGE_RECORDS && through.bytes < self.after.bytes + READ.1 {
            let found = self.part.read(rows, through.at, records_of_read(&self.part, through))?;
            let Some(last) = found.last() else { break };
            through = last.mark;
            self.records.extend(found);
        }
        Ok(())
    }

    fn end(self: Box<Self>) -> Effect {
        Task::Backlog(self.cursor, Some(self)).into()
    }
}

impl StreamsService<'_> {
    /// Gives a cursor its page. Without one the records cannot be read, and it tries again after a pause.
    pub(crate) fn backlog_is_read(&mut self, id: CursorId, page: Option<Box<BacklogPage>>, io: &mut Io<'_>) {
        let Some(cursor) = self.streams.consumers.cursors.get_mut(&id) else {
            return;
        };
        cursor.backlog.is_awaited = false;
        match page {
            // A restore has moved the cursor back.
            Some(page) if page.after.at > cursor.through.at => {}
            Some(page) if page.records.is_empty() => cursor.pass_over(page.part.committed, true),
            Some(page) => cursor.backlog.records = page.records.into(),
            None => cursor.paused_until = Some(io.elapsed + GRACE),
        }
        self.serve(id, &Settled::default(), false, io);
    }
}
