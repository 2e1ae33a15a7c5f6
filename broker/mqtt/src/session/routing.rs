//! Routing: a shard tells the shards of topics which filters it has subscribers for
//! (`docs/decisions/0055-routes-of-fleets.md`).
//!
//! Each subscription that is not shared has a route: that of its filter, or that of its
//! [pattern](heronry_broker_pubsub::topic::patterns). A route too many costs only needless deliveries, so those of wildcards
//! may be withdrawn late. They are in every shard, this one too, where a *sweep* finds the ones that nobody needs.

use std::collections::BTreeMap;

use super::qualified;
use super::subscribing::Scope;
use crate::MqttService;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Route, RouteRow};
use heronry_broker_engine::topic_index::is_wild;
use heronry_broker_pubsub::topic::patterns::{pattern_key, pattern_of, route_owner};

/// Subscriptions of one pattern in a shard from which it gets a route.
const PATTERN_MIN: usize = 2;

/// Subscribers of a filter that are looked at to find out whether it needs a route of its own. Beyond: it gets one.
const SUBSCRIBERS_MAX: usize = 16;

/// Routes that a sweep looks at in one tick, and the durable effects of one tick, one filter more or less.
const SWEPT: usize = 1024;
pub(super) const TICK_EFFECTS: usize = 512;

/// Routes that wait for the sweep. Beyond: they are withdrawn at once.
const LEFT_MAX: usize = 65_536;

/// A leader's state of the routes that lead to its shard.
#[derive(Debug, Default)]
pub(super) struct Routing {
    patterns: BTreeMap<Box<str>, Pattern>,
    /// The key at which the sweep goes on, and whether another one follows.
    sweep_from: Option<String>,
    wants_sweep: bool,
    /// The feature level at the last tick; 0 in a new term.
    level: u32,
    /// About how many routes wait for the sweep.
    left: usize,
}

#[derive(Debug, Default)]
struct Pattern {
    subscriptions: usize,
    /// This leader has sent its route.
    is_announced: bool,
    /// A former leader may have.
    is_inherited: bool,
}

/// When the route of a wildcard that has lost its last subscriber is withdrawn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Withdrawal {
    Now,
    Later,
}

