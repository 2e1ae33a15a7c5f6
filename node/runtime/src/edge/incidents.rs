//! Incidents of connections that end before they have named a device. They are recorded under their IP address.

use std::{io, net::IpAddr};

use heronry_broker::devices::{Cause, Incident, IncidentKind};
use heronry_gateway::handshake_failure;
use heronry_node_config::Begins;

use super::{Edge, admission::Refusal, metrics};
use crate::incidents::Peer;

impl Edge {
    /// Counts and records a connection that is not admitted. `protocol` is empty where it is not known yet.
    pub(super) fn not_admitted(&self, address: IpAddr, protocol: &'static str, refusal: Refusal) {
        metrics::refused(refusal.name());
        let (cause, detail) = match refusal {
            Refusal::Banned => (Cause::Banned, "this address is banned"),
            Refusal::Rate => (Cause::RateLimit, "too many new connections"),
            Refusal::FailedLogins => (Cause::RateLimit, "too many failed logins from this address"),
            Refusal::Busy => (Cause::Unavailable, "the edge is behind"),
            Refusal::Full => (Cause::Quota, "the edge has as many connections as it can"),
            Refusal::UnauthenticatedCounts => (Cause::Quota, "too many connections have not logged in"),
            Refusal::Address => (
                Cause::Quota,
                "too many connections from this address have not logged in",
            ),
        };
        self.record_login(address, protocol, cause, detail);
    }

    /// Counts, logs and records a failed TLS handshake.
    pub(super) fn handshake_failed(&self, address: IpAddr, begins: Begins, error: &io::Error) {
        metrics::handshake_failed(address, begins, error);
        // A gateway's client has no part in the handshake, and probes of ports only close their connections.
        if begins != Begins::Gateway && handshake_failure::reason(error) != "closed" {
            self.record_login(address, begins.protocol(), Cause::TlsFailed, &error.to_string());
        }
    }

    fn record_login(&self, address: IpAddr, protocol: &'static str, cause: Cause, detail: &str) {
        let (incident, address) = (Incident::new(IncidentKind::Login, cause), Some(address));
        let peer = Peer { address, protocol };
        self.registry.incidents().add(incident.with_detail(detail), peer);
    }
}
