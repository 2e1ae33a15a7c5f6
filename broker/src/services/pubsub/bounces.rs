//! XEP-0060 §12.4: subscribers answer notifications with errors.

use super::access::Found;
use super::evaluation::{Evaluation, Node};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Condition, ErrorType, StanzaError};

/// Errors that come later than this after the last one are counted anew, in microseconds: a day.
const REMEMBERED: u64 = 24 * 3600 * 1_000_000;

impl Evaluation<'_> {
    /// Who asks has answered a notification with this error. If that says that there is nobody, the subscriptions of the resource and of its account
    /// are over; what may pass is counted.
    pub(crate) fn came_back(&mut self, error: &StanzaError) -> Result<(), StanzaError> {
        let Ok(mut node) = self.node() else { return Ok(()) };
        let is_over = error.type_ == ErrorType::Cancel || error.condition == Condition::Gone;
        if error.type_ == ErrorType::Continue || (!is_over && self.feature_level < crate::levels::BOUNCES) {
            return Ok(());
        }
        let mut found = self.subscriptions_at(&node, self.origin)?;
        if !self.origin.is_bare() {
            found.extend(self.subscriptions_at(&node, &Jid::from(self.origin.to_bare()))?);
        }
        found.retain(|found| !found.row.pending);
        if found.is_empty() {
            // Anybody may send errors: for nothing, nothing is written.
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

    /// One error more. Whoever goes on like that is not notified any more, and hears of it.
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
