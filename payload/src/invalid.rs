//! The reason why a payload cannot be read, or does not fit its schema.

use std::fmt::{self, Write as _};

/// Characters of a field and of a problem that a sentence repeats.
const FIELD_MAX: usize = 100;
const PROBLEM_MAX: usize = 200;

/// What is wrong with a payload. It quotes no value, and is displayed as a short clause that XML can carry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invalid {
    /// A JSON pointer; empty for the whole payload.
    pub field: String,
    /// A predicate, such as `is missing`.
    pub problem: String,
}

impl Invalid {
    /// A problem of the whole payload.
    pub fn new(problem: impl Into<String>) -> Self {
        Self {
            field: String::new(),
            problem: problem.into(),
        }
    }

    /// The same, seen from the object or array that has the value under this name or index.
    pub(crate) fn below(mut self, name: impl ToString) -> Self {
        self.field.insert_str(0, &step(&name.to_string()));
        self
    }
}

/// One level of a pointer (RFC 6901 §3).
pub(crate) fn step(name: &str) -> String {
    format!("/{}", name.replace('~', "~0").replace('/', "~1"))
}

/// A text without control characters, and cut to so many characters.
pub(crate) struct Clipped<'a>(pub(crate) &'a str, pub(crate) usize);

impl fmt::Display for Clipped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut chars = self.0.chars();
        for char in chars.by_ref().take(self.1) {
            let is_shown = !char.is_control() && !matches!(char, '\u{fffe}' | '\u{ffff}');
            f.write_char(if is_shown { char } else { char::REPLACEMENT_CHARACTER })?;
        }
        chars.next().map_or(Ok(()), |_| f.write_char('…'))
    }
}

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problem = Clipped(&self.problem, PROBLEM_MAX);
        match self.field.as_str() {
            "" => write!(f, "the payload {problem}"),
            field => write!(f, "the field `{}` {problem}", Clipped(field, FIELD_MAX)),
        }
    }
}

impl std::error::Error for Invalid {}

impl From<Invalid> for String {
    fn from(invalid: Invalid) -> Self {
        invalid.to_string()
    }
}
