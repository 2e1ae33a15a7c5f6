//! Editions of Protobuf, which the parser does not know. Such a file is parsed as proto3, and then gets the presence of
//! fields that its features ask for.

use std::sync::LazyLock;

use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto, UninterpretedOption};
use regex::{Captures, Regex};

use crate::schema::proto;

const EDITIONS: [&str; 2] = ["2023", "2024"];

/// Comments and strings, which stay, and the words that proto3 lacks.
static WORDS: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(?sx) //[^\n]* | /\*.*?\*/ | "(?:[^"\\]|\\.)*" | '(?:[^'\\]|\\.)*'
        | \bedition \s*=\s* ["'](?<edition>\w*)["']
        | (?<before_default>[\[,]\s*) default \s*=
        | \b(?<dropped> reserved\s+[A-Za-z_][\w\s,]*; | import\s+option\s*"[^"]*"\s*; )
        | \b(?:export|local) (?<visible>\s+(?:message|enum)\s+\w+\s*\{)"#;
    Regex::new(pattern).expect("the pattern is valid")
});

/// Parses a file of any syntax or edition. The error is a clause.
pub(super) fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    let fault = match proto::parse(name, text) {
        Ok(file) => return Ok(file),
        Err(fault) => fault,
    };
    let mut edition = None;
    let in_proto3 = WORDS.replace_all(text, |found: &Captures<'_>| {
        let line_ends = found[0].replace(|char: char| char != '\n', "");
        if let Some(year) = found.name("edition") {
            edition = Some(year.as_str().to_owned());
            format!("syntax = \"proto3\"{line_ends}")
        } else if let Some(before) = found.name("before_default") {
            // An absent field is left out, so its default does not matter. A custom option is ignored.
            format!("{}(default) =", before.as_str())
        } else if found.name("dropped").is_some() {
            line_ends
        } else {
            found.name("visible").map_or(&found[0], |it| it.as_str()).to_owned()
        }
    });
    let mut file = match edition {
        None => return Err(fault),
        Some(edition) if EDITIONS.contains(&edition.as_str()) => proto::parse(name, &in_proto3)?,
        Some(other) => return Err(format!("it has the edition {other}, and only 2023 and 2024 are known")),
    };
    let features = file.options.take().unwrap_or_default().uninterpreted_option;
    let mut has_implicit = false;
    for message in &mut file.message_type {
        has_implicit |= apply_features(message, &features)?;
    }
    if !has_implicit {
        // Its enums need not begin with 0.
        file.syntax = None;
    }
    Ok(file)
}

/// Returns whether a field has implicit presence.
fn apply_features(message: &mut DescriptorProto, of_file: &[UninterpretedOption]) -> Result<bool, String> {
    let mut has_implicit = false;
    for field in &mut message.field {
        let own = field.options.take().unwrap_or_default().uninterpreted_option;
        let value_of = |name: &str| feature(&own, name).or_else(|| feature(of_file, name));
        if field.type_name.is_some() && value_of("message_encoding") == Some("DELIMITED") {
            return Err(format!(
                "the field {} is DELIMITED, which is not supported",
                field.name()
            ));
        }
        if field.label() != Label::Optional || field.oneof_index.is_some() {
            continue;
        }
        let presence = value_of("field_presence");
        has_implicit |= presence == Some("IMPLICIT");
        field.proto3_optional = Some(presence != Some("IMPLICIT"));
        if presence == Some("LEGACY_REQUIRED") {
            field.set_label(Label::Required);
        }
    }
    for nested in &mut message.nested_type {
        has_implicit |= apply_features(nested, of_file)?;
    }
    Ok(has_implicit)
}

/// The value in `features.NAME = VALUE` or `features = { NAME: VALUE }`.
fn feature<'o>(options: &'o [UninterpretedOption], name: &str) -> Option<&'o str> {
    options.iter().find_map(|option| match &option.name[..] {
        [first, second] if first.name_part == "features" && second.name_part == name => Some(option.identifier_value()),
        [only] if only.name_part == "features" => {
            let words = option
                .aggregate_value()
                .split(|char: char| !char.is_alphanumeric() && char != '_');
            words
                .skip_while(|word| *word != name)
                .skip(1)
                .find(|word| !word.is_empty())
        }
        _ => None,
    })
}
