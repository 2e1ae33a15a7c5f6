//! Expiry of topics that nobody has published to for their policy's `expire_after`.
//!
//! The time is one of the node's deadlines. A publish does not move it: a node that was used meanwhile sets a later one
//! when it is due.

use super::{DAY, FOREVER, Removed, Tracker};
use crate::{Node, attachments};
use heronry_xmpp::stanza::StanzaError;

impl Tracker<'_, '_> {
    /// The node's `expire_after` in microseconds. Nodes whose items the service makes or ties to others have none.
    pub(super) fn expire_after(&self, node: &Node) -> Option<u64> {
        let after = self.cx.config.topic_settings(self.cx.address.entity()).expire_after?;
        let applies = !node.config.takes_children() && !attachments::is_reserved(&self.cx.address.node);
        applies.then(|| u64::try_from(after.as_micros()).unwrap_or(u64::MAX))
    }

    /// The next time at which the node's usage has to be reviewed.
    pub(crate) fn usage_deadline(&self, node: &Node) -> Option<u64> {
        let retained_until = node.state.usage?.retained_until;
        // The delay spares a deadline for each value of a topic whose values end before the next one comes.
        let is_spare_at = (retained_until != 0 && retained_until != FOREVER && node.is_implicit())
            .then(|| retained_until.saturating_add(DAY));
        self.expires_at(node).into_iter().chain(is_spare_at).min()
    }

    /// Removes the values of a node that has expired, and the node too if nothing else is left of it. Returns whether
    /// the node is gone.
    pub(crate) fn expire_if_unused(&mut self, node: &mut Node) -> Result<bool, StanzaError> {
        if self.expires_at(node).is_none_or(|end| end > self.cx.now.0) {
            return Ok(false);
        }
        self.cx.usage.removed.push(Removed {
            address: self.cx.address.clone(),
            cause: "expired",
            lost: 0,
        });
        if node.is_implicit() {
            return self.discard(node).map(|()| true);
        }
        if let Some(usage) = &mut node.state.usage {
            usage.retained_until = 0;
        }
        self.cx.purge_node(node).map(|()| false)
    }

    /// `None` also if an expiry would remove nothing.
    fn expires_at(&self, node: &Node) -> Option<u64> {
        let usage = node.state.usage?;
        let has_values = node.state.items > 0 || usage.retained_until > 0;
        if node.row.is_state {
            // The node ends with its value, which has the policy's time as its expiry once the device is gone.
            let ends = usage.retained_until != FOREVER && (has_values || node.is_implicit());
            return ends.then(|| usage.retained_until.max(usage.used_at));
        }
        let after = self.expire_after(node)?;
        let is_known = usage.used_until > 0;
        let overflowed_at = self.cx.usage.topics.map_or(0, |topics| topics.usage.overflowed_at);
        (is_known && (has_values || node.is_implicit()))
            .then(|| usage.used_until.max(overflowed_at).saturating_add(after))
    }
}
