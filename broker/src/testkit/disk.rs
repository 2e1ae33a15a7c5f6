//! The rows of one shard: what is committed survives everything.

use std::cell::Cell;
use std::collections::BTreeMap;

use heronry_rows::{Batch, Key, Rows, RowsError, Value};

/// Committed rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk(BTreeMap<Key, Value>);

impl Disk {
    pub(crate) fn apply(&mut self, batch: &Batch) {
        for write in &batch.writes {
            write.clone().apply_to(&mut self.0);
        }
    }

    /// The size of all keys and values.
    pub(crate) fn bytes(&self) -> usize {
        self.0.iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = (&Key, &Value)> {
        self.0.iter()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.0.keys()
    }
}

impl Rows for Disk {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let start = Key::copy_from_slice(prefix.max(from));
        let rows = self
            .0
            .range(start..)
            .take_while(|(key, _)| key.starts_with(prefix))
            .take(limit);
        Ok(rows.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let range = Key::copy_from_slice(prefix)..Key::copy_from_slice(before.max(prefix));
        let rows = self.0.range(range).rev();
        let rows = rows.filter(|(key, _)| key.starts_with(prefix)).take(limit);
        Ok(rows.map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}

/// Rows, and how many of them have been read.
pub(crate) struct Counted<'a> {
    rows: &'a dyn Rows,
    read: Cell<usize>,
}

impl<'a> Counted<'a> {
    pub(crate) fn new(rows: &'a dyn Rows) -> Self {
        let read = Cell::new(0);
        Self { rows, read }
    }

    /// How many have been read: one for each that was asked for, there or not, and each that a scan has found.
    pub(crate) fn read(&self) -> usize {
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
