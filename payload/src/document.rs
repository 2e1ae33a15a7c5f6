//! Documents: JSON text, and pointers (RFC 6901) into it. No tree is built, and numbers keep all their digits.

use std::borrow::Cow;

use serde_json::Value;

use crate::Invalid;

/// A decoded payload: one valid JSON value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document<'a>(Cow<'a, str>);

/// A value in a [`Document`]. Each lookup scans its text once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node<'a>(&'a str);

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
        Ok(Self(text(bytes)?.trim_ascii().into()))
    }

    /// The document of a tree.
    pub fn of_value(value: &Value) -> Self {
        Self::written(value.to_string())
    }

    /// A text that is known to be valid.
    pub(crate) const fn written(json: String) -> Self {
        Self(Cow::Owned(json))
    }

    /// The whole value.
    pub fn root(&self) -> Node<'_> {
        Node(&self.0)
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
        Document::written(self.0.into_owned())
    }
}

impl<'a> Node<'a> {
    /// The value that a pointer names. The empty one names this value.
    pub fn pointer(self, pointer: &str) -> Option<Self> {
        tokens(pointer).try_fold(self, |node, token| node.get(&token))
    }

    /// A member of an object, the last if its name is repeated, or an element of an array.
    pub fn get(self, name_or_index: &str) -> Option<Self> {
        match self.kind() {
            Kind::Array => self.elements().nth(name_or_index.parse().ok()?),
            _ => Some(self.members().filter(|(name, _)| name == name_or_index).last()?.1),
        }
    }

    /// The members of an object, as they are written. Other values have none.
    pub fn members(self) -> impl Iterator<Item = (Cow<'a, str>, Self)> {
        let mut values = self.inside(b'{');
        std::iter::from_fn(move || Some((values.next()?.as_str()?, values.next()?)))
    }

    /// The elements of an array. Other values have none.
    pub fn elements(self) -> impl Iterator<Item = Self> {
        self.inside(b'[')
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

    fn inside(self, bracket: u8) -> Values<'a> {
        let is_it = self.0.as_bytes().first() == Some(&bracket);
        Values {
            text: if is_it { self.0 } else { "" },
            at: 1,
        }
    }
}

/// The names and values from an offset up to a closing bracket.
struct Values<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Iterator for Values<'a> {
    type Item = Node<'a>;

    fn next(&mut self) -> Option<Node<'a>> {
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
        self.text.get(start..self.at).map(Node)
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
    str::from_utf8(unmarked(unterminated(bytes))).map_err(|_| Invalid::new("is not UTF-8"))
}

pub(crate) const fn unmarked(bytes: &[u8]) -> &[u8] {
    let ([0xef, 0xbb, 0xbf, rest @ ..] | rest) = bytes;
    rest
}

/// Firmware in C often sends the NUL that ends its string, or a whole buffer that is padded with NULs.
pub(crate) const fn unterminated(mut bytes: &[u8]) -> &[u8] {
    while let [rest @ .., 0] = bytes {
        bytes = rest;
    }
    bytes
}

fn tokens(pointer: &str) -> impl Iterator<Item = Cow<'_, str>> {
    pointer.split('/').skip(1).map(|token| match token.contains('~') {
        true => token.replace("~1", "/").replace("~0", "~").into(),
        false => token.into(),
    })
}
