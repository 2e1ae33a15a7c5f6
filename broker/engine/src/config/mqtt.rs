//! Limits of MQTT sessions and topics, each with what happens when it is reached.

use heronry_units as units;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `[limits.mqtt]`: what cores keep for MQTT clients.
///
/// The comments of its keys are the text of `docs/reference/configuration.md`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename = "MqttLimits")]
pub struct Limits {
    /// Client identifiers of one account that have a session, connected or not; beyond it CONNECT gets *Quota exceeded*.
    #[serde(with = "units::U32")]
    pub sessions_per_account_max: usize,
    /// Idle sessions that each shard keeps in memory; beyond it those that were not used lately are only on disk, and are read again when
    /// they are needed. Sessions with unfinished work stay in any case. With 0 a session leaves memory as soon as it is idle.
    #[serde(with = "units::U32")]
    pub awake_sessions_max: usize,
    /// Subscriptions of one session; beyond it a filter gets *Quota exceeded*.
    pub subscriptions_max: u32,
    /// How long a session outlives its connection at most; also the lifetime of a persistent session of MQTT 3.1.1.
    #[serde(with = "units::Seconds")]
    pub session_expiry_max: u32,
    /// Messages with QoS 1 and 2 that wait on disk for one session; beyond it new ones are dropped and counted as `mqtt-queue-full`.
    /// Follows `limits.payload_bytes_max`, if 16 payloads are more.
    #[serde(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// Unacknowledged deliveries to one client, unless its Receive Maximum is lower; the others wait in its queue.
    pub in_flight_max: u16,
    /// Messages with QoS 0 under way from one shard to another or to an edge; beyond it they are dropped and counted as `mqtt-behind`.
    /// Follows `limits.payload_bytes_max`, if 16 payloads are more.
    #[serde(with = "units::Bytes")]
    pub qos0_bytes_max: usize,
    /// Memory of each shard for the rights and the last QoS 0 value of topics; beyond it topics are evicted. The leases
    /// that a shard grants, and those that it holds, may each take as much again; beyond it a publish asks its topic.
    /// So may the subscriptions that are in memory; the others are read from disk.
    #[serde(with = "units::Bytes")]
    pub topic_cache_bytes: usize,
    /// Bytes of a message's payload: `limits.payload_bytes_max`. Beyond: *Quota exceeded*.
    #[serde(skip)]
    pub payload_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            payload_bytes_max: heronry_xmpp::xep::payload::BYTES_MAX_DEFAULT,
            sessions_per_account_max: 100_000,
            awake_sessions_max: 65_536,
            subscriptions_max: 50_000,
            session_expiry_max: 90 * 24 * 3600,
            queue_bytes_max: 64 << 20,
            in_flight_max: 64,
            qos0_bytes_max: 64 << 20,
            topic_cache_bytes: 4 << 20,
        }
    }
}
