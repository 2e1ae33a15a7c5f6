//! The index of MQTT sessions: rows that say what a leader has to know of sessions that are not in memory, such as their deadlines,
//! their numbers, and which of them are connected (`docs/decisions/0059-waking.md`).
//!
//! The index is a function of the rows of sessions, subscriptions and members of fleets. [`Engine::finish`] derives its changes from
//! the writes of each transaction, and adds them to the same batch. `layout` has the keys, `deriving` that function, and `reading` the
//! questions.
//!
//! Until [`Migration::Sessions`] has its mark, each leader builds the index in memory while it loads. The migration copies that
//! to the store. Readers do not see the difference.

mod deriving;
mod layout;
mod online;
mod reading;

use std::collections::BTreeMap;

use prost::Message as _;

use super::{Engine, Io, Migration, ShardMap, Transaction};
use crate::quotas::{Figure, Tally};
use crate::rows::{Deadlines, Due, EvaluationRows, for_each_row};
use crate::tables::{Table, key};
use deriving::Deriving;
use heronry_rows::{Key, Rows, RowsError, Value, Write};
pub use layout::{ConnectedRow, Kind, Summary, heirs};
use layout::{Counts, WHOLE_SHARD};
pub(crate) use online::OnlineAccounts;
pub use reading::MqttIndex;

/// Rows that the migration copies in one tick.
const COPIED: usize = 1024;

/// A leader's state of the index.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// The index, until the migration has its mark.
    unmigrated: InMemory,
    /// Where this leader goes on copying that, after its first slice.
    copied_until: Option<Key>,
    /// Of the whole shard.
    counts: Counts,
    deadlines: Deadlines,
    /// The changes of the figures of domains in this step.
    pub(crate) tally: Tally,
}

#[derive(Debug, Default)]
struct InMemory(BTreeMap<Key, Value>);

impl Rows for InMemory {
    fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let rows = self.0.range(Key::copy_from_slice(prefix.max(from))..);
        let rows = rows.take_while(|(key, _)| key.starts_with(prefix)).take(limit);
        Ok(rows.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
        let range = Key::copy_from_slice(prefix)..Key::copy_from_slice(before.max(prefix));
        let rows = self.0.range(range).rev().filter(|(key, _)| key.starts_with(prefix));
        Ok(rows
            .take(limit)
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect())
    }
}

impl State {
    fn count(&mut self, domain: &str, change: Counts) {
        self.counts.add(change);
        if !domain.is_empty() {
            self.tally.add(domain, Figure::Connections, change.connected);
            self.tally.add(domain, Figure::AbsentSessions, change.absent);
            self.tally.add(domain, Figure::Subscriptions, change.subscriptions);
        }
    }

    fn keep_in_memory(&mut self, write: &Write) {
        match write {
            Write::Put(key, value) => drop(self.unmigrated.0.insert(key.clone(), value.clone())),
            Write::Delete(key) => drop(self.unmigrated.0.remove(key)),
            // Only the migration deletes a range, and only in the store.
            Write::DeleteRange(..) => {}
        }
    }
}

fn is_source(key: &[u8]) -> bool {
    const SOURCES: [u8; 3] = [
        Table::MqttSession as u8,
        Table::MqttSubscription as u8,
        Table::MqttMember as u8,
    ];
    key.get(2).is_some_and(|table| SOURCES.contains(table))
}

fn is_entry(key: &[u8]) -> bool {
    key.get(2) == Some(&(Table::MqttSessionIndex as u8))
}

fn value_of(write: &Write) -> Option<Value> {
    match write {
        Write::Put(_, value) => Some(value.clone()),
        Write::Delete(_) | Write::DeleteRange(..) => None,
    }
}

impl Engine {
    /// How many MQTT sessions have a connection, and how many have none.
    pub fn mqtt_sessions(&self) -> (usize, usize) {
        let Counts { connected, absent, .. } = self.mqtt_index.counts;
        [connected, absent]
            .map(|count| usize::try_from(count).unwrap_or_default())
            .into()
    }

    /// Whether any MQTT session has a subscription.
    #[inline]
    pub fn has_mqtt_subscriptions(&self) -> bool {
        self.mqtt_index.counts.subscriptions > 0
    }

    /// Completes the writes of a transaction by those of the index.
    #[inline]
    pub(crate) fn index_mqtt_sessions(&mut self, writes: &mut Vec<Write>, io: &Io<'_>) {
        if writes
            .iter()
            .any(|write| is_source(write.key()) || is_entry(write.key()))
        {
            self.index_writes(writes, io);
        }
    }

    fn index_writes(&mut self, writes: &mut Vec<Write>, io: &Io<'_>) {
        let sources = writes.iter().enumerate().filter(|(_, write)| is_source(write.key()));
        let changes = Vec::from_iter(sources.map(|(at, write)| {
            let former = match writes[..at].iter().rfind(|earlier| earlier.key() == write.key()) {
                Some(earlier) => value_of(earlier),
                // A failed read voids the round.
                None => self.rows(io).row(write.key()).unwrap_or_default(),
            };
            (write.key().clone(), [former, value_of(write)])
        }));
        writes.extend(self.derive(changes, io));
        if !self.is_migrated(Migration::Sessions) {
            let (has_begun, state) = (self.has_begun(Migration::Sessions), &mut self.mqtt_index);
            for write in writes.iter().filter(|write| is_entry(write.key())) {
                state.keep_in_memory(write);
            }
            writes.retain(|write| has_begun || !is_entry(write.key()));
        }
    }

