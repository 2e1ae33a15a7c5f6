//! Cuts, in both stores and across a restart: slots go to new shards, and each shard has its own rows from then on.

use std::{collections::BTreeMap, ops::Range};

use heronry_storage::{Chunks, Cut, LogState, MemoryStore, NodeId, SnapshotReader, Staged, Successor};
use proptest::prelude::*;

use super::{conformance::on_both, *};

const PARENT: ShardId = ShardId(0);
const FIRST: ShardId = ShardId(1);
const SECOND: ShardId = ShardId(2);

/// The tests use the slots below this one.
const SLOTS: u16 = 12;

type Model = BTreeMap<Bytes, Bytes>;

fn cut_of(successors: &[(ShardId, Range<u16>)]) -> Cut {
    let successors = successors.iter().map(|(shard, slots)| Successor {
        shard: shard.0,
        slots: vec![slots.clone()],
    });
    Cut {
        successors: successors.collect(),
        discarded: Vec::new(),
        applied: text("start"),
        purged: text("purged"),
        vote: text("vote"),
    }
}

/// Gives the parent a row in each slot.
fn fill(store: &dyn Store) {
    let writes = (0..SLOTS).map(|slot| put(slot, "a", "old"));
    store.apply(PARENT, &[batch(writes)], text("1")).unwrap();
}

fn rows_in(chunks: Chunks) -> Vec<(Bytes, Bytes)> {
    let (mut reader, _) = SnapshotReader::start(chunks).unwrap();
    let chunks = std::iter::from_fn(|| reader.rows().unwrap());
    chunks.flatten().map(|row| (row.key, row.value)).collect()
}

/// All rows of a shard, on which scans, an export, and a snapshot that goes on after any row must agree.
fn all(store: &dyn Store, shard: ShardId) -> Vec<(Bytes, Bytes)> {
    let scan = |slot: u16| store.rows(shard).scan(&slot.to_be_bytes(), &[], usize::MAX).unwrap();
    let rows: Vec<_> = (0..SLOTS).flat_map(scan).collect();
    assert_eq!(rows_in(store.export(shard).unwrap()), rows, "export of {shard}");
    let view = store.view(shard).unwrap();
    for (at, (key, _)) in rows.iter().enumerate() {
        let last = Some(key.clone());
        assert_eq!(
            rows_in(view.chunks(&Staged { rows: 0, last })),
            rows[at + 1..],
            "{shard} after {key:?}"
        );
    }
    rows
}

fn slots(store: &dyn Store, shard: ShardId) -> Vec<u8> {
    all(store, shard).iter().map(|(key, _)| key[1]).collect()
}

/// The format of a closed store, and how many rows it has, of a shard or not.
fn on_disk(directory: &Path) -> (Vec<u8>, usize) {
    let (options, families) = (rocksdb::Options::default(), ["rows", "meta"]);
    let db = rocksdb::DB::open_cf_for_read_only(&options, directory.join("store"), families, false).unwrap();
    let [rows, meta] = families.map(|family| db.cf_handle(family).unwrap());
    let format = db.get_cf(&meta, "format").unwrap().unwrap();
    (format, db.iterator_cf(&rows, rocksdb::IteratorMode::Start).count())
}

#[test]
fn successors_have_the_rows_of_their_slots_and_a_log_that_begins_at_the_cut() {
    on_both(
        |store| {
            fill(store);
            append(store, PARENT, 0..3).unwrap();
            let (reading, before) = (store.rows(PARENT), store.view(PARENT).unwrap());
            let mut cut = cut_of(&[(FIRST, 2..4), (SECOND, 6..7)]);
            cut.successors[1].slots.push(9..11);
            cut.discarded.push(4..6);
            let last = batch([put(0, "a", "new"), put(2, "a", "new")]);
            store.cut(PARENT, &[last], text("2"), &cut).unwrap();
            assert_eq!(reading.row(&row_key(2, "a")).unwrap(), None);
            assert_eq!(rows_in(before.chunks(&Staged::default())).len(), usize::from(SLOTS));
        },
        |store| {
            assert_eq!(store.present(), Ok(vec![PARENT, FIRST, SECOND]));
            assert_eq!(slots(store, PARENT), [0, 1, 7, 8, 11]);
            assert_eq!(slots(store, FIRST), [2, 3]);
            assert_eq!(slots(store, SECOND), [6, 9, 10]);
            assert_eq!(row(store, PARENT, 0, "a"), Some(text("new")));
            assert_eq!(row(store, FIRST, 2, "a"), Some(text("new")));
            assert_eq!(store.applied(PARENT), Ok(Some(text("2"))));
            assert_eq!(log(store, PARENT).len(), 3);
            assert_eq!(store.applied(SECOND), Ok(Some(text("start"))));
            let begun = LogState {
                range: None,
                vote: Some(text("vote")),
                purged: Some(text("purged")),
            };
            assert_eq!(store.log_state(SECOND), Ok(begun));
        },
    );
}

#[test]
fn a_successor_passes_on_what_it_wrote_outside_its_slots() {
    on_both(
        |store| {
            fill(store);
            store.cut(PARENT, &[], text("2"), &cut_of(&[(FIRST, 2..4)])).unwrap();
            store.apply(FIRST, &[batch([put(4, "a", "copy")])], text("3")).unwrap();
            store.cut(FIRST, &[], text("4"), &cut_of(&[(SECOND, 3..6)])).unwrap();
            store.remove(FIRST).unwrap();
        },
        |store| {
            assert_eq!(slots(store, SECOND), [3, 4]);
            assert_eq!(row(store, SECOND, 4, "a"), Some(text("copy")));
            assert_eq!(row(store, PARENT, 4, "a"), Some(text("old")));
            let removed = [PARENT, FIRST, SECOND].map(|shard| store.was_removed(shard).unwrap());
            assert_eq!(removed, [false, true, false]);
        },
    );
}

