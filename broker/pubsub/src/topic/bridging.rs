//! Bridging: the messages that a sink brings in from another broker. Those of one request are published in order, in
//! one step, so they share a commit.

use super::browsing::Change;
use super::screening::Things;
use crate::PubsubService;
use heronry_broker_engine::browse::{BRIDGED_MAX, Bridged, Browsed};
use heronry_broker_engine::engine::{Io, OPERATOR_RESOURCE, Transaction};
use heronry_xmpp::stanza::{ErrorType, StanzaError};

impl PubsubService<'_> {
    /// Publishes messages up to the first that has to wait, and answers when all are committed.
    pub(super) fn publish_bridged(&mut self, ticket: u64, bridged: &Bridged, things: &Things, io: &mut Io<'_>) {
        let (mut found, resource) = (Browsed::default(), format!("{OPERATOR_RESOURCE}/{}", bridged.sink));
        for publish in bridged.publishes.iter().take(BRIDGED_MAX) {
            let change = Change::Publish(&publish.message, things);
            let (transaction, published) = self.evaluate_change(&publish.topic, &resource, change, io);
            self.engine.finish(transaction, io);
            let sentence = |error: &StanzaError| error.text.as_deref().map_or_else(|| error.to_string(), str::to_owned);
            match published {
                Ok(()) => found.outcomes.push(String::new()),
                // A full stream or a used-up quota loses nothing: the other broker keeps the message.
                Err(error) if error.type_ == ErrorType::Wait => {
                    found.refusal = Some(sentence(&error));
                    break;
                }
                Err(error) => found.outcomes.push(sentence(&error)),
            }
        }
        self.engine
            .answer_browse(Transaction::of_shard(), ticket, Ok(found), io);
    }
}
