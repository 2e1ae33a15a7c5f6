//! Header of a file with accounts: which columns there are, in which order, and what is between them.

use std::io::{self, Read};

use heronry_broker::identity::Identity;

use super::rows::{Cell, Lines, cells};
use crate::policy_file::shortened;

/// Where a header is looked for: above it there may be a title, notes, or the line with which Excel says its separator.
const LINES_MAX: u64 = 50;

/// What is between cells: commas, semicolons where numbers have commas, tabs in what was copied from a table.
const SEPARATORS: [u8; 4] = [b',', b';', b'\t', b'|'];

const EXPECTED: &str = "the header must be jid,password or jid,mechanism,iterations,salt,stored_key,server_key";

/// Columns that are read if they are there.
const OPTIONAL: [&str; 5] = ["password", "hash", "roles", "attributes", "disabled"];

/// Ignored columns that a warning names.
const NAMED_MAX: usize = 12;

/// The columns of a file.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) separator: u8,
    /// The file has a blank after each separator, which belongs to no cell.
    pub(super) padded: bool,
    /// Names of columns in lower case.
    names: Vec<String>,
    /// The columns of single attributes: where each is, and the name of its attribute.
    pub(super) attributes: Vec<(usize, String)>,
}

impl Header {
    /// Reads up to the header.
    ///
    /// # Errors
    /// When there is none that we know, as a sentence.
    pub(super) fn read(lines: &mut Lines<impl Read>) -> Result<Self, String> {
        let mut nearly = None;
        loop {
            let line = lines.next().map_err(|error: io::Error| error.to_string())?;
            let Some(line) = line.filter(|line| line.number <= LINES_MAX) else {
                return Err(match nearly {
                    Some(problem) => format!("{EXPECTED}; {problem}"),
                    None => format!("{EXPECTED}; there is none in the first {LINES_MAX} lines"),
                });
            };
            let number = line.number;
            for separator in SEPARATORS {
                let Some(cells) = cells(&line.text, separator) else {
                    continue;
                };
                let header = Self::of(&cells, separator);
                let (has_jid, has_keys) = (header.has("jid"), header.has("mechanism"));
                match (has_jid, header.has("password") || has_keys) {
                    (true, true) => return header.checked(number),
                    (true, false) if header.has_more() => return header.checked(number),
                    (true, false) => {
                        let problem = format!(
                            "line {number} has jid, and none of password, mechanism, hash, roles and attribute.NAME"
                        );
                        nearly.get_or_insert(problem);
                    }
                    (false, true) => {
                        let column = if has_keys { "mechanism" } else { "password" };
                        nearly.get_or_insert_with(|| format!("line {number} has {column}, and no jid"));
                    }
                    (false, false) => {}
                }
            }
        }
    }

    /// Reads up to the first line that has the column `jid` and another. Gives its number and its cells, too.
    ///
    /// # Errors
    /// When there is none, as a sentence.
    pub(super) fn with_jid(lines: &mut Lines<impl Read>) -> Result<(Self, u64, Vec<Cell>), String> {
        loop {
            let line = lines.next().map_err(|error: io::Error| error.to_string())?;
            let line = line.filter(|line| line.number <= LINES_MAX).ok_or_else(|| {
                format!("a header with jid and tags, such as jid,SN,KEY, is not in the first {LINES_MAX} lines")
            })?;
            for separator in SEPARATORS {
                let cells = cells(&line.text, separator).unwrap_or_default();
                let header = Self::of(&cells, separator);
                if header.has("jid") && cells.len() > 1 {
                    return Ok((header, line.number, cells));
                }
            }
        }
    }

    fn of(cells: &[Cell], separator: u8) -> Self {
        let later = cells.get(1..).unwrap_or_default();
        let is_padded = |cell: &Cell| !cell.quoted && cell.text.starts_with(b" ");
        Self {
            separator,
            padded: !later.is_empty() && later.iter().all(is_padded),
            names: cells.iter().map(|cell| name(&cell.text)).collect(),
            attributes: cells
                .iter()
                .enumerate()
                .filter_map(|(place, cell)| Some((place, attribute(&cell.text)?)))
                .collect(),
        }
    }

