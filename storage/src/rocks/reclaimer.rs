//! The reclaimer: a thread that gives the room of deleted ranges back to the disk.
//!
//! RocksDB drops deleted rows when it happens to compact their files, which a quiet store may never do. So the ranges
//! are compacted once they hold enough to be worth it, in a fifth of the time at most. The thread gives free memory back, too.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        mpsc::{self, RecvTimeoutError, TrySendError},
    },
    thread,
    time::{Duration, Instant},
};

use rocksdb::{BottommostLevelCompaction, CompactOptions};

use super::{BACKGROUND_ERRORS, LOG, META, RAFT, ROWS, Shared, UNFLUSHED, lock::io_error};
use crate::{Done, StoreError};

/// How long deletions are collected before their room is measured.
const PAUSE: Duration = Duration::from_secs(2);

/// The pause grows by so many times what the last compactions have taken.
const PAUSE_FOR_WORK: u32 = 4;

/// Deleted ranges are compacted when they hold a sixteenth of the files of rows, within these bounds in bytes.
const WORTH_BYTES: (u64, u64) = (1 << 20, 256 << 20);

/// Ranges that wait for the thread, and ranges that it remembers. Full: RocksDB finds further ones in its own time.
const RANGES_MAX: usize = 4096;

/// Rounds in a row in which a refused compaction is tried again. RocksDB looks at the free room every five seconds.
const REFUSALS_MAX: u32 = 4;

/// The first key of a range and the key after it, as they are on the disk.
pub(super) type Range = (Vec<u8>, Vec<u8>);

/// What the thread is told.
pub(super) enum Job {
    Deleted(Range),
    /// The disk's reserve is opened.
    MakeRoom,
    /// Free pages of the C heap go back to the kernel.
    TrimHeap,
    Scrub(Box<super::scrub::Scrub>, Done),
}

/// The way to the thread.
#[derive(Default)]
pub(super) struct Reclaimer(Mutex<State>);

#[derive(Default)]
struct State {
    /// `None` once the store closes.
    running: Option<(mpsc::SyncSender<Job>, thread::JoinHandle<()>)>,
    is_compacting: bool,
}

/// Deleted ranges that may still take room.
#[derive(Default)]
struct Deleted {
    /// The first key of each by its end.
    ranges: BTreeMap<Vec<u8>, Vec<u8>>,
    refusals: u32,
}

impl Reclaimer {
    /// Starts the thread of a store.
    pub(super) fn start(shared: &Arc<Shared>) -> Result<(), StoreError> {
        let ((sender, queue), own) = (mpsc::sync_channel(RANGES_MAX), Arc::clone(shared));
        let thread = thread::Builder::new().name("reclaimer".to_owned());
        let thread = thread.spawn(move || run(&own, &queue));
        shared.reclaimer.state().running = Some((sender, thread.map_err(|error| io_error(&error))?));
        Ok(())
    }

    /// Takes a range whose deletion is applied.
    pub(super) fn note(&self, range: Range) {
        self.ask(Job::Deleted(range));
    }

    pub(super) fn ask(&self, job: Job) {
        let refused = match &self.state().running {
            Some((sender, _)) => sender.try_send(job).err(),
            None => Some(TrySendError::Disconnected(job)),
        };
        if let Some(TrySendError::Full(Job::Scrub(_, done)) | TrySendError::Disconnected(Job::Scrub(_, done))) = refused
        {
            done(Err(StoreError::Io("the store is busy or closed".to_owned())));
        }
    }

    /// Ends the thread of a store that writes no more, and breaks its compaction off.
    pub(super) fn stop(shared: &Shared) {
        let mut state = shared.reclaimer.state();
        let Some((sender, thread)) = state.running.take() else {
            return;
        };
        if state.is_compacting {
            shared.db.rocks.cancel_all_background_work(false);
        }
        drop((state, sender));
        let _ = thread.join();
    }

