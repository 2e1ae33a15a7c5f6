//! Counted rows: measures how many rows a piece of work has read.

use std::cell::Cell;

use heronry_rows::{Key, Rows, RowsError, Value};

/// Rows, and how many of them have been read.
pub struct Counted<'a> {
    rows: &'a dyn Rows,
    read: Cell<usize>,
}

impl<'a> Counted<'a> {
    /// Counts what is read from these rows.
    pub fn new(rows: &'a dyn Rows) -> Self {
        let read = Cell::new(0);
        Self { rows, read }
    }

    /// The number of rows read: one for each lookup, found or not, and one for each row that a scan has found.
    pub fn read(&self) -> usize {
        self.read.get()
    }

    fn count<T>(&self, found: Result<Vec<T>, RowsError>) -> Result<Vec<T>, RowsError> {
        let rows = found.as_ref().map_or(0, Vec::len);
        self.read.set(self.read.get() + rows.max(1));
        found
    }
}

impl Rows for Counted<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        self.read.set(self.read.get() + 1);
        self.rows.row(key)
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.count(self.rows.scan(prefix, from, limit))
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.count(self.rows.scan_back(prefix, before, limit))
    }
}
