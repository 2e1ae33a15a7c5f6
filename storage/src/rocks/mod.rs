//! The store on disk: one RocksDB for all shards of a node.

mod cut;
mod idle;
mod layout;
mod lock;
mod open;
mod open_stores;
mod pressure;
mod reclaimer;
mod reserve;
mod rows;
mod scrub;
mod snapshot;
mod staging;
mod sync_mark;
mod write_time;
mod writer;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, atomic::Ordering, mpsc},
};

use bytes::Bytes;
use rocksdb::{BoundColumnFamily, ErrorKind, ReadOptions, WriteBatch};

pub(crate) use self::layout::Run;
pub use self::open_stores::wait_until_closed;
use self::{
    layout::{CurrentLayout, Layout},
    open_stores::OpenStore,
    pressure::Pressure,
    reclaimer::{Job, Reclaimer},
    reserve::Reserve,
    writer::{Op, Pending, Writer},
};
use crate::{
    Batch, Chunks, Cut, Done, Health, LogState, NodeId, OpenError, Options, Record, ShardId, ShardRows, SnapshotId,
    SnapshotView, Staging, Store, StoreError, Write, key,
    key::Kind,
    metrics::{self, FamilySizes, RocksSizes},
};

/// RocksDB's directory in the data directory.
const STORE: &str = "store";

/// Column families, beside the default one that stays empty.
const LOG: &str = "log";
const RAFT: &str = "raft";
const ROWS: &str = "rows";
const META: &str = "meta";

/// What RocksDB knows of itself, by its names.
const WRITE_STOPPED: &str = "rocksdb.is-write-stopped";
const DELAYED_WRITE_RATE: &str = "rocksdb.actual-delayed-write-rate";
const BACKGROUND_ERRORS: &str = "rocksdb.background-errors";
const UNFLUSHED: &str = "rocksdb.cur-size-all-mem-tables";
const LEVEL0_FILES: &str = "rocksdb.num-files-at-level0";

/// A [`Store`] in a directory.
///
/// The directory holds `lock` (who has it open), `synced` (see [`sync_mark`]), `store` (RocksDB) and `incoming` (see
/// [`staging`]). It stays locked until the store and every [`ShardRows`] of it are dropped.
pub struct RocksStore {
    shared: Arc<Shared>,
    writer: Mutex<Option<Writer>>,
}

struct Shared {
    db: Arc<Db>,
    node: NodeId,
    /// Where each shard has its rows.
    layouts: Mutex<BTreeMap<ShardId, CurrentLayout>>,
    queue: Mutex<Option<mpsc::Sender<Pending>>>,
    pressure: Pressure,
    reclaimer: Reclaimer,
    reserve: Reserve,
    failure: OnceLock<StoreError>,
    options: Options,
    /// The data directory.
    path: PathBuf,
    /// Shards for which a snapshot is coming.
    staging: Mutex<BTreeSet<ShardId>>,
    /// Held by the snapshot whose turn it is to add files to level 0.
    ingesting: Mutex<()>,
}

/// RocksDB, and the lock that must outlive it. Fields are dropped in this order.
struct Db {
    rocks: rocksdb::DB,
    /// The block cache of all column families.
    cache: rocksdb::Cache,
    /// See [`Store::damage`].
    damage: OnceLock<String>,
    _lock: lock::DataLock,
    _open: OpenStore,
}

