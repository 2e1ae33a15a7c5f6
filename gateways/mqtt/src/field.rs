//! Fields: the data representations of §1.5.

use std::fmt;

use bytes::{Buf as _, Bytes};

use crate::Error;

/// The longest string or binary field, in bytes.
const FIELD_BYTES_MAX: usize = u16::MAX as usize;

/// The longest variable byte integer, in bytes.
const VARINT_BYTES_MAX: usize = 4;

const TRUNCATED: Error = Error::malformed("the packet ends inside a field");

/// A value with a representation on the wire.
pub(crate) trait Field: Sized {
    /// Takes it from the front of `input`.
    fn read(input: &mut Bytes) -> Result<Self, Error>;

    /// Appends it.
    fn write(&self, out: &mut Vec<u8>);
}

/// A UTF-8 string of at most 65,535 bytes without U+0000 (§1.5.4). It shares the buffer of the packet that it came in.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(Bytes);

impl Text {
    /// Checks `bytes`.
    ///
    /// # Errors
    /// They are no such string.
    pub fn new(bytes: Bytes) -> Result<Self, Error> {
        if bytes.len() > FIELD_BYTES_MAX || bytes.contains(&0) || std::str::from_utf8(&bytes).is_err() {
            return Err(Error::malformed("a string is not UTF-8 or contains U+0000"));
        }
        Ok(Self(bytes))
    }

    /// The string. This takes time in proportion to its length.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Its bytes.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Keeps the longest prefix that is valid. [`Text::new`] refuses instead.
impl From<String> for Text {
    fn from(mut text: String) -> Self {
        let end = text.find('\0').unwrap_or(text.len());
        text.truncate(text.floor_char_boundary(end.min(FIELD_BYTES_MAX)));
        Self(text.into())
    }
}

/// As for a `String`.
impl From<&str> for Text {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}

impl Field for Text {
    fn read(input: &mut Bytes) -> Result<Self, Error> {
        Self::new(Bytes::read(input)?)
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
    }
}

impl Field for Bytes {
    fn read(input: &mut Bytes) -> Result<Self, Error> {
        let length = u16::read(input)?;
        take(input, length.into())
    }

    fn write(&self, out: &mut Vec<u8>) {
        let length = u16::try_from(self.len()).unwrap_or(u16::MAX);
        length.write(out);
        out.extend_from_slice(&self[..length.into()]);
    }
}

impl Field for bool {
    fn read(input: &mut Bytes) -> Result<Self, Error> {
        match u8::read(input)? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Error::protocol("a flag is neither 0 nor 1")),
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }
}

macro_rules! integer_fields {
    ($($integer:ty: $get:ident),+) => {$(
        impl Field for $integer {
            fn read(input: &mut Bytes) -> Result<Self, Error> {
                input.$get().map_err(|_| TRUNCATED)
            }

            fn write(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }
        }
    )+};
}

integer_fields!(u8: try_get_u8, u16: try_get_u16, u32: try_get_u32);

/// Takes `length` bytes from the front of `input`.
pub(crate) fn take(input: &mut Bytes, length: usize) -> Result<Bytes, Error> {
    if length > input.len() {
        return Err(TRUNCATED);
    }
    Ok(input.split_to(length))
}

/// Variable byte integers (§1.5.5): 28 bits, seven to a byte, the lowest first.
pub(crate) mod varint {
    use bytes::{Buf as _, Bytes};

    use super::{Error, TRUNCATED, VARINT_BYTES_MAX};

    /// The value at the front of `input` and its size in bytes; `None` when it is incomplete.
    pub(crate) fn peek(input: &[u8]) -> Result<Option<(u32, usize)>, Error> {
        let mut value = 0;
        for at in 0..VARINT_BYTES_MAX {
            let Some(&byte) = input.get(at) else { return Ok(None) };
            value |= u32::from(byte & 0x7F) << (7 * at);
            match byte {
                // MQTT-1.5.5-1: only the shortest form.
                0 if at > 0 => break,
                ..0x80 => return Ok(Some((value, at + 1))),
                _ => {}
            }
        }
        Err(Error::malformed("a variable byte integer is too long"))
    }

    pub(crate) fn read(input: &mut Bytes) -> Result<u32, Error> {
        let (value, size) = peek(input)?.ok_or(TRUNCATED)?;
        input.advance(size);
        Ok(value)
    }

    pub(crate) fn write(value: &u32, out: &mut Vec<u8>) {
        let mut rest = *value;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    /// How many bytes `value` takes.
    pub(crate) fn size(value: usize) -> usize {
        value.max(1).ilog2() as usize / 7 + 1
    }
}
