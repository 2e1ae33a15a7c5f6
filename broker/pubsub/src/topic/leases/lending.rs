//! Lending: a topic's shard grants leases, and recalls them before it commits a change of the topic.
//!
//! A new route is the exception. It is committed at once, and only the answer that lets its SUBACK leave waits for the holders.

use std::collections::BTreeMap;
use std::time::Duration;

use hashbrown::HashMap;
use prost::Message as _;

use super::vacancies::Searches;
use super::{ENTRY_BYTES, LEASE_TIME, Memory, Room};
use crate::PubsubService;
use crate::topic::access::Access;
use crate::topic::routes::filter_in;
use heronry_broker_engine::engine::{Effect, Event, Io, Migration, Output};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::lease::{Lease, Recall, Renewal};
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Route};
use heronry_broker_engine::link::{ShardId, Term};
use heronry_broker_engine::topic_index::is_wild;

/// How long a shard that does not answer is waited for. The excess allows for clocks of different speeds.
const WAIT: Duration = LEASE_TIME.saturating_add(Duration::from_millis(250));

/// Bytes of the terms of one lease, which has about a hundred listed accounts then. Beyond: the topic is asked.
const TERMS_BYTES_MAX: usize = 2 << 10;

/// The leases that this leader has granted.
#[derive(Debug, Default)]
pub(in crate::topic) struct Lending {
    /// The holders of each topic and filter. They keep a lease that has run out, since a renewal revives it.
    topics: HashMap<Box<str>, Vec<ShardId>>,
    memory: Memory,
    /// When the leases of each holder run out.
    holders: BTreeMap<ShardId, Duration>,
    /// When those of the former leader do; `None` before the term has begun.
    inherited_until: Option<Duration>,
    /// They have been recalled for SUBACKs.
    has_recalled_inherited: bool,
    pub(super) filters: Searches,
}

/// What waits for the answer to a recall.
#[derive(Clone, Copy)]
enum Waiting {
    Batches,
    Subacks,
    Nothing,
}

impl Lending {
    fn add_holder(&mut self, topic: &str, holder: ShardId, io: &mut Io<'_>) {
        let holders = self.topics.entry(topic.into()).or_default();
        if !holders.contains(&holder) {
            self.memory.bytes -= size_of_entry(topic, holders);
            holders.push(holder);
            self.memory.bytes += size_of_entry(topic, holders);
            io.out.push(Output::Count(Event::Lease("granted")));
        }
    }
}