impl RocksStore {
    /// Opens the store in a directory, and makes both when they are not there.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(path: &Path, options: Options) -> Result<Self, OpenError> {
        let opened = open::open(path, &options)?;
        let shared = Arc::new(Shared {
            reserve: Reserve::new(path, options.disk_reserve_bytes),
            db: opened.db,
            node: opened.node,
            layouts: Mutex::new(opened.layouts),
            queue: Mutex::default(),
            pressure: Pressure::new(),
            reclaimer: Reclaimer::default(),
            failure: OnceLock::new(),
            options,
            path: path.to_owned(),
            staging: Mutex::default(),
            ingesting: Mutex::default(),
        });
        let failed = |error| OpenError::Failed {
            path: path.to_owned(),
            error,
        };
        let (queue, writer) = writer::spawn(Arc::clone(&shared), opened.mark).map_err(failed)?;
        *shared.queue() = Some(queue);
        let store = Self {
            shared,
            writer: Mutex::new(Some(writer)),
        };
        Reclaimer::start(&store.shared).map_err(failed)?;
        store.remove_doomed().map_err(failed)?;
        Ok(store)
    }

    /// Whether a directory has a store, so that [`open`](Self::open) would make none.
    pub fn is_in(path: &Path) -> bool {
        path.join(STORE).is_dir()
    }

    /// Moves the store in a directory into another one on the same file system, so that the next [`open`](Self::open)
    /// makes an empty store of a new node. Called again, it moves what is left.
    ///
    /// # Errors
    /// When the store is in use or cannot be moved.
    pub fn set_aside(path: &Path, into: &Path) -> Result<(), OpenError> {
        open::set_aside(path, into)
    }

    /// Measures the store, for metrics: some reads of memory, and of file sizes that RocksDB knows.
    pub fn measure(&self) {
        let shared = &*self.shared;
        metrics::queued(shared.pressure.queued_bytes.load(Ordering::Relaxed));
        for family in [LOG, RAFT, ROWS, META] {
            let number = |name| shared.family_number(family, name);
            metrics::family(
                family,
                &FamilySizes {
                    table_bytes: number("rocksdb.total-sst-files-size"),
                    memtable_bytes: number("rocksdb.size-all-mem-tables"),
                    level0_files: number(LEVEL0_FILES),
                    pending_compaction_bytes: number("rocksdb.estimate-pending-compaction-bytes"),
                    keys: number("rocksdb.estimate-num-keys"),
                },
            );
        }
        metrics::rocksdb(&RocksSizes {
            // One cache serves all families.
            block_cache_bytes: shared.family_number(ROWS, "rocksdb.block-cache-usage"),
            compactions: shared.number("rocksdb.num-running-compactions"),
            flushes: shared.number("rocksdb.num-running-flushes"),
            write_stopped: shared.number(WRITE_STOPPED),
            delayed_write_bytes: shared.number(DELAYED_WRITE_RATE),
            background_errors: shared.number(BACKGROUND_ERRORS),
        });
    }

    /// Hands something to the log writer.
    fn submit(&self, op: Op, done: Done) {
        let bytes = op.bytes();
        let pending = Pending { op, bytes, done };
        let refused = match (&self.shared.failure.get(), &*self.shared.queue()) {
            (None, Some(queue)) => {
                self.shared.pressure.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
                queue.send(pending).err().map(|mpsc::SendError(pending)| pending)
            }
            _ => Some(pending),
        };
        if let Some(pending) = refused {
            (pending.done)(Err(self.shared.failure.get().cloned().unwrap_or(StoreError::Closed)));
        }
    }
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Option<mpsc::Sender<Pending>>> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The families exist since the store was opened; were one gone, that would be our mistake.
    fn family(&self, name: &str) -> Arc<BoundColumnFamily<'_>> {
        self.db.family(name)
    }

    fn staging(&self) -> MutexGuard<'_, BTreeSet<ShardId>> {
        self.staging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Where what comes of a snapshot is kept.
    fn incoming(&self, shard: ShardId) -> PathBuf {
        self.path.join("incoming").join(shard.to_string())
    }

    /// The disk has too little room. Where the operating system does not say, it has enough.
    fn full(&self) -> bool {
        self.pressure.full(|| self.reserve.has_room(self.unflushed()))
    }

    /// The bytes of memtables that are in no sorted file yet.
    fn unflushed(&self) -> u64 {
        [LOG, ROWS]
            .map(|family| self.family_number(family, UNFLUSHED))
            .iter()
            .sum()
    }

    fn alive(&self) -> Result<(), StoreError> {
        self.failure.get().map_or(Ok(()), |failure| Err(failure.clone()))
    }

    /// The first failure is final.
    fn fail(&self, error: StoreError) -> StoreError {
        self.db.note_damage(&error);
        let failure = self.failure.get_or_init(|| {
            if error != StoreError::Closed {
                tracing::error!(%error, "the store has failed");
                metrics::failed();
            }
            error
        });
        failure.clone()
    }

    fn layouts(&self) -> MutexGuard<'_, BTreeMap<ShardId, CurrentLayout>> {
        self.layouts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn layout(&self, shard: ShardId) -> CurrentLayout {
        self.layouts().entry(shard).or_default().clone()
    }

    /// Gives out `count` generations in a row and returns the first; they are as durable as `batch`. The caller holds
    /// the lock on the layouts until that is written.
    fn new_generations(&self, batch: &mut WriteBatch, count: usize) -> Result<u32, StoreError> {
        let meta = self.family(META);
        let before = self.db.rocks.get_cf(&meta, key::META_GENERATION).map_err(error)?;
        let before = before.map_or(Ok(0), |before| u32_of(&before))?;
        let last = u32::try_from(count).ok().and_then(|count| before.checked_add(count));
        let last = last.ok_or_else(|| StoreError::Corrupt("generations have run out".to_owned()))?;
        batch.put_cf(&meta, key::META_GENERATION, last.to_be_bytes());
        Ok(before + 1)
    }
}

