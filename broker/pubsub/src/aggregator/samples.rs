//! Samples: the numbers that an item has for a field.

use heronry_payload::{Format, Reader};
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xml::{Element, Limits};
use serde_json::Value;

/// The attributes for the name and the value of a field: in XEP-0323, in its successors and SenML (RFC 8428), in
/// Sensor-Over-XMPP.
const NAMED_VALUES: [(&str, &str); 3] = [("name", "value"), ("n", "v"), ("id", "typedValue")];

/// No sum of numbers up to this magnitude overflows.
const MAGNITUDE_MAX: f64 = 1e280;

/// The numbers for `field` in the payload of an item. Bytes of another protocol are read in the format of their topic, or
/// else as XML or JSON, whatever their media type says.
pub(super) fn samples(reader: &Reader, payload: &Element, field: &str) -> Vec<f64> {
    let found = Payload::unwrapped(payload).and_then(|content| in_content(reader, &content.bytes, field));
    // The wrapper has the user properties of MQTT.
    found
        .filter(|found| !found.is_empty())
        .unwrap_or_else(|| in_xml(payload, field))
}

fn in_content(reader: &Reader, bytes: &[u8], field: &str) -> Option<Vec<f64>> {
    if reader.format().is_none()
        && let Ok(text) = heronry_payload::text(bytes).map(str::trim)
        && text.starts_with('<')
    {
        let declared = text.strip_prefix("<?xml").and_then(|rest| rest.split_once("?>"));
        let root = declared.map_or(text, |(_, root)| root.trim_start());
        return Some(in_xml(&Element::parse(root, &Limits::trusted()).ok()?, field));
    }
    let document = reader.read(bytes).ok()?;
    let json = document.to_value();
    Some(match (field, reader.format()) {
        ("", _) => numbers(&json).collect(),
        (_, Some(Format::Senml)) => in_senml(json.as_array()?, field),
        _ => match (in_json(&json, field), document.alternative()) {
            (samples, Some(alternative)) if samples.is_empty() => in_json(&alternative.to_value(), field),
            (samples, _) => samples,
        },
    })
}

/// The numbers of the resolved records of that name. A base name, by which devices differ, may precede it.
fn in_senml(records: &[Value], field: &str) -> Vec<f64> {
    let is_named = |record: &&Value| {
        let base = record["n"].as_str().and_then(|name| name.strip_suffix(field));
        base.is_some_and(|base| base.is_empty() || base.ends_with([':', '/']))
    };
    let values = records
        .iter()
        .filter(is_named)
        .filter_map(|record| record.get("v").or_else(|| record.get("vb")));
    values.flat_map(numbers).collect()
}

/// The numbers of members and SenML records of that name, at any depth. A name with dots is also a path from any
/// object.
fn in_json(json: &Value, field: &str) -> Vec<f64> {
    let (mut samples, mut ahead) = (Vec::new(), vec![json]);
    while let Some(value) = ahead.pop() {
        let named = NAMED_VALUES
            .iter()
            .find_map(|(name, number)| value.get(number).filter(|_| value[name] == field));
        let at_path = || {
            field.split('.').try_fold(value, |value, step| match value {
                Value::Array(values) => values.get(step.parse::<usize>().ok()?),
                _ => value.get(step),
            })
        };
        let found = named.or_else(|| value.get(field)).or_else(at_path);
        samples.extend(found.into_iter().flat_map(numbers));
        match value {
            Value::Object(members) => ahead.extend(members.values().rev()),
            Value::Array(values) => ahead.extend(values.iter().rev()),
            _ => {}
        }
    }
    samples
}

/// The number in a value, or the numbers in an array.
fn numbers(value: &Value) -> impl Iterator<Item = f64> {
    let values = match value {
        Value::Array(values) => values,
        one => std::slice::from_ref(one),
    };
    values.iter().filter_map(|value| match value {
        Value::Number(number) => number.as_f64().filter(is_summable),
        Value::Bool(is) => Some(f64::from(*is)),
        Value::String(text) => number(text),
        _ => None,
    })
}

/// The numbers of sensor fields, elements and attributes of that name, in document order. Without a name, the payload's
/// text.
fn in_xml(payload: &Element, field: &str) -> Vec<f64> {
    if field.is_empty() {
        return Vec::from_iter(number(&payload.text()));
    }
    let (mut samples, mut ahead) = (Vec::new(), vec![payload]);
    while let Some(element) = ahead.pop() {
        let named = NAMED_VALUES
            .iter()
            .find_map(|(name, value)| element.attr(value).filter(|_| element.attr(name) == Some(field)));
        samples.extend(match named.or_else(|| element.attr(field)) {
            Some(value) => number(value),
            None if element.name() == field => number(&element.text()),
            None => None,
        });
        ahead.extend(element.children().rev());
    }
    samples
}

