//! Blocking and unblocking of subscribers to an account's nodes.

use crate::{PubsubService, entity_prefix, node_of_entity, nodes_prefix};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::address::{NodeAddress, NodeId};
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};

/// Nodes of one account that a block is applied to; an account has no more.
const NODES: usize = 4096;

impl PubsubService<'_> {
    /// Stops or resumes the notifications of the account's nodes to this address.
    pub(crate) fn apply_block(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        address: &Jid,
        blocked: bool,
        io: &mut Io<'_>,
    ) {
        if self.engine.feature_level() < heronry_broker_engine::levels::PEP || !self.has_published(account, io) {
            return;
        }
        let has_localpart = address.local().is_some();
        let prefix = if has_localpart {
            entity_prefix(self.engine.own_slot(), account, &address.to_bare())
        } else {
            nodes_prefix(self.engine.own_slot(), account)
        };
        let Ok(found) = self.engine.rows(io).scan(&prefix, &prefix, NODES) else {
            return tracing::error!("the nodes of an account cannot be read");
        };
        for (key, _) in found {
            let rest = key.get(prefix.len()..).unwrap_or_default();
            let node = match has_localpart {
                true => node_of_entity(rest).map(|(node, _)| node),
                false => std::str::from_utf8(rest).ok().and_then(NodeId::new),
            };
            let Some(node) = node else { continue };
            let at = NodeAddress::new(account.clone(), node);
            let failure = "a pubsub node cannot take that somebody is blocked";
            self.change_node(transaction, &at, &Jid::from(account), failure, io, |node| {
                node.take_block(address, blocked)
            });
        }
    }
}
