//! Rows of routes: the table of each kind, and the routes that only one shard has.
//!
//! A new leader reads the *copied* routes, which every shard has. The route of a topic, or of a filter with a
//! [shape](super::shapes), is *kept* by one shard, which reads it when a message needs it.

use std::cell::{Cell, RefCell};

use hashbrown::HashMap;
use prost::Message;

use super::routes::{filter_in, group_and_client};
use super::rows::{SplitRow, shard_of_session};
use crate::PubsubService;
use heronry_broker_engine::engine::{Io, Migration, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{Route, RouteRow};
use heronry_broker_engine::rows::for_each_row;
use heronry_broker_engine::shard_map::ShardMap;
use heronry_broker_engine::tables::{OwnSlot, Table, named_key, shard_key};
use heronry_broker_engine::topic_index::is_wild;
use heronry_rows::{Key, Rows, RowsError, Value};

/// The tables of routes, in the order in which inherited routes are dropped.
const TABLES: [Table; 3] = [Table::MqttRoute, Table::MqttCopiedRoute, Table::MqttKeptRoute];

/// Rows that the migration looks at in one tick, and so does the search for inherited routes.
const SLICE: usize = 512;

/// The memory of a cached topic or filter besides its name and its shards, in bytes.
const ENTRY_BYTES: usize = 64;

/// Bytes of the cache of kept routes. Beyond: it is emptied.
const BYTES_MAX: usize = 4 << 20;

/// The cache of kept routes. It also has the topics and filters without a route.
#[derive(Debug, Default)]
pub(super) struct Kept {
    shards: RefCell<HashMap<Box<str>, Box<[ShardId]>>>,
    bytes: Cell<usize>,
}

/// What is left to do after a split.
#[derive(Debug, Default)]
pub(super) struct Inheritance {
    /// The shards that have announced all their routes since the last split.
    pub(super) heard: std::collections::BTreeSet<ShardId>,
    /// The position in [`TABLES`] and the key from which inherited routes may exist.
    pub(super) from: Option<(usize, Key)>,
}

impl Kept {
    #[inline]
    pub(super) fn contains(&self, name: &str) -> bool {
        self.shards.borrow().contains_key(name)
    }

    /// Whether a topic or a filter has a route to a shard, or is not cached.
    pub(super) fn may_lead_to(&self, name: &str, shard: ShardId) -> bool {
        self.shards
            .borrow()
            .get(name)
            .is_none_or(|shards| shards.contains(&shard))
    }

    /// Adds the shards with a route for a topic or a filter that this shard keeps. It reads rows unless they are cached.
    #[inline]
    pub(super) fn add_shards(&self, shards: &mut Vec<ShardId>, name: &str, at: (&ShardMap, OwnSlot), rows: &dyn Rows) {
        if let Some(known) = self.shards.borrow().get(name) {
            return shards.extend_from_slice(known);
        }
        match read_shards(name, at, rows) {
            Ok(found) => {
                shards.extend_from_slice(&found);
                self.insert(name, found.into());
            }
            Err(error) => {
                tracing::error!(%error, "routes cannot be read");
                shards.extend((0..at.0.shards()).map(ShardId));
            }
        }
    }

    fn insert(&self, name: &str, shards: Box<[ShardId]>) {
        let mut all = self.shards.borrow_mut();
        if self.bytes.get() > BYTES_MAX {
            all.clear();
            self.bytes.set(0);
        }
        self.bytes.set(self.bytes.get() + size_of_entry(name, &shards));
        all.insert(name.into(), shards);
    }

    fn remove(&mut self, name: &str) {
        let former = self.shards.get_mut().remove(name);
        *self.bytes.get_mut() -= former.map_or(0, |shards| size_of_entry(name, &shards));
    }
}

fn size_of_entry(name: &str, shards: &[ShardId]) -> usize {
    ENTRY_BYTES + name.len() + size_of_val(shards)
}

fn read_shards(name: &str, (map, slot): (&ShardMap, OwnSlot), rows: &dyn Rows) -> Result<Vec<ShardId>, RowsError> {
    let (prefix, mut shards) = (named_key(slot.number(), table_of_kept(name), name, &[]), Vec::new());
    for_each_row(rows, &prefix, |key, value| {
        // Before the migration the members of groups are among them.
        if !key.get(prefix.len()..)?.contains(&0) {
            let row = RouteRow::decode(&value[..]).ok()?;
            shards.extend(map.successors(row.target(), row.shards as u16));
        }
        Some(())
    })?;
    Ok(shards)
}

fn table_of_kept(name: &str) -> Table {
    if is_wild(name) {
        Table::MqttKeptRoute
    } else {
        Table::MqttRoute
    }
}

/// Whether every shard has the route with this key, unless its filter has a shape.
pub(crate) fn is_copied(key: &str) -> bool {
    is_wild(key) || group_and_client(key).is_some()
}

/// The key of a route in the key of its row.
fn route_in(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(3..)?).ok()
}

/// The key behind the last row of a page, if the page is full. It lacks the slot and the table.
fn behind(page: &[(Key, Value)], limit: usize) -> Option<Key> {
    let (last, _) = page.get(limit - 1)?;
    Some([last.get(3..)?, &[0]].concat().into())
}

