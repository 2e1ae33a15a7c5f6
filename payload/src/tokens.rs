//! Tokens: JSON text (RFC 8259) as one list of its names and values, made in one pass. What `serde_json` refuses is refused.

use std::borrow::Cow;
use std::cmp::Reverse;

use heronry_xmpp::xep::iot::json::trimmed;
use serde_json::{Number, Value};

use crate::Invalid;

/// Arrays and objects inside each other.
const LEVELS_MAX: usize = 127;

/// A number of so many bytes is within the range of a float, unless it has an exponent.
const SHORT_NUMBER_BYTES: usize = 300;

/// Up to so many members, a name is compared with those before it. More get an index.
pub(crate) const FEW_MEMBERS: u32 = 32;

/// A name or a value. An array is followed by its elements, and an object by the name and the value of each member.
#[repr(u8)]
pub(crate) enum Token<'a> {
    /// Also in place of a name that comes again later in its object.
    Null,
    Boolean(bool),
    Number(&'a [u8]),
    String(Cow<'a, str>),
    Array(Container<'a>),
    Object(Container<'a>),
    /// Ends an object that has many members or repeats a name: the offsets of its names from its token, by [`order`].
    Index(Box<[u32]>),
}

/// An array or an object.
pub(crate) struct Container<'a> {
    pub(crate) json: &'a [u8],
    /// Its elements, or its different names.
    pub(crate) len: u32,
    /// Its own token and all inside it.
    tokens: u32,
}

/// Each method takes an offset in the text, and returns that behind what it has read; `None` if that is malformed.
struct Scanner<'a> {
    text: &'a str,
    tokens: Vec<Token<'a>>,
}

/// The tokens of one value. A byte order mark before it and NULs after it are skipped.
pub(crate) fn of(json: &[u8]) -> Result<Vec<Token<'_>>, Invalid> {
    let json = trimmed(json);
    if let Ok(text) = str::from_utf8(json) {
        let mut scanner = Scanner {
            text,
            tokens: Vec::with_capacity(json.len() / 8 + 4),
        };
        if scanner
            .value(0, LEVELS_MAX)
            .is_some_and(|end| scanner.next(end).is_none())
        {
            return Ok(scanner.tokens);
        }
    }
    Err(Invalid::new(match serde_json::from_slice::<Value>(json) {
        Err(error) => format!("is no JSON: {error}"),
        Ok(_) => "has too many values".to_owned(),
    }))
}

impl Token<'_> {
    /// The tokens of the value that begins with this one.
    #[inline(always)]
    pub(crate) const fn span(&self) -> usize {
        match self {
            Self::Array(it) | Self::Object(it) => it.tokens as usize,
            _ => 1,
        }
    }

    #[inline(always)]
    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(Cow::Borrowed(text)) => Some(text),
            Self::String(Cow::Owned(text)) => Some(text),
            _ => None,
        }
    }
}

