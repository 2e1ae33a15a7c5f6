//! Definitions: the formats of a domain's topics and its schemas, as they are stored and sent.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::link::unusable;
use crate::{Format, Linked, protobuf, schema};

/// The `format` that exempts topics from that of a wider filter.
pub const NO_FORMAT: &str = "bytes";

/// Bytes of the text of one schema.
pub const SCHEMA_BYTES_MAX: usize = 128 << 10;

/// The schemas of a domain, and the bytes of all their texts.
const SCHEMAS_MAX: usize = 256;
const SCHEMAS_BYTES_MAX: usize = 1 << 20;

const NAME_BYTES_MAX: usize = 64;

/// The formats and schemas of a domain.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PayloadDefinitions")]
pub struct Definitions {
    /// No two have the same filter.
    #[prost(message, repeated, tag = "1")]
    pub topics: Vec<TopicFormat>,
    /// In the order of their names.
    #[prost(message, repeated, tag = "2")]
    pub schemas: Vec<SchemaSource>,
}

/// What an entry of `[[topics]]` says about payloads.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, JsonSchema)]
pub struct TopicFormat {
    /// A topic filter, as clients write it.
    #[prost(string, tag = "1")]
    pub filter: String,
    /// The name of a format, or `bytes`.
    #[prost(string, tag = "2")]
    pub format: String,
    /// The name of a schema; empty for none.
    #[prost(string, tag = "3")]
    pub schema: String,
    /// Whether an invalid payload is refused, and not only counted.
    #[prost(bool, tag = "4")]
    pub refuses: bool,
}

/// A schema that needs no other file.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize, JsonSchema)]
pub struct SchemaSource {
    /// Unique in its domain.
    #[prost(string, tag = "1")]
    pub name: String,
    /// A JSON Schema or a `.proto` file.
    #[prost(string, tag = "2")]
    pub text: String,
    /// The full name of the message of a `.proto` file; empty for a JSON Schema.
    #[prost(string, tag = "3")]
    pub message: String,
    /// Whether Protobuf's `Struct` and `Duration` are read as in its JSON mapping. In a schema of an older version they
    /// stay ordinary messages, on which its sinks and profiles rely. Pointers find values of both forms either way.
    #[prost(bool, tag = "4")]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_mapped: bool,
}

impl Definitions {
    /// Whether it has neither formats nor schemas.
    pub const fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.schemas.is_empty()
    }

    /// The schema of this name.
    pub fn schema(&self, name: &str) -> Option<&SchemaSource> {
        self.schemas.iter().find(|schema| schema.name == name)
    }

    /// Checks that a domain can have these.
    ///
    /// # Errors
    /// A sentence: the schemas are too many, or a filter names one that is missing or not for its format.
    pub fn check(&self) -> Result<(), String> {
        let bytes: usize = self.schemas.iter().map(|schema| schema.text.len()).sum();
        if self.schemas.len() > SCHEMAS_MAX || bytes > SCHEMAS_BYTES_MAX {
            return Err(format!(
                "a domain has at most {SCHEMAS_MAX} schemas, with {SCHEMAS_BYTES_MAX} bytes in all"
            ));
        }
        for TopicFormat {
            filter, format, schema, ..
        } in self.topics.iter().filter(|it| !it.schema.is_empty())
        {
            let problem = match self.schema(schema).map(SchemaSource::is_protobuf) {
                None => "the domain lacks: see `heronry schema add`",
                Some(is_protobuf) if is_protobuf == (format == Format::Protobuf.name()) => continue,
                Some(true) => "is a .proto file",
                Some(false) => "is a JSON Schema",
            };
            return Err(format!(
                "the filter {filter:?} has the format {format} and the schema {schema:?}, which {problem}"
            ));
        }
        Ok(())
    }
}

impl SchemaSource {
    /// A schema that compiles. A text that begins with `{` is a JSON Schema, and any other a `.proto` file, which needs
    /// no `message` if it has only one. A byte order mark and the kind of line ends make no difference.
    /// The text is [linked](Linked) if it needs that.
    ///
    /// # Errors
    /// A sentence about the name or the text.
    pub fn new(name: &str, text: &str, message: &str) -> Result<Self, String> {
        let is_allowed = |char: char| char.is_ascii_alphanumeric() || "-_.".contains(char);
        if name.len() > NAME_BYTES_MAX || !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_allowed) {
            return Err(format!(
                "the name of a schema has 1 to {NAME_BYTES_MAX} letters and digits, and after the first also `-`, `_` or `.`"
            ));
        }
        if text.len() - text.matches("\r\n").count() > SCHEMA_BYTES_MAX {
            return Err(unusable(format!("it has more than {SCHEMA_BYTES_MAX} bytes")));
        }
        let Linked { text, message, .. } = Linked::of_text("", text, message, &BTreeMap::<String, String>::new())?;
        Ok(Self {
            name: name.to_owned(),
            is_mapped: has_two_forms(&text, &message),
            text,
            message,
        })
    }

    /// Keeps the [form](Self::is_mapped) of the schema that this one replaces, so that its readers keep their values.
    pub fn keep_form(&mut self, former: &Self) {
        self.is_mapped &= former.is_mapped || !has_two_forms(&former.text, &former.message);
    }

    /// Clauses about the keywords of a JSON Schema that check nothing, such as misspelt ones; 20 at most.
    pub fn warnings(&self) -> Vec<String> {
        schema::keywords::warnings(&self.text)
    }

    /// Whether it is a JSON Schema that refers to itself. This compiles it.
    pub fn is_recursive(&self) -> bool {
        !self.is_protobuf() && schema::JsonSchema::new(&self.text).is_ok_and(|it| it.is_recursive())
    }

    /// Whether it is a message of a `.proto` file.
    pub const fn is_protobuf(&self) -> bool {
        !self.message.is_empty()
    }
}

/// Whether a `.proto` file imports `Struct` or `Duration`.
fn has_two_forms(text: &str, message: &str) -> bool {
    !message.is_empty() && (text.contains(protobuf::STRUCT) || text.contains(protobuf::DURATION))
}
