//! Tests of Sparkplug's payloads.

use flate2::Compression;
use flate2::bufread::{GzEncoder, ZlibEncoder};

use super::*;

fn encoded(message: &impl prost::Message) -> Bytes {
    message.encode_to_vec().into()
}

fn metric(name: &str, alias: Option<u64>, datatype: u32, value: Value) -> Bytes {
    encoded(&wire::Metric {
        name: name.to_owned(),
        alias,
        datatype,
        value: Some(value),
        ..Default::default()
    })
}

fn message(metrics: &[Bytes]) -> Bytes {
    encoded(&wire::Payload {
        timestamp: Some(1500),
        metrics: metrics.to_vec(),
        ..Default::default()
    })
}

fn template(is_definition: bool, member: Bytes) -> Value {
    Value::Template(encoded(&wire::Template {
        metrics: vec![member],
        is_definition,
    }))
}

fn compressed(mut packer: impl Read, cut: usize) -> Bytes {
    let mut body = Vec::new();
    packer.read_to_end(&mut body).unwrap();
    body.truncate(body.len() - cut);
    encoded(&wire::Payload {
        uuid: COMPRESSED.to_owned(),
        body: body.into(),
        ..Default::default()
    })
}

#[test]
fn values_are_read_by_their_types() {
    let bytes = |bytes: &'static [u8]| Value::Bytes(bytes.into());
    let set = wire::DataSet {
        columns: vec!["a".to_owned()],
        types: vec![1],
        rows: vec![Bytes::from_static(b"\x0a\x03\x08\xff\x01")],
    };
    for (datatype, sent, expected) in [
        (1, Value::Int(233), Some(json!(-23))),
        (3, Value::Int(u64::MAX), Some(json!(-1))),
        (7, Value::Int(u64::MAX), Some(json!(u32::MAX))),
        (8, Value::Long(u64::MAX), Some(json!(u64::MAX))),
        (1, Value::Int(u32::MAX.into()), Some(json!(-1))),
        (5, Value::Int(300), None),
        (0, Value::Int(233), None),
        (9, Value::Float(21.3), Some(json!(21.3))),
        (10, Value::Double(f64::NAN), Some(json!(null))),
        (13, Value::Long(1), Some(json!("1970-01-01T00:00:00.001Z"))),
        (13, Value::Long(u64::MAX), None),
        (
            16,
            Value::DataSet(encoded(&set)),
            Some(json!({"columns": ["a"], "rows": [[-1]]})),
        ),
        (17, bytes(b"abc"), Some(json!("YWJj"))),
        (23, bytes(&[0xfe, 0xff, 1, 1]), Some(json!([-2, 257]))),
        (23, bytes(&[1, 2, 3]), None),
        (30, bytes(&[0, 0, 0xc0, 0x3f]), Some(json!([1.5]))),
        (32, bytes(&[3, 0, 0, 0, 0x60]), Some(json!([false, true, true]))),
        (32, bytes(&[255, 255, 255, 255, 0]), None),
        (33, bytes(b"a\0\0b\0"), Some(json!(["a", "", "b"]))),
    ] {
        let payload = Payload::decode(&message(&[metric("m", None, datatype, sent)])).unwrap();
        assert_eq!(payload.metrics(None).remove(0).value.ok(), expected, "{datatype}");
    }
}

#[test]
fn an_array_that_ends_inside_an_element_is_cut_off() {
    let widths = [
        (23, 2),
        (24, 4),
        (25, 8),
        (27, 2),
        (28, 4),
        (29, 8),
        (30, 4),
        (31, 8),
        (34, 8),
    ];
    let numbers = widths.map(|(datatype, width)| (datatype, vec![0; width]));
    for (datatype, whole) in numbers
        .into_iter()
        .chain([(32, vec![9, 0, 0, 0, 0, 0]), (33, "süd\0".into())])
    {
        let read = |end: usize| values::read(Some(&Value::Bytes(whole[..end].to_vec().into())), datatype, &mut 9);
        assert!(read(whole.len()).is_ok(), "{datatype}");
        for end in 1..whole.len() {
            assert!(read(end).is_err_and(|it| it.contains("cut off")), "{datatype} {end}");
        }
    }
}

