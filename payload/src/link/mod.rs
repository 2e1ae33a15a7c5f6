//! Linking: a schema and what it uses from other files become one text that stands alone.
//!
//! Only that text is stored, so a shard never resolves a name. A file that needs nothing else stays as it is.

mod bundle;
mod editions;
mod imports;
mod printer;
mod resources;

use std::collections::BTreeMap;

use crate::SCHEMA_BYTES_MAX;
use crate::schema::{JsonSchema, proto};

/// The names that an error lists.
const LISTED_MAX: usize = 20;

/// The files in which imports and references are resolved. Paths are absolute, and separated by `/`.
pub trait SchemaFiles {
    /// The text of a file; `None` if it is missing or may not be read.
    ///
    /// # Errors
    /// A clause that names the file.
    fn read(&self, path: &str) -> Result<Option<String>, String>;

    /// The files that are searched for a message, an import or an `$id`.
    ///
    /// # Errors
    /// A clause that names the folder.
    fn paths(&self) -> Result<Vec<&str>, String>;
}

/// A schema that compiles without other files.
#[derive(Debug, PartialEq, Eq)]
pub struct Linked {
    /// A JSON Schema or a `.proto` file.
    pub text: String,
    /// The full name of the message of a `.proto` file; empty for a JSON Schema.
    pub message: String,
    /// Clauses about what linking has assumed or left out.
    pub warnings: Vec<String>,
}

enum Language {
    Json,
    Proto,
}

impl Linked {
    /// The schema in the text of a file. `path` is empty if the text has none.
    ///
    /// # Errors
    /// A sentence with the cause.
    pub fn of_text(path: &str, text: &str, message: &str, files: &dyn SchemaFiles) -> Result<Self, String> {
        link(path, text, message, files).map_err(unusable)
    }

    /// The schema of a folder that `wanted` names: a message of its `.proto` files, or the file of a JSON Schema.
    ///
    /// # Errors
    /// A sentence with the cause.
    pub fn of_folder(folder: &str, wanted: &str, files: &dyn SchemaFiles) -> Result<Self, String> {
        let linked = root_of(folder, wanted, files).and_then(|(path, message)| {
            let text = files.read(&path)?.unwrap_or_default();
            link(&path, &text, message, files)
        });
        linked.map_err(unusable)
    }

    /// A message of a `FileDescriptorSet`, as `protoc -o` and `buf build` write it. `None` if the bytes are not one.
    pub fn of_descriptor_set(bytes: &[u8], message: &str) -> Option<Result<Self, String>> {
        Some(imports::link_set(bytes, message)?.map_err(unusable))
    }

    /// Compiles a text as a shard will.
    fn checked(text: String, language: &Language, message: &str, warnings: Vec<String>) -> Result<Self, String> {
        let message = match language {
            _ if text.len() > SCHEMA_BYTES_MAX => {
                return Err(format!(
                    "with all that it uses it has more than {SCHEMA_BYTES_MAX} bytes"
                ));
            }
            Language::Json => JsonSchema::new(&text).map(|_| String::new())?,
            Language::Proto => proto::message(&text, message)?.full_name().to_owned(),
        };
        Ok(Self {
            text,
            message,
            warnings,
        })
    }
}

/// Texts by path.
impl SchemaFiles for BTreeMap<String, String> {
    fn read(&self, path: &str) -> Result<Option<String>, String> {
        Ok(self.get(path).cloned())
    }

    fn paths(&self) -> Result<Vec<&str>, String> {
        Ok(self.keys().map(String::as_str).collect())
    }
}

fn link(path: &str, text: &str, message: &str, files: &dyn SchemaFiles) -> Result<Linked, String> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let language = language(&text)?;
    if matches!(language, Language::Json) && !message.is_empty() {
        return Err("only a .proto file has a `message`".to_owned());
    }
    Linked::checked(text.clone(), &language, message, Vec::new()).or_else(|_| match language {
        Language::Json => bundle::link(path, &text, files),
        Language::Proto => imports::link_source(path, &text, message, files),
    })
}

/// The path of the wanted file in a folder, and the message to take from it.
fn root_of<'w>(folder: &str, wanted: &'w str, files: &dyn SchemaFiles) -> Result<(String, &'w str), String> {
    let (folder, paths) = (format!("{}/", folder.trim_end_matches('/')), files.paths()?);
    let ending = |end: &str| {
        let found = paths
            .iter()
            .filter(|path| path.starts_with(&folder) && path.ends_with(end));
        Vec::from_iter(found.copied())
    };
    let protos = ending(".proto");
    if !protos.is_empty() && !wanted.ends_with(".json") {
        return Ok((imports::path_of(wanted, &protos, files)?, wanted));
    }
    let found = match wanted {
        "" => ending(".json"),
        _ => {
            let names = ["", ".json", ".schema.json", "/schema.json"].map(|end| format!("/{wanted}{end}"));
            best(names.iter().flat_map(|name| ending(name)).collect(), depth)
        }
    };
    match found[..] {
        [only] => Ok((only.to_owned(), "")),
        [] if wanted.is_empty() => Err("the folder has neither .proto nor .json files".to_owned()),
        [] => Err(format!("the folder has no file {wanted:?}")),
        ref several => Err(format!(
            "name the file of the schema as its `message`: {}",
            listed(several.iter().map(|path| &path[folder.len()..]))
        )),
    }
}

/// Tells the languages apart by what follows the first comments, and names those that are mistaken for them.
fn language(text: &str) -> Result<Language, String> {
    let mut code = text.trim();
    while let Some(rest) = after_comment(code) {
        code = rest.trim_start();
    }
    let first_word = code.split_whitespace().next().unwrap_or_default();
    let other = match code.chars().next() {
        None if text.trim().is_empty() => return Err("it is empty".to_owned()),
        Some('{') => return Ok(Language::Json),
        Some('<') => "it is XML or HTML",
        _ if code.starts_with('[') || matches!(code, "true" | "false") => "it is JSON, but not an object",
        _ if code.starts_with(['#', '%', '-']) || first_word.ends_with(':') => "it looks like YAML",
        _ => return Ok(Language::Proto),
    };
    Err(format!(
        "{other}: a schema is a JSON Schema written in JSON, or a .proto file"
    ))
}

fn after_comment(code: &str) -> Option<&str> {
    match code.strip_prefix("//") {
        Some(line) => Some(line.split_once('\n').unwrap_or_default().1),
        None => Some(code.strip_prefix("/*")?.split_once("*/")?.1),
    }
}

/// The paths that share the lowest rank.
fn best<R: Ord>(mut paths: Vec<&str>, rank: impl Fn(&str) -> R) -> Vec<&str> {
    let lowest = paths.iter().map(|path| rank(path)).min();
    paths.retain(|path| Some(rank(path)) == lowest);
    paths
}

fn depth(path: &str) -> usize {
    path.matches('/').count()
}

fn listed(names: impl IntoIterator<Item = impl ToString>) -> String {
    let mut names = Vec::from_iter(names.into_iter().map(|name| name.to_string()));
    if names.len() > LISTED_MAX {
        let more = names.drain(LISTED_MAX..).len();
        names.push(format!("and {more} more"));
    }
    names.join(", ")
}

pub(crate) fn unusable(why: String) -> String {
    format!("the schema cannot be used: {why}")
}
