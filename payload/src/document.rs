//! Documents: JSON text, and pointers (RFC 6901) into it. No tree is built, and numbers keep all their digits.

use std::borrow::Cow;

use heronry_xmpp::xep::iot::json::trimmed;
use serde_json::Value;

use crate::Invalid;

/// A decoded payload: one valid JSON value. It may have an [alternative](Self::alternative) form too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document<'a>(Cow<'a, str>, Option<Box<str>>);

/// A value in a [`Document`], with the same value of its alternative form. Each lookup scans its text once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node<'a>(&'a str, Option<&'a str>);

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the types of RFC 8259")]
pub enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

impl<'a> Document<'a> {
    /// Bytes that are JSON, without the blanks around them and what [`text`] skips.
    ///
    /// # Errors
    /// They are not one value, have more than 127 levels, or have a number beyond the range of a float.
    pub fn json(bytes: &'a [u8]) -> Result<Self, Invalid> {
        crate::tokens::of(bytes)?;
        Ok(Self(text(bytes)?.trim_ascii().into(), None))
    }

    /// The document of a tree.
    pub fn of_value(value: &Value) -> Self {
        Self::written(value.to_string())
    }

    /// A text that is known to be valid.
    pub(crate) const fn written(json: String) -> Self {
        Self(Cow::Owned(json), None)
    }

    /// The same with an alternative form.
    pub(crate) fn with_alternative(self, alternative: Option<Self>) -> Self {
        Self(self.0, alternative.map(|it| it.as_json().into()))
    }

    /// The payload with Protobuf's `Struct`, `Value`, `ListValue` and `Duration` in the form that its schema does not
    /// [have](crate::SchemaSource::is_mapped), if it has any of them.
    /// A pointer that finds nothing else continues there, so both `/a/b` and `/a/fields/b/number_value` work.
    pub fn alternative(&self) -> Option<Node<'_>> {
        self.1.as_deref().map(|json| Node(json, None))
    }

    /// The whole value.
    pub fn root(&self) -> Node<'_> {
        Node(&self.0, self.1.as_deref())
    }

    /// See [`Node::pointer`].
    pub fn pointer(&self, pointer: &str) -> Option<Node<'_>> {
        self.root().pointer(pointer)
    }

    /// Its text, which may have line ends.
    pub fn as_json(&self) -> &str {
        &self.0
    }

    /// See [`Node::to_value`].
    pub fn to_value(&self) -> Value {
        self.root().to_value()
    }

    /// The same with a copy of what it has borrowed.
    pub fn into_owned(self) -> Document<'static> {
        Document(Cow::Owned(self.0.into_owned()), self.1)
    }
}

impl<'a> Node<'a> {
    /// The value that a pointer names. The empty one names this value.
    pub fn pointer(self, pointer: &str) -> Option<Self> {
        tokens(pointer).try_fold(self, |node, token| node.get(&token))
    }

    /// A member of an object, the last if its name is repeated, or an element of an array.
    pub fn get(self, name_or_index: &str) -> Option<Self> {
        let alternative = self.1.and_then(|json| child(json, name_or_index));
        match child(self.0, name_or_index) {
            Some(json) => Some(Self(json, alternative)),
            None => Some(Self(alternative?, None)),
        }
    }

    /// The members of an object, as they are written. Other values have none.
    pub fn members(self) -> impl Iterator<Item = (Cow<'a, str>, Self)> {
        let mut alternative = self.1.map(members);
        members(self.0).map(move |(name, json)| {
            let same = alternative.as_mut().and_then(Iterator::next).filter(|it| it.0 == name);
            (name, Self(json, same.map(|it| it.1)))
        })
    }

    /// The elements of an array. Other values have none.
    pub fn elements(self) -> impl Iterator<Item = Self> {
        let mut alternative = self.1.map(|json| inside(json, b'['));
        inside(self.0, b'[').map(move |json| Self(json, alternative.as_mut().and_then(Iterator::next)))
    }

