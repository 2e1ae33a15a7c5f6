//! Borrowing: the shard of a publisher keeps leases, routes under them, and has them renewed while they are in use.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hashbrown::HashMap;
use prost::Message as _;

use super::filters::size_of_lease;
use super::vacancies::Wanted;
use super::{ENTRY_BYTES, LEASE_TIME, Memory, Room};
use crate::PubsubService;
use crate::topic::access::Access;
use crate::topic::passing::{may_be_unstored, passes};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::lease::{Lease, Recall, Renewal, Terms};
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Publish, Routing, account_of};
use heronry_broker_engine::link::{ShardId, Term};

/// Leases that are in use are renewed when so much of their time is left.
pub(super) const RENEWAL_AHEAD: Duration = Duration::from_secs(1);

/// So many different terms are remembered, for the next leases to share their memory.
const RECENT_MAX: usize = 32;

/// The leases that this leader holds.
#[derive(Debug, Default)]
pub(in crate::topic) struct Borrowing {
    pub(super) lenders: BTreeMap<ShardId, Lender>,
    pub(super) memory: Memory,
    recent: VecDeque<(Terms, Arc<Access>)>,
    pub(super) filters: Wanted,
}

/// The leases of one leader of a shard.
#[derive(Debug, Default)]
pub(super) struct Lender {
    term: Term,
    topics: HashMap<Box<str>, Borrowed>,
    /// The shards with a route for each filter.
    pub(super) routes: HashMap<Box<str>, Box<[ShardId]>>,
    pub(super) until: Duration,
    /// A message has been routed since the last renewal was asked for.
    pub(super) is_used: bool,
    is_watched: bool,
}

#[derive(Debug)]
struct Borrowed {
    access: Arc<Access>,
    /// The stamp of its grant, which is later than the topic's retained value and earlier than the next one.
    at: u64,
    /// The connection that has asked, if the topic lists publishers: a later account of a listed name must ask again.
    connection: Option<u64>,
    bytes: usize,
}

impl Borrowing {
    /// The leases of a shard's present leader.
    pub(super) fn lender(&mut self, shard: ShardId, engine: &Engine) -> &mut Lender {
        let term = engine.peers().term(shard);
        if self.lenders.get(&shard).is_some_and(|lender| lender.term != term) {
            self.give_up(shard);
        }
        self.lenders.entry(shard).or_insert_with(|| Lender {
            term,
            ..Lender::default()
        })
    }

    /// Whether the leases of a shard count at that time.
    pub(super) fn counts(&self, shard: ShardId, at: Duration) -> bool {
        self.lenders.get(&shard).is_some_and(|lender| at < lender.until)
    }

    /// The shards with a route for a filter as of its last lease, which may have run out.
    pub(in crate::topic) fn last_routes(&self, keeper: ShardId, filter: &str) -> &[ShardId] {
        let routes = self.lenders.get(&keeper).and_then(|lender| lender.routes.get(filter));
        routes.map_or(&[], |shards| shards)
    }

    /// Whether there is room for another lease. Leases that have long filled the memory are given up.
    pub(super) fn has_room(&mut self, engine: &Engine, elapsed: Duration) -> bool {
        let room = self.memory.room(engine, elapsed);
        if room == Room::Stale {
            *self = Self::default();
        }
        room != Room::Full
    }

    fn give_up(&mut self, shard: ShardId) {
        self.filters.end(shard, None);
        if let Some(Lender { topics, routes, .. }) = self.lenders.remove(&shard) {
            let of_routes = routes.iter().map(|(filter, shards)| size_of_lease(filter, shards));
            self.memory.bytes -= topics.values().map(|it| it.bytes).chain(of_routes).sum::<usize>();
        }
    }

    /// The rights of these terms, and the bytes that they add.
    fn access_of(&mut self, terms: Terms, topic: &str, engine: &Engine) -> Option<(Arc<Access>, usize)> {
        let access = Access::of_terms(&terms, topic, engine.config())?;
        let bytes = size_of::<Access>() + terms.encoded_len();
        // Lists differ from topic to topic. Only the other terms are shared, and count for their first lease.
        if access.size() > 0 || terms.shards.len() > 1 {
            return Some((Arc::new(access), bytes));
        }
        if let Some((_, known)) = self
            .recent
            .iter()
            .find(|(it, known)| *it == terms && known.has_policy_of(&access))
        {
            return Some((Arc::clone(known), 0));
        }
        let access = Arc::new(access);
        self.recent.truncate(RECENT_MAX - 1);
        self.recent.push_front((terms, Arc::clone(&access)));
        Some((access, bytes))
    }
}

