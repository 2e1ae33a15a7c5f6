//! Rows of records with formats and lists.

use std::sync::Arc;

use heronry_payload::{
    Definitions, Format, Reader, Readers, SchemaSource, TopicFormat,
    sparkplug::{Birth, Payload, Topic},
};
use serde_json::{Value as Json, json};

use crate::{
    Decoder, Record, Trial, check,
    testing::{access, record, settings},
    try_rows,
};

/// The rows as `a|b c|d`, or why there are none.
fn rows(mut more: Json, record: &Record) -> String {
    more["to"] = "http://localhost".into();
    let (trial, rows) = try_rows(&settings(more), record);
    match trial {
        Trial::Written { row, text: _ } => {
            assert_eq!(row, rows.shown.first().cloned().unwrap_or_default());
            let texts = rows
                .shown
                .iter()
                .map(|row| Vec::from_iter(row.iter().map(|it| it.1.to_text())).join("|"));
            Vec::from_iter(texts).join(" ").replace("0000000000000007-0000", "ID")
        }
        Trial::Skipped(condition) => format!("skipped: {condition}"),
        Trial::Rejected(reason) => format!("dead: {reason}"),
    }
}

fn read_by(reader: Reader, birth: Option<Arc<Birth>>, topic: &str, payload: &[u8]) -> Record {
    Record {
        decoder: Some(Decoder { reader, birth }),
        ..record(7, topic, payload)
    }
}

