//! Foreign senders at a pubsub service: their presence, and their responses to the service's requests.

use std::sync::Arc;

use super::{PubsubService, partner_search};
use crate::chaining;
use heronry_broker_engine::engine::Service;
use heronry_broker_engine::engine::{Config, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza};

impl PubsubService<'_> {
    /// A session of `domain` sends a pubsub service a stanza. Its frame is accepted after what this writes.
    pub(super) fn foreign_sent_to_service(&mut self, domain: &BareJid, stanza: &Arc<Stanza>, io: &mut Io<'_>) {
        let Some(from) = stanza.from.as_ref().filter(|_| !stanza.kind.is_request()) else {
            return;
        };
        if from.as_str() == from.domain() {
            self.note_multicast_support(&from.to_bare(), stanza, io);
        }
        let mut transaction = Transaction::of(domain);
        if stanza.kind == Kind::Presence(PresenceType::Unavailable) {
            self.end_temporary(&mut transaction, from, true, io);
        } else if shard_awaiting(self.engine.config(), stanza).is_some() {
            self.engine.durably(&mut transaction, Arc::clone(stanza), io);
        }
        self.engine.finish(transaction, io);
    }

    /// Takes a response to a request of the service, which has arrived as a durable effect.
    pub(crate) fn awaited_response_arrives(
        &mut self,
        transaction: &mut Transaction,
        response: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some((node, from)) = chaining::subscriber(self.engine.config(), response).zip(response.from.as_ref())
        else {
            return self.partner_answered(response);
        };
        // A node that has no such chain ignores it.
        let _ = self.at_node(transaction, &node, from, io, |node| node.chain_refused(response));
    }
}

/// The shard that waits for a response to a request of the service: of a chained node, or of a search at partners.
pub(super) fn shard_awaiting(config: &Config, response: &Stanza) -> Option<ShardId> {
    if !response.kind.is_iq() || response.kind.is_request() || !PubsubService::has(config, response.to.as_ref()?) {
        return None;
    }
    match chaining::subscriber(config, response) {
        Some(node) => response.kind.is_error().then(|| config.map.shard_of(node.slot())),
        None => partner_search::waiting_shard(config, response),
    }
}
