//! Shaping: a filter that is like many others gets its route in one shard, and only its
//! [shape](heronry_broker_pubsub::topic::shapes) has one in every shard.
//!
//! The subscribers' shard has a row for each such filter, and one that counts the filters of a shape. A split keeps neither,
//! since the successors announce their routes anew.

use std::collections::BTreeMap;

use super::subscribing::Scope;
use crate::MqttService;
use heronry_broker_engine::engine::{Io, Migration, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Route};
use heronry_broker_engine::tables::{Table, key};
use heronry_broker_engine::topic_index::is_wild;
use heronry_rows::Key;

/// The numbers of filters of the shapes that this leader has changed, with the writes of unfinished transactions.
pub(super) type Counts = BTreeMap<Box<str>, u64>;

/// The kinds of rows in [`Table::MqttShaped`]. The numbers are on disk.
#[derive(Clone, Copy)]
enum Kind {
    /// (filter): a [`ShapedRow`].
    Filter = 0,
    /// (shape): the number of its filters.
    Count = 1,
}

/// A filter whose route is at its keeper.
#[derive(Clone, PartialEq, prost::Message)]
struct ShapedRow {
    #[prost(string, tag = "1")]
    shape: String,
    /// The number of the effect that takes the route there.
    #[prost(uint64, tag = "2")]
    effect: u64,
}

impl MqttService<'_> {
    /// Gives a filter a route of its own: at its keeper if it has a shape, and otherwise in all shards of its topics. `name` is
    /// the client whose SUBACK waits for it, if any.
    pub(super) fn give_route(&mut self, transaction: &mut Transaction, name: &str, scope: &Scope<'_>, io: &mut Io<'_>) {
        if self.keeper_of(&scope.filter, io).is_none() && !self.shape_route(transaction, name, &scope.filter, io) {
            self.send_routes(transaction, name, scope, Some(Options::default()), false, io);
        }
    }

    /// Begins or goes on with the move of a filter's route from all shards to its keeper. Returns whether the route has arrived
    /// there, so that the copies can go.
    pub(super) fn move_route(&mut self, transaction: &mut Transaction, filter: &str, io: &mut Io<'_>) -> bool {
        let keeper = self.engine.config().shard_of(filter);
        match self.shaped(filter, io) {
            Some(row) if self.engine.has_done(keeper, row.effect) => return true,
            None if !self.shape_route(transaction, "", filter, io) => self.pubsub.topics.routes.add_sample(filter),
            _ => self.mqtt.sessions.routing.wants_sweep = true,
        }
        false
    }

    /// Withdraws a filter's route from its keeper, and returns whether it had one there.
    pub(super) fn withdraw_shaped(&mut self, transaction: &mut Transaction, filter: &str, io: &mut Io<'_>) -> bool {
        let Some(row) = self.shaped(filter, io) else {
            return false;
        };
        transaction.delete(self.shaped_key(Kind::Filter, filter));
        self.send_to_keeper(transaction, filter, Route::new(self.key_of(filter), None), io);
        self.count_shape(transaction, &row.shape, false, io);
        true
    }

    /// The shard that keeps this shard's route for a filter with a wildcard, unless all have it.
    pub(super) fn keeper_of(&self, filter: &str, io: &Io<'_>) -> Option<ShardId> {
        self.shaped(filter, io).map(|_| self.engine.config().shard_of(filter))
    }

    /// Sends a filter's route to its keeper if it has a shape, and returns whether it has.
    fn shape_route(&mut self, transaction: &mut Transaction, name: &str, filter: &str, io: &mut Io<'_>) -> bool {
        if !self.may_have_shape(filter) {
            return false;
        }
        let first = name
            .is_empty()
            .then(|| self.subscribers_of(filter, 1, io).pop())
            .flatten();
        let (routes, pattern) = (
            &self.pubsub.topics.routes,
            self.pattern_of(filter, first.as_deref().unwrap_or(name)),
        );
        let Some(shape) = routes.shape_for(filter, pattern.as_deref().filter(|it| routes.admits(it))) else {
            return false;
        };
        self.count_shape(transaction, &shape, true, io);
        let route = Route {
            is_moved: name.is_empty(),
            ..Route::new(self.key_of(filter), Some(self.route_here()))
        };
        let effect = self.send_to_keeper(transaction, filter, route, io);
        transaction.put(self.shaped_key(Kind::Filter, filter), &ShapedRow { shape, effect });
        true
    }

    /// Returns the number of the effect.
    fn send_to_keeper(&mut self, transaction: &mut Transaction, filter: &str, route: Route, io: &mut Io<'_>) -> u64 {
        let (keeper, is_kept) = (self.engine.config().shard_of(filter), true);
        let effect = EffectBody::Route(Route { is_kept, ..route }).into();
        self.engine.enqueue_effect(transaction, keeper, effect, io);
        self.engine.last_durable(keeper, io)
    }

    /// Counts one filter more or less. The first announces the shape, and the last withdraws it.
    fn count_shape(&mut self, transaction: &mut Transaction, shape: &str, is_added: bool, io: &mut Io<'_>) {
        let (key, counts) = (
            self.shaped_key(Kind::Count, shape),
            &mut self.mqtt.sessions.routing.shapes,
        );
        let former = counts
            .remove(shape)
            .or_else(|| self.engine.row_or_log(&key, io))
            .unwrap_or(0);
        let count = if is_added { former + 1 } else { former.saturating_sub(1) };
        if count == 0 {
            transaction.delete(key);
        } else {
            transaction.put(key, &count);
            counts.insert(shape.into(), count);
        }
        if former == 0 || count == 0 {
            self.send_pattern(transaction, shape, is_added, io);
        }
    }

    fn may_have_shape(&self, filter: &str) -> bool {
        self.engine.has_begun(Migration::Routes) && is_wild(filter)
    }

    fn shaped(&self, filter: &str, io: &Io<'_>) -> Option<ShapedRow> {
        let read = || self.engine.row_or_log(&self.shaped_key(Kind::Filter, filter), io);
        self.may_have_shape(filter).then(read)?
    }

    fn shaped_key(&self, kind: Kind, name: &str) -> Key {
        key(
            self.engine.own_slot().number(),
            Table::MqttShaped,
            &[&[kind as u8], name.as_bytes()],
        )
    }
}
