//! What schemas say about payloads, and which schemas are refused.

use serde_json::{Map, Value, json};

use super::{PROTO, bytes, reader};
use crate::{Definitions, Format, SchemaSource, TopicFormat};

pub(super) const STATE: &str = r##"{
  "$id": "https://example.org/state", "type": "object", "required": ["rpm"], "additionalProperties": false,
  "properties": {
    "rpm": {"$ref": "#/$defs/rpm"},
    "tag": {"pattern": "^P-\\d+$"},
    "stages": {"anyOf": [{"type": "null"}, {"type": "array", "items": {"$ref": "#/$defs/rpm"}}]}
  },
  "$defs": {"rpm": {"type": "integer", "maximum": 3000}}
}"##;

fn checked(schema: &Value, payload: &Value) -> Result<(), String> {
    Ok(reader(Format::Json, &schema.to_string()).check(payload.to_string().as_bytes())?)
}

/// Definitions of which each applies the next so many times.
fn chain(levels: usize, times: usize) -> Value {
    let level = |at: usize| {
        (
            at.to_string(),
            json!({"allOf": vec![json!({"$ref": format!("#/$defs/{}", at + 1)}); times]}),
        )
    };
    let last = (levels.to_string(), json!({"minimum": 0}));
    json!({"items": {"$ref": "#/$defs/0"}, "$defs": Map::from_iter((0..levels).map(level).chain([last]))})
}

/// Definitions of which each applies itself to elements, and the next to members.
fn ring(length: usize) -> Value {
    let link = |at: usize| json!({"$ref": format!("#/$defs/{}", at % length)});
    let level = |at: usize| {
        (
            at.to_string(),
            json!({"items": link(at), "properties": {"n": link(at + 1)}}),
        )
    };
    json!({"items": link(0), "$defs": Map::from_iter((0..length).map(level))})
}

/// A value in so many arrays.
fn nested(levels: usize, value: Value) -> Value {
    (0..levels).fold(value, |inner, _| Value::Array(vec![inner]))
}

#[test]
fn a_recursive_schema_checks_every_level() {
    let tree = |child: Value| json!({"required": ["id"], "properties": {"parts": {"items": child}}});
    let with = |keywords: Value, schema: Value| {
        let both = [&keywords, &schema].into_iter().filter_map(Value::as_object);
        Value::from_iter(both.flatten().map(|(name, value)| (name.clone(), value.clone())))
    };
    let draft_2019 = "https://json-schema.org/draft/2019-09/schema";
    for schema in [
        tree(json!({"$ref": "#"})),
        with(json!({"$id": "urn:x:tree"}), tree(json!({"$ref": "urn:x:tree"}))),
        json!({"$ref": "#/$defs/a", "$defs": {"a": tree(json!({"$ref": "#/$defs/b"})), "b": tree(json!({"$ref": "#"}))}}),
        with(json!({"$dynamicAnchor": "node"}), tree(json!({"$dynamicRef": "#node"}))),
        with(
            json!({"$schema": draft_2019, "$recursiveAnchor": true}),
            tree(json!({"$recursiveRef": "#"})),
        ),
        // The outer resource extends the inner one, at every level.
        json!({"$dynamicAnchor": "node", "required": ["id"], "$ref": "open", "$defs": {"open": {
            "$id": "open", "$dynamicAnchor": "node", "properties": {"parts": {"items": {"$dynamicRef": "#node"}}},
        }}}),
    ] {
        let around = |leaf| (0..3).fold(leaf, |inner: Value, _| json!({"id": 1, "parts": [inner]}));
        assert_eq!(checked(&schema, &around(json!({"id": 2}))), Ok(()), "{schema}");
        let said = checked(&schema, &around(json!({}))).unwrap_err();
        assert_eq!(said, "the field `/parts/0/parts/0/parts/0/id` is missing", "{schema}");
        assert!(SchemaSource::new("s", &schema.to_string(), "").unwrap().is_recursive());
    }
    assert!(!SchemaSource::new("s", STATE, "").unwrap().is_recursive());
}

