//! JSON forms of tags, values and fields, the same over MQTT, CoAP and HTTP.
//!
//! What cannot be read is `bad-request`, with a text that names the member.

use serde_json::{Map, Value as Json, json};

use super::{Field, TagValue, Tags, Value, ValueType, malformed};
use crate::jid::BareJid;
use crate::stanza::StanzaError;
use crate::xml::are_chars;

/// Levels of objects in a report.
pub const DEPTH_MAX: usize = 8;

/// Bytes of the name of a field, with those of the objects around it.
pub const NAME_BYTES_MAX: usize = 256;

/// The tags that are texts even if JSON has them as numbers (XEP-0347 §5.2).
const TEXT_TAGS: [&str; 6] = ["SN", "KEY", "MAN", "MODEL", "CLASS", "NAME"];

/// The names of types, for a value whose type JSON does not show.
const TYPES: [(&str, ValueType); 11] = [
    ("boolean", ValueType::Boolean),
    ("color", ValueType::Color),
    ("date", ValueType::Date),
    ("dateTime", ValueType::DateTime),
    ("duration", ValueType::Duration),
    ("enum", ValueType::Enum),
    ("int", ValueType::Int),
    ("long", ValueType::Long),
    ("number", ValueType::Number),
    ("string", ValueType::String),
    ("time", ValueType::Time),
];

/// Tags as an object of strings and numbers.
pub fn of_tags(tags: &Tags) -> Json {
    let members = tags.iter().map(|(name, value)| match value {
        TagValue::Text(text) => (name.to_owned(), json!(text)),
        TagValue::Number(number) => (name.to_owned(), json!(number)),
    });
    Json::Object(members.collect())
}

/// A value as a boolean or number if it has such a type and reads as one, and otherwise as a string.
pub fn of_value(value: &Value) -> Json {
    let typed = match value.type_ {
        ValueType::Boolean => value.boolean().map(Json::from),
        ValueType::Int | ValueType::Long => value.text.parse::<i64>().ok().map(Json::from),
        ValueType::Number => {
            // A double would round it.
            let whole = value
                .text
                .parse::<i128>()
                .ok()
                .filter(|whole| whole.unsigned_abs() > 1 << f64::MANTISSA_DIGITS);
            whole
                .and_then(serde_json::Number::from_i128)
                .map(Json::Number)
                .or_else(|| value.number().map(Json::from))
        }
        _ => None,
    };
    typed.unwrap_or_else(|| value.text.as_str().into())
}

/// A field with its node, name, type, value, unit and time.
pub fn of_field(field: &Field) -> Json {
    json!({
        "node": field.node.id,
        "name": field.name,
        "type": TYPES.iter().find(|(_, known)| *known == field.value.type_).map(|(name, _)| name),
        "value": of_value(&field.value),
        "unit": field.unit,
        "time": field.timestamp,
    })
}

/// A device's JSON, without a byte order mark before it and the NULs of a C string after it.
///
/// Firmware in C often sends the NUL that ends its string, or a whole buffer that is padded with NULs.
#[inline]
pub const fn trimmed(mut bytes: &[u8]) -> &[u8] {
    while let [rest @ .., 0] = bytes {
        bytes = rest;
    }
    let ([0xef, 0xbb, 0xbf, rest @ ..] | rest) = bytes;
    rest
}

/// Reads a document, which is one object once it is [`trimmed`].
///
/// # Errors
/// When it is no JSON, or no object.
pub fn object(bytes: &[u8]) -> Result<Map<String, Json>, StanzaError> {
    match serde_json::from_slice(trimmed(bytes)) {
        Ok(Json::Object(members)) => Ok(members),
        Ok(_) => Err(malformed("the document is no JSON object")),
        Err(error) => Err(malformed(format!("the document is no JSON: {error}"))),
    }
}

