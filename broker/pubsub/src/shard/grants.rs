//! Roster grants: a subscription that an owner's roster has allowed lasts only as long as the roster allows it
//! (XEP-0163 §7.1).
//!
//! The owner's account keeps a row for each contact and node. The row of a subscription that has ended otherwise stays
//! until the roster changes; the node then finds nothing to end.

use prost::Message;

use crate::{PubsubService, nodes_prefix};
use heronry_broker_engine::engine::account::roster::relation::RosterRelation;
use heronry_broker_engine::engine::account::roster::row::{ContactRow, contact_key};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::feature::Consequence;
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_broker_engine::link::pubsub::PubsubEffect;
use heronry_broker_engine::tables::pubsub::node_count_key;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::{BareJid, Jid};

/// The most nodes that are sent one change. A contact's subscriptions to further nodes of one owner continue.
const NODES: usize = 4096;

impl PubsubService<'_> {
    /// Records that the roster of an account in this shard has admitted a contact to a node, in the transaction that
    /// notes the effect.
    #[expect(clippy::too_many_arguments, reason = "the fields of one message")]
    pub(super) fn put_grant(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        incarnation: u64,
        owner: &BareJid,
        contact: &BareJid,
        granted_by: &RosterRelation,
        io: &mut Io<'_>,
    ) {
        let rest = [address.entity().as_bytes(), &[0], &incarnation.to_be_bytes()].concat();
        let key = [&grants_prefix(owner, contact)[..], &rest].concat();
        let roster_relation = self.relation_in_rows(owner, contact, io);
        if roster_relation != *granted_by {
            // The relation has changed since the node queried it.
            let changed = relation_changed(address.clone(), incarnation, contact, &roster_relation);
            self.enqueue_for_node(transaction, changed, io);
        }
        if roster_relation.subscribed {
            transaction.put_bytes(key.into(), bytes::Bytes::new());
        }
    }

    /// Sends a contact's changed relation in an account's roster to the nodes that depend on it.
    pub(crate) fn send_relation(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        contact: &BareJid,
        roster_relation: &RosterRelation,
        io: &mut Io<'_>,
    ) {
        if self.relation_in_rows(account, contact, io).loses(roster_relation) {
            for shard in self.shards_that_queried(account, contact, io) {
                // No node has this id. Once the shard has done this effect, it has no admission by the old relation
                // under way.
                let address = NodeAddress::new(account.clone(), NodeId::unused());
                let changed = relation_changed(address, 0, contact, roster_relation);
                self.enqueue_pubsub_effect(transaction, shard, changed, io);
            }
        }
        let prefix = grants_prefix(account, contact);
        self.send_relation_to_grants(transaction, &prefix, account, roster_relation, io);
        self.apply_relation_to_own_nodes(transaction, account, contact, roster_relation, io);
    }

    /// Whether a roster change takes from a contact a relation by which pubsub nodes may have admitted it.
    pub(crate) fn takes_from_nodes(&self, account: &BareJid, consequences: &[Consequence], io: &Io<'_>) -> bool {
        consequences.iter().any(|consequence| match consequence {
            Consequence::RelationChanged(contact, roster_relation)
                if self.relation_in_rows(account, contact, io).loses(roster_relation) =>
            {
                let prefix = grants_prefix(account, contact);
                let granted = self.engine.rows(io).scan(&prefix, &prefix, 1);
                granted.is_ok_and(|granted| !granted.is_empty())
                    || !self.shards_that_queried(account, contact, io).is_empty()
            }
            _ => false,
        })
    }

    /// Sends a contact in new roster groups the last items of the account's nodes to which it gains access (XEP-0060
    /// §12.2, 6). The transaction's own writes are not in the rows yet.
    fn apply_relation_to_own_nodes(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        contact: &BareJid,
        roster_relation: &RosterRelation,
        io: &mut Io<'_>,
    ) {
        let before = self.relation_in_rows(account, contact, io);
        let is_new = |group: &String| !before.groups.contains(group);
        let gains = before.subscribed && roster_relation.subscribed && roster_relation.groups.iter().any(is_new);
        if !gains || self.engine.feature_level() < heronry_broker_engine::levels::PEP {
            return;
        }
        let prefix = nodes_prefix(self.engine.own_slot(), account);
        let Ok(rows) = self.engine.rows(io).scan(&prefix, &prefix, NODES) else {
            return tracing::error!("the nodes of an account cannot be read");
        };
        let node = |key: &Key| NodeId::new(std::str::from_utf8(key.get(prefix.len()..)?).ok()?);
        for node in rows.iter().filter_map(|(key, _)| node(key)) {
            let address = NodeAddress::new(account.clone(), node);
            let failure = "a pubsub node cannot take what a roster says";
            self.change_node(transaction, &address, &Jid::from(account), failure, io, |node| {
                node.take_groups(contact, &before, roster_relation)
            });
        }
    }

    fn relation_in_rows(&self, account: &BareJid, contact: &BareJid, io: &Io<'_>) -> RosterRelation {
        let row = self.engine.rows(io).row(&contact_key(account, contact.as_str()));
        let row = row.ok().flatten().and_then(|row| ContactRow::decode(row).ok());
        row.map_or_else(RosterRelation::default, RosterRelation::of)
    }

    /// The shards whose nodes may have admitted a contact by its relation in an account's roster.
    fn shards_that_queried(&self, account: &BareJid, contact: &BareJid, io: &Io<'_>) -> Vec<ShardId> {
        let nodes = self
            .engine
            .rows(io)
            .row(&node_count_key(self.engine.own_slot(), account));
        let may_have_nodes = !matches!(nodes, Ok(None));
        self.engine.shards_that_queried(account, contact, may_have_nodes, io)
    }

    /// Revokes all grants of a removed account.
    pub(crate) fn revoke_grants(&mut self, transaction: &mut Transaction, account: &BareJid, io: &mut Io<'_>) {
        let prefix = account_key(Table::PubsubGrant, account.as_str(), &[]);
        self.send_relation_to_grants(transaction, &prefix, account, &RosterRelation::default(), io);
    }

    fn send_relation_to_grants(
        &mut self,
        transaction: &mut Transaction,
        prefix: &Key,
        account: &BareJid,
        roster_relation: &RosterRelation,
        io: &mut Io<'_>,
    ) {
        let Ok(rows) = self.engine.rows(io).scan(prefix, prefix, NODES) else {
            return tracing::error!("who was let in by a roster cannot be read");
        };
        for (key, _) in rows {
            let Some((contact, address, incarnation)) = grant_of(&key, account) else {
                continue;
            };
            let changed = relation_changed(address, incarnation, &contact, roster_relation);
            self.enqueue_for_node(transaction, changed, io);
            if !roster_relation.subscribed {
                transaction.delete(key);
            }
        }
    }
}

