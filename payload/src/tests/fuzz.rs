//! Fuzz targets: payloads of every format, and the texts of schemas.

use std::panic::AssertUnwindSafe;

use serde_json::Value;

use super::schemas::STATE;
use super::{PROTO, PUMP, bytes, reader};
use crate::{Format, Kind, Node, Reader, SchemaSource};

const JSON: &[u8] = br#"{"rpm": 1200, "tag": "P-\u0037", "stages": [1, 2e1, -0]}"#;

/// The input itself, a valid one in which it has changed a few bytes, and a valid one that it has cut off.
fn variants(input: &[u8], valid: &[u8]) -> [Vec<u8>; 3] {
    let mut changed = valid.to_vec();
    for [high, low, byte] in input.as_chunks::<3>().0.iter().take(1 + input.len() % 4) {
        changed[usize::from(u16::from_be_bytes([*high, *low])) % valid.len()] = *byte;
    }
    [input.to_vec(), changed, valid[..input.len() % valid.len()].to_vec()]
}

fn walked(node: Node<'_>) -> Value {
    match node.kind() {
        Kind::Object => node.members().map(|(name, member)| (name, walked(member))).collect(),
        Kind::Array => node.elements().map(walked).collect(),
        _ => node.to_value(),
    }
}

/// What is read is JSON, in which a walk finds what `serde_json` finds.
#[test]
fn fuzz_payloads() {
    let senml = br#"[{"bn":"p/","bt":1.7e9,"bv":0.1,"n":"i","v":0.2,"t":-1},{"n":"d","vd":"_wA"}]"#;
    let cases = AssertUnwindSafe([
        (reader(Format::Json, STATE), JSON.to_vec()),
        (
            reader(Format::Cbor, STATE),
            bytes("bf 6372706d c482 21 190866 20 84 f9cd60 fa41a8cccd 42ff00 c24101 ff"),
        ),
        (Reader::of(Format::Senml), senml.to_vec()),
        (
            Reader::of(Format::Senml),
            bytes("81 a4 21 6170 24 f93c00 00 6171 02 01"),
        ),
        (reader(Format::Protobuf, PROTO), bytes(PUMP)),
        (
            Reader::of(Format::Sparkplug),
            bytes("0801 1209 0a0174 1001 2003 5015 1801"),
        ),
        (Reader::of(Format::Text), "21 °C".into()),
    ]);
    assert!(cases.iter().all(|(reader, valid)| reader.read(valid).is_ok()));
    bolero::check!().with_iterations(3000).for_each(|input: &[u8]| {
        for (reader, valid) in cases.iter() {
            for payload in variants(input, valid) {
                reader.find(&payload, "/stages/1");
                let read = reader.read(&payload);
                if let Ok(document) = &read {
                    assert_eq!(
                        walked(document.root()),
                        serde_json::from_str::<Value>(document.as_json()).unwrap()
                    );
                }
                assert_eq!(
                    reader.check(&payload).is_ok(),
                    read.and_then(|it| reader.validate(&it)).is_ok()
                );
            }
        }
    });
}

/// A schema that is accepted can be used.
#[test]
fn fuzz_schemas() {
    bolero::check!().with_iterations(300).for_each(|input: &[u8]| {
        for text in [STATE, PROTO]
            .iter()
            .flat_map(|valid| variants(input, valid.as_bytes()))
        {
            let checked = match SchemaSource::new("s", &String::from_utf8_lossy(&text), "") {
                Ok(source) if source.is_protobuf() => Reader::with_schema(Format::Protobuf, source).check(&bytes(PUMP)),
                Ok(source) => Reader::with_schema(Format::Json, source).check(JSON),
                Err(_) => continue,
            };
            assert!(!checked.is_err_and(|invalid| invalid.problem.starts_with("cannot be read")));
        }
    });
}
