//! The release of commit 8403b22, whose data directory has every kind of row. `node/tests/released/record.py` has made
//! it.

use std::{collections::BTreeSet, process::Command};

use heronry_broker::tables::{SHARD_SLOTS, Table};
use heronry_cluster::map::METADATA;
use heronry_storage::{Options, RocksStore, Rows as _, Store as _};

use super::{released, unpack};
use crate::{interop::python, process::ended};

#[test]
fn the_data_directory_has_a_row_of_every_table() {
    let data = tempfile::tempdir().unwrap();
    unpack("8403b22/data.tar.gz", data.path());
    let store = RocksStore::open(data.path(), Options::default()).unwrap();
    let mut filled = BTreeSet::new();
    for shard in store.present().unwrap().into_iter().filter(|shard| *shard != METADATA) {
        let rows = store.rows(shard);
        for slot in 0..=SHARD_SLOTS + shard.0 {
            for (key, _) in rows.scan(&slot.to_be_bytes(), &[], usize::MAX).unwrap() {
                filled.insert(Table::of_key(&key).unwrap_or_else(|| panic!("no table has {key:?}")) as u8);
            }
        }
    }
    let tables = std::fs::read_to_string(released("8403b22/tables.txt")).unwrap();
    let empty: Vec<_> = (tables.lines())
        .map(|line| line.split_once(' ').unwrap())
        .filter(|(number, _)| !filled.contains(&number.parse().unwrap()))
        .map(|(_, name)| name)
        .collect();
    // The step that writes this row deletes it again, unless it has more than 2 048 subscriptions to notify.
    assert_eq!(empty, ["GeoChange"]);
    assert_eq!(tables.lines().count(), filled.len() + empty.len());
}

/// Runs a check of `use.py`, which starts this program on the data directory, with the configuration.
fn check(name: &str) {
    let output = Command::new(python())
        .arg("-B")
        .arg(released("use.py"))
        .args(["--heronry", env!("CARGO_BIN_EXE_heronry"), "--only", name])
        .output();
    assert_eq!(ended(output.unwrap()).ok().stdout, format!("ok check_{name}\n"));
}

#[test]
fn clients_find_all_that_was_stored() {
    check("clients_find_all_that_was_stored");
}

#[test]
fn years_later_only_what_expires_is_gone() {
    check("years_later_only_what_expires_is_gone");
}

#[test]
fn every_metric_is_there_with_its_labels() {
    check("every_metric_is_there_with_its_labels");
}
