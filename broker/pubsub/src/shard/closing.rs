//! Closing of nodes: a subscriber that a new access model excludes is not notified of later publishes (XEP-0060 §14.3).
//!
//! The subscriptions of a node are checked a slice at a time, as fast as slices are committed. Until the last slice,
//! requests to the node wait in order, and so does the answer to the request that closes it. The remaining work is a
//! row, so the next leader continues it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use prost::Message;

use super::PubsubTask;
use super::relations::Known;
use crate::{LeftoverRow, PubsubService, leftovers_prefix};
use heronry_broker_engine::engine::owners::unconfirmed;
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Effect, Io, RefusalReason, Transaction};
use heronry_broker_engine::link::Forward;
use heronry_broker_engine::link::address::NodeAddress;
use heronry_broker_engine::rows::for_each_row;
use heronry_rows::{Key, Rows};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::xep::pubsub::NS_OWNER;

/// A node whose subscriptions have not all been checked.
#[derive(Debug, Default)]
pub(super) struct Closing {
    /// The keys of the leftover rows with the remaining work.
    left: BTreeSet<Key>,
    /// Each with the one that replaces it if some shard does not confirm its exclusions in time.
    answers: Vec<(Effect, Effect)>,
    requests: VecDeque<(Receipt, Forward, Known)>,
}

impl PubsubService<'_> {
    /// Begins to close a node in this transaction. `left` is the key of the row with the remaining work.
    pub(super) fn begin_closing(&mut self, transaction: &mut Transaction, address: &NodeAddress, left: Key) {
        let closing = self.pubsub.closing.entry(address.clone()).or_default();
        closing.left.insert(left);
        transaction.cause(PubsubTask::GoOnClosing(address.clone()));
    }

    /// Lets requests and publishes to a node wait, as if it were being closed, until [`Self::release_requests`].
    pub(crate) fn hold_requests(&mut self, address: &NodeAddress) {
        self.pubsub.closing.entry(address.clone()).or_default();
    }

    /// Evaluates the requests that were held, unless the node is being closed.
    pub(crate) fn release_requests(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        if self
            .pubsub
            .closing
            .get(address)
            .is_some_and(|closing| closing.left.is_empty())
        {
            self.is_closed(address, io);
        }
    }

    /// Answers a request to a node in this transaction, or as soon as the node is closed and its exclusions have arrived.
    pub(super) fn answer_of_node(
        &mut self,
        transaction: &mut Transaction,
        address: &NodeAddress,
        (receipt, request): (Receipt, &Stanza),
        replies: Vec<Arc<Stanza>>,
        io: &Io<'_>,
    ) {
        let late = || {
            Effect::Answer(
                receipt,
                request.error(&unconfirmed()).map(Arc::new).into_iter().collect(),
            )
        };
        let excludes = |effect: &Effect| matches!(effect, Effect::Durable { effect, .. } if effect.changes_rights());
        let may_revoke = request.is_payload("pubsub", NS_OWNER) && request.kind == Kind::Iq(IqType::Set);
        match self.pubsub.closing.get_mut(address) {
            Some(closing) => closing.answers.push((Effect::Answer(receipt, replies), late())),
            None if may_revoke && self.engine.has_open_revocations(transaction, io) => {
                self.engine
                    .answer_after_open_revocations(transaction, Effect::Answer(receipt, replies), late());
            }
            None if transaction.effects.iter().any(excludes) => {
                self.engine
                    .answer_after_revocation(transaction, Effect::Answer(receipt, replies), late());
            }
            None => transaction.answer(receipt, replies),
        }
    }

    /// Returns the request unless its node is being closed. In that case the request is evaluated afterwards, or
    /// refused if too many wait.
    pub(super) fn waits_for_closing(
        &mut self,
        address: &NodeAddress,
        request: (Receipt, Forward, Known),
        io: &mut Io<'_>,
    ) -> Option<(Receipt, Forward, Known)> {
        if !self.pubsub.closing.contains_key(address) {
            return Some(request);
        }
        let waiting: usize = self.pubsub.closing.values().map(|closing| closing.requests.len()).sum();
        if waiting >= self.engine.config().limits.forwards_max {
            io.count_refusal(RefusalReason::ForwardsFull);
            let (receipt, forward, _) = request;
            let error = forward.stanza.error(&StanzaError::resource_constraint());
            let mut transaction = Transaction::of_node(address);
            transaction.reply(receipt, error);
            self.engine.finish(transaction, io);
        } else if let Some(closing) = self.pubsub.closing.get_mut(address) {
            closing.requests.push_back(request);
        }
        None
    }

    /// Checks the next slice, after the previous one has been committed.
    pub(crate) fn continue_closing(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        let Some(closing) = self.pubsub.closing.get(address) else {
            return;
        };
        let Some(key) = closing.left.first().cloned() else {
            return self.is_closed(address, io);
        };
        let row = self.engine.rows(io).row(&key).unwrap_or_else(|error| {
            tracing::error!(%error, "what remains to be done about a pubsub node cannot be read");
            None
        });
        let leftover = row.and_then(|row| LeftoverRow::decode(row).ok());
        if let Some(leftover) = leftover.filter(|leftover| leftover.recheck.is_some()) {
            self.remove_slice(&key, leftover, io);
        } else if let Some(closing) = self.pubsub.closing.get_mut(address) {
            closing.left.remove(&key);
        }
        let mut transaction = Transaction::of_node(address);
        transaction.cause(PubsubTask::GoOnClosing(address.clone()));
        self.engine.finish(transaction, io);
    }

    fn is_closed(&mut self, address: &NodeAddress, io: &mut Io<'_>) {
        let Some(Closing { answers, requests, .. }) = self.pubsub.closing.remove(address) else {
            return;
        };
        let mut transaction = Transaction::of_node(address);
        for (answer, late) in answers {
            self.engine.answer_after_all_effects(&mut transaction, answer, late, io);
        }
        self.engine.finish(transaction, io);
        for (receipt, forward, known) in requests {
            self.node_asked(receipt, forward, address.clone(), known, io);
        }
    }

    /// Resumes the closing of nodes at the start of a term.
    pub(super) fn load_closing(&mut self, io: &mut Io<'_>) {
        let prefix = leftovers_prefix(self.engine.own_slot());
        let read = for_each_row(io.rows, &prefix, |key, row| {
            let leftover = LeftoverRow::decode(&row[..]).ok();
            let closes = leftover.filter(|leftover| leftover.recheck.is_some());
            if let Some(address) = closes.and_then(|leftover| NodeAddress::of_entity(&leftover.entity)) {
                let mut transaction = Transaction::of_node(&address);
                self.begin_closing(&mut transaction, &address, key.clone());
                self.engine.finish(transaction, io);
            }
            Some(())
        });
        if let Err(error) = read {
            tracing::error!(%error, "what remains to be done about pubsub nodes cannot be read");
        }
    }
}
