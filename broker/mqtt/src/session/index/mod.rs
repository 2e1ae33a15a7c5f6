//! The index of subscriptions: a row for each that is not shared, by qualified filter and client, in the shard's own slot. It
//! is written in the batch of the subscription, and yields names whether their clients are awake or not.
//!
//! Look-ups go through the [`cache`]. Until the rows are complete, a leader loads all subscriptions into the cache and keeps
//! them there. [`upkeep`] fills in the rows, and has the work of a new leader.

mod cache;
mod upkeep;

pub(super) use cache::{Cache, Wanted};
pub(super) use upkeep::Upkeep;

use crate::MqttService;
use heronry_broker_engine::engine::{Io, Migration, Transaction};
use heronry_broker_engine::link::mqtt::Options;
use heronry_broker_engine::link::mqtt::peer::account_of;
use heronry_broker_engine::topic_index::{Index, is_private};
use heronry_mqtt::topic;

/// The key of a client's subscription to a qualified filter.
pub(super) fn index_key(filter: &str, client: &str) -> String {
    [filter, "\0", client].concat()
}

#[cfg(feature = "testkit")]
impl super::Sessions {
    /// How many entries of the index are in memory.
    pub fn cached_subscriptions(&self) -> usize {
        self.subscriptions.as_read().keys_with("").count()
    }
}

impl MqttService<'_> {
    /// The key of a filter as a client has written it, also in a domain that is not served; `None` if it is shared.
    fn key_in_index(&self, name: &str, filter: &str) -> Option<String> {
        let (account, label) = (account_of(name), &*self.mqtt.sessions.upkeep.label);
        match topic::shared(filter) {
            Some(_) => None,
            None if is_private(filter) => Some([account, "/", filter, "\0", name].concat()),
            None => Some([label, ".", account.split_once('@')?.1, "/", filter, "\0", name].concat()),
        }
    }

    /// Follows the change of a subscription's options. The transaction has to be finished before any message is delivered.
    pub(super) fn index_subscription(
        &mut self,
        transaction: &mut Transaction,
        (name, filter): (&str, &str),
        (former, options): (Option<Options>, Option<Options>),
    ) {
        let Some(key) = self.key_in_index(name, filter).filter(|_| former != options) else {
            return;
        };
        let index = &mut self.mqtt.sessions.subscriptions;
        index.set(&key, options);
        match options {
            _ if !self.engine.has_begun(Migration::Subscriptions) => {}
            Some(options) => transaction.put(index.row_key(&key), &options),
            None => transaction.delete(index.row_key(&key)),
        }
        self.subscription_changed(name, &key[..key.len() - name.len() - 1]);
        if former.is_some() != options.is_some() {
            self.count_pattern(&key, options.is_some());
        }
    }

    /// Brings entries into memory, where they stay until the next call or tick.
    #[inline]
    pub(super) fn read_subscriptions(&mut self, wanted: Wanted<'_>, io: &Io<'_>) -> &Index<Options> {
        if self.mqtt.sessions.subscriptions.cached(wanted.topic).is_none() {
            self.trim_index();
            let index = &mut self.mqtt.sessions.subscriptions;
            index.read_matches(wanted, &self.engine.rows(io));
        }
        self.mqtt.sessions.subscriptions.as_read()
    }

    fn read_keys(&mut self, (prefix, from): (&str, &str), count: usize, io: &Io<'_>) -> &Index<Options> {
        let index = &mut self.mqtt.sessions.subscriptions;
        index.read_keys(prefix, from, count, &self.engine.rows(io));
        index.as_read()
    }

    /// The options of the subscription with this key.
    pub(super) fn options_at(&mut self, key: &str, io: &Io<'_>) -> Option<Options> {
        self.read_keys((key, key), 1, io).get(key).copied()
    }

    /// The first clients that have subscribed to exactly this qualified filter.
    pub(super) fn subscribers_of(&mut self, filter: &str, max: usize, io: &Io<'_>) -> Vec<String> {
        let prefix = index_key(filter, "");
        let owners = self.read_keys((&prefix, &prefix), max, io).owners_of(filter);
        owners.take(max).map(str::to_owned).collect()
    }

    /// Whether any client has.
    pub(super) fn has_subscribers(&mut self, filter: &str, io: &Io<'_>) -> bool {
        !self.subscribers_of(filter, 1, io).is_empty()
    }

    /// The qualified filter of the first key that is not before this text.
    pub(super) fn first_filter_from(&mut self, from: &str, io: &Io<'_>) -> Option<String> {
        let index = self.read_keys(("", from), 1, io);
        index.first_filter_from(from).map(str::to_owned)
    }
}