impl<'a> Scanner<'a> {
    /// The next byte that is no blank, and its offset.
    #[inline(always)]
    fn next(&self, mut at: usize) -> Option<(u8, usize)> {
        loop {
            let byte = *self.text.as_bytes().get(at)?;
            if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') {
                return Some((byte, at));
            }
            at += 1;
        }
    }

    #[inline(always)]
    fn value(&mut self, at: usize, levels: usize) -> Option<usize> {
        let (first, at) = self.next(at)?;
        let rest = &self.text.as_bytes()[at..];
        let (token, end) = match first {
            b'"' => {
                let (text, end) = self.string(at)?;
                (Token::String(text), end)
            }
            b'[' => return self.container::<b']'>(at, levels.checked_sub(1)?),
            b'{' => return self.container::<b'}'>(at, levels.checked_sub(1)?),
            b't' if rest.starts_with(b"true") => (Token::Boolean(true), at + 4),
            b'f' if rest.starts_with(b"false") => (Token::Boolean(false), at + 5),
            b'n' if rest.starts_with(b"null") => (Token::Null, at + 4),
            _ => {
                let number = number(rest)?;
                (Token::Number(number), at + number.len())
            }
        };
        self.tokens.push(token);
        Some(end)
    }

    fn container<const END: u8>(&mut self, start: usize, levels: usize) -> Option<usize> {
        let (own, mut len, mut seen) = (self.tokens.len(), 0_u32, 0_u64);
        self.tokens.push(Token::Null);
        let (mut byte, mut at) = self.next(start + 1)?;
        let mut may_repeat = false;
        while byte != END {
            if END == b'}' {
                let (b'"', quote) = self.next(at)? else { return None };
                let (name, end) = self.string(quote)?;
                let (b':', colon) = self.next(end)? else { return None };
                let bit = 1 << (digest(&name) >> 58);
                may_repeat |= len >= FEW_MEMBERS || (seen & bit != 0 && self.names(own).any(|(it, _)| it == name));
                (seen, at) = (seen | bit, colon + 1);
                self.tokens.push(Token::String(name));
            }
            let end = self.value(at, levels)?;
            len = len.checked_add(1)?;
            (byte, at) = match self.next(end)? {
                (b',', comma) => (b',', comma + 1),
                (byte, at) if byte == END => (byte, at),
                _ => return None,
            };
        }
        let container = Container {
            json: &self.text.as_bytes()[start..at + 1],
            len: if may_repeat { self.index(own) } else { len },
            tokens: (self.tokens.len() - own).try_into().ok()?,
        };
        self.tokens[own] = if END == b'}' {
            Token::Object(container)
        } else {
            Token::Array(container)
        };
        Some(at + 1)
    }

    #[inline(always)]
    fn string(&self, quote: usize) -> Option<(Cow<'a, str>, usize)> {
        let end = plain_until(self.text.as_bytes(), quote + 1);
        match self.text.as_bytes().get(end)? {
            b'"' => Some((Cow::Borrowed(&self.text[quote + 1..end]), end + 1)),
            _ => unescaped(&self.text[quote..]).map(|(text, bytes)| (Cow::Owned(text), quote + bytes)),
        }
    }

    /// The names so far of the open object whose token has this index, each with its own.
    fn names(&self, object: usize) -> impl Iterator<Item = (&str, usize)> {
        let mut next = object + 1;
        std::iter::from_fn(move || {
            let index = next;
            next += 1 + self.tokens.get(index + 1)?.span();
            Some((self.tokens[index].as_str()?, index))
        })
    }

    /// Ends an object with its index, and returns the number of its names. Of members with one name the last counts.
    #[cold]
    fn index(&mut self, object: usize) -> u32 {
        let mut names = Vec::from_iter(self.names(object).map(|(name, at)| (order(name), Reverse(at))));
        names.sort_unstable();
        let repeated = names.windows(2).filter(|pair| pair[0].0 == pair[1].0);
        let repeated = Vec::from_iter(repeated.map(|pair| pair[1].1.0));
        names.dedup_by_key(|(order, _)| *order);
        let index: Box<[u32]> = names.into_iter().map(|(_, at)| (at.0 - object) as u32).collect();
        let len = index.len() as u32;
        repeated.into_iter().for_each(|at| self.tokens[at] = Token::Null);
        self.tokens.push(Token::Index(index));
        len
    }
}

/// The place of a name in an index.
pub(crate) fn order(name: &str) -> (u64, &str) {
    (digest(name), name)
}

/// Equal names have the same, and others seldom have the same high bits.
#[inline(always)]
fn digest(name: &str) -> u64 {
    let ends = match *name.as_bytes() {
        [first, .., b, c, d, last] => [first, b, c, d, last, 0, 0, 0],
        [first, .., last] | [first @ last] => [first, last, 0, 0, 0, 0, 0, 0],
        [] => [0; 8],
    };
    (u64::from_le_bytes(ends) << 8 ^ name.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// The offset of the next quote, backslash or control character, or of the end. It looks at eight bytes at once.
#[inline(always)]
fn plain_until(bytes: &[u8], mut at: usize) -> usize {
    const EACH: u64 = u64::MAX / 0xff;
    while let Some(word) = bytes[at..].first_chunk() {
        let word = u64::from_le_bytes(*word);
        // With its second bit flipped, a quote follows the control characters. A borrow sets the high bit of its byte.
        let low = (word ^ (EACH * 2)).wrapping_sub(EACH * 0x21);
        let found = (low | (word ^ (EACH * b'\\' as u64)).wrapping_sub(EACH)) & !word & (EACH * 0x80);
        if found != 0 {
            return at + found.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    while !matches!(bytes.get(at), None | Some(b'"' | b'\\' | ..b' ')) {
        at += 1;
    }
    at
}

/// The string with which a text begins, and the bytes that it has there.
#[cold]
fn unescaped(text: &str) -> Option<(String, usize)> {
    let mut strings = serde_json::Deserializer::from_str(text).into_iter();
    Some((strings.next()?.ok()?, strings.byte_offset()))
}

/// The number with which some bytes begin (§6).
fn number(bytes: &[u8]) -> Option<&[u8]> {
    let ([b'-', unsigned @ ..] | unsigned) = bytes;
    let mut rest = match unsigned {
        [b'0', rest @ ..] => rest,
        _ => after_digits(unsigned)?,
    };
    if let [b'.', fraction @ ..] = rest {
        rest = after_digits(fraction)?;
    }
    let mut is_in_range = bytes.len() - rest.len() <= SHORT_NUMBER_BYTES;
    if let [b'e' | b'E', b'+' | b'-', exponent @ ..] | [b'e' | b'E', exponent @ ..] = rest {
        (rest, is_in_range) = (after_digits(exponent)?, false);
    }
    let number = &bytes[..bytes.len() - rest.len()];
    (is_in_range || serde_json::from_slice::<Number>(number).is_ok()).then_some(number)
}

/// What follows one digit or more.
#[inline(always)]
fn after_digits(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = bytes;
    while let [b'0'..=b'9', further @ ..] = rest {
        rest = further;
    }
    (rest.len() < bytes.len()).then_some(rest)
}
