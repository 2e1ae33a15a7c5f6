//! The writer of the JSON that binary formats become.

use std::fmt::Display;
use std::io::Write as _;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::{BYTES_MAX, DEPTH_MAX, Document, Invalid};

const INFALLIBLE: &str = "a vector takes all that is written";

#[derive(Default)]
pub(crate) struct Writer {
    json: Vec<u8>,
    depth: usize,
}

impl Writer {
    /// Begins an array or an object.
    pub(crate) fn open(&mut self, bracket: u8) -> Result<(), Invalid> {
        if self.depth == DEPTH_MAX {
            return Err(Invalid::new(format!("is nested more than {DEPTH_MAX} levels deep")));
        }
        self.depth += 1;
        self.json.push(bracket);
        Ok(())
    }

    pub(crate) fn close(&mut self, bracket: u8) {
        self.depth -= 1;
        self.json.push(bracket);
    }

    /// Precedes each element of an array.
    pub(crate) fn element(&mut self) -> Result<(), Invalid> {
        if self.json.len() > BYTES_MAX {
            return Err(too_large());
        }
        if !matches!(self.json.last(), Some(b'[' | b'{')) {
            self.json.push(b',');
        }
        Ok(())
    }

    /// Precedes the value of each member of an object.
    pub(crate) fn member(&mut self, name: &str) -> Result<&mut Self, Invalid> {
        self.element()?;
        self.string(name);
        self.json.push(b':');
        Ok(self)
    }

    /// Something that is displayed as JSON.
    pub(crate) fn literal(&mut self, json: impl Display) {
        write!(self.json, "{json}").expect(INFALLIBLE);
    }

    pub(crate) fn string(&mut self, text: &str) {
        serde_json::to_writer(&mut self.json, text).expect(INFALLIBLE);
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.string(&STANDARD.encode(bytes));
    }

    /// What JSON has no number for is a string, so that it is neither a reading nor a missing one.
    pub(crate) fn double(&mut self, number: f64) {
        match number {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            _ if number.is_nan() => self.string("NaN"),
            _ => serde_json::to_writer(&mut self.json, &number).expect(INFALLIBLE),
        }
    }

    /// With the digits that the device has meant: 21.1, not 21.100000381469727. A whole number stays exact.
    pub(crate) fn float(&mut self, number: f32) {
        match number.is_finite() && number.fract() != 0.0 {
            true => serde_json::to_writer(&mut self.json, &number).expect(INFALLIBLE),
            false => self.double(number.into()),
        }
    }

    pub(crate) fn finish(self) -> Document<'static> {
        Document::written(String::from_utf8(self.json).expect("only text is written"))
    }
}

/// Whether a string is one of those that stand for a number which JSON cannot express.
pub fn is_non_finite(text: &str) -> bool {
    matches!(text, "NaN" | "Infinity" | "-Infinity")
}

pub(crate) fn too_large() -> Invalid {
    Invalid::new(format!("decodes to more than {BYTES_MAX} bytes"))
}
