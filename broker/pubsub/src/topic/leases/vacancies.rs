//! Leases of vacant filters. A filter is *vacant* in a shard that has no retained value for it. The holder of its lease does not
//! ask that shard for the values of a new subscription, and the first value recalls the lease.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::FULL_TIME;
use super::borrowing::{RENEWAL_AHEAD, renewal};
use crate::PubsubService;
use heronry_broker_engine::engine::{BatchNo, Io};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::peer::{Read, account_of};
use heronry_broker_engine::topic_index::unqualified;
use heronry_mqtt::topic;

/// Filters that each side knows. Each new retained value is compared with them. Beyond: subscriptions ask.
const FILTERS_MAX: usize = 32;

/// The leases of a filter are not asked for more often.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// The filters of a shard's latest subscriptions, the last one first.
#[derive(Debug, Default)]
pub(super) struct Wanted(VecDeque<Want>);

#[derive(Debug, Default)]
struct Want {
    filter: Box<str>,
    lenders: BTreeSet<ShardId>,
    ask_at: Duration,
}

impl Wanted {
    /// Keeps a shard's lease of a filter.
    pub(super) fn take(&mut self, lender: ShardId, filter: &str) {
        if let Some(want) = self.0.iter_mut().find(|it| *it.filter == *filter) {
            want.lenders.insert(lender);
        }
    }

    /// Ends a shard's lease of a filter, or of all.
    pub(super) fn end(&mut self, lender: ShardId, filter: Option<&str>) {
        for want in self
            .0
            .iter_mut()
            .filter(|it| filter.is_none_or(|filter| *it.filter == *filter))
        {
            want.lenders.remove(&lender);
        }
    }
}

/// The filters whose leases a shard has been asked for, the oldest first. A request ends those that are older than [`FULL_TIME`].
#[derive(Debug, Default)]
pub(super) struct Searches(VecDeque<Search>);

#[derive(Debug)]
struct Search {
    filter: String,
    began: Duration,
    found: Found,
}

#[derive(Debug)]
enum Found {
    /// No value before this topic.
    NothingBefore(String),
    /// No value, once this batch is committed: it may delete the last one.
    Nothing(BatchNo),
    Value,
}

impl PubsubService<'_> {
    /// The shards whose leases say that a qualified filter is vacant.
    pub fn vacant_in(&self, filter: &str, io: &Io<'_>) -> BTreeSet<ShardId> {
        let borrowing = &self.pubsub.topics.borrowing;
        let wants = borrowing.filters.0.iter().filter(|it| *it.filter == *filter);
        let lenders = wants.flat_map(|it| &it.lenders).copied();
        lenders.filter(|shard| borrowing.counts(*shard, io.elapsed)).collect()
    }

    /// Notes a subscription to a qualified filter with a wildcard. From the second on, its leases are asked for or renewed.
    pub fn want_vacancies(&mut self, filter: &str, io: &Io<'_>) {
        let borrowing = &mut self.pubsub.topics.borrowing;
        let wants = &mut borrowing.filters.0;
        let known = wants.iter().position(|it| *it.filter == *filter);
        let mut want = known.and_then(|at| wants.remove(at)).unwrap_or_else(|| Want {
            filter: filter.into(),
            ask_at: io.elapsed + ASK_EVERY,
            ..Want::default()
        });
        if want.ask_at <= io.elapsed && self.engine.feature_level() >= levels::TOPIC_LEASES {
            want.ask_at = io.elapsed + ASK_EVERY;
            let lasts = |it: &ShardId| want.lenders.contains(it) && borrowing.counts(*it, io.elapsed + RENEWAL_AHEAD);
            let asked = (0..self.engine.config().map.shards())
                .map(ShardId)
                .filter(|it| !lasts(it));
            self.engine
                .defer_all(asked.map(|shard| renewal(Some(filter), io).to(shard, 0)));
        }
        borrowing.filters.0.truncate(FILTERS_MAX - 1);
        borrowing.filters.0.push_front(want);
    }

    /// Whether a filter is known to be vacant here. Each question searches one more page of values.
    pub(super) fn is_vacant(&mut self, filter: &str, io: &mut Io<'_>) -> bool {
        let (mut searches, now) = (std::mem::take(&mut self.pubsub.topics.lending.filters.0), io.elapsed);
        while let Some(old) = searches.pop_front_if(|it| it.began + FULL_TIME <= now) {
            self.recall_own_lease(&old.filter, io);
        }
        if searches.len() < FILTERS_MAX && searches.iter().all(|it| it.filter != filter) {
            let (filter, found) = (filter.to_owned(), Found::NothingBefore(String::new()));
            searches.push_back(Search {
                filter,
                began: now,
                found,
            });
        }
        let is_vacant = searches
            .iter_mut()
            .find(|it| it.filter == filter)
            .is_some_and(|search| {
                if let Found::NothingBefore(from) = &search.found {
                    search.found = self.search_page(filter, from, io);
                }
                matches!(search.found, Found::Nothing(batch) if self.engine.pipeline().is_committed(batch))
            });
        self.pubsub.topics.lending.filters.0 = searches;
        is_vacant
    }

    fn search_page(&self, filter: &str, from: &str, io: &Io<'_>) -> Found {
        let (filter, from, mut has_value) = (filter.to_owned(), from.to_owned(), false);
        let next = self.search_retained(
            &Read {
                filter,
                from,
                ..Read::default()
            },
            io,
            |_, _| {
                has_value = true;
                0
            },
        );
        match next {
            _ if has_value => Found::Value,
            Some(next) => Found::NothingBefore(next),
            None => Found::Nothing(self.engine.pipeline().waits_for(None)),
        }
    }

    /// A qualified topic gets a retained value with the next batch.
    pub(in crate::topic) fn note_retained(&mut self, name: &str, io: &mut Io<'_>) {
        self.pubsub.topics.retained_indexes.add(name);
        // Later messages need a later stamp. This also ends all leases of a former leader.
        self.recall_lease(name, io);
        let is_filled = |it: &&mut Search| {
            !matches!(it.found, Found::Value)
                && account_of(&it.filter) == account_of(name)
                && topic::matches(unqualified(&it.filter), unqualified(name))
        };
        while let Some(search) = self.pubsub.topics.lending.filters.0.iter_mut().find(is_filled) {
            search.found = Found::Value;
            let filter = search.filter.clone();
            self.recall_own_lease(&filter, io);
        }
    }
}
