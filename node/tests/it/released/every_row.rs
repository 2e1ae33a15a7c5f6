//! The releases whose data directories have every kind of row. `node/tests/released/record.py` has made them.

use std::collections::BTreeSet;

use heronry_broker::tables::{SHARD_SLOTS, Table};
use heronry_cluster::map::METADATA;
use heronry_storage::{Options, RocksStore, Rows as _, Store as _};

use super::{check, released, script, unpack};

/// The tables of a release that have no row in its data directory, whose shards were doubled so many times.
fn empty_tables(release: &str, doublings: u16) -> Vec<String> {
    let data = tempfile::tempdir().unwrap();
    unpack(&format!("{release}/data.tar.gz"), data.path());
    let store = RocksStore::open(data.path(), Options::default()).unwrap();
    let mut filled = BTreeSet::new();
    let shards = Vec::from_iter(store.present().unwrap().into_iter().filter(|shard| *shard != METADATA));
    assert_eq!(shards.len(), 2 << doublings);
    for shard in shards {
        let rows = store.rows(shard);
        let own_slots = (1..=1 + doublings).map(|nth| nth * SHARD_SLOTS + shard.0);
        for slot in (0..SHARD_SLOTS).chain(own_slots) {
            for (key, _) in rows.scan(&slot.to_be_bytes(), &[], usize::MAX).unwrap() {
                filled.insert(Table::of_key(&key).unwrap_or_else(|| panic!("no table has {key:?}")) as u8);
            }
        }
    }
    let tables = std::fs::read_to_string(released(&format!("{release}/tables.txt"))).unwrap();
    let empty: Vec<_> = (tables.lines())
        .map(|line| line.split_once(' ').unwrap())
        .filter(|(number, _)| !filled.contains(&number.parse().unwrap()))
        .map(|(_, name)| name.to_owned())
        .collect();
    assert_eq!(tables.lines().count(), filled.len() + empty.len());
    empty
}

#[test]
fn the_data_directory_has_a_row_of_every_table() {
    // The step that writes this row deletes it again, unless it has more than 2 048 subscriptions to notify.
    assert_eq!(empty_tables("8403b22", 0), ["GeoChange"]);
    assert_eq!(empty_tables("3d166918", 1), ["GeoChange"]);
    assert_eq!(empty_tables("185bff6c", 1), ["GeoChange"]);
}

/// Runs a check of `use.py`, which starts this program on a release's data directory, with its configuration.
fn check_data(release: &str, name: &str) {
    check(script("use.py").env("HERON_RELEASE", release), name);
}

#[test]
fn clients_find_all_that_was_stored() {
    check_data("8403b22", "clients_find_all_that_was_stored");
}

#[test]
fn clients_find_all_that_was_stored_after_a_split() {
    check_data("3d166918", "clients_find_all_that_was_stored");
}

#[test]
fn clients_find_all_that_was_stored_after_a_promotion() {
    check_data("185bff6c", "clients_find_all_that_was_stored");
}

#[test]
fn years_later_only_what_expires_is_gone() {
    check_data("8403b22", "years_later_only_what_expires_is_gone");
}

#[test]
fn years_later_only_what_expires_is_gone_after_a_split() {
    check_data("3d166918", "years_later_only_what_expires_is_gone");
}

#[test]
fn years_later_only_what_expires_is_gone_after_a_promotion() {
    check_data("185bff6c", "years_later_only_what_expires_is_gone");
}

#[test]
fn the_continuous_backup_of_a_release_is_restored() {
    check(&mut script("recover.py"), "the_released_backup_has_all");
}

#[test]
fn every_metric_is_there_with_its_labels() {
    check(&mut script("use.py"), "every_metric_is_there_with_its_labels");
}

#[test]
fn a_standby_a_rescue_and_single_domains_bring_it_back() {
    for name in [
        "a_standby_has_all",
        "a_rescue_has_all",
        "the_domains_together_have_all",
        "an_ended_contract_stays_ended",
    ] {
        check(&mut script("recover.py"), name);
    }
}
