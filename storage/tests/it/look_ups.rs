//! Look-ups of rows in large files: what they read does not grow with the file.

use heronry_storage::{MemoryStore, NodeId, Options, RocksStore, Store};
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};

use super::*;

const SHARD: ShardId = ShardId(1);
/// As many rows without a value as fit into one file of a snapshot: its filter has 10 bits for each.
const ROWS: u32 = 500_000;
const LOOK_UPS: u32 = 1000;

fn key(number: u32) -> Bytes {
    [&[0, 0][..], &number.to_be_bytes()].concat().into()
}

#[test]
fn a_look_up_in_a_file_of_half_a_million_rows_reads_some_small_blocks() {
    let memory = MemoryStore::new(NodeId(1));
    let rows = (0..ROWS).map(|number| Write::Put(key(number * 2), Bytes::new()));
    memory.apply(SHARD, &[batch(rows)], text("all")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let options = Options {
        block_cache_bytes: 1 << 20,
        ..Options::default()
    };
    let store = RocksStore::open(directory.path(), options).unwrap();
    store.import(SHARD, memory.export(SHARD).unwrap()).unwrap();

    let rows = store.rows(SHARD);
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut context = PerfContext::default();
    context.reset();
    for number in 0..LOOK_UPS {
        // Every other one is there.
        let number = number.wrapping_mul(0x9E37_79B1) % (2 * ROWS);
        assert_eq!(rows.row(&key(number)).unwrap().is_some(), number.is_multiple_of(2));
    }
    let each = context.metric(PerfMetric::BlockReadByte) / u64::from(LOOK_UPS);
    assert!(each < 16 << 10, "a look-up reads {each} bytes");
}

/// The key of a row in the queue of a device, or with an empty `rest` the prefix of that queue.
fn queued(device: u32, rest: &str) -> Bytes {
    row_key(7, &format!("qdevice-{device:05}\0{rest}"))
}

/// Every other device has two rows.
fn queues(devices: u32) -> impl Iterator<Item = Write> {
    let keys = (0..devices)
        .step_by(2)
        .flat_map(|device| ["a", "b"].map(|rest| queued(device, rest)));
    keys.map(|key| Write::Put(key, vec![7; 100].into()))
}

fn assert_same_queues(store: &dyn Store, memory: &MemoryStore) {
    let (found, wanted) = (store.rows(SHARD), memory.rows(SHARD));
    let whole = [row_key(7, ""), row_key(7, "qdevice-000")];
    for prefix in (0..200)
        .flat_map(|device| [queued(device, ""), queued(device, "b")])
        .chain(whole)
    {
        for from in [prefix.clone(), [&prefix[..], b"a\0"].concat().into()] {
            assert_eq!(
                found.scan(&prefix, &from, 999).unwrap(),
                wanted.scan(&prefix, &from, 999).unwrap()
            );
        }
        assert_eq!(
            found.scan_back(&prefix, &[9], 999).unwrap(),
            wanted.scan_back(&prefix, &[9], 999).unwrap()
        );
    }
}

#[test]
fn a_scan_of_an_empty_queue_searches_no_file() {
    let (memory, directory) = (MemoryStore::new(NodeId(1)), tempfile::tempdir().unwrap());
    memory.apply(SHARD, &[batch(queues(20_000))], text("all")).unwrap();
    let store = open(directory.path());
    store.import(SHARD, memory.export(SHARD).unwrap()).unwrap();

    let rows = store.rows(SHARD);
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut context = PerfContext::default();
    context.reset();
    for prefix in (0..LOOK_UPS).map(|number| queued(number * 14 + 1, "")) {
        assert_eq!(rows.scan(&prefix, &prefix, 1).unwrap(), []);
    }
    let spared = context.metric(PerfMetric::BloomSstMissCount);
    assert!(
        spared > u64::from(LOOK_UPS) * 9 / 10,
        "the filter has spared {spared} searches"
    );
}

#[test]
fn scans_see_the_rows_and_deletions_of_all_files_with_and_without_stems() {
    let (memory, directory) = (MemoryStore::new(NodeId(1)), tempfile::tempdir().unwrap());
    let changes = [
        Vec::from_iter(queues(200)),
        vec![Write::Delete(queued(2, "a")), Write::Put(queued(3, "a"), text("new"))],
        // The file of this one has none of the stems that it deletes.
        vec![Write::DeleteRange(queued(9, ""), queued(41, ""))],
        vec![Write::Put(queued(20, "c"), text("again"))],
    ];
    for (number, writes) in changes.into_iter().enumerate() {
        let (store, batches) = (open(directory.path()), [batch(writes)]);
        for store in [&store as &dyn Store, &memory] {
            store.apply(SHARD, &batches, text("some")).unwrap();
        }
        assert_same_queues(&store, &memory);
        store.close().unwrap();
        drop(store);
        if number < 2 {
            // An earlier version writes all rows into a file without stems.
            let (mut options, mut blocks) = (rocksdb::Options::default(), rocksdb::BlockBasedOptions::default());
            blocks.set_bloom_filter(10.0, false);
            options.set_block_based_table_factory(&blocks);
            let families = ["log", "raft", "rows", "meta"].map(|name| (name, options.clone()));
            let db = rocksdb::DB::open_cf_with_opts(&options, directory.path().join("store"), families).unwrap();
            db.compact_range_cf(&db.cf_handle("rows").unwrap(), None::<&[u8]>, None::<&[u8]>);
        }
        assert_same_queues(&open(directory.path()), &memory);
    }
}
