//! Eviction of the surplus items of a node whose limit has been lowered. They are removed a slice at a time. The answer
//! waits for the last slice, so no evicted item can be retrieved after it.

use std::collections::HashMap;
use std::sync::Arc;

use super::PubsubTask;
use crate::engine::session::Receipt;
use crate::engine::{Io, Transaction};
use crate::link::Forward;
use crate::pubsub::{NodeAddress, PubsubService};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::Stanza;

/// A request that is answered when its node has no more items than it may.
#[derive(Debug)]
pub(crate) struct Evicting {
    receipt: Receipt,
    request: Forward,
    address: NodeAddress,
    replies: Vec<Arc<Stanza>>,
}

impl Evicting {
    pub(super) fn new(
        receipt: Receipt,
        request: Forward,
        address: NodeAddress,
        replies: Vec<Arc<Stanza>>,
    ) -> Box<Self> {
        Box::new(Self {
            receipt,
            request,
            address,
            replies,
        })
    }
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
        let evicted = self.at_node(&mut transaction, address, &origin, &HashMap::new(), io, |evaluation| {
            has_surplus = evaluation.evict_surplus()?;
            Ok(None)
        });
        if let Err(refusal) = evicted {
            tracing::error!(?refusal, "a pubsub node cannot remove items");
        }
        if has_surplus {
            return self.begin_evicting(transaction, evicting, io);
        }
        let Evicting {
            receipt,
            request,
            address,
            replies,
        } = *evicting;
        self.engine
            .note_executed(&mut transaction, address.evaluator(), request.id(), &replies, io);
        self.answer_of_node(&mut transaction, &address, receipt, replies);
        self.engine.finish(transaction, io);
    }
}
