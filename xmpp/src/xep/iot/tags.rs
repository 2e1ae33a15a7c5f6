//! Tags of things and their rules (XEP-0347 §5.2).

use std::collections::BTreeMap;
use std::fmt;

use super::{child_of, finite, malformed, own_children, required, unknown};
use crate::stanza::StanzaError;
use crate::xml::Element;

/// XEP-0347 allows 32, the newer generations 64.
const NAME_CHARS_MAX: usize = 64;
const TEXT_CHARS_MAX: usize = 128;

/// The value of a tag.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
pub enum TagValue {
    /// Compared by code points.
    Text(String),
    /// Finite.
    Number(f64),
}

impl TagValue {
    /// Reads the value of the tag `name`.
    pub fn parse(name: &str, text: &str, numeric: bool) -> Result<Self, StanzaError> {
        match numeric {
            true => finite(text).map(Self::Number).ok_or_else(|| not_a_number(name)),
            false => Ok(text.into()),
        }
    }
}

impl From<&str> for TagValue {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<f64> for TagValue {
    fn from(number: f64) -> Self {
        Self::Number(number + 0.0)
    }
}

impl fmt::Display for TagValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => text.fmt(f),
            Self::Number(number) => number.fmt(f),
        }
    }
}

/// Tags by their names, which are in upper case.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tags(BTreeMap<String, TagValue>);

impl Tags {
    /// The secret between a thing and its owner (§6.5).
    pub const KEY: &str = "KEY";
    /// The thing's IEEE EUI-64, kept as 16 hexadecimal digits in upper case.
    pub const EUI64: &str = "EUI64";

    /// Adds a tag. An empty text deletes the tag when it is sent in an update.
    ///
    /// # Errors
    /// When the name or the value breaks the rules, or the name is there already.
    pub fn insert(&mut self, name: &str, value: impl Into<TagValue>) -> Result<(), StanzaError> {
        let name = Self::name(name)?;
        let value = checked(&name, value.into())?;
        if self.0.contains_key(&name) {
            return Err(malformed(format!("the tag {name} is given twice")));
        }
        self.0.insert(name, value);
        Ok(())
    }

    /// The value of a tag; `name` is in upper case.
    pub fn get(&self, name: &str) -> Option<&TagValue> {
        self.0.get(name)
    }

    /// All tags, in the order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &TagValue)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// An EUI-64, or an EUI-48 widened with `FFFE`, as it is kept. Colons and hyphens are ignored.
    pub fn eui64(text: &str) -> Option<String> {
        let mut digits = text.replace([':', '-'], "").to_ascii_uppercase();
        if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        if digits.len() == 12 {
            digits.insert_str(6, "FFFE");
        }
        (digits.len() == 16).then_some(digits)
    }

    pub(super) fn name(name: &str) -> Result<String, StanzaError> {
        let name = name.trim().to_uppercase();
        if name.is_empty() || name.chars().count() > NAME_CHARS_MAX {
            return Err(malformed(format!("a tag name has 1 to {NAME_CHARS_MAX} characters")));
        }
        if name.contains(|c: char| matches!(c, ':' | '#') || c.is_whitespace() || c.is_control()) {
            return Err(malformed(format!(
                "the tag name {name:?} has a colon, a hash sign or white space"
            )));
        }
        Ok(name)
    }

    pub(super) fn of(parent: &Element) -> Result<Self, StanzaError> {
        let mut tags = Self::default();
        for tag in own_children(parent) {
            if !matches!(tag.name(), "str" | "num") {
                return Err(unknown(tag));
            }
            let name = required(tag, "name")?;
            tags.insert(
                name,
                TagValue::parse(name, required(tag, "value")?, tag.name() == "num")?,
            )?;
        }
        Ok(tags)
    }

    pub(super) fn onto(&self, mut parent: Element) -> Element {
        for (name, value) in self.iter() {
            let tag = child_of(
                &parent,
                if matches!(value, TagValue::Text(_)) {
                    "str"
                } else {
                    "num"
                },
            );
            parent.push_child(tag.with_attr("name", name).with_attr("value", value.to_string()));
        }
        parent
    }
}

/// Of tags that were checked before, such as stored ones.
impl FromIterator<(String, TagValue)> for Tags {
    fn from_iter<I: IntoIterator<Item = (String, TagValue)>>(tags: I) -> Self {
        Self(tags.into_iter().collect())
    }
}

fn checked(name: &str, value: TagValue) -> Result<TagValue, StanzaError> {
    let wrong = |what: &str| malformed(format!("the tag {name} {what}"));
    match (name, &value) {
        (_, TagValue::Text(text)) if text.is_empty() => Ok(value),
        (_, TagValue::Text(text)) if text.chars().count() > TEXT_CHARS_MAX => {
            Err(wrong("has more than 128 characters"))
        }
        (_, TagValue::Text(text)) if text.contains(char::is_control) => Err(wrong("has a control character")),
        (_, TagValue::Number(number)) if !number.is_finite() => Err(not_a_number(name)),
        ("LAT" | "LON" | "ALT" | "V", TagValue::Text(_)) => Err(not_a_number(name)),
        ("LAT", TagValue::Number(degrees)) if degrees.abs() > 90.0 => Err(wrong("is not between -90 and 90")),
        ("LON", TagValue::Number(degrees)) if degrees.abs() > 180.0 => Err(wrong("is not between -180 and 180")),
        (Tags::EUI64, _) => Tags::eui64(&value.to_string())
            .map(TagValue::Text)
            .ok_or_else(|| wrong("is not 16 hexadecimal digits")),
        _ => Ok(value),
    }
}

fn not_a_number(name: &str) -> StanzaError {
    malformed(format!("the tag {name} is not a number"))
}
