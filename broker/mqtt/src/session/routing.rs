//! Routing: a shard tells the shards of topics which filters it has subscribers for
//! (`docs/decisions/0055-routes-of-fleets.md`).
//!
//! Each subscription that is not shared has a route: that of its filter, or that of its
//! [pattern](heronry_broker_pubsub::topic::patterns). A route too many costs only needless deliveries, so those of wildcards
//! may be withdrawn late. They are in every shard, this one too, where a *sweep* finds the ones that nobody needs. The sweep also
//! moves a route to one shard once its filter has a [shape](super::shaping).

use std::collections::BTreeMap;

use super::qualified;
use super::shaping::Counts;
use super::subscribing::Scope;
use crate::MqttService;
use heronry_broker_engine::engine::{Config, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, Route, RouteRow, account_of};
use heronry_broker_engine::topic_index::is_wild;
use heronry_broker_pubsub::topic::patterns::{pattern_in, pattern_key, pattern_of, route_owner};
use heronry_broker_pubsub::topic::shapes::shape_in;

/// Subscriptions of one pattern in a shard from which it gets a route.
const PATTERN_MIN: usize = 2;

/// Patterns that are counted, once the index of subscriptions is in rows. Beyond: the rare ones are dropped.
const PATTERNS_MAX: usize = 16_384;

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
    /// The key in the index from which subscriptions are not counted yet. No pattern is withdrawn before all are.
    uncounted_from: Option<String>,
    /// Whether patterns have been dropped since the count began. None is withdrawn before they are counted anew.
    has_dropped: bool,
    /// Where the sweep goes on, and whether another one follows.
    sweep_from: Option<(Swept, String)>,
    pub(super) wants_sweep: bool,
    /// The feature level at the last tick; 0 in a new term.
    level: u32,
    /// About how many routes wait for the sweep.
    left: usize,
    pub(super) shapes: Counts,
}

#[derive(Debug, Default)]
struct Pattern {
    subscriptions: usize,
    /// This leader has sent its route.
    is_announced: bool,
}

/// The routes that a sweep is at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Swept {
    Filters,
    Patterns,
}

/// When the route of a wildcard that has lost its last subscriber is withdrawn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Withdrawal {
    Now,
    Later,
}

impl Routing {
    /// Forgets the patterns, and has the review of the index count them.
    pub(super) fn count_anew(&mut self) {
        self.patterns.clear();
        (self.uncounted_from, self.has_dropped, self.wants_sweep) = (Some(String::new()), false, true);
    }

    /// Where the review goes on, unless it is over.
    pub(super) fn uncounted_from(&self) -> Option<&str> {
        self.uncounted_from.as_deref()
    }

    /// The review is about to count the subscriptions before this key, or with `None` all that are left.
    pub(super) fn count_until(&mut self, next: Option<String>) {
        if next.is_none() {
            self.patterns.retain(|_, known| known.subscriptions > 0);
        }
        self.uncounted_from = next;
    }

    /// Whether a pattern that is not counted has no subscription. If only another count could tell, that begins.
    fn knows_all_patterns(&mut self) -> bool {
        if self.has_dropped && self.uncounted_from.is_none() {
            self.count_anew();
        }
        self.uncounted_from.is_none()
    }

    fn drop_rare_patterns(&mut self) {
        self.has_dropped = true;
        self.patterns.retain(|_, known| known.subscriptions >= PATTERN_MIN);
        if self.patterns.len() > PATTERNS_MAX / 2 {
            self.patterns.clear();
        }
    }

    /// Has the sweep withdraw a route, if that is wanted and there is room. Returns whether it does.
    fn leaves_to_sweep(&mut self, withdrawal: Withdrawal) -> bool {
        let is_left = withdrawal == Withdrawal::Later && self.left < LEFT_MAX;
        (self.left, self.wants_sweep) = (self.left + usize::from(is_left), self.wants_sweep || is_left);
        is_left
    }
}

