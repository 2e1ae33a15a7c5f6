//! Overlay: the applied rows, and over them the writes that are evaluated but not yet committed.

use std::cmp::Ordering;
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
        let pending = self
            .overlay
            .rows
            .range(start..)
            .take_while(|(key, _)| key.starts_with(prefix));
        merged(pending, limit, Key::cmp, |limit| {
            self.overlay.deleted.scan(self.applied, prefix, from, limit)
        })
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        if self.overlay.rows.is_empty() {
            return self.overlay.deleted.scan_back(self.applied, prefix, before, limit);
        }
        let (start, end) = (Key::copy_from_slice(prefix), Key::copy_from_slice(before.max(prefix)));
        let pending = self
            .overlay
            .rows
            .range(start..end)
            .rev()
            .filter(|(key, _)| key.starts_with(prefix));
        let applied = |limit| self.overlay.deleted.scan_back(self.applied, prefix, before, limit);
        merged(pending, limit, |left, right| right.cmp(left), applied)
    }
}

/// The first `limit` rows of pending writes over applied rows, both in this order. Writes beyond those cost nothing.
fn merged<'o>(
    mut pending: impl Iterator<Item = (&'o Key, &'o Pending)>,
    limit: usize,
    order: fn(&Key, &Key) -> Ordering,
    applied: impl FnOnce(usize) -> Result<Vec<(Key, Value)>, RowsError>,
) -> Result<Vec<(Key, Value)>, RowsError> {
    let (mut rows, mut written) = (Vec::new(), Vec::new());
    while rows.len() < limit
        && let Some((key, write)) = pending.next()
    {
        rows.extend(write.value.clone().map(|value| (key.clone(), value)));
        written.push(key);
    }
    // Each deletion hides at most one applied row.
    let applied = applied(limit.saturating_add(written.len() - rows.len()))?.into_iter();
    rows.extend(applied.filter(|(key, _)| written.binary_search_by(|other| order(other, key)).is_err()));
    rows.sort_unstable_by(|(left, _), (right, _)| order(left, right));
    rows.truncate(limit);
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use heronry_rows::Batch;

    use super::*;
    use crate::rows::Counted;
    use crate::testkit::Disk;

    fn key(number: u8) -> Key {
        vec![0, number].into()
    }

    fn apply(disk: &mut Disk, write: Write) {
        let writes = vec![write];
        disk.apply(&Batch {
            writes,
            ..Batch::default()
        });
    }

    #[test]
    fn a_scan_finds_what_the_commit_will_leave() {
        // Each of four rows is there or not, and is left alone, written or deleted.
        for case in 0..6_u32.pow(4) {
            let (mut before, mut after, mut overlay) = <(Disk, Disk, Overlay)>::default();
            for row in 0..4 {
                let kind = case / 6_u32.pow(row.into()) % 6;
                for disk in [&mut before, &mut after].into_iter().filter(|_| kind < 3) {
                    apply(disk, Write::Put(key(row), "old".into()));
                }
                if let Some(write) =
                    [Write::Put(key(row), "new".into()), Write::Delete(key(row))].get(kind as usize % 3)
                {
                    overlay.write(1, write);
                    apply(&mut after, write.clone());
                }
            }
            for (at, limit) in (0..25).map(|number| (key(number / 5), usize::from(number % 5))) {
                let scans = |rows: &dyn Rows| {
                    [rows.scan(&[0], &at, limit), rows.scan_back(&[0], &at, limit)].map(Result::unwrap)
                };
                assert_eq!(scans(&overlay.over(&before)), scans(&after), "{case}");
            }
        }
    }

    #[test]
    fn the_head_of_a_queue_costs_the_same_however_much_is_being_appended() {
        let (mut disk, mut overlay) = <(Disk, Overlay)>::default();
        for row in 0..100 {
            apply(&mut disk, Write::Put(key(row), Value::new()));
            overlay.write(1, &Write::Put(key(100 + row), Value::new()));
        }
        let counted = Counted::new(&disk);
        assert_eq!(overlay.over(&counted).scan(&[0], &[0], 2).unwrap().len(), 2);
        assert_eq!(counted.read(), 2);
    }
}
