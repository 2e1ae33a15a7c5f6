//! Backpressure: the shards of subscribers report their backlog. A publish that would only add to it is refused, to be
//! tried again; an accepted one is delivered.

use super::evaluation::{Evaluation, Node};
use heronry_broker_engine::engine::RefusalReason;
use heronry_xmpp::stanza::StanzaError;

impl Evaluation<'_> {
    /// Checks that all subscribers can get another notification within the node's delivery deadline.
    ///
    /// # Errors
    /// `resource-constraint`, of type wait.
    pub(crate) fn keeps_up(&mut self, node: &Node) -> Result<(), StanzaError> {
        // A delay of half the deadline would grow to all of it before an item accepted now is delivered.
        let delay_max = node.config.delivery_deadline().map(|deadline| deadline / 2);
        let subscriber_shards = node.state.subscriber_shards(&self.config.map);
        for shard in subscriber_shards.chain(self.routed_shards()) {
            let pressure = (self.pressure)(shard);
            let (reason, text) = if pressure.owed >= self.limits().outbox_max {
                (RefusalReason::OutboxFull, "too many notifications wait to be delivered")
            } else if delay_max.is_some_and(|max| pressure.delay > max) {
                (
                    RefusalReason::DeliveryDeadline,
                    "subscribers cannot be notified in time",
                )
            } else {
                continue;
            };
            self.strained = Some(reason);
            return Err(StanzaError::resource_constraint().with_text(text));
        }
        Ok(())
    }
}
