//! Fuzz target: the bytes of a connection, from its CONNECT on.

use heronry_mqtt::{Dialect, Packet, Version};

use crate::{encode, frame, frames};

/// Any bytes are framed alike however they arrive, and a packet that is read means the same when it is written again.
#[test]
fn fuzz_connection() {
    bolero::check!().for_each(|bytes: &[u8]| {
        let whole = frames(bytes, bytes.len().max(1));
        assert_eq!(frames(bytes, 3), whole);
        let whole = whole.unwrap_or_default();
        let version = whole.first().and_then(Version::of_connect).unwrap_or_default();
        let dialect = whole.first().map(Dialect::of_connect).unwrap_or_default();
        for next in whole {
            if let Ok(packet) = Packet::decode(dialect.normalize(next), version) {
                let again = Packet::decode(frame(&encode(&packet, version)), version).unwrap();
                assert_eq!(encode(&again, version), encode(&packet, version));
            }
        }
    });
}