#[test]
fn a_list_gives_all_its_rows_or_a_reason() {
    let columns = ["id", "key=each.key", "d:text=/d", "t:float=each/t"];
    let sink = json!({"each": "/list", "columns": columns, "where": ["each/t", "/d != off"]});
    for (list, expected) in [
        (json!([{"t": 1}, {}, {"t": 3}]), "ID-00000|0|a|1.0 ID-00002|2|a|3.0"),
        (json!({"in": {"t": 1}}), "ID-00000|in|a|1.0"),
        (json!([]), ""),
        (json!(1), "dead: /list is missing, or neither an array nor an object"),
        (
            json!([{"t": 1}, {"t": "x"}]),
            r#"dead: element 1 of /list: column t: each/t is "x", which is no float"#,
        ),
        (json!(vec![0; 70_000]), "dead: /list has more than 65536 elements"),
    ] {
        let payload = json!({"list": list, "d": "a"}).to_string();
        assert_eq!(rows(sink.clone(), &record(7, "t", payload)), expected);
    }
    assert!(rows(sink.clone(), &record(7, "t", r#"{"d":"off"}"#)).starts_with("skipped"));
    let huge = json!({"d": "x".repeat(100_000), "list": vec![json!({"t": 1}); 1000]});
    assert!(rows(sink, &record(7, "t", huge.to_string())).starts_with("dead: its 1000 rows"));
}

#[test]
fn all_that_looks_into_a_payload_uses_its_format_and_schema() {
    let readers = Readers::new(&Definitions {
        topics: vec![TopicFormat {
            filter: "t".to_owned(),
            format: "cbor".to_owned(),
            schema: "s".to_owned(),
            refuses: false,
        }],
        schemas: vec![SchemaSource {
            name: "s".to_owned(),
            text: json!({"properties": {"rpm": {"maximum": 10}}}).to_string(),
            ..SchemaSource::default()
        }],
    });
    let [good, high, cut] = [&b"\xa1\x63rpm\x05"[..], b"\xa1\x63rpm\x11", b"\xa1\x63rp"]
        .map(|payload| read_by(readers.of("t").clone(), None, "t", payload));
    for (sink, expected) in [
        (json!({"columns": ["r=/rpm"]}), "5"),
        (json!({"columns": ["payload"]}), r#"{"rpm":5}"#),
        (json!({"columns": ["topic"], "where": ["/rpm"]}), "t"),
        (json!({"columns": ["topic"], "template": "{{/rpm}}"}), "t"),
        (json!({"columns": ["topic"], "format": "influx"}), "t"),
        (json!({"columns": ["each"], "each": "payload"}), "5"),
    ] {
        assert!(settings(sink.clone()).reads_payloads());
        assert_eq!(rows(sink.clone(), &good), expected);
        let mut empty = read_by(readers.of("t").clone(), None, "t", b"");
        assert!(rows(sink.clone(), &empty).starts_with("dead"));
        empty.retain = true;
        assert_eq!(rows(sink.clone(), &empty), "");
        for (record, words) in [(&high, "`/rpm`"), (&cut, "CBOR")] {
            let said = rows(sink.clone(), record);
            assert!(said.starts_with("dead") && said.contains(words), "{sink}: {said}");
        }
    }
    assert_eq!(rows(json!({"columns": ["p:bytes=payload"]}), &cut), "oWNycA==");
    assert!(!settings(json!({"to": "kafka://k/t"})).reads_payloads());
}

#[test]
fn a_protobuf_schema_of_an_older_version_keeps_the_values_of_its_sinks() {
    let proto = "import 'google/protobuf/struct.proto'; import 'google/protobuf/duration.proto';
        message M { optional google.protobuf.Struct o = 1; optional google.protobuf.Duration d = 2; }";
    let new = SchemaSource::new("s", proto, "").unwrap();
    let mut replaced = new.clone();
    replaced.keep_form(&SchemaSource {
        is_mapped: false,
        ..new.clone()
    });
    // `o` has `on`, which is true, and `d` is 2 seconds.
    let payload = b"\x0a\x0a\x0a\x08\x0a\x02on\x12\x02\x20\x01\x12\x02\x08\x02";
    let [old, new] = [replaced, new].map(|it| read_by(Reader::with_schema(Format::Protobuf, it), None, "t", payload));
    for sink in [
        json!({"columns": ["s:integer=/d/seconds"], "where": ["/o/fields/on/bool_value = true"]}),
        json!({"columns": ["s:integer=/d/seconds"], "where": ["/o/on = true"]}),
        json!({"columns": ["s:integer=/d/seconds"], "each": "/o/fields", "where": ["each/bool_value"]}),
    ] {
        assert_eq!([&old, &new].map(|it| rows(sink.clone(), it)), ["2", "2"], "{sink}");
    }
    for (mut sink, of_old, of_new) in [
        (
            json!({"columns": ["topic"], "template": "{{/d}} {{/o/fields/on/bool_value}}"}),
            r#"{"seconds":2,"nanos":0} true"#,
            r#""2s" true"#,
        ),
        (
            json!({"columns": ["o:json=/o"]}),
            r#""o":{"fields":{"on":{"bool_value":true}}}"#,
            r#""o":{"on":true}"#,
        ),
        (json!({"format": "influx"}), "o_fields_on_bool_value=true", "o_on=true"),
    ] {
        sink["to"] = "http://localhost".into();
        for (record, expected) in [(&old, of_old), (&new, of_new)] {
            let Trial::Written { text: Some(text), .. } = try_rows(&settings(sink.clone()), record).0 else {
                panic!("{sink} writes nothing");
            };
            assert!(text.contains(expected), "{text}");
        }
    }
}

#[test]
fn a_c_string_gives_the_same_rows_as_its_text() {
    for (sink, text, expected) in [
        (
            json!({"columns": ["t:float=/t"], "where": ["/t > 1"]}),
            r#"{"t":1.5}"#,
            "1.5",
        ),
        (json!({"columns": ["p:json=payload"]}), r#"{"t":1.5}"#, r#"{"t":1.5}"#),
        (json!({"columns": ["each"], "each": "payload"}), "[1,2]", "1 2"),
        (json!({"columns": ["p:float=payload"]}), "1.5", "1.5"),
        (json!({"columns": ["p:text=payload"]}), "idle", "idle"),
    ] {
        for end in ["", "\0", "\0\0\0"] {
            let record = record(7, "t", format!("{text}{end}"));
            assert_eq!(rows(sink.clone(), &record), expected, "{sink} {end:?}");
        }
    }
    assert_eq!(
        rows(json!({"columns": ["p:bytes=payload"]}), &record(7, "t", "1\0")),
        "MQA="
    );
}

#[test]
fn metrics_are_rows_with_the_names_and_types_of_their_birth() {
    // bdSeq, and the Int8 `t` with the alias 1; then 255 for that alias.
    let birth = b"\x12\x0b\x0a\x05bdSeq\x20\x04\x58\x00\x12\x09\x0a\x01t\x10\x01\x20\x01\x50\x07";
    let data = b"\x12\x05\x10\x01\x50\xff\x01";
    let topic = Topic::parse("spBv1.0/g/NBIRTH/e").unwrap();
    let known = Arc::new(Birth::of(&topic, &Payload::decode(birth).unwrap()));
    let sink =
        json!({"each": "/metrics", "columns": ["n:text=each/name", "v=each/value"], "where": ["each/name != u"]});
    let of = |kind, birth: Option<&Arc<Birth>>, payload: &[u8]| {
        let (reader, topic) = (Reader::of(Format::Sparkplug), format!("spBv1.0/g/{kind}/e"));
        rows(sink.clone(), &read_by(reader, birth.cloned(), &topic, payload))
    };
    assert_eq!(of("NBIRTH", Some(&known), birth), "t|7");
    assert_eq!(of("NDATA", Some(&known), data), "t|-1");
    assert_eq!(of("NCMD", None, birth), "");
    assert!(of("NDATA", None, data).starts_with("dead: the stream has no birth that names the alias 1"));
    // Without a type its sign is unknown.
    assert!(of("NDATA", None, b"\x12\x06\x0a\x01t\x50\xff\x01").starts_with("dead: metric t: "));
}

#[test]
fn a_failed_sensor_costs_only_its_own_value() {
    let columns = json!({"columns": ["t:float=/t", "rh:float:optional=/rh", "n:integer:optional=/rh"]});
    for failed in ["NaN", "-Infinity", "nan", "inf"] {
        let air = record(7, "t", json!({"t": 21.5, "rh": failed}).to_string());
        assert_eq!(rows(columns.clone(), &air), "21.5||");
        assert_eq!(rows(json!({"columns": ["rh:text:optional=/rh"]}), &air), failed);
        assert!(rows(json!({"columns": ["rh:float=/rh"]}), &air).starts_with("dead"));
        let plain = json!({"columns": ["topic", "v:float:optional=payload"]});
        assert_eq!(rows(plain, &record(7, "t", failed)), "t|");
    }
    assert!(rows(columns, &record(7, "t", r#"{"t":1,"rh":"wet"}"#)).starts_with("dead"));
    let list = json!({"each": "payload", "columns": ["v:float=each"], "where": ["each > 0"]});
    assert_eq!(rows(list, &record(7, "t", r#"[1,"NaN",3]"#)), "1.0 3.0");
}

#[test]
fn attributes_and_local_times_are_columns() {
    let columns = ["site=attribute.site", "line:optional=attribute.line", "at:time=/Time"];
    let record = Record {
        attributes: Some(Arc::new([("site".to_owned(), "kiel".to_owned())].into())),
        ..record(7, "t", r#"{"Time":"2026-07-01T12:00:00"}"#)
    };
    let sink = json!({"columns": columns, "time_zone": "Europe/Berlin"});
    assert_eq!(rows(sink, &record), "kiel||2026-07-01T10:00:00.000000Z");
    assert!(rows(json!({"columns": columns}), &record).ends_with("with --time-zone"));
    assert!(settings(json!({"template": "{{ attribute.site }}"})).reads_attributes());
}

#[tokio::test]
async fn wrong_settings_are_refused_in_a_sentence() {
    for (sink, words) in [
        (json!({"to": "http://h", "each": "topic"}), "is a JSON pointer"),
        (json!({"to": "http://h", "template": "{{each/t}}"}), "with --each"),
        (json!({"to": "http://h", "upsert": ["topic"]}), "no setting of"),
        (json!({"to": "postgres://u@h", "upsert": ["device"]}), "is no column"),
        (json!({"to": "postgres://u@h", "newest_by": "time"}), "needs `upsert`"),
    ] {
        let sentence = check(&settings(sink), &access(true)).await.unwrap_err();
        assert!(sentence.contains(words), "{sentence}");
    }
}

#[test]
fn records_are_equal_if_they_are_also_read_alike() {
    fn with(schema: &str) -> impl Eq + use<> {
        let schema = SchemaSource::new("s", schema, "").unwrap();
        read_by(
            Reader::with_schema(Format::Json, schema),
            Some(Arc::default()),
            "t",
            b"1",
        )
    }
    assert!(with("{}") == with("{}") && with("{}") != with(r#"{"maximum": 0}"#));
}
