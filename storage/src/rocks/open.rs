//! Opening a data directory, and refusing those that we must not touch.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    path::Path,
    sync::{Arc, OnceLock},
};

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DB, DBCompressionType, DBRecoveryMode,
    IteratorMode, LogLevel, LruCacheOptions, SliceTransform, WriteBatch, WriteOptions,
};

use super::{
    Db, LOG, META, RAFT, ROWS, STORE, error,
    layout::{CurrentLayout, Layout},
    lock::{DataLock, io_error},
    open_stores::OpenStore,
    sync_mark::{SYNCED, SyncMark},
    u32_of,
};
use crate::{NodeId, OpenError, Options, ShardId, StoreError, key};

/// RocksDB begins to delay writes at 20 files in level 0, and we ask callers to wait before that.
pub(super) const LEVEL0_FILES_PRESSED: u64 = 16;
const LEVEL0_FILES_DELAYED: i32 = 20;
const LEVEL0_FILES_STOPPED: i32 = 36;
/// RocksDB stops writes when this many memtables of a column family are full and none is written yet.
const MEMTABLES: i32 = 4;
pub(super) const MEMTABLES_PRESSED: u64 = 3;
/// Write-ahead logs kept to be written again: a sync of a file that does not grow need not wait for its metadata.
pub(super) const RECYCLED_LOGS: usize = 4;
/// What of a memtable's size a filter of its keys and their stems may take: 10 bits for each need less than this when rows have
/// some 100 bytes.
const MEMTABLE_BLOOM_RATIO: f64 = 0.025;
/// Range deletions after which a memtable of rows is flushed: the first read after each of them sorts all that the
/// memtable has.
const MEMTABLE_RANGE_DELETIONS_MAX: u32 = 1024;
/// Bytes of a part of a file's index, or of its filter. A look-up reads one of each instead of the whole, which for a
/// million rows is a megabyte.
const METADATA_PART_BYTES: usize = 4 << 10;
/// A part of the block cache has at least so many bytes: it must hold the index and the filter of a file that has them
/// in one piece.
const CACHE_PART_BYTES_MIN: usize = 4 << 20;
/// More parts of the block cache make no difference to the threads that read.
const CACHE_PART_BITS_MAX: u32 = 6;

pub(super) struct Opened {
    pub(super) db: Arc<Db>,
    pub(super) node: NodeId,
    pub(super) layouts: BTreeMap<ShardId, CurrentLayout>,
    pub(super) mark: SyncMark,
}

pub(super) fn open(path: &Path, options: &Options) -> Result<Opened, OpenError> {
    let failed = |error| OpenError::Failed {
        path: path.to_owned(),
        error,
    };
    std::fs::create_dir_all(path).map_err(|error| failed(io_error(&error)))?;
    let lock = DataLock::take(path)?;
    let (mark, synced) = SyncMark::open(path).map_err(|error| failed(io_error(&error)))?;

    let store = path.join(STORE);
    let families = families(&store).map_err(failed)?;
    refuse_unknown(path, &store, &families)?;
    if families.is_empty() && synced.is_some() {
        return Err(failed(StoreError::Corrupt("its rows are gone".to_owned())));
    }
    if let Some(damage) = mark.manifest_damage() {
        return Err(failed(StoreError::Corrupt(damage)));
    }
    let cache = block_cache(options.block_cache_bytes);
    let rocks = DB::open_cf_descriptors(&database_options(options), &store, descriptors(options, &cache));
    let rocks = rocks.map_err(|failure| failed(open_error(failure)))?;
    let db = Db {
        rocks,
        cache,
        damage: OnceLock::new(),
        _lock: lock,
        _open: OpenStore::new(),
    };

    let found = db.format().map_err(failed)?;
    match found {
        Some(found) if found > key::FORMAT => {
            return Err(OpenError::Newer {
                path: path.to_owned(),
                found,
                known: key::FORMAT,
            });
        }
        Some(_) if families.len() <= FAMILIES.len() => {
            return Err(failed(StoreError::Corrupt(
                "one of its column families is gone".to_owned(),
            )));
        }
        Some(_) => {}
        None if db.is_empty().map_err(failed)? => {
            db.found().map_err(failed)?;
            sync_directories(path).map_err(|error| failed(io_error(&error)))?;
        }
        None => {
            return Err(failed(StoreError::Corrupt(
                "it does not say which format it has".to_owned(),
            )));
        }
    }
    let recovered = db.rocks.latest_sequence_number();
    if synced.is_some_and(|synced| recovered < synced) {
        let text = format!(
            "it ends at write {recovered}, but write {} had been synced",
            synced.unwrap_or_default()
        );
        return Err(failed(StoreError::Corrupt(text)));
    }
    let node = db.node().map_err(failed)?;
    let layouts = db.layouts().map_err(failed)?;
    Ok(Opened {
        db: Arc::new(db),
        node,
        layouts,
        mark,
    })
}

