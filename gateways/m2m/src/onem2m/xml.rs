//! The XML serialization, converted from and to the JSON one.

use heronry_xmpp::xml::Element;
use serde_json::{Map, Value, json};

use crate::printable;

const NS: &str = "http://www.onem2m.org/xml/protocols";
/// Lists that are one element with words. Other arrays repeat their element.
const WORD_LISTS: [&str; 10] = ["lbl", "acpi", "poa", "srv", "csz", "mid", "nu", "acor", "chty", "srt"];
const SCALARS: [&str; 12] = [
    "mni", "mia", "mbs", "mt", "mnm", "nct", "net", "chty", "acop", "rr", "vrq", "sud",
];

pub(super) fn to_json(root: &Element) -> Value {
    json!({ key(root): read(root) })
}

pub(super) fn from_json(document: &Value) -> Option<Element> {
    let (name, value) = document.as_object()?.iter().next()?;
    Some(write(name, value))
}

fn key(element: &Element) -> String {
    let prefix = if element.ns() == NS { "m2m:" } else { "" };
    format!("{prefix}{}", element.name())
}

fn read(element: &Element) -> Value {
    let (name, text) = (element.name(), element.text());
    let scalar = |text: &str| match SCALARS.contains(&name) {
        true => serde_json::from_str(text).unwrap_or_else(|_| json!(text)),
        false => json!(text),
    };
    if WORD_LISTS.contains(&name) {
        return text.split_whitespace().map(scalar).collect();
    }
    if element.children().next().is_none() && element.ns() != NS && !matches!(name, "pv" | "pvs" | "enc") {
        return if text.is_empty() && name != "con" {
            Value::Null
        } else {
            scalar(&text)
        };
    }
    let mut object: Map<_, _> = element
        .attr("rn")
        .map(|name| ("rn".to_owned(), json!(name)))
        .into_iter()
        .collect();
    for child in element.children() {
        let repeats = matches!((name, child.name()), (_, "acr") | ("enc", "net"));
        match object.entry(key(child)).or_insert_with(|| json!([])) {
            Value::Array(items) if repeats => items.push(read(child)),
            single => *single = read(child),
        }
    }
    object.into()
}

fn write(name: &str, value: &Value) -> Element {
    let mut element = match name.strip_prefix("m2m:") {
        Some(local) => Element::new(local.to_owned(), NS),
        None => Element::new(name.to_owned(), ""),
    };
    match value {
        // Content is the user's: its keys must not become element names.
        _ if name == "con" => element.push_text(text(value)),
        Value::Array(words) => element.push_text(words.iter().map(text).collect::<Vec<_>>().join(" ")),
        Value::Object(fields) => {
            for (name, value) in fields {
                match (name.as_str(), value) {
                    ("rn" | "nm" | "typ", _) => element.set_attr(name.clone(), text(value)),
                    ("val", _) => element.push_text(text(value)),
                    (name, Value::Array(items)) if name != "con" && !WORD_LISTS.contains(&name) => {
                        element = element.with_children(items.iter().map(|item| write(name, item)));
                    }
                    _ => element.push_child(write(name, value)),
                }
            }
        }
        _ => element.push_text(text(value)),
    }
    element
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| printable(&value.to_string()), printable)
}
