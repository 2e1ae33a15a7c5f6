//! Schemas that the file of `heronry apply` declares by `file`. The broker cannot read that, so it gets their `text`.

use std::{
    ops::Range,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use toml::{
    Spanned,
    de::{DeTable, DeValue, ValueDeserializer},
};

use super::{files, warn};
use crate::{Failure, policy::invalid};

/// The keys of `[[domain.schema]]` that say where a schema is. Paths begin at the folder of the declaring file.
#[derive(Deserialize)]
struct Entry {
    file: PathBuf,
    #[serde(default)]
    include: Vec<PathBuf>,
    #[serde(default)]
    message: String,
}

/// The text of a file with each such schema linked into it. Its lines keep their numbers, for the broker's errors.
pub(crate) fn with_schemas(file: &Path, text: &str) -> Result<String, Failure> {
    // The broker names the mistakes of the file.
    let Ok(document) = DeTable::parse(text) else {
        return Ok(text.to_owned());
    };
    let folder = file.parent().unwrap_or(file);
    let mut edits = Vec::new();
    for entry in entries(document.get_ref().get("domain")).flat_map(|it| entries(it.get_ref().get("schema"))) {
        let Some(place) = pair(entry, "file") else { continue };
        let line = text[..place.start].matches('\n').count() + 1;
        let wrong = |problem: &str| invalid(file, format!("line {line}: in this schema, {problem}"));
        if pair(entry, "text").is_some() {
            return Err(wrong("there are both `file` and `text`"));
        }
        let source =
            Entry::deserialize(ValueDeserializer::from(entry.clone())).map_err(|error| wrong(error.message()))?;
        let include = Vec::from_iter(source.include.iter().map(|path| folder.join(path)));
        let linked = files::link(&folder.join(source.file), &include, &source.message);
        let linked = linked.map_err(|failure| wrong(&failure.sentence))?;
        warn(&linked.warnings);
        edits.push((place, assignment("text", &linked.text)));
        edits.extend(pair(entry, "message").map(|place| (place, assignment("message", &linked.message))));
        edits.extend(pair(entry, "include").map(|place| (with_comma(text, place), String::new())));
    }
    edits.sort_by_key(|(place, _)| place.start);
    let mut edited = text.to_owned();
    for (place, new) in edits.into_iter().rev() {
        let line_ends = "\n".repeat(text[place.clone()].matches('\n').count());
        edited.replace_range(place, &(new + &line_ends));
    }
    Ok(edited)
}

fn entries<'f, 't>(list: Option<&'f Spanned<DeValue<'t>>>) -> impl Iterator<Item = &'f Spanned<DeValue<'t>>> {
    list.and_then(|list| list.get_ref().as_array()).into_iter().flatten()
}

/// The place of a key with its value.
fn pair(table: &Spanned<DeValue<'_>>, key: &str) -> Option<Range<usize>> {
    let (key, value) = table.get_ref().as_table()?.get_key_value(key)?;
    Some(key.span().start..value.span().end.max(key.span().end))
}

/// The same with the comma that may follow it in an inline table.
fn with_comma(text: &str, pair: Range<usize>) -> Range<usize> {
    let rest = text[pair.end..].trim_start().strip_prefix(',');
    pair.start..rest.map_or(pair.end, |rest| text.len() - rest.len())
}

/// On one line. A string of JSON is one of TOML, except for DEL.
fn assignment(key: &str, value: &str) -> String {
    format!("{key} = {}", serde_json::Value::from(value)).replace('\u{7f}', "\\u007f")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_becomes_a_text_and_the_lines_keep_their_numbers() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("a.json"), "{\n}").unwrap();
        let edited = |text: &str| with_schemas(&folder.path().join("all.toml"), text).unwrap_or_else(|it| it.sentence);
        let entry = |keys: &str| format!("[[domain]]\n[[domain.schema]]\n{keys}\nname = 'a'\n");
        assert_eq!(
            edited(&entry("include = [\n'.']\nfile = '.'\nmessage = 'a.json'")),
            entry("\n\ntext = \"{\\n}\"\nmessage = \"\"")
        );
        assert_eq!(
            edited("domain = [{schema = [{include = [], file = 'a.json'}]}]"),
            r#"domain = [{schema = [{ text = "{\n}"}]}]"#
        );
        for untouched in [entry("text = '{}'"), "[[".to_owned()] {
            assert_eq!(edited(&untouched), untouched);
        }
        for (keys, said) in [
            ("file = 'b.json'", "b.json cannot be read"),
            ("file = 'a.json'\ntext = '{}'", "both `file` and `text`"),
            ("file = 1", "invalid type"),
        ] {
            let sentence = edited(&entry(keys));
            assert!(sentence.contains("line 3: ") && sentence.contains(said), "{sentence}");
        }
    }
}
