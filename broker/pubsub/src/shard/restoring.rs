//! Restoring of pubsub nodes from a backup. The indexes of nodes and the subscriber rows are rebuilt from the nodes'
//! rows.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use crate::topic::usage::UsageRow;
use crate::{
    LeftoverRow, NodeOfShardRow, NodeRow, PubsubService, StateRow, SubscriptionRow, deadline_key, entity_key,
    leftover_key, node_key, node_of_shard_key, state_key, term_key,
};
use heronry_broker_engine::actors::subscriber::subscriber_of;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::tables::Table;
use heronry_broker_engine::tables::pubsub::{NodeCountRow, node_count_key};
use heronry_rows::{Key, Rows, RowsError, Value};
use heronry_xmpp::jid::BareJid;

/// The derived changes of the rows that one step restores.
#[derive(Debug, Default)]
pub(crate) struct RestoredNodes {
    nodes: BTreeMap<NodeAddress, NodeRow>,
    states: BTreeMap<NodeAddress, StateRow>,
    counts: BTreeMap<BareJid, (Key, NodeCountRow)>,
}

impl RestoredNodes {
    /// Adds the changes to the transaction.
    pub(crate) fn keep(self, transaction: &mut Transaction) {
        for (address, state) in self.states {
            transaction.put(state_key(&address), &state);
        }
        for (_, (key, count)) in self.counts {
            transaction.put(key, &NodeCountRow { spare: 0, ..count });
        }
    }
}

/// Whether a row is a pubsub node's.
pub(crate) fn is_pubsub(key: &Key) -> bool {
    let tables = [
        Table::PubsubNode,
        Table::PubsubState,
        Table::PubsubAffiliation,
        Table::PubsubSubscription,
        Table::PubsubPending,
        Table::PubsubChild,
        Table::PubsubHeard,
        Table::PubsubAggregate,
        Table::PubsubLease,
        Table::PubsubItem,
        Table::PubsubItemOrder,
    ];
    Table::of_key(key).is_some_and(|table| tables.contains(&table))
}

/// The node that a leftover row is about.
pub fn node_of_leftover(value: &Value) -> Option<NodeAddress> {
    NodeAddress::of_entity(&LeftoverRow::decode(value.clone()).ok()?.entity)
}

