//! Working rows of a leading shard: its writes in flight and its caches, over the applied rows in the store.

use super::overlay::{Overlay, Settled, View};
use super::ranges::Ranges;
use super::recent::Recent;
use crate::tables::Table;
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// The writes of batches in flight, and applied rows that were read lately. These rows have no other writer.
#[derive(Debug, Default)]
pub struct WorkingRows {
    in_flight: Overlay,
    recent: Recent,
    ranges: Ranges,
}

impl WorkingRows {
    /// Makes a write visible to later evaluations; `batch` numbers never decrease. The records of streams are read
    /// only once they are applied, so their writes and range deletions pass by, and leave all caches as they are.
    pub fn write(&mut self, batch: u64, write: &Write) {
        const PASSING: [u8; 3] = [
            Table::StreamRecord as u8,
            Table::StreamIndex as u8,
            Table::StreamDeadLetter as u8,
        ];
        if !write.key().get(2).is_some_and(|table| PASSING.contains(table)) {
            self.in_flight.write(batch, write);
        }
    }

    /// The writes of batches up to `batch` are applied now. `changed` is given the key of each, or `None` for a range.
    pub fn settle(&mut self, batch: u64, mut changed: impl FnMut(Option<&Key>)) {
        if self.in_flight.deleted.settle(batch) {
            (self.recent, self.ranges) = Default::default();
            changed(None);
        }
        while let Some((key, settled)) = self.in_flight.settle_one(batch) {
            self.ranges.changed(&key);
            changed(Some(&key));
            if let Settled::Is(value) = settled {
                self.recent.note(key, value);
            }
        }
    }

    /// Forgets everything, because another leader may have written since.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Reads through the writes in flight and the cache into `applied`.
    pub fn over<'a>(&'a self, applied: &'a dyn Rows) -> View<'a> {
        self.in_flight.over_recent(Some(&self.recent), applied)
    }

    /// As [`Self::over`], for rows that are hardly read twice and would only displace others from the cache.
    pub(crate) fn uncached<'a>(&'a self, applied: &'a dyn Rows) -> View<'a> {
        self.in_flight.over(applied)
    }

    /// All applied rows under a prefix, without the writes in flight, if there are no more than `max`. The prefix names
    /// at least a table, and may not begin with another prefix that is asked for.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn few_applied(
        &mut self,
        prefix: &Key,
        max: usize,
        applied: &dyn Rows,
    ) -> Result<Option<Vec<(Key, Value)>>, RowsError> {
        self.ranges.read(prefix, max, applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applied rows that a test can replace behind the cache.
    struct Applied(Vec<(Key, Value)>);

    impl Rows for Applied {
        fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
            Ok(self
                .0
                .iter()
                .find(|(known, _)| known == key)
                .map(|(_, value)| value.clone()))
        }

        fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
            let wanted = self
                .0
                .iter()
                .filter(|(key, _)| key.starts_with(prefix) && &key[..] >= from);
            Ok(wanted.take(limit).cloned().collect())
        }

        fn scan_back(&self, _: &[u8], _: &[u8], _: usize) -> Result<Vec<(Key, Value)>, RowsError> {
            Ok(Vec::new())
        }
    }

    fn row(key: &'static str, value: &'static str) -> (Key, Value) {
        (Key::from_static(key.as_bytes()), Value::from_static(value.as_bytes()))
    }

    fn put(key: &'static str, value: &'static str) -> Write {
        let (key, value) = row(key, value);
        Write::Put(key, value)
    }

    #[test]
    fn a_short_range_is_as_it_was_applied_last() {
        let (prefix, mut rows) = (Key::from_static(b"00a/"), WorkingRows::default());
        let read = |rows: &mut WorkingRows, applied: &Applied| rows.few_applied(&prefix, 2, applied).unwrap();

        let one = Applied(vec![row("00a/1", "x"), row("00b/1", "x")]);
        assert_eq!(read(&mut rows, &one), Some(vec![row("00a/1", "x")]));
        // Writes in flight do not show, and a cached range is not read again.
        rows.write(1, &put("00a/2", "y"));
        assert_eq!(read(&mut rows, &Applied(Vec::new())), Some(vec![row("00a/1", "x")]));

        let two = Applied(vec![row("00a/1", "x"), row("00a/2", "y")]);
        rows.settle(1, |_| ());
        assert_eq!(read(&mut rows, &two), Some(two.0.clone()));
        // Another row that changes is no reason to read it again; one that changes twice is, each time.
        rows.write(2, &put("00b/1", "z"));
        rows.write(2, &put("00a/3", "z"));
        rows.write(3, &Write::Delete(Key::from_static(b"00a/3")));
        rows.settle(2, |_| ());
        let three = Applied([two.0.clone(), vec![row("00a/3", "z")]].concat());
        assert_eq!(read(&mut rows, &three), None, "there are too many");
        rows.settle(3, |_| ());
        assert_eq!(read(&mut rows, &two), Some(two.0.clone()));
    }
}
