//! The reader of devices' payloads (`docs/data/payloads.md`). It has no I/O.
//!
//! A [`Reader`] turns the bytes of any [`Format`] into a [`Document`], which is JSON text, and checks that against a
//! schema. [`Readers`] has one for each topic of a domain, by the domain's [`Definitions`].

mod cbor;
mod definitions;
mod document;
mod invalid;
mod link;
mod protobuf;
mod reader;
mod readers;
mod schema;
mod senml;
pub mod sparkplug;
pub mod templates;
#[cfg(test)]
mod tests;
mod tokens;
mod writer;

pub use self::definitions::{Definitions, NO_FORMAT, SCHEMA_BYTES_MAX, SchemaSource, TopicFormat};
pub use self::document::{Document, Kind, Node, is_pointer, text};
pub use self::invalid::Invalid;
pub use self::link::{Linked, SchemaFiles};
pub use self::reader::{Context, Format, Reader};
pub use self::readers::Readers;
pub use self::writer::is_non_finite;

/// Bytes of the JSON that another format becomes. Beyond: the payload is invalid.
pub const BYTES_MAX: usize = 4 << 20;

/// Levels of that JSON. A payload that is JSON itself may have 127.
pub const DEPTH_MAX: usize = 64;
