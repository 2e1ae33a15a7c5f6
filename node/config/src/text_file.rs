//! Text files as people and their programs save them: UTF-8 or UTF-16, with a byte order mark or without.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;

/// Bytes that tell what kind of file it is.
const FIRST_BYTES: u64 = 8;

/// Reads a text file of at most `bytes_max` bytes.
///
/// # Errors
/// What the file system says, or [`io::ErrorKind::InvalidData`] with a sentence when it is no text, or a longer one.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<String> {
    decode(File::open(path)?, bytes_max)
}

/// As [`read`], of what a reader gives.
pub fn decode(reader: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut text = Vec::new();
    as_utf8(reader, None)?.take(bytes_max + 1).read_to_end(&mut text)?;
    if text.len() as u64 > bytes_max {
        return Err(unusable(&format!("it is longer than {bytes_max} bytes")));
    }
    String::from_utf8(text).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        unusable(&format!(
            "line {line} is neither UTF-8 nor UTF-16: save the file as UTF-8"
        ))
    })
}

/// The text of a reader as UTF-8, without a byte order mark. A mark tells the encoding; without one it is `encoding`,
/// UTF-16 when it looks like that, and else what is there is passed on as it is.
///
/// # Errors
/// What the reader says, or [`io::ErrorKind::InvalidData`] for what is no text file at all.
pub fn as_utf8<R: Read>(mut reader: R, encoding: Option<&'static Encoding>) -> io::Result<impl Read + use<R>> {
    let mut first = Vec::new();
    reader.by_ref().take(FIRST_BYTES).read_to_end(&mut first)?;
    let other = match &first[..] {
        [b'P', b'K', 3 | 5, ..] => Some("it is a workbook or another archive, not text: save it as \"CSV UTF-8\""),
        [0xd0, 0xcf, 0x11, 0xe0, ..] => Some("it is a workbook, not text: save it as \"CSV UTF-8\""),
        [0x1f, 0x8b, ..] => Some("it is compressed: unpack it with gunzip first"),
        _ => None,
    };
    if let Some(other) = other {
        return Err(unusable(other));
    }
    let encoding = match &first[..] {
        [0xef, 0xbb, 0xbf, ..] => None,
        // The first characters of our files are ASCII.
        [low, 0, _, 0, ..] if *low != 0 => encoding.or(Some(UTF_16LE)),
        [0, low, 0, _, ..] if *low != 0 => encoding.or(Some(UTF_16BE)),
        _ => encoding,
    };
    Ok(DecodeReaderBytesBuilder::new()
        .encoding(encoding)
        .bom_override(true)
        .strip_bom(true)
        .utf8_passthru(true)
        .build(io::Cursor::new(first).chain(reader)))
}

/// Names a character of a line that looks like a blank or a quote and is none: word processors and web pages put them
/// in their place.
pub fn lookalike(line: &str) -> Option<String> {
    let is_one = |c: &char| (c.is_whitespace() && !c.is_ascii()) || ('\u{2018}'..='\u{201f}').contains(c);
    let found = line.chars().find(is_one)?;
    let of = if found.is_whitespace() { "blank" } else { "quote" };
    Some(format!("; the {of} there is U+{:04X}: type it again", u32::from(found)))
}

fn unusable(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_in_every_encoding_that_says_what_it_is() {
        let text = "caf\u{e9} \u{1f600}\r\nsecond";
        let utf16 = |to_bytes: fn(u16) -> [u8; 2], mark: &str| -> Vec<u8> {
            format!("{mark}{text}").encode_utf16().flat_map(to_bytes).collect()
        };
        let files = [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            utf16(u16::to_le_bytes, "\u{feff}"),
            utf16(u16::to_be_bytes, "\u{feff}"),
            utf16(u16::to_le_bytes, ""),
            utf16(u16::to_be_bytes, ""),
        ];
        for file in files {
            assert_eq!(decode(&file[..], 100).unwrap(), text, "{file:?}");
        }
        assert_eq!(decode(&b""[..], 100).unwrap(), "");
        // A byte order mark knows better than whoever names an encoding.
        let mut marked = String::new();
        let file = format!("\u{feff}{text}");
        let read = as_utf8(file.as_bytes(), Some(encoding_rs::WINDOWS_1252))
            .unwrap()
            .read_to_string(&mut marked);
        assert_eq!((read.unwrap(), &*marked), (text.len(), text));
    }

    #[test]
    fn what_is_no_text_is_named() {
        let said = |bytes: &[u8]| decode(bytes, 20).unwrap_err().to_string();
        assert_eq!(
            said(b"a\nb\xff"),
            "line 2 is neither UTF-8 nor UTF-16: save the file as UTF-8"
        );
        assert_eq!(
            said(b"PK\x03\x04 and more"),
            "it is a workbook or another archive, not text: save it as \"CSV UTF-8\""
        );
        assert_eq!(said(&[b'a'; 21]), "it is longer than 20 bytes");
    }
}
