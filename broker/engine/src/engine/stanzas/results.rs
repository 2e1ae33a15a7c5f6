//! Result messages: copies of archived or stored messages that precede the answer to a request (XEP-0313, XEP-0013).

use std::sync::Arc;

use crate::engine::account::stored::is_result;
use crate::engine::foreign::hash;
use crate::engine::session::Drain;
use crate::engine::{Engine, Event, Io, Output, RefusalReason, SessionIndex, Transaction};
use crate::link::Origin;
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::mam;

impl Engine {
    /// Gives a session the result messages that `replies` to its frame begin with, and returns the other replies.
    /// Results that would overflow the session's queue, and so end it, are not given: the answer becomes
    /// `resource-constraint`.
    pub(crate) fn give_results(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        frame: u64,
        mut replies: Vec<Arc<Stanza>>,
        io: &mut Io<'_>,
    ) -> Vec<Arc<Stanza>> {
        let [first, .., answer] = &replies[..] else {
            return replies;
        };
        if !answer.kind.is_iq() || !is_result(first) {
            return replies;
        }
        let origin = Origin::Answer { frame };
        if self.session(index).is_some_and(|session| session.has_had(origin)) {
            // The request is a repeat, and its page has ended.
            return Vec::new();
        }
        let sizes = || replies.iter().map(|reply| reply.size());
        if sizes().sum::<usize>() > self.room_for_results(index, sizes().map(Drain::if_large).sum()) {
            io.count_refusal(RefusalReason::ResultsFull);
            let text = "the results do not fit into the session's queue (limits.shard.session_queue_bytes_max): \
                ask for fewer at a time";
            let mut refusal = answer.with_payload(&StanzaError::resource_constraint().with_text(text).to_element());
            refusal.kind = Kind::Iq(IqType::Error);
            return vec![Arc::new(refusal)];
        }
        let results = replies.len() - 1;
        if mam::is_result(first) {
            io.out.push(Output::Count(Event::Archive("retrieved", results as u64)));
        }
        let numbers = numbers(frame, &replies[..results]);
        for (number, result) in numbers.into_iter().zip(replies.drain(..results)) {
            self.answer_to(transaction, index, number, result, io);
        }
        replies
    }

    /// Bytes of results that a session can take, with an eighth of its queue left for other stanzas.
    fn room_for_results(&self, index: SessionIndex, large: usize) -> usize {
        let queued = self.sessions.get(index).and_then(|session| session.drain.as_ref());
        let max = self.queue_bytes_max(index, large);
        (max - self.config.limits.session_queue_bytes_max / 8)
            .saturating_sub(queued.map_or(0, |drain| drain.queued_bytes))
    }
}

/// The numbers by which an edge recognizes repeats of results. A request that is evaluated again after a failover may
/// find more messages, so a number comes from the result itself and not from its position.
fn numbers(frame: u64, results: &[Arc<Stanza>]) -> Vec<u64> {
    let number = |result: &Arc<Stanza>| hash(&frame.to_be_bytes(), &result.encode()) | 1 << 63;
    results.iter().map(number).collect()
}
