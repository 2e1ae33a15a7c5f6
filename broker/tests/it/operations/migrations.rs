//! The marks of migrations. The tests of each kind of row have its conversion.

use crate::mqtt::{restore, world};
use crate::world::World;
use heronry_broker::levels;
use heronry_broker::shard::Migration;
use heronry_broker::tables::Table;
use heronry_broker::testkit::Fault;

impl World {
    /// The shards that have not finished a migration, as the gauge shows them.
    pub(crate) fn unmigrated(&self, migration: Migration) -> usize {
        let at = Migration::ALL.iter().position(|it| *it == migration).unwrap();
        self.each_shard().map(|shard| shard.stats().unmigrated[at]).sum()
    }
}

#[test]
fn a_new_cluster_has_all_marks_and_keeps_them() {
    let is_migrated = |world: &World| Migration::ALL.iter().all(|it| world.unmigrated(*it) == 0);
    let mut world = world();
    assert!(is_migrated(&world));
    world.fault(Fault::Commit { shard: 0 });
    world.drain();
    assert!(is_migrated(&world) && is_migrated(&restore(&world)));
    world.split(6);
    assert!(is_migrated(&world));
    assert_eq!(world.rows_in(Table::Migration), 6 * Migration::ALL.len());
}

#[test]
fn no_migration_begins_below_its_feature_level() {
    let mut world = world();
    world.set_level(levels::MIGRATIONS - 1);
    world.sleep(2);
    assert_eq!(world.rows_in(Table::Migration), 0);
    assert_eq!(world.unmigrated(Migration::Subscriptions), 3);
    world.set_level(levels::MIGRATIONS);
    world.sleep(1);
    assert_eq!(world.rows_in(Table::Migration), 3 * Migration::ALL.len());
}