fn number(text: &str) -> Option<f64> {
    match text.trim() {
        "true" => Some(1.0),
        "false" => Some(0.0),
        text => text.parse().ok().filter(is_summable),
    }
}

fn is_summable(number: &f64) -> bool {
    number.abs() <= MAGNITUDE_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_is_found_in_the_bytes_of_other_protocols() {
        let table: [(&str, &str, &[f64]); 15] = [
            ("21.5\n", "", &[21.5]),
            ("+.5", "", &[0.5]),
            (r#""21.5""#, "", &[21.5]),
            ("<t>21.5</t>", "", &[21.5]),
            (r#"{"t":21.5,"u":40}"#, "t", &[21.5]),
            (
                r#"[{"t":"1"},{"t":true},{"t":[2,3]},{"t":null}]"#,
                "t",
                &[1.0, 1.0, 2.0, 3.0],
            ),
            (r#"{"in":{"t":1},"out":{"t":2}}"#, "t", &[1.0, 2.0]),
            (r#"{"in":{"t":1},"out":{"t":2}}"#, "out.t", &[2.0]),
            (r#"{"a.b":1,"phases":[4,5]}"#, "a.b", &[1.0]),
            (r#"{"a.b":1,"phases":[4,5]}"#, "phases.1", &[5.0]),
            (r#"[{"n":"t","v":1},{"n":"u","v":2}]"#, "t", &[1.0]),
            ("\u{FEFF}<?xml version='1.0'?>\n<r><t>21.5</t></r>\n", "t", &[21.5]),
            (r#"{"t":1e308}"#, "t", &[]),
            (r#"{"t":21.5"#, "t", &[]),
            ("<r><t>21.5</t>", "t", &[]),
        ];
        for (text, field, expected) in table {
            assert_eq!(
                samples(Reader::plain(), &Payload::new(text, None).to_element(), field),
                expected,
                "{text}"
            );
        }
        for nested in ["[", "<a>"] {
            assert!(
                samples(
                    Reader::plain(),
                    &Payload::new(nested.repeat(100_000), None).to_element(),
                    "t"
                )
                .is_empty()
            );
        }
    }

    #[test]
    fn a_field_is_found_in_the_format_of_its_topic() {
        let table: [(Format, &[u8]); 3] = [
            (Format::Cbor, b"\xa1\x61t\x15"),
            (
                Format::Senml,
                br#"[{"bn":"pump-7/","bv":20,"n":"t","v":1},{"n":"out","v":2}]"#,
            ),
            (Format::Sparkplug, b"\x12\x07\x0a\x01t\x20\x03\x50\x15"),
        ];
        for (format, bytes) in table {
            assert_eq!(
                samples(&Reader::of(format), &Payload::new(bytes, None).to_element(), "t"),
                [21.0],
                "{format}"
            );
        }
    }

    #[test]
    fn a_field_is_found_in_each_format() {
        let table: [(&str, &str, &[f64]); 9] = [
            (r#"<json xmlns='urn:xmpp:json:0'>{"t":1}</json>"#, "t", &[1.0]),
            (
                "<payload xmlns='urn:heronry:payload:0'>{}<property name='t' value='1'/></payload>",
                "t",
                &[1.0],
            ),
            ("<t> 21.5 </t>", "", &[21.5]),
            ("<r t='1'><t>2</t><u>3</u></r>", "t", &[1.0, 2.0]),
            (
                "<fields><numeric name='t' value='-1e1'/><numeric name='u' value='2'/></fields>",
                "t",
                &[-10.0],
            ),
            (
                "<resp><ts><q n='t' v='1'/></ts><ts><b n='t' v='false'/></ts></resp>",
                "t",
                &[1.0, 0.0],
            ),
            ("<data><transducerValue id='t' typedValue='7'/></data>", "t", &[7.0]),
            ("<r><t>NaN</t><t>inf</t><t>1e308</t><t>21,5</t><t/></r>", "t", &[]),
            ("<r><u>1</u></r>", "", &[]),
        ];
        for (xml, field, expected) in table {
            assert_eq!(
                samples(
                    Reader::plain(),
                    &Element::parse(xml, &Limits::trusted()).unwrap(),
                    field
                ),
                expected,
                "{xml}"
            );
        }
    }
}
