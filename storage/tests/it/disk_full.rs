//! A full disk.

use heronry_storage::{OpenError, Options, RocksStore, ShardId, Store, StoreError};

use super::{disks::SmallDisk, *};

const SHARD: ShardId = ShardId(1);

fn options() -> Options {
    // Small buffers, so that the disk is not filled by what RocksDB sets aside for its logs.
    Options {
        write_buffer_bytes: 1 << 20,
        wal_bytes_max: 2 << 20,
        ..Options::default()
    }
}

#[test]
fn a_disk_that_becomes_full_is_said_and_what_was_acknowledged_is_found() {
    let disk = SmallDisk::mount("24m");
    let store = RocksStore::open(disk.path(), options()).unwrap();
    let content = vec![b'x'; 64 << 10];
    let (mut acknowledged, mut failure) = (0, None);
    for index in 0..1000u64 {
        let record = Record {
            index,
            bytes: content.clone().into(),
        };
        match durable(|done| store.append(SHARD, vec![record], done)) {
            Ok(()) => acknowledged += 1,
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    let failure = failure.expect("the disk never became full");
    assert!(matches!(failure, StoreError::Full(_)), "{failure}");
    assert!(failure.to_string().starts_with("the disk is full: "), "{failure}");
    assert!(acknowledged > 10, "{acknowledged} records fitted");
    // Nothing more is done, and everybody is told the same.
    assert_eq!(append(&store, SHARD, [acknowledged]), Err(failure.clone()));
    assert_eq!(
        store.apply(SHARD, &[batch([put(1, "a", "1")])], text("1")),
        Err(failure.clone())
    );
    assert_eq!(store.close(), Err(failure));
    drop(store);

    // There is no room to start, and that is said too.
    match RocksStore::open(disk.path(), options()) {
        Err(OpenError::Failed {
            error: StoreError::Full(_),
            ..
        }) => {}
        Err(error) => panic!("{error:?}"),
        // The write that failed has left enough room to open, or to recover into.
        Ok(store) => drop(store),
    }
    disk.grow("64m");
    let store = RocksStore::open(disk.path(), options()).unwrap();
    let found = log(&store, SHARD);
    assert!(
        found.len() as u64 >= acknowledged,
        "{} of {acknowledged} found",
        found.len()
    );
    assert!(
        found
            .iter()
            .enumerate()
            .all(|(index, record)| record.index == index as u64 && record.bytes == content)
    );
    append(&store, SHARD, [found.len() as u64]).unwrap();
}

#[test]
fn a_disk_without_any_room_is_said_at_the_start() {
    let disk = SmallDisk::mount("16k");
    let error = RocksStore::open(disk.path(), options()).err().unwrap();
    assert!(
        matches!(
            error,
            OpenError::Failed {
                error: StoreError::Full(_),
                ..
            }
        ),
        "{error:?}"
    );
    assert!(error.to_string().contains("the disk is full"), "{error}");
}

#[test]
fn deleted_rows_give_their_room_back_after_a_compaction_has_filled_the_disk() {
    let (disk, key) = (SmallDisk::mount("128m"), |number: u32| {
        row_key(1, &format!("{number:04}"))
    });
    let row = |number| {
        let mut row = vec![0; 4096];
        getrandom::fill(&mut row).unwrap();
        Write::Put(key(number), row.into())
    };
    let store = RocksStore::open(disk.path(), options()).unwrap();
    store.apply(SHARD, &[batch((0..6000).map(row))], text("1")).unwrap();
    drop(store);
    // Now one file has all rows, and a second one like it does not fit.
    let store = RocksStore::open(disk.path(), options()).unwrap();
    let used_mib = || {
        let found = rustix::fs::statvfs(disk.path()).unwrap();
        ((found.f_blocks - found.f_bavail) * found.f_frsize) >> 20
    };
    let before = used_mib();
    disk.grow(&format!("{}m", before + 12));
    let delete_and_await = |rows, what, is_true: &dyn Fn() -> bool| {
        let (deletion, began) = (Write::DeleteRange(key(0), key(rows)), std::time::Instant::now());
        store.apply(SHARD, &[batch([deletion])], text("2")).unwrap();
        while !is_true() {
            assert!(began.elapsed() < PATIENCE, "{what}");
            std::thread::sleep(Duration::from_millis(50));
        }
    };
    let log = || std::fs::read_to_string(disk.path().join("store/LOG")).unwrap();
    delete_and_await(1000, "a compaction fails", &|| {
        log().contains("No space") && used_mib() < before + 6
    });
    delete_and_await(5999, "the room returns", &|| used_mib() + 16 < before);
    assert!(store.rows(SHARD).row(&key(5999)).unwrap().is_some() && !store.health().failed);
}
