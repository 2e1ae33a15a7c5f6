//! An idle store gives back the memory that a burst has filled: memtables and the block cache.

use std::time::Duration;

use rocksdb::FlushOptions;

use super::{LOG, ROWS, Shared};

/// After so long without a commit the store is idle.
pub(super) const IDLE_AFTER: Duration = Duration::from_secs(10);

/// Bytes of a memtable that an idle store keeps. Smaller ones are not worth a file.
const IDLE_MEMTABLE_BYTES: u64 = 1 << 20;

/// Bytes of cached blocks that an idle store keeps.
const IDLE_CACHE_BYTES: usize = 256 << 10;

/// To be called once when the store turns idle. What is read afterwards is cached as ever.
pub(super) fn release_memory(shared: &Shared) {
    flush_memtables(shared);
    empty_block_cache(shared);
}

/// Each login reads its account once. The operating system keeps those pages, too, and gives them up when it needs the
/// room.
fn empty_block_cache(shared: &Shared) {
    let mut cache = shared.db.cache.clone();
    if cache.get_usage().saturating_sub(cache.get_pinned_usage()) > IDLE_CACHE_BYTES {
        cache.set_capacity(0);
        cache.set_capacity(shared.options.block_cache_bytes);
        heronry_malloc::return_free_pages();
    }
}

/// Has large memtables written to sorted files in the background, unless the disk is in trouble.
fn flush_memtables(shared: &Shared) {
    if shared.alive().is_err() || shared.full() || shared.would_delay() {
        return;
    }
    let mut options = FlushOptions::default();
    options.set_wait(false);
    for family in [LOG, ROWS] {
        if memtable_bytes(shared, family) > IDLE_MEMTABLE_BYTES
            && let Err(error) = shared.db.rocks.flush_cf_opt(&shared.family(family), &options)
        {
            tracing::warn!(family, %error, "an idle store cannot flush its memtable");
        }
    }
}

fn memtable_bytes(shared: &Shared, family: &str) -> u64 {
    shared.family_number(family, "rocksdb.cur-size-active-mem-table")
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread, time::Instant};

    use super::*;
    use crate::{Batch, Key, Options, Record, RocksStore, Rows, ShardId, Store, Write};

    #[test]
    fn an_idle_store_empties_a_large_memtable_and_keeps_what_was_in_it() {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let records = vec![Record {
            index: 1,
            bytes: vec![7; 2 << 20].into(),
        }];
        let (done, written) = mpsc::channel();
        store.append(
            ShardId(0),
            records.clone(),
            Box::new(move |result| done.send(result).unwrap()),
        );
        written.recv().unwrap().unwrap();
        let is_large = || memtable_bytes(&store.shared, LOG) > IDLE_MEMTABLE_BYTES;
        assert!(is_large());
        let began = Instant::now();
        while is_large() {
            assert!(began.elapsed() < IDLE_AFTER * 6, "it is never flushed");
            thread::sleep(Duration::from_millis(100));
        }
        assert!(store.read_log(ShardId(0), 1..2, usize::MAX).unwrap() == records);
    }

    #[test]
    fn the_block_cache_is_emptied_and_fills_again() {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let key = |number: u32| Key::from([&[0, 0, 1][..], &number.to_be_bytes()].concat());
        let batch = Batch {
            at: heronry_rows::Timestamp(1),
            writes: (0..1024)
                .map(|number| Write::Put(key(number), vec![7; 4096].into()))
                .collect(),
        };
        store.apply(ShardId(0), &[batch], "1".into()).unwrap();
        let (shared, rows) = (&store.shared, store.rows(ShardId(0)));
        shared.db.rocks.flush_cf(&shared.family(ROWS)).unwrap();
        for _ in 0..2 {
            assert!((0..1024).all(|number| rows.row(&key(number)).unwrap().is_some()));
            assert!(shared.db.cache.get_usage() > 4 << 20);
            release_memory(shared);
            assert!(shared.db.cache.get_usage() < IDLE_CACHE_BYTES);
        }
    }
}
