//! `[limits.mqtt]`: sessions and topics of MQTT.

use std::time::Duration;

use heronry_broker::mqtt;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::super::units;
use super::{count, number};

/// `[limits.mqtt]`: what cores keep for MQTT clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MqttLimits {
    /// Client identifiers of one account that have a session, connected or not; beyond it CONNECT gets *Quota exceeded*.
    pub sessions_per_account_max: u32,
    /// Subscriptions of one session; beyond it a filter gets *Quota exceeded*.
    pub subscriptions_max: u32,
    /// How long a session outlives its connection at most; also the lifetime of a persistent session of MQTT 3.1.1.
    #[serde(with = "units::duration")]
    #[schemars(with = "units::Time")]
    pub session_expiry_max: Duration,
    /// Messages with QoS 1 and 2 that wait on disk for one session; beyond it new ones are dropped and counted as `mqtt-queue-full`.
    /// Follows `limits.payload_bytes_max`, if 16 payloads are more.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub queue_bytes_max: usize,
    /// Unacknowledged deliveries to one client, unless its Receive Maximum is lower; the others wait in its queue.
    pub in_flight_max: u16,
    /// Messages with QoS 0 under way from one shard to another or to an edge; beyond it they are dropped and counted as `mqtt-behind`.
    /// Follows `limits.payload_bytes_max`, if 16 payloads are more.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub qos0_bytes_max: usize,
    /// Memory of each shard for the rights and the last QoS 0 value of topics; beyond it topics are evicted.
    #[serde(with = "units::bytes")]
    #[schemars(with = "units::Bytes")]
    pub topic_cache_bytes: usize,
}

impl MqttLimits {
    pub(super) fn limits(&self, payload_bytes_max: usize) -> mqtt::Limits {
        mqtt::Limits {
            payload_bytes_max,
            sessions_per_account_max: count(self.sessions_per_account_max),
            subscriptions_max: self.subscriptions_max,
            session_expiry_max: u32::try_from(self.session_expiry_max.as_secs()).unwrap_or(u32::MAX),
            queue_bytes_max: self.queue_bytes_max,
            in_flight_max: self.in_flight_max,
            qos0_bytes_max: self.qos0_bytes_max,
            topic_cache_bytes: self.topic_cache_bytes,
        }
    }
}

impl Default for MqttLimits {
    fn default() -> Self {
        let limits = mqtt::Limits::default();
        Self {
            sessions_per_account_max: number(limits.sessions_per_account_max),
            subscriptions_max: limits.subscriptions_max,
            session_expiry_max: Duration::from_secs(limits.session_expiry_max.into()),
            queue_bytes_max: limits.queue_bytes_max,
            in_flight_max: limits.in_flight_max,
            qos0_bytes_max: limits.qos0_bytes_max,
            topic_cache_bytes: limits.topic_cache_bytes,
        }
    }
}
