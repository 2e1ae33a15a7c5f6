//! Range deletions that are evaluated and not yet applied: scans of the applied rows jump over them.

use std::collections::VecDeque;
use std::ops::Range;

use heronry_rows::{Key, Rows, RowsError, Value};

/// The deleted ranges of batches in flight, oldest batch first.
#[derive(Debug, Default)]
pub(super) struct DeletedRanges(VecDeque<(u64, Range<Key>)>);

impl DeletedRanges {
    pub(super) fn push(&mut self, batch: u64, range: Range<Key>) {
        self.0.push_back((batch, range));
    }

    /// Forgets the ranges of batches up to `batch`, which are applied. Returns whether there were any.
    pub(super) fn settle(&mut self, batch: u64) -> bool {
        let settled = self.0.partition_point(|(written_by, _)| *written_by <= batch);
        self.0.drain(..settled).count() > 0
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.around(key).is_some()
    }

    /// [`Rows::scan`] of the applied rows outside of the ranges.
    pub(super) fn scan(
        &self,
        applied: &dyn Rows,
        prefix: &[u8],
        from: &[u8],
        limit: usize,
    ) -> Result<Vec<(Key, Value)>, RowsError> {
        let mut rows = applied.scan(prefix, from, limit)?;
        while let Some(range) = self.cut(&mut rows) {
            rows.extend(applied.scan(prefix, &range.end, limit - rows.len())?);
        }
        Ok(rows)
    }

    /// [`Rows::scan_back`] of the applied rows outside of the ranges.
    pub(super) fn scan_back(
        &self,
        applied: &dyn Rows,
        prefix: &[u8],
        before: &[u8],
        limit: usize,
    ) -> Result<Vec<(Key, Value)>, RowsError> {
        let mut rows = applied.scan_back(prefix, before, limit)?;
        while let Some(range) = self.cut(&mut rows) {
            rows.extend(applied.scan_back(prefix, &range.start, limit - rows.len())?);
        }
        Ok(rows)
    }

    /// Truncates `rows` at the first deleted one, and returns its range.
    fn cut(&self, rows: &mut Vec<(Key, Value)>) -> Option<&Range<Key>> {
        let mut numbered = rows.iter().enumerate();
        let (kept, range) = numbered.find_map(|(index, (key, _))| Some((index, self.around(key)?)))?;
        rows.truncate(kept);
        Some(range)
    }

    fn around(&self, key: &[u8]) -> Option<&Range<Key>> {
        let mut ranges = self.0.iter().map(|(_, range)| range);
        ranges.find(|range| (&range.start[..]..&range.end[..]).contains(&key))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use crate::rows::WorkingRows;
    use crate::testkit::Disk;
    use heronry_rows::{Batch, Key, Rows, Write};

    fn key(number: u8) -> Key {
        vec![0, 0, 1, number].into()
    }

    fn write() -> impl Strategy<Value = Write> {
        (0..5, 0..12u8, 0..6u8).prop_map(|(kind, at, more)| match kind {
            0 => Write::Delete(key(at)),
            1 => Write::DeleteRange(key(at), key(at + more)),
            _ => Write::Put(key(at), vec![more].into()),
        })
    }

    proptest! {
        #[test]
        fn rows_in_flight_read_as_if_applied(writes in prop::collection::vec(write(), 0..30), lag in 0..8usize) {
            let batch = |write: &Write| Batch { writes: vec![write.clone()], ..Batch::default() };
            let (mut working, mut applied, mut expected) = (WorkingRows::default(), Disk::default(), Disk::default());
            for (number, write) in writes.iter().enumerate() {
                working.write(number as u64, write);
                expected.apply(&batch(write));
                if let Some(settled) = number.checked_sub(lag) {
                    applied.apply(&batch(&writes[settled]));
                    working.settle(settled as u64, |_| ());
                }
                let view = working.over(&applied);
                for key in (0..12).map(key) {
                    prop_assert_eq!(view.row(&key)?, expected.row(&key)?);
                    prop_assert_eq!(view.scan(&key[..3], &key, 3)?, expected.scan(&key[..3], &key, 3)?);
                    prop_assert_eq!(view.scan_back(&key[..3], &key, 3)?, expected.scan_back(&key[..3], &key, 3)?);
                }
            }
        }
    }
}