impl PubsubService<'_> {
    /// Where a message for a topic of the shard `home` goes, if a lease says so. Otherwise the message asks for a lease,
    /// if there can be one. A topic with a node gets a copy, for its last value and its time of use.
    pub fn route_by_lease(&mut self, home: ShardId, publish: &mut Publish, io: &mut Io<'_>) -> Option<Routing> {
        let (topics, config) = (&mut self.pubsub.topics, self.engine.config());
        let (topic, account) = (&*publish.topic, account_of(&publish.publisher));
        // When a member hands a message on, the topic's shard compares its time with that of the thing's claim.
        let needs_stamp = || config.names_thing(topic) && topics.routes.members(topic).next().is_some();
        if self.engine.feature_level() < levels::TOPIC_LEASES
            || !may_be_unstored(publish, config)
            || (config.policies.name_things() && needs_stamp())
        {
            return None;
        }
        let held = topics.borrowing.lenders.get_mut(&home).and_then(|lender| {
            let state = (lender.until, lender.is_watched, &mut lender.is_used);
            Some((lender.topics.get(topic)?, state))
        });
        let Some((lease, (until, is_watched, is_used))) = held else {
            publish.wants_lease = topics.borrowing.has_room(self.engine, io.elapsed);
            return None;
        };
        if until <= io.elapsed
            || lease.access.policy_changes != config.policies.changes()
            || lease.connection.is_some_and(|it| it != publish.connection)
            || !passes(&lease.access, account, &publish.message, self.engine)
        {
            publish.wants_lease = true;
            return None;
        }
        *is_used = true;
        let (access, at) = (Arc::clone(&lease.access), lease.at);
        if is_watched || !access.is_unwritten {
            let mut transaction = Transaction::of_shard();
            let bytes = publish.encoded_len();
            self.send_on_credit(&mut transaction, home, (PeerBody::Publish(publish.clone()), bytes), io);
            self.engine.defer_all(transaction.effects);
        }
        let routing = self.routing(publish, &access, at, io);
        publish.message.label_by_default(routing.default_label.as_deref());
        Some(routing)
    }

    /// Keeps the lease that came with the routing of a message, which was asked about at `asked` or later.
    pub fn take_lease(&mut self, publish: &Publish, asked: Duration, routing: &Routing, lease: Lease) {
        let (borrowing, topic) = (&mut self.pubsub.topics.borrowing, &*publish.topic);
        let connection = (lease.terms.publishers.size() > 0).then_some(publish.connection);
        let Some((access, bytes)) = borrowing.access_of(lease.terms, topic, self.engine) else {
            return;
        };
        let (at, bytes) = (routing.at, bytes + ENTRY_BYTES + topic.len());
        let lender = borrowing.lender(self.engine.config().shard_of(topic), self.engine);
        (lender.until, lender.is_watched) = (lender.until.max(asked + LEASE_TIME), lease.is_watched);
        let borrowed = Borrowed {
            access,
            at,
            connection,
            bytes,
        };
        let former = lender.topics.insert(topic.into(), borrowed);
        borrowing.memory.bytes += bytes;
        borrowing.memory.bytes -= former.map_or(0, |it| it.bytes);
    }

    /// Asks for the renewal of the leases that are in use and run out soon.
    pub(crate) fn tick_leases(&mut self, io: &Io<'_>) {
        for (shard, lender) in &mut self.pubsub.topics.borrowing.lenders {
            if lender.until <= io.elapsed + RENEWAL_AHEAD && std::mem::take(&mut lender.is_used) {
                self.engine.defer(renewal(None, io).to(*shard, 0));
            }
        }
    }

    /// Takes a [`PeerBody::Renewed`].
    pub fn leases_renewed(&mut self, by: ShardId, renewal: Renewal) {
        let lender = self.pubsub.topics.borrowing.lender(by, self.engine);
        if renewal.asked_at > 0 {
            lender.until = lender.until.max(Duration::from_micros(renewal.asked_at) + LEASE_TIME);
        }
        lender.is_watched = renewal.is_watched;
        if let Some(filter) = renewal.vacant_filter {
            self.pubsub.topics.borrowing.filters.take(by, &filter);
        }
    }

    /// Takes a [`PeerBody::Recall`].
    pub fn lease_recalled(&mut self, by: ShardId, call: u64, recall: &Recall) {
        let borrowing = &mut self.pubsub.topics.borrowing;
        match &recall.topic {
            Some(topic) => {
                let lender = borrowing.lender(by, self.engine);
                let of_routes = lender.routes.remove(&**topic).map(|it| size_of_lease(topic, &it));
                let ended = lender.topics.remove(&**topic).map(|it| it.bytes).or(of_routes);
                borrowing.memory.bytes -= ended.unwrap_or(0);
                borrowing.filters.end(by, Some(topic));
            }
            None => borrowing.give_up(by),
        }
        if call != 0 {
            self.engine.defer(PeerBody::Recalled(()).to(by, call));
        }
    }

    /// A shard has a new leader, which would not tell the holders of its predecessor's leases about a watch.
    pub fn give_up_leases(&mut self, of: ShardId) {
        self.pubsub.topics.borrowing.give_up(of);
    }
}

/// The request to renew a shard's leases, and to grant that of a filter.
pub(super) fn renewal(vacant_filter: Option<&str>, io: &Io<'_>) -> PeerBody {
    PeerBody::Renew(Renewal {
        asked_at: io.elapsed.as_micros() as u64,
        is_watched: false,
        vacant_filter: vacant_filter.map(str::to_owned),
    })
}

impl crate::topic::Topics {
    /// Whether a message may be delivered in this shard before another shard or a row has been asked about its topic.
    pub fn may_reach_here(&self, engine: &Engine, topic: &str) -> bool {
        let (here, config) = (engine.id(), engine.config());
        let lender = self.borrowing.lenders.get(&config.shard_of(topic));
        let leased = lender.and_then(|lender| lender.topics.get(topic));
        let routes = &self.routes;
        let by_filter = |filter: &String| match config.shard_of(filter) {
            keeper if keeper == here => routes.kept.may_lead_to(filter, here),
            keeper => !engine.peers().is_led(keeper) || self.borrowing.last_routes(keeper, filter).contains(&here),
        };
        let is_cached = || self.cache.current(topic, engine).is_some();
        (leased.is_some() || is_cached())
            && (leased.is_some_and(|lease| lease.access.shards.contains(&here))
                || (is_cached() && routes.kept.may_lead_to(topic, here))
                || routes.copied_shards(topic, &config.map).contains(&here)
                || routes.shards_of_members(topic).any(|shard| shard == here)
                || routes.shapes.filters(topic).iter().any(by_filter))
    }
}
