//! Values of columns, their types, and the conversions between them.

use std::{borrow::Cow, fmt, str::FromStr};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use chrono::{DateTime, SecondsFormat, Utc};
use heronry_payload::Document;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::zone::Local;

/// Characters of a value that a reason quotes.
const QUOTED_MAX: usize = 40;

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "SinkColumnType")]
pub enum Type {
    /// UTF-8.
    Text,
    /// A whole number of 64 bits.
    Integer,
    /// A finite floating-point number of 64 bits.
    Float,
    /// `true` or `false`, also written as `1` or `0`, `on` or `off`.
    Boolean,
    /// RFC 3339, or a number of seconds, milliseconds, microseconds or nanoseconds since 1970, told apart by its size.
    /// A time without a zone needs the sink's `time_zone`.
    Time,
    /// Any JSON. Other text becomes a string, and other bytes `{"$base64": "…"}`.
    Json,
    /// Any bytes.
    Bytes,
}

/// The value of a column.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// An optional column has none.
    Null,
    /// Text.
    Text(String),
    /// A whole number.
    Integer(i64),
    /// A finite number.
    Float(f64),
    /// A truth.
    Boolean(bool),
    /// A time.
    Time(DateTime<Utc>),
    /// Valid JSON without a line end.
    Json(String),
    /// Bytes.
    Bytes(Bytes),
}

