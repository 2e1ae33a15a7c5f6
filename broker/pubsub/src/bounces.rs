//! Bounces: errors with which subscribers answer notifications (XEP-0060 §12.4).

use super::access::Found;
use super::evaluation::{Evaluation, Node};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Condition, ErrorType, StanzaError};

/// The time after the last error at which the count starts again, in microseconds: a day.
const REMEMBERED: u64 = 24 * 3600 * 1_000_000;

impl Evaluation<'_> {
    /// Handles an error with which the origin has answered a notification. A permanent error ends the subscriptions of
    /// the resource and of its account; a temporary one is counted.
    pub(crate) fn came_back(&mut self, error: &StanzaError) -> Result<(), StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(()) };
        let is_over = error.type_ == ErrorType::Cancel || error.condition == Condition::Gone;
        if error.type_ == ErrorType::Continue
            || (!is_over && self.feature_level < heronry_broker_engine::levels::BOUNCES)
        {
            return Ok(());
        }
        let mut found = self.subscriptions_at(&node, self.origin)?;
        if !self.origin.is_bare() {
            found.extend(self.subscriptions_at(&node, &Jid::from(self.origin.to_bare()))?);
        }
        found.retain(|found| !found.row.pending);
        if found.is_empty() {
            // Any entity can send errors, so one without a subscription must cause no write.
            return Ok(());
        }
        for found in found {
            if is_over {
                self.end_subscription(&mut node, &found)?;
            } else {
                self.count_bounce(&mut node, found)?;
            }
        }
        self.put_state(&node);
        Ok(())
    }

    /// Counts a temporary error. At `bounces_max` the subscription ends, and the subscriber is notified.
    fn count_bounce(&mut self, node: &mut Node, mut found: Found) -> Result<(), StanzaError> {
        let row = &mut found.row;
        let since = self.now.0.saturating_sub(row.bounced_at);
        row.bounces = if since < REMEMBERED { row.bounces + 1 } else { 1 };
        row.bounced_at = self.now.0;
        if row.bounces >= self.limits().bounces_max {
            return self.deny(node, &found);
        }
        self.put_subscription(node, &found);
        Ok(())
    }
}
