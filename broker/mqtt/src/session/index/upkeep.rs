//! Upkeep of the index of subscriptions: its migration, and the *review*, in which a new leader reads it once in the
//! background. The review counts the patterns of routes, finds the watchers of `$SYS`, and fills half of the cache.

use std::time::Duration;

use prost::Message as _;

use super::cache::{Cache, PAGE_MIN};
use crate::MqttService;
use crate::rows::{SubscriptionRow, session_key, split_key};
use crate::session::subscribing::BATCH_WRITES;
use heronry_broker_engine::engine::{Io, Migration, Transaction};
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::rows::damaged_row;
use heronry_broker_engine::tables::mqtt::SessionRow;
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_broker_engine::topic_index::{is_system, unqualified};
use heronry_rows::{Key, RowsError, Value, Write};

/// Subscriptions that are migrated in one tick, and entries that are reviewed.
const MIGRATED: usize = 512;
const REVIEWED: usize = 1024;

/// Domains in which watchers are sought in one tick, and the entries that are looked at in each. The review finds the others.
const SOUGHT: (usize, usize) = (8, 128);

/// The time that a new leader leaves to the work of its devices before the review.
const REVIEW_DELAY: Duration = Duration::from_secs(2);

/// The label of a shard without a row in [`Table::MqttFilterLabel`].
const USUAL_LABEL: &str = "pubsub";

/// A leader's state of the index, beside its cache.
#[derive(Debug, Default)]
pub(in crate::session) struct Upkeep {
    /// The label of the pubsub services in the keys. While there are no such services, it is the last one.
    pub(super) label: String,
    /// The rows have another label, and have to be made anew.
    is_stale: bool,
    review_at: Duration,
    /// The pubsub services whose watchers have not been sought.
    unsought: Vec<String>,
}

