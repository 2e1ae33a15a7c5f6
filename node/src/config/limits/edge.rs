//! `[limits.edge]`: connections.

use std::time::Duration;

use heronry_broker::edge::EdgeLimits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{Limits, count};

/// `[limits.edge]`: what an edge does and keeps for one connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Edge {
    /// Most stanzas of a device that are not accepted yet, at most 32; beyond it the socket is not read.
    pub frames_max: u8,
    /// Most connections; the next is closed at once. When not set: as many as the process may have open files, less those
    /// that it needs for other things.
    pub connections_max: Option<u32>,
    /// TLS sessions that are remembered for resumption, each for once; the oldest is forgotten for the next.
    pub tls_sessions_max: u32,
    /// Most passwords (of PLAIN, of new accounts) that wait to be hashed; the next gets `resource-constraint`.
    pub passwords_waiting_max: u32,
    /// How long nothing may go over a connection until a space does (RFC 6120 §4.6.1), which is no stanza: the device's operating system has to
    /// acknowledge it. `0s`: for ever.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    #[serde(rename = "keepalive_after", alias = "probe_after")]
    pub probe_after: Duration,
    /// How long the device's operating system may take to acknowledge that, or anything else; then the connection is lost. Meanwhile it is sent again
    /// and again, so a packet that is lost does no harm. `0s`: as long as this operating system is ready to wait.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    #[serde(rename = "tcp_user_timeout", alias = "lost_after")]
    pub lost_after: Duration,
    /// Most bytes that the operating system takes for a device before it can send them, which is most of the memory of its own that a device costs
    /// that reads nothing. `0`: as many as it is set to (`net.ipv4.tcp_notsent_lowat`), which may be megabytes.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub unsent_bytes_max: usize,
    /// How long a stream that is over waits for the device to end it too (RFC 6120 §4.4).
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub close_timeout: Duration,
    /// Most streams that are ended in a second when the node is drained and devices go to other edges.
    pub handovers_per_second_max: u32,
    /// Most bytes of those stanzas; beyond it the socket is not read.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub frames_bytes_max: usize,
    /// Bytes given to a device after which its session is told at once; otherwise it is told a little later.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub progress_bytes: usize,
    /// How long a shard may take to answer a login, bind or resumption. Then the device gets `temporary-auth-failure`, or an error
    /// of type `wait`.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub answer_timeout: Duration,
    /// How long a device may wait for its shard to get a leader. Then its socket is closed, so that it tries elsewhere; its session can be resumed
    /// when there is a leader. A device that waits for nothing keeps its socket for half of the time in which it could resume.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub orphan_timeout: Duration,
    /// How long an acknowledgement that a device asked for may wait for its stanzas to be accepted (XEP-0198 §4). Then it counts those
    /// that are, and another follows unasked when all are.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub acknowledge_timeout: Duration,
    /// Most bytes of presence and chat states that a device is spared at a time while it says that it is inactive (XEP-0352);
    /// beyond them it gets all that waits. Less than `session_credit_bytes`; 0 spares it nothing.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub held_bytes_max: usize,
    /// How long a device may say nothing at all until it is asked whether it is there, at the latest after half as long again: with a ping
    /// (XEP-0199), or `<r/>` where stream management is on. That finds connections which a proxy keeps alive, and programs that hang. `0s`: never.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub ping_after: Duration,
    /// How long it may take to answer, with whatever it says. Then its stream ends with `connection-timeout`, and its session waits to be resumed
    /// where that was agreed.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub ping_timeout: Duration,
}

impl Limits {
    /// The bounds of an edge.
    pub fn edge_limits(&self) -> EdgeLimits {
        EdgeLimits {
            frames_max: usize::from(self.edge.frames_max),
            frames_bytes_max: self.edge.frames_bytes_max,
            former_stanza_bytes_max: self.former.stanza,
            progress_bytes: self.edge.progress_bytes,
            answer_timeout: self.edge.answer_timeout,
            orphan_timeout: self.edge.orphan_timeout,
            acknowledge_timeout: self.edge.acknowledge_timeout,
            patience: self.before_auth.patience(),
            held_bytes_max: self.edge.held_bytes_max,
            probe_after: self.edge.probe_after,
            ping_after: self.edge.ping_after,
            ping_timeout: self.edge.ping_timeout,
        }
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

impl Edge {
    /// TLS sessions that are remembered.
    pub(crate) fn tls_sessions(&self) -> usize {
        count(self.tls_sessions_max)
    }
}

impl Default for Edge {
    fn default() -> Self {
        let limits = EdgeLimits::default();
        Self {
            frames_max: u8::try_from(limits.frames_max).unwrap_or(u8::MAX),
            connections_max: None,
            tls_sessions_max: 16_384,
            passwords_waiting_max: 4096,
            probe_after: limits.probe_after,
            lost_after: Duration::from_secs(180),
            unsent_bytes_max: 32 << 10,
            close_timeout: Duration::from_secs(2),
            handovers_per_second_max: 200,
            frames_bytes_max: limits.frames_bytes_max,
            progress_bytes: limits.progress_bytes,
            answer_timeout: limits.answer_timeout,
            orphan_timeout: limits.orphan_timeout,
            acknowledge_timeout: limits.acknowledge_timeout,
            held_bytes_max: limits.held_bytes_max,
            ping_after: limits.ping_after,
            ping_timeout: limits.ping_timeout,
        }
    }
}
