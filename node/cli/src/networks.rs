//! Lists of networks, as people and blocklists write them: one or more a line, `#` or `;` before a comment, with any
//! line ends.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use heronry_cluster::bans::Network;
use heronry_node_config::text_file;

/// A list is no longer, bytes: more than the networks that can be banned take.
const BYTES_MAX: u64 = 64 << 20;

/// Reads a file, or standard input when it is called `-`.
///
/// # Errors
/// A sentence: it cannot be read, or something in it is no network.
pub(super) fn read(file: &Path) -> Result<Vec<Network>, String> {
    let (name, text) = if file == Path::new("-") {
        ("standard input".to_owned(), text(io::stdin()))
    } else {
        (file.display().to_string(), File::open(file).and_then(text))
    };
    let text = text.map_err(|error| format!("{name} cannot be read: {error}"))?;
    parse(&text).map_err(|(line, problem)| format!("line {line} of {name}: {problem}"))
}

fn text(reader: impl Read) -> io::Result<String> {
    let mut text = Vec::new();
    text_file::as_utf8(reader, None)?
        .take(BYTES_MAX + 1)
        .read_to_end(&mut text)?;
    if text.len() as u64 > BYTES_MAX {
        let problem = format!("it is longer than {} MiB, and no list of networks", BYTES_MAX >> 20);
        return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
    }
    // Comments may be in any encoding; a network that is not ASCII is none.
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// The networks of a text; or the number of a line and what is wrong there.
fn parse(text: &str) -> Result<Vec<Network>, (usize, String)> {
    let mut networks = Vec::new();
    // A file that was written on an old Macintosh has no other line ends than these.
    let lines = text
        .split('\n')
        .flat_map(|line| line.strip_suffix('\r').unwrap_or(line).split('\r'));
    for (number, line) in (1..).zip(lines) {
        let said = line.split(['#', ';']).next().unwrap_or_default();
        let words = said.split(|char: char| char.is_whitespace() || matches!(char, ',' | '"' | '\''));
        for word in words.filter(|word| !word.is_empty()) {
            networks.push(
                word.parse()
                    .map_err(|error: heronry_cluster::bans::NoNetwork| (number, error.to_string()))?,
            );
        }
    }
    Ok(networks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(bytes: &[u8]) -> Vec<String> {
        parse(&text(bytes).unwrap())
            .unwrap()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn a_list_says_the_same_however_it_is_written() {
        let clean = "192.0.2.0/24\n2001:db8::/32\n203.0.113.7\n";
        let expected = ["192.0.2.0/24", "2001:db8::/32", "203.0.113.7/32"];
        let utf16 = |unit: fn(u16) -> [u8; 2]| ["\u{feff}", clean].concat().encode_utf16().flat_map(unit).collect();
        let variants: [Vec<u8>; 9] = [
            clean.into(),
            clean.trim_end().into(),
            clean.replace('\n', "\r\n").into(),
            clean.replace('\n', "\r").into(),
            ["\u{feff}", clean].concat().into(),
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            "; a blocklist\n\n# of today\n192.0.2.0/24 ; SBL1\n  2001:db8::/32\t# two\n\n203.0.113.7\n\n".into(),
            "\"192.0.2.0/24\", '2001:db8::/32',203.0.113.7".into(),
        ];
        for variant in variants {
            assert_eq!(written(&variant), expected, "{}", variant.escape_ascii());
        }
        assert_eq!(written(b"# caf\xe9\n::1"), ["::1/128"]);
        assert!(written(b"").is_empty());
    }

    #[test]
    fn what_is_no_network_is_named_with_its_line() {
        for (text, line) in [
            ("# one\r\n\r\nexample.org\r\n", 3),
            ("::1\n1.2.3.4/33", 2),
            ("ip\n::1", 1),
        ] {
            let (found, problem) = parse(text).unwrap_err();
            assert_eq!(found, line, "{problem}");
            assert!(
                problem.ends_with("is no address or network such as `192.0.2.7`, `192.0.2.0/24` or `2001:db8::/32`")
            );
        }
    }
}
