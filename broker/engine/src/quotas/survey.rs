//! Surveys: the bytes that domains have stored in some tables of some slots, read beside the shard's thread.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::meter::domain_of;
use super::{Figure, Tally};
use crate::config::Config;
use crate::tables::Table;
use heronry_rows::{Key, Rows, RowsError, Timestamp, Value};

/// The tables of slots whose rows count as stored. [`Table::MqttRetained`] counts too, and is the shard's own.
pub(super) const TABLES: [Table; 6] = [
    Table::Queue,
    Table::Stored,
    Table::ArchiveMessage,
    Table::PubsubItem,
    Table::MqttQueue,
    Table::UploadQuota,
];

/// A survey ends after so many rows, or so many bytes of them.
const READ_MAX: (usize, usize) = (4096, 4 << 20);

/// Rows that are read at once.
const PAGE_ROWS: usize = 32;

/// The rows of one table in one slot: the first bytes of their keys.
pub(super) type Section = [u8; 3];

/// What rows add to the figures of their domain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Size {
    bytes: i64,
    rows: i64,
}

/// The sizes in a section, by domain.
pub(super) type Sizes = BTreeMap<Box<str>, Size>;

impl Size {
    /// The size of a row, and when that changes by itself.
    pub(super) fn of(table: Table, key: &Key, row: &Value, now: Timestamp) -> (Self, Option<Timestamp>) {
        let own = (key.len() + row.len()) as u64;
        let (bytes, changes_at) = match table {
            Table::UploadQuota => crate::tables::upload::kept_bytes(row, now),
            Table::MqttQueue => (own + crate::tables::mqtt::shared_bytes(row), None),
            _ => (own, None),
        };
        let bytes = bytes.cast_signed();
        (Self { bytes, rows: 1 }, changes_at)
    }

    pub(super) const fn minus(self, other: Self) -> Self {
        Self {
            bytes: self.bytes - other.bytes,
            rows: self.rows - other.rows,
        }
    }

    pub(super) fn add_to(self, sizes: &mut Sizes, domain: &str) {
        match sizes.get_mut(domain) {
            Some(sum) => (sum.bytes, sum.rows) = (sum.bytes + self.bytes, sum.rows + self.rows),
            None => _ = sizes.insert(domain.into(), self),
        }
    }

    /// Adds it to the figures of a domain.
    pub(super) fn count(self, section: Section, domain: &str, tally: &mut Tally) {
        let table = Table::of_key(&section);
        tally.add(domain, Figure::StoredBytes, self.bytes);
        if let Some(Table::Queue | Table::Stored | Table::MqttQueue | Table::MqttRetained) = table {
            tally.add(domain, Figure::StoredMessages, self.rows);
        }
        if table == Some(Table::MqttRetained) {
            tally.add(domain, Figure::RetainedValues, self.rows);
        }
    }
}

/// A bounded reading of sections, and its result.
#[derive(Debug)]
pub(crate) struct Survey {
    config: Arc<Config>,
    now: Timestamp,
    sections: Vec<Section>,
    /// The sizes in the first sections.
    pub(super) sizes: Vec<Sizes>,
    /// Before the reading, the key at which the first section goes on. After it, that of the last one in `sizes`.
    pub(super) cursor: Option<Key>,
    /// The number of rows that were read.
    pub(super) rows: usize,
    /// When the first of their sizes changes by itself.
    pub(super) changes_at: Option<Timestamp>,
}

impl Survey {
    pub(super) fn new(config: Arc<Config>, now: Timestamp, sections: Vec<Section>, cursor: Option<Key>) -> Self {
        Self {
            config,
            now,
            sections,
            sizes: Vec::new(),
            cursor,
            rows: 0,
            changes_at: None,
        }
    }

    /// Reads sections, up to [`READ_MAX`].
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub(crate) fn read(&mut self, rows: &dyn Rows) -> Result<(), RowsError> {
        let mut bytes = 0;
        while self.rows < READ_MAX.0 && bytes < READ_MAX.1 {
            if self.cursor.is_none() || self.sizes.is_empty() {
                if self.sizes.len() == self.sections.len() {
                    break;
                }
                self.sizes.push(Sizes::new());
            }
            let section = self.sections[self.sizes.len() - 1];
            let page = rows.scan(&section, self.cursor.as_deref().unwrap_or(&section), PAGE_ROWS)?;
            self.cursor = page
                .get(PAGE_ROWS - 1)
                .map(|(last, _)| [&last[..], &[0]].concat().into());
            self.rows += page.len();
            for (key, row) in &page {
                bytes += row.len();
                self.count(key, row);
            }
        }
        Ok(())
    }

    fn count(&mut self, key: &Key, row: &Value) {
        let domain = domain_of(&self.config, name_in(key));
        if let (Some(domain), Some(table), Some(sizes)) = (domain, Table::of_key(key), self.sizes.last_mut()) {
            let (size, changes_at) = Size::of(table, key, row, self.now);
            size.add_to(sizes, domain);
            self.changes_at = self.changes_at.into_iter().chain(changes_at).min();
        }
    }
}

/// The address or qualified topic with which a key begins.
pub(super) fn name_in(key: &[u8]) -> &str {
    let name = key.get(3..).and_then(|rest| rest.split(|byte| *byte == 0).next());
    name.and_then(|name| std::str::from_utf8(name).ok()).unwrap_or_default()
}
