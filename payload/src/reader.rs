//! Readers: a format with its schema.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schema::Schema;
use crate::sparkplug::{self, Birth};
use crate::{Document, Invalid, SchemaSource, cbor, protobuf, senml, text};

/// How payloads are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "PayloadFormat")]
pub enum Format {
    /// RFC 8259.
    Json,
    /// RFC 8949.
    Cbor,
    /// RFC 8428, in JSON or CBOR.
    Senml,
    /// A message of a `.proto` file.
    Protobuf,
    /// Sparkplug B.
    Sparkplug,
    /// UTF-8, which is read as one string.
    Text,
}

/// Decodes and checks the payloads of a topic. Clones share the compiled schema.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reader {
    pub(crate) format: Option<Format>,
    pub(crate) schema: Option<Arc<Schema>>,
    pub(crate) refuses: bool,
}

/// What a payload does not say itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context<'a> {
    /// The birth that names the aliases of Sparkplug.
    pub birth: Option<&'a Birth>,
    /// When the broker has taken it, in microseconds since the Unix epoch, for the relative times of SenML.
    pub at: Option<u64>,
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 6] = [
        Self::Json,
        Self::Cbor,
        Self::Senml,
        Self::Protobuf,
        Self::Sparkplug,
        Self::Text,
    ];

    /// Its name in a policy.
    pub const fn name(self) -> &'static str {
        ["json", "cbor", "senml", "protobuf", "sparkplug", "text"][self as usize]
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Format {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|format| format.name() == name);
        found.ok_or_else(|| format!("a format is one of {}", Self::ALL.map(Self::name).join(", ")))
    }
}

impl Reader {
    /// The reader of a topic without a format. It reads JSON.
    #[inline]
    pub const fn plain() -> &'static Self {
        &Self {
            format: None,
            schema: None,
            refuses: false,
        }
    }

    /// A reader without a schema.
    pub const fn of(format: Format) -> Self {
        Self {
            format: Some(format),
            schema: None,
            refuses: false,
        }
    }

    /// A reader with a schema: a `.proto` file for Protobuf, and a JSON Schema for the others.
    pub fn with_schema(format: Format, schema: SchemaSource) -> Self {
        Self {
            schema: Some(Arc::new(Schema::new(schema))),
            ..Self::of(format)
        }
    }

    /// `None` if the policy names none.
    #[inline]
    pub const fn format(&self) -> Option<Format> {
        self.format
    }

    /// Whether the policy has `invalid = "refuse"`.
    pub const fn refuses(&self) -> bool {
        self.refuses
    }

    /// Decodes a payload. A JSON Schema is not applied.
    ///
    /// # Errors
    /// It does not have the format, or is beyond a bound.
    pub fn read<'p>(&self, payload: &'p [u8]) -> Result<Document<'p>, Invalid> {
        self.read_with(payload, Context::default())
    }

    /// As [`Self::read`], with what is known about the payload.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub fn read_with<'p>(&self, payload: &'p [u8], context: Context<'_>) -> Result<Document<'p>, Invalid> {
        match (self.format.unwrap_or(Format::Json), &self.schema) {
            (Format::Json, _) => Document::json(payload),
            (Format::Cbor, _) => cbor::read(payload),
            (Format::Senml, _) => senml::read(payload, context.at),
            (Format::Protobuf, Some(schema)) => protobuf::read(schema.message()?, schema.is_mapped(), payload),
            (Format::Protobuf, None) => Err(Invalid::new("cannot be read without a schema")),
            (Format::Sparkplug, _) => Ok(Document::of_value(&metrics(payload)?.to_json(context.birth))),
            (Format::Text, _) => Ok(Document::of_value(&text(payload)?.into())),
        }
    }

    /// Applies the JSON Schema, if there is one.
    ///
    /// # Errors
    /// The first field that does not fit.
    pub fn validate(&self, document: &Document<'_>) -> Result<(), Invalid> {
        match self.schema.as_ref().filter(|_| self.format != Some(Format::Protobuf)) {
            Some(schema) => schema.json()?.check(document.as_json().as_bytes()),
            None => Ok(()),
        }
    }

    /// Decodes a payload and applies the schema.
    ///
    /// # Errors
    /// That of [`Self::read`] or [`Self::validate`].
    pub fn check(&self, payload: &[u8]) -> Result<(), Invalid> {
        match (self.format, &self.schema) {
            (Some(Format::Json), Some(schema)) => schema.json()?.check(payload),
            (Some(Format::Sparkplug), None) => metrics(payload).map(drop),
            _ => self.validate(&self.read(payload)?),
        }
    }

    /// What is wrong with a published payload, if there is a format. An empty one that is retained only deletes a value.
    pub fn fault_of_publish(&self, payload: &[u8], is_retained: bool) -> Option<Invalid> {
        self.format.filter(|_| !(is_retained && payload.is_empty()))?;
        self.check(payload).err()
    }

    /// The JSON of the value at a pointer.
    pub fn find<'p>(&self, payload: &'p [u8], pointer: &str) -> Option<Cow<'p, str>> {
        Some(self.read(payload).ok()?.pointer(pointer)?.as_json().to_owned().into())
    }
}

fn metrics(payload: &[u8]) -> Result<sparkplug::Payload, Invalid> {
    let invalid = |clause: String| {
        Invalid::new(
            clause
                .split_once("payload ")
                .map_or(&*clause, |(_, predicate)| predicate),
        )
    };
    sparkplug::Payload::decode(payload).map_err(invalid)
}
