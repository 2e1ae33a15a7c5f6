//! `[limits.edge]`: connections.

use std::time::Duration;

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
    pub(crate) fn tls_sessions(&self) -> usize {
        count(self.edge.tls_sessions_max)
    }

    /// The bounds of a process's connections, of which it could have `connections`.
    pub(crate) fn connection_limits(&self, connections: usize) -> crate::edge::EdgeLimits {
        let wanted = self.edge.connections_max.map_or(connections, count);
        let before_auth = &self.before_auth;
        let rate = |permits, seconds| {
            let period = Duration::from_secs(seconds);
            self.rate.enabled.then_some(crate::edge::Rate { permits, period })
        };
        crate::edge::EdgeLimits {
            strangers: crate::edge::AdmissionLimits {
                connections_max: wanted.min(connections),
                strangers_max: count(before_auth.connections_max),
                strangers_per_block_max: before_auth.connections_per_address_max,
                blocks_max: count(self.rate.addresses_max),
                connections: rate(self.rate.connections_per_address_per_minute, 60),
                failed_logins: rate(self.rate.failed_logins_per_address_per_minute, 60),
                registrations_per_block: rate(self.rate.registrations_per_address_per_hour, 3600),
                registrations: rate(self.rate.registrations_per_hour, 3600),
                behind_max: if self.rate.enabled {
                    before_auth.behind_max
                } else {
                    Duration::ZERO
                },
            },
            traffic: self.rate.traffic(),
            negotiation_bytes_max: before_auth.bytes_max,
            tls_timeout: before_auth.tls_timeout,
            negotiation_timeout: self.before_auth.negotiation_timeout,
            passwords_waiting_max: count(self.edge.passwords_waiting_max),
            close_timeout: self.edge.close_timeout,
            lost_after: self.edge.lost_after,
            unsent_bytes_max: self.edge.unsent_bytes_max,
            handovers_per_second_max: self.edge.handovers_per_second_max,
        }
    }
}
