//! `[limits.federation]`: queues and streams for other servers.

use std::time::Duration;

use heronry_broker::federation::QueueLimits;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::{
    problem::{Problem, require},
    units,
};
use super::{count, number};

/// The longest of the times.
const TIME_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

/// `[limits.federation]`: queues and streams for other servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Federation {
    /// Largest stanza to another server; a larger one gets `policy-violation`. The default is what most servers take:
    /// they end the stream over more. Raise it where all partners take larger ones.
    #[serde(with = "units::Bytes")]
    pub stanza_bytes_max: usize,
    /// Stanzas that wait for one remote domain; further ones get `resource-constraint`.
    #[serde(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// The same for all remote domains of one shard. A domain that has a stream may always fill its window.
    #[serde(with = "units::Bytes")]
    pub shard_queue_bytes_max: usize,
    /// Domain pairs of one shard; stanzas for further ones get `resource-constraint`.
    pub shard_pairs_max: u32,
    /// Stanzas on one stream that the remote server has not acknowledged; further ones wait.
    #[serde(with = "units::Bytes")]
    pub window_bytes: usize,
    /// How long a stanza may wait for the remote server; then its sender gets `remote-server-timeout`.
    #[serde(with = "units::Time")]
    pub queue_timeout: Duration,
    /// The longest pause between two attempts to reach a domain.
    #[serde(with = "units::Time")]
    pub retry_max: Duration,
    /// How long a TCP connection or a POSH check may take.
    #[serde(with = "units::Time")]
    pub connect_timeout: Duration,
    /// How long an outgoing stream may take to authenticate; then the next server is tried. An incoming one has twice as long.
    #[serde(with = "units::Time")]
    pub negotiation_timeout: Duration,
    /// How long a stream may carry no stanza; then it is closed.
    #[serde(with = "units::Time")]
    pub idle_timeout: Duration,
    /// Outgoing streams and attempts of one edge; stanzas for further pairs wait.
    pub outgoing_streams_max: u16,
    /// Dialback keys that one edge checks at a time; further claims get `remote-server-timeout`.
    pub verifications_max: u16,
    /// Domain pairs on one incoming stream; further claims get `resource-constraint`.
    pub stream_pairs_max: u16,
    /// Incoming streams of one remote domain; further ones end with `resource-constraint`.
    pub domain_streams_max: u16,
    /// Stanzas that one remote domain may send to one edge in a minute, over all its streams; beyond it they are read later. Needs `limits.rate.enabled`.
    pub domain_stanzas_per_minute: u32,
    /// The same in bytes.
    #[serde(with = "units::Bytes")]
    pub domain_bytes_per_minute: usize,
}

impl Federation {
    /// The bounds of a shard's queues.
    pub(crate) fn queue_limits(&self) -> QueueLimits {
        QueueLimits {
            stanza_bytes_max: self.stanza_bytes_max,
            domain_bytes_max: self.queue_bytes_max,
            shard_bytes_max: self.shard_queue_bytes_max,
            pairs_max: count(self.shard_pairs_max),
            domain_streams_max: self.domain_streams_max.into(),
            window_bytes: self.window_bytes,
            timeout: self.queue_timeout,
            retry_max: self.retry_max,
        }
    }

    /// Refuses values with which no stream could work, with the key and the problem.
    pub(in super::super) fn check(&self) -> Result<(), Problem> {
        for (key, time) in [
            ("limits.federation.queue_timeout", self.queue_timeout),
            ("limits.federation.retry_max", self.retry_max),
            ("limits.federation.connect_timeout", self.connect_timeout),
            ("limits.federation.negotiation_timeout", self.negotiation_timeout),
            ("limits.federation.idle_timeout", self.idle_timeout),
        ] {
            let problem = "must be more than `0s` and at most `30d`";
            require(!time.is_zero() && time <= TIME_MAX, key, problem)?;
        }
        // A stream recognizes the repeats of 4096 stanzas, and each counts at least 256 bytes.
        let is_window = (1..=1 << 20).contains(&self.window_bytes);
        let problem = "must be more than 0 and at most `1MiB`";
        require(is_window, "limits.federation.window_bytes", problem)
    }
}

impl Default for Federation {
    fn default() -> Self {
        let queue = QueueLimits::default();
        Self {
            stanza_bytes_max: queue.stanza_bytes_max,
            queue_bytes_max: queue.domain_bytes_max,
            shard_queue_bytes_max: queue.shard_bytes_max,
            shard_pairs_max: number(queue.pairs_max),
            window_bytes: queue.window_bytes,
            queue_timeout: queue.timeout,
            retry_max: queue.retry_max,
            connect_timeout: Duration::from_secs(5),
            negotiation_timeout: Duration::from_secs(15),
            idle_timeout: Duration::from_secs(600),
            outgoing_streams_max: 4096,
            verifications_max: 256,
            stream_pairs_max: 64,
            domain_streams_max: 64,
            domain_stanzas_per_minute: 1_200_000,
            domain_bytes_per_minute: 1 << 30,
        }
    }
}
