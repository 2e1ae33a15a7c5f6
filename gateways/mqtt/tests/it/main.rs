//! The codec against itself, against bad input, and against mqtt-protocol-core.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod dialects;
mod differential;
mod generate;
mod packets;

use heronry_mqtt::{Error, Frame, Framer, Packet, Reason, Text, Version};
use proptest::{collection::vec, prelude::*};

const BYTES_MAX: usize = 1 << 20;

fn encode(packet: &Packet, version: Version) -> Vec<u8> {
    let mut bytes = Vec::new();
    packet.encode(version, &mut bytes);
    bytes
}

/// The frames in `bytes`, which arrive in pieces of `cut`.
fn frames(bytes: &[u8], cut: usize) -> Result<Vec<Frame>, Error> {
    let (mut framer, mut frames) = (Framer::default(), Vec::new());
    for mut input in bytes.chunks(cut) {
        while !input.is_empty() {
            frames.extend(framer.next(&mut input, BYTES_MAX)?);
        }
    }
    Ok(frames)
}

fn frame(bytes: &[u8]) -> Frame {
    frames(bytes, bytes.len()).unwrap().remove(0)
}

proptest! {
    #[test]
    fn packets_survive_any_fragmentation((version, packet) in generate::any_packet(), cut in 1..300_usize) {
        let bytes = encode(&packet, version);
        if let Packet::Publish(publish) = &packet {
            prop_assert_eq!(publish.size(version), bytes.len());
        }
        let decoded: Vec<_> = frames(&bytes.repeat(3), cut)?.into_iter().map(|frame| Packet::decode(frame, version)).collect();
        prop_assert_eq!(decoded, vec![Ok(packet); 3]);
    }

    #[test]
    fn random_bytes_mean_the_same_however_they_arrive(bytes in vec(any::<u8>(), 1..400)) {
        prop_assert_eq!(frames(&bytes, 1), frames(&bytes, bytes.len()));
    }
}

#[test]
fn a_packet_above_the_limit_is_refused_by_its_header() {
    let next = |bytes_max| Framer::default().next(&mut &b"\x30\x80\x01"[..], bytes_max);
    assert_eq!(next(131), Ok(None));
    assert_eq!(next(130).unwrap_err().reason, Reason::PACKET_TOO_LARGE);
    for at in 0..3 {
        let (mut framer, (mut first, mut rest)) = (Framer::default(), b"\x30\x80\x01".split_at(at));
        assert!(framer.next(&mut first, 130).is_ok() && framer.next(&mut rest, 130).is_err());
        assert_eq!(framer.refused_bytes(rest), 131);
    }
    for length in [&b"\x30\xff\xff\xff\xff"[..], b"\x30\x80\x00"] {
        assert_eq!(frames(length, 1).unwrap_err().reason, Reason::MALFORMED_PACKET);
    }
}

#[test]
fn bad_packets_get_their_reason_codes() {
    let (malformed, protocol) = (Reason::MALFORMED_PACKET, Reason::PROTOCOL_ERROR);
    let cases: &[(&str, u8, &[u8], Reason)] = &[
        ("type 0", 0x00, b"", malformed),
        (
            "MQTT 3.1",
            0x10,
            b"\0\x06MQIsdp\x02",
            Reason::UNSUPPORTED_PROTOCOL_VERSION,
        ),
        ("reserved connect flag", 0x10, b"\0\x04MQTT\x04\x01\0\0\0\0", malformed),
        (
            "will QoS without a will",
            0x10,
            b"\0\x04MQTT\x04\x08\0\0\0\0",
            malformed,
        ),
        ("QoS 3", 0x36, b"\0\x01a\0\x01\0", malformed),
        ("DUP with QoS 0", 0x38, b"\0\x01a\0", malformed),
        ("wildcard in a name", 0x30, b"\0\x01#\0", Reason::TOPIC_NAME_INVALID),
        ("no topic", 0x30, b"\0\0\0", protocol),
        ("U+0000", 0x30, b"\0\x01\0\0", malformed),
        ("surrogate", 0x30, b"\0\x03\xed\xa0\x80\0", malformed),
        ("identifier 0", 0x32, b"\0\x01a\0\0\0", protocol),
        ("alias 0", 0x30, b"\0\x01a\x03\x23\0\0", Reason::TOPIC_ALIAS_INVALID),
        ("property twice", 0x30, b"\0\x01a\x04\x01\0\x01\0", protocol),
        ("misplaced property", 0x30, b"\0\x01a\x02\x25\0", malformed),
        ("flags of SUBSCRIBE", 0x80, b"\0\x01\0\0\x01a\0", malformed),
        ("no filter", 0x82, b"\0\x01\0", protocol),
        ("bad filter", 0x82, b"\0\x01\0\0\x02a#\0", Reason::TOPIC_FILTER_INVALID),
        ("shared with No Local", 0x82, b"\0\x01\0\0\x0a$share/g/a\x04", protocol),
        ("trailing byte", 0xc0, b"\0", malformed),
    ];
    for &(name, header, body, reason) in cases {
        let decoded = Packet::decode(
            Frame {
                header,
                body: body.into(),
            },
            Version::V5,
        );
        assert_eq!(decoded.map_err(|error| error.reason), Err(reason), "{name}");
    }
}

#[test]
fn a_string_is_cut_to_what_fits() {
    assert_eq!(Text::from("é".repeat(40_000)).as_str().len(), 65_534);
    assert_eq!(Text::from("a\0b").as_str(), "a");
}
