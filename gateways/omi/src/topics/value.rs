//! O-DF values as payloads: the text is the content, and each attribute a property `odf:NAME`.

use std::time::SystemTime;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use heronry_gateway::{Error, Payload, xml};
use heronry_xmpp::xml::Element;

use crate::{dialect::Dialect, odf::Value, syntax::bad_request, time::Time};

const PROPERTY_PREFIX: &str = "odf:";
const BINARY: &str = "xs:base64Binary";
const NESTED: &str = "application/odf+xml";

/// As many as an element can have attributes.
const PROPERTIES_MAX: usize = 32;

/// The property of a value that was older than the topic's newest when it was written.
pub(super) const LATE: &str = "odf-late";

pub(super) fn encode(value: &Value) -> Result<Payload, Error> {
    let mut payload = match (&value.objects, value.type_.as_deref()) {
        (Some(tree), _) => Payload::new(tree.to_element(Dialect::V2).to_bytes(), Some(NESTED)),
        (None, Some(BINARY)) => {
            let bytes = STANDARD.decode(value.text.split_ascii_whitespace().collect::<String>());
            Payload::new(bytes.map_err(|_| bad_request("the value is not base64"))?, None)
        }
        (None, _) => Payload::text(&value.text),
    };
    let own = value.attributes.iter().filter(|((ns, _), _)| ns.is_empty());
    payload.properties = own
        .map(|((_, name), text)| (name.as_str(), Some(text.clone())))
        .chain([
            ("type", value.type_.clone()),
            ("dateTime", value.time.map(Time::date_time)),
        ])
        .filter_map(|(name, text)| Some(([PROPERTY_PREFIX, name].concat(), text?)))
        .collect();
    Ok(payload)
}

/// The value of any payload. Without a time of its own it has that of its publication.
pub(crate) fn decode(payload: &Payload, published: Option<SystemTime>) -> Value {
    let mut element = Element::new("value", "");
    for (name, text) in payload.properties.iter().take(PROPERTIES_MAX) {
        if let Some(name) = name
            .strip_prefix(PROPERTY_PREFIX)
            .filter(|name| is_attribute_name(name))
        {
            element.set_attr(name.to_owned(), text);
        }
    }
    if payload.content_type.as_deref() == Some(NESTED) {
        element = element.with_children(xml::parse_document(&payload.bytes));
    }
    let mut value = Value::parse(&element).unwrap_or_default();
    value.time = value.time.or_else(|| published.map(Time::from));
    match payload.as_text() {
        _ if value.objects.is_some() => {}
        Some(text) if value.type_.as_deref() != Some(BINARY) => value.text = text.to_owned(),
        _ => (value.text, value.type_) = (STANDARD.encode(&payload.bytes), Some(BINARY.to_owned())),
    }
    value
}

fn is_attribute_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
        && name != "xmlns"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_no_text_travel_as_base64() {
        let value = decode(&Payload::new(&b"\0\xFF"[..], None), None);
        assert_eq!((&*value.text, value.type_.as_deref()), ("AP8=", Some(BINARY)));
        assert_eq!(encode(&value).unwrap().bytes, &b"\0\xFF"[..]);
    }

    #[test]
    fn properties_of_other_protocols_cannot_break_the_document() {
        for name in ["odf:xmlns", "odf:a b", "odf:", "odf:dateTime", "unit"] {
            let payload = Payload {
                properties: vec![(name.to_owned(), "x".to_owned())],
                ..Payload::text("1")
            };
            assert_eq!(
                decode(&payload, None),
                Value {
                    text: "1".to_owned(),
                    ..Value::default()
                }
            );
        }
    }
}
