//! Operators' stanzas (`heronry send`, `publish`, `pubsub`): they come over the admin port, not from a session.
//!
//! A request to a pubsub service is evaluated as a device's is. Its receipt names [`SESSION`] and has the operator's
//! ticket for a frame, so that the answer becomes an [`Output::Administered`](crate::engine::Output::Administered).

use std::sync::Arc;

use crate::engine::account::delivery::Disposition;
use crate::engine::hooks::Clients;
use crate::engine::session::Receipt;
use crate::engine::{Administered, Config, Effect, Hooks, Io, Router, Service, Transaction};
use crate::identity::SessionIdentity;
use crate::link::{Forward, SessionId};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{MessageType, Stanza};

/// The resource of a served domain from which operators' requests come. No stream may send from that address.
pub const OPERATOR_RESOURCE: &str = "operator";

/// Stands for operators where a session is expected. No shard has that number.
pub(crate) const SESSION: SessionId = SessionId {
    term: 0,
    counter: 0,
    shard: u16::MAX,
};

impl Config {
    /// Whether a stanza from this address came over the admin port, or from a sink as `operator/NAME`.
    pub fn is_operator(&self, from: &Jid) -> bool {
        let role = || from.resource()?.split('/').next();
        from.local().is_none() && role() == Some(OPERATOR_RESOURCE) && self.serves(from.domain())
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Evaluates a request to a pubsub service. If the request concerns all nodes, the answer covers those of this
    /// shard.
    pub(crate) fn operator_asks_pubsub(&mut self, ticket: u64, stanza: Arc<Stanza>, io: &mut Io<'_>) {
        let receipt = Receipt {
            shard: self.engine.id,
            session: SESSION,
            frame: ticket,
        };
        let forward = Forward {
            session: SESSION,
            frame: ticket,
            // No request is repeated, so no former answer is kept.
            settled: u64::MAX,
            repeat: false,
            stanza,
            query: None,
            identity: SessionIdentity::default(),
        };
        self.nodes().forwarded(receipt, forward, io);
    }

    /// Commits a message for an account of this shard: to its sessions' queues, or to its offline storage (RFC 6121
    /// §8.5).
    pub(crate) fn operator_sends(&mut self, ticket: u64, message: &Arc<Stanza>, io: &mut Io<'_>) {
        let Some(to) = message.to.clone() else { return };
        let Some(to) = &self.engine.if_awake(to, io) else {
            return self
                .engine
                .defer(Effect::Administered(ticket, Administered::Unavailable));
        };
        let account = to.to_bare();
        let mut transaction = Transaction::of(&account);
        let disposition = self.engine.dispose(MessageType::Chat, to.by_ref(), io);
        let is_taken = self.clients().take_message(&mut transaction, message, io);
        let result = match disposition {
            _ if is_taken && !self.engine.is_also_for_sessions(to, &disposition) => Administered::Done,
            Disposition::Deliver(indexes) => {
                for index in indexes {
                    self.engine
                        .enqueue_durably(&mut transaction, index, Arc::clone(message), io);
                }
                Administered::Done
            }
            Disposition::Store => {
                let at = self.engine.stamp(io);
                match self.engine.store(&mut transaction, &account, message, at, io) {
                    true => Administered::Done,
                    false => Administered::Full,
                }
            }
            Disposition::Bounce(_) | Disposition::Ignore => Administered::Unknown,
        };
        transaction.cause(Effect::Administered(ticket, result));
        self.finish(transaction, io);
    }
}
