//! Schemas of several files.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_reflect::prost_types::FileDescriptorSet;
use serde_json::{Value, json};

use super::{PROTO, bytes, reader};
use crate::schema::proto;
use crate::{Format, Linked, Reader, SchemaSource};

type Files = BTreeMap<String, String>;

const UPLINK: &str = r#"syntax = "proto3";
package radio.v1;
import "shared/place.proto";
import "nanopb.proto";
message Unused {}
message Uplink {
  sint32 rssi = 1 [(nanopb).int_size = IS_8];
  shared.Place place = 2;
  map<string, shared.Place.Source> sources = 3;
  oneof body { Mode mode = 4; bytes raw = 5; }
  optional bool is_late = 6;
}
enum Mode { option allow_alias = true; UNKNOWN = 0; FAST = 1; QUICK = 1; }"#;

const PLACE: &str = r#"syntax = "proto2";
package shared;
import "google/protobuf/timestamp.proto";
message Place {
  enum Source { GPS = 1; }
  required int32 floor = 1;
  optional Fix fix = 2;
  optional google.protobuf.Timestamp at = 3;
  repeated Place near = 4;
}
enum Fix { UNKNOWN = 7; }"#;

fn files<T: ToString>(all: &[(&str, T)]) -> Files {
    all.iter()
        .map(|(path, text)| ((*path).to_owned(), text.to_string()))
        .collect()
}

/// What a broker makes of the text alone.
fn stored(linked: &Linked) -> Reader {
    let source = SchemaSource::new("s", &linked.text, "").unwrap();
    assert_eq!((&source.text, &source.message), (&linked.text, &linked.message));
    Reader::with_schema(
        if source.is_protobuf() {
            Format::Protobuf
        } else {
            Format::Json
        },
        source,
    )
}

fn decoded(reader: &Reader, hex: &str) -> String {
    reader
        .read(&bytes(hex))
        .map_or_else(String::from, |it| it.as_json().to_owned())
}

fn assert_verdicts(reader: &Reader, verdicts: &[(Value, bool)]) {
    for (payload, is_valid) in verdicts {
        assert_eq!(
            reader.check(payload.to_string().as_bytes()).is_ok(),
            *is_valid,
            "{payload}"
        );
    }
}

