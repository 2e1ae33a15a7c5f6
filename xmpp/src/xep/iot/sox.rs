//! Sensor-Over-XMPP: transducers as [fields](Field) and control parameters. The id of a transducer is the name of the
//! field.

use super::{Field, Value, ValueType, finite, flag, integer, own_children, required, set_text, text};
use crate::stanza::StanzaError;
use crate::xml::Element;

/// The namespace of its payloads.
pub const NS: &str = "http://jabber.org/protocol/sox";

/// The transducers of `<device/>` (§4.2), as fields without value and time. A scale becomes part of the unit:
/// `1e3 hertz`.
pub fn parse_device(device: &Element) -> Result<Vec<Field>, StanzaError> {
    let field = |transducer: &Element| {
        // The document spells it both ways.
        let scale = integer::<i8>(transducer, "unitScalar")?.or(integer(transducer, "unitScaler")?);
        let unit = match scale {
            None | Some(0) => text(transducer, "units"),
            Some(scale) => format!("1e{scale} {}", text(transducer, "units")),
        };
        let writable = flag(transducer, "canActuate")? == Some(true);
        Ok(Field {
            unit,
            writable,
            ..Field::momentary(required(transducer, "id")?, "", "")
        })
    };
    named(device, "transducer").map(field).collect()
}

/// Writes `<device/>`.
pub fn device(id: &str, fields: &[Field]) -> Element {
    let transducers = fields.iter().map(|field| {
        let mut transducer = Element::new("transducer", NS)
            .with_attr("id", &field.name)
            .with_attr("name", &field.name);
        let scaled = field.unit.strip_prefix("1e").and_then(|unit| unit.split_once(' '));
        let (scale, unit) = scaled.unwrap_or(("", &field.unit));
        set_text(&mut transducer, "units", unit);
        set_text(&mut transducer, "unitScalar", scale);
        transducer.with_attr("canActuate", field.writable.to_string())
    });
    Element::new("device", NS)
        .with_attr("id", id)
        .with_attr("name", id)
        .with_children(transducers)
}

/// The values in `<data/>` (§4.3); `now` is the time of those that have none.
pub fn parse_values(data: &Element, now: &str) -> Result<Vec<Field>, StanzaError> {
    let field = |element: &Element| {
        let (name, value) = typed(element)?;
        Ok(Field::momentary(name, value, element.attr("timestamp").unwrap_or(now)))
    };
    named(data, "transducerValue").map(field).collect()
}

/// Writes `<data/>` with values.
pub fn values(fields: &[Field]) -> Element {
    let value =
        |field: &Field| entry("transducerValue", &field.name, &field.value).with_attr("timestamp", &field.timestamp);
    Element::new("data", NS).with_children(fields.iter().map(value))
}

/// The values to set in `<data/>` (§4.4).
pub fn parse_settings(data: &Element) -> Result<Vec<(String, Value)>, StanzaError> {
    named(data, "transducerSetValue").map(typed).collect()
}

/// Writes `<data/>` with values to set.
pub fn settings(parameters: &[(String, Value)]) -> Element {
    Element::new("data", NS).with_children(
        parameters
            .iter()
            .map(|(name, value)| entry("transducerSetValue", name, value)),
    )
}

fn named<'a>(parent: &'a Element, name: &'a str) -> impl Iterator<Item = &'a Element> {
    own_children(parent).filter(move |child| child.name() == name)
}

fn entry(element: &'static str, id: &str, value: &Value) -> Element {
    Element::new(element, NS)
        .with_attr("id", id)
        .with_attr("typedValue", &value.text)
}

/// Values have no declared type: the text decides.
fn typed(element: &Element) -> Result<(String, Value), StanzaError> {
    let text = required(element, "typedValue")?;
    let type_ = match text {
        "true" | "false" => ValueType::Boolean,
        _ if finite(text).is_some() => ValueType::Number,
        _ => ValueType::String,
    };
    Ok((required(element, "id")?.to_owned(), Value::new(type_, text)))
}
