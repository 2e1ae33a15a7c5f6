//! Backpressure. Whether subscribers can be notified of more: their shards say how they keep up. A publish that would
//! only add to what waits is refused, to be tried again; what was accepted is delivered.

use super::evaluation::{Evaluation, Node};
use crate::engine::RefusalReason;
use crate::link::ShardId;
use heronry_xmpp::stanza::StanzaError;

impl Evaluation<'_> {
    /// Whether everybody who is subscribed can be notified of something new, in the time that the node's configuration gives.
    ///
    /// # Errors
    /// `resource-constraint`, of type wait.
    pub(crate) fn keeps_up(&mut self, node: &Node) -> Result<(), StanzaError> {
        // A delay of half the time would grow to all of it before what is accepted now has its turn.
        let delay_max = node.config.delivery_deadline().map(|deadline| deadline / 2);
        let followed = node
            .state
            .followers
            .iter()
            .map(|followers| ShardId(followers.shard as u16));
        for shard in followed.chain(self.routed_shards()) {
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
