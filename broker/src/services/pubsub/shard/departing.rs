//! Accounts that are gone are forgotten by pubsub nodes, wherever those are, before anybody else speaks from their addresses.
//!
//! The account's shard tells every shard in the batch that removes the account. Each notes it, and has its nodes forget the
//! account in slices. Until that is done, whoever has the address now is asked to wait.

use std::collections::HashMap;

use bytes::Bytes;

use crate::engine::{Effect, Io, Shard, Transaction};
use crate::link::{Durable, ShardId};
use crate::pubsub::{NodeAddress, entity_at_accounts_prefix, entity_prefix, node_of_account_of_entity, node_of_entity};
use crate::tables::{Table, shard_key};
use heronry_rows::{Key, Rows, RowsError, Write};
use heronry_xmpp::jid::{BareJid, Jid};

/// Nodes that forget somebody at once.
const NODES: usize = 64;

/// Accounts that are being forgotten and that a new leader reads: far more than are removed in the time that takes.
const ACCOUNTS: usize = 1 << 20;

/// A node and its incarnation, if a key names one.
type Node = Option<(NodeAddress, u64)>;

impl Shard {
    /// An account is removed: all shards hear of it.
    pub(crate) fn part_from_nodes(&mut self, transaction: &mut Transaction, account: &BareJid, io: &mut Io<'_>) {
        if self.feature_level < crate::levels::PEP {
            return;
        }
        for shard in (0..self.config.map.shards()).map(ShardId) {
            let gone = Durable::Gone(account.clone());
            let row = gone.encode();
            self.enqueue_durable(transaction, shard, gone, row, io);
        }
    }

    /// An account is gone. Part of the turn that notes it.
    pub(crate) fn departs(&mut self, transaction: &mut Transaction, account: BareJid) {
        transaction
            .writes
            .push(Write::Put(self.departing_key(&account), Bytes::new()));
        transaction.effects.push(Effect::Forget);
        self.pubsub.departing.insert(account);
    }

    /// A backup says that nodes of some shard had yet to forget an account: now all do. `None`: it does not say which.
    pub(crate) fn restore_departing(&mut self, transaction: &mut Transaction, key: &Key) -> Option<()> {
        let account = BareJid::parse(std::str::from_utf8(key.get(3..)?).ok()?).ok()?;
        self.departs(transaction, account);
        Some(())
    }

    /// Whether nodes here may take somebody for who had its address before.
    pub(crate) fn is_departing(&self, account: &BareJid) -> bool {
        !self.pubsub.departing.is_empty() && self.pubsub.departing.contains(account)
    }

    /// A term begins: who was being forgotten is forgotten on.
    pub(crate) fn go_on_forgetting(&mut self, io: &Io<'_>) {
        let prefix = shard_key(Table::PubsubDeparting, self.id.0, &[]);
        match self.overlay.over(io.rows).scan(&prefix, &prefix, ACCOUNTS) {
            Ok(rows) => {
                let account = |key: Key| BareJid::parse(std::str::from_utf8(key.get(prefix.len()..)?).ok()?).ok();
                self.pubsub.departing = rows.into_iter().filter_map(|(key, _)| account(key)).collect();
            }
            Err(error) => tracing::error!(%error, "accounts that are gone cannot be read"),
        }
    }

    /// Has nodes forget them, a slice at once.
    pub(crate) fn forget_departed(&mut self, io: &mut Io<'_>) {
        let mut left = NODES;
        while let Some(account) = self.pubsub.departing.first().cloned().filter(|_| left > 0) {
            if !self.things_forget(&account, io) {
                return;
            }
            let Ok(found) = self.nodes_of(&account, left, io) else {
                return;
            };
            left -= found.len();
            for (key, node) in found {
                self.forget_at_node(&account, key, node, io);
            }
            let Ok(rooms) = self.forget_in_rooms(&account, left, io) else {
                return;
            };
            left -= rooms;
            if left > 0 {
                let mut transaction = Transaction::of_shard();
                transaction.delete(self.departing_key(&account));
                self.pubsub.departing.remove(&account);
                self.finish(transaction, io);
                left -= 1;
            }
        }
    }

    /// The rows that say that an account is something to nodes of this shard, with the nodes and their incarnations.
    fn nodes_of(&self, account: &BareJid, max: usize, io: &Io<'_>) -> Result<Vec<(Key, Node)>, RowsError> {
        let mut found = Vec::new();
        let rows = self.overlay.over(io.rows);
        let services = self.config.pubsub_services.iter();
        for service in services.filter_map(|service| BareJid::parse(service).ok()) {
            let prefix = entity_prefix(self.id, &service, account);
            for (key, _) in rows.scan(&prefix, &prefix, max - found.len())? {
                let node = key.get(prefix.len()..).and_then(node_of_entity);
                let node = node.map(|(node, incarnation)| (NodeAddress::new(service.clone(), node), incarnation));
                found.push((key, node));
            }
        }
        let prefix = entity_at_accounts_prefix(self.id, account);
        for (key, _) in rows.scan(&prefix, &prefix, max - found.len())? {
            let node = key.get(prefix.len()..).and_then(node_of_account_of_entity);
            found.push((key, node));
        }
        Ok(found)
    }

    fn forget_at_node(&mut self, account: &BareJid, key: Key, node: Node, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if let Some((address, incarnation)) = node {
            transaction = Transaction::of_node(&address);
            let origin = Jid::from(account);
            let forgotten = self.at_node(&mut transaction, &address, &origin, &HashMap::new(), io, |evaluation| {
                evaluation.depart(incarnation, account)?;
                Ok(None)
            });
            if let Err(refusal) = forgotten {
                tracing::error!(?refusal, "a pubsub node cannot forget an account that is gone");
            }
        }
        transaction.delete(key);
        self.finish(transaction, io);
    }

    fn departing_key(&self, account: &BareJid) -> Key {
        shard_key(Table::PubsubDeparting, self.id.0, account.as_str().as_bytes())
    }
}
