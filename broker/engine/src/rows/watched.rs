//! Watched rows: notices a failed read, which its reader may take for an absent row
//! (docs/decisions/0032-damaged-replicas.md).

use std::cell::Cell;

use crate::tables::Table;
use heronry_rows::{Key, Rows, RowsError, Value};

/// Rows, and whether a read of them has failed.
pub struct Watched<'a> {
    rows: &'a dyn Rows,
    has_failed: Cell<bool>,
}

impl<'a> Watched<'a> {
    /// Watches what is read from these rows.
    #[inline]
    pub fn new(rows: &'a dyn Rows) -> Self {
        let has_failed = Cell::new(false);
        Self { rows, has_failed }
    }

    /// Whether a read has failed, other than one of a stream's records or an archive's messages. Those are most of a
    /// store, and their readers answer with an error or try again.
    #[inline]
    pub fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    #[cold]
    fn note(&self, key: &[u8], error: &RowsError) {
        let table = Table::of_key(key);
        let is_history = matches!(
            table,
            Some(Table::StreamRecord | Table::StreamIndex | Table::ArchiveMessage | Table::ArchiveWith)
        );
        if !is_history && !self.has_failed.replace(true) {
            tracing::error!(?table, %error, "a shard cannot read its rows");
        }
    }
}

impl Rows for Watched<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        self.rows.row(key).inspect_err(|error| self.note(key, error))
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let rows = self.rows.scan(prefix, from, limit);
        rows.inspect_err(|error| self.note(prefix, error))
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let rows = self.rows.scan_back(prefix, before, limit);
        rows.inspect_err(|error| self.note(prefix, error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::Disk;

    #[test]
    fn a_failed_read_is_noticed_unless_it_is_of_a_history() {
        for (table, is_noticed) in [(Table::PushDeadline, true), (Table::StreamRecord, false)] {
            let (mut disk, key) = (Disk::default(), [0, 0, table as u8]);
            disk.unreadable = Some(table);
            let rows = [(); 3].map(|()| Watched::new(&disk));
            assert!(rows[0].row(&key).is_err());
            assert!(rows[1].scan(&key, &key, 1).is_err());
            assert!(rows[2].scan_back(&key, &[1], 1).is_err());
            assert_eq!(rows.map(|rows| rows.has_failed()), [is_noticed; 3]);
        }
    }
}