#[test]
#[expect(clippy::disallowed_types, reason = "only a new thread has a stack of a known size")]
fn a_recursive_schema_has_bounds_in_time_and_on_the_stack() {
    let check = || {
        let (again, number) = (json!({"$ref": "#"}), json!({"type": "number"}));
        let doubling = json!({"allOf": [{"items": again}, {"items": again}]});
        assert_eq!(checked(&doubling, &nested(8, json!(1))), Ok(()));
        assert!(
            checked(&doubling, &nested(60, json!(1)))
                .unwrap_err()
                .contains("too large")
        );

        let plain = json!({"type": "array", "items": again});
        assert_eq!(checked(&plain, &nested(126, json!([]))), Ok(()));
        assert!(checked(&plain, &nested(126, json!(1))).unwrap_err().contains("array"));
        // Three subschemas for each level, and the costliest way to a fault.
        let any = json!({"anyOf": [number, {"type": "array", "items": again}]});
        assert_eq!(checked(&any, &nested(85, json!(1))), Ok(()));
        assert!(checked(&any, &nested(85, json!("a"))).is_err());
        assert!(
            checked(&any, &nested(86, json!(1)))
                .unwrap_err()
                .contains("nested too deeply")
        );

        assert_eq!(checked(&ring(511), &json!([{"n": [{"n": 1}]}])), Ok(()));
    };
    // Half of what a shard's thread has.
    let thread = std::thread::Builder::new().stack_size(1 << 20);
    thread.spawn(check).unwrap().join().unwrap();
}

