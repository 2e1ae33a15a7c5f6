//! Conditions on devices, such as `reported.battery<20`: how they are written, and when they hold
//! (`docs/things/finding-devices.md`). Their caller knows where the values are.

mod field;
mod operand;
mod subsets;
#[cfg(test)]
mod tests;
mod value;
mod version;

use std::cmp::Ordering;

pub use field::Field;
use field::Spelling;
use operand::Operand;
pub use value::Value;

/// Conditions of one search, rollout or rule.
const CONDITIONS_MAX: usize = 64;

/// Bytes of one.
const BYTES_MAX: usize = 1024;

/// Longer ones first. `~` begins a mask as an `iotdisco:` URI has it: with its wildcard.
const OPERATORS: [(&str, Operator); 8] = [
    ("!=", Operator::Not(Ordering::Equal)),
    ("<>", Operator::Not(Ordering::Equal)),
    ("<=", Operator::Not(Ordering::Greater)),
    (">=", Operator::Not(Ordering::Less)),
    ("<", Operator::Is(Ordering::Less)),
    (">", Operator::Is(Ordering::Greater)),
    ("=", Operator::Is(Ordering::Equal)),
    ("~", Operator::Is(Ordering::Equal)),
];

/// Conditions that all have to hold. Every device meets an empty list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conditions(Vec<Condition>);

/// Why a condition or the name of a field is refused, as a sentence for its writer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub String);

/// Whether a device meets conditions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It meets all.
    Met,
    /// It does not meet the one on this field, in which it has this value or none.
    Unmet(Field, Option<Value>),
    /// It fails none, but this value cannot be compared with the version in a condition.
    Incomparable(Field, Value),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Condition {
    field: Field,
    operator: Operator,
    operand: Operand,
}

/// How a value has to compare with the operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Is(Ordering),
    Not(Ordering),
}

impl Operator {
    /// Whether it is neither `=` nor `!=`.
    const fn orders(self) -> bool {
        !matches!(self, Self::Is(Ordering::Equal) | Self::Not(Ordering::Equal))
    }
}

impl Conditions {
    /// Reads at most 64 conditions of 1024 bytes each.
    ///
    /// # Errors
    /// For the first one with an unknown field, or with an operand that its field cannot have.
    pub fn parse<T: AsRef<str>>(written: &[T]) -> Result<Self, Invalid> {
        Self::read(written, false)
    }

    /// As [`Self::parse`], for the target of a rollout, where any name that is not like a field's is that of a tag.
    ///
    /// # Errors
    /// As [`Self::parse`].
    pub fn parse_target<T: AsRef<str>>(written: &[T]) -> Result<Self, Invalid> {
        Self::read(written, true)
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The field of each.
    pub fn fields(&self) -> impl Iterator<Item = &Field> {
        self.0.iter().map(|condition| &condition.field)
    }

    /// The one text that a field has to be, if a condition names it.
    pub fn required_text(&self, field: &Field) -> Option<&str> {
        self.0
            .iter()
            .find_map(|condition| match (&condition.operand, condition.operator) {
                (Operand::Text(text), Operator::Is(Ordering::Equal)) if condition.field == *field => Some(&**text),
                _ => None,
            })
    }

    /// Whether all hold at a time, in microseconds since the Unix epoch. `values` gives none for a field that is missing,
    /// and several for roles. For a duration it gives the time that [`Field::at`] counts from or to.
    pub fn hold(&self, now: u64, values: impl FnMut(&Field) -> Vec<Value>) -> bool {
        self.judge(now, values) == Verdict::Met
    }

    /// As [`Self::hold`], with the reason.
    pub fn judge(&self, now: u64, mut values: impl FnMut(&Field) -> Vec<Value>) -> Verdict {
        let mut verdict = Verdict::Met;
        for condition in &self.0 {
            let mut values = values(&condition.field);
            if condition.holds(now, &values) {
                continue;
            }
            match values.pop() {
                Some(value) if condition.cannot_compare(&value) => {
                    verdict = Verdict::Incomparable(condition.field.clone(), value);
                }
                value => return Verdict::Unmet(condition.field.clone(), value),
            }
        }
        verdict
    }

    fn read<T: AsRef<str>>(written: &[T], takes_any_tag: bool) -> Result<Self, Invalid> {
        if written.len() > CONDITIONS_MAX || written.iter().any(|it| it.as_ref().len() > BYTES_MAX) {
            return Err(Invalid(format!(
                "there are at most {CONDITIONS_MAX} conditions, of {BYTES_MAX} bytes each"
            )));
        }
        let conditions = written.iter().map(AsRef::as_ref).map(|text| {
            Condition::parse(text, takes_any_tag).map_err(|why| Invalid(format!("{text:?} is no condition: {why}")))
        });
        let mut conditions = conditions.collect::<Result<Vec<_>, _>>()?;
        // A twin is the most expensive to read.
        conditions.sort_by_key(|it| (it.field.is_of_account(), matches!(it.field, Field::Reported(_))));
        Ok(Self(conditions))
    }
}

impl Condition {
    fn parse(written: &str, takes_any_tag: bool) -> Result<Self, String> {
        if written.trim().contains(char::is_control) {
            return Err("it has a control character".to_owned());
        }
        let operator_at = |(at, _)| Some((at, *OPERATORS.iter().find(|it| written[at..].starts_with(it.0))?));
        let (at, (sign, operator)) = written
            .char_indices()
            .find_map(operator_at)
            .ok_or("write one such as offline_for>1d or tag.MODEL=lamp, in quotes for a shell")?;
        let (field, spelling) = Field::spelled(written[..at].trim(), takes_any_tag)?;
        let text = written[at + sign.len()..].trim();
        let operand = match (sign, text.chars().next()) {
            ("~", Some(wildcard)) if spelling != Spelling::Field => {
                Operand::mask(&text[wildcard.len_utf8()..], wildcard)
            }
            ("~", _) | (_, Some('=' | '<' | '>')) => {
                return Err("equal is =, and the other operators are !=, <, <=, > and >=".to_owned());
            }
            (_, None) if spelling == Spelling::Field => return Err("it has no value; an empty text is \"\"".to_owned()),
            _ => Operand::parse(&field, spelling, operator.orders(), text)?,
        };
        Ok(Self {
            field,
            operator,
            operand,
        })
    }

    fn holds(&self, now: u64, values: &[Value]) -> bool {
        if self.operand == Operand::Never {
            return values.is_empty() == matches!(self.operator, Operator::Is(_));
        }
        let is_present = !values.is_empty();
        let compare = |value: &Value| self.operand.compare(value, self.operator.orders());
        let mut orders = values.iter().map(|value| match value {
            Value::Text(text) if self.field.ignores_case() => compare(&Value::Text(text.to_lowercase())),
            Value::Time(_) => compare(&self.field.at(now, value.clone())),
            _ => compare(value),
        });
        match self.operator {
            Operator::Is(wanted) => orders.any(|order| order == Some(wanted)),
            Operator::Not(unwanted) => is_present && orders.all(|order| order.is_some_and(|it| it != unwanted)),
        }
    }

    /// Whether it is unknown if a value meets it. With `=`, a value that is not a version does not.
    fn cannot_compare(&self, value: &Value) -> bool {
        self.operator != Operator::Is(Ordering::Equal)
            && self.operand.is_version_for(value)
            && self.operand.compare(value, self.operator.orders()).is_none()
    }
}