/// See [`RocksStore::set_aside`](super::RocksStore::set_aside).
pub(super) fn set_aside(path: &Path, into: &Path) -> Result<(), OpenError> {
    let _lock = DataLock::take(path)?;
    let moved = || {
        std::fs::create_dir_all(into)?;
        for name in [STORE, "incoming", SYNCED] {
            if path.join(name).exists() {
                std::fs::rename(path.join(name), into.join(name))?;
            }
        }
        sync_directories(into)
    };
    moved().map_err(|error| OpenError::Failed {
        path: path.to_owned(),
        error: io_error(&error),
    })
}

/// Makes the names of new files and directories durable.
fn sync_directories(path: &Path) -> std::io::Result<()> {
    File::open(path)?.sync_all()?;
    match path.canonicalize()?.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

const FAMILIES: [&str; 4] = [LOG, RAFT, ROWS, META];

/// The column families of a store; none: there is no store.
fn families(store: &Path) -> Result<BTreeSet<String>, StoreError> {
    if !store.join("CURRENT").exists() {
        return Ok(BTreeSet::new());
    }
    let families = DB::list_cf(&rocksdb::Options::default(), store).map_err(open_error)?;
    Ok(families.into_iter().collect())
}

/// A column family that we do not know: only a newer version of this program has made it, or nobody.
fn refuse_unknown(path: &Path, store: &Path, families: &BTreeSet<String>) -> Result<(), OpenError> {
    let Some(unknown) = families
        .iter()
        .find(|family| *family != "default" && !FAMILIES.contains(&&***family))
    else {
        return Ok(());
    };
    let failed = |error| OpenError::Failed {
        path: path.to_owned(),
        error,
    };
    let rocks = DB::open_cf_for_read_only(&rocksdb::Options::default(), store, [META], false)
        .map_err(|failure| failed(open_error(failure)))?;
    let found = rocks
        .cf_handle(META)
        .and_then(|meta| rocks.get_cf(&meta, key::META_FORMAT).ok().flatten());
    match found.and_then(|found| u32_of(&found).ok()) {
        Some(found) if found > key::FORMAT => Err(OpenError::Newer {
            path: path.to_owned(),
            found,
            known: key::FORMAT,
        }),
        _ => Err(failed(StoreError::Corrupt(format!(
            "it has a column family that is not ours, {unknown}"
        )))),
    }
}

impl Db {
    fn format(&self) -> Result<Option<u32>, StoreError> {
        let format = self.rocks.get_cf(&self.family(META), key::META_FORMAT).map_err(error)?;
        format.map(|format| u32_of(&format)).transpose()
    }

    fn is_empty(&self) -> Result<bool, StoreError> {
        for family in FAMILIES {
            if let Some(row) = self.rocks.iterator_cf(&self.family(family), IteratorMode::Start).next() {
                row.map_err(error)?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes an empty store ours.
    fn found(&self) -> Result<(), StoreError> {
        let node = loop {
            match getrandom::u64().map_err(|error| StoreError::Io(error.to_string()))? {
                0 => {}
                node => break node,
            }
        };
        let meta = self.family(META);
        let mut batch = WriteBatch::default();
        batch.put_cf(&meta, key::META_FORMAT, key::FORMAT_FOUNDED.to_be_bytes());
        batch.put_cf(&meta, key::META_NODE, node.to_be_bytes());
        let mut options = WriteOptions::default();
        options.set_sync(true);
        self.rocks.write_opt(batch, &options).map_err(error)
    }

    fn node(&self) -> Result<NodeId, StoreError> {
        let node = self.rocks.get_cf(&self.family(META), key::META_NODE).map_err(error)?;
        let node = node.and_then(|node| Some(u64::from_be_bytes(node.try_into().ok()?)));
        node.map(NodeId)
            .ok_or_else(|| StoreError::Corrupt("it does not say whose it is".to_owned()))
    }

    fn layouts(&self) -> Result<BTreeMap<ShardId, CurrentLayout>, StoreError> {
        let mut layouts = BTreeMap::new();
        for row in self.rocks.iterator_cf(&self.family(RAFT), IteratorMode::Start) {
            let (row, value) = row.map_err(error)?;
            if let [high, low, kind] = row[..]
                && kind == key::Kind::Generation as u8
            {
                let shard = ShardId(u16::from_be_bytes([high, low]));
                layouts.insert(shard, CurrentLayout::new(Layout::from_bytes(&value)?));
            }
        }
        Ok(layouts)
    }
}

/// A failure to open: what is missing or does not fit together is damage.
fn open_error(failure: rocksdb::Error) -> StoreError {
    match error(failure) {
        StoreError::Io(text) if text.contains("No such file") || text.starts_with("Invalid argument") => {
            StoreError::Corrupt(text)
        }
        error => error,
    }
}

fn database_options(options: &Options) -> rocksdb::Options {
    // An iterator sees all rows, unless it asks for those of one stem.
    let mut rocks = with_option("prefix_seek_opt_in_only=true");
    rocks.create_if_missing(true);
    rocks.create_missing_column_families(true);
    rocks.set_paranoid_checks(true);
    // What a crash leaves is a prefix of what was written. That the prefix is long enough is ours to check:
    // `sync_mark`.
    rocks.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    // Applied rows reach the file with the next commit of the log writer, which syncs it: until then they are in the
    // log twice.
    rocks.set_manual_wal_flush(true);
    // A writer that finds another at work sleeps, instead of spinning on a processor that the other may need.
    rocks.set_enable_write_thread_adaptive_yield(false);
    rocks.set_recycle_log_file_num(RECYCLED_LOGS);
    rocks.set_max_total_wal_size(options.wal_bytes_max);
    rocks.set_db_write_buffer_size(options.write_buffer_bytes);
    rocks.set_max_open_files(i32::try_from(options.open_files_max).unwrap_or(i32::MAX));
    rocks.set_max_background_jobs(i32::try_from(options.background_jobs).unwrap_or(i32::MAX));
    // RocksDB's own diary, beside its files.
    rocks.set_log_level(LogLevel::Warn);
    rocks.set_max_log_file_size(4 << 20);
    rocks.set_keep_log_file_num(4);
    rocks.set_stats_dump_period_sec(0);
    rocks.set_stats_persist_period_sec(0);
    rocks
}

/// Of files that are made beside the store and become rows of it.
pub(super) fn row_file_options() -> rocksdb::Options {
    let mut blocks = BlockBasedOptions::default();
    let mut rocks = rocksdb::Options::default();
    filter_rows(&mut rocks, &mut blocks);
    rocks.set_block_based_table_factory(&blocks);
    rocks.set_compression_type(DBCompressionType::Lz4);
    rocks
}

/// The default options, and one for which the crate has no method.
fn with_option(option: &str) -> rocksdb::Options {
    let options = rocksdb::Options::default().get_options_from_string(option);
    options.expect("RocksDB knows the option")
}

/// New files of rows get a filter of their keys and of their stems, and it and the index in parts. Files that have them in one
/// piece, or no stems, are read as they are.
fn filter_rows(rocks: &mut rocksdb::Options, blocks: &mut BlockBasedOptions) {
    rocks.set_prefix_extractor(SliceTransform::create(
        key::STEMS,
        |key| key::stem(key).unwrap_or(key),
        Some(|key| key::stem(key).is_some()),
    ));
    blocks.set_bloom_filter(10.0, false);
    blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    blocks.set_partition_filters(true);
    blocks.set_metadata_block_size(METADATA_PART_BYTES);
}

/// The cache of blocks, in parts that each have a lock. What is larger than a part is never kept.
fn block_cache(bytes: usize) -> Cache {
    let bits = (bytes / CACHE_PART_BYTES_MIN).max(1).ilog2().min(CACHE_PART_BITS_MAX);
    let mut options = LruCacheOptions::default();
    options.set_capacity(bytes);
    options.set_num_shard_bits(i32::try_from(bits).unwrap_or_default());
    Cache::new_lru_cache_opts(&options)
}

fn descriptors(options: &Options, cache: &Cache) -> Vec<ColumnFamilyDescriptor> {
    let family = |bloom: bool, compression, write_buffer_bytes| {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(cache);
        blocks.set_cache_index_and_filter_blocks(true);
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
        let mut rocks = rocksdb::Options::default();
        if bloom {
            rocks = with_option(&format!("memtable_max_range_deletions={MEMTABLE_RANGE_DELETIONS_MAX}"));
            filter_rows(&mut rocks, &mut blocks);
            blocks.set_pin_top_level_index_and_filter(true);
            // Rows that are not there are asked for as often as others: what is in memory need not be searched for
            // them.
            rocks.set_memtable_whole_key_filtering(true);
            rocks.set_memtable_prefix_bloom_ratio(MEMTABLE_BLOOM_RATIO);
        }
        rocks.set_block_based_table_factory(&blocks);
        rocks.set_compression_type(compression);
        rocks.set_write_buffer_size(write_buffer_bytes);
        rocks.set_max_write_buffer_number(MEMTABLES);
        rocks.set_level_zero_slowdown_writes_trigger(LEVEL0_FILES_DELAYED);
        rocks.set_level_zero_stop_writes_trigger(LEVEL0_FILES_STOPPED);
        rocks
    };
    let quarter = options.write_buffer_bytes / 4;
    let (none, lz4) = (DBCompressionType::None, DBCompressionType::Lz4);
    vec![
        ColumnFamilyDescriptor::new("default", family(false, none, 64 << 10)),
        // Most of it is purged before it would be written to a sorted file.
        ColumnFamilyDescriptor::new(LOG, family(false, none, quarter)),
        ColumnFamilyDescriptor::new(RAFT, family(false, none, 1 << 20)),
        ColumnFamilyDescriptor::new(ROWS, family(true, lz4, quarter)),
        ColumnFamilyDescriptor::new(META, family(false, none, 1 << 20)),
    ]
}
