//! MQTT 3.1 and bridges.

use heronry_mqtt::{Connect, Dialect, Packet, Version};

use crate::frame;

#[test]
fn the_protocol_level_names_version_and_dialect() {
    for (protocol, version, is_3_1, is_bridge) in [
        (&b"\x06MQIsdp\x03"[..], Version::V3_1_1, true, false),
        (b"\x06MQIsdp\x83", Version::V3_1_1, true, true),
        (b"\x04MQTT\x04", Version::V3_1_1, false, false),
        (b"\x04MQTT\x84", Version::V3_1_1, false, true),
        (b"\x04MQTT\x85", Version::V5, false, true),
    ] {
        let connect = frame(&[&[0x10, protocol.len() as u8 + 1, 0], protocol].concat());
        assert_eq!(Version::of_connect(&connect), Some(version));
        assert_eq!(Dialect::of_connect(&connect), Dialect { is_3_1, is_bridge });
    }
}

#[test]
fn mqtt_3_1_may_have_stray_flags_and_end_before_its_password() {
    let connect = Connect {
        version: Version::V3_1_1,
        client_id: "c".into(),
        username: Some("u".into()),
        ..Connect::default()
    };
    let old = frame(b"\x10\x12\0\x06MQIsdp\x03\xc9\0\0\0\x01c\0\x01u");
    assert_eq!(Packet::decode(old, Version::V5), Ok(Packet::Connect(Box::new(connect))));
    assert!(Packet::decode(frame(b"\x10\x10\0\x04MQTT\x04\xc9\0\0\0\x01c\0\x01u"), Version::V5).is_err());
}

#[test]
fn mqtt_3_1_repeats_any_packet_with_dup() {
    let old = Dialect {
        is_3_1: true,
        is_bridge: false,
    };
    for bytes in [&b"\x6a\x02\0\x01"[..], b"\x8a\x06\0\x01\0\x01t\0", b"\x38\x03\0\x01t"] {
        let decode = |dialect: Dialect| Packet::decode(dialect.normalize(frame(bytes)), Version::V3_1_1);
        assert!(decode(old).is_ok() && decode(Dialect::default()).is_err(), "{bytes:x?}");
    }
}
