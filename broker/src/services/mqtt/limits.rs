//! Limits of MQTT sessions and topics, each with what happens when it is reached.

/// Bounds on what shards keep for MQTT.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Bytes of a message's payload. Beyond: *Quota exceeded*.
    pub payload_bytes_max: usize,
    /// Sessions of one account, connected or not. Beyond: CONNECT gets *Quota exceeded*.
    pub sessions_per_account_max: usize,
    /// Subscriptions of one session. Beyond: the filter gets *Quota exceeded*.
    pub subscriptions_max: u32,
    /// Seconds that a session outlives its connection at most. A client that asks for more is granted this.
    pub session_expiry_max: u32,
    /// Bytes of messages that wait for one session. Beyond: new ones are dropped and counted.
    pub queue_bytes_max: usize,
    /// Unacknowledged deliveries to one client, unless its Receive Maximum is lower. Beyond: they wait in its queue.
    pub in_flight_max: u16,
    /// Bytes of messages with QoS 0 under way from one shard to another or to an edge. Beyond: they are dropped and counted.
    pub qos0_bytes_max: usize,
    /// Bytes that one shard caches of topics: their rights and their last value with QoS 0. Beyond: others are evicted.
    pub topic_cache_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            payload_bytes_max: heronry_xmpp::xep::payload::BYTES_MAX_DEFAULT,
            sessions_per_account_max: 100_000,
            subscriptions_max: 50_000,
            session_expiry_max: 90 * 24 * 3600,
            queue_bytes_max: 64 << 20,
            in_flight_max: 64,
            qos0_bytes_max: 64 << 20,
            topic_cache_bytes: 4 << 20,
        }
    }
}
