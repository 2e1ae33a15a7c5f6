//! Removal of deleted accounts from pubsub nodes, and of the nodes of a removed domain.

use crate::{PubsubService, entity_at_accounts_prefix, entity_prefix, node_of_account_of_entity, node_of_entity};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::tables::Table;
use heronry_rows::{Key, Rows, RowsError};
use heronry_xmpp::jid::{BareJid, Jid};

/// A node and its incarnation, if a key names one.
type Node = Option<(NodeAddress, u64)>;

impl PubsubService<'_> {
    /// The index rows of an account's affiliations and subscriptions in this shard, with the nodes and their
    /// incarnations.
    pub(super) fn nodes_of(&self, account: &BareJid, max: usize, io: &Io<'_>) -> Result<Vec<(Key, Node)>, RowsError> {
        let mut found = Vec::new();
        let rows = self.engine.rows(io);
        let services = self.engine.config().pubsub_services();
        for service in services.filter_map(|service| BareJid::parse(&service).ok()) {
            let prefix = entity_prefix(self.engine.own_slot(), &service, account);
            for (key, _) in rows.scan(&prefix, &prefix, max - found.len())? {
                let node = key.get(prefix.len()..).and_then(node_of_entity);
                let node = node.map(|(node, incarnation)| (NodeAddress::new(service.clone(), node), incarnation));
                found.push((key, node));
            }
        }
        let prefix = entity_at_accounts_prefix(self.engine.own_slot(), account);
        for (key, _) in rows.scan(&prefix, &prefix, max - found.len())? {
            let node = key.get(prefix.len()..).and_then(node_of_account_of_entity);
            found.push((key, node));
        }
        Ok(found)
    }

    /// Deletes up to `max` nodes that a domain's service has in a slot, and what redirects from former ones. Returns how
    /// many: fewer than `max` if that was all.
    pub(super) fn remove_nodes_of(
        &mut self,
        domain: &str,
        slot: u16,
        max: usize,
        io: &mut Io<'_>,
    ) -> Result<usize, RowsError> {
        let Some(service) = self.engine.config().pubsub_service_of(domain) else {
            return Ok(0);
        };
        let table = [&slot.to_be_bytes()[..], &[Table::PubsubNode as u8]].concat();
        let prefix = [&table[..], service.as_bytes(), b"/"].concat();
        let nodes = self.engine.rows(io).scan(&prefix, &prefix, max)?;
        for (key, _) in &nodes {
            let entity = std::str::from_utf8(&key[table.len()..key.len() - 1]).ok();
            let mut transaction = Transaction::of_shard();
            if let Some(address) = entity.and_then(NodeAddress::of_entity) {
                transaction = Transaction::of_node(&address);
                let origin = Jid::from(&address.service);
                let failure = "a pubsub node of a removed domain cannot be deleted";
                self.change_node(&mut transaction, &address, &origin, failure, io, |evaluation| {
                    let node = evaluation.node();
                    node.map_or(Ok(()), |mut node| evaluation.remove_node(&mut node, None))
                });
            }
            transaction.delete(key.clone());
            self.engine.finish(transaction, io);
        }
        Ok(nodes.len())
    }

    pub(super) fn forget_at_node(&mut self, account: &BareJid, key: Key, node: Node, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if let Some((address, incarnation)) = node {
            transaction = Transaction::of_node(&address);
            let origin = Jid::from(account);
            let failure = "a pubsub node cannot forget an account that is gone";
            self.change_node(&mut transaction, &address, &origin, failure, io, |node| {
                node.depart(incarnation, account)
            });
        }
        transaction.delete(key);
        self.engine.finish(transaction, io);
    }
}
