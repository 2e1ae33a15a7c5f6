//! Migrations: a leader derives new kinds of rows from the rows that earlier versions have stored, while it serves.
//!
//! Each migration has a row in the shard's own slot. Once that row exists, every change of an old row writes the new rows too.
//! The owner of the new rows fills in the rest, a slice in each tick, in the batch that moves the row's *cursor*. The last slice
//! replaces the cursor by the *mark*. A shard that is empty when it first leads gets all marks at once.
//!
//! A split copies these rows to all successors, so a cursor must not contain the own slot. A standby gets the rows of its
//! original. A restore keeps the rows of the new cluster, and writes the new rows as any other change does.

use prost::Message as _;

use super::terms::loading::table_prefix;
use super::{BatchNo, Engine, Io, Transaction};
use crate::actors::successor;
use crate::levels;
use crate::rows::for_each_row;
use crate::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Value};

/// The slots that are looked at for one slice.
const SLOTS_MAX: usize = 512;

/// A migration. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Migration {
    /// The index of MQTT subscriptions.
    Subscriptions = 1,
    /// The index of MQTT sessions.
    Sessions = 2,
    /// The move of the routes that every shard has into a table of their own.
    Routes = 4,
    /// The marks on the copies of owners that a shard needs. It begins again after a split or a restore, as does the next.
    NeededOwners = 6,
    /// The deletion of the other copies.
    UnneededOwners = 7,
}

impl Migration {
    /// All of them.
    pub const ALL: &'static [Self] = &[
        Self::Subscriptions,
        Self::Sessions,
        Self::Routes,
        Self::NeededOwners,
        Self::UnneededOwners,
    ];

    /// Its name in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Subscriptions => "subscriptions",
            Self::Sessions => "sessions",
            Self::Routes => "routes",
            Self::NeededOwners => "needed_owners",
            Self::UnneededOwners => "unneeded_owners",
        }
    }

    /// The tables that it fills, and that earlier versions do not have.
    pub const fn tables(self) -> &'static [Table] {
        match self {
            Self::Subscriptions => &[Table::MqttFilter, Table::MqttFilterLabel],
            Self::Sessions => &[Table::MqttSessionIndex],
            Self::Routes => &[Table::MqttCopiedRoute, Table::MqttKeptRoute, Table::MqttShaped],
            Self::NeededOwners | Self::UnneededOwners => &[],
        }
    }

    fn position(self) -> usize {
        Self::ALL.iter().position(|it| *it == self).unwrap_or_default()
    }
}

/// The row of [`Table::Migration`].
#[derive(Clone, PartialEq, prost::Message)]
struct MigrationRow {
    /// Where the next slice begins; empty at first. `None` is the mark.
    #[prost(bytes = "bytes", optional, tag = "1")]
    cursor: Option<Key>,
}

/// A leader's state of the migrations, each in its place of [`Migration::ALL`].
#[derive(Debug, Default)]
pub(super) struct Migrations {
    /// With the changes that are not committed yet.
    rows: [Option<MigrationRow>; Migration::ALL.len()],
    /// The batch of the last slice.
    slices: [BatchNo; Migration::ALL.len()],
    /// The slots of addresses in which loading has found no row; 0 once the shard leads.
    pub(super) empty_slots: usize,
}

/// A page of old rows, and the cursor behind it; `None` after the last row.
pub type OldRows = (Vec<(Key, Value)>, Option<Key>);

impl Engine {
    /// Whether every change has to write the new rows. Unlike the feature level, this is the same for all later leaders.
    #[inline]
    pub fn has_begun(&self, migration: Migration) -> bool {
        self.migrations.rows[migration.position()].is_some()
    }

    /// Whether the new rows are complete.
    #[inline]
    pub fn is_migrated(&self, migration: Migration) -> bool {
        matches!(&self.migrations.rows[migration.position()], Some(row) if row.cursor.is_none())
    }