    /// The writes of the index for rows that change from one value to another. The figures in memory follow.
    fn derive(&mut self, changes: impl IntoIterator<Item = (Key, [Option<Value>; 2])>, io: &Io<'_>) -> Vec<Write> {
        let index = self.mqtt_index(io.rows);
        let mut deriving = Deriving::new(self.own_slot(), EvaluationRows::new(index.rows()));
        for (key, values) in changes {
            // The error is logged. A row that cannot be decoded has no entries.
            let _ = deriving.change(&key, values);
        }
        let Deriving {
            rows, counts, earliest, ..
        } = deriving;
        let writes = rows.into_last_writes();
        self.mqtt_index.deadlines.note(earliest);
        for (domain, change) in counts {
            self.mqtt_index.count(&domain, change);
        }
        writes
    }

    /// Reads the numbers of sessions at the start of a term.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn load_mqtt_counts(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        if self.is_migrated(Migration::Sessions) {
            for_each_row(io.rows, &Kind::Total.prefix(self.own_slot(), &[]), |key, value| {
                let counts = Counts::decode(&value[..]).ok()?;
                self.mqtt_index.count(layout::name_in(key, 0)?, counts);
                Some(())
            })?;
        }
        Ok(())
    }

    /// Takes a row of a session or a member, or the first row of a queue, while a shard loads that is not migrated.
    pub fn load_into_mqtt_index(&mut self, key: &Key, value: &Value, io: &Io<'_>) {
        if !self.is_migrated(Migration::Sessions) {
            for write in self.derive([(key.clone(), [None, Some(value.clone())])], io) {
                self.mqtt_index.keep_in_memory(&write);
            }
        }
    }

    /// Copies the next slice of the index to the store, if that is due.
    pub fn migrate_mqtt_index(&mut self, io: &mut Io<'_>) {
        let Some(cursor) = self.next_to_migrate(Migration::Sessions) else {
            return;
        };
        let (mut transaction, table) = (Transaction::of_shard(), Table::MqttSessionIndex);
        let (own, state) = (self.own_slot(), &mut self.mqtt_index);
        let start = key(own.number(), table, &[]);
        let from = state.copied_until.take().unwrap_or_else(|| {
            // The store may have entries of queues that are empty by now.
            let from = key(own.number(), table, &[&cursor]);
            let end = key(own.number(), table, &[&[u8::MAX]]);
            transaction.writes.push(Write::DeleteRange(from.clone(), end));
            from
        });
        let mut rows = state.unmigrated.0.range(from..);
        for (key, value) in rows.by_ref().take(COPIED) {
            transaction.put_bytes(key.clone(), value.clone());
        }
        state.copied_until = rows.next().map(|(key, _)| key.clone());
        // A next leader copies the last kinds anew: a split drops the totals, and the entries of queues are not derived.
        let cursor =
            (state.copied_until.clone()).map(|next| next.min(Kind::Total.prefix(own, &[])).slice(start.len()..));
        if cursor.is_none() {
            state.unmigrated = InMemory::default();
        }
        self.migrated_until(&mut transaction, Migration::Sessions, cursor);
        self.finish(transaction, io);
    }

    /// The client whose deadline is first, if that has come. It comes again until the session's row changes.
    pub fn due_mqtt_session(&mut self, io: &Io<'_>) -> Option<(String, Due)> {
        if !self.mqtt_index.deadlines.may_be_due(io.now.0) {
            return None;
        }
        let (mut deadlines, prefix) = (
            std::mem::take(&mut self.mqtt_index.deadlines),
            Kind::Deadline.prefix(self.own_slot(), &[]),
        );
        let due = deadlines
            .due(&prefix, self.mqtt_index(io.rows).rows(), io.now.0, 1)
            .pop();
        self.mqtt_index.deadlines = deadlines;
        due.map(|due| {
            (
                layout::name_in(&due.key, size_of::<u64>())
                    .unwrap_or_default()
                    .to_owned(),
                due,
            )
        })
    }

    /// Gives the successors of a sealed shard their totals, from the counts of their slots.
    ///
    /// # Errors
    /// When the rows cannot be read.
    pub fn cut_mqtt_counts(&self, transaction: &mut Transaction, map: &ShardMap, io: &Io<'_>) -> Result<(), RowsError> {
        let mut totals = BTreeMap::<Key, Counts>::new();
        if self.is_migrated(Migration::Sessions) {
            for_each_row(io.rows, &Kind::OfSlot.prefix(self.own_slot(), &[]), |key, value| {
                let heir = map.own_slot(map.shard_of(layout::slot_in(key)?));
                let total = totals.entry(Kind::Total.key(heir, &[], layout::name_in(key, 0)?, WHOLE_SHARD));
                total.or_default().add(Counts::decode(&value[..]).ok()?);
                Some(())
            })?;
        }
        totals.into_iter().for_each(|(key, total)| transaction.put(key, &total));
        Ok(())
    }
}
