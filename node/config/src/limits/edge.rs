//! `[limits.edge]`: connections.

use heronry_broker::edge::EdgeLimits;

use super::{Limits, count};

impl Limits {
    /// The bounds of an edge.
    pub fn edge_limits(&self) -> EdgeLimits {
        EdgeLimits {
            former_stanza_bytes_max: self.former.stanza,
            patience: self.before_auth.patience(),
            ..self.edge.clone()
        }
    }

    /// TLS sessions that are remembered.
    pub fn tls_sessions(&self) -> usize {
        count(self.edge.tls_sessions_max)
    }
}
