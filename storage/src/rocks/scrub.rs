//! Scrubbing: the files of a store are rewritten, so that none has a deleted row or a purged record.

use std::{collections::BTreeSet, thread, time::Duration};

use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, WriteBatch};

use super::{LOG, META, RAFT, ROWS, Shared, error, open::RECYCLED_LOGS};
use crate::{StoreError, key};

/// Files of the deepest level that one step rewrites.
const FILES_AT_ONCE: usize = 4;

/// How long a step waits instead, while compactions would delay writes.
const YIELD: Duration = Duration::from_millis(200);

/// The progress of a [`Store::scrub`](crate::Store::scrub). Between its steps the reclaimer does its other work.
#[derive(Default)]
pub(super) struct Scrub {
    /// The files that have to go; `None` before the first step.
    old: Option<BTreeSet<String>>,
    /// What is left to compact: a family, and the first and the last key.
    ranges: Vec<(&'static str, [Option<Vec<u8>>; 2])>,
}

impl Scrub {
    /// Returns whether it has finished.
    pub(super) fn step(&mut self, shared: &Shared) -> Result<bool, StoreError> {
        let not_now = |why: &str| Err(StoreError::Io(why.to_owned()));
        shared.alive()?;
        match &self.old {
            _ if shared.full() => return not_now("the disk is full"),
            _ if shared.would_delay() => thread::sleep(YIELD),
            None if shared.number("rocksdb.num-snapshots") > 0 => {
                return not_now("a backup or a snapshot is being read");
            }
            None if !shared.remove_incoming()? => return not_now("a snapshot is being received"),
            None => self.begin(shared)?,
            Some(old) => match self.ranges.pop() {
                Some((family, [first, last])) => {
                    let mut options = CompactOptions::default();
                    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
                    options.set_exclusive_manual_compaction(false);
                    shared
                        .db
                        .rocks
                        .compact_range_cf_opt(&shared.family(family), first, last, &options);
                }
                // A compaction does not say whether it has failed.
                None if sorted_files(shared)?.iter().any(|file| old.contains(&file.name)) => {
                    return not_now("some files were not rewritten");
                }
                None => return Ok(true),
            },
        }
        Ok(false)
    }

    fn begin(&mut self, shared: &Shared) -> Result<(), StoreError> {
        cycle_write_ahead_log(shared)?;
        let files = sorted_files(shared)?;
        for family in [LOG, ROWS] {
            let own = files.iter().filter(|file| file.column_family_name == family);
            let deepest = own.clone().map(|file| file.level).max();
            let ends: BTreeSet<_> = own
                .filter(|file| Some(file.level) == deepest)
                .filter_map(|file| file.end_key.clone())
                .collect();
            let mut first = None;
            for last in ends.into_iter().skip(FILES_AT_ONCE - 1).step_by(FILES_AT_ONCE) {
                self.ranges
                    .push((family, [first.replace([&last[..], &[0]].concat()), Some(last)]));
            }
            self.ranges.push((family, [first, None]));
        }
        self.old = Some(files.into_iter().map(|file| file.name).collect());
        Ok(())
    }
}

/// The files of the write-ahead log are used in turn, and keep their former bytes behind the new ones until they are
/// closed. So each is used and closed once more.
fn cycle_write_ahead_log(shared: &Shared) -> Result<(), StoreError> {
    for _ in 0..2 * (RECYCLED_LOGS + 1) {
        let mut batch = WriteBatch::default();
        batch.delete_cf(&shared.family(META), key::note(""));
        shared.write_synced(batch)?;
        for family in [META, RAFT, LOG, ROWS] {
            shared.db.rocks.flush_cf(&shared.family(family)).map_err(error)?;
        }
    }
    Ok(())
}

fn sorted_files(shared: &Shared) -> Result<Vec<LiveFile>, StoreError> {
    let files = shared.db.rocks.live_files().map_err(error)?.into_iter();
    let of_data = files.filter(|file| [LOG, ROWS].contains(&&*file.column_family_name));
    Ok(of_data.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use bytes::Bytes;

    use super::*;
    use crate::{
        Batch, Done, Key, Options, Record, RocksStore, Rows, ShardId, SnapshotId, Staged, Store, Timestamp, Write,
    };

    fn wait(begin: impl FnOnce(Done)) -> Result<(), StoreError> {
        let (done, result) = mpsc::channel();
        begin(Box::new(move |it| done.send(it).unwrap()));
        result.recv().unwrap()
    }

    #[test]
    fn a_scrub_waits_for_a_snapshot_that_comes_and_removes_one_that_was_broken_off() {
        let directory = tempfile::tempdir().unwrap();
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let (at, writes) = (Timestamp(1), vec![Write::Put(vec![0, 0, 1].into(), "secret".into())]);
        store.apply(ShardId(0), &[Batch { at, writes }], "1".into()).unwrap();
        let stage = || store.stage(ShardId(1), Some(SnapshotId(1))).unwrap();
        let mut staging = stage();
        for chunk in store.view(ShardId(0)).unwrap().chunks(&Staged::default()) {
            staging.take(chunk.unwrap()).unwrap();
        }
        let refused = Err(StoreError::Io("a snapshot is being received".to_owned()));
        assert_eq!(wait(|done| store.scrub(done)), refused);

        drop(staging);
        assert_eq!(stage().staged().rows, 1);
        wait(|done| store.scrub(done)).unwrap();
        assert!(!store.shared.incoming(ShardId(1)).exists());
        assert_eq!(stage().staged().rows, 0);
    }

    #[test]
    fn no_file_has_what_was_deleted_before_a_scrub() {
        let (directory, shard) = (tempfile::tempdir().unwrap(), ShardId(0));
        let store = RocksStore::open(directory.path(), Options::default()).unwrap();
        let mut secret = vec![0; 16 << 10];
        getrandom::fill(&mut secret).unwrap();
        let (secret, key) = (Bytes::from(secret), |number: u8| Key::from(vec![0, 0, 1, number]));
        let files_with_it = || {
            let files = std::fs::read_dir(directory.path().join("store")).unwrap();
            let has_it = |bytes: Vec<u8>| bytes.windows(32).any(|it| it == &secret[9000..9032]);
            Vec::from_iter(
                files
                    .flatten()
                    .map(|file| file.path())
                    .filter(|path| std::fs::read(path).is_ok_and(has_it)),
            )
        };
        let apply = |writes| {
            store
                .apply(
                    shard,
                    &[Batch {
                        at: Timestamp(1),
                        writes,
                    }],
                    "1".into(),
                )
                .unwrap();
        };
        apply(vec![Write::Put(key(0), "stays".into())]);
        for number in 1..=8 {
            apply(vec![Write::Put(key(number), secret.clone())]);
            let (index, bytes) = (number.into(), secret.clone());
            wait(|done| store.append(shard, vec![Record { index, bytes }], done)).unwrap();
            store.shared.db.rocks.flush_cf(&store.shared.family(ROWS)).unwrap();
        }
        let view = store.view(shard).unwrap();
        apply((1..=8).map(|number| Write::Delete(key(number))).collect());
        wait(|done| store.purge(shard, 8, Bytes::new(), done)).unwrap();
        assert!(wait(|done| store.scrub(done)).is_err());
        assert!(files_with_it().len() > RECYCLED_LOGS);

        drop(view);
        wait(|done| store.scrub(done)).unwrap();
        store.close().unwrap();
        assert_eq!(store.rows(shard).row(&key(0)).unwrap(), Some("stays".into()));
        assert_eq!(files_with_it(), Vec::<std::path::PathBuf>::new());
    }
}
