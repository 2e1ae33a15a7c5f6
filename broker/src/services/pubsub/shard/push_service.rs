//! A pubsub service of this cluster as the push service of an account (XEP-0357 §3): its app server is a subscriber of the node.

use std::collections::HashMap;
use std::sync::Arc;

use super::evaluating::evaluate;
use crate::engine::{Config, Io, Shard, Transaction};
use crate::link::Durable;
use crate::pubsub::{NodeAddress, NodeId, Refusal, payload};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Config {
    /// The address of a node, if `service` is a pubsub service of this cluster.
    pub(crate) fn own_node(&self, service: &Jid, node: Option<&str>) -> Option<NodeAddress> {
        self.pubsub_services.iter().find(|own| ***own == *service.as_str())?;
        Some(NodeAddress::new(service.to_bare(), NodeId::new(node?)?))
    }
}

impl Shard {
    /// Has a node evaluate a notification exactly once, with the rights of the account that it is from.
    pub(crate) fn push_to_node(
        &mut self,
        transaction: &mut Transaction,
        node: &NodeAddress,
        publish: Stanza,
        io: &mut Io<'_>,
    ) {
        let (shard, row) = (self.config.map.shard_of(node.slot()), publish.encode());
        self.enqueue_durable(transaction, shard, Durable::Stanza(Arc::new(publish)), row, io);
    }

    /// Evaluates what [`Self::push_to_node`] has sent, and returns the answer; `None` when it is for no node of this cluster.
    pub(crate) fn pushed_to_node(
        &mut self,
        transaction: &mut Transaction,
        publish: &Stanza,
        io: &mut Io<'_>,
    ) -> Option<Stanza> {
        let (account, request) = (
            publish.from.as_ref()?,
            publish.payload_keeping(payload::keeps_payload).ok()?,
        );
        let node = self.config.own_node(publish.to.as_ref()?, payload::node_of(&request))?;
        if self.pubsub.closing.contains_key(&node) || self.is_departing(&account.to_bare()) {
            return publish.error(&StanzaError::resource_constraint());
        }
        self.pipeline.will_write(node.evaluator());
        match self.at_node(transaction, &node, account, &HashMap::new(), io, |evaluation| {
            evaluate(evaluation, publish, Some(&request))
        }) {
            Ok(_) => Some(publish.result(None)),
            Err(Refusal::Error(error)) => publish.error(&error),
            // Its publish options name collections, which would have to be asked.
            Err(_) => publish.error(&StanzaError::not_acceptable()),
        }
    }
}