impl Value {
    /// The value as JSON on one line. A time is RFC 3339, and bytes are a string of base64.
    pub fn to_json(&self) -> Cow<'_, str> {
        match self {
            Self::Null => "null".into(),
            Self::Json(json) => json.as_str().into(),
            Self::Integer(_) | Self::Float(_) | Self::Boolean(_) => self.to_text(),
            Self::Text(_) | Self::Time(_) | Self::Bytes(_) => string(&self.to_text()).into(),
        }
    }

    /// The value as text, without quotes. Null is empty, a time is RFC 3339, and bytes are base64.
    pub fn to_text(&self) -> Cow<'_, str> {
        match self {
            Self::Null => "".into(),
            Self::Text(text) | Self::Json(text) => text.as_str().into(),
            Self::Integer(number) => number.to_string().into(),
            Self::Float(number) => format!("{number:?}").into(),
            Self::Boolean(truth) => truth.to_string().into(),
            Self::Time(time) => time.to_rfc3339_opts(SecondsFormat::Micros, true).into(),
            Self::Bytes(bytes) => STANDARD.encode(bytes).into(),
        }
    }

    /// Bytes that are no JSON, as [`Type::Json`] has them.
    pub(crate) fn wrapped(bytes: &[u8]) -> Self {
        Self::Json(match str::from_utf8(bytes) {
            Ok(text) if !text.contains('\0') => string(text),
            _ => format!(r#"{{"$base64":"{}"}}"#, STANDARD.encode(bytes)),
        })
    }

    /// Valid JSON. Its line ends are blanks between tokens, since a string cannot have any.
    pub(crate) fn of_json(json: &str) -> Self {
        Self::Json(json.replace(['\r', '\n'], " "))
    }

    /// A payload as JSON, whatever it is.
    pub(crate) fn of_payload(payload: &[u8]) -> Self {
        Document::json(payload).map_or_else(|_| Self::wrapped(payload), |it| Self::of_json(it.as_json()))
    }

    /// A string, number or truth of JSON as a value of its own type. Any other value stays as it is.
    #[must_use]
    pub fn unwrapped(self) -> Self {
        let Self::Json(json) = &self else { return self };
        let scalar = match json.as_bytes().first() {
            Some(b'"') => serde_json::from_str(json).ok().map(Self::Text),
            Some(b't' | b'f') => Some(Self::Boolean(json == "true")),
            Some(b'n') => Some(Self::Null),
            _ => (json.parse().ok().map(Self::Integer)).or_else(|| float(json).map(Self::Float)),
        };
        scalar.unwrap_or(self)
    }

    /// Whether it spells NaN or an infinity, as a failed sensor sends them.
    pub(crate) fn is_non_finite(&self) -> bool {
        let text = match self {
            Self::Text(text) => text.as_str(),
            Self::Json(json) => json.trim_matches('"'),
            Self::Bytes(bytes) => heronry_payload::text(bytes).unwrap_or_default(),
            _ => return false,
        };
        !text.contains(char::is_numeric) && text.trim().parse::<f64>().is_ok()
    }

    /// The same value with another type; null stays null. The error is the end of a sentence.
    pub(crate) fn convert(self, to: Type, local: Local) -> Result<Self, String> {
        let value = match (self, to) {
            (Self::Null, _) => return Ok(Self::Null),
            (Self::Bytes(bytes), Type::Json) => return Ok(Self::of_payload(&bytes)),
            (same @ Self::Bytes(_), Type::Bytes) | (same @ Self::Time(_), Type::Time) => return Ok(same),
            (same @ Self::Json(_), Type::Json) | (same @ Self::Text(_), Type::Text) => return Ok(same),
            (Self::Time(time), Type::Integer) => return Ok(Self::Integer(time.timestamp_micros())),
            (value, Type::Json) => return Ok(Self::Json(value.to_json().into_owned())),
            (Self::Bytes(bytes), _) => {
                Self::Text(heronry_payload::text(&bytes).map_err(|_| "is not UTF-8")?.to_owned())
            }
            (Self::Json(json), _) if json.starts_with('"') => Self::Json(json).unwrapped(),
            (value, _) => value,
        };
        let text = value.to_text();
        let converted = match to {
            Type::Text | Type::Json => Some(Self::Text(text.to_string())),
            Type::Bytes => Some(Self::Bytes(Bytes::copy_from_slice(text.as_bytes()))),
            Type::Integer => integer(text.trim()).map(Self::Integer),
            Type::Float => float(text.trim()).map(Self::Float),
            Type::Boolean => boolean(text.trim()).map(Self::Boolean),
            Type::Time => None,
        };
        let time = || {
            // Java writes the digits of a date with an exponent.
            let digits = float(text.trim())
                .filter(|_| text.contains(['e', 'E']))
                .map(|it| it.to_string());
            let spelt = local.instant(digits.as_deref().unwrap_or_else(|| text.trim()));
            spelt.or_else(|| time(text.trim()).map(Ok))
        };
        let converted = match to {
            Type::Time => time().map(|time| time.map(Self::Time)),
            _ => converted.map(Ok),
        };
        converted
            .unwrap_or_else(|| Err(format!("is no {to}")))
            .map_err(|clause| {
                let beginning: String = text.chars().take(QUOTED_MAX).collect();
                format!("is {beginning:?}, which {clause}")
            })
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for Type {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        serde_json::from_value(text.into())
            .map_err(|_| format!("`{text}` is no type: write text, integer, float, boolean, time, json or bytes"))
    }
}

fn string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn float(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Also `21.0` and `1e3`, as far as a float is exact.
fn integer(text: &str) -> Option<i64> {
    let whole = || float(text).filter(|number| number.fract() == 0.0 && number.abs() < 9e15);
    text.parse().ok().or_else(|| whole().map(|number| number as i64))
}

fn boolean(text: &str) -> Option<bool> {
    let is_among = |words: [&str; 3]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    let is_true = is_among(["true", "1", "on"]);
    (is_true || is_among(["false", "0", "off"])).then_some(is_true)
}

fn time(text: &str) -> Option<DateTime<Utc>> {
    let Some(number) = float(text) else {
        return text.parse().ok();
    };
    // Each unit has the years from 1973 to 5138.
    let micros = match number.abs() {
        ..1e11 => (number * 1e6).round() as i64,
        ..1e14 => (number * 1e3).round() as i64,
        ..1e17 => number.round() as i64,
        _ => text.parse::<i64>().ok()? / 1000,
    };
    DateTime::from_timestamp_micros(micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_convert_or_say_why_not() {
        let noon = Ok(r#""2026-12-27T12:00:00.000000Z""#);
        for (json, to, converted) in [
            ("21.0", Type::Integer, Ok("21")),
            ("21.5", Type::Integer, Err(r#"is "21.5", which is no integer"#)),
            (r#"" 21.5""#, Type::Float, Ok("21.5")),
            (r#""NaN""#, Type::Float, Err(r#"is "NaN", which is no float"#)),
            ("1.10", Type::Text, Ok(r#""1.10""#)),
            (r#""ON""#, Type::Boolean, Ok("true")),
            ("1798372800", Type::Time, noon),
            ("1798372800000", Type::Time, noon),
            ("1798372800000000000", Type::Time, noon),
            (r#""2026-12-27T13:00:00+01:00""#, Type::Time, noon),
            ("[1,\n2]", Type::Json, Ok("[1, 2]")),
        ] {
            let value = Value::of_json(json).convert(to, Local::default());
            let value = value.map(|value| value.to_json().into_owned());
            assert_eq!(value.as_deref().map_err(String::as_str), converted, "{json}");
        }
    }

    #[test]
    fn the_digits_of_a_date_are_no_time_since_1970() {
        for (digits, zone, expected) in [
            ("20261231235959", "+01:00", "2026-12-31T22:59:59.000000Z"),
            ("20261231235959.25", "UTC", "2026-12-31T23:59:59.250000Z"),
            ("19991231235959123", "UTC", "1999-12-31T23:59:59.123000Z"),
            ("2.0261231235959E13", "UTC", "2026-12-31T23:59:59.000000Z"),
            ("1.8e9", "UTC", "2027-01-15T"),
            ("20261231235959", "", "--time-zone"),
            ("20260231235959", "UTC", "no date"),
            ("20261231", "UTC", "may be a date"),
            ("2026123123", "UTC", "may be a date"),
            ("202612312359", "UTC", "may be a date"),
            ("261231235959", "UTC", "may be a date"),
            ("31122026235959", "UTC", "may be a date"),
            ("86400", "UTC", "1970-01-02T"),
            ("20000101", "UTC", "1970-08-20T"),
            ("1801010101", "UTC", "2027-01-27T"),
            ("2026060112", "UTC", "2034-03-15T"),
            ("946684800000", "UTC", "2000-01-01T"),
            ("2026123123595", "UTC", "2034-03-16T"),
            ("32503680000000", "UTC", "3000-01-01T"),
        ] {
            let local = Local {
                zone: zone.to_owned().try_into().ok(),
                arrived: "2027-01-01T00:00:00Z".parse().unwrap(),
            };
            for json in [digits.to_owned(), string(digits)] {
                let said = Value::Json(json)
                    .convert(Type::Time, local)
                    .map_or_else(|why| why, |it| it.to_text().into());
                assert!(said.contains(expected), "{digits}: {said}");
            }
        }
    }

    #[test]
    fn any_payload_is_json() {
        for (payload, json) in [
            (&b" {\"t\":1}\n"[..], r#"{"t":1}"#),
            (b"on\n", r#""on\n""#),
            (b"", r#""""#),
            (b"a\0", r#"{"$base64":"YQA="}"#),
            (b"\xff", r#"{"$base64":"/w=="}"#),
        ] {
            assert_eq!(Value::of_payload(payload).to_json(), json);
        }
    }
}