impl Db {
    /// A failure of a read in our words. A sorted file that is gone, or that the disk cannot read, is damage, too.
    fn read_error(&self, failure: rocksdb::Error) -> StoreError {
        let error = match error(failure) {
            StoreError::Io(text) if text.contains("No such file") || text.contains("Input/output error") => {
                StoreError::Corrupt(text)
            }
            error => error,
        };
        self.note_damage(&error);
        error
    }

    fn note_damage(&self, error: &StoreError) {
        if let StoreError::Corrupt(damage) = error
            && self.damage.set(damage.clone()).is_ok()
        {
            tracing::error!(damage, "the store is damaged");
        }
    }

    fn family(&self, name: &str) -> Arc<BoundColumnFamily<'_>> {
        self.rocks
            .cf_handle(name)
            .expect("column families are checked when the store is opened")
    }
}

impl Store for RocksStore {
    fn node_id(&self) -> NodeId {
        self.shared.node
    }

    fn shards(&self, shards: u16) -> Result<u16, StoreError> {
        let shared = &*self.shared;
        shared.alive()?;
        // The lock serves so that two first times are one after the other.
        let _layouts = shared.layouts();
        let meta = shared.family(META);
        if let Some(found) = shared.db.rocks.get_cf(&meta, key::META_SHARDS).map_err(error)? {
            let found = found
                .try_into()
                .map_err(|_| StoreError::Corrupt("a number in `meta` is malformed".to_owned()))?;
            return Ok(u16::from_be_bytes(found));
        }
        let mut batch = WriteBatch::default();
        batch.put_cf(&meta, key::META_SHARDS, shards.to_be_bytes());
        shared.write_synced(batch)?;
        Ok(shards)
    }

    fn present(&self) -> Result<Vec<ShardId>, StoreError> {
        self.shared.alive()?;
        let mut present = BTreeSet::new();
        for family in [LOG, RAFT] {
            let mut iterator = self.shared.db.rocks.raw_iterator_cf(&self.shared.family(family));
            let mut from = Some(0u16);
            while let Some(shard) = from {
                iterator.seek(shard.to_be_bytes());
                let found = iterator.key().and_then(key::shard);
                present.extend(found);
                from = found.and_then(|found| found.0.checked_add(1));
            }
            iterator
                .status()
                .map_err(|failure| self.shared.db.read_error(failure))?;
        }
        Ok(present.into_iter().collect())
    }

    fn remove(&self, shard: ShardId) -> Result<(), StoreError> {
        self.shared.alive()?;
        // What is queued of it is written first.
        let (done, written) = std::sync::mpsc::channel();
        self.truncate(shard, 0, Box::new(move |result| drop(done.send(result))));
        written.recv().unwrap_or(Err(StoreError::Closed))?;
        self.shared.remove_shard(shard)
    }