#[test]
fn a_store_has_format_1_until_a_cut_is_applied() {
    let directory = tempfile::tempdir().unwrap();
    {
        let store = open(directory.path());
        fill(&store);
        store.import(SECOND, store.export(PARENT).unwrap()).unwrap();
        store.remove(SECOND).unwrap();
    }
    assert_eq!(on_disk(directory.path()).0, [0, 0, 0, 1]);
    let cut = cut_of(&[(FIRST, 2..4)]);
    open(directory.path()).cut(PARENT, &[], text("2"), &cut).unwrap();
    assert_eq!(on_disk(directory.path()).0, [0, 0, 0, 2]);
}

#[test]
fn a_removal_that_a_crash_has_broken_off_is_finished_in_its_slots_only() {
    let directory = tempfile::tempdir().unwrap();
    {
        let store = open(directory.path());
        fill(&store);
        store.cut(PARENT, &[], text("2"), &cut_of(&[(FIRST, 2..4)])).unwrap();
    }
    {
        let families = ["log", "raft", "rows", "meta"];
        let db = rocksdb::DB::open_cf(&rocksdb::Options::default(), directory.path().join("store"), families).unwrap();
        // Slots 2 to 3 of generation 1.
        let doomed = b"doomed\0\0\0\x01\0\x02\0\x03";
        db.put_cf(&db.cf_handle("meta").unwrap(), doomed, []).unwrap();
        db.flush_wal(true).unwrap();
    }
    assert_eq!(slots(&open(directory.path()), PARENT).len(), usize::from(SLOTS) - 2);
    assert_eq!(on_disk(directory.path()).1, usize::from(SLOTS) - 2);
}

/// Something that is done to a shard.
#[derive(Clone, Debug)]
enum Step {
    Put(u16),
    DeleteAllOf(u16),
    /// To a new shard, and to none.
    Cut(Range<u16>, Range<u16>),
    /// Of another shard.
    Import(usize),
    Remove,
}

fn step() -> impl Strategy<Value = Step> {
    let slots = || (0..SLOTS, 0..6u16).prop_map(|(start, count)| start..start + count);
    prop_oneof![
        6 => (0..SLOTS).prop_map(Step::Put),
        1 => (0..SLOTS).prop_map(Step::DeleteAllOf),
        3 => (slots(), slots()).prop_map(|(given, discarded)| Step::Cut(given, discarded)),
        1 => (0..8usize).prop_map(Step::Import),
        1 => Just(Step::Remove),
    ]
}

/// Takes the steps after a [`fill`], and returns the rows that each shard should have then.
fn play(store: &dyn Store, steps: &[(usize, Step)]) -> Vec<Model> {
    fill(store);
    let mut models = vec![Model::from_iter(all(store, PARENT))];
    let id = |index: usize| ShardId(index.try_into().unwrap());
    for (number, (index, step)) in steps.iter().enumerate() {
        let index = index % models.len();
        let write = |write: Write, model: &mut Model| {
            store.apply(id(index), &[batch([write.clone()])], text("on")).unwrap();
            write.apply_to(model);
        };
        match step.clone() {
            Step::Put(slot) => write(
                put(slot, ["a", "b"][number % 2], &number.to_string()),
                &mut models[index],
            ),
            Step::DeleteAllOf(slot) => write(
                Write::DeleteRange(row_key(slot, ""), row_key(slot, "z")),
                &mut models[index],
            ),
            Step::Cut(given, discarded) => {
                let mut cut = cut_of(&[(id(models.len()), given.clone())]);
                cut.discarded.push(discarded.clone());
                store.cut(id(index), &[], text("cut"), &cut).unwrap();
                models[index].retain(|key, _| !discarded.contains(&u16::from(key[1])));
                let taken = models[index].extract_if(.., |key, _| given.contains(&u16::from(key[1])));
                let taken: Model = taken.collect();
                models.push(taken);
            }
            Step::Import(from) => {
                let from = from % models.len();
                store.import(id(index), store.export(id(from)).unwrap()).unwrap();
                models[index] = models[from].clone();
            }
            Step::Remove => {
                store.remove(id(index)).unwrap();
                models[index].clear();
            }
        }
    }
    models
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn shards_stay_independent_and_leave_no_row_behind(steps in prop::collection::vec((0..8usize, step()), 0..30)) {
        let (directory, memory) = (tempfile::tempdir().unwrap(), MemoryStore::new(NodeId(1)));
        let models = play(&memory, &steps);
        let check = |store: &dyn Store| {
            for (shard, model) in (0..).map(ShardId).zip(&models) {
                assert_eq!(all(store, shard), Vec::from_iter(model.clone()), "shard {shard}");
            }
        };
        memory.sync();
        check(&memory.crash());
        let disk = open(directory.path());
        play(&disk, &steps);
        check(&disk);
        drop(disk);
        prop_assert_eq!(on_disk(directory.path()).1, models.iter().map(Model::len).sum::<usize>());
        check(&open(directory.path()));
    }
}
