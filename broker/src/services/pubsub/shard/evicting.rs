//! Evicting: a node is to keep fewer items than it has. Those that are too many are removed a slice at a time, and the answer waits for the last: from
//! then on nobody gets them.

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
    /// A turn leaves a node with too many items. It is not noted as carried out: who leads next goes on when it is asked again.
    pub(super) fn begin_evicting(&mut self, mut transaction: Transaction, evicting: Box<Evicting>, io: &mut Io<'_>) {
        transaction.effects.push(PubsubTask::Evict(evicting).into());
        self.engine.finish(transaction, io);
    }

    /// The last slice is committed: removes the next one.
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
        let (session, frame, settled) = (request.session, request.frame, request.settled);
        self.engine.note_executed(
            &mut transaction,
            address.evaluator(),
            session,
            frame,
            settled,
            &replies,
            io,
        );
        self.answer_of_node(&mut transaction, &address, receipt, replies);
        self.engine.finish(transaction, io);
    }
}