    fn was_removed(&self, shard: ShardId) -> Result<bool, StoreError> {
        self.shared.alive()?;
        let mark = self
            .shared
            .db
            .rocks
            .get_cf(&self.shared.family(META), key::removed(shard));
        mark.map(|mark| mark.is_some())
            .map_err(|failure| self.shared.db.read_error(failure))
    }

    fn note(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.shared.alive()?;
        let note = self.shared.db.rocks.get_cf(&self.shared.family(META), key::note(name));
        note.map(|note| note.map(Bytes::from))
            .map_err(|failure| self.shared.db.read_error(failure))
    }

    fn set_note(&self, name: &str, note: Bytes) -> Result<(), StoreError> {
        self.shared.alive()?;
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.shared.family(META), key::note(name), note);
        self.shared.write_synced(batch)
    }

    fn log_state(&self, shard: ShardId) -> Result<LogState, StoreError> {
        self.shared.alive()?;
        let rocks = &self.shared.db.rocks;
        let raft = self.shared.family(RAFT);
        let kept = |kind| {
            rocks
                .get_cf(&raft, key::raft(shard, kind))
                .map(|kept| kept.map(Bytes::from))
                .map_err(|failure| self.shared.db.read_error(failure))
        };

        let (first, last) = (key::log(shard, 0), key::log(shard, u64::MAX));
        let mut iterator = rocks.raw_iterator_cf(&self.shared.family(LOG));
        iterator.seek(first);
        let low = iterator
            .key()
            .filter(|key| key.starts_with(&first[..2]))
            .and_then(key::log_index);
        iterator
            .status()
            .map_err(|failure| self.shared.db.read_error(failure))?;
        iterator.seek_for_prev(last);
        let high = iterator
            .key()
            .filter(|key| key.starts_with(&first[..2]))
            .and_then(key::log_index);
        iterator
            .status()
            .map_err(|failure| self.shared.db.read_error(failure))?;
        Ok(LogState {
            range: low.zip(high),
            vote: kept(Kind::Vote)?,
            purged: kept(Kind::Purged)?,
        })
    }

    fn read_log(&self, shard: ShardId, range: Range<u64>, bytes_max: usize) -> Result<Vec<Record>, StoreError> {
        self.shared.alive()?;
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(key::log(shard, range.end));
        let mut iterator = self
            .shared
            .db
            .rocks
            .raw_iterator_cf_opt(&self.shared.family(LOG), options);
        iterator.seek(key::log(shard, range.start));
        let (mut records, mut bytes) = (Vec::new(), 0);
        while let Some((key, value)) = iterator.item() {
            bytes += value.len();
            if bytes > bytes_max && !records.is_empty() {
                break;
            }
            let index = key::log_index(key).ok_or_else(|| StoreError::Corrupt("a log key is malformed".to_owned()))?;
            records.push(Record {
                index,
                bytes: Bytes::copy_from_slice(value),
            });
            iterator.next();
        }
        iterator
            .status()
            .map_err(|failure| self.shared.db.read_error(failure))?;
        Ok(records)
    }

    fn append(&self, shard: ShardId, records: Vec<Record>, done: Done) {
        self.submit(Op::Append(shard, records), done);
    }

    fn save_vote(&self, shard: ShardId, vote: Bytes, done: Done) {
        self.submit(Op::Vote(shard, vote), done);
    }

    fn truncate(&self, shard: ShardId, from: u64, done: Done) {
        self.submit(Op::Truncate(shard, from), done);
    }

    fn purge(&self, shard: ShardId, upto: u64, purged: Bytes, done: Done) {
        self.submit(Op::Purge(shard, upto, purged), done);
    }

    fn rows(&self, shard: ShardId) -> ShardRows {
        ShardRows::new(rows::RocksRows {
            db: Arc::clone(&self.shared.db),
            layout: self.shared.layout(shard),
        })
    }

    fn applied(&self, shard: ShardId) -> Result<Option<Bytes>, StoreError> {
        self.shared.alive()?;
        let applied = self
            .shared
            .db
            .rocks
            .get_cf(&self.shared.family(RAFT), key::raft(shard, Kind::Applied));
        applied
            .map(|applied| applied.map(Bytes::from))
            .map_err(|failure| self.shared.db.read_error(failure))
    }

    fn apply(&self, shard: ShardId, batches: &[Batch], applied: Bytes) -> Result<(), StoreError> {
        let shared = &*self.shared;
        shared.alive()?;
        let current = shared.layout(shard);
        let mut batch = write_batch(batches.iter().map(Batch::size).sum::<usize>() + applied.len());
        let layout = current.read();
        if !layout.is_unused() {
            return shared.write_rows(shard, &layout, batch, batches, &applied);
        }
        drop(layout);
        // The first rows of this shard.
        let _layouts = shared.layouts();
        let layout = Layout::whole(shared.new_generations(&mut batch, 1)?);
        batch.put_cf(
            &shared.family(RAFT),
            key::raft(shard, Kind::Generation),
            layout.to_bytes(),
        );
        shared.write_rows(shard, &layout, batch, batches, &applied)?;
        *current.write() = layout;
        Ok(())
    }

    fn cut(&self, shard: ShardId, batches: &[Batch], applied: Bytes, cut: &Cut) -> Result<(), StoreError> {
        self.shared.alive()?;
        self.shared.cut(shard, batches, &applied, cut)
    }

    fn export(&self, shard: ShardId) -> Result<Chunks, StoreError> {
        self.shared.alive()?;
        Ok(snapshot::export(&self.shared.db, shard))
    }

    fn view(&self, shard: ShardId) -> Result<Arc<dyn SnapshotView>, StoreError> {
        self.shared.alive()?;
        Ok(Arc::new(snapshot::View::open(&self.shared.db, shard)?))
    }

    fn stage(&self, shard: ShardId, id: Option<SnapshotId>) -> Result<Box<dyn Staging>, StoreError> {
        self.shared.alive()?;
        Ok(Box::new(staging::RocksStaging::begin(
            Arc::clone(&self.shared),
            shard,
            id,
        )?))
    }

    fn damage(&self) -> Option<&str> {
        self.shared.db.damage.get().map(String::as_str)
    }

    fn measure(&self) {
        Self::measure(self);
    }

    fn open_reserve(&self) {
        let (shared, unflushed) = (&*self.shared, self.shared.unflushed());
        if shared.reserve.is_touched(unflushed) {
            tracing::info!("the disk's reserve is opened, so that data can be deleted");
            shared.reserve.open(unflushed);
            shared.reclaimer.ask(Job::MakeRoom);
        }
    }

    fn scrub(&self, done: Done) {
        self.shared.reclaimer.ask(Job::Scrub(Box::default(), done));
    }

    fn stalled(&self) -> std::time::Duration {
        self.shared.pressure.stalled()
    }

    fn health(&self) -> Health {
        let pressure = &self.shared.pressure;
        let queued_bytes = pressure.queued_bytes.load(Ordering::Relaxed);
        let delayed = pressure.delayed(|| self.shared.would_delay());
        Health {
            queued_bytes,
            pressed: delayed || queued_bytes > self.shared.options.queue_bytes_max,
            stalled: pressure.stalled(),
            full: self.shared.full(),
            failed: self.shared.failure.get().is_some(),
        }
    }

    fn close(&self) -> Result<(), StoreError> {
        // Without a sender the writer finishes what is queued and ends.
        drop(self.shared.queue().take());
        let writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner).take();
        if writer.as_ref().is_some_and(Writer::is_current) {
            Reclaimer::stop(&self.shared);
            return Ok(());
        }
        let ended = writer.map_or(Ok(()), Writer::join);
        Reclaimer::stop(&self.shared);
        match self.shared.fail(ended.err().unwrap_or(StoreError::Closed)) {
            StoreError::Closed => Ok(()),
            error => Err(error),
        }
    }
}

