//! Searches for one publisher's records. Where the index has no row, the records themselves are read, so a search is
//! complete however far the index is. An entry whose record is deleted or another's is skipped.

use prost::Message as _;

use super::{Entry, RECENT, Span, bucket_of, entry, is_of, spans_after, spans_before, time_of};
use heronry_broker_engine::engine::streams::{Part, Stored};
use heronry_rows::{Rows, RowsError};

/// Bytes after which a search pauses. Each row counts with [`ROW_BYTES`] more than it has.
const LOOKED_AT_BYTES: usize = 2 << 20;
const ROW_BYTES: usize = 512;

/// Rows that are read at once.
const ROWS: usize = 16;

struct Search<'a, Take> {
    part: &'a Part,
    rows: &'a dyn Rows,
    publisher: &'a str,
    wanted: Entry,
    looked_at: usize,
    take: Take,
}

/// Gives `take` the committed records and dead letters of an account or of one full JID after a time, in order, until
/// it returns `false` or a slice's work is done. Returns the next `after`, which at the end is not below
/// `part.committed.at`.
pub(crate) fn records_after(
    part: &Part,
    rows: &dyn Rows,
    publisher: &str,
    after: u64,
    take: impl FnMut(Stored) -> bool,
) -> Result<u64, RowsError> {
    let (mut search, end) = (Search::new(part, rows, publisher, take), part.committed.at);
    let mut after = after.max(part.floor.at);
    while after < end && search.has_room() {
        let Some((_, spans)) = search.spans_from(after + 1, ROWS)? else {
            let found = part.read(rows, after, ROWS)?;
            after = found.last().map_or(end, |last| last.mark.at);
            match search.offer_all(found) {
                Some(paused) => return Ok(paused),
                None => continue,
            }
        };
        for span in spans {
            if span.after > after {
                break;
            }
            if let Some(paused) = search.follow(span.entries().iter(), after + 1..end + 1)? {
                return Ok(paused);
            }
            after = span.through.min(end);
        }
    }
    Ok(after)
}

/// As [`records_after`], backwards from before a time. Returns the next `before`, or `None` at the part's beginning.
pub(crate) fn records_before(
    part: &Part,
    rows: &dyn Rows,
    publisher: &str,
    before: u64,
    take: impl FnMut(Stored) -> bool,
) -> Result<Option<u64>, RowsError> {
    let mut search = Search::new(part, rows, publisher, take);
    let (mut before, first) = (before.min(part.committed.at + 1), part.first_at.max(part.floor.at + 1));
    while before > first && search.has_room() {
        let Some((bucket, mut spans)) = search.spans_from(before - 1, 1)? else {
            let found = part.read_back(rows, before, ROWS, false)?;
            before = found.last().map_or(first, |last| last.mark.at);
            match search.offer_all(found) {
                Some(paused) => return Ok(Some(paused)),
                None => continue,
            }
        };
        // Before the first recent row lie only deleted ones, which a search would step over.
        if bucket != RECENT {
            spans.extend(spans_before(part, rows, bucket, before - 1, ROWS)?);
        }
        for span in spans {
            if span.through < before - 1 {
                break;
            }
            if let Some(paused) = search.follow(span.entries().iter().rev(), first..before)? {
                return Ok(Some(paused));
            }
            before = span.after.saturating_add(1);
        }
    }
    Ok((before > first).then_some(before))
}

impl<'a, Take: FnMut(Stored) -> bool> Search<'a, Take> {
    fn new(part: &'a Part, rows: &'a dyn Rows, publisher: &'a str, take: Take) -> Self {
        Self {
            part,
            rows,
            publisher,
            wanted: entry(publisher.as_bytes(), 0),
            looked_at: 0,
            take,
        }
    }

    fn has_room(&self) -> bool {
        self.looked_at < LOOKED_AT_BYTES
    }

    /// The bucket and its rows from the one that covers a time, if one does.
    fn spans_from(&self, time: u64, limit: usize) -> Result<Option<(u16, Vec<Span>)>, RowsError> {
        for bucket in [bucket_of(&self.wanted), RECENT] {
            let spans = spans_after(self.part, self.rows, bucket, time - 1, limit)?;
            if spans.first().is_some_and(|first| first.after < time) {
                return Ok(Some((bucket, spans)));
            }
        }
        Ok(None)
    }

    /// Offers the records of the wanted entries. Returns the time of the one after which the search pauses.
    fn follow<'e>(
        &mut self,
        entries: impl ExactSizeIterator<Item = &'e Entry>,
        times: std::ops::Range<u64>,
    ) -> Result<Option<u64>, RowsError> {
        let (wanted, is_account) = (self.wanted, !self.publisher.contains('/'));
        self.looked_at += ROW_BYTES + entries.len() * size_of::<Entry>();
        let own = entries.filter(|it| it[..4] == wanted[..4] && (is_account || it[4..6] == wanted[4..6]));
        for at in own.map(time_of).filter(|at| times.contains(at)) {
            let stored = self.part.record(self.rows, at)?;
            if !self.offer(stored) {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// As [`Self::follow`], for records without entries.
    fn offer_all(&mut self, found: Vec<Stored>) -> Option<u64> {
        found.into_iter().find_map(|stored| {
            let at = stored.mark.at;
            (!self.offer(Some(stored))).then_some(at)
        })
    }

    /// Returns whether the search goes on.
    fn offer(&mut self, stored: Option<Stored>) -> bool {
        self.looked_at += ROW_BYTES + stored.as_ref().map_or(0, |it| it.record.encoded_len());
        let own = stored.filter(|it| is_of(&it.record.publisher, self.publisher));
        own.is_none_or(&mut self.take) && self.has_room()
    }
}
