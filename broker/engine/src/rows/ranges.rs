//! Cache of short ranges of applied rows, such as the few subscribers of a busy pubsub node: an iterator of the store
//! costs more than those rows do.

use std::collections::BTreeMap;

use heronry_rows::{Key, Rows, RowsError, Value};

/// Rows in the cache; an empty range counts as one. Full: all are dropped, and read again on demand.
const ROWS_MAX: usize = 1024;

/// All applied rows under some prefixes. No prefix begins with another one. Valid while the shard leads, since it is
/// then the only writer.
#[derive(Default)]
pub(super) struct Ranges {
    by_prefix: BTreeMap<Key, Vec<(Key, Value)>>,
    rows: usize,
    /// Slot and table of every prefix: most rows that change are of other tables.
    tables: Vec<[u8; 3]>,
}

impl std::fmt::Debug for Ranges {
    /// Rows hold addresses and messages: they are counted, not shown.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Ranges({} rows)", self.rows)
    }
}

impl Ranges {
    /// Drops the range that contains a changed row.
    pub(super) fn changed(&mut self, key: &Key) {
        if !key.first_chunk().is_some_and(|table| self.tables.contains(table)) {
            return;
        }
        let before = self.by_prefix.range::<Key, _>(..=key).next_back();
        let Some((prefix, _)) = before.filter(|(prefix, _)| key.starts_with(prefix)) else {
            return;
        };
        let prefix = prefix.clone();
        self.rows -= self.by_prefix.remove(&prefix).map_or(0, |rows| rows.len().max(1));
    }

    /// All rows under a prefix, which names a table at least, if there are no more than `max`.
    pub(super) fn read(
        &mut self,
        prefix: &Key,
        max: usize,
        applied: &dyn Rows,
    ) -> Result<Option<Vec<(Key, Value)>>, RowsError> {
        if let Some(rows) = self.by_prefix.get(prefix) {
            return Ok((rows.len() <= max).then(|| rows.clone()));
        }
        let rows = applied.scan(prefix, prefix, max.saturating_add(1))?;
        if rows.len() > max {
            return Ok(None);
        }
        if self.rows + rows.len().max(1) > ROWS_MAX {
            *self = Self::default();
        }
        self.rows += rows.len().max(1);
        if let Some(table) = prefix.first_chunk().filter(|table| !self.tables.contains(table)) {
            self.tables.push(*table);
        }
        self.by_prefix.insert(prefix.clone(), rows.clone());
        Ok(Some(rows))
    }
}
