//! Read-ahead: lookups of ascending keys are answered from scans, whose rows cost a fraction of a lookup each.

use std::cell::RefCell;
use std::collections::BTreeMap;

use heronry_rows::{Key, Rows, RowsError, Value};

/// A page has so many rows for each lookup that the page before has answered. That bounds the rows that are read in vain.
const ROWS_PER_LOOKUP: usize = 4;

/// The most rows of a page.
const PAGE_MAX: usize = 256;

/// Rows that do not change meanwhile, with the last page of each table.
pub(crate) struct ReadAhead<'a> {
    rows: &'a dyn Rows,
    pages: RefCell<BTreeMap<u8, Page>>,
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
        let pages = RefCell::default();
        Self { rows, pages }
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
        let Some(prefix @ [_, _, table]) = key.first_chunk() else {
            return self.rows.row(key);
        };
        let mut pages = self.pages.borrow_mut();
        let page = pages.entry(*table).or_default();
        if !page.covers(prefix, key) {
            let limit = (ROWS_PER_LOOKUP * page.lookups.max(1)).min(PAGE_MAX);
            page.rows = self.rows.scan(prefix, key, limit)?;
            (page.from, page.is_last, page.lookups) = (key.into(), page.rows.len() < limit, 0);
        }
        page.lookups += 1;
        let found = page.rows.binary_search_by(|(other, _)| other[..].cmp(key));
        Ok(found.ok().map(|at| page.rows[at].1.clone()))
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