/// The effect that tells a node a contact's new relation.
fn relation_changed(address: NodeAddress, incarnation: u64, contact: &BareJid, to: &RosterRelation) -> PubsubEffect {
    PubsubEffect::RelationChanged {
        address,
        incarnation,
        contact: contact.clone(),
        roster_relation: to.clone(),
    }
}

/// The key prefix of an account's grants to a contact.
fn grants_prefix(account: &BareJid, contact: &BareJid) -> Key {
    let rest = [contact.as_str().as_bytes(), &[0]].concat();
    account_key(Table::PubsubGrant, account.as_str(), &rest)
}

/// Reads a key: the contact, the node and its incarnation.
fn grant_of(key: &Key, account: &BareJid) -> Option<(BareJid, NodeAddress, u64)> {
    let prefix = account_key(Table::PubsubGrant, account.as_str(), &[]);
    let rest = key.get(prefix.len()..)?;
    let zero = rest.iter().position(|byte| *byte == 0)?;
    let contact = BareJid::parse(std::str::from_utf8(rest.get(..zero)?).ok()?).ok()?;
    let (entity, incarnation) = rest.get(zero + 1..)?.split_last_chunk::<8>()?;
    let address = NodeAddress::of_entity(std::str::from_utf8(entity.strip_suffix(&[0])?).ok()?)?;
    Some((contact, address, u64::from_be_bytes(*incarnation)))
}
