//! Things as CSV with a header: `jid`, optionally `password`, `owner`, `profile` and `profile_name`, and a column for each tag.
//! Encodings, separators and passwords are those of a file with [accounts](super).

use std::io::Read;

use heronry_xmpp::xep::iot::{TagValue, Tags};

use super::{
    Accounts, Reading,
    header::Header,
    is_invisible, mangled,
    rows::{Cell, next_row},
};
use crate::things::tag_name;

/// The columns that are no tags.
const OWN_COLUMNS: [&str; 5] = ["jid", "password", "owner", "profile", "profile_name"];

/// What a line says.
pub(crate) struct Thing {
    pub(crate) jid: String,
    pub(crate) password: Option<String>,
    pub(crate) tags: Tags,
    pub(crate) owner: Option<String>,
    /// Its profile, and its name in the topics of that.
    pub(crate) profile: (Option<String>, Option<String>),
}

/// The number of a line, and its thing or what is wrong with it.
type Line = (u64, Result<Thing, String>);

/// Reads things.
pub(crate) struct Things {
    /// It reads the lines and their cells.
    file: Accounts,
    columns: Vec<Column>,
}

/// The column of a tag, or one without a name.
struct Column {
    place: usize,
    name: String,
    is_number: bool,
}

impl Things {
    /// Reads the header.
    ///
    /// # Errors
    /// When there is none, or it names no tags or wrong ones, as a sentence.
    pub(crate) fn new(file: impl Read + Send + 'static, reading: Reading) -> Result<Self, String> {
        let (mut line, mut cells) = (0, Vec::new());
        let mut file = Accounts::with_header(file, reading, |lines| {
            let header;
            (header, line, cells) = Header::with_jid(lines)?;
            Ok(header)
        })?;
        let wrong = |problem: &str| format!("the header in line {line}: {problem}");
        let (mut columns, mut named) = (Vec::new(), Tags::default());
        for (place, cell) in cells.iter().enumerate() {
            let own = OWN_COLUMNS.into_iter().find(|own| file.header.name_at(place) == *own);
            match own {
                Some(own) if file.header.place(own) == Some(place) => continue,
                Some(own) => return Err(wrong(&format!("{own} is there twice"))),
                None => {}
            }
            let text = file.text_at(line, Some(cell), "a name").map_err(|it| wrong(&it))?.1;
            let (name, is_number) = tag_name(text.trim_matches(is_invisible));
            // A tag is shown to readers, and found by searches.
            let lower = name.to_lowercase();
            if strsim::damerau_levenshtein(&lower, "password") <= 2 || matches!(&*lower, "pass" | "pwd" | "pw") {
                return Err(wrong(&format!("{name} would be a tag: did you mean `password`?")));
            }
            if !name.is_empty() {
                let checked = named.insert(name, "");
                checked.map_err(|error| wrong(&error.text.unwrap_or_default()))?;
            }
            let name = name.to_uppercase();
            columns.push(Column { place, name, is_number });
        }
        match named.iter().len() {
            0 if !file.header.has("owner") => Err(wrong("it has no column for a tag, such as SN or KEY")),
            _ => Ok(Self { file, columns }),
        }
    }

    /// The tags that the header names.
    pub(crate) fn tag_names(&self) -> Vec<String> {
        let names = self.columns.iter().map(|column| column.name.clone());
        names.filter(|name| !name.is_empty()).collect()
    }

    /// The first line that was taken for Windows-1252, without anything that says so.
    pub(crate) fn guessed(&self) -> Option<u64> {
        self.file.guessed()
    }

    /// The next line; `None` at the end.
    ///
    /// # Errors
    /// When the file cannot be read any further.
    pub(crate) fn next(&mut self) -> Result<Option<Line>, String> {
        let row = next_row(&mut self.file.lines, self.file.header.separator, |_| true);
        let Some((line, cells)) = row.map_err(|error| error.to_string())? else {
            return Ok(None);
        };
        let thing = cells.map_err(str::to_owned).and_then(|cells| self.thing(line, cells));
        Ok(Some((line, thing)))
    }

    fn thing(&mut self, line: u64, mut cells: Vec<Cell>) -> Result<Thing, String> {
        let (file, columns) = (&mut self.file, &self.columns);
        let is_empty = |cell: &mut Cell| cell.text.trim_ascii().is_empty();
        while cells.len() > file.header.len() && cells.pop_if(is_empty).is_some() {}
        // A tag that a short line lacks would be missed only when its label claims nothing.
        let is_whole = (cells.len()..file.header.len()).all(|place| file.header.name_at(place).is_empty());
        if cells.len() > file.header.len() || !is_whole {
            return Err(format!(
                "it has {} fields, the header has {}",
                cells.len(),
                file.header.len()
            ));
        }
        let mut tags = Tags::default();
        for column in columns.iter().filter(|column| column.place < cells.len()) {
            let what = format!("the tag {}", column.name);
            let (quoted, text) = file.text_at(line, cells.get(column.place), &what)?;
            let text = text.trim_matches(is_invisible);
            if text.is_empty() {
                continue;
            }
            if column.name.is_empty() {
                return Err(format!(
                    "field {} has a value, and no name in the header",
                    column.place + 1
                ));
            }
            if let Some(problem) = mangled(text).filter(|_| !quoted && !column.is_number) {
                return Err(format!("{what} {problem}"));
            }
            let value = TagValue::parse(&column.name, &column.plain(text)?, column.is_number);
            let added = value.and_then(|value| tags.insert(&column.name, value));
            added.map_err(|error| error.text.unwrap_or_default())?;
        }
        let password = file.has_passwords().then(|| file.password(line, &cells)).transpose()?;
        let mut optional = |column: &str| -> Result<Option<String>, String> {
            let value = file.header.has(column).then(|| file.value(line, &cells, column));
            Ok(value.transpose()?.filter(|value| !value.is_empty()))
        };
        let profile = (optional("profile")?, optional("profile_name")?);
        let owner = optional("owner")?;
        if tags.iter().len() == 0 && owner.is_none() {
            return Err("it has no tag".to_owned());
        }
        Ok(Thing {
            owner,
            profile,
            jid: file.value(line, &cells, "jid")?,
            password: password.filter(|password| !password.is_empty()),
            tags,
        })
    }
}

impl Column {
    /// A value; a number with a decimal point and a hyphen, where a spreadsheet has written a comma or a minus sign.
    fn plain(&self, text: &str) -> Result<String, String> {
        if !self.is_number {
            return Ok(text.to_owned());
        }
        let may_be_thousands = text.split_once(',').is_some_and(|(_, rest)| rest.len() == 3);
        match may_be_thousands && !matches!(self.name.as_str(), "LAT" | "LON") {
            true => Err(format!(
                "the tag {} is {text}, which may be thousands or decimals: write it with a point, or without the comma",
                self.name
            )),
            false => Ok(text.replacen(',', ".", 1).replacen('\u{2212}', "-", 1)),
        }
    }
}
