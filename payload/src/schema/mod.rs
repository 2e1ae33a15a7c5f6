//! Schemas: a JSON Schema, or a message of a `.proto` file.

mod cost;
mod instance;
mod json;
pub(crate) mod keywords;
mod patterns;
pub(crate) mod proto;

use std::sync::OnceLock;

use prost_reflect::MessageDescriptor;

pub(crate) use self::json::JsonSchema;
use crate::{Invalid, SchemaSource};

/// A schema that is compiled when the first payload needs it.
#[derive(Debug)]
pub(crate) struct Schema {
    source: SchemaSource,
    json: OnceLock<Result<JsonSchema, String>>,
    message: OnceLock<Result<MessageDescriptor, String>>,
}

impl PartialEq for Schema {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Schema {}

impl Schema {
    pub(crate) const fn new(source: SchemaSource) -> Self {
        Self {
            source,
            json: OnceLock::new(),
            message: OnceLock::new(),
        }
    }

    pub(crate) fn json(&self) -> Result<&JsonSchema, Invalid> {
        self.usable(self.json.get_or_init(|| JsonSchema::new(&self.source.text)))
    }

    pub(crate) fn message(&self) -> Result<&MessageDescriptor, Invalid> {
        self.usable(
            self.message
                .get_or_init(|| proto::message(&self.source.text, &self.source.message)),
        )
    }

    pub(crate) const fn is_mapped(&self) -> bool {
        self.source.is_mapped
    }

    fn usable<'a, T>(&self, compiled: &'a Result<T, String>) -> Result<&'a T, Invalid> {
        let name = &self.source.name;
        compiled
            .as_ref()
            .map_err(|why| Invalid::new(format!("cannot be read with the schema {name}: {why}")))
    }
}