/// Reads an object of strings and numbers as tags.
///
/// # Errors
/// When it is none, or a tag breaks the rules of [`Tags::insert`].
pub fn tags(json: &Json) -> Result<Tags, StanzaError> {
    let members = json.as_object().ok_or_else(|| malformed("`tags` is no object"))?;
    let mut tags = Tags::default();
    for (name, json) in members {
        check_text(name)?;
        let value = match (json.as_str(), json.as_f64()) {
            (Some(text), _) => check_text(text).map(|()| TagValue::from(text))?,
            // A label has these as texts.
            (_, Some(_)) if TEXT_TAGS.iter().any(|text| text.eq_ignore_ascii_case(name)) => {
                json.to_string().as_str().into()
            }
            (_, Some(number)) => number.into(),
            _ => return Err(malformed(format!("the tag `{name}` is no string or number"))),
        };
        tags.insert(name, value)?;
    }
    Ok(tags)
}

/// Reads a claim, which has `tags` or the `code` of a label, and may have `public`. Returns the tags, the registry that
/// the code names, and whether the thing is to be public.
///
/// # Errors
/// When it has another member, or one that cannot be read.
pub fn claim(members: &Map<String, Json>) -> Result<(Tags, Option<BareJid>, bool), StanzaError> {
    let member = |name: &str| members.get(name).filter(|json| !json.is_null());
    let is_known = |name: &String| matches!(name.as_str(), "tags" | "code" | "public");
    let public = member("public").map_or(Some(false), Json::as_bool);
    let (tags, registry) = match (member("tags"), member("code")) {
        (Some(json), None) => (tags(json)?, None),
        (None, Some(Json::String(code))) => check_text(code).and_then(|()| Tags::from_uri(code))?,
        _ => return Err(malformed("give either `tags` or `code`")),
    };
    match public.filter(|_| members.keys().all(is_known)) {
        Some(public) => Ok((tags, registry, public)),
        None => Err(malformed(
            "beside them a claim has only `public`, which is true or false",
        )),
    }
}

/// Reads a report as momentary fields of the device, measured at `timestamp`.
///
/// An object with `value`, and otherwise only `type` and `unit`, is one field. The members of any other object are
/// fields with names such as `light.red`. An array is a string with its JSON, and `null` is no field.
///
/// # Errors
/// When it is deeper than [`DEPTH_MAX`], a name is empty or longer than [`NAME_BYTES_MAX`], a `type` is unknown, or a
/// text has control characters.
pub fn fields(members: &Map<String, Json>, timestamp: &str) -> Result<Vec<Field>, StanzaError> {
    let mut fields = Vec::new();
    add_fields(&mut fields, ("", 1), members, timestamp)?;
    Ok(fields)
}

/// Reads a boolean, a number, a string, or an object with `type` and `value`.
pub fn value(json: &Json) -> Option<Value> {
    match json {
        Json::Bool(flag) => Some((*flag).into()),
        Json::String(text) => Some(text.as_str().into()),
        Json::Number(number) => match number.as_i64() {
            Some(whole) => Some(i32::try_from(whole).map_or_else(|_| whole.into(), Value::from)),
            None if number.is_u64() => Some(Value::new(ValueType::Number, number)),
            None => number.as_f64().map(Value::from),
        },
        Json::Object(_) => {
            let (_, type_) = TYPES.iter().find(|(name, _)| json["type"] == *name)?;
            Some(Value::new(*type_, value(&json["value"])?.text))
        }
        Json::Null | Json::Array(_) => None,
    }
}

/// Reads the parameters of a control request: each member is a [`value`].
///
/// # Errors
/// When a member is none.
pub fn parameters(members: &Map<String, Json>) -> Result<Vec<(&str, Value)>, StanzaError> {
    let refusal = |name| {
        malformed(format!(
            "`{name}` is no boolean, number, string, or object with `type` and `value`"
        ))
    };
    members
        .iter()
        .map(|(name, json)| Ok((name.as_str(), value(json).ok_or_else(|| refusal(name))?)))
        .collect()
}

