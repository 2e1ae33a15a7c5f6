//! Timestamps and content in oneM2M's notation (TS-0004).

use std::time::SystemTime;

use base64::{Engine, prelude::BASE64_STANDARD};
use heronry_gateway::Payload;
use serde_json::{Value, json};

use crate::{Result, invalid, tree::LABEL};

/// The property of a payload whose `con` was JSON other than a string, and is returned as such.
const STRUCTURED: &str = "m2m:con";

/// ISO 8601's basic format, in UTC.
pub(super) fn format_time(time: SystemTime) -> String {
    humantime::format_rfc3339_micros(time)
        .to_string()
        .replace(['-', ':', 'Z'], "")
        .replace('.', ",")
}

pub(super) fn parse_time(text: &str) -> Result<SystemTime> {
    let malformed = || invalid("a timestamp looks like 20300131T235959");
    if !text.is_ascii() || text.len() < 15 {
        return Err(malformed());
    }
    let mut extended = text.replace(',', ".");
    for (index, separator) in [(13, ':'), (11, ':'), (6, '-'), (4, '-')] {
        extended.insert(index, separator);
    }
    humantime::parse_rfc3339_weak(&extended).map_err(|_| malformed())
}

/// The attributes `cnf` and `con`.
pub(crate) fn content(payload: &Payload) -> Value {
    let media_type = payload.content_type_or_default().split(';').next().unwrap_or_default();
    let is_structured = payload.properties.iter().any(|(name, _)| name == STRUCTURED);
    let (encoding, content) = match payload.as_text() {
        Some(text) if is_structured => (0, serde_json::from_str(text).unwrap_or_else(|_| json!(text))),
        Some(text) => (0, json!(text)),
        None => (2, json!(BASE64_STANDARD.encode(&payload.bytes))),
    };
    json!({ "cnf": format!("{media_type}:{encoding}"), "con": content })
}

/// The payload of a content instance. `cnf` is `type:encoding`, where the encodings 1 and 2 are base64.
pub(super) fn payload(instance: &Value) -> Result<Payload> {
    let mut info = instance["cnf"].as_str().unwrap_or_default().split(':');
    let media_type = info.next().filter(|media_type| !media_type.is_empty());
    let mut payload = match (&instance["con"], info.next()) {
        (Value::Null, _) => return Err(invalid("`con` is mandatory")),
        (Value::String(text), Some("1" | "2")) => Payload::new(
            BASE64_STANDARD
                .decode(text)
                .map_err(|_| invalid("`con` is not base64"))?,
            media_type,
        ),
        (Value::String(text), _) => Payload::new(text.clone(), media_type),
        (structured, _) => {
            let mut payload = Payload::new(structured.to_string(), media_type.or(Some("application/json")));
            payload.properties.push((STRUCTURED.to_owned(), "json".to_owned()));
            payload
        }
    };
    let labels: Vec<String> = super::attributes::typed("lbl", &instance["lbl"])?;
    payload
        .properties
        .extend(labels.into_iter().map(|label| (LABEL.to_owned(), label)));
    Ok(payload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_in_basic_format() {
        assert_eq!(
            format_time(parse_time("20300131T235959,25").unwrap()),
            "20300131T235959,250000"
        );
        for text in ["", "2030-01-31T23:59:59", "20301331T235959", "203é0131T235959"] {
            assert!(parse_time(text).is_err(), "{text}");
        }
    }
}