    /// Notes whether a compaction is under way, and returns whether the store is still open.
    fn set_compacting(&self, is_compacting: bool) -> bool {
        let mut state = self.state();
        state.is_compacting = is_compacting;
        state.running.is_some()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn run(shared: &Shared, queue: &mpsc::Receiver<Job>) {
    let (mut deleted, mut due, mut rests_until) = (Deleted::default(), None::<Instant>, Instant::now());
    loop {
        let next = match due.map(|due| due.saturating_duration_since(Instant::now())) {
            Some(Duration::ZERO) => Err(RecvTimeoutError::Timeout),
            Some(left) => queue.recv_timeout(left),
            None => queue.recv().map_err(RecvTimeoutError::from),
        };
        match next {
            Ok(Job::MakeRoom) => {
                free_write_ahead_log(shared);
                shared.reserve.open(shared.unflushed());
            }
            Ok(Job::TrimHeap) => heronry_malloc::return_free_pages(),
            Ok(Job::Scrub(mut scrub, done)) => {
                let result = match shared.reclaimer.set_compacting(true) {
                    true => scrub.step(shared),
                    false => Err(StoreError::Closed),
                };
                shared.reclaimer.set_compacting(false);
                match result {
                    Ok(false) => shared.reclaimer.ask(Job::Scrub(scrub, done)),
                    ended => done(ended.map(drop)),
                }
            }
            Ok(Job::Deleted(range)) => {
                deleted.add(range);
                due.get_or_insert_with(|| rests_until.max(Instant::now() + PAUSE));
            }
            Err(RecvTimeoutError::Timeout) => {
                let began = Instant::now();
                let is_done = deleted.reclaim(shared);
                rests_until = Instant::now() + PAUSE + began.elapsed() * PAUSE_FOR_WORK;
                due = (!is_done).then_some(rests_until);
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Flushes the memtables that the disk has room for. The small ones go first: they keep the oldest files of the log.
fn free_write_ahead_log(shared: &Shared) {
    for family in [META, RAFT, LOG, ROWS] {
        if shared.reserve.holds(shared.family_number(family, UNFLUSHED))
            && let Err(error) = shared.db.rocks.flush_cf(&shared.family(family))
        {
            tracing::warn!(family, %error, "a full store cannot flush its memtable");
        }
    }
}

/// After a compaction has filled the disk, RocksDB refuses large ones, even if they would only drop rows, until as much room
/// is free as the last one that it began has needed. This makes a tiny one the last.
fn readmit_compactions(shared: &Shared) {
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    let (meta, all) = (shared.family(META), None::<&[u8]>);
    shared.db.rocks.compact_range_cf_opt(&meta, all, all, &options);
}

impl Deleted {
    /// A range that begins where another one ends becomes one with it.
    fn add(&mut self, (first, end): Range) {
        let first = self.ranges.remove(&first).unwrap_or(first);
        if self.ranges.len() < RANGES_MAX {
            self.ranges.insert(end, first);
        }
    }

    /// Compacts the ranges if they hold enough. Returns `false` if the store cannot afford that now.
    fn reclaim(&mut self, shared: &Shared) -> bool {
        if shared.alive().is_err() {
            return true;
        }
        let rows = shared.family(ROWS);
        let bytes_in = |first: &[u8], end: &[u8]| -> u64 {
            let range = [rocksdb::Range::new(first, end)];
            shared.db.rocks.get_approximate_sizes_cf(&rows, &range).iter().sum()
        };
        let mut bytes = 0;
        self.ranges.retain(|end, first| {
            let held = bytes_in(first, end);
            bytes += held;
            held > 0
        });
        let worth =
            (shared.family_number(ROWS, "rocksdb.live-sst-files-size") / 16).clamp(WORTH_BYTES.0, WORTH_BYTES.1);
        if bytes < worth && self.ranges.len() < RANGES_MAX / 2 {
            return true;
        }
        // The ranges that are left alone hold less than half of that together.
        let least = worth / 2 / (self.ranges.len() as u64).max(1);
        while let Some((end, first)) = self.ranges.pop_first() {
            // A compaction needs room of its own.
            if shared.full() && shared.reserve.kept().is_some() {
                free_write_ahead_log(shared);
            }
            if (shared.full() && !shared.reserve.is_open(shared.unflushed())) || shared.would_delay() {
                self.ranges.insert(end, first);
                return false;
            }
            // One for a range before may have taken the same files.
            let held = bytes_in(&first, &end);
            if held <= least || !shared.reclaimer.set_compacting(true) {
                continue;
            }
            shared.db.rocks.compact_range_cf(&rows, Some(&first), Some(&end));
            let is_open = shared.reclaimer.set_compacting(false);
            if is_open && shared.number(BACKGROUND_ERRORS) > 0 && bytes_in(&first, &end) > held / 2 {
                self.refusals += 1;
                // Only once: a compaction that is really too large fills the disk again.
                if self.refusals == 1 {
                    readmit_compactions(shared);
                }
                if self.refusals <= REFUSALS_MAX {
                    self.ranges.insert(end, first);
                    return false;
                }
                tracing::warn!(
                    "deleted data stays on a disk that is too full to compact it: restart this node, or enlarge the disk"
                );
            }
        }
        self.refusals = 0;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, Key, Options, RocksStore, Rows, ShardId, Store, Timestamp, Write};

    fn key(number: u32) -> Key {
        Key::from([&[0, 0, 1][..], &number.to_be_bytes()].concat())
    }

    fn apply(store: &RocksStore, writes: Vec<Write>) {
        let at = Timestamp(1);
        store.apply(ShardId(0), &[Batch { at, writes }], "1".into()).unwrap();
    }

    /// Fills a store, and waits after a deletion until its files have shrunk. Returns the keys that are left.
    fn left_after(delete: impl FnOnce(&RocksStore)) -> Vec<Key> {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let row = |number| {
            let mut row = vec![0; 4096];
            getrandom::fill(&mut row).unwrap();
            Write::Put(key(number), row.into())
        };
        apply(&store, (0..2048).map(row).collect());
        let shared = &store.shared;
        shared.db.rocks.flush_cf(&shared.family(ROWS)).unwrap();
        let on_disk = || shared.family_number(ROWS, "rocksdb.total-sst-files-size");
        assert!(on_disk() > 8 << 20);

        delete(&store);
        let began = Instant::now();
        while on_disk() > 2 << 20 {
            assert!(began.elapsed() < Duration::from_secs(60), "the files never shrink");
            thread::sleep(Duration::from_millis(50));
        }
        let left = store.rows(ShardId(0)).scan(&key(0)[..3], &key(0), 100).unwrap();
        left.into_iter().map(|(key, _)| key).collect()
    }

    #[test]
    fn the_files_of_a_quiet_store_shrink_when_ranges_are_deleted() {
        // None of them is worth a compaction by itself.
        let left = left_after(|store| {
            for first in (0..2000).step_by(100) {
                apply(store, vec![Write::DeleteRange(key(first), key(first + 100))]);
            }
        });
        assert_eq!((left.len(), &left[0]), (48, &key(2000)));
    }

    #[test]
    fn the_write_ahead_log_gives_its_room_for_deleting() {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let on_disk = || -> u64 {
            let files = std::fs::read_dir(directory.path().join("store")).unwrap();
            let logs = files
                .flatten()
                .filter(|file| file.path().extension().is_some_and(|it| it == "log"));
            logs.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
        };
        for number in 0..12 {
            apply(&store, vec![Write::Put(key(number), vec![0; 1 << 20].into())]);
            store.shared.db.rocks.flush_cf(&store.shared.family(ROWS)).unwrap();
        }
        assert!(on_disk() > 12 << 20);

        // A few files stay, to be written over.
        store.shared.reclaimer.ask(Job::MakeRoom);
        let began = Instant::now();
        while store.shared.reserve.kept().is_none() || on_disk() > 7 << 20 {
            assert!(began.elapsed() < Duration::from_secs(60), "the log stays");
            thread::sleep(Duration::from_millis(50));
        }
    }

    #[test]
    fn the_files_shrink_when_a_shard_has_moved_away() {
        assert!(left_after(|store| store.remove(ShardId(0)).unwrap()).is_empty());
    }
}
