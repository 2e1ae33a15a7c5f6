//! Edge configuration: what all connections of a listener share, their limits and timeouts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use heronry_units as units;
use heronry_xmpp::stanza::{Parsed, Stanza};
use heronry_xmpp::xml::{StreamPrefixes, XmlError};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use heronry_broker_engine::link::Conn;
use heronry_broker_engine::sizes::Bound;
use heronry_xmpp::stream::{NegotiationPhase, ResponderConfig};

/// What an edge's connections share.
#[derive(Clone)]
pub struct Config {
    /// How streams are negotiated.
    pub responder: Arc<ResponderConfig>,
    /// Bounds.
    pub limits: EdgeLimits,
    /// Where devices are asked to come back to when their connection breaks: `host:port` (XEP-0198 §5). `None`:
    /// anywhere.
    pub location: Option<Box<str>>,
}

/// `[limits.edge]`: what an edge does and keeps for one connection.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`. The node enforces those about sockets, TLS and
/// passwords.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "Edge")]
pub struct EdgeLimits {
    /// Most stanzas of a device that are not accepted yet, at most 32; beyond it the socket is not read.
    #[serde(with = "units::U8")]
    pub frames_max: usize,
    /// Most connections; the next is closed at once. When not set: as many as the process may have open files, less those
    /// that it needs for other things.
    pub connections_max: Option<u32>,
    /// TLS sessions that are remembered for resumption, each for once; the oldest is forgotten for the next.
    pub tls_sessions_max: u32,
    /// Most passwords (of PLAIN, of new accounts) that wait to be hashed; the next gets `resource-constraint`.
    pub passwords_waiting_max: u32,
    /// How long nothing may go over a connection until a space does (RFC 6120 §4.6.1), which is no stanza: the device's operating system has to
    /// acknowledge it. `0s`: for ever.
    #[serde(with = "units::Time", rename = "keepalive_after", alias = "probe_after")]
    pub probe_after: Duration,
    /// How long the device's operating system may take to acknowledge that, or anything else; then the connection is lost. Meanwhile it is sent again
    /// and again, so a packet that is lost does no harm. `0s`: as long as this operating system is ready to wait.
    #[serde(with = "units::Time", rename = "tcp_user_timeout", alias = "lost_after")]
    pub lost_after: Duration,
    /// Most bytes that the operating system takes for a device before it can send them, which is most of the memory of its own that a device costs
    /// that reads nothing. `0`: as many as it is set to (`net.ipv4.tcp_notsent_lowat`), which may be megabytes.
    #[serde(with = "units::Bytes")]
    pub unsent_bytes_max: usize,
    /// How long a stream that is over waits for the device to end it too (RFC 6120 §4.4).
    #[serde(with = "units::Time")]
    pub close_timeout: Duration,
    /// Most streams that are ended in a second when the node is drained and devices go to other edges.
    pub handovers_per_second_max: u32,
    /// Most bytes of those stanzas; beyond it the socket is not read.
    #[serde(with = "units::Bytes")]
    pub frames_bytes_max: usize,
    /// Bytes given to a device after which its session is told at once; otherwise it is told a little later.
    #[serde(with = "units::Bytes")]
    pub progress_bytes: usize,
    /// How long a shard may take to answer a login, bind or resumption. Then the device gets `temporary-auth-failure`, or an error
    /// of type `wait`.
    #[serde(with = "units::Time")]
    pub answer_timeout: Duration,
    /// How long a message may wait in queues until its shard has evaluated it. Beyond it the edge reads busy connections in
    /// turns and lets logins wait, so that quiet devices keep their service. Commits and the delay of links do not count.
    /// With `limits.shard.commit_queue_min` below its default only logins wait, and shards refuse writes instead. `0s`: nobody waits.
    #[serde(with = "units::Time")]
    pub shard_delay_target: Duration,
    /// How long a device may wait for a shard that has no leader, or that neither answers nor reports progress. Then its socket is closed, so that it tries elsewhere; its session can be resumed
    /// when there is a leader. A device that waits for nothing keeps its socket for half of the time in which it could resume.
    #[serde(with = "units::Time")]
    pub orphan_timeout: Duration,
    /// How long an acknowledgement that a device asked for may wait for its stanzas to be accepted (XEP-0198 §4). Then it counts those
    /// that are, and another follows unasked when all are.
    #[serde(with = "units::Time")]
    pub acknowledge_timeout: Duration,
    /// Most bytes of presence and chat states that a device is spared at a time while it says that it is inactive (XEP-0352);
    /// beyond them it gets all that waits. Less than `session_credit_bytes`; 0 spares it nothing.
    #[serde(with = "units::Bytes")]
    pub held_bytes_max: usize,
    /// How long a device may say nothing at all until it is asked whether it is there, at the latest after half as long again: with a ping
    /// (XEP-0199), or `<r/>` where stream management is on. That finds connections which a proxy keeps alive, and programs that hang. `0s`: never.
    #[serde(with = "units::Time")]
    pub ping_after: Duration,
    /// How long it may take to answer, with whatever it says. Then its stream ends with `connection-timeout`, and its session waits to be resumed
    /// where that was agreed.
    #[serde(with = "units::Time")]
    pub ping_timeout: Duration,
    /// Bytes of a stanza or MQTT packet below [`heronry_broker_engine::levels::SIZES`]. A larger one is refused.
    #[serde(skip)]
    pub former_stanza_bytes_max: usize,
    /// How long the device may take for each part of a negotiation.
    #[serde(skip)]
    pub patience: Patience,
}

