//! What Heronry's gateways and edges add to MQTT between them (`docs/decisions/0028-gateways.md`).
//!
//! A gateway logs in by XMPP and binds [`RESOURCE`]. The answer is the last XML on that connection: CONNECT follows,
//! without credentials.

/// The resource whose binding makes a gateway's connection one of MQTT.
pub const RESOURCE: &str = "mqtt";

/// A user property of CONNACK: how many unacknowledged messages the session is sent.
pub const WINDOW: &str = "heronry-window";

/// The last user property of each PUBLISH: `STAMP ORIGIN`.
///
/// The stamp is when the message was queued, in microseconds since the Unix epoch. It ascends within a session, and is
/// 0 with QoS 0. The origin is a text that is the same when the message is sent again.
pub const DELIVERY: &str = "heronry-delivery";