    /// The cursor, if a slice is due: the last one is committed, and the shard sheds no load.
    pub fn next_to_migrate(&self, migration: Migration) -> Option<Key> {
        let at = migration.position();
        let cursor = self.migrations.rows[at].as_ref()?.cursor.as_ref()?;
        let has_room = self.pipeline.is_committed(self.migrations.slices[at]) && !self.overload.is_shedding;
        (has_room && self.is_leading() && !self.is_draining()).then(|| cursor.clone())
    }

    /// Moves the cursor, or with `None` sets the mark, in the transaction that is finished next.
    pub fn migrated_until(&mut self, transaction: &mut Transaction, migration: Migration, cursor: Option<Key>) {
        let (at, row) = (migration.position(), MigrationRow { cursor });
        transaction.put(shard_key(Table::Migration, self.own_slot(), &[migration as u8]), &row);
        (self.migrations.rows[at], self.migrations.slices[at]) = (Some(row), self.pipeline.upcoming());
    }

    /// Up to `limit` rows that a table has in the shard's slots of addresses, from a cursor on. A page may be empty
    /// without being the last.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn rows_to_migrate(&self, table: Table, cursor: &Key, limit: usize, io: &Io<'_>) -> Result<OldRows, RowsError> {
        let (rows, mut found) = (self.overlay.uncached(io.rows), Vec::new());
        let first = cursor.first_chunk().copied().map_or(0, u16::from_be_bytes);
        let slots = self.config.map.slots_of(self.id).filter(|slot| *slot >= first);
        for (looked_at, slot) in slots.enumerate() {
            let prefix = table_prefix(slot, table);
            if looked_at == SLOTS_MAX {
                return Ok((found, Some(Key::copy_from_slice(&prefix))));
            }
            found.extend(rows.scan(&prefix, Ord::max(&prefix[..], &cursor[..]), limit - found.len())?);
            if let Some((last, _)) = found.last().filter(|_| found.len() >= limit) {
                let next = successor(last);
                return Ok((found, Some(next)));
            }
        }
        Ok((found, None))
    }

    /// Reads the rows at the start of a term. Any of them proves the feature level.
    pub(super) fn load_migrations(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let prefix = shard_key(Table::Migration, self.own_slot(), &[]);
        let count = for_each_row(io.rows, &prefix, |key, value| {
            if let Some(at) = Migration::ALL.iter().position(|it| key.last() == Some(&(*it as u8))) {
                self.migrations.rows[at] = Some(MigrationRow::decode(value.clone()).ok()?);
            }
            Some(())
        })?;
        if count > 0 {
            self.feature_level = self.feature_level.max(levels::MIGRATIONS);
        }
        Ok(())
    }

    /// Begins the migrations that the feature level allows.
    pub(super) fn begin_migrations(&mut self, io: &mut Io<'_>) {
        let empty_slots = std::mem::take(&mut self.migrations.empty_slots);
        let have_begun = self.migrations.rows.iter().all(Option::is_some);
        if have_begun || self.feature_level < levels::MIGRATIONS || self.is_dormant() {
            return;
        }
        let own = self.own_slot().number().to_be_bytes();
        let is_new = empty_slots == self.config.map.slots_of(self.id).len()
            && self.rows(io).scan(&own, &own, 1).is_ok_and(|rows| rows.is_empty());
        let mut transaction = Transaction::of_shard();
        for migration in Migration::ALL {
            if !self.has_begun(*migration) {
                let is_of_owners = matches!(migration, Migration::NeededOwners | Migration::UnneededOwners);
                let has_work = !is_new && (self.shares_owners() || !is_of_owners);
                self.migrated_until(&mut transaction, *migration, has_work.then(Key::new));
            }
        }
        self.finish(transaction, io);
    }

    /// For each of [`Migration::ALL`], 1 if this replica leads and has not finished it.
    pub(super) fn unmigrated(&self) -> [usize; Migration::ALL.len()] {
        let counts = self.is_leading() && !self.is_dormant();
        std::array::from_fn(|at| usize::from(counts && !self.is_migrated(Migration::ALL[at])))
    }
}
