//! What the payloads of each format become, and which reader a topic has.

use super::{PROTO, PUMP, bytes, reader};
use crate::{Context, Definitions, Document, Format, Node, Reader, Readers, TopicFormat};

fn read(reader: &Reader, payload: &[u8]) -> String {
    let context = Context {
        at: Some(1_800_000_000_500_000),
        ..Context::default()
    };
    reader
        .read_with(payload, context)
        .map_or_else(String::from, |document| document.as_json().to_owned())
}

#[test]
fn a_pointer_finds_the_text_of_its_value() {
    let json = br#"{"a/b" : [1, {"m~": 0.10000000000000000001}, "x,\"]"], "": true, "t":1, "\u0074":-2}"#;
    let document = Document::json(json).unwrap();
    for (pointer, found) in [
        ("/a~1b/0", Some("1")),
        ("/a~1b/1/m~0", Some("0.10000000000000000001")),
        ("/a~1b/2", Some(r#""x,\"]""#)),
        ("/a~1b/3", None),
        ("/", Some("true")),
        ("/t", Some("-2")),
        ("/t/0", None),
        ("/x", None),
    ] {
        assert_eq!(document.pointer(pointer).map(Node::as_json), found, "{pointer}");
    }
    assert_eq!(Reader::plain().find(br#"{"a":[1],"seq":17}"#, "/seq").unwrap(), "17");
    assert_eq!(Reader::plain().find(br#"{"seq":1"#, "/seq"), None);
    assert_eq!(Reader::of(Format::Cbor).find(&bytes("a1 6161 11"), "/a").unwrap(), "17");
}

#[test]
fn only_one_whole_value_is_json_and_any_utf_8_is_text() {
    assert_eq!(read(Reader::plain(), "\u{feff} {} \r\n".as_bytes()), "{}");
    for other in [&b""[..], b"1 2", b"{", b"on", b"\"\xff\""] {
        assert!(read(Reader::plain(), other).starts_with("the payload is no JSON: "));
    }
    assert_eq!(read(&Reader::of(Format::Text), b"007\n"), r#""007\n""#);
    assert_eq!(read(&Reader::of(Format::Text), b"\xff"), "the payload is not UTF-8");
}

#[test]
fn the_nuls_that_end_a_c_string_are_skipped_in_text_formats_only() {
    assert_eq!(read(Reader::plain(), b"{}\r\n\0\0"), "{}");
    assert_eq!(read(&Reader::of(Format::Text), b"a\0b\0"), r#""a\u0000b""#);
    let (senml, pack) = (Reader::of(Format::Senml), r#"[{"n":"a","v":1}]"#);
    assert_eq!(
        read(&senml, format!("{pack}\0").as_bytes()),
        read(&senml, pack.as_bytes())
    );
    let checked = reader(Format::Json, r#"{"required": ["t"]}"#);
    assert_eq!(
        [&b"{\"t\":1}\0"[..], b"{}\0"].map(|it| checked.check(it).is_ok()),
        [true, false]
    );
    for other in [&b"\0"[..], b"\0{}", b"{}\0x", b"{\0}"] {
        assert!(read(Reader::plain(), other).starts_with("the payload is no JSON: "));
    }
    assert_eq!(read(&Reader::of(Format::Cbor), b"\x81\0"), "[0]");
}

#[test]
fn cbor_keeps_its_numbers() {
    for (hex, json) in [
        (
            "82 1bffffffffffffffff 3bffffffffffffffff",
            "[18446744073709551615,-18446744073709551616]",
        ),
        ("c2 49020000000000000000", "36893488147419103232"),
        ("c4 82 21 190866", "2150e-2"),
        (
            "85 f9cd60 f90200 fa41a8cccd fa4ed66201 fb3fb999999999999a",
            "[-21.5,0.000030517578125,21.1,1798373504.0,0.1]",
        ),
        ("85 f97e00 f9fc00 f5 f6 f7", r#"["NaN","-Infinity",true,null,null]"#),
        (
            "d9d9f7 bf 20 42ff00 7f61616122ff 9f c101 a0 ff ff",
            r#"{"-1":"/wA=","a\"":[1,{}]}"#,
        ),
        ("81 d819 00", "the payload has the CBOR tag 25, which is not read"),
        ("c5 82 20 03", "the payload has the CBOR tag 5, which is not read"),
        ("01 02", "the payload is no CBOR: bytes follow its value"),
        ("61ff", "the payload is no CBOR: a text is not UTF-8"),
        ("9b00000000ffffffff 01", "the payload is no CBOR: it is cut off"),
        ("5b00000000ffffffff 01", "the payload is no CBOR: it is cut off"),
        (
            "a1 80 01",
            "the payload has a key that is neither a text nor a whole number",
        ),
        (
            "c4 82 190400 01",
            "the payload has a number beyond the range of a float",
        ),
    ] {
        assert_eq!(read(&Reader::of(Format::Cbor), &bytes(hex)), json, "{hex}");
    }
}

#[test]
fn senml_is_resolved() {
    let senml = Reader::of(Format::Senml);
    for (pack, resolved) in [
        (
            r#"[{"bn":"p/","bt":1.7e9,"bu":"A","bv":0.1},{"n":"i","v":0.2,"t":-1},{"bn":"q","u":"/","vb":true}]"#,
            r#"[{"n":"p/i","t":1699999999,"u":"A","v":0.3},{"n":"q","t":1700000000,"u":"/","vb":true}]"#,
        ),
        (
            r#"[{"n":"a","t":-5,"s":1.10,"x":1}]"#,
            r#"[{"n":"a","t":1799999995.5,"s":1.10,"x":1}]"#,
        ),
        (r#"[{"n":"a","v":"1"}]"#, "the field `/0/v` is no number"),
        (r#"[{"n":"a","v":1},{"v":1}]"#, "the field `/1` has no name"),
        (
            r#"[{"n":"a","t":1700000000,"bv":18446744073709551610,"v":1}]"#,
            r#"[{"n":"a","t":1700000000,"v":18446744073709551611}]"#,
        ),
        (r#"[{"n":"a"}]"#, "the field `/0` has no value"),
        (
            r#"[{"bt":1e9,"bv":20},{"n":"a"},{"n":"b","vb":true},{"n":"c","vlo":"1:0"}]"#,
            r#"[{"n":"a","t":1000000000,"v":20},{"n":"b","t":1000000000,"vb":true},{"n":"c","t":1000000000,"vlo":"1:0"}]"#,
        ),
        (
            r#"[{"bt":1e9,"bs":100,"n":"e","v":1},{"n":"f"}]"#,
            r#"[{"n":"e","t":1000000000,"v":1,"s":100},{"n":"f","t":1000000000,"s":100}]"#,
        ),
        (r#"[{"n":"a","v":1,"vs":""}]"#, "the field `/0` has several values"),
        (
            r#"[{"n":"a","v":1,"x_":1}]"#,
            "the field `/0/x_` must be understood, and is unknown",
        ),
        (r#"[{"bver":11}]"#, "the field `/0/bver` is an unknown version"),
        ("{}", "the payload is no SenML: that is an array of records"),
    ] {
        assert_eq!(read(&senml, pack.as_bytes()), resolved);
    }
    // The values NaN and 1, and then the base 1 with the value -Infinity.
    let failed = bytes("83 a2 00 6161 02 f97e00 a2 00 6162 02 01 a3 00 6163 24 01 02 f9fc00");
    assert_eq!(
        senml.read(&failed).unwrap().as_json(),
        r#"[{"n":"a","v":"NaN"},{"n":"b","v":1},{"n":"c","v":"-Infinity"}]"#
    );
    let in_cbor = bytes("81 a3 21 6170 00 6171 08 42ff00");
    assert_eq!(read(&senml, &in_cbor), r#"[{"n":"pq","t":1800000000.5,"vd":"_wA"}]"#);
}

#[test]
fn protobuf_has_its_zeros_and_the_names_of_its_file() {
    let pumps = reader(Format::Protobuf, PROTO);
    assert_eq!(
        read(&pumps, b""),
        r#"{"run_hours":0,"mode":"OFF","stages":[],"offsets":{}}"#
    );
    let whole = concat!(
        r#"{"run_hours":18446744073709551615,"bar":21.1,"mode":"AUTO","#,
        r#""stages":[{"run_hours":0,"mode":7,"stages":[],"offsets":{}}],"#,
        r#""offsets":{"a":1,"b":-1},"at":"1970-01-01T00:01:00Z","is_dry":false}"#
    );
    assert_eq!(read(&pumps, &bytes(PUMP)), whole);
    assert_eq!(
        read(&pumps, &bytes("15cdcc")),
        "the payload is no plant.Pump: it is cut off"
    );
    let strict = reader(Format::Protobuf, "message M { required int32 rpm = 1; }");
    assert_eq!(read(&strict, b""), "the field `/rpm` is missing");
}

#[test]
fn a_struct_and_a_duration_are_plain_json_and_their_fields_are_found_too() {
    let uplinks = reader(
        Format::Protobuf,
        "syntax = 'proto3'; import 'google/protobuf/struct.proto'; import 'google/protobuf/duration.proto';
        message Uplink { repeated google.protobuf.Struct objects = 1; repeated google.protobuf.Duration delays = 2; }",
    );
    // `t` is 21.5, and `l` a list of true, null and a value without a kind. Then 1.5 s, -1 ns and 0.
    let payload = bytes(
        "0a23 0a0e0a0174 1209110000000000803540 0a110a016c 120c320a 0a022001 0a020800 0a00 \
         1208 0801 1080cab5ee01 120b 10ffffffffffffffffff01 1200",
    );
    let document = uplinks.read(&payload).unwrap().into_owned();
    assert_eq!(
        document.as_json(),
        r#"{"objects":[{"l":[true,null,null],"t":21.5}],"delays":["1.500s","-0.000000001s","0s"]}"#
    );
    for (pointer, found) in [
        ("/objects/0/t", Some("21.5")),
        ("/objects/0/fields/t/number_value", Some("21.5")),
        ("/objects/0/fields/l/list_value/values/0/bool_value", Some("true")),
        ("/objects/0/fields/t/string_value", None),
        ("/delays/0/seconds", Some("1")),
        ("/delays/1/nanos", Some("-1")),
    ] {
        assert_eq!(document.pointer(pointer).map(Node::as_json), found, "{pointer}");
    }
    // As a sink with `each` looks for them.
    let (_, delays) = document.root().members().last().unwrap();
    let nanos = Vec::from_iter(delays.elements().map(|it| it.get("nanos").unwrap().as_json()));
    assert_eq!(nanos, ["500000000", "-1", "0"]);
}

#[test]
fn depth_and_growth_have_bounds() {
    let stages = (0..1000).fold(Vec::new(), |inner, _| {
        let mut outer = Vec::new();
        prost::encoding::bytes::encode(4, &inner, &mut outer);
        outer
    });
    let long_names = format!(r#"[{{"bn":"{}"}}{}]"#, "n".repeat(1000), r#",{"v":1}"#.repeat(5000));
    let wide = format!("message M {{ repeated M {} = 1; }}", "m".repeat(1000));
    for (reader, payload, reason) in [
        (
            Reader::of(Format::Json),
            [[b'['; 1000], [b']'; 1000]].concat(),
            "recursion limit",
        ),
        (Reader::of(Format::Cbor), vec![0x81; 1000], "more than 64 levels"),
        (Reader::of(Format::Cbor), vec![0xc1; 100_000], "cut off"),
        (Reader::of(Format::Senml), vec![0x9f; 1000], "more than 64 levels"),
        (Reader::of(Format::Senml), long_names.into(), "decodes to more than"),
        (reader(Format::Protobuf, PROTO), stages, "recursion limit"),
        (reader(Format::Protobuf, PROTO), vec![0x7b; 1000], "recursion limit"),
        (
            reader(Format::Protobuf, &wide),
            [0x0a, 0].repeat(5000),
            "decodes to more than",
        ),
    ] {
        let said = reader.check(&payload).unwrap_err().to_string();
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn the_most_specific_filter_names_the_format() {
    let entries = [
        ("#", "json"),
        ("a/#", "cbor"),
        ("a/+", "text"),
        ("+/b/c", "senml"),
        ("a/raw", "bytes"),
        ("spBv1.0/#", "sparkplug"),
    ];
    let topics = entries.map(|(filter, format)| TopicFormat {
        filter: filter.into(),
        format: format.into(),
        refuses: format == "sparkplug",
        ..TopicFormat::default()
    });
    let readers = Readers::new(&Definitions {
        topics: topics.into(),
        schemas: Vec::new(),
    });
    for (topic, format) in [
        ("x", "json"),
        ("a", "cbor"),
        ("a/", "text"),
        ("a/b/c", "cbor"),
        ("x/b/c", "senml"),
        ("a/raw", ""),
        ("a/raw/1", "cbor"),
        ("$x/b/c", ""),
        ("spBv1.0/g/NDATA/e", "sparkplug"),
        ("spBv1.0/STATE/host", "json"),
    ] {
        assert_eq!(readers.of(topic).format().map_or("", Format::name), format, "{topic}");
        assert_eq!(readers.of(topic).refuses(), topic.starts_with("spBv1.0/"), "{topic}");
    }
}