fn add_fields(
    fields: &mut Vec<Field>,
    (prefix, depth): (&str, usize),
    members: &Map<String, Json>,
    timestamp: &str,
) -> Result<(), StanzaError> {
    if depth > DEPTH_MAX {
        return Err(malformed(format!("a report has {DEPTH_MAX} levels at most")));
    }
    let is_field = |inner: &Map<String, Json>| {
        inner
            .get("value")
            .is_some_and(|value| !value.is_object() && !value.is_array())
            && inner
                .keys()
                .all(|key| matches!(key.as_str(), "value" | "type" | "unit"))
    };
    for (name, json) in members {
        if name.is_empty() || prefix.len() + name.len() > NAME_BYTES_MAX {
            return Err(malformed(format!(
                "the name of a field has 1 to {NAME_BYTES_MAX} bytes"
            )));
        }
        check_text(name)?;
        let name = [prefix, name].concat();
        let value = match json {
            Json::Object(inner) if !is_field(inner) => {
                add_fields(fields, (&format!("{name}."), depth + 1), inner, timestamp)?;
                None
            }
            Json::Object(inner) if inner.contains_key("type") => {
                let refusal = || malformed(format!("`{name}` has an unknown type, or no value of that type"));
                Some(value(json).filter(is_of_its_type).ok_or_else(refusal)?)
            }
            Json::Object(inner) => inner.get("value").and_then(value),
            Json::Array(_) => Some(Value::new(ValueType::String, json)),
            _ => value(json),
        };
        let Some(mut value) = value else { continue };
        let unit = json["unit"].as_str().unwrap_or_default();
        check_text(&value.text).and_then(|()| check_text(unit))?;
        if !unit.is_empty() && matches!(value.type_, ValueType::Int | ValueType::Long) {
            // XEP-0323 §5.4: only a numeric field has a unit.
            value.type_ = ValueType::Number;
        }
        fields.push(Field {
            unit: unit.to_owned(),
            ..Field::momentary(name, value, timestamp)
        });
    }
    Ok(())
}

fn is_of_its_type(value: &Value) -> bool {
    use ValueType::{Boolean, Int, Long, Number};
    !matches!(value.type_, Boolean | Int | Long | Number) || !of_value(value).is_string()
}

fn check_text(text: &str) -> Result<(), StanzaError> {
    match are_chars(text) {
        true => Ok(()),
        false => Err(malformed("a name or a text has a control character")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(text: &str) -> Result<Vec<String>, String> {
        let fields = object(text.as_bytes()).and_then(|members| fields(&members, "2026-01-02T15:22:33Z"));
        let line = |field: &Field| format!("{} {} {}", field.name, of_value(&field.value), field.unit);
        let mut lines: Vec<_> = fields
            .map_err(|error| error.text.unwrap_or_default())?
            .iter()
            .map(line)
            .collect();
        lines.sort();
        Ok(lines)
    }

    #[test]
    fn a_report_has_plain_nested_and_described_fields() {
        let text =
            r#"{"On": true, "Power": {"value": 8.5, "unit": "W"}, "light": {"red": 3}, "ids": [1], "gone": null}"#;
        let expected = ["On true ", "Power 8.5 W", "ids \"[1]\" ", "light.red 3 "];
        assert_eq!(report(text), Ok(expected.map(String::from).to_vec()));
        assert_eq!(report(&format!("\u{feff}{text}\0")), report(text));
    }

    #[test]
    fn a_bad_report_is_refused_with_its_reason() {
        let deep = format!("{}1{}", r#"{"a":"#.repeat(DEPTH_MAX + 1), "}".repeat(DEPTH_MAX + 1));
        for (text, reason) in [
            ("ON", "no JSON:"),
            ("[1]", "no JSON object"),
            (&deep, "8 levels"),
            (r#"{"": 1}"#, "1 to 256 bytes"),
            (r#"{"a": "\u0001"}"#, "control character"),
            (r#"{"a": {"type": "int", "value": "x"}}"#, "no value of that type"),
            (r#"{"a": {"type": "float", "value": 1}}"#, "unknown type"),
        ] {
            assert!(report(text).is_err_and(|error| error.contains(reason)), "{text}");
        }
    }

    #[test]
    fn tags_keep_their_types() {
        let json = json!({"SN": "1042", "LAT": 59.5});
        assert_eq!(tags(&json).as_ref().map(of_tags).ok(), Some(json));
        assert_eq!(
            tags(&json!({"sn": 77})).as_ref().map(of_tags).ok(),
            Some(json!({"SN": "77"}))
        );
        assert!(tags(&json!({"SN": true})).is_err());
    }
}
