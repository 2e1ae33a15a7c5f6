//! Files of one core are damaged while it runs. It is a replica like any other until it notices; then it steps aside
//! and is rebuilt from the others.

use std::{
    fs::{self, OpenOptions},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use heronry_loadtest::steady::Plan;

use crate::{
    fleet::{CORES, EDGES, Fleet, Load, SHARDS, until},
    process::Place,
};

/// So that rows are in sorted files soon, and are read from there.
const SMALL: [&str; 3] = [
    "--set=limits.storage.wal_bytes_max=64 KiB",
    "--set=limits.storage.write_buffer_bytes_max=1 MiB",
    "--set=limits.storage.block_cache_bytes_max=0",
];

/// A fleet whose devices write rows all the time. The first core has these flags.
async fn writing(flags: &[&str]) -> (Fleet, Load) {
    let place = |node| Place::new().with(if node == 0 { flags } else { &[] });
    let fleet = Fleet::start_at((0..CORES + EDGES).map(place).collect());
    let plan = Plan {
        interval: Duration::from_millis(100),
        rows_every: 1,
        ..Plan::default()
    };
    let load = fleet.load_of(16, plan).await;
    load.goes_on(20).await;
    (fleet, load)
}

/// The files of the first core's store whose names have this in them, the oldest first.
fn files(fleet: &Fleet, part: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(fleet.nodes[0].place.data().join("store")).unwrap();
    let entries = entries.map(Result::unwrap);
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
    let mut files: Vec<_> = named.map(|entry| entry.path()).collect();
    files.sort();
    files
}

/// Flips a bit every 512 bytes in the first half of a file, unless the store has removed it meanwhile.
fn flip_bits(file: &Path) {
    let Ok(file) = OpenOptions::new().read(true).write(true).open(file) else {
        return;
    };
    for at in (16..file.metadata().unwrap().len() / 2).step_by(512) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 4], at).unwrap();
    }
}

fn truncate(file: &Path) {
    let file = OpenOptions::new().write(true).open(file).unwrap();
    file.set_len(file.metadata().unwrap().len() / 2).unwrap();
}

/// Waits until a new node at the first core's address has taken the place of `former`, and leads. Then another core
/// dies, so that nothing is committed without the rebuilt one.
async fn is_rebuilt(mut fleet: Fleet, load: Load, former: &str) {
    let data = fleet.nodes[0].place.data();
    until("the former node is evicted", || {
        let status = fleet.status();
        let mut nodes = status["nodes"].as_array().unwrap().iter();
        nodes.any(|node| node["node"] == former && node["state"] == "evicted")
    });
    until("the damaged store is removed", || !data.join("damaged").exists());
    fleet.are_healthy(&[0, 1, 2, CORES]);
    assert_eq!(fleet.shards(0).1, SHARDS);
    fleet.end(1, "KILL");
    fleet.leads(0);
    load.catches_up().await;
    load.judge_unnoticed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_core_with_flipped_bits_in_sorted_files_steps_aside_and_is_rebuilt() {
    let (fleet, load) = writing(&SMALL).await;
    let former = fleet.id(0);
    until("it has sorted files", || files(&fleet, ".sst").len() > 3);
    files(&fleet, ".sst").iter().for_each(|file| flip_bits(file));
    is_rebuilt(fleet, load, &former).await;
}

/// A running process does not read its write-ahead log.
#[tokio::test(flavor = "multi_thread")]
async fn a_core_that_starts_with_a_truncated_write_ahead_log_is_rebuilt() {
    let (mut fleet, load) = writing(&[]).await;
    let former = fleet.id(0);
    truncate(files(&fleet, ".log").last().unwrap());
    fleet.end(0, "KILL");
    fleet.restart(0);
    is_rebuilt(fleet, load, &former).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_core_that_starts_with_a_truncated_manifest_is_rebuilt() {
    let (mut fleet, load) = writing(&SMALL).await;
    let former = fleet.id(0);
    fleet.end(0, "KILL");
    truncate(files(&fleet, "MANIFEST").last().unwrap());
    fleet.restart(0);
    is_rebuilt(fleet, load, &former).await;
}

#[test]
fn the_only_replica_is_never_set_aside() {
    let place = Place::new();
    place.start().end_with("KILL", crate::process::PATIENCE);
    fs::write(place.data().join("store/CURRENT"), "").unwrap();
    for _ in 0..2 {
        assert_eq!(place.run(&["run"]).code, Some(4));
    }
    assert!(!place.data().join("damaged").exists());
}
