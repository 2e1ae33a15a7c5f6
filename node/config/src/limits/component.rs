//! `[limits.component]`: the bounds of a stream with many things behind it.

use heronry_broker::edge::EdgeLimits;

use super::Limits;
use crate::problem::{Problem, require};

/// Bytes of the message that attaches a component's session to a new leader, beside its stanzas.
pub(super) const ATTACHMENT_BYTES: usize = 128 << 10;

impl Limits {
    /// The bounds of a component's connection at its edge.
    pub fn component_edge_limits(&self) -> EdgeLimits {
        EdgeLimits {
            frames_bytes_max: self.component.frames_bytes_max,
            ..self.edge_limits()
        }
    }

    /// What is under way to a component goes to a new leader in one frame.
    pub(crate) fn check_component_credit(&self) -> Result<(), Problem> {
        let largest = self.stanza_bytes_max.saturating_add(ATTACHMENT_BYTES);
        let max = self.frame_bytes_max.saturating_sub(largest);
        let fits = (1..=max).contains(&self.component.credit_bytes);
        let problem = format!("must be between 1 and {max} bytes: more needs a larger `limits.frame_bytes_max`");
        require(fits, "limits.component.credit_bytes", &problem)
    }
}