#[test]
fn a_message_with_imports_is_the_same_from_a_file_a_folder_and_a_descriptor_set() {
    let sources = [("radio/uplink.proto", UPLINK), ("shared/place.proto", PLACE)];
    let all = Files::from(sources.map(|(name, text)| (format!("/p/{name}"), text.to_owned())));
    let linked = Linked::of_text("/p/radio/uplink.proto", UPLINK, "Uplink", &all).unwrap();
    assert_eq!(linked.message, "radio.v1.Uplink");
    assert!(!linked.text.contains("Unused"), "{}", linked.text);
    assert!(matches!(&linked.warnings[..], [only] if only.starts_with("shared.Place.floor is required")));
    assert_eq!(decoded(&stored(&linked), ""), r#"{"rssi":0,"sources":{}}"#);
    assert_eq!(
        decoded(
            &stored(&linked),
            "0803 1208 0802 1007 1a02083c 1a05 0a0161 1001 2a01ff 3000"
        ),
        concat!(
            r#"{"rssi":-2,"place":{"floor":2,"fix":"UNKNOWN","at":"1970-01-01T00:01:00Z","near":[]},"#,
            r#""sources":{"a":"GPS"},"raw":"/w==","is_late":false}"#
        )
    );
    assert_eq!(Linked::of_folder("/p", "Uplink", &all).unwrap(), linked);

    let file = sources.map(|(name, text)| proto::parse(name, text).unwrap()).into();
    let mut set = FileDescriptorSet { file };
    let of_set = |set: &FileDescriptorSet| Linked::of_descriptor_set(&set.encode_to_vec(), "radio.v1.Uplink").unwrap();
    assert_eq!(of_set(&set).unwrap(), linked);
    set.file.pop();
    assert!(of_set(&set).unwrap_err().contains("were not found: shared/place.proto"));
    assert_eq!(Linked::of_descriptor_set(b"\n\nmessage A {}", ""), None);
}

#[test]
fn a_file_that_needs_no_other_stays_as_it_is() {
    for text in [PROTO, super::schemas::STATE] {
        assert_eq!(Linked::of_text("/a", text, "", &Files::new()).unwrap().text, text);
    }
}

#[test]
fn proto2_keeps_its_required_fields_and_groups() {
    let root = "import 'b.proto'; message A { required B b = 1; }";
    let all = files(&[(
        "/b.proto",
        "message B { optional group G = 1 { optional int32 n = 2; } }",
    )]);
    let linked = stored(&Linked::of_text("/a.proto", root, "", &all).unwrap());
    assert_eq!(decoded(&linked, "0a04 0b 1005 0c"), r#"{"b":{"g":{"n":5}}}"#);
    assert_eq!(decoded(&linked, ""), "the field `/b` is missing");
}

#[test]
fn the_features_of_an_edition_decide_which_zeros_are_shown() {
    for (body, empty) in [
        (
            "message R { int32 a = 1 [default = 5]; E e = 2; reserved b, c; } enum E { X = 1; }",
            "{}",
        ),
        (
            "export message R { int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT]; }",
            r#"{"b":0}"#,
        ),
        (
            "option features = { field_presence: IMPLICIT };
            message R { int32 a = 1; int32 b = 2 [features.field_presence = EXPLICIT]; }",
            r#"{"a":0}"#,
        ),
        (
            "message R { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; }",
            "the field `/a` is missing",
        ),
    ] {
        let readings = reader(Format::Protobuf, &format!("// Meters.\nedition = \"2024\";\n{body}"));
        assert_eq!(decoded(&readings, ""), empty, "{body}");
        assert!(decoded(&readings, "0807").starts_with(r#"{"a":7"#), "{body}");
    }
}

#[test]
fn anchors_own_identifiers_and_bundles_are_resolved() {
    let small = |name: &str, id: &str| json!({name: id, "maximum": 1});
    let seven = "http://json-schema.org/draft-07/schema#";
    for schema in [
        json!({"items": {"$ref": "#small"}, "$defs": {"a": small("$anchor", "small")}}),
        json!({"$schema": seven, "items": {"$ref": "#small"}, "definitions": {"a": small("$id", "#small")}}),
        json!({"$id": "urn:x:a", "items": {"$ref": "urn:x:a#/$defs/a"}, "$defs": {"a": {"maximum": 1}}}),
        json!({"$id": "https://x.example/a/b", "items": {"$ref": "../c"}, "$defs": {
            "n": {"maximum": 5},
            "c": {"$id": "/c", "$ref": "#/$defs/n", "$defs": {"n": {"maximum": 1}}},
        }}),
    ] {
        assert_verdicts(
            &reader(Format::Json, &schema.to_string()),
            &[(json!([1]), true), (json!([2]), false)],
        );
    }
}

#[test]
fn a_reference_finds_its_file_by_path_identifier_or_name() {
    let id = "https://models.example/common.json";
    let common =
        |maximum: u8| json!({"$id": id, "definitions": {"n": {"$ref": "#/definitions/m"}, "m": {"maximum": maximum}}});
    // Another file claims the same identifier.
    let all = files(&[("/m/air/common.json", common(1)), ("/m/copy.json", common(9))]);
    for (address, warnings) in [
        ("common.json", 0),
        ("file:common.json", 0),
        ("../air/./common.json", 0),
        (id, 0),
        ("https://mirror.example/main/common.json", 1),
    ] {
        let root = json!({"$id": "https://other.example/a", "items": {"$ref": format!("{address}#/definitions/n")}});
        let linked = Linked::of_text("/m/air/schema.json", &root.to_string(), "", &all).unwrap();
        assert_verdicts(&stored(&linked), &[(json!([1]), true), (json!([2]), false)]);
        assert_eq!(linked.warnings.len(), warnings, "{address}");
        assert!(!linked.text.contains("/m/"), "{}", linked.text);
    }
}

#[test]
fn each_file_keeps_the_meaning_of_its_own_draft() {
    let old = json!({
        "$schema": "http://json-schema.org/draft-04/schema#",
        "items": [{"minimum": 0, "exclusiveMinimum": true}, {"$ref": "#/definitions/n", "maximum": 1}],
        "additionalItems": {"type": "string", "const": "never checked"},
        "definitions": {"n": {"type": "number"}},
    });
    let all = files(&[
        ("/f/old.json", old),
        ("/f/new/schema.json", json!({"$ref": "../old.json", "minItems": 1})),
    ]);
    let linked = Linked::of_folder("/f", "new", &all).unwrap();
    let verdicts = [
        (json!([1, 2, "a"]), true),
        (json!([]), false),
        (json!([0]), false),
        (json!([1, "a"]), false),
        (json!([1, 2, 3]), false),
    ];
    assert_verdicts(&stored(&linked), &verdicts);
    assert_eq!(linked.warnings.len(), 2, "{:?}", linked.warnings);
}

#[test]
fn a_folder_that_gives_no_schema_names_the_cause() {
    let all = files(&[
        ("/j/a.json", r#"{"$ref": "b.json"}"#),
        ("/j/b.json", r#"{"not": {"$ref": "a.json"}}"#),
        ("/j/c.json", r#"{"$ref": "https://x.example/other/schema.json"}"#),
        ("/j/d.json", r#"{"$ref": "a.json#/none"}"#),
        ("/j/e.json", r#"{"$ref": "f.yaml"}"#),
        ("/j/f.yaml", "type: object"),
        ("/j/g/schema.json", "{}"),
        ("/p/a.proto", "import 'b.proto'; message A { optional B b = 1; }"),
        ("/p/b.proto", "import 'a.proto'; message B {} message Twice {}"),
        (
            "/p/c.proto",
            "package c; import 'd.proto'; message C { optional D d = 1; }",
        ),
        ("/p/d.proto", "\nmessage D { optional E e = 1; }"),
        ("/p/e.proto", "message Twice {}"),
    ]);
    for (folder, wanted, cause) in [
        ("/j", "", "a.json, b.json, c.json, d.json, e.json, g/schema.json"),
        ("/j", "a.json", "refers to itself"),
        ("/j", "c", "matches no file, and nothing is fetched"),
        ("/j", "d", "does not exist in /j/a.json"),
        ("/j", "e", "it refers to /j/f.yaml, and it looks like YAML"),
        ("/j", "x", "has no file"),
        ("/p", "", "A, B, Twice, c.C, D, Twice"),
        ("/p", "A", "/p/a.proto -> /p/b.proto -> /p/a.proto"),
        ("/p", "C", "/p/d.proto:2:"),
        ("/p", "Twice", "Twice in /p/b.proto, Twice in /p/e.proto"),
        ("/p", "Twise", "did you mean Twice?"),
        ("/none", "", "neither .proto nor .json"),
    ] {
        let said = Linked::of_folder(folder, wanted, &all).unwrap_err();
        assert!(said.contains(cause), "{said}");
    }
}

#[test]
fn linking_ends_as_soon_as_the_text_is_too_long() {
    let long = json!({"const": "x".repeat(crate::SCHEMA_BYTES_MAX), "not": {"$ref": "broken.json"}});
    let all = files(&[("/long.json", long), ("/broken.json", json!({"$ref": "none.json"}))]);
    let said = Linked::of_text("/a.json", r#"{"$ref": "long.json"}"#, "", &all).unwrap_err();
    assert!(said.contains("more than 131072 bytes"), "{said}");
}
