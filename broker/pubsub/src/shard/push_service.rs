//! A pubsub service of this cluster as the push service of an account (XEP-0357 §3): its app server is a subscriber of
//! the node.

use super::evaluating::evaluate;
use crate::{PubsubService, Refusal, payload};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl PubsubService<'_> {
    /// Evaluates a publish that the engine's `push_to_node` has sent, and returns the answer; `None` when it is for no
    /// node of this cluster.
    pub(crate) fn pushed_to_node(
        &mut self,
        transaction: &mut Transaction,
        publish: &Stanza,
        io: &mut Io<'_>,
    ) -> Option<Stanza> {
        let (account, service) = (publish.from.as_ref()?, publish.to.as_ref()?);
        let request = publish.payload_keeping(payload::keeps_payload).ok()?;
        let node = self.engine.config().own_node(service, payload::node_of(&request))?;
        if self.pubsub.closing.contains_key(&node) || self.engine.is_departing(account.bare_str()) {
            return publish.error(&StanzaError::resource_constraint());
        }
        self.engine.will_write(node.evaluator());
        match self.at_node(transaction, &node, account, io, |evaluation| {
            evaluate(evaluation, publish, Some(&request))
        }) {
            Ok(_) => Some(publish.result(None)),
            Err(Refusal::Error(error)) => publish.error(&error),
            // Its publish options name collections, which would have to be asked.
            Err(_) => publish.error(&StanzaError::not_acceptable()),
        }
    }
}
