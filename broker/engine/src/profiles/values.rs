//! Values as devices write them: numbers in quotes, `ON`, a NUL at the end. What could mean two things is not guessed.

use serde_json::Value as Json;

use heronry_xmpp::xep::iot::{Value, ValueType};
use heronry_xmpp::xml::are_chars;

/// Bytes of one value. A few longer ones would fill a twin.
pub(crate) const BYTES_MAX: usize = 1024;

/// What devices send instead of a number or a boolean while they have none.
pub(crate) const NO_VALUE: [&str; 6] = ["", "nan", "null", "none", "unknown", "unavailable"];

/// The types that a profile can name. With `json`, a value has the type that it has in its message.
pub(crate) const TYPES: [&str; 4] = ["boolean", "number", "string", "json"];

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
    pub fn read(mut self, json: &Json) -> Result<Option<Value>, String> {
        self.type_ = match (self.type_, json) {
            ("json" | "", Json::Number(_)) => "number",
            ("json", Json::Bool(_)) => "boolean",
            ("json", _) => "string",
            (type_, _) => type_,
        };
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
            "" if is_number && is_identifier(text) => written.into(),
            "number" | "" if is_number => Value::new(ValueType::Number, text),
            "number" | "" if has_comma => return Err(format!("is `{text}`, whose comma is ambiguous")),
            "" if !is(&["nan"]) => written.into(),
            _ if is(&NO_VALUE) => return Ok(None),
            type_ => return Err(format!("is `{text}`, which is no {type_}")),
        }))
    }
}

/// A number that is written without an exponent or a fraction other than zeros, and fits 64 bits with or without a sign.
pub(crate) fn whole(text: &str) -> Option<i128> {
    let (digits, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fits = |whole: &i128| (i128::from(i64::MIN)..=i128::from(u64::MAX)).contains(whole);
    digits
        .parse()
        .ok()
        .filter(|whole| fits(whole) && fraction.bytes().all(|digit| digit == b'0'))
}

/// How far apart two numbers are. Whole ones are not rounded first.
pub fn distance(one: &Value, other: &Value) -> Option<f64> {
    match whole(&one.text).zip(whole(&other.text)) {
        Some((one, other)) => Some(one.abs_diff(other) as f64),
        None => Some((one.number()? - other.number()?).abs()),
    }
}

/// Whether digits would lose something as a number, as `0041`, `04E2` and those of a SIM card do.
fn is_identifier(text: &str) -> bool {
    let whole = text.trim_start_matches('-').split('.').next().unwrap_or_default();
    text.contains(['e', 'E', '+']) || whole.len() > f64::DIGITS as usize || (whole.len() > 1 && whole.starts_with('0'))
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
            ("", json!("0041"), Some(json!("0041"))),
            ("", json!("14E2"), Some(json!("14E2"))),
            ("json", json!("1.10"), Some(json!("1.10"))),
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