#[test]
fn a_fault_names_its_field_and_no_value() {
    let states = reader(Format::Json, STATE);
    assert_eq!(states.check(br#"{"rpm":1.0,"tag":"P-7","stages":null}"#), Ok(()));
    for (payload, said) in [
        ("[]", r#"the payload is not of type "object""#),
        ("{}", "the field `/rpm` is missing"),
        (
            r#"{"rpm":3001}"#,
            "the field `/rpm` is greater than the maximum of 3000",
        ),
        (
            r#"{"rpm":1,"rpm":"secret"}"#,
            r#"the field `/rpm` is not of type "integer""#,
        ),
        (
            r#"{"rpm":1,"tag":"secret"}"#,
            r#"the field `/tag` does not match "^P-\d+$""#,
        ),
        (
            r#"{"rpm":1,"stages":[1,0.5]}"#,
            r#"the field `/stages/1` is not of type "integer""#,
        ),
        (
            r#"{"rpm":1,"a/\u0000":1}"#,
            "the field `/a~1\u{fffd}` is not in the schema",
        ),
    ] {
        assert_eq!(states.check(payload.as_bytes()).unwrap_err().to_string(), said);
    }
    let in_cbor = reader(Format::Cbor, STATE);
    assert_eq!(in_cbor.check(&bytes("a1 6372706d 190bb8")), Ok(()));
    assert_eq!(in_cbor.check(&bytes("a1 6372706d 190bb9")).unwrap_err().field, "/rpm");
}

#[test]
fn a_json_schema_that_could_hold_up_a_shard_is_refused() {
    let unevaluated = (0..20).fold(
        json!({}),
        |inner, _| json!({"allOf": [inner], "unevaluatedProperties": false}),
    );
    for (schema, reason) in [
        (json!({"$ref": "#"}), "refers to itself"),
        (
            json!({"items": {"$ref": "#/a%20b"}, "a b": {"not": {"$ref": "#/items"}}}),
            "refers to itself",
        ),
        (json!({"$dynamicRef": "#a", "$dynamicAnchor": "a"}), "refers to itself"),
        (
            json!({"items": {"$ref": "#"}, "properties": {"a": {"anyOf": [{"$ref": "#/properties/a"}]}}}),
            "refers to itself",
        ),
        (
            json!({"items": {"$id": "b", "$dynamicAnchor": "a", "items": {"$dynamicRef": "#a"}}}),
            "no anchor in the first file",
        ),
        (ring(512), "more than 1024 levels in all"),
        (
            json!({"items": {"$id": "b", "$ref": "#/a", "a": {"$ref": "#"}}, "a": {}}),
            "refers to itself",
        ),
        (json!({"$ref": "other.json"}), "nothing is fetched"),
        (json!({"$schema": "urn:example:mine"}), "nothing is fetched"),
        (chain(10, 10), "more than 30000 parts"),
        (unevaluated, "more than 30000 parts"),
        (chain(1000, 1), "more than 32 levels"),
        (json!({"pattern": "^(a+)\\1$"}), "refers back"),
        (json!({"pattern": "((a{1000}){1000}){1000}"}), "patterns are too large"),
        (
            json!({"properties": {"a": {"type": "int"}}}),
            "at `#/properties/a/type`",
        ),
    ] {
        let said = SchemaSource::new("s", &schema.to_string(), "").unwrap_err();
        assert!(said.contains(reason), "{said}");
    }
}

#[test]
fn the_work_of_a_check_has_a_bound_that_large_ordinary_payloads_do_not_reach() {
    let too_large = Err("the payload is too large for the patterns and alternatives of its schema".to_owned());
    assert_eq!(checked(&chain(3, 10), &json!([1, 2])), Ok(()));
    assert_eq!(checked(&chain(3, 10), &json!(vec![1; 10_000])), too_large);
    assert_eq!(
        checked(&json!({"pattern": "a[ab]{999}c"}), &json!("ab".repeat(10_000))),
        too_large
    );
    let backtracking = checked(&json!({"pattern": "^(a+)+$"}), &json!("a".repeat(10_000) + "b"));
    assert!(backtracking.unwrap_err().contains("does not match"));

    let reading =
        json!({"required": ["n", "v"], "properties": {"n": {"pattern": "^[a-z-]{1,32}$"}, "v": {"type": "number"}}});
    let mut readings = vec![json!({"n": "inlet-pressure", "v": 21.5}); 8000];
    readings.push(json!({"n": "last"}));
    let said = checked(&json!({"items": reading}), &json!(readings));
    assert_eq!(said.unwrap_err(), "the field `/8000/v` is missing");
}

#[test]
fn a_pattern_with_countless_states_gets_little_text_and_an_ordinary_one_a_whole_payload() {
    for (hostile, bytes) in [
        ("a[ab]{200}c", 1000),
        ("^[ab]*a[ab]{20}c", 10_000),
        ("c[ab]{200}a[ab]*$", 1000),
    ] {
        let said = |bytes| checked(&json!({"pattern": hostile}), &json!("a".repeat(bytes))).unwrap_err();
        assert!(
            said(100).contains("does not match") && said(bytes).contains("too large"),
            "{hostile}"
        );
    }
    for (ordinary, text) in [
        ("^.{1,255}$", "north basin"),
        (r"^[\p{L} ]{1,64}$", "Süd"),
        (r"^\w{1,32}/\w{1,32}$", "inlet/pressure"),
        (r"^[^@\s]+@[^@\s]+\.[a-z]{2,}$", "ann@example.org"),
        (
            r"^((25[0-5]|2[0-4]\d|[01]?\d\d?)\.){3}(25[0-5]|2[0-4]\d|[01]?\d\d?)$",
            "192.0.2.1",
        ),
        (
            r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)$",
            "2026-12-31T23:59:59Z",
        ),
        (
            "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}",
            "01234567-89ab-cdef-0123-456789abcdef",
        ),
        (
            "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
            &"AAAA".repeat(60_000),
        ),
    ] {
        let texts = vec![text; (256 << 10) / (text.len() + 3)];
        assert_eq!(
            checked(&json!({"items": {"pattern": ordinary}}), &json!(texts)),
            Ok(()),
            "{ordinary}"
        );
    }
}

#[test]
fn a_keyword_that_checks_nothing_is_a_warning() {
    let warnings = |text: &str| SchemaSource::new("s", text, "").unwrap().warnings();
    let seven = "http://json-schema.org/draft-07/schema#";
    for (schema, said) in [
        (
            json!({"requird": ["a"]}),
            "`requird` at `#` is no keyword, and is ignored: did you mean `required`?",
        ),
        (
            json!({"properties": {"a/b": {"anyOf": [{"tpye": 1}]}}}),
            "`#/properties/a~1b/anyOf/0`",
        ),
        (json!({"$defs": {"a": {"max": 1}}}), "`maximum`?"),
        (json!({"items": {"max_length": 1}}), "`maxLength`?"),
        (json!({"rpm": {"type": "integer"}}), "belongs into `properties`"),
        (json!({"format": "date", "items": {"format": "uuid"}}), "is not checked"),
        (json!({"$schema": seven, "prefixItems": [{}]}), "lacks it"),
        (
            json!({"$schema": seven, "$ref": "#/$defs/a", "maximum": 1, "$defs": {"a": {}}}),
            "beside `$ref`",
        ),
    ] {
        let found = warnings(&schema.to_string());
        assert!(matches!(&found[..], [only] if only.contains(said)), "{found:?}");
    }
    let annotated = json!({"x-ui": {"max": 1}, "unit": "bar", "const": {"tpye": 1}, "properties": {"format": true}});
    for text in [STATE, PROTO, &annotated.to_string()] {
        assert_eq!(warnings(text), [""; 0]);
    }
    assert_eq!(
        warnings(&Value::from_iter((0..99).map(|it| (it.to_string(), it))).to_string()).len(),
        20
    );
}

#[test]
fn a_proto_file_names_its_message_or_its_mistake() {
    let two = "package p; message A {} message B { message C {} }";
    let deep_option = format!(
        "option (a) = {}{}; message A {{}}",
        "{a".repeat(10_000),
        "}".repeat(10_000)
    );
    for (text, message, said) in [
        (PROTO, "", "plant.Pump"),
        (two, "B.C", "p.B.C"),
        (two, "p.A", "p.A"),
        (two, "", "name the `message` that a payload is: A, B"),
        (two, "D", "no message \"D\", only A, B"),
        ("message A {\n  optional int32 a 1;\n}", "", "line 2:"),
        (
            "import 'b.proto';\nmessage A { optional B b = 1; }",
            "",
            "'B' is not defined, and these imports were not found: b.proto;",
        ),
        (
            "message E { option map_entry = true; } message A { repeated E e = 1; }",
            "A",
            "map",
        ),
        (&"message A {".repeat(10_000), "", "no usable .proto file"),
        (
            &format!("message A {{{}", "optional group G=1{".repeat(5000)),
            "",
            "no usable .proto file",
        ),
        (&format!("package deep; {deep_option}"), "", "deep.A"),
        (" \n", "", "it is empty"),
        ("// A pump.\n{}", "", "a comment in line 1"),
        ("{\n  /* A pump. */\n}", "", "a comment in line 2"),
        ("type: object", "", "looks like YAML"),
        ("# A pump.\ntype: object", "", "looks like YAML"),
        ("<!DOCTYPE html>", "", "XML or HTML"),
        ("[{}]", "", "not an object"),
        ("edition = '2099'; message A {}", "", "the edition 2099"),
        ("edition = '2023';\nmessage A { int32 a 1; }", "", "line 2:"),
        ("{}", "A", "only a .proto file"),
    ] {
        let found = SchemaSource::new("s", text, message).map_or_else(|why| why, |source| source.message);
        assert!(found.contains(said), "{found}");
    }
    let from_windows = format!("\u{feff}{}", PROTO.replace('\n', "\r\n"));
    assert_eq!(
        SchemaSource::new("s", &from_windows, ""),
        SchemaSource::new("s", PROTO, "")
    );
}

#[test]
fn a_filter_needs_a_schema_of_its_kind() {
    let check = |format: &str, schema: &str| {
        let topics = vec![TopicFormat {
            filter: "#".into(),
            format: format.into(),
            schema: schema.into(),
            refuses: false,
        }];
        let schemas =
            [("j", "{}"), ("p", "message A {}")].map(|(name, text)| SchemaSource::new(name, text, "").unwrap());
        Definitions {
            topics,
            schemas: schemas.into(),
        }
        .check()
    };
    assert_eq!([check("cbor", "j"), check("protobuf", "p")], [Ok(()), Ok(())]);
    assert!(check("json", "p").unwrap_err().ends_with("is a .proto file"));
    assert!(check("protobuf", "j").unwrap_err().ends_with("is a JSON Schema"));
    assert!(check("json", "x").unwrap_err().contains("the domain lacks"));
}
