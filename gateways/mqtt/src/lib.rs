//! MQTT 3.1.1 and 5 packets, without I/O, for servers and clients. MQTT 3.1 is a [`Dialect`] of 3.1.1.
//!
//! A [`Framer`] cuts a byte stream into frames, [`Packet::decode`] checks and reads one, and [`Packet::encode`] writes
//! one. Both versions share the types of MQTT 5; what 3.1.1 lacks is left out on the wire. Section numbers refer to the
//! OASIS standard MQTT Version 5.0.
//!
//! ```
//! use heronry_mqtt::{Framer, Packet, Publish, Version};
//!
//! let packet = Packet::Publish(Publish {
//!     topic: "plant/7/temp".into(),
//!     payload: "21.5".into(),
//!     ..Publish::default()
//! });
//! let mut bytes = Vec::new();
//! packet.encode(Version::V5, &mut bytes);
//!
//! let frame = Framer::default().next(&mut &bytes[..], 1024)?.expect("a whole packet");
//! assert_eq!(Packet::decode(frame, Version::V5)?, packet);
//! # Ok::<(), heronry_mqtt::Error>(())
//! ```

mod decode;
mod dialect;
mod encode;
mod field;
mod framer;
pub mod gateway;
mod packet;
mod property;
mod reason;
pub mod relay;
pub mod topic;

pub use dialect::Dialect;
pub use field::Text;
pub use framer::{Frame, Framer};
pub use packet::{
    Ack, ConnAck, Connect, Outcome, Packet, Publish, QoS, RetainHandling, SubAck, Subscribe, SubscriptionOptions,
    Unsubscribe, Version, Will,
};
pub use property::{Properties, Property};
pub use reason::{Error, Reason};
