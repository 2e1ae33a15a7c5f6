//! The filter: conditions that a record must meet to be written.

use std::{cmp::Ordering, fmt, str::FromStr};

use heronry_payload::Document;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Record, Settings, Source, Type, Value, reading::Reading, zone::Local};

/// The sign of a comparison, and the orders for which it holds.
type Sign = (&'static str, fn(Ordering) -> bool);

/// The comparisons, longer signs first.
const SIGNS: [Sign; 7] = [
    ("!=", Ordering::is_ne),
    ("<=", Ordering::is_le),
    (">=", Ordering::is_ge),
    ("==", Ordering::is_eq),
    ("=", Ordering::is_eq),
    ("<", Ordering::is_lt),
    (">", Ordering::is_gt),
];

/// A piece of a record that must be there, such as `/alarm`, or a comparison of it by `=`, `!=`, `<`, `<=`, `>` or `>=`
/// with a number, `true`, `false` or a text, such as `/temperature > 30` or `topic.3 = air`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String", inline)]
pub struct Condition {
    pub(crate) source: Source,
    /// An index of [`SIGNS`], and what is right of the sign.
    comparison: Option<(usize, Value)>,
}

impl Condition {
    /// Whether a record meets it. A missing piece meets none. The error says why a comparison cannot be made.
    fn holds(&self, reading: &Reading<'_>) -> Result<bool, String> {
        match (reading.value(&self.source), &self.comparison) {
            (Ok(Value::Null), _) => Ok(false),
            (Err(_), None) if reading.record.decoder.is_none() => Ok(false),
            (Ok(_), None) => Ok(true),
            (Err(reason), _) => Err(format!("condition {self}: {reason}")),
            (Ok(value), Some((sign, wanted))) => compare(value, wanted, reading.local)
                .map(|order| order.is_some_and(SIGNS[*sign].1))
                .map_err(|reason| format!("condition {self}: a value {reason}")),
        }
    }
}

impl Settings {
    /// A condition that a record does not meet, for which it is skipped. Those about `each` are not asked.
    ///
    /// # Errors
    /// The record fails none, but a comparison cannot be made. The sentence is the reason of its dead letter.
    pub fn unmet(&self, record: &Record) -> Result<Option<&Condition>, String> {
        self.read(record, |whole| self.unmet_by(whole))
    }

    /// The same for a record or an element. Each has its own conditions.
    pub(crate) fn unmet_by(&self, reading: &Reading<'_>) -> Result<Option<&Condition>, String> {
        let (is_element, mut verdict) = (reading.element.is_some(), Ok(None));
        for condition in self
            .conditions
            .iter()
            .filter(|it| it.source.is_of_element() == is_element)
        {
            match condition.holds(reading) {
                Ok(true) => {}
                Ok(false) => return Ok(Some(condition)),
                Err(reason) => verdict = Err(reason),
            }
        }
        verdict
    }
}

fn compare(value: Value, wanted: &Value, local: Local) -> Result<Option<Ordering>, String> {
    let kind = match wanted {
        // Like a missing value, it meets no condition.
        Value::Integer(_) | Value::Float(_) if value.is_non_finite() => return Ok(None),
        Value::Integer(_) if value.clone().convert(Type::Integer, local).is_ok() => Type::Integer,
        Value::Integer(_) | Value::Float(_) => Type::Float,
        Value::Boolean(_) => Type::Boolean,
        _ if matches!(value, Value::Time(_)) => Type::Time,
        _ => Type::Text,
    };
    Ok(
        match (value.convert(kind, local)?, wanted.clone().convert(kind, local)?) {
            (Value::Integer(left), Value::Integer(right)) => Some(left.cmp(&right)),
            (Value::Float(left), Value::Float(right)) => left.partial_cmp(&right),
            (left, right) => Some(left.to_text().cmp(&right.to_text())),
        },
    )
}

impl FromStr for Condition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (source, rest) = text.split_at(text.find(['!', '<', '>', '=']).unwrap_or(text.len()));
        let source = source.trim().parse()?;
        if rest.is_empty() {
            let comparison = None;
            return Ok(Self { source, comparison });
        }
        let wrong = || format!("`{text}` is no condition: write one such as `/temperature > 30` or `/state = \"on\"`");
        let sign = SIGNS
            .iter()
            .position(|(sign, _)| rest.starts_with(sign))
            .ok_or_else(wrong)?;
        let right = rest[SIGNS[sign].0.len()..].trim();
        let is_word = !right.is_empty() && right.chars().all(|c| c.is_alphanumeric() || "-_./:@+".contains(c));
        let json = Document::json(right.as_bytes()).ok();
        let wanted = match json.map(|json| Value::of_json(json.as_json()).unwrapped()) {
            None if is_word => Value::Text(right.to_owned()),
            None | Some(Value::Null | Value::Json(_)) => return Err(wrong()),
            Some(scalar) => scalar,
        };
        let comparison = Some((sign, wanted));
        Ok(Self { source, comparison })
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.comparison {
            Some((sign, wanted)) => write!(f, "{} {} {}", self.source, SIGNS[*sign].0, wanted.to_json()),
            None => write!(f, "{}", self.source),
        }
    }
}

impl TryFrom<String> for Condition {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Condition> for String {
    fn from(condition: Condition) -> Self {
        condition.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    #[test]
    fn conditions_compare_by_the_type_of_their_right_side() {
        let record = record(
            1,
            "devices/9/air",
            r#"{"t": 30.5, "on": true, "state": "a b", "none": null}"#,
        );
        for (text, holds) in [
            ("/t>30", true),
            ("/t <= 30", false),
            ("topic.2 < 10", true),
            ("topic.2 < \"10\"", false),
            ("topic.3 = air", true),
            ("/state != \"a b\"", false),
            ("/on == true", true),
            ("time < 2000-01-01T00:00:00Z", true),
            ("/on", true),
            ("/none", false),
            ("/missing != 1", false),
        ] {
            let condition: Condition = text.parse().unwrap();
            assert_eq!(
                Settings::default().read(&record, |it| condition.holds(it)),
                Ok(holds),
                "{text}"
            );
            assert_eq!(condition.to_string().parse(), Ok(condition));
        }
        for text in [
            "",
            "t > 1",
            "/t >",
            "/t ! 1",
            "/t <> 1",
            "/t > 1 and /u < 2",
            "/t = 'a'",
        ] {
            assert!(text.parse::<Condition>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_comparison_that_cannot_be_made_rejects_unless_another_condition_skips() {
        let settings = crate::testing::settings(serde_json::json!({"where": ["/t > -50", "topic = air"]}));
        for (topic, payload, is_skipped) in [
            ("air", r#"{"t": 1}"#, Ok(false)),
            ("air", "{}", Ok(true)),
            ("air", "on", Err("condition /t > -50: the payload is not JSON")),
            (
                "air",
                r#"{"t": "x"}"#,
                Err(r#"condition /t > -50: a value is "x", which is no float"#),
            ),
            ("door", "on", Ok(true)),
        ] {
            let unmet = settings.unmet(&record(1, topic, payload));
            assert_eq!(
                unmet.map(|it| it.is_some()),
                is_skipped.map_err(str::to_owned),
                "{payload}"
            );
        }
    }
}