impl PubsubService<'_> {
    /// Adds, changes or removes a route.
    pub fn set_route(&mut self, transaction: &mut Transaction, route: Route, io: &mut Io<'_>) {
        let (slot, name) = (self.engine.own_slot(), filter_in(&route.key));
        let key_in = |table| shard_key(table, slot, route.key.as_bytes());
        self.recall_for_route(&route, io);
        let table = if route.is_kept || !is_copied(&route.key) {
            self.pubsub.topics.routes.kept.remove(name);
            table_of_kept(name)
        } else {
            self.pubsub.topics.routes.set(&route.key, route.row);
            let has_begun = self.engine.has_begun(Migration::Routes);
            if has_begun && !self.engine.is_migrated(Migration::Routes) {
                transaction.delete(key_in(Table::MqttRoute));
            }
            if has_begun {
                Table::MqttCopiedRoute
            } else {
                Table::MqttRoute
            }
        };
        match route.row {
            Some(row) => transaction.put(key_in(table), &row),
            None => transaction.delete(key_in(table)),
        }
    }

    /// Takes a copied route from its row at the start of a term; `None` if that is damaged.
    pub fn load_route(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (name, mut row) = (route_in(key)?, RouteRow::decode(value).ok()?);
        if let Some((_, client)) = group_and_client(name) {
            row.shard = shard_of_session(self.engine.config(), client, row.shard, row.shards);
        }
        if is_copied(name) {
            self.pubsub.topics.routes.set(name, Some(row));
        }
        Some(())
    }

    /// Moves the next copied routes out of the table in which earlier versions have all routes.
    pub(crate) fn migrate_routes(&mut self, io: &mut Io<'_>) {
        let Some(cursor) = self.engine.next_to_migrate(Migration::Routes) else {
            return;
        };
        let Ok(page) = self.page_of_routes(Table::MqttRoute, &cursor, SLICE, io) else {
            return;
        };
        let (mut transaction, next) = (Transaction::of_shard(), behind(&page, SLICE));
        for (key, value) in page {
            if let Some(route) = route_in(&key).filter(|route| is_copied(route)) {
                let moved = shard_key(Table::MqttCopiedRoute, self.engine.own_slot(), route.as_bytes());
                transaction.put_bytes(moved, value);
                transaction.delete(key);
            }
        }
        self.engine.migrated_until(&mut transaction, Migration::Routes, next);
        self.engine.finish(transaction, io);
    }

    fn page_of_routes(
        &self,
        table: Table,
        from: &[u8],
        limit: usize,
        io: &Io<'_>,
    ) -> Result<Vec<(Key, Value)>, RowsError> {
        let [prefix, from] = [&[][..], from].map(|rest| shard_key(table, self.engine.own_slot(), rest));
        self.engine.rows(io).scan(&prefix, &from, limit)
    }

    /// Reads what is left to do after the last split, at the start of a term.
    ///
    /// # Errors
    /// When a row cannot be read.
    pub fn load_announcements(&mut self, io: &Io<'_>) -> Result<(), RowsError> {
        let (shards, slot) = (self.engine.config().map.after_split(), self.engine.own_slot());
        if shards > 0 {
            let inheritance = &mut self.pubsub.topics.routes.inheritance;
            for_each_row(io.rows, &SplitRow::Announced.key(slot, None), |key, _| {
                inheritance
                    .heard
                    .insert(ShardId(u16::from_be_bytes(*key.last_chunk()?)));
                Some(())
            })?;
            let is_dropped = io.rows.row(&SplitRow::Dropped.key(slot, Some(shards)))?.is_some();
            inheritance.from = (!is_dropped).then(Default::default);
        }
        Ok(())
    }

    /// Notes that a shard has announced all its routes since the last split.
    pub fn routes_announced(&mut self, transaction: &mut Transaction, by: ShardId) {
        self.pubsub.topics.routes.inheritance.heard.insert(by);
        transaction.put(SplitRow::Announced.key(self.engine.own_slot(), Some(by.0)), &());
    }

    /// Drops the next inherited routes, once all shards have announced theirs. A next leader begins with the first again.
    pub(crate) fn drop_inherited_routes(&mut self, io: &mut Io<'_>) {
        let (Inheritance { heard, from }, map) = (&self.pubsub.topics.routes.inheritance, &self.engine.config().map);
        let Some((mut position, mut from)) = from.clone().filter(|_| heard.len() >= usize::from(map.shards())) else {
            return;
        };
        let (mut transaction, mut budget, shards) = (Transaction::of_shard(), SLICE, map.after_split());
        while let Some(table) = TABLES.get(position).copied().filter(|_| budget > 0)
            && let Ok(page) = self.page_of_routes(table, &from, budget, io)
        {
            for (key, value) in &page {
                let is_inherited = RouteRow::decode(&value[..]).is_ok_and(|row| row.shards != u32::from(shards));
                if let Some(key) = route_in(key).filter(|key| is_inherited && group_and_client(key).is_none()) {
                    let is_kept = table == Table::MqttKeptRoute;
                    let route = Route::new(key.to_owned(), None);
                    self.set_route(&mut transaction, Route { is_kept, ..route }, io);
                }
            }
            (position, from) = behind(&page, budget).map_or((position + 1, Key::new()), |next| (position, next));
            budget -= page.len();
        }
        let next = (position < TABLES.len()).then_some((position, from));
        if next.is_none() && self.engine.has_begun(Migration::Routes) {
            transaction.put(SplitRow::Dropped.key(self.engine.own_slot(), Some(shards)), &());
        }
        self.pubsub.topics.routes.inheritance.from = next;
        self.engine.finish(transaction, io);
    }
}
