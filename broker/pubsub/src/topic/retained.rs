//! Queries of a new subscription to topics: whether it may read one, and the retained values that match its filter.

use std::time::Duration;

use prost::Message as _;

use super::access::reads;
use super::rows::shard_of_session;
use super::things::ShadowTopic;
use heronry_broker_engine::engine::{Administered, Effect, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::retained::{Query, RetainedEffect, RetainedValue, Step};
use heronry_broker_engine::link::streams::{Answer, RetainedPage};
use heronry_broker_engine::policy::{Dating, Owners};

use crate::PubsubService;
use crate::topic::rows::{RetainedRow, retained_key, topic_of_retained};
use heronry_broker_engine::link::mqtt::peer::Sequencer;
use heronry_broker_engine::link::mqtt::peer::{PeerBody, Read, Reply, Version, account_of, transaction_of_topic};
use heronry_broker_engine::topic_index::{is_wild, literal_prefix, seek_after, unqualified};
use heronry_mqtt::{Reason, topic};
use heronry_rows::{Key, Rows as _, Value};

/// Rows that are read at once, and how often for one page.
const ROWS: usize = 8;
const SEEKS: usize = 16;

/// Bytes of a page, one message more or less.
const PAGE_BYTES: usize = 32 << 10;

impl PubsubService<'_> {
    /// A topic that does not exist yet may be subscribed to.
    pub fn answer_may_read(&mut self, from: ShardId, call: u64, read: &Read, io: &mut Io<'_>) {
        let may_read = self.look_at_topic(&read.filter, &read.account, io, |evaluation| {
            let node = evaluation.node().ok()?;
            Some(reads(&node, evaluation.asks_as(&node).ok()?))
        });
        let reason = match may_read {
            // Whoever makes a node of this name must not keep a thing from its shadow. Each message names its readers.
            _ if ShadowTopic::of(self.engine, unqualified(&read.filter)).is_some() => Reason::SUCCESS,
            Some(false) => Reason::NOT_AUTHORIZED,
            Some(true) | None => Reason::SUCCESS,
        };
        let mut transaction = transaction_of_topic(&read.filter);
        let answer = PeerBody::Reply(Reply::of(reason)).to(from, call);
        transaction.cause(crate::shard::PubsubTask::AfterRecalls(Box::new(answer)));
        self.engine.finish(transaction, io);
    }

    /// Answers the call of a shard for a page of retained values.
    pub fn answer_retained(&mut self, from: ShardId, call: u64, read: &Read, io: &mut Io<'_>) {
        let mut reply = Reply::default();
        if self.engine.is_departing(&read.account) {
            // Nodes still take it for the account that had its address before: it asks again.
            reply.next = Some(read.from.clone());
        } else if is_wild(&read.filter) {
            self.extend_index(&read.filter, io);
            reply.next = self.search_retained(read, io, |name, row| {
                self.add_retained(&mut reply, &read.account, name, row, io)
            });
            if reply.next.is_some() && reply.retained.len() < ROWS && reply.encoded_len() < PAGE_BYTES {
                self.pubsub.topics.retained_indexes.begin(&read.filter, io.elapsed);
            }
        } else {
            let key = retained_key(self.engine.own_slot(), &read.filter);
            if let Some(row) = self.engine.row_or_log(&key, io) {
                self.add_retained(&mut reply, &read.account, &read.filter, row, io);
            }
        }
        // A value may be in a batch of any node.
        let mut transaction = Transaction::of_shard();
        transaction.cause(PeerBody::Reply(reply).to(from, call));
        self.engine.finish(transaction, io);
    }

    /// A sink reads all values, as it reads all records.
    pub(crate) fn answer_sink(&mut self, ticket: u64, domain: &str, mut page: RetainedPage, io: &mut Io<'_>) {
        let read = Read {
            account: domain.to_owned(),
            filter: format!("{}.{domain}/{}", self.engine.config().pubsub_label, page.filter),
            from: page.next.take().unwrap_or_default(),
        };
        page.shards = self.engine.config().map.shards().into();
        page.next = self.search_retained(&read, io, |name, row| {
            let value = self.look_at_topic(name, domain, io, |it| it.retained_message(&it.node().ok()?, &row));
            let bytes = value.as_ref().map_or(0, prost::Message::encoded_len);
            page.values.extend(value);
            bytes
        });
        let (retained, mut transaction) = (Some(page), Transaction::of_shard());
        let answer = Box::new(Answer {
            retained,
            ..Answer::default()
        });
        transaction.cause(Effect::Administered(ticket, Administered::Streams(answer)));
        self.engine.finish(transaction, io);
    }

    /// Sends a thing a page of the values that it has retained, and has this shard go on with the rest.
    pub fn answer_thing(&mut self, transaction: &mut Transaction, account: String, mut query: Query, io: &mut Io<'_>) {
        let (mut values, mut bytes) = (Vec::new(), 0);
        while bytes < PAGE_BYTES
            && let Some(filter) = query.filters.pop()
        {
            let read = Read {
                account: account.clone(),
                filter,
                from: std::mem::take(&mut query.from),
            };
            let mut add = |topic: &str, row: RetainedRow| {
                let value = self.value_of_thing(&account, topic, &row, io);
                let size = value.as_ref().map_or(0, prost::Message::encoded_len);
                values.extend(value);
                bytes += size;
                size
            };
            if !is_wild(&read.filter) {
                let key = retained_key(self.engine.own_slot(), &read.filter);
                if let Some(row) = self.engine.row_or_log(&key, io) {
                    add(&read.filter, row);
                }
            } else if let Some(next) = self.search_retained(&read, io, add) {
                query.from = next;
                query.filters.push(read.filter);
                break;
            }
        }
        let (home, here) = (self.engine.config().shard_of(&account), self.engine.id());
        let rest = (!query.filters.is_empty()).then_some((here, Step::Query(query)));
        for (to, step) in values.into_iter().map(|value| (home, Step::Value(value))).chain(rest) {
            self.engine
                .enqueue_effect(transaction, to, RetainedEffect::durable(&account, step), io);
        }
    }

    /// A retained value, unless it has expired or another account has published it. If the topic knows a later publish by
    /// the account, that takes its place.
    fn value_of_thing(&self, account: &str, topic: &str, row: &RetainedRow, io: &Io<'_>) -> Option<RetainedValue> {
        let is_imported = row.id == super::import::ITEM && row.item.publisher == account.split_once('@')?.1;
        if !is_imported && row.item.publisher != account {
            return None;
        }
        let mut value = self.look_at_topic(topic, account, io, |it| {
            let node = it.node().ok()?;
            let items = it.newest_items(&node, ROWS).ok()?.into_iter().map(|(_, item)| item);
            let later = items.filter(|item| item.publisher == account && item.at > row.item.at);
            let later = later.max_by_key(|item| item.at).map(|item| RetainedRow {
                item,
                ..RetainedRow::default()
            });
            let newest = later.as_ref().unwrap_or(row);
            let mut message = it.retained_message(&node, newest)?;
            message.label_by_default(Some(&*newest.item.label).filter(|label| !label.is_empty()));
            Some(RetainedValue {
                message,
                at: newest.item.at,
                is_imported: is_imported && later.is_none(),
            })
        })?;
        if let Some((publish, at)) = self.pubsub.topics.cache.unstored(topic)
            && account_of(&publish.publisher) == account
            && at.0 > value.at
        {
            (value.message, value.at, value.is_imported) = (publish.message.clone(), at.0, false);
        }
        Some(value)
    }

    /// Adds as many topics as a page reads to the index for a filter, if one is being made.
    fn extend_index(&mut self, filter: &str, io: &Io<'_>) {
        let key = |topic: &str| retained_key(self.engine.own_slot(), topic);
        self.pubsub
            .topics
            .retained_indexes
            .extend(filter, io.elapsed, |prefix, from| {
                let rows = self.engine.rows(io).scan(&key(prefix), &key(from), ROWS * SEEKS).ok()?;
                rows.iter()
                    .map(|(key, _)| topic_of_retained(key).map(str::to_owned))
                    .collect()
            });
    }

    /// Fills a page by `add`, which returns the bytes of a value. Returns where the next page begins.
    pub(super) fn search_retained(
        &self,
        read: &Read,
        io: &Io<'_>,
        mut add: impl FnMut(&str, RetainedRow) -> usize,
    ) -> Option<String> {
        let literal = literal_prefix(&read.filter);
        let prefix = retained_key(self.engine.own_slot(), literal);
        let (mut from, mut bytes) = (literal.max(&read.from).to_owned(), 0);
        if let Some(names) = self.pubsub.topics.retained_indexes.candidates(&read.filter, &from) {
            for (count, name) in names.enumerate() {
                if bytes >= PAGE_BYTES || count == ROWS * SEEKS {
                    return Some(name.to_owned());
                }
                if topic::matches(unqualified(&read.filter), unqualified(name))
                    && let Some(row) = self.engine.row_or_log(&retained_key(self.engine.own_slot(), name), io)
                {
                    bytes += add(name, row);
                }
            }
            return None;
        }
        for _ in 0..SEEKS {
            let rows = self
                .engine
                .scan_or_log(&prefix, &retained_key(self.engine.own_slot(), &from), ROWS, io);
            for (key, value) in &rows {
                let name = topic_of_retained(key)?;
                if bytes >= PAGE_BYTES {
                    return Some(name.to_owned());
                }
                if topic::matches(unqualified(&read.filter), unqualified(name))
                    && let Ok(row) = RetainedRow::decode(value.clone())
                {
                    bytes += add(name, row);
                }
            }
            let (last, _) = rows.get(ROWS - 1)?;
            from = seek_after(&read.filter, topic_of_retained(last)?);
            if !from.starts_with(literal) {
                return None;
            }
        }
        Some(from)
    }

    /// Adds a retained value to a page, if the account may read it. Returns its bytes.
    fn add_retained(&self, page: &mut Reply, account: &str, topic: &str, row: RetainedRow, io: &Io<'_>) -> usize {
        if ShadowTopic::of(self.engine, unqualified(topic)).is_some_and(ShadowTopic::is_response) {
            // Anybody may have left it there before the name became a thing's.
            return 0;
        }
        let message = self.look_at_topic(topic, account, io, |evaluation| {
            let node = evaluation.node().ok()?;
            let may_read = evaluation.has_topic_name() && reads(&node, evaluation.asks_as(&node).ok()?);
            let message = evaluation.retained_message(&node, &row).filter(|_| may_read)?;
            let is_by_office = evaluation.subscribes_by_office(&node, evaluation.origin).ok()?;
            let is_by_rules = evaluation.feature_level >= heronry_broker_engine::levels::EXCLUSIONS
                && evaluation.admits_by_rules(&node, evaluation.origin).ok()?;
            Some((message, is_by_office, is_by_rules))
        });
        let Some((message, is_by_office, is_by_rules)) = message else {
            return 0;
        };
        if self.engine.feature_level() >= heronry_broker_engine::levels::SEQUENCER {
            let (at, here) = (row.item.at, self.engine.id().0.into());
            let is_recent = self.engine.has_long_waits()
                || Duration::from_micros(io.now.0.saturating_sub(at))
                    < self.engine.config().limits.forward_timeout_max();
            let sequencer = row.sequencer.map(|Sequencer { shard, client, shards }| Sequencer {
                shard: shard_of_session(self.engine.config(), &client, shard, shards),
                client,
                shards: 0,
            });
            // A restored value may name a shard that this cluster does not have.
            let sequencer =
                sequencer.filter(|sequencer| sequencer.shard < u32::from(self.engine.config().map.shards()));
            let own = || Sequencer {
                shard: here,
                ..Sequencer::default()
            };
            let sequencer = is_recent.then(|| sequencer.unwrap_or_else(own));
            let (config, rows) = (self.engine.config(), self.engine.rows(io));
            let dating = config.date_value(&Owners::new(&rows, self.engine.own_slot(), config), topic, at);
            page.versions.push(Version {
                at,
                sequencer,
                is_former: dating != Dating::Present,
                is_undated: dating == Dating::Unknown && self.engine.may_lack_copies(),
                is_by_office,
                is_by_rules,
            });
        }
        let bytes = message.encoded_len();
        page.retained.push(message);
        bytes
    }

    /// Restores a retained value to the shard that has its topic now.
    pub(crate) fn restore_retained(
        &mut self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
        io: &mut Io<'_>,
    ) -> Option<()> {
        let topic = topic_of_retained(key)?;
        self.note_retained(topic, io);
        transaction.put_bytes(retained_key(self.engine.own_slot(), topic), value.clone());
        Some(())
    }
}