impl PubsubService<'_> {
    /// Notes that a former leader's leases may be in use from now on, and returns until when.
    pub(crate) fn inherit_leases(&mut self, io: &Io<'_>) -> Duration {
        let lending = &mut self.pubsub.topics.lending;
        *lending.inherited_until.get_or_insert(io.elapsed + WAIT)
    }

    /// A lease for a topic that needs no evaluation. It has to leave at once, or a recall could overtake it.
    pub(in crate::topic) fn lend(
        &mut self,
        to: ShardId,
        topic: &str,
        access: &Access,
        io: &mut Io<'_>,
    ) -> Option<Box<Lease>> {
        if self.pubsub.topics.routes.has_group(topic) || self.engine.feature_level() < levels::TOPIC_LEASES {
            return None;
        }
        let mut shards = Vec::new();
        self.add_kept_routes(&mut shards, topic, io);
        let terms = access.terms(shards.into_iter().map(|shard| shard.0.into()).collect())?;
        let is_watched = self.pubsub.topics.watches.is_active();
        (terms.encoded_len() <= TERMS_BYTES_MAX && self.admit_holder(to, topic, io))
            .then(|| Box::new(Lease { terms, is_watched }))
    }

    /// Notes a shard as a holder of a topic or a filter, and renews its leases. Returns whether there is room for that.
    pub(super) fn admit_holder(&mut self, holder: ShardId, name: &str, io: &mut Io<'_>) -> bool {
        let lending = &mut self.pubsub.topics.lending;
        if !lending
            .topics
            .get(name)
            .is_some_and(|holders| holders.contains(&holder))
        {
            match lending.memory.room(self.engine, io.elapsed) {
                Room::Left => {}
                Room::Full => return false,
                Room::Stale => {
                    self.recall_leases(io);
                    return false;
                }
            }
            lending.add_holder(name, holder, io);
        }
        lending.holders.insert(holder, io.elapsed + WAIT);
        true
    }

    /// Takes a [`PeerBody::Renew`].
    pub fn renew_leases(&mut self, holder: ShardId, mut renewal: Renewal, io: &mut Io<'_>) {
        renewal.vacant_filter.take_if(|filter| !self.is_vacant(filter, io));
        if let Some(filter) = &renewal.vacant_filter {
            self.pubsub.topics.lending.add_holder(filter, holder, io);
        }
        let topics = &mut self.pubsub.topics;
        topics.lending.holders.insert(holder, io.elapsed + WAIT);
        let is_watched = topics.watches.is_active();
        let renewed = PeerBody::Renewed(Renewal { is_watched, ..renewal });
        self.engine.defer(renewed.to(holder, 0));
    }

    /// Tells all holders that an operator has begun to watch.
    pub(in crate::topic) fn announce_watch(&mut self) {
        let watched = Renewal {
            is_watched: true,
            ..Renewal::default()
        };
        let notice = |holder: &ShardId| PeerBody::Renewed(watched.clone()).to(*holder, 0);
        let holders = self.pubsub.topics.lending.holders.keys();
        self.engine.defer_all(holders.map(notice));
    }

    /// Ends the leases of a topic before the next batch is committed.
    pub(crate) fn recall_lease(&mut self, topic: &str, io: &mut Io<'_>) {
        match self.has_inherited_leases(io) {
            true => self.recall_leases(io),
            false => self.recall_own_lease(topic, io),
        }
    }

    /// Ends the leases that a route which is about to be set contradicts. The holders have the copied routes themselves.
    pub(in crate::topic) fn recall_for_route(&mut self, route: &Route, io: &mut Io<'_>) {
        let name = filter_in(&route.key);
        let is_here = || !is_wild(name) && self.engine.config().shard_of(name) == self.engine.id();
        if !(route.is_kept || (is_here() && !self.pubsub.topics.routes.has_group(name))) {
            return;
        }
        let waiting = match route.row {
            // One route too many is harmless.
            None => Waiting::Nothing,
            // The next leader of an earlier version would answer from the rows at once.
            Some(_) if route.is_moved || !self.engine.has_begun(Migration::Routes) => {
                return self.recall_lease(name, io);
            }
            Some(_) => {
                self.recall_inherited(io);
                Waiting::Subacks
            }
        };
        // The holders stay noted, since a change of the topic has to wait for them too.
        for holder in self.pubsub.topics.lending.topics.get(name).cloned().unwrap_or_default() {
            let until = self.pubsub.topics.lending.holders.get(&holder).copied();
            self.send_recall(holder, (waiting, until.unwrap_or_default()), Some(name), io);
        }
    }

    /// Sends an answer that lets a SUBACK leave, once no lease lacks a route that this shard has.
    pub fn answer_after_recalls(&mut self, answer: Effect, io: &mut Io<'_>) {
        if !self.engine.has_begun(Migration::Routes) {
            return self.engine.defer(answer);
        }
        self.recall_inherited(io);
        self.engine.defer_after_holds(answer);
    }

    /// Has SUBACKs wait for the holders of a former leader's leases.
    fn recall_inherited(&mut self, io: &mut Io<'_>) {
        if self.has_inherited_leases(io)
            && !std::mem::replace(&mut self.pubsub.topics.lending.has_recalled_inherited, true)
        {
            let until = self.inherit_leases(io);
            for shard in (0..self.engine.config().map.shards()).map(ShardId) {
                self.send_recall(shard, (Waiting::Subacks, until), None, io);
            }
        }
    }

    /// As [`Self::recall_lease`], for a change that the holders of a former leader's leases may overlook.
    pub(in crate::topic) fn recall_own_lease(&mut self, topic: &str, io: &mut Io<'_>) {
        let lending = &mut self.pubsub.topics.lending;
        let Some(holders) = lending.topics.remove(topic) else {
            return;
        };
        lending.memory.bytes -= size_of_entry(topic, &holders);
        for holder in holders {
            let until = self.pubsub.topics.lending.holders.get(&holder).copied();
            self.send_recall(holder, (Waiting::Batches, until.unwrap_or_default()), Some(topic), io);
        }
    }

    /// Ends the leases of all topics before the next batch is committed.
    pub fn recall_leases(&mut self, io: &mut Io<'_>) {
        let (is_inherited, inherited_until) = (self.has_inherited_leases(io), self.inherit_leases(io));
        let ended = Lending {
            inherited_until: Some(Duration::ZERO),
            ..Lending::default()
        };
        let mut holders = std::mem::replace(&mut self.pubsub.topics.lending, ended).holders;
        for shard in (0..self.engine.config().map.shards()).filter(|_| is_inherited) {
            holders.entry(ShardId(shard)).or_insert(inherited_until);
        }
        for (holder, until) in holders {
            self.send_recall(holder, (Waiting::Batches, until), None, io);
        }
    }

    /// A shard has a new leader, which holds no lease and can say so at once.
    pub fn repeat_recalls(&mut self, to: ShardId) {
        if let Some(number) = self.engine.last_hold(to) {
            let recall = PeerBody::Recall(Recall { topic: None });
            self.engine.defer(recall.to(to, number));
        }
    }

    fn has_inherited_leases(&mut self, io: &Io<'_>) -> bool {
        let is_first =
            self.engine.term() == (Term { term: 1, round: 0 }) && self.engine.config().map.after_split() == 0;
        !is_first && io.elapsed < self.inherit_leases(io) && self.engine.feature_level() >= levels::TOPIC_LEASES
    }

    fn send_recall(
        &mut self,
        to: ShardId,
        (waiting, until): (Waiting, Duration),
        topic: Option<&str>,
        io: &mut Io<'_>,
    ) {
        let number = match waiting {
            Waiting::Batches if io.elapsed < until => self.engine.hold_batches(to, until),
            Waiting::Subacks if io.elapsed < until => self.engine.hold_answers(to, until),
            _ => 0,
        };
        let topic = topic.map(str::to_owned);
        self.engine.defer(PeerBody::Recall(Recall { topic }).to(to, number));
        io.out.push(Output::Count(Event::Lease("recalled")));
    }
}

fn size_of_entry(topic: &str, holders: &[ShardId]) -> usize {
    match holders.is_empty() {
        true => 0,
        false => ENTRY_BYTES + topic.len() + size_of_val(holders),
    }
}