impl MqttService<'_> {
    /// Counts a subscription that a new leader has read.
    pub(super) fn inherit_route(&mut self, name: &str, scope: &Scope<'_>) {
        if let Some(pattern) = self.pattern_of(&scope.filter, name) {
            let known = self.mqtt.sessions.routing.patterns.entry(pattern.into()).or_default();
            (known.subscriptions, known.is_inherited) = (known.subscriptions + 1, true);
        }
    }

    /// Gives a subscription that has entered the index a route, unless it has one.
    pub(super) fn add_route(&mut self, transaction: &mut Transaction, name: &str, scope: &Scope<'_>, io: &mut Io<'_>) {
        if let Some(pattern) = self.pattern_of(&scope.filter, name) {
            let patterns = &mut self.mqtt.sessions.routing.patterns;
            patterns.entry(pattern.as_str().into()).or_default().subscriptions += 1;
            if self.announce_pattern(transaction, &pattern, io) {
                return;
            }
        }
        let has_own_route = |other: &str| other != name && self.pattern_of(&scope.filter, other).is_none();
        let subscribers = self.mqtt.sessions.subscriptions.owners_of(&scope.filter);
        if !subscribers.take(SUBSCRIBERS_MAX).any(has_own_route) {
            self.send_routes(transaction, name, scope, Some(Options::default()), false, io);
        }
    }

    /// Withdraws the routes that only a subscription which has left the index has needed.
    pub(super) fn remove_route(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        scope: &Scope<'_>,
        withdrawal: Withdrawal,
        io: &mut Io<'_>,
    ) {
        let pattern = self.pattern_of(&scope.filter, name);
        let patterns = &mut self.mqtt.sessions.routing.patterns;
        if let Some(pattern) = &pattern
            && let Some(known) = patterns.get_mut(pattern.as_str())
        {
            known.subscriptions -= 1;
            if known.subscriptions == 0
                && patterns
                    .remove(pattern.as_str())
                    .is_some_and(|it| it.is_announced || it.is_inherited)
                && self.engine.feature_level() >= levels::PATTERN_ROUTES
            {
                self.send_pattern(transaction, pattern, false, io);
            }
        }
        // A route that is still under way starts a sweep when it arrives.
        let may_have_route = || pattern.is_none() || self.pubsub.topics.routes.contains(&self.key_of(&scope.filter));
        if self.mqtt.sessions.subscriptions.contains(&scope.filter) || !may_have_route() {
            return;
        }
        let routing = &mut self.mqtt.sessions.routing;
        if withdrawal == Withdrawal::Later && is_wild(&scope.filter) && routing.left < LEFT_MAX {
            (routing.left, routing.wants_sweep) = (routing.left + 1, true);
        } else {
            self.send_routes(transaction, name, scope, None, false, io);
        }
    }

    /// Takes a route of any shard.
    pub(crate) fn route_arrives(&mut self, transaction: &mut Transaction, route: Route) {
        if let Some(filter) = route.row.and_then(|_| self.own_filter_in(&route.key))
            && !self.mqtt.sessions.subscriptions.contains(filter)
        {
            self.mqtt.sessions.routing.wants_sweep = true;
        }
        self.topics().set_route(transaction, route);
    }

    /// Whether a filter needs a route of its own, because a subscriber has no pattern with one. Patterns that are worth a
    /// route get it.
    pub(super) fn needs_route(&mut self, transaction: &mut Transaction, filter: &str, io: &mut Io<'_>) -> bool {
        let subscribers = self.mqtt.sessions.subscriptions.owners_of(filter);
        let patterns = subscribers
            .take(SUBSCRIBERS_MAX + 1)
            .map(|name| self.pattern_of(filter, name));
        let patterns = Option::<Vec<_>>::from_iter(patterns).filter(|all| all.len() <= SUBSCRIBERS_MAX);
        !patterns.is_some_and(|all| all.iter().all(|it| self.announce_pattern(transaction, it, io)))
    }

    /// Withdraws the next routes of wildcards that no subscription needs. Each term and each feature level begins with a sweep.
    pub(crate) fn sweep_routes(&mut self, io: &mut Io<'_>) {
        let (routing, level) = (&mut self.mqtt.sessions.routing, self.engine.feature_level());
        routing.wants_sweep |= std::mem::replace(&mut routing.level, level) != level;
        if routing.sweep_from.is_none() && std::mem::take(&mut routing.wants_sweep) {
            routing.sweep_from = Some(String::new());
        }
        let Some(from) = routing.sweep_from.clone() else {
            routing.left = 0;
            return;
        };
        let shards = self.engine.config().map.shards();
        if self.is_behind((0..shards).map(ShardId), io) {
            return;
        }
        let mut keys = self.pubsub.topics.routes.wild_keys_from(&from);
        let own = keys.by_ref().take(SWEPT).filter_map(|key| self.own_filter_in(key));
        let (own, mut next) = (Vec::from_iter(own.map(str::to_owned)), keys.next().map(str::to_owned));
        drop(keys);
        let mut effects = 0;
        for filter in own {
            if effects >= TICK_EFFECTS {
                next = Some(filter);
                break;
            }
            let mut transaction = Transaction::of_shard();
            if self.is_served(&filter) && !self.needs_route(&mut transaction, &filter, io) {
                let scope = Scope::of_qualified(self.engine.config(), filter, None);
                self.send_routes(&mut transaction, "", &scope, None, false, io);
                self.mqtt.sessions.routing.left = self.mqtt.sessions.routing.left.saturating_sub(1);
            }
            if !transaction.effects.is_empty() {
                effects += transaction.effects.len();
                self.engine.finish(transaction, io);
            }
        }
        self.mqtt.sessions.routing.sweep_from = next;
    }

    /// Whether the outbox for one of these shards has no room that publishes do not need.
    pub(super) fn is_behind(&self, mut shards: impl Iterator<Item = ShardId>, io: &Io<'_>) -> bool {
        let owed_max = self.engine.config().limits.pubsub.outbox_max / 2;
        shards.any(|to| self.engine.peers().pressure(to, io.elapsed).owed > owed_max)
    }

    /// Sends the route of a filter, or without options its end. Only that of a shared subscription is about a client.
    pub(super) fn send_routes(
        &mut self,
        transaction: &mut Transaction,
        name: &str,
        scope: &Scope<'_>,
        options: Option<Options>,
        connected: bool,
        io: &mut Io<'_>,
    ) {
        let key = match scope.group {
            Some(group) => format!("{}\0{group}\0{name}", scope.filter),
            None => self.key_of(&scope.filter),
        };
        let row = options.map(|options| RouteRow {
            shared: scope.group.map(|_| options),
            connected: connected && scope.group.is_some(),
            is_busy: connected && scope.group.is_some() && self.mqtt.sessions.is_busy(name),
            ..self.route_here()
        });
        // A member's shard needs to know whether there are others.
        let is_everywhere = scope.group.is_some() && self.engine.feature_level() >= levels::HANDING_ON;
        let all = (0..self.engine.config().map.shards()).map(ShardId);
        match is_everywhere {
            true => self.send_route(transaction, &Route { key, row }, all, io),
            false => self.send_route(transaction, &Route { key, row }, scope.shards(), io),
        }
    }

    /// Sends the route of a pattern if that is due, and returns whether this leader has done so.
    fn announce_pattern(&mut self, transaction: &mut Transaction, pattern: &str, io: &mut Io<'_>) -> bool {
        let routing = &mut self.mqtt.sessions.routing;
        let Some(known) = routing.patterns.get_mut(pattern) else {
            return false;
        };
        if known.is_announced {
            return true;
        }
        known.is_announced = known.subscriptions >= PATTERN_MIN
            && self.engine.feature_level() >= levels::PATTERN_ROUTES
            && self.pubsub.topics.routes.admits(pattern);
        let is_announced = known.is_announced;
        if is_announced {
            // Its earlier subscriptions have routes of their own.
            routing.wants_sweep = true;
            self.send_pattern(transaction, pattern, true, io);
        }
        is_announced
    }

    fn send_pattern(&mut self, transaction: &mut Transaction, pattern: &str, exists: bool, io: &mut Io<'_>) {
        let map = &self.engine.config().map;
        let route = Route {
            key: pattern_key(pattern, &route_owner(self.engine.id(), map)),
            row: exists.then(|| self.route_here()),
        };
        self.send_route(transaction, &route, (0..map.shards()).map(ShardId), io);
    }

    fn send_route(
        &mut self,
        transaction: &mut Transaction,
        route: &Route,
        shards: impl Iterator<Item = ShardId>,
        io: &mut Io<'_>,
    ) {
        for to in shards {
            self.engine
                .enqueue_effect(transaction, to, EffectBody::Route(route.clone()).into(), io);
        }
    }

    fn route_here(&self) -> RouteRow {
        RouteRow {
            shard: self.engine.id().0.into(),
            shards: self.engine.config().map.after_split().into(),
            ..RouteRow::default()
        }
    }

    fn pattern_of(&self, filter: &str, name: &str) -> Option<String> {
        pattern_of(filter, name, self.engine.id(), &self.engine.config().map)
    }

    /// The key of a qualified filter's route to this shard.
    fn key_of(&self, filter: &str) -> String {
        format!("{filter}\0{}", route_owner(self.engine.id(), &self.engine.config().map))
    }

    /// The filter of [such a key](Self::key_of), if it has a wildcard.
    fn own_filter_in<'k>(&self, key: &'k str) -> Option<&'k str> {
        let (filter, owner) = key.split_once('\0')?;
        (owner == route_owner(self.engine.id(), &self.engine.config().map) && is_wild(filter)).then_some(filter)
    }

    /// Whether the subscriptions of a qualified filter are in the index. Those of a domain that is not served are only rows.
    fn is_served(&self, filter: &str) -> bool {
        let (config, (service, levels)) = (self.engine.config(), filter.split_once('/').unwrap_or_default());
        let of_domain = |domain| qualified(config, &format!("@{domain}"), levels);
        config
            .domain_of(service)
            .and_then(of_domain)
            .is_some_and(|it| it == filter)
    }
}