impl MqttService<'_> {
    /// Whether the rows of the index are complete. Otherwise a new leader has to load all subscriptions.
    pub(crate) fn is_indexed(&self) -> bool {
        self.engine.is_migrated(Migration::Subscriptions) && !self.mqtt.sessions.upkeep.is_stale
    }

    fn label_key(&self) -> Key {
        shard_key(Table::MqttFilterLabel, self.engine.own_slot(), &[])
    }

    /// Prepares the index at the start of a term.
    pub(crate) fn load_index(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let key = self.label_key();
        let stored = io.rows.row(&key)?.map(String::decode).transpose();
        let stored = stored.map_err(|_| damaged_row(&key))?;
        let (stored, configured) = (
            stored.as_deref().unwrap_or(USUAL_LABEL),
            &*self.engine.config().pubsub_label,
        );
        let upkeep = &mut self.mqtt.sessions.upkeep;
        upkeep.label = if configured.is_empty() { stored } else { configured }.to_owned();
        upkeep.is_stale = upkeep.label != stored;
        let prefix = shard_key(Table::MqttFilter, self.engine.own_slot(), &[]);
        self.mqtt.sessions.subscriptions = Cache::new(prefix.clone(), self.is_indexed());
        if self.is_indexed() {
            self.mqtt.sessions.routing.count_anew();
            // That is all for a shard with hardly a subscription.
            self.review(PAGE_MIN, io);
            if !io.rows.scan(&prefix, &prefix, 1)?.is_empty() {
                self.expect_repeats();
            }
        }
        Ok(())
    }

    /// Takes a subscription from its row at the start of a term, unless the index has it in a row.
    pub(crate) fn load_into_index(&mut self, name: &str, filter: &str, options: Options) {
        if self.is_indexed() {
            return;
        }
        self.expect_repeats();
        if let Some(key) = self.key_in_index(name, filter) {
            self.mqtt.sessions.subscriptions.set(&key, Some(options));
            self.count_pattern(&key, true);
            if is_system(filter) {
                self.mqtt.sessions.watch_counters(name);
            }
        }
    }

    /// The shard leads.
    pub(crate) fn begin_term_of_index(&mut self, io: &mut Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        sessions.upkeep.review_at = io.elapsed + REVIEW_DELAY;
        if sessions.routing.uncounted_from().is_some() {
            sessions.upkeep.unsought = self.engine.config().pubsub_services().collect();
        }
        self.drop_stale_index(io);
    }

    /// Takes the next slices of the migration and of the review.
    pub(crate) fn tick_index(&mut self, io: &mut Io<'_>) {
        self.drop_stale_index(io);
        self.migrate_subscriptions(io);
        self.trim_index();
        self.seek_watchers(io);
        if io.elapsed >= self.mqtt.sessions.upkeep.review_at {
            self.review(self.engine.paced(REVIEWED), io);
        }
    }

    /// Keeps the cache within its bound, unless it is the only complete index.
    pub(super) fn trim_index(&mut self) {
        if self.is_indexed() {
            let bytes_max = self.engine.config().limits.mqtt.topic_cache_bytes;
            self.mqtt.sessions.subscriptions.trim(bytes_max);
        }
    }

    /// Deletes the rows of another label, and begins the migration again.
    fn drop_stale_index(&mut self, io: &mut Io<'_>) {
        if !self.mqtt.sessions.upkeep.is_stale || !self.engine.has_begun(Migration::Subscriptions) {
            return;
        }
        self.mqtt.sessions.upkeep.is_stale = false;
        let [first, end] = [&[][..], &[u8::MAX]].map(|rest| shard_key(Table::MqttFilter, self.engine.own_slot(), rest));
        let mut transaction = Transaction::of_shard();
        transaction.writes.push(Write::DeleteRange(first, end));
        transaction.put(self.label_key(), &self.mqtt.sessions.upkeep.label);
        self.engine
            .migrated_until(&mut transaction, Migration::Subscriptions, Some(Key::new()));
        self.engine.finish(transaction, io);
    }

    /// Writes the rows of the next subscriptions. A read that fails voids the round.
    fn migrate_subscriptions(&mut self, io: &mut Io<'_>) {
        let Some(cursor) = self.engine.next_to_migrate(Migration::Subscriptions) else {
            return;
        };
        let Ok((rows, next)) = self
            .engine
            .rows_to_migrate(Table::MqttSubscription, &cursor, MIGRATED, io)
        else {
            return;
        };
        let mut transaction = Transaction::of_shard();
        for (key, value) in rows {
            if transaction.writes.len() >= BATCH_WRITES {
                self.engine
                    .finish(std::mem::replace(&mut transaction, Transaction::of_shard()), io);
            }
            if let Some((key, options)) = self.entry_of(&key, value) {
                transaction.put(self.mqtt.sessions.subscriptions.row_key(&key), &options);
            }
        }
        self.engine
            .migrated_until(&mut transaction, Migration::Subscriptions, next);
        self.engine.finish(transaction, io);
    }

    /// The entry for the row of a subscription, unless that is shared. Loading has found no damaged one.
    fn entry_of(&self, key: &Key, value: Value) -> Option<(String, Options)> {
        let (name, filter) = split_key(key)?;
        let key = self.key_in_index(name, std::str::from_utf8(filter).ok()?)?;
        Some((key, SubscriptionRow::decode(value).ok()?.options))
    }

    /// Reviews the next entries, if any are left.
    fn review(&mut self, limit: usize, io: &Io<'_>) {
        let sessions = &mut self.mqtt.sessions;
        let Some(from) = sessions.routing.uncounted_from() else {
            return;
        };
        let page = sessions.subscriptions.read_page(from, limit, &self.engine.rows(io));
        if sessions.subscriptions.bytes() < self.engine.config().limits.mqtt.topic_cache_bytes / 2 {
            sessions.subscriptions.keep(from, &page);
        }
        sessions.routing.count_until(page.next);
        for (key, _) in &page.entries {
            self.count_pattern(key, true);
            self.watch_if_connected(key, io);
        }
    }

    /// Takes an entry of the index that may be of a watcher. One that is away becomes one when it returns.
    fn watch_if_connected(&mut self, key: &str, io: &Io<'_>) {
        if let Some((filter, name)) = key.split_once('\0')
            && is_system(unqualified(filter))
            && let Some(SessionRow { left_at: 0, .. }) = self.engine.row_or_log(&session_key(self.engine, name), io)
        {
            self.mqtt.sessions.watch_counters(name);
        }
    }

    /// Finds the first watchers of the next domains, so that their counters need not wait for the review.
    fn seek_watchers(&mut self, io: &Io<'_>) {
        for _ in 0..SOUGHT.0 {
            let Some(service) = self.mqtt.sessions.upkeep.unsought.pop() else {
                return;
            };
            let prefix = service + "/$SYS";
            let keys = self.read_keys((&prefix, &prefix), SOUGHT.1, io).keys_with(&prefix);
            for key in Vec::from_iter(keys.take(SOUGHT.1).map(str::to_owned)) {
                self.watch_if_connected(&key, io);
            }
        }
    }
}