    /// Each column that we read must be there once.
    fn checked(self, line: u64) -> Result<Self, String> {
        for (count, (_, name)) in self.attributes.iter().enumerate() {
            Identity::check_attribute(name, "").map_err(|error| format!("the header in line {line}: {error}"))?;
            if self.attributes[..count].iter().any(|(_, earlier)| earlier == name) {
                return Err(format!("the header in line {line} has attribute.{name} twice"));
            }
        }
        let needed = if self.has_keys() { &super::COLUMNS[..] } else { &["jid"] };
        for column in needed.iter().chain(OPTIONAL.iter().filter(|column| self.has(column))) {
            match self.names.iter().filter(|name| name == column).count() {
                0 => return Err(format!("{EXPECTED}; line {line} has no {column}")),
                1 => {}
                _ => return Err(format!("the header in line {line} has {column} twice")),
            }
        }
        Ok(self)
    }

    pub(super) fn has(&self, column: &str) -> bool {
        self.names.iter().any(|name| name == column)
    }

    /// Whether the file has keys. Beside passwords they are not read.
    pub(super) fn has_keys(&self) -> bool {
        self.has("mechanism") && !self.has_passwords()
    }

    /// Whether the file has hashes, roles, attributes or `disabled`, so that a line makes sense without a password.
    pub(super) fn has_more(&self) -> bool {
        OPTIONAL[1..].iter().any(|column| self.has(column)) || !self.attributes.is_empty()
    }

    /// Whether the file has passwords.
    pub(super) fn has_passwords(&self) -> bool {
        self.has("password")
    }

    /// Where a column is.
    pub(super) fn place(&self, column: &str) -> Option<usize> {
        self.names.iter().position(|name| name == column)
    }

    /// The name of a column, in lower case; empty if it has none.
    pub(super) fn name_at(&self, place: usize) -> &str {
        self.names.get(place).map_or("", String::as_str)
    }

    /// Whether somebody reads this column.
    pub(super) fn is_read(&self, place: usize) -> bool {
        let name = self.names.get(place).map(String::as_str);
        let is_known =
            |name: &str| name == "jid" || OPTIONAL.contains(&name) || self.has_keys() && super::COLUMNS.contains(&name);
        name.is_some_and(is_known) || self.attributes.iter().any(|(column, _)| *column == place)
    }

    /// A sentence that names the columns that nobody reads, since one may be a mistyped `disabled` or `roles`.
    pub(super) fn warning(&self) -> Option<String> {
        let ignored = (0..self.len()).filter(|place| !self.is_read(*place) && !self.name_at(*place).is_empty());
        let mut names = ignored.map(|place| format!("{:?}", shortened(self.name_at(place))));
        let named = Vec::from_iter(names.by_ref().take(NAMED_MAX)).join(", ");
        let more = if names.next().is_some() { ", …" } else { "" };
        (!named.is_empty()).then(|| format!("these columns are ignored: {named}{more}"))
    }

    /// How many columns there are.
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }
}

/// A column's name as we know it: `Stored Key` is `stored_key`.
fn name(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text).to_lowercase();
    match text.trim().replace([' ', '-', '\u{a0}'], "_").as_str() {
        "role" => "roles".to_owned(),
        "password_hash" => "hash".to_owned(),
        name => name.to_owned(),
    }
}

/// The attribute that a column such as `attribute.Site`, `Attr: Site` or `${attribute.Site}` has. Its name keeps its case.
fn attribute(text: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(text);
    let text = text.trim().trim_start_matches("${").trim_end_matches('}');
    let (kind, name) = text.split_once(['.', ':', '_', '-', ' '])?;
    let is_attribute = matches!(kind.to_lowercase().as_str(), "attribute" | "attributes" | "attr");
    is_attribute.then(|| name.trim().to_owned())
}
