//! Overlay: the applied rows, and over them the writes that are evaluated but not yet committed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use super::deleted::DeletedRanges;
use super::recent::Recent;
use heronry_rows::{Key, Rows, RowsError, Value, Write};

/// The writes of batches in flight, over rows that have no other writer.
#[derive(Debug, Default)]
pub struct Overlay {
    rows: BTreeMap<Key, Pending>,
    /// Keys by batch, oldest batch first, so that a commit touches only its own.
    keys: VecDeque<(u64, Key)>,
    /// Ranges that hide applied rows. An entry in `rows` is newer.
    pub(super) deleted: DeletedRanges,
}

#[derive(Debug)]
struct Pending {
    batch: u64,
    /// `None` for a row that is removed.
    value: Option<Value>,
}

/// The state of a row after a batch has been applied.
pub(super) enum Settled {
    /// The row has this value, or is deleted.
    Is(Option<Value>),
    /// A later batch changes it again.
    ChangesAgain,
}

impl Overlay {
    /// Makes a write visible to later evaluations; `batch` numbers never decrease.
    pub fn write(&mut self, batch: u64, write: &Write) {
        let (key, value) = match write {
            Write::Put(key, value) => (key, Some(value.clone())),
            Write::Delete(key) => (key, None),
            Write::DeleteRange(first, end) => {
                for (key, pending) in self.rows.range_mut::<Key, _>(first..end) {
                    *pending = Pending { batch, value: None };
                    self.keys.push_back((batch, key.clone()));
                }
                return self.deleted.push(batch, first.clone()..end.clone());
            }
        };
        self.rows.insert(key.clone(), Pending { batch, value });
        self.keys.push_back((batch, key.clone()));
    }

    /// Forgets the oldest write of the batches up to `batch`, which are applied now, and returns its row.
    pub(super) fn settle_one(&mut self, batch: u64) -> Option<(Key, Settled)> {
        let (_, key) = self.keys.pop_front_if(|(written_by, _)| *written_by <= batch)?;
        match self.rows.entry(key) {
            Entry::Occupied(row) if row.get().batch <= batch => {
                let (key, settled) = row.remove_entry();
                Some((key, Settled::Is(settled.value)))
            }
            row => Some((row.key().clone(), Settled::ChangesAgain)),
        }
    }

    /// The last write of each row, in the order of keys. Range deletions are left out.
    pub(super) fn into_rows(self) -> impl Iterator<Item = Write> {
        self.rows.into_iter().map(|(key, pending)| match pending.value {
            Some(value) => Write::Put(key, value),
            None => Write::Delete(key),
        })
    }

    /// Reads through the overlay into `applied`.
    pub fn over<'a>(&'a self, applied: &'a dyn Rows) -> View<'a> {
        self.over_recent(None, applied)
    }

    /// As [`Self::over`], where some of the applied rows are remembered.
    pub(super) fn over_recent<'a>(&'a self, recent: Option<&'a Recent>, applied: &'a dyn Rows) -> View<'a> {
        View {
            overlay: self,
            recent,
            applied,
        }
    }
}

/// A reading of the overlay over the applied rows.
#[derive(Clone, Copy)]
pub struct View<'a> {
    overlay: &'a Overlay,
    recent: Option<&'a Recent>,
    applied: &'a dyn Rows,
}

impl Rows for View<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        match (self.overlay.rows.get(key), self.recent) {
            (Some(pending), _) => Ok(pending.value.clone()),
            (None, _) if self.overlay.deleted.contains(key) => Ok(None),
            (None, Some(recent)) => recent.row(key, || self.applied.row(key)),
            (None, None) => self.applied.row(key),
        }
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        if self.overlay.rows.is_empty() {
            return self.overlay.deleted.scan(self.applied, prefix, from, limit);
        }
        let start = Key::copy_from_slice(prefix.max(from));
        let pending: BTreeMap<&Key, &Option<Value>> = self
            .overlay
            .rows
            .range(start..)
            .take_while(|(key, _)| key.starts_with(prefix))
            .map(|(key, pending)| (key, &pending.value))
            .collect();
        // Each pending write hides at most one applied row, so this many applied rows leave `limit` visible ones.
        let mut rows = self
            .overlay
            .deleted
            .scan(self.applied, prefix, from, limit.saturating_add(pending.len()))?;
        rows.retain(|(key, _)| !pending.contains_key(key));
        rows.extend(
            pending
                .into_iter()
                .filter_map(|(key, value)| Some((key.clone(), value.clone()?))),
        );
        rows.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
        rows.truncate(limit);
        Ok(rows)
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        if self.overlay.rows.is_empty() {
            return self.overlay.deleted.scan_back(self.applied, prefix, before, limit);
        }
        let (start, end) = (Key::copy_from_slice(prefix), Key::copy_from_slice(before.max(prefix)));
        let pending: BTreeMap<&Key, &Option<Value>> = self
            .overlay
            .rows
            .range(start..end)
            .filter(|(key, _)| key.starts_with(prefix))
            .map(|(key, pending)| (key, &pending.value))
            .collect();
        // As above.
        let mut rows =
            self.overlay
                .deleted
                .scan_back(self.applied, prefix, before, limit.saturating_add(pending.len()))?;
        rows.retain(|(key, _)| !pending.contains_key(key));
        rows.extend(
            pending
                .into_iter()
                .filter_map(|(key, value)| Some((key.clone(), value.clone()?))),
        );
        rows.sort_unstable_by(|(left, _), (right, _)| right.cmp(left));
        rows.truncate(limit);
        Ok(rows)
    }
}
