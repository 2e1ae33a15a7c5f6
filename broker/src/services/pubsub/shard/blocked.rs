//! An account blocks somebody who is subscribed to its nodes, or does so no more.

use std::collections::HashMap;

use crate::engine::{Io, Transaction};
use crate::pubsub::{NodeAddress, NodeId, PubsubService, entity_prefix, node_count_key, node_of_entity, nodes_prefix};
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid};

/// Nodes of one account that hear of it; it has no more.
const NODES: usize = 4096;

impl PubsubService<'_> {
    /// The account's nodes notify this address no more, or again.
    pub(crate) fn apply_block(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        address: &Jid,
        blocked: bool,
        io: &mut Io<'_>,
    ) {
        let rows = self.engine.rows(io);
        // Most accounts have published nothing.
        let has_nodes = matches!(rows.row(&node_count_key(self.engine.id(), account)), Ok(Some(_)));
        if self.engine.feature_level() < crate::levels::PEP || !has_nodes {
            return;
        }
        let is_somebody = address.local().is_some();
        let prefix = if is_somebody {
            entity_prefix(self.engine.id(), account, &address.to_bare())
        } else {
            nodes_prefix(self.engine.id(), account)
        };
        let Ok(found) = rows.scan(&prefix, &prefix, NODES) else {
            return tracing::error!("the nodes of an account cannot be read");
        };
        for (key, _) in found {
            let rest = key.get(prefix.len()..).unwrap_or_default();
            let node = match is_somebody {
                true => node_of_entity(rest).map(|(node, _)| node),
                false => std::str::from_utf8(rest).ok().and_then(NodeId::new),
            };
            let Some(node) = node else { continue };
            let node = NodeAddress::new(account.clone(), node);
            let told = self.at_node(
                transaction,
                &node,
                &Jid::from(account),
                &HashMap::new(),
                io,
                |evaluation| {
                    evaluation.take_block(address, blocked)?;
                    Ok(None)
                },
            );
            if let Err(refusal) = told {
                tracing::error!(?refusal, "a pubsub node cannot take that somebody is blocked");
            }
        }
    }
}
