//! Leases of the routes of filters with a [shape](crate::topic::shapes). The filter's keeper lends them to each shard that
//! routes a matching topic.
//!
//! Without a lease, an MQTT message waits for the keeper's answer, a will passes through the keeper, and an XMPP publish waits
//! for the lease. Any other message, and one whose wait is in vain, goes to all shards that may have a subscriber.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{ENTRY_BYTES, LEASE_TIME};
use crate::PubsubService;
use heronry_broker_engine::engine::{Event, Io, Output, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::lease::FilterRoutes;
use heronry_broker_engine::link::mqtt::peer::{EffectBody, PeerBody, Returned, Routing};

/// How long the requests to a node wait for a lease.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The nodes whose requests wait for the lease of a filter.
#[derive(Debug, Default)]
pub(in crate::topic) struct Awaited {
    /// By filter, with the time of the question. [`WAIT_MAX`] bounds them.
    nodes: BTreeMap<String, (Duration, Vec<NodeAddress>)>,
    /// Requests that have waited are being evaluated.
    is_releasing: bool,
}

impl PubsubService<'_> {
    /// Adds the shards with a route for a filter, if this shard keeps it or has its lease. Returns whether it does.
    pub(in crate::topic) fn add_known_routes(&mut self, shards: &mut Vec<ShardId>, filter: &str, io: &Io<'_>) -> bool {
        let keeper = self.engine.config().shard_of(filter);
        if keeper == self.engine.id() {
            self.add_kept_routes(shards, filter, io);
            return true;
        }
        let lender = self.pubsub.topics.borrowing.lenders.get_mut(&keeper);
        let Some(lender) = lender.filter(|lender| io.elapsed < lender.until) else {
            return false;
        };
        let known = lender.routes.get(filter);
        shards.extend(known.into_iter().flatten());
        lender.is_used |= known.is_some();
        known.is_some()
    }

    /// Adds to a routing the routes that are known here. If it still lacks some, returns the keeper to ask, and the question.
    pub fn complete_routing(&mut self, routing: &mut Routing, io: &Io<'_>) -> Option<(ShardId, PeerBody)> {
        while let Some(filter) = routing.lacking() {
            let mut shards = Vec::new();
            if !self.add_known_routes(&mut shards, filter, io) {
                let question = self.question_about(filter, io);
                return Some((self.engine.config().shard_of(filter), PeerBody::AskRoutes(question)));
            }
            routing.add_lacking(shards);
        }
        None
    }

    fn question_about(&mut self, filter: &str, io: &Io<'_>) -> FilterRoutes {
        FilterRoutes {
            filter: filter.to_owned(),
            asked_at: io.elapsed.as_micros() as u64,
            asked_in: self.engine.term().ordinal(),
            is_lent: self.pubsub.topics.borrowing.has_room(self.engine, io.elapsed),
            shards: Vec::new(),
        }
    }

    /// Asks for the lease of a filter, and returns whether one may come.
    pub fn ask_for_routes(&mut self, filter: &str, io: &Io<'_>) -> bool {
        let (keeper, question) = (self.engine.config().shard_of(filter), self.question_about(filter, io));
        let may_come = question.is_lent && self.engine.peers().is_led(keeper);
        if may_come {
            self.engine.defer(PeerBody::AskRoutes(question).to(keeper, 0));
        }
        may_come
    }

    /// Takes a [`PeerBody::AskRoutes`]. The answer has to leave at once, or a recall could overtake it.
    pub fn answer_routes(&mut self, from: ShardId, call: u64, mut routes: FilterRoutes, io: &mut Io<'_>) {
        let mut shards = Vec::new();
        self.add_kept_routes(&mut shards, &routes.filter, io);
        routes.shards = shards.into_iter().map(|shard| shard.0.into()).collect();
        routes.is_lent = routes.is_lent && self.admit_holder(from, &routes.filter, io);
        io.out.push(Output::Count(Event::Lease("asked-for-filter")));
        self.engine.defer(PeerBody::Routes(routes).to(from, call));
    }

    /// Keeps the lease in a [`PeerBody::Routes`], and evaluates the requests that have waited for it.
    pub fn take_routes(&mut self, by: ShardId, routes: &FilterRoutes, io: &mut Io<'_>) {
        if routes.is_lent && routes.asked_in == self.engine.term().ordinal() {
            let borrowing = &mut self.pubsub.topics.borrowing;
            let lender = borrowing.lender(by, self.engine);
            lender.until = lender.until.max(Duration::from_micros(routes.asked_at) + LEASE_TIME);
            let (filter, shards) = (&*routes.filter, Box::from_iter(routes.shards()));
            let bytes = size_of_lease(filter, &shards);
            let former = lender.routes.insert(filter.into(), shards);
            borrowing.memory.bytes += bytes;
            borrowing.memory.bytes -= former.map_or(0, |shards| size_of_lease(filter, &shards));
        }
        let waiting = self.pubsub.topics.awaited.nodes.remove(&routes.filter);
        self.release_nodes(waiting.into_iter().flat_map(|(_, nodes)| nodes), io);
    }

    /// A filter whose lease a publish to this node has to wait for.
    #[inline]
    pub(crate) fn lease_to_await(&mut self, address: &NodeAddress, io: &Io<'_>) -> Option<String> {
        let topics = &self.pubsub.topics;
        if topics.awaited.is_releasing || address.is_of_account() {
            return None;
        }
        let mut filters = topics.routes.shapes.filters(address.entity()).into_iter();
        filters.find(|filter| !self.add_known_routes(&mut Vec::new(), filter, io))
    }

    /// Lets the requests to a node wait for the lease of a filter, unless none can come.
    pub(crate) fn await_lease(&mut self, address: &NodeAddress, filter: String, io: &Io<'_>) {
        if self.pubsub.topics.awaited.nodes.contains_key(&filter) || self.ask_for_routes(&filter, io) {
            self.hold_requests(address);
            let nodes = &mut self.pubsub.topics.awaited.nodes;
            nodes
                .entry(filter)
                .or_insert((io.elapsed, Vec::new()))
                .1
                .push(address.clone());
        }
    }

    /// Evaluates the requests that have waited too long for a lease.
    pub(crate) fn stop_awaiting_leases(&mut self, io: &mut Io<'_>) {
        let nodes = &mut self.pubsub.topics.awaited.nodes;
        let overdue = nodes.extract_if(.., |_, (since, _)| *since + WAIT_MAX <= io.elapsed);
        let nodes = Vec::from_iter(overdue.flat_map(|(_, (_, nodes))| nodes));
        self.release_nodes(nodes, io);
    }

    fn release_nodes(&mut self, nodes: impl IntoIterator<Item = NodeAddress>, io: &mut Io<'_>) {
        self.pubsub.topics.awaited.is_releasing = true;
        for address in nodes {
            self.release_requests(&address, io);
            self.retry_parked_at(address.entity(), io);
        }
        self.pubsub.topics.awaited.is_releasing = false;
    }

    /// Sends a will that its topic has taken to the keeper of a route that it lacks, or else to the shard of its client.
    pub fn return_will(&mut self, transaction: &mut Transaction, home: ShardId, mut will: Returned, io: &mut Io<'_>) {
        let keeper = self.complete_routing(&mut will.routing, io).map(|(keeper, _)| keeper);
        will.home = keeper.map(|_| home.0.into());
        let effect = EffectBody::Returned(will).into();
        self.engine
            .enqueue_effect(transaction, keeper.unwrap_or(home), effect, io);
    }
}

/// The memory of a filter's lease at its holder, in bytes.
pub(super) fn size_of_lease(filter: &str, shards: &[ShardId]) -> usize {
    ENTRY_BYTES + filter.len() + size_of_val(shards)
}
