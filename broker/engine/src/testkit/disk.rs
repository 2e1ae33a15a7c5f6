//! The rows of one shard: what is committed survives everything.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use heronry_rows::{Batch, Key, Rows, RowsError, Value};

/// Committed rows.
#[derive(Clone, Debug, Default)]
pub struct Disk(BTreeMap<Key, Value>);

impl Disk {
    /// Applies the writes of a batch.
    pub fn apply(&mut self, batch: &Batch) {
        for write in &batch.writes {
            write.clone().apply_to(&mut self.0);
        }
    }

    /// Takes the rows of these slots out.
    pub fn give_away(&mut self, slots: &[Range<u16>]) -> Self {
        let is_given = |key: &Key| {
            slots
                .iter()
                .any(|slots| slots.contains(&u16::from_be_bytes([key[0], key[1]])))
        };
        Self(self.0.extract_if(.., |key, _| is_given(key)).collect())
    }

    /// The size of all keys and values.
    pub fn bytes(&self) -> usize {
        self.0.iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    /// All rows, in the order of their keys.
    pub fn rows(&self) -> impl Iterator<Item = (&Key, &Value)> {
        self.0.iter()
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.0.keys()
    }
}

impl Rows for Disk {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let rows = self
            .0
            .range::<[u8], _>((Bound::Included(prefix.max(from)), Bound::Unbounded))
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
