//! Cache of recently read applied rows, so that a busy entity is evaluated without reading the store.

use std::cell::RefCell;

use quick_cache::{
    DefaultHashBuilder, OptionsBuilder, Weighter,
    unsync::{Cache, DefaultLifecycle},
};

use crate::tables::Table;
use heronry_rows::{Key, RowsError, Value};

/// Bytes of keys and values of one shard that are remembered.
const BYTES_MAX: u64 = 256 << 10;

/// The share of the cache for rows that are read repeatedly. The rest is for rows that were written and will be read
/// once.
const HOT: f64 = 0.5;

/// The approximate overhead of a row beside its key and value.
const ROW_BYTES: u64 = 64;

/// Applied rows, and keys known to have none. Valid while the shard leads, since it is then the only writer.
pub(super) struct Recent(RefCell<Cache<Key, Option<Value>, Bytes>>);

#[derive(Clone)]
struct Bytes;

impl Weighter<Key, Option<Value>> for Bytes {
    fn weight(&self, key: &Key, value: &Option<Value>) -> u64 {
        ROW_BYTES + key.len() as u64 + value.as_ref().map_or(0, |value| value.len() as u64)
    }
}

impl Default for Recent {
    fn default() -> Self {
        let options = OptionsBuilder::new()
            .weight_capacity(BYTES_MAX)
            .hot_allocation(HOT)
            .build()
            .expect("it has a capacity");
        let cache = Cache::with_options(
            options,
            Bytes,
            DefaultHashBuilder::default(),
            DefaultLifecycle::default(),
        );
        Self(RefCell::new(cache))
    }
}

impl std::fmt::Debug for Recent {
    /// Rows hold keys and messages: they are counted, not shown.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Recent({} rows)", self.0.borrow().len())
    }
}

impl Recent {
    /// Notes an applied write. A row that has not been read is not cached, because most never are. Rows of the item
    /// order are the exception: each is read once, when its item is removed.
    pub(super) fn note(&mut self, key: Key, value: Option<Value>) {
        let rows = self.0.get_mut();
        let is_order = is_of(&key, Table::PubsubItemOrder);
        if is_order && value.is_none() {
            rows.remove(&key);
        } else if is_order || rows.contains_key(&key) {
            rows.insert(key, value);
        }
    }

    /// A row; `read` reads it if it is not remembered.
    pub(super) fn row(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Value>, RowsError>,
    ) -> Result<Option<Value>, RowsError> {
        if let Some(value) = self.0.borrow().get(key) {
            return Ok(value.clone());
        }
        let value = read()?;
        if value.is_none() && is_of(key, Table::PubsubItem) {
            // The item is about to be published, and is rarely read afterwards.
            return Ok(None);
        }
        self.0.borrow_mut().insert(Key::copy_from_slice(key), value.clone());
        Ok(value)
    }
}

/// Whether a row is one of that table.
fn is_of(key: &[u8], table: Table) -> bool {
    key.get(2) == Some(&(table as u8))
}
