//! Counts of the nodes that a service has in a shard.
//!
//! After a [split](heronry_broker_engine::split) each successor begins with an equal share of the former counts, so their sum holds. It
//! then walks its nodes, a slice in each tick, and its own counts replace the share.

use heronry_rows::Rows;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;

use crate::{Evaluation, NodeRow, PubsubService, StateRow, node_key, nodes_prefix, state_key};
use heronry_broker_engine::devices::events::is_event_topic;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::rows::{read_row, unreadable};
use heronry_broker_engine::tables::pubsub::{NodeCountRow, node_count_key};

/// Nodes that are counted in one tick.
const NODES: usize = 512;

impl Evaluation<'_> {
    /// Changes the counts of a node's service for that node.
    ///
    /// # Errors
    /// When the row cannot be read.
    pub(crate) fn change_counts(&mut self, change: impl Fn(&mut NodeCountRow)) -> Result<(), StanzaError> {
        let (address, map) = (self.address, &self.config.map);
        let key = node_count_key(self.own_slot(), &address.service);
        let mut count = match self.rows.read::<NodeCountRow>(&key)? {
            // The nodes of an account stay together.
            Some(count) if address.is_of_account() => count,
            Some(count) => count.inherited_by(map.shard_of(address.slot()), map),
            None => NodeCountRow::new(map),
        };
        change(&mut count);
        if let Some(recount) = &mut count.recount
            && *address.node.as_str().as_bytes() <= *recount.passed
        {
            change(recount.count.get_or_insert_default());
        }
        self.rows.put(key, &count);
        Ok(())
    }
}

impl PubsubService<'_> {
    /// A term begins: the counts of a former map are shared out, and their recounts begin or go on.
    pub(crate) fn inherit_counts(&mut self, io: &mut Io<'_>) {
        let (config, mut transaction) = (self.engine.config(), Transaction::of_shard());
        if config.map.after_split() == 0 {
            return;
        }
        for service in config.pubsub_services().filter_map(|name| BareJid::parse(&name).ok()) {
            let key = node_count_key(self.engine.own_slot(), &service);
            let Some(former) = self.engine.row_or_log::<NodeCountRow>(&key, io) else {
                continue;
            };
            let count = former.clone().inherited_by(self.engine.id(), &config.map);
            if count != former {
                transaction.put(key, &count);
            }
            if count.recount.is_some() {
                self.pubsub.topics.usage.recounts.push(service);
            }
        }
        self.engine.finish(transaction, io);
        self.recount_nodes(io);
    }

    /// Does the next slice of the unfinished recounts.
    pub(super) fn recount_nodes(&mut self, io: &mut Io<'_>) {
        let mut budget = NODES;
        while budget > 0
            && let Some(service) = self.pubsub.topics.usage.recounts.last().cloned()
            && let Ok(Some(nodes)) = self.recount_slice(&service, budget, io)
        {
            budget -= nodes + 1;
            self.pubsub.topics.usage.recounts.pop();
        }
    }

    /// Counts up to `max` nodes. Returns their number if they were fewer, and so the last.
    fn recount_slice(&mut self, service: &BareJid, max: usize, io: &mut Io<'_>) -> Result<Option<usize>, StanzaError> {
        let (slot, rows) = (self.engine.own_slot(), self.engine.rows(io));
        let (key, prefix) = (node_count_key(slot, service), nodes_prefix(slot, service));
        let mut row: NodeCountRow = read_row(&rows, &key)?.unwrap_or_default();
        let Some(mut recount) = row.recount.take() else {
            return Ok(Some(0));
        };
        let from = [&prefix[..], &recount.passed[..], &[0]].concat();
        let nodes = rows.scan(&prefix, &from, max).map_err(unreadable)?;
        let mut count = recount.count.take().unwrap_or_default();
        for (key, _) in &nodes {
            recount.passed = key.slice(prefix.len()..);
            let Some(node) = std::str::from_utf8(&recount.passed).ok().and_then(NodeId::new) else {
                continue;
            };
            let address = NodeAddress::new(service.clone(), node);
            let usage = read_row::<StateRow>(&rows, &state_key(&address))?.and_then(|state| state.usage);
            let is_state = is_event_topic(address.node.as_str())
                && read_row::<NodeRow>(&rows, &node_key(&address))?.is_some_and(|node| node.is_state);
            count.nodes += 1;
            count.spare += u64::from(usage.is_some_and(|usage| usage.entry.is_some()));
            count.states += u64::from(is_state);
        }
        let is_last = nodes.len() < max;
        if is_last {
            (row.nodes, row.spare, row.states) = (count.nodes, count.spare, count.states);
        } else {
            recount.count = Some(count);
            row.recount = Some(recount);
        }
        let mut transaction = Transaction::of_shard();
        transaction.put(key, &row);
        self.engine.finish(transaction, io);
        self.pubsub.topics.usage.set_count(service, &row);
        Ok(is_last.then_some(nodes.len()))
    }
}