impl PubsubService<'_> {
    /// Restores one row; `None` if it is not a valid pubsub row. A node's own row must come before its other rows.
    pub(crate) fn restore_pubsub(
        &mut self,
        transaction: &mut Transaction,
        restored: &mut RestoredNodes,
        key: &Key,
        value: &Value,
        io: &mut Io<'_>,
    ) -> Result<Option<()>, RowsError> {
        let Some((address, rest)) = address_of(key) else {
            return Ok(None);
        };
        let is = |table: Table| key.get(2) == Some(&(table as u8));
        if is(Table::PubsubNode) {
            return self.restore_node(transaction, restored, &address, value, io);
        }
        let Some(node) = self.restored_node(restored, &address, io)? else {
            // The row is a leftover of a deleted node.
            return Ok(Some(()));
        };
        if is(Table::PubsubState) {
            let Ok(state) = StateRow::decode(value.clone()) else {
                return Ok(None);
            };
            let known = self.restored_state(restored, &address, io)?;
            self.engine.advance_clock(node.incarnation);
            let now = self.engine.stamp(io).0;
            // The node is checked soon, and then at its next real deadline.
            self.pubsub.deadlines.note(now);
            transaction.put_bytes(deadline_key(self.engine.own_slot(), now, &address), Bytes::new());
            let state = StateRow {
                subscriptions: known.subscriptions,
                followers: known.followers,
                census: known.census,
                next_deadline: now,
                publishers: Vec::new(),
                usage: state.usage.map(UsageRow::restored),
                ..state
            };
            restored.states.insert(address, state);
            return Ok(Some(()));
        }
        let Some((incarnation, rest)) = rest.split_first_chunk::<8>() else {
            return Ok(None);
        };
        if u64::from_be_bytes(*incarnation) != node.incarnation {
            return Ok(Some(()));
        }
        if is(Table::PubsubItem) || is(Table::PubsubItemOrder) {
            let generation = rest.first_chunk::<8>().map(|number| u64::from_be_bytes(*number));
            let state = self.restored_state(restored, &address, io)?;
            if generation == Some(state.generation) {
                transaction.put_bytes(key.clone(), value.clone());
            }
            return Ok(Some(()));
        }
        if is(Table::PubsubAffiliation) {
            let Some(entity) = std::str::from_utf8(rest).ok().and_then(|jid| BareJid::parse(jid).ok()) else {
                return Ok(None);
            };
            self.find_by_entity(transaction, &address, node.incarnation, &entity);
        } else if is(Table::PubsubSubscription) {
            let read = subscriber_of(rest).zip(SubscriptionRow::decode(value.clone()).ok());
            let Some(((jid, subid), row)) = read else {
                return Ok(None);
            };
            self.find_by_entity(transaction, &address, node.incarnation, &jid.to_bare());
            if !row.pending && self.engine.rows(io).row(key)?.is_none() {
                let shard = self.engine.config().shard_of_jid(&jid);
                let mut state = self.restored_state(restored, &address, io)?;
                state.follow(&self.engine.config().map, shard, jid.as_str(), &subid);
                restored.states.insert(address.clone(), state);
                let row = row.for_subscriber(&node.config.unwrap_or_default());
                let follow = PubsubEffect::Follow {
                    address,
                    incarnation: node.incarnation,
                    jid,
                    subid,
                    row,
                };
                self.enqueue_pubsub_effect(transaction, shard, follow, io);
            }
        }
        transaction.put_bytes(key.clone(), value.clone());
        Ok(Some(()))
    }

    /// Restores an effect between the backup's shards that was not done and is [lasting](PubsubEffect::is_lasting).
    pub(crate) fn restore_pubsub_effect(
        &mut self,
        transaction: &mut Transaction,
        effect: &Arc<PubsubEffect>,
        io: &mut Io<'_>,
    ) {
        let shard = match &**effect {
            PubsubEffect::Rooted { address, incarnation } => {
                return self.set_rooted(transaction, &address.service, *incarnation);
            }
            PubsubEffect::Grant { owner, .. } => self.engine.config().shard_of(owner.as_str()),
            effect => self.engine.config().map.shard_of(effect.address().slot()),
        };
        self.enqueue_pubsub_effect(transaction, shard, PubsubEffect::clone(effect), io);
    }

    /// Restores a leftover row of a node in this shard.
    pub(crate) fn restore_leftover(&mut self, transaction: &mut Transaction, value: &Value, io: &Io<'_>) {
        let key = leftover_key(self.engine.own_slot(), self.engine.stamp(io).0);
        transaction.put_bytes(key, value.clone());
    }

    fn restore_node(
        &self,
        transaction: &mut Transaction,
        restored: &mut RestoredNodes,
        address: &NodeAddress,
        value: &Value,
        io: &Io<'_>,
    ) -> Result<Option<()>, RowsError> {
        let Ok(row) = NodeRow::decode(value.clone()) else {
            return Ok(None);
        };
        let known = self.engine.rows(io).row(&node_key(address))?.is_some();
        transaction.put_bytes(node_key(address), value.clone());
        // The root is never listed.
        if row.moved.is_none() && !address.node.is_root() {
            let config = row.config.clone().unwrap_or_default();
            let listed = NodeOfShardRow::of(&row, &config);
            for term in &listed.terms {
                transaction.put_bytes(term_key(self.engine.own_slot(), address, term), Bytes::new());
            }
            transaction.put(node_of_shard_key(self.engine.own_slot(), address), &listed);
            if !known {
                let key = node_count_key(self.engine.own_slot(), &address.service);
                let mut count = match restored.counts.remove(&address.service) {
                    Some((_, count)) => count,
                    None => self
                        .decoded(&key, io)?
                        .unwrap_or_else(|| NodeCountRow::new(&self.engine.config().map)),
                };
                count.nodes += 1;
                count.states += u64::from(row.is_state);
                restored.counts.insert(address.service.clone(), (key, count));
            }
        }
        restored.nodes.insert(address.clone(), row);
        Ok(Some(()))
    }

    fn find_by_entity(&self, transaction: &mut Transaction, address: &NodeAddress, incarnation: u64, entity: &BareJid) {
        let key = entity_key(self.engine.own_slot(), address, incarnation, entity);
        transaction.put_bytes(key, Bytes::new());
    }

    fn restored_node(
        &self,
        restored: &RestoredNodes,
        address: &NodeAddress,
        io: &Io<'_>,
    ) -> Result<Option<NodeRow>, RowsError> {
        let row = match restored.nodes.get(address) {
            Some(row) => Some(row.clone()),
            None => self.decoded(&node_key(address), io)?,
        };
        Ok(row.filter(|row| row.moved.is_none()))
    }

    fn restored_state(
        &self,
        restored: &RestoredNodes,
        address: &NodeAddress,
        io: &Io<'_>,
    ) -> Result<StateRow, RowsError> {
        if let Some(state) = restored.states.get(address) {
            return Ok(state.clone());
        }
        Ok(self.decoded(&state_key(address), io)?.unwrap_or_default())
    }

    /// A decoded row. A damaged one counts as missing.
    fn decoded<M: Message + Default>(&self, key: &Key, io: &Io<'_>) -> Result<Option<M>, RowsError> {
        Ok(self.engine.rows(io).row(key)?.and_then(|row| M::decode(row).ok()))
    }
}

/// The node that a row belongs to, and the rest of its key.
fn address_of(key: &Key) -> Option<(NodeAddress, &[u8])> {
    let rest = key.get(3..)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let address = NodeAddress::of_entity(std::str::from_utf8(rest.get(..end)?).ok()?)?;
    let slot = key.first_chunk::<2>()?;
    (address.slot().to_be_bytes() == *slot).then_some(())?;
    Some((address, rest.get(end + 1..)?))
}
