//! Values as devices write them: numbers in quotes, `ON`, a NUL at the end. What could mean two things is not guessed.

use serde_json::Value as Json;

use heronry_xmpp::xep::iot::{Value, ValueType};
use heronry_xmpp::xml::are_chars;

/// Bytes of one value. A few longer ones would fill a twin.
pub(crate) const BYTES_MAX: usize = 1024;

/// What devices send instead of a number or a boolean while they have none.
pub(crate) const NO_VALUE: [&str; 6] = ["", "nan", "null", "none", "unknown", "unavailable"];

/// The types that a profile can name.
pub(crate) const TYPES: [&str; 3] = ["boolean", "number", "string"];

/// How a value is written.
#[derive(Clone, Copy, Default)]
pub struct Form<'a> {
    /// One of [`TYPES`]; empty for whatever the value looks like.
    pub type_: &'a str,
    /// The words for true and false; empty for the usual ones.
    pub on: &'a str,
    /// See `on`.
    pub off: &'a str,
}

impl Form<'_> {
    /// Reads a value; `None` if the device says that it has none. The error is a clause about the value.
    pub(crate) fn read(self, json: &Json) -> Result<Option<Value>, String> {
        match json {
            Json::Null => Ok(None),
            Json::String(text) => self.read_text(text),
            _ => self.read_text(&json.to_string()),
        }
    }

    /// As [`Self::read`]. A number keeps its decimals.
    pub fn read_text(self, written: &str) -> Result<Option<Value>, String> {
        let written = written.trim_end_matches('\0');
        if written.len() > BYTES_MAX || !are_chars(written) {
            return Err(format!("has a control character or more than {BYTES_MAX} bytes"));
        }
        let text = written.trim();
        let is = |words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
        let is_number = text.parse().is_ok_and(f64::is_finite);
        let has_comma = text.contains(',') && text.replace([',', '.'], "").parse::<i64>().is_ok();
        let has_words = !self.on.is_empty();
        Ok(Some(match self.type_ {
            "string" => written.into(),
            "boolean" if has_words && is(&[self.on, self.off]) => is(&[self.on]).into(),
            "boolean" if !has_words && is(&["1", "0"]) => is(&["1"]).into(),
            "boolean" | "" if !has_words && is(&["on", "true", "off", "false"]) => is(&["on", "true"]).into(),
            "number" | "" if is_number => Value::new(ValueType::Number, text),
            "number" | "" if has_comma => return Err(format!("is `{text}`, whose comma is ambiguous")),
            "" if !is(&["nan"]) => written.into(),
            _ if is(&NO_VALUE) => return Ok(None),
            type_ => return Err(format!("is `{text}`, which is no {type_}")),
        }))
    }
}

/// A payload as text, without a byte order mark and the NULs of a C string.
pub fn text_of(payload: &[u8]) -> Result<&str, String> {
    let text = std::str::from_utf8(payload).map_err(|_| "the payload is no UTF-8")?;
    Ok(text.trim_start_matches('\u{feff}').trim_end_matches('\0'))
}

/// Whether two values are the same, however their numbers are written.
pub fn are_equal(one: &Value, other: &Value) -> bool {
    let is_numeric = one.type_ != ValueType::String && one.number().is_some();
    one.text == other.text || (is_numeric && one.number() == other.number())
}

#[cfg(test)]
mod tests {
    use super::*;
    use heronry_xmpp::xep::iot::json::of_value;
    use serde_json::json;

    #[test]
    fn values_are_read_as_devices_send_them_and_never_guessed() {
        let read = |type_, json: Json| {
            let form = Form {
                type_,
                ..Form::default()
            };
            form.read(&json).map(|value| value.as_ref().map(of_value))
        };
        for (type_, sent, expected) in [
            ("number", json!("21.5"), Some(json!(21.5))),
            ("number", json!(" 21.5\r\n\0\0"), Some(json!(21.5))),
            ("number", json!("NaN"), None),
            ("number", json!(null), None),
            ("boolean", json!("ON\0"), Some(json!(true))),
            ("boolean", json!("off"), Some(json!(false))),
            ("boolean", json!(1), Some(json!(true))),
            ("string", json!("21,5"), Some(json!("21,5"))),
            ("string", json!(7), Some(json!("7"))),
            ("", json!("-3.5"), Some(json!(-3.5))),
            ("", json!("OFF"), Some(json!(false))),
            ("", json!("single, long"), Some(json!("single, long"))),
        ] {
            assert_eq!(read(type_, sent.clone()), Ok(expected), "{sent}");
        }
        for (type_, sent, reason) in [
            ("number", json!("21,5"), "comma"),
            ("", json!("-1,234.5"), "comma"),
            ("number", json!("21.5 C"), "no number"),
            ("number", json!("inf"), "no number"),
            ("boolean", json!(2), "no boolean"),
            ("string", json!("a\0b"), "control character"),
            ("string", json!("a".repeat(BYTES_MAX + 1)), "1024 bytes"),
        ] {
            assert!(read(type_, sent.clone()).unwrap_err().contains(reason), "{sent}");
        }
    }
}
