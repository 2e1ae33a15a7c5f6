//! Eviction of the surplus items of a node whose limit has been lowered. They are removed a slice at a time. The answer
//! waits for the last slice, so no evicted item can be retrieved after it.

use std::sync::Arc;

use super::PubsubTask;
use crate::PubsubService;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::Forward;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// A request that is answered when its node has no more items than it may.
#[derive(Debug)]
pub struct Evicting {
    pub(super) receipt: Receipt,
    pub(super) request: Forward,
    pub(super) address: NodeAddress,
    pub(super) replies: Vec<Arc<Stanza>>,
}

impl PubsubService<'_> {
    /// Finishes a transaction that leaves a node with too many items. The request is not noted as executed, so the next
    /// leader continues when it is repeated.
    pub(super) fn begin_evicting(&mut self, mut transaction: Transaction, evicting: Box<Evicting>, io: &mut Io<'_>) {
        transaction.cause(PubsubTask::Evict(evicting));
        self.engine.finish(transaction, io);
    }

    /// Removes the next slice, after the previous one has been committed.
    pub(crate) fn evict_slice(&mut self, evicting: Box<Evicting>, io: &mut Io<'_>) {
        let address = &evicting.address;
        let mut transaction = Transaction::of_node(address);
        let (origin, mut has_surplus) = (Jid::from(&address.service), false);
        let failure = "a pubsub node cannot remove items";
        self.change_node(&mut transaction, address, &origin, failure, io, |node| {
            node.evict_surplus().map(|is_left| has_surplus = is_left)
        });
        if has_surplus {
            return self.begin_evicting(transaction, evicting, io);
        }
        let frame = evicting.request.id();
        self.engine
            .note_executed(&mut transaction, address.evaluator(), frame, &evicting.replies, io);
        self.answer_of_node(
            &mut transaction,
            address,
            (evicting.receipt, &evicting.request.stanza),
            evicting.replies,
            io,
        );
        self.engine.finish(transaction, io);
    }
}