impl Drop for RocksStore {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::warn!(%error, "the store did not close cleanly");
        }
    }
}

impl Shared {
    fn write_rows(
        &self,
        shard: ShardId,
        layout: &Layout,
        mut batch: WriteBatch,
        batches: &[Batch],
        applied: &Bytes,
    ) -> Result<(), StoreError> {
        let rows = self.family(ROWS);
        let (mut writes, mut deleted) = (0, Vec::new());
        for write in net_writes(batches) {
            let generation = layout.generation_of(write.key());
            let Some(disk) = key::row(write.key(), generation) else {
                return Err(StoreError::Corrupt("a row's key has no slot".to_owned()));
            };
            match write {
                Write::Put(_, value) => batch.put_cf(&rows, disk, value),
                Write::Delete(_) => batch.delete_cf(&rows, disk),
                Write::DeleteRange(first, end) => {
                    let is_range = first <= end && first.first_chunk::<2>() == end.first_chunk();
                    let Some(end) = key::row(end, generation).filter(|_| is_range) else {
                        return Err(StoreError::Corrupt("a range of rows is not within one slot".to_owned()));
                    };
                    batch.delete_range_cf(&rows, &disk, &end);
                    deleted.push((disk, end));
                }
            }
            writes += 1;
        }
        batch.put_cf(&self.family(RAFT), key::raft(shard, Kind::Applied), applied);
        let bytes = batch.size_in_bytes();
        let _busy = self.pressure.busy(&self.pressure.applying);
        self.db
            .rocks
            .write(batch)
            .map_err(|failure| self.fail(error(failure)))?;
        for range in deleted {
            self.reclaimer.note(range);
        }
        metrics::applied(writes, bytes);
        Ok(())
    }

