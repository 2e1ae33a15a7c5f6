//! CBOR (RFC 8949) as JSON.

use std::borrow::Cow;

use cbor4ii::core::dec::{self, Decode, Read as _};
use cbor4ii::core::error::Never;
use cbor4ii::core::types::{Array, Bytes, F16, Map, Tag};
use cbor4ii::core::utils::SliceReader;
use cbor4ii::core::{major, marker};

use crate::writer::Writer;
use crate::{Document, Invalid};

/// The first bytes of the tags that make numbers (§3.4.3, §3.4.4).
const BIGNUM: u8 = 0xc2;
const NEGATIVE_BIGNUM: u8 = 0xc3;
const DECIMAL_FRACTION: u8 = 0xc4;

pub(crate) fn read(payload: &[u8]) -> Result<Document<'static>, Invalid> {
    let (mut input, mut out) = (Input(SliceReader::new(payload)), Writer::default());
    input.item(&mut out)?;
    match input.peek() {
        Ok(_) => Err(malformed("bytes follow its value")),
        Err(_) => Ok(out.finish()),
    }
}

struct Input<'a>(SliceReader<'a>);

impl<'a> Input<'a> {
    /// The writer bounds the recursion.
    fn item(&mut self, out: &mut Writer) -> Result<(), Invalid> {
        let first = self.skip_tags()?;
        match (dec::if_major(first), first) {
            (major::UNSIGNED, _) => out.literal(self.take::<u64>()?),
            (major::NEGATIVE, _) | (_, BIGNUM | NEGATIVE_BIGNUM) => out.literal(self.take::<i128>()?),
            (major::BYTES, _) => out.bytes(&self.take::<Bytes<Cow<'_, [u8]>>>()?.0),
            (major::STRING, _) => out.string(&self.take::<Cow<'_, str>>()?),
            (major::ARRAY, _) => {
                let mut left = Array::len(&mut self.0).map_err(described)?;
                out.open(b'[')?;
                while self.has_more(&mut left)? {
                    out.element()?;
                    self.item(out)?;
                }
                out.close(b']');
            }
            (major::MAP, _) => {
                let mut left = Map::len(&mut self.0).map_err(described)?;
                out.open(b'{')?;
                while self.has_more(&mut left)? {
                    out.member(&self.key()?)?;
                    self.item(out)?;
                }
                out.close(b'}');
            }
            (_, DECIMAL_FRACTION) => out.literal(self.decimal_fraction()?),
            (_, marker::F16) => out.double(half(self.take::<F16>()?.0)),
            (_, marker::F32) => out.float(self.take()?),
            (_, marker::F64) => out.double(self.take()?),
            _ => match self.take::<Option<bool>>()? {
                Some(truth) => out.literal(truth),
                None => out.literal("null"),
            },
        }
        Ok(())
    }

    /// Passes the tags that leave their content as it is (§6.1), and returns the next byte. Any other, such as a
    /// reference to a string, would give a wrong value.
    fn skip_tags(&mut self) -> Result<u8, Invalid> {
        loop {
            let first = self.peek()?;
            if dec::if_major(first) != major::TAG || (BIGNUM..=DECIMAL_FRACTION).contains(&first) {
                return Ok(first);
            }
            match Tag::tag(&mut self.0).map_err(described)? {
                // Times, hints at an encoding, kinds of text, a UUID, sets and maps, a date, and the mark of CBOR.
                0 | 1 | 21..=23 | 32..=37 | 258 | 259 | 1004 | 55799 => {}
                tag => return Err(Invalid::new(format!("has the CBOR tag {tag}, which is not read"))),
            }
        }
    }

    fn key(&mut self) -> Result<Cow<'a, str>, Invalid> {
        match dec::if_major(self.skip_tags()?) {
            major::STRING => self.take(),
            major::UNSIGNED | major::NEGATIVE => Ok(self.take::<i128>()?.to_string().into()),
            _ => Err(Invalid::new("has a key that is neither a text nor a whole number")),
        }
    }

    fn decimal_fraction(&mut self) -> Result<String, Invalid> {
        let [exponent, mantissa] = self.take::<Tag<Vec<i128>>>()?.1[..] else {
            return Err(malformed("a decimal fraction has not two numbers"));
        };
        let number = format!("{mantissa}e{exponent}");
        let is_finite = number.parse().is_ok_and(f64::is_finite);
        is_finite
            .then_some(number)
            .ok_or_else(|| Invalid::new("has a number beyond the range of a float"))
    }

    /// Counts an entry of an array or map. One without a length ends with a break (§3.2.2).
    fn has_more(&mut self, left: &mut Option<usize>) -> Result<bool, Invalid> {
        match left {
            Some(left) => Ok(std::mem::replace(left, left.saturating_sub(1)) > 0),
            None => Ok(!dec::is_break(&mut self.0).map_err(described)?),
        }
    }

    fn peek(&mut self) -> Result<u8, Invalid> {
        let next = self.0.fill(1).ok().and_then(|next| next.as_ref().first().copied());
        next.ok_or_else(|| malformed("it is cut off"))
    }

    fn take<T: Decode<'a>>(&mut self) -> Result<T, Invalid> {
        T::decode(&mut self.0).map_err(described)
    }
}

/// A float of 16 bits (IEEE 754): a sign, 5 bits of exponent and 10 of fraction.
fn half(bits: u16) -> f64 {
    let fraction = u64::from(bits & 0x3ff);
    let steps = match (bits >> 10) & 0x1f {
        0 => fraction as f64,
        31 if fraction == 0 => f64::INFINITY,
        31 => f64::NAN,
        exponent => ((fraction + 0x400) << (exponent - 1)) as f64,
    };
    (steps / f64::from(1 << 24)).copysign(bits.cast_signed().into())
}

fn described(error: dec::Error<Never>) -> Invalid {
    match error {
        dec::Error::Eof { .. } => malformed("it is cut off"),
        dec::Error::RequireUtf8 { .. } => malformed("a text is not UTF-8"),
        dec::Error::CastOverflow { .. } | dec::Error::LengthOverflow { .. } => {
            Invalid::new("has a number of more than 127 bits")
        }
        _ => malformed("an item is malformed or unassigned"),
    }
}

fn malformed(why: &str) -> Invalid {
    Invalid::new(format!("is no CBOR: {why}"))
}
