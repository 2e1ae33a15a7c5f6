//! Edge configuration: what all connections of a listener share, their limits and timeouts.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use heronry_xmpp::stanza::{Parsed, Stanza};
use heronry_xmpp::xml::{StreamPrefixes, XmlError};

use crate::link::Conn;
use crate::sizes::Bound;
use heronry_xmpp::stream::{NegotiationPhase, ResponderConfig};

/// What an edge's connections share.
#[derive(Clone)]
pub struct Config {
    /// How streams are negotiated.
    pub responder: Arc<ResponderConfig>,
    /// Bounds.
    pub limits: EdgeLimits,
    /// Where devices are asked to come back to when their connection breaks: `host:port` (XEP-0198 §5). `None`: anywhere.
    pub location: Option<Box<str>>,
}

/// Bounds on what an edge does and keeps for one connection.
#[derive(Clone, Debug)]
pub struct EdgeLimits {
    /// Frames that are not accepted yet. Full: the socket is not read. At most 32.
    pub frames_max: usize,
    /// Bytes of those frames. Full: the socket is not read.
    pub frames_bytes_max: usize,
    /// Bytes of a stanza or MQTT packet below [`crate::levels::SIZES`]. A larger one is refused.
    pub former_stanza_bytes_max: usize,
    /// Bytes released before the shard is told at once; a tick tells it otherwise.
    pub progress_bytes: usize,
    /// How long the device may take for each part of a negotiation.
    pub patience: Patience,
    /// How long a shard may take to answer a request of the negotiation. Then: `temporary-auth-failure`, or a bind or resume
    /// error of type wait.
    pub answer_timeout: Duration,
    /// How long a device may wait for its shard when nobody leads it. Then its socket is closed, to try elsewhere. A device that waits for
    /// nothing and could go on with its session elsewhere keeps its socket for half of the time in which it could.
    pub orphan_timeout: Duration,
    /// How long an acknowledgement the device asked for may wait for frames to be accepted (XEP-0198 §4).
    pub acknowledge_timeout: Duration,
    /// Bytes of presence and chat states that came while a device is inactive and wait until it is not (XEP-0352); less than the
    /// credit of a session. Full: everything is written, and waiting begins anew. 0: nothing waits.
    pub held_bytes_max: usize,
    /// How long nothing may be said on a stream, by neither side, until it carries a space (RFC 6120 §4.6.1): then the device's operating system
    /// acknowledges it, or the connection turns out to be lost. Zero: for ever.
    pub probe_after: Duration,
    /// How long a device may say nothing, not even white space, until it is asked whether it is there (XEP-0199; `<r/>` under XEP-0198).
    /// Zero: for ever.
    pub ping_after: Duration,
    /// How long it may take to answer. Then its stream ends, and its session may be resumed.
    pub ping_timeout: Duration,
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
            former_stanza_bytes_max: crate::sizes::FORMER_STANZA_BYTES,
            progress_bytes: 16 << 10,
            patience: Patience::default(),
            answer_timeout: Duration::from_secs(5),
            orphan_timeout: Duration::from_secs(30),
            acknowledge_timeout: Duration::from_secs(1),
            held_bytes_max: 32 << 10,
            probe_after: Duration::from_secs(10 * 60),
            ping_after: Duration::from_secs(20 * 60),
            ping_timeout: Duration::from_secs(60),
        }
    }
}

/// How long a device may take for each part of a negotiation, however many bytes it sends meanwhile. Then, or a little later
/// ([`Patience::staggered`]), it gets `connection-timeout` (RFC 6120 §4.9.3.4).
#[derive(Clone, Copy, Debug)]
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
    /// How long this connection may take: up to an eighth longer than `time`. Those that came together are not all ended together then, for
    /// that would take long enough to be noticed by others.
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
