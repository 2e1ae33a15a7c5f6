//! Tokens, judged by the parser that the library of JSON Schema has itself.

use jsonschema::json::JsonText;
use serde_json::{Value, json};

use super::reader;
use crate::{Document, Format};

const SAMPLE: &str =
    r#" {"a":[0,-1.5e3,true,null,{}],"b":"a long téxt\n\ud83d\ude00","c":{"a":1, "\u0061":20},"":[[],false],"d":"x"}"#;

/// Each payload is JSON, and fits each schema, just if the judge says so.
fn compare(payloads: impl IntoIterator<Item = Vec<u8>>) {
    let sample: Value = serde_json::from_str(SAMPLE).unwrap();
    let schemas = [
        json!({"const": sample}),
        json!({"required": ["0", "a", "29"], "dependentRequired": {"31": ["32"]}}),
        json!({"items": {"enum": [0, 0.3, -0.07, -12, 1234567.1234567]}}),
        json!({"minProperties": 5, "maxProperties": 100, "required": ["a"], "propertyNames": {"maxLength": 2}}),
        json!({"additionalProperties": {"uniqueItems": true, "maxLength": 13, "maxItems": 5, "maximum": 0}}),
        json!({"properties": {"c": {"additionalProperties": {"type": "integer", "minimum": 20}}}}),
        json!({"uniqueItems": true, "items": {"maximum": u64::MAX - 1}}),
    ];
    let pairs = schemas.map(|it| {
        (
            reader(Format::Json, &it.to_string()),
            jsonschema::options_for::<JsonText>().build(&it).unwrap(),
        )
    });
    for payload in payloads {
        let (judged, shown) = (JsonText::parse(&payload), payload.escape_ascii());
        assert_eq!(Document::json(&payload).is_ok(), judged.is_ok(), "{shown}");
        let Ok(judged) = judged else { continue };
        for (own, judge) in &pairs {
            assert_eq!(own.check(&payload).is_ok(), judge.is_valid(judged.root()), "{shown}");
        }
    }
}

#[test]
fn any_byte_at_any_place_is_read_as_the_judge_reads_it() {
    compare((0..SAMPLE.len()).flat_map(|at| {
        let (head, tail) = SAMPLE.as_bytes().split_at(at);
        let changed = (0..=255).flat_map(move |byte| [tail, &tail[1..]].map(|tail| [head, &[byte], tail].concat()));
        changed.chain([head.to_vec(), [head, &tail[1..]].concat()])
    }));
}

#[test]
fn so_are_many_levels_digits_and_members() {
    let nested = [127, 128].map(|levels| "[".repeat(levels) + &"]".repeat(levels));
    let digits = [19, 20, 308, 309].map(|digits| format!("[{}]", "9".repeat(digits)));
    let repeated = [3, 4, 30, 31, 32, 33, 99, 100].map(|members| {
        let others = String::from_iter((0..members).map(|name| format!(r#""{name}":[{{}}],"#)));
        format!(r#"{{"a":1,"a":2,{others}"a":0}}"#)
    });
    let late = repeated.clone().map(|it| it.replace(r#""a":2,"#, ""));
    let others = [
        "1e309",
        "[-0,-0.0,0.30,-0.07,-12,-12.0,1234567.1234567]",
        "[0.30000000000000004]",
        "[12]",
        "[1,1.0]",
        "[18446744073709551615]",
        r#"[{"a":1,"a":2},{"a":2}]"#,
    ]
    .map(str::to_owned);
    compare(
        [&nested[..], &digits, &repeated, &late, &others]
            .concat()
            .into_iter()
            .map(String::into_bytes),
    );
}