impl Config {
    /// Reads a top-level element of an authenticated stream, within what the cluster's feature level allows.
    pub(super) fn parse(&self, frame: Bytes, prefixes: &StreamPrefixes) -> Result<Parsed, XmlError> {
        let (limits, former) = (&self.responder.limits_after_auth, self.limits.former_stanza_bytes_max);
        let bytes = frame.len();
        if bytes <= former {
            return Stanza::parse(frame, limits, prefixes);
        }
        let level = self.responder.feature_level.load(Ordering::Relaxed);
        let bound = Bound::stanza(limits.stanza_bytes_max, former, level);
        Ok(bound.applied_to(Stanza::parse(frame, limits, prefixes)?, bytes))
    }
}

impl Default for EdgeLimits {
    fn default() -> Self {
        Self {
            frames_max: 32,
            frames_bytes_max: 32 << 10,
            former_stanza_bytes_max: heronry_broker_engine::sizes::FORMER_STANZA_BYTES,
            progress_bytes: 16 << 10,
            patience: Patience::default(),
            answer_timeout: Duration::from_secs(5),
            shard_delay_target: Duration::from_millis(20),
            orphan_timeout: Duration::from_secs(30),
            acknowledge_timeout: Duration::from_secs(1),
            held_bytes_max: 32 << 10,
            probe_after: Duration::from_secs(10 * 60),
            ping_after: Duration::from_secs(20 * 60),
            ping_timeout: Duration::from_secs(60),
            connections_max: None,
            tls_sessions_max: 16_384,
            passwords_waiting_max: 4096,
            lost_after: Duration::from_secs(180),
            unsent_bytes_max: 32 << 10,
            close_timeout: Duration::from_secs(2),
            handovers_per_second_max: 200,
        }
    }
}

/// How long a device may take for each part of a negotiation, however many bytes it sends meanwhile. Then, or a little
/// later ([`Patience::staggered`]), it gets `connection-timeout` (RFC 6120 §4.9.3.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// For a stream header.
    pub header: Duration,
    /// For a TLS handshake. Nothing is said when it is over: there is no stream to say it on.
    pub handshake: Duration,
    /// From the features to the beginning of TLS or of an authentication.
    pub features: Duration,
    /// For each answer in an authentication.
    pub step: Duration,
    /// From authentication to a request for a session.
    pub binding: Duration,
}

impl Default for Patience {
    fn default() -> Self {
        Self {
            header: Duration::from_secs(10),
            handshake: Duration::from_secs(10),
            features: Duration::from_secs(20),
            // A small device may need long to derive its keys.
            step: Duration::from_secs(20),
            binding: Duration::from_secs(15),
        }
    }
}

impl Patience {
    /// How long this connection may take: up to an eighth longer than `time`. Those that came together are not all
    /// ended together then, for that would take long enough to be noticed by others.
    pub fn staggered(time: Duration, conn: Conn) -> Duration {
        const STEPS: u64 = 64;
        time + time * (conn.0 % STEPS) as u32 / (STEPS as u32 * 8)
    }

    pub(super) fn with(&self, phase: NegotiationPhase) -> Option<Duration> {
        match phase {
            NegotiationPhase::Header => Some(self.header),
            NegotiationPhase::Handshake => Some(self.handshake),
            NegotiationPhase::Features => Some(self.features),
            NegotiationPhase::Step => Some(self.step),
            NegotiationPhase::Binding => Some(self.binding),
            // Those have deadlines of their own.
            NegotiationPhase::Ours => None,
        }
    }
}
