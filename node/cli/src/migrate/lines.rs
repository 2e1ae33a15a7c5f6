//! Lines of mosquitto's files, however they were saved, and their places for messages.

use std::{
    fmt,
    fs::File,
    io::{self, Read},
    path::Path,
    sync::Arc,
};

use encoding_rs::WINDOWS_1252;

use heronry_node_config::text_file;

use crate::Failure;

/// The largest file, in bytes of UTF-8: a million users with their hashes.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// A line of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) file: Arc<Path>,
    /// Counted from 1; 0 is the whole file.
    pub(super) line: usize,
}

/// A line that is neither empty nor a comment, without the blanks around it.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) place: Place,
    pub(super) text: String,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}", self.file.display()),
            line => write!(f, "{} line {line}", self.file.display()),
        }
    }
}

impl Place {
    pub(super) fn of_file(file: &Path) -> Self {
        Self {
            file: file.into(),
            line: 0,
        }
    }

    /// The failure for a line that mosquitto would not start with.
    pub(super) fn invalid(&self, problem: impl fmt::Display) -> Failure {
        Failure::usage(crate::printable(&format!("{self}: {problem}; nothing was changed")))
    }
}

/// The lines of a file.
pub(super) fn read(file: &Path) -> Result<Vec<Line>, Failure> {
    let lines = File::open(file).and_then(|opened| decode(file, opened));
    lines.map_err(|error| Failure::usage(format!("{} cannot be read: {error}", file.display())))
}

/// As [`read`], of what a reader gives. A line that is neither UTF-8 nor UTF-16 is taken for Latin-1.
pub(super) fn decode(file: &Path, reader: impl Read) -> io::Result<Vec<Line>> {
    let mut bytes = Vec::new();
    text_file::as_utf8(reader, None)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    if bytes.contains(&0) {
        return Err(io::Error::other("it is not text"));
    }
    let (file, end) = (
        Arc::<Path>::from(file),
        if bytes.contains(&b'\n') { b'\n' } else { b'\r' },
    );
    let line = |(index, bytes): (usize, &[u8])| {
        let text =
            std::str::from_utf8(bytes).map_or_else(|_| WINDOWS_1252.decode_without_bom_handling(bytes).0, Into::into);
        // Files that were joined have a byte order mark in the middle.
        let text = text.trim_start_matches('\u{feff}').trim_ascii();
        (!text.is_empty() && !text.starts_with('#')).then(|| Line {
            place: Place {
                file: Arc::clone(&file),
                line: index + 1,
            },
            text: text.to_owned(),
        })
    };
    Ok(bytes.split(|byte| *byte == end).enumerate().filter_map(line).collect())
}

/// The first word of a text, and the rest without the blanks before it.
pub(super) fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once([' ', '\t']).unwrap_or((text, ""));
    (word, rest.trim_ascii_start())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_has_the_same_lines_however_it_is_saved() {
        let clean = "# caf\u{e9}\nuser j\u{fc}rgen\n\ntopic a b\n";
        let files = [
            clean.as_bytes().to_vec(),
            clean.trim_end().into(),
            clean.replace('\n', "\r\n").into(),
            clean.replace('\n', "\r").into(),
            format!("\u{feff} {}", clean.replace('\n', " \t\n\t")).into(),
            format!("\u{feff}{clean}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect(),
            WINDOWS_1252.encode(clean).0.into_owned(),
        ];
        for file in files {
            let lines = decode(Path::new("acl"), &file[..]).unwrap();
            let lines = Vec::from_iter(lines.iter().map(|line| format!("{}: {}", line.place, line.text)));
            assert_eq!(
                lines,
                ["acl line 2: user j\u{fc}rgen", "acl line 4: topic a b"],
                "{file:?}"
            );
        }
        assert!(decode(Path::new("mosquitto.db"), &b"\0\xb5\0mosquitto db\0\0\0\0"[..]).is_err());
    }
}
