//! Dialects: MQTT 3.1, and the protocol level with which a broker connects as a bridge.

use bytes::Bytes;

use crate::field::Field;
use crate::packet::{flag, kind};
use crate::{Error, Frame, Reason, Version};

/// The bit that mosquitto and VerneMQ add to the protocol level of a bridge.
const BRIDGE: u8 = 0x80;

/// How a connection differs from the [`Version`] in which its packets are read and written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dialect {
    /// MQTT 3.1 (`MQIsdp`). Its packets are those of 3.1.1, but unused flags may have any value, and CONNACK has no
    /// Session Present.
    pub is_3_1: bool,
    /// The client is a bridge. It expects No Local and Retain As Published, which it cannot ask for before MQTT 5.
    pub is_bridge: bool,
}

impl Dialect {
    /// The dialect that a CONNECT names; none for an unknown protocol.
    pub fn of_connect(frame: &Frame) -> Self {
        read_protocol(&mut frame.body.clone()).map_or_else(|_| Self::default(), |(_, dialect)| dialect)
    }

    /// The frame with the flags that its version prescribes. MQTT 3.1 §2.1 has DUP on every packet that is sent again.
    pub fn normalize(self, mut frame: Frame) -> Frame {
        if self.is_3_1 {
            frame.header = match frame.header >> 4 {
                kind::PUBLISH if frame.header & flag::QOS == 0 => frame.header & !flag::DUP,
                kind::PUBLISH => frame.header,
                kind => kind::header(kind),
            };
        }
        frame
    }
}

/// Reads the protocol name and level (§3.1.2.1, §3.1.2.2).
pub(crate) fn read_protocol(input: &mut Bytes) -> Result<(Version, Dialect), Error> {
    let (name, level) = (Bytes::read(input)?, u8::read(input)?);
    let (version, is_3_1) = match (&name[..], level & !BRIDGE) {
        (b"MQIsdp", 3) => (Version::V3_1_1, true),
        (b"MQTT", 4) => (Version::V3_1_1, false),
        (b"MQTT", 5) => (Version::V5, false),
        (b"MQTT" | b"MQIsdp", _) => {
            return Err(Error::new(
                Reason::UNSUPPORTED_PROTOCOL_VERSION,
                "use MQTT 3.1, 3.1.1 or 5",
            ));
        }
        _ => return Err(Error::malformed("the protocol is not MQTT")),
    };
    let is_bridge = level & BRIDGE != 0;
    Ok((version, Dialect { is_3_1, is_bridge }))
}