#[test]
fn a_birth_names_aliases_and_members_but_no_alias_that_it_has_twice() {
    let speed = |datatype, value| metric("Speed", None, datatype, Value::Int(value));
    let birth = message(&[
        metric("Motor", None, 19, template(true, speed(1, 0))),
        metric("M1", Some(1), 19, template(false, speed(1, 0))),
        metric("A", Some(2), 11, Value::Boolean(true)),
        metric("B", Some(2), 11, Value::Boolean(true)),
    ]);
    let birth = Birth::of(
        &Topic::parse("spBv1.0/g/DBIRTH/e/d").unwrap(),
        &Payload::decode(&birth).unwrap(),
    );
    assert_eq!((&*birth.topic, birth.metrics.len()), ("spBv1.0/g/DCMD/e/d", 4));
    let data = message(&[
        metric("", Some(1), 0, template(false, speed(0, 255))),
        metric("", Some(2), 0, Value::Boolean(false)),
    ]);
    let time = "1970-01-01T00:00:01.500Z";
    assert_eq!(
        Payload::decode(&data).unwrap().to_json(Some(&birth))["metrics"],
        json!([
            {"name": "M1/Speed", "time": time, "type": "Int8", "value": -1},
            {"name": null, "time": time, "type": null, "value": false, "alias": 2},
        ])
    );
}

#[test]
fn a_compressed_payload_is_the_same_as_a_plain_one_or_refused() {
    let plain = message(&[metric("m", None, 3, Value::Int(7))]);
    let json = |bytes: &[u8]| Payload::decode(bytes).map(|payload| payload.to_json(None));
    let gzip = |bytes: &[u8], cut| compressed(GzEncoder::new(bytes, Compression::fast()), cut);
    let zlib = |bytes: &[u8], cut| compressed(ZlibEncoder::new(bytes, Compression::fast()), cut);
    assert_eq!(json(&gzip(&plain, 0)).unwrap(), json(&plain).unwrap());
    assert_eq!(json(&zlib(&plain, 0)), json(&plain));
    let deep = (0..1000).fold(Bytes::new(), |inner, _| metric("t", None, 19, template(false, inner)));
    for (sent, reason) in [
        (gzip(&plain, 5), "cut off"),
        (zlib(&plain, 5), "cut off"),
        (gzip(&gzip(&plain, 0), 0), "twice"),
        (gzip(&vec![0; UNPACKED_BYTES_MAX + 1], 0), "unpacks to more"),
        (plain.slice(..plain.len() - 1), "no Sparkplug"),
        (message(&[deep]), "deep"),
        (message(&vec![Bytes::new(); METRICS_MAX + 1]), "metrics"),
    ] {
        assert!(json(&sent).unwrap_err().contains(reason), "{reason}");
    }
}

#[test]
fn a_command_keeps_to_type_and_range() {
    let declared = Declared {
        datatype: 2,
        min: Some(-5.0),
        max: Some(5.0),
        ..Declared::default()
    };
    let (payload, awaited) = declared.command("-5", 1).unwrap();
    assert_eq!(awaited, json!(-5));
    assert_eq!(Payload::decode(&payload).unwrap().metrics(None)[0].value, Ok(awaited));
    for (text, reason) in [("-6", "below -5"), ("6", "above 5"), ("1.5", "data type")] {
        assert!(declared.command(text, 1).unwrap_err().contains(reason));
    }
}

#[test]
fn a_command_has_an_integer_in_the_field_that_its_birth_used() {
    let null = |datatype| {
        encoded(&wire::Metric {
            name: "null".to_owned(),
            datatype,
            is_null: true,
            ..Default::default()
        })
    };
    let cases = [
        (
            metric("a", None, 7, Value::Long(1)),
            "4294967295",
            Value::Long(u32::MAX.into()),
        ),
        (metric("b", None, 7, Value::Int(1)), "1500", Value::Int(1500)),
        (null(7), "1500", Value::Long(1500)),
        (null(6), "1500", Value::Int(1500)),
        (metric("c", None, 3, Value::Long(1)), "-1", Value::Long(u64::MAX)),
        (metric("d", None, 2, Value::Int(1)), "-1", Value::Int(u32::MAX.into())),
        (metric("e", None, 8, Value::Long(1)), "7", Value::Long(7)),
    ];
    let birth = Payload::decode(&message(&cases.clone().map(|(sent, ..)| sent))).unwrap();
    let birth = Birth::of(&Topic::parse("spBv1.0/g/NBIRTH/e").unwrap(), &birth);
    assert_eq!(birth.metrics.len(), cases.len());
    for (declared, (_, text, expected)) in birth.metrics.iter().zip(cases) {
        let (payload, awaited) = declared.command(text, 1).unwrap();
        let command = Payload::decode(&payload).unwrap();
        assert_eq!(command.metrics[0].1.value, Some(expected), "{declared:?}");
        assert_eq!(command.metrics(None)[0].value, Ok(awaited));
    }
}
