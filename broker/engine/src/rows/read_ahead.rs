//! Read-ahead: lookups of ascending keys are answered from scans, whose rows cost a fraction of a lookup each.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use heronry_rows::{Key, Rows, RowsError, Value};

/// A page has so many rows for each lookup that the page before has answered. That bounds the rows that are read in vain.
const ROWS_PER_LOOKUP: usize = 4;

/// The most rows of a page.
const PAGE_MAX: usize = 256;

/// The bytes that cost as much as a row.
const ROW_BYTES: usize = 256;

/// Rows that do not change meanwhile, with the last page of each table.
pub struct ReadAhead<'a> {
    rows: &'a dyn Rows,
    pages: RefCell<BTreeMap<u8, Page>>,
    page_max: usize,
    cost: Cell<usize>,
}

#[derive(Default)]
struct Page {
    from: Vec<u8>,
    rows: Vec<(Key, Value)>,
    /// Whether its table has no later row in its slot.
    is_last: bool,
    lookups: usize,
}

impl<'a> ReadAhead<'a> {
    pub(crate) fn new(rows: &'a dyn Rows) -> Self {
        Self::with_pages_of(PAGE_MAX, rows)
    }

    /// With at most so many rows in a page, for a reader of large rows or of few.
    pub fn with_pages_of(page_max: usize, rows: &'a dyn Rows) -> Self {
        Self {
            rows,
            pages: RefCell::default(),
            page_max,
            cost: Cell::new(0),
        }
    }

    /// The work of its lookups so far, in small rows: those that it has read, and those that it has given.
    pub fn cost(&self) -> usize {
        self.cost.get()
    }

    /// The first row at or behind a key, in the same slot and table, if its key is wanted.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn first(&self, from: &[u8], is_wanted: impl FnOnce(&[u8]) -> bool) -> Result<Option<(Key, Value)>, RowsError> {
        let Some(prefix @ [_, _, table]) = from.first_chunk() else {
            return Ok(None);
        };
        let cost_of = |(key, row): &(Key, Value)| 1 + (key.len() + row.len()) / ROW_BYTES;
        let mut pages = self.pages.borrow_mut();
        let page = pages.entry(*table).or_default();
        if !page.covers(prefix, from) {
            let limit = (ROWS_PER_LOOKUP * page.lookups.max(1)).min(self.page_max);
            page.rows = self.rows.scan(prefix, from, limit)?;
            (page.from, page.is_last, page.lookups) = (from.into(), page.rows.len() < limit, 0);
            self.cost
                .update(|cost| cost + ROWS_PER_LOOKUP + page.rows.iter().map(cost_of).sum::<usize>());
        }
        page.lookups += 1;
        let found = page.rows.get(page.rows.partition_point(|(key, _)| &key[..] < from));
        let found = found.filter(|(key, _)| is_wanted(key));
        self.cost.update(|cost| cost + found.map_or(0, cost_of));
        Ok(found.cloned())
    }
}

impl Page {
    fn covers(&self, prefix: &[u8], key: &[u8]) -> bool {
        let is_within = self.is_last || self.rows.last().is_some_and(|(last, _)| key <= &last[..]);
        is_within && self.from.starts_with(prefix) && &self.from[..] <= key
    }
}

impl Rows for ReadAhead<'_> {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        Ok(self.first(key, |found| found == key)?.map(|(_, row)| row))
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.rows.scan(prefix, from, limit)
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        self.rows.scan_back(prefix, before, limit)
    }
}

#[cfg(test)]
mod tests {
    use heronry_rows::{Batch, Write};

    use super::*;
    use crate::rows::Counted;
    use crate::testkit::Disk;

    /// In 16 slots.
    fn key(table: u8, number: u16) -> Key {
        let [slot, row] = number.to_be_bytes();
        vec![0, slot % 16, table, row].into()
    }

    /// Table 1 has two of three keys.
    fn disk() -> Disk {
        let (mut disk, keys) = (Disk::default(), (0..4096).filter(|number| number % 3 > 0));
        disk.apply(&Batch {
            writes: keys.map(|number| Write::Put(key(1, number), key(1, number))).collect(),
            ..Batch::default()
        });
        disk
    }

    #[test]
    fn lookups_in_any_order_find_their_rows_and_read_few_others() {
        let disk = disk();
        for step in [0, 1, 2, 7, 100, 256, u16::MAX] {
            let counted = Counted::new(&disk);
            let ahead = ReadAhead::new(&counted);
            for key in (0..1000).map(|number| key(1, step.wrapping_mul(number))) {
                assert_eq!(ahead.row(&key).unwrap(), disk.row(&key).unwrap(), "{step}");
            }
            assert!(counted.read() <= 1000 * ROWS_PER_LOOKUP, "{step}");
        }
    }

    #[test]
    fn an_empty_table_is_read_once_for_each_slot() {
        let disk = disk();
        let counted = Counted::new(&disk);
        let ahead = ReadAhead::new(&counted);
        assert!((0..4096).all(|number| ahead.row(&key(0, number)).unwrap().is_none()));
        assert_eq!(counted.read(), 16);
    }
}
