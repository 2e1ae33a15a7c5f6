//! The rows of one shard: what is committed survives everything.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use crate::engine::Migration;
use crate::tables::Table;
use heronry_rows::{Batch, Key, Rows, RowsError, Value};

/// Committed rows.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    rows: BTreeMap<Key, Value>,
    /// The table of which every read fails.
    pub unreadable: Option<Table>,
}

impl Disk {
    /// Applies the writes of a batch.
    pub fn apply(&mut self, batch: &Batch) {
        for write in &batch.writes {
            write.clone().apply_to(&mut self.rows);
        }
    }

    /// Takes the rows of these slots out.
    pub fn give_away(&mut self, slots: &[Range<u16>]) -> Self {
        let is_given = |key: &Key| {
            slots
                .iter()
                .any(|slots| slots.contains(&u16::from_be_bytes([key[0], key[1]])))
        };
        Self {
            rows: self.rows.extract_if(.., |key, _| is_given(key)).collect(),
            unreadable: self.unreadable,
        }
    }

    /// Deletes the rows that versions before the migrations do not have.
    pub fn undo_migrations(&mut self) {
        let copied = |key: &Key, _: &mut Value| Table::of_key(key) == Some(Table::MqttCopiedRoute);
        for (key, value) in Vec::from_iter(self.rows.extract_if(.., copied)) {
            let former = [&key[..2], &[Table::MqttRoute as u8], &key[3..]].concat();
            self.rows.insert(former.into(), value);
        }
        let is_new = |table| table == Table::Migration || Migration::ALL.iter().any(|it| it.tables().contains(&table));
        self.rows.retain(|key, _| !Table::of_key(key).is_some_and(is_new));
    }

    /// The size of all keys and values.
    pub fn bytes(&self) -> usize {
        self.rows.iter().map(|(key, value)| key.len() + value.len()).sum()
    }

    /// All rows, in the order of their keys.
    pub fn rows(&self) -> impl Iterator<Item = (&Key, &Value)> {
        self.rows.iter()
    }

    /// All keys, in order.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.rows.keys()
    }

    fn check(&self, key: &[u8]) -> Result<(), RowsError> {
        match self.unreadable {
            Some(table) if Table::of_key(key) == Some(table) => Err(RowsError("a block is damaged".to_owned())),
            _ => Ok(()),
        }
    }
}

impl Rows for Disk {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        self.check(key)?;
        Ok(self.rows.get(key).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.check(prefix)?;
        let rows = self
            .rows
            .range::<[u8], _>((Bound::Included(prefix.max(from)), Bound::Unbounded))
            .take_while(|(key, _)| key.starts_with(prefix))
            .take(limit);
        Ok(rows.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.check(prefix)?;
        let range = Key::copy_from_slice(prefix)..Key::copy_from_slice(before.max(prefix));
        let rows = self.rows.range(range).rev();
        let rows = rows.filter(|(key, _)| key.starts_with(prefix)).take(limit);
        Ok(rows.map(|(key, value)| (key.clone(), value.clone())).collect())
    }
}
