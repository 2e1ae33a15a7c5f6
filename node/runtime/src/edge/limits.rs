//! Limits of an edge, as they follow from `[limits]`.

use std::time::Duration;

use heronry_node_config::{self as config, Limits, count};

use super::{
    admission::AdmissionLimits,
    rates::Rate,
    traffic::{Flow, TrafficLimits},
};

/// Bounds on what the edge does.
#[derive(Clone, Copy, Debug)]
pub struct EdgeLimits {
    /// How many connections there may be, and what those may do that have not logged in.
    pub strangers: AdmissionLimits,
    /// How much those may say who have a session.
    pub(crate) traffic: TrafficLimits,
    /// Bytes of a negotiation. More: `policy-violation`.
    pub(crate) negotiation_bytes_max: usize,
    /// How long a TLS handshake may take that begins a connection. Then: closed without a word.
    pub(crate) tls_timeout: Duration,
    /// How long a connection may take until it has a session. Then: `connection-timeout`.
    pub negotiation_timeout: Duration,
    /// Passwords that wait to be verified. Full: `resource-constraint`.
    pub(crate) passwords_waiting_max: usize,
    /// How long that system may take to acknowledge what it is sent; zero: as long as ours waits.
    pub(crate) lost_after: Duration,
    /// Bytes for a device that our system keeps before it has sent them; zero: as many as that is set to.
    pub(crate) unsent_bytes_max: usize,
    /// How long a stream that is over waits for the device to end it too.
    pub(crate) close_timeout: Duration,
    /// Streams that are ended in a second, at most, when devices are handed over to other edges.
    pub(crate) handovers_per_second_max: u32,
    /// Whether busy connections wait while shards are behind. Shards that are set to refuse early must get all that is offered.
    pub(crate) has_turns: bool,
}

impl EdgeLimits {
    /// The bounds of a process's connections, of which it could have `connections`.
    pub fn new(limits: &Limits, connections: usize) -> Self {
        let wanted = limits.edge.connections_max.map_or(connections, count);
        let before_auth = &limits.before_auth;
        let rate = |permits, seconds| {
            let period = Duration::from_secs(seconds);
            limits.rate.enabled.then_some(Rate { permits, period })
        };
        Self {
            strangers: AdmissionLimits {
                connections_max: wanted.min(connections),
                strangers_max: count(before_auth.connections_max),
                strangers_per_block_max: before_auth.connections_per_address_max,
                blocks_max: count(limits.rate.addresses_max),
                connections: rate(limits.rate.connections_per_address_per_minute, 60),
                failed_logins: rate(limits.rate.failed_logins_per_address_per_minute, 60),
                registrations_per_block: rate(limits.rate.registrations_per_address_per_hour, 3600),
                registrations: rate(limits.rate.registrations_per_hour, 3600),
                behind_max: if limits.rate.enabled {
                    before_auth.behind_max
                } else {
                    Duration::ZERO
                },
            },
            traffic: TrafficLimits::of_devices(&limits.rate),
            negotiation_bytes_max: before_auth.bytes_max,
            tls_timeout: before_auth.tls_timeout,
            negotiation_timeout: limits.before_auth.negotiation_timeout,
            passwords_waiting_max: count(limits.edge.passwords_waiting_max),
            close_timeout: limits.edge.close_timeout,
            lost_after: limits.edge.lost_after,
            unsent_bytes_max: limits.edge.unsent_bytes_max,
            handovers_per_second_max: limits.edge.handovers_per_second_max,
            has_turns: limits.shard.commit_queue_min >= heronry_broker::shard::Limits::default().commit_queue_min,
        }
    }
}

impl TrafficLimits {
    /// How much devices may say.
    fn of_devices(rate: &config::Rate) -> Self {
        if !rate.enabled {
            return Self::default();
        }
        let flow = |stanzas, bytes: usize| {
            let bytes = bytes as u64;
            Some(Flow { stanzas, bytes })
        };
        Self {
            connection: flow(
                rate.stanzas_per_connection_per_minute,
                rate.bytes_per_connection_per_minute,
            ),
            account: flow(rate.stanzas_per_account_per_minute, rate.bytes_per_account_per_minute),
            block: flow(rate.stanzas_per_address_per_minute, rate.bytes_per_address_per_minute),
            all: rate.stanzas_per_minute.and_then(|stanzas| flow(stanzas, usize::MAX)),
            faults: flow(rate.faults_per_account_per_minute, usize::MAX),
            patience: rate.over_rate_timeout,
        }
    }

    /// How much a component may send.
    pub(super) fn of_component(limits: &Limits) -> Self {
        let flow = Flow {
            stanzas: limits.component.stanzas_per_minute,
            bytes: limits.component.bytes_per_minute as u64,
        };
        Self {
            connection: limits.rate.enabled.then_some(flow),
            ..Self::default()
        }
    }
}