    /// Its type.
    pub const fn kind(self) -> Kind {
        match self.0.as_bytes() {
            [b'{', ..] => Kind::Object,
            [b'[', ..] => Kind::Array,
            [b'"', ..] => Kind::String,
            [b't' | b'f', ..] => Kind::Boolean,
            [b'n', ..] => Kind::Null,
            _ => Kind::Number,
        }
    }

    /// Whether it is `null`.
    pub fn is_null(self) -> bool {
        self.kind() == Kind::Null
    }

    /// Its text, which may have line ends.
    pub const fn as_json(self) -> &'a str {
        self.0
    }

    /// The content of a string.
    pub fn as_str(self) -> Option<Cow<'a, str>> {
        match self.0.as_bytes() {
            [b'"', content @ .., b'"'] if !content.contains(&b'\\') => self.0.get(1..=content.len()).map(Cow::Borrowed),
            [b'"', ..] => serde_json::from_str(self.0).ok().map(Cow::Owned),
            _ => None,
        }
    }

    /// The float that is nearest to a number.
    pub fn as_f64(self) -> Option<f64> {
        self.0.parse().ok()
    }

    /// `true` or `false`.
    pub fn as_bool(self) -> Option<bool> {
        self.0.parse().ok()
    }

    /// It as a tree, whose numbers have 64 bits.
    pub fn to_value(self) -> Value {
        serde_json::from_str(self.0).unwrap_or_default()
    }
}

fn child<'a>(json: &'a str, name_or_index: &str) -> Option<&'a str> {
    match json.starts_with('[') {
        true => inside(json, b'[').nth(name_or_index.parse().ok()?),
        false => Some(members(json).filter(|(name, _)| name == name_or_index).last()?.1),
    }
}

fn members(json: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let mut values = inside(json, b'{');
    std::iter::from_fn(move || Some((Node(values.next()?, None).as_str()?, values.next()?)))
}

fn inside(json: &str, bracket: u8) -> Values<'_> {
    let is_it = json.as_bytes().first() == Some(&bracket);
    Values {
        text: if is_it { json } else { "" },
        at: 1,
    }
}

/// The names and values from an offset up to a closing bracket.
struct Values<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Iterator for Values<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let (bytes, mut start) = (self.text.as_bytes(), self.at);
        while matches!(bytes.get(start)?, 0..=b' ' | b',' | b':') {
            start += 1;
        }
        let length = match &bytes[start..] {
            [b']' | b'}', ..] => return None,
            [b'"', rest @ ..] => 1 + rest.len() - after_string(rest)?.len(),
            [b'[' | b'{', rest @ ..] => 1 + rest.len() - after_brackets(rest)?.len(),
            scalar => scalar
                .iter()
                .position(|byte| matches!(byte, 0..=b' ' | b',' | b']' | b'}'))?,
        };
        self.at = start + length;
        self.text.get(start..self.at)
    }
}

/// What follows the end of a string that is open.
const fn after_string(mut bytes: &[u8]) -> Option<&[u8]> {
    loop {
        bytes = match bytes {
            [b'"', rest @ ..] => return Some(rest),
            [b'\\', _, rest @ ..] | [_, rest @ ..] => rest,
            [] => return None,
        };
    }
}

/// What follows the end of an array or object that is open.
fn after_brackets(mut bytes: &[u8]) -> Option<&[u8]> {
    let mut depth = 1_usize;
    while depth > 0 {
        let (first, rest) = bytes.split_first()?;
        bytes = rest;
        match first {
            b'"' => bytes = after_string(rest)?,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    Some(bytes)
}

/// Whether a text is a pointer to something inside a value.
pub fn is_pointer(text: &str) -> bool {
    text.starts_with('/') && text.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']))
}

/// Bytes as text, without a byte order mark before it and the NULs of a C string after it.
///
/// # Errors
/// They are not UTF-8.
pub fn text(bytes: &[u8]) -> Result<&str, Invalid> {
    str::from_utf8(trimmed(bytes)).map_err(|_| Invalid::new("is not UTF-8"))
}

fn tokens(pointer: &str) -> impl Iterator<Item = Cow<'_, str>> {
    pointer.split('/').skip(1).map(|token| match token.contains('~') {
        true => token.replace("~1", "/").replace("~0", "~").into(),
        false => token.into(),
    })
}
