//! Differential tests: mqtt-protocol-core, an independent codec, reads the same bytes.

use heronry_mqtt::{Frame, Packet, Version};
use mqtt_protocol_core::mqtt::packet::{v3_1_1, v5_0};
use proptest::{prelude::*, sample::Index};

use crate::{encode, frame, generate::any_packet};

/// The frame as the other codec writes it after reading it; `None` when it refuses it.
fn rewritten(frame: &Frame, version: Version) -> Option<Vec<u8>> {
    macro_rules! parse {
        ($codec:ident) => {
            parse!($codec, 1 Connect, 2 Connack, 4 Puback, 5 Pubrec, 6 Pubrel, 7 Pubcomp, 8 Subscribe, 9 Suback,
                10 Unsubscribe, 11 Unsuback, 12 Pingreq, 13 Pingresp, 14 Disconnect)
        };
        ($codec:ident, $($kind:literal $name:ident),+) => {
            match frame.header >> 4 {
                $($kind => $codec::$name::parse(&frame.body).ok()?.0.to_continuous_buffer(),)+
                3 => $codec::Publish::parse(frame.header, frame.body[..].into()).ok()?.0.to_continuous_buffer(),
                _ => v5_0::Auth::parse(&frame.body).ok()?.0.to_continuous_buffer(),
            }
        };
    }
    Some(match version {
        Version::V3_1_1 => parse!(v3_1_1),
        Version::V5 => parse!(v5_0),
    })
}

/// Both codecs find the same values, so no two flags or fields are swapped in ours.
fn assert_same_fields(packet: &Packet, frame: &Frame) {
    match packet {
        Packet::Publish(ours) => {
            let (theirs, _) = v5_0::Publish::parse(frame.header, frame.body[..].into()).unwrap();
            assert_eq!(
                (ours.dup, ours.qos as u8, ours.retain),
                (theirs.dup(), theirs.qos() as u8, theirs.retain())
            );
            assert_eq!(
                (ours.topic.as_str(), ours.id),
                (theirs.topic_name(), theirs.packet_id().unwrap_or(0))
            );
            assert_eq!(ours.payload, theirs.payload().as_slice());
        }
        Packet::Connect(ours) => {
            let (theirs, _) = v5_0::Connect::parse(&frame.body).unwrap();
            assert_eq!(
                (ours.clean_start, ours.keep_alive),
                (theirs.clean_start(), theirs.keep_alive())
            );
            assert_eq!(
                (ours.client_id.as_str(), ours.password.as_deref()),
                (theirs.client_id(), theirs.password())
            );
            assert_eq!(
                ours.will
                    .as_ref()
                    .map(|will| (will.topic.as_str(), will.qos as u8, will.retain)),
                theirs
                    .will_topic()
                    .map(|topic| (topic, theirs.will_qos() as u8, theirs.will_retain()))
            );
        }
        Packet::Subscribe(ours) => {
            let (theirs, _) = v5_0::Subscribe::parse(&frame.body).unwrap();
            let (ours, theirs) = (ours.filters[0].1, theirs.entries()[0].sub_opts());
            assert_eq!(
                (
                    ours.qos as u8,
                    ours.no_local,
                    ours.retain_as_published,
                    ours.retain_handling as u8
                ),
                (theirs.qos() as u8, theirs.nl(), theirs.rap(), theirs.rh() as u8)
            );
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    #[test]
    fn the_other_codec_reads_what_ours_writes((version, packet) in any_packet()) {
        let bytes = encode(&packet, version);
        let frame = frame(&bytes);
        prop_assert_eq!(rewritten(&frame, version), Some(bytes));
        if version == Version::V5 {
            assert_same_fields(&packet, &frame);
        }
    }

    /// Only packets without reason codes are compared, because ours takes any code.
    #[test]
    fn a_damaged_packet_that_ours_accepts_means_the_same_to_the_other(
        (version, packet) in any_packet(), at: Index, bit in 0..9_u8,
    ) {
        let mut damaged = frame(&encode(&packet, version));
        let mut body = damaged.body.to_vec();
        let at = at.index(body.len().min(200) + 1);
        match body.get_mut(at) {
            Some(byte) if bit < 8 => *byte ^= 1 << bit,
            _ => body.truncate(at),
        }
        damaged.body = body.into();
        // The other codec knows no bridges.
        prop_assume!(heronry_mqtt::Dialect::of_connect(&damaged) == Default::default());
        let version = Version::of_connect(&damaged).unwrap_or(version);
        if let Ok(ours @ (Packet::Connect(_) | Packet::Publish(_) | Packet::Subscribe(_) | Packet::Unsubscribe(_))) =
            Packet::decode(damaged.clone(), version)
        {
            prop_assert_eq!(rewritten(&damaged, version), Some(encode(&ours, version)));
        }
    }
}