impl MqttService<'_> {
    /// Counts the subscription with this key in the index, or its end, unless the review is still to come there.
    pub(super) fn count_pattern(&mut self, key: &str, is_added: bool) {
        let is_behind = self
            .mqtt
            .sessions
            .routing
            .uncounted_from()
            .is_none_or(|from| key < from);
        let parts = key.split_once('\0').filter(|_| is_behind);
        let Some(pattern) = parts.and_then(|(filter, name)| self.pattern_of(filter, name)) else {
            return;
        };
        if is_added && self.mqtt.sessions.routing.patterns.len() >= PATTERNS_MAX && self.is_indexed() {
            self.mqtt.sessions.routing.drop_rare_patterns();
        }
        let patterns = &mut self.mqtt.sessions.routing.patterns;
        if is_added {
            patterns.entry(pattern.into()).or_default().subscriptions += 1;
        } else if let Some(known) = patterns.get_mut(&*pattern).filter(|known| known.subscriptions > 1) {
            known.subscriptions -= 1;
        } else {
            patterns.remove(&*pattern);
        }
    }

    /// Gives a subscription that has entered the index a route, unless it has one.
    pub(super) fn add_route(&mut self, transaction: &mut Transaction, name: &str, scope: &Scope<'_>, io: &mut Io<'_>) {
        if let Some(pattern) = self.pattern_of(&scope.filter, name)
            && self.announce_pattern(transaction, &pattern, io)
        {
            return;
        }
        let subscribers = self.subscribers_of(&scope.filter, SUBSCRIBERS_MAX, io);
        let has_own_route = |other: &String| other != name && self.pattern_of(&scope.filter, other).is_none();
        if !subscribers.iter().any(has_own_route) {
            self.give_route(transaction, name, scope, io);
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
        // A route that this shard does not have yet starts a sweep when it arrives.
        let pattern = self.pattern_of(&scope.filter, name);
        if let Some(pattern) = &pattern
            && !self.mqtt.sessions.routing.patterns.contains_key(&**pattern)
            && self
                .pubsub
                .topics
                .routes
                .has_pattern(pattern, self.engine.id(), &self.engine.config().map)
            && self.mqtt.sessions.routing.knows_all_patterns()
            && !self.mqtt.sessions.routing.leaves_to_sweep(withdrawal)
        {
            self.send_pattern(transaction, pattern, false, io);
        }
        if self.has_subscribers(&scope.filter, io) {
            return;
        }
        let had_shape = self.withdraw_shaped(transaction, &scope.filter, io);
        if ((pattern.is_none() && !had_shape) || self.pubsub.topics.routes.contains(&self.key_of(&scope.filter)))
            && !(is_wild(&scope.filter) && self.mqtt.sessions.routing.leaves_to_sweep(withdrawal))
        {
            self.send_routes(transaction, name, scope, None, false, io);
        }
    }

    /// Takes a route of any shard.
    pub(crate) fn route_arrives(&mut self, transaction: &mut Transaction, route: Route, io: &mut Io<'_>) {
        if let Some(shape) = shape_in(&route.key) {
            self.mqtt.sessions.routing.wants_sweep |=
                route.row.is_some() && !self.pubsub.topics.routes.has_shape(shape);
        } else if !route.is_kept && route.row.is_some_and(|row| row.target() == self.engine.id()) {
            let is_unneeded = match pattern_in(&route.key) {
                Some(pattern) => !self.mqtt.sessions.routing.patterns.contains_key(pattern),
                None => self
                    .own_filter_in(&route.key)
                    .is_some_and(|filter| !self.has_subscribers(filter, io)),
            };
            self.mqtt.sessions.routing.wants_sweep |= is_unneeded;
        }
        self.topics().set_route(transaction, route, io);
    }

    /// Whether a filter needs a route of its own, because a subscriber has no pattern with one. Patterns that are worth a
    /// route get it.
    pub(super) fn needs_route(&mut self, transaction: &mut Transaction, filter: &str, io: &mut Io<'_>) -> bool {
        let subscribers = self.subscribers_of(filter, SUBSCRIBERS_MAX + 1, io);
        let patterns = subscribers.iter().map(|name| self.pattern_of(filter, name));
        let patterns = Option::<Vec<_>>::from_iter(patterns).filter(|all| all.len() <= SUBSCRIBERS_MAX);
        !patterns.is_some_and(|all| all.iter().all(|it| self.announce_pattern(transaction, it, io)))
    }

    /// Withdraws the next routes of wildcards that no subscription needs. Each term and each feature level begins with a sweep.
    pub(crate) fn sweep_routes(&mut self, io: &mut Io<'_>) {
        let (routing, level) = (&mut self.mqtt.sessions.routing, self.engine.feature_level());
        if routing.uncounted_from.is_some() {
            return;
        }
        routing.wants_sweep |= std::mem::replace(&mut routing.level, level) != level;
        if routing.sweep_from.is_none() && std::mem::take(&mut routing.wants_sweep) {
            routing.sweep_from = Some((Swept::Filters, String::new()));
        }
        let Some((swept, from)) = routing.sweep_from.clone() else {
            routing.left = 0;
            return;
        };
        if self.is_behind((0..self.engine.config().map.shards()).map(ShardId), io) {
            return;
        }
        let ((own, mut next), mut effects) = (self.own_routes(swept, &from), 0);
        for name in own {
            if effects >= self.engine.paced(TICK_EFFECTS) {
                next = Some(name);
                break;
            }
            let mut transaction = Transaction::of_shard();
            self.sweep_route(&mut transaction, swept, name, io);
            if !transaction.effects.is_empty() {
                effects += transaction.effects.len();
                self.mqtt.sessions.routing.left = self.mqtt.sessions.routing.left.saturating_sub(1);
                self.engine.finish(transaction, io);
            }
        }
        let patterns = (swept == Swept::Filters).then(|| (Swept::Patterns, String::new()));
        self.mqtt.sessions.routing.sweep_from = next.map(|next| (swept, next)).or(patterns);
    }

    /// The filters or patterns among the next routes that lead here, and where the routes go on.
    fn own_routes(&self, swept: Swept, from: &str) -> (Vec<String>, Option<String>) {
        let (routes, here, map) = (&self.pubsub.topics.routes, self.engine.id(), &self.engine.config().map);
        let keys = match swept {
            Swept::Filters => Vec::from_iter(routes.wild_keys_from(from).take(SWEPT + 1)),
            Swept::Patterns => Vec::from_iter(routes.patterns_from(from).take(SWEPT + 1)),
        };
        let own = keys.iter().take(SWEPT).filter_map(|key| match swept {
            Swept::Filters => self.own_filter_in(key),
            Swept::Patterns => routes.has_pattern(key, here, map).then_some(*key),
        });
        (
            own.map(str::to_owned).collect(),
            keys.get(SWEPT).map(|key| (*key).to_owned()),
        )
    }

    /// Withdraws the route of a filter or a pattern, unless it is needed or its domain is not served.
    fn sweep_route(&mut self, transaction: &mut Transaction, swept: Swept, name: String, io: &mut Io<'_>) {
        let config = self.engine.config();
        let service = config
            .domain_of(account_of(&name))
            .and_then(|domain| service_of(config, domain));
        if !service.is_some_and(|service| name.starts_with(&service)) {
            return;
        }
        if swept == Swept::Filters
            && (!self.needs_route(transaction, &name, io) || self.move_route(transaction, &name, io))
        {
            let scope = Scope::of_qualified(self.engine.config(), name, None);
            self.send_routes(transaction, "", &scope, None, false, io);
        } else if swept == Swept::Patterns
            && !self.mqtt.sessions.routing.patterns.contains_key(&*name)
            && !self.mqtt.sessions.routing.has_dropped
        {
            self.send_pattern(transaction, &name, false, io);
        }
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
            true => self.send_route(transaction, &Route::new(key, row), all, io),
            false => self.send_route(transaction, &Route::new(key, row), scope.shards(), io),
        }
    }

    /// Sends the route of a pattern if that is due, and returns whether this leader has done so.
    fn announce_pattern(&mut self, transaction: &mut Transaction, pattern: &str, io: &mut Io<'_>) -> bool {
        let (routing, routes) = (&mut self.mqtt.sessions.routing, &self.pubsub.topics.routes);
        // Before the count is over, a former leader's route shows that the pattern is worth one.
        let has_had_route = routing.uncounted_from.is_some()
            && routes.has_pattern(pattern, self.engine.id(), &self.engine.config().map);
        if has_had_route && !routing.patterns.contains_key(pattern) {
            routing.patterns.insert(pattern.into(), Pattern::default());
        }
        let Some(known) = routing.patterns.get_mut(pattern) else {
            return false;
        };
        if known.is_announced {
            return true;
        }
        known.is_announced = (known.subscriptions >= PATTERN_MIN || has_had_route)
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

    /// Sends the route of a pattern or a shape, or its end.
    pub(super) fn send_pattern(&mut self, transaction: &mut Transaction, pattern: &str, exists: bool, io: &mut Io<'_>) {
        let map = &self.engine.config().map;
        let key = pattern_key(pattern, &route_owner(self.engine.id(), map));
        let route = Route::new(key, exists.then(|| self.route_here()));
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

    pub(super) fn route_here(&self) -> RouteRow {
        RouteRow {
            shard: self.engine.id().0.into(),
            shards: self.engine.config().map.after_split().into(),
            ..RouteRow::default()
        }
    }

    pub(super) fn pattern_of(&self, filter: &str, name: &str) -> Option<String> {
        pattern_of(filter, name, self.engine.id(), &self.engine.config().map)
    }

    /// The key of a qualified filter's route to this shard.
    pub(super) fn key_of(&self, filter: &str) -> String {
        format!("{filter}\0{}", route_owner(self.engine.id(), &self.engine.config().map))
    }

    /// The filter of [such a key](Self::key_of), if it has a wildcard.
    fn own_filter_in<'k>(&self, key: &'k str) -> Option<&'k str> {
        let (filter, owner) = key.split_once('\0')?;
        (owner == route_owner(self.engine.id(), &self.engine.config().map) && is_wild(filter)).then_some(filter)
    }
}

/// What the qualified topics of a domain begin with; `None` if it has none.
fn service_of(config: &Config, domain: &str) -> Option<String> {
    qualified(config, &format!("@{domain}"), "")
}