    /// A number that RocksDB knows of itself; 0 when it does not.
    fn number(&self, name: &str) -> u64 {
        let number = self.db.rocks.property_int_value(name);
        number.ok().flatten().unwrap_or_default()
    }

    /// A number that RocksDB knows of a column family; 0 when it does not.
    fn family_number(&self, family: &str, name: &str) -> u64 {
        let number = self.db.rocks.property_int_value_cf(&self.family(family), name);
        number.ok().flatten().unwrap_or_default()
    }

    /// RocksDB delays or stops writes, or is about to.
    fn would_delay(&self) -> bool {
        self.number(WRITE_STOPPED) > 0
            || self.number(DELAYED_WRITE_RATE) > 0
            || [LOG, ROWS].into_iter().any(|family| {
                self.family_number(family, LEVEL0_FILES) >= open::LEVEL0_FILES_PRESSED
                    || self.family_number(family, "rocksdb.num-immutable-mem-table") >= open::MEMTABLES_PRESSED
            })
    }
}

/// A write batch with room for so many bytes of keys and values. One that grows is copied, and from 128 KiB on into new
/// pages each time.
fn write_batch(bytes: usize) -> WriteBatch {
    // RocksDB adds a header, and a few bytes to each record.
    WriteBatch::with_capacity_bytes(bytes + bytes / 8 + 64)
}

/// The last write of each row, in the order of keys: a memtable finds the place of a key from that of the one before.
/// With a range deletion among them, all writes as they were made.
fn net_writes(batches: &[Batch]) -> Vec<&Write> {
    let mut writes: Vec<&Write> = batches.iter().flat_map(|batch| &batch.writes).collect();
    if !writes.iter().any(|write| matches!(write, Write::DeleteRange(..))) {
        writes.reverse();
        writes.sort_by_key(|write| write.key());
        writes.dedup_by_key(|write| write.key());
    }
    writes
}

/// A failure of RocksDB in our words.
#[allow(clippy::needless_pass_by_value)]
fn error(error: rocksdb::Error) -> StoreError {
    let text = error.as_ref().to_owned();
    match error.kind() {
        // RocksDB keeps the operating system's reason as text only.
        _ if text.contains("No space left on device") || text.contains("Disk quota exceeded") => StoreError::Full(text),
        ErrorKind::Corruption => StoreError::Corrupt(text),
        _ => StoreError::Io(text),
    }
}

fn u32_of(bytes: &[u8]) -> Result<u32, StoreError> {
    let bytes = bytes
        .try_into()
        .map_err(|_| StoreError::Corrupt("a number in `meta` is malformed".to_owned()))?;
    Ok(u32::from_be_bytes(bytes))
}
