//! Housekeeping of pubsub nodes: deadlines are met, and the leftovers of nodes are removed in slices.

use std::time::Duration;

use prost::Message;

use crate::collection_nodes::rows::{ChildRow, child_of};
use crate::{LeftoverRow, PubsubService, entity_key, event_key, events_prefix, leftovers_prefix};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::engine::{Io, Service, Transaction};
use heronry_broker_engine::link::Durable;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::mqtt::peer::MqttEffect;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::link::pubsub::notice::{CollectionNotice, News, Source};
use heronry_broker_engine::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, Value};
use heronry_xmpp::jid::{BareJid, Jid};

/// Deadlines that are handled in one tick.
const DEADLINES: usize = 64;

/// Rows that deadlines write in one tick, one node more or less.
const DEADLINE_ROWS: usize = 2048;

/// Slices of leftovers that are removed in one tick.
const SLICES: usize = 4;

/// Messages that are removed in one tick when no outbox refers to them any more.
const EVENTS: usize = 1024;

impl PubsubService<'_> {
    /// Does the periodic work of pubsub.
    pub(crate) fn tick_pubsub(&mut self, io: &mut Io<'_>) {
        if self.engine.is_restoring() {
            // The partly restored rows of a node would be taken for all of them.
            return;
        }
        self.pubsub.slowest.forget(io.elapsed);
        self.pubsub.behind = self.log().map_or(Duration::ZERO, |log| log.delay(io.now));
        self.end_partner_searches(io);
        if !self.engine.restores_domain() {
            self.tick_usage(io);
            self.sweep_states(io);
            self.meet_deadlines(io);
            self.send_digests(io);
            self.remove_leftovers(io);
            self.check_offices(io);
        }

        let mut transaction = Transaction::of_shard();
        self.forget_delivered(&mut transaction, io);
        self.forget_events(&mut transaction, io);
        if !transaction.writes.is_empty() {
            self.engine.finish(transaction, io);
        }
    }

    fn meet_deadlines(&mut self, io: &mut Io<'_>) {
        let prefix = shard_key(Table::PubsubDeadline, self.engine.own_slot(), &[]);
        let (rows, mut written) = (self.engine.rows(io), 0);
        for due in self.pubsub.deadlines.due(&prefix, &rows, io.now.0, DEADLINES) {
            let Some(address) = std::str::from_utf8(&due.name).ok().and_then(NodeAddress::of_entity) else {
                continue;
            };
            let mut transaction = Transaction::of_node(&address);
            let origin = Jid::from(&address.service);
            let failure = "a pubsub node cannot end what is over";
            self.change_node(&mut transaction, &address, &origin, failure, io, |node| {
                node.due(due.at)
            });
            written += transaction.writes.len();
            self.engine.finish(transaction, io);
            if written >= DEADLINE_ROWS {
                break;
            }
        }
    }

    fn remove_leftovers(&mut self, io: &mut Io<'_>) {
        let prefix = leftovers_prefix(self.engine.own_slot());
        let Ok(rows) = self.engine.rows(io).scan(&prefix, &prefix, SLICES) else {
            return;
        };
        for (key, row) in rows {
            let Ok(leftover) = LeftoverRow::decode(row) else {
                tracing::error!(key = %key.escape_ascii(), "what is left of a pubsub node cannot be read");
                continue;
            };
            self.remove_slice(&key, leftover, io);
        }
    }

    /// Does one slice of the remaining work in a leftover row.
    pub(super) fn remove_slice(&mut self, key: &Key, mut leftover: LeftoverRow, io: &mut Io<'_>) {
        let Some(address) = NodeAddress::of_entity(&leftover.entity) else {
            return;
        };
        let mut transaction = Transaction::of_node(&address);
        let origin = Jid::from(&address.service);
        let failure = "the subscriptions of a pubsub node cannot be looked at";
        let looked = self.change_node(&mut transaction, &address, &origin, failure, io, |node| {
            node.look_at_slice(&mut leftover)
        });
        if looked.is_none() {
            return;
        }
        let slice = self.engine.config().limits.pubsub.leftover_rows;
        while let Some(prefix) = leftover.prefixes.first().cloned() {
            let Ok(rows) = self.engine.rows(io).scan(&prefix, &prefix, slice) else {
                return;
            };
            let all = rows.len() < slice;
            for (row, value) in rows {
                if row.get(2) == Some(&(Table::PubsubChild as u8))
                    && let Some(notice) = disowned(&address, leftover.incarnation, row.get(prefix.len()..), value)
                {
                    self.enqueue_for_node(&mut transaction, PubsubEffect::CollectionNotice(notice), io);
                }
                if let Some(entity) = entity_of(&row, prefix.len()) {
                    transaction.delete(entity_key(
                        self.engine.own_slot(),
                        &address,
                        leftover.incarnation,
                        &entity,
                    ));
                }
                transaction.delete(row);
            }
            if !all {
                break;
            }
            leftover.prefixes.remove(0);
            if !transaction.writes.is_empty() {
                break;
            }
        }
        if leftover.is_done() {
            transaction.delete(key.clone());
        } else {
            transaction.put(key.clone(), &leftover);
        }
        self.engine.finish(transaction, io);
    }

    /// Removes messages that no outbox refers to any more.
    fn forget_events(&mut self, transaction: &mut Transaction, io: &Io<'_>) {
        let prefix = events_prefix(self.engine.own_slot());
        let from = &self.pubsub.last_removed_event;
        let Ok(events) = self.engine.rows(io).scan(&prefix, from, EVENTS) else {
            return;
        };
        if events.is_empty() {
            return;
        }
        // Stamps grow within each outbox, so its first reference is the oldest message that it still needs.
        let Some(pages) = self.engine.outbox_pages(io) else {
            return;
        };
        let mut needed = u64::MAX;
        for (page, full) in pages {
            let event_of =
                |row| Durable::pubsub_in(row).map_or_else(|| MqttEffect::event_of(row), PubsubEffect::event_of);
            match page.iter().find_map(event_of) {
                Some(first) => needed = needed.min(first),
                None if full => return,
                None => {}
            }
        }
        let needed = event_key(self.engine.own_slot(), needed);
        for (key, _) in events.into_iter().take_while(|(key, _)| *key < needed) {
            self.pubsub.last_removed_event = key.clone();
            transaction.delete(key);
        }
    }
}

/// The notice to a child that its deleted collection no longer contains it (XEP-0248 §8.2). `child` is its id in the
/// key of `row`.
fn disowned(collection: &NodeAddress, incarnation: u64, child: Option<&[u8]>, row: Value) -> Option<CollectionNotice> {
    let node = collection.node.clone();
    Some(CollectionNotice {
        address: NodeAddress::new(collection.service.clone(), child_of(child?)?),
        incarnation: ChildRow::decode(row).ok()?.incarnation,
        from: Source { node, incarnation },
        news: News::Disowned,
    })
}

/// The entity in the key of an affiliation or subscription row.
fn entity_of(key: &Key, prefix: usize) -> Option<BareJid> {
    let rest = key.get(prefix..)?;
    match Table::of_key(key)? {
        Table::PubsubAffiliation => BareJid::parse(std::str::from_utf8(rest).ok()?).ok(),
        Table::PubsubSubscription => subscriber_of(rest).map(|(jid, _)| jid.to_bare()),
        _ => None,
    }
}
