//! Protocol Buffers as JSON. Unlike in their own mapping, fields have the names of the file, a zero is not left out, and
//! numbers of 64 bits are numbers: a column or a twin needs them so.

use chrono::{DateTime, SecondsFormat};
use prost_reflect::{Cardinality, DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage as _, Value};

use crate::writer::{Writer, too_large};
use crate::{BYTES_MAX, Document, Invalid};

/// Fields that are looked at in one payload, whether it has them or not.
const FIELDS_MAX: usize = BYTES_MAX / 4;

/// The files of the types that have [two forms](crate::SchemaSource::is_mapped).
pub(crate) const STRUCT: &str = "google/protobuf/struct.proto";
pub(crate) const DURATION: &str = "google/protobuf/duration.proto";

pub(crate) fn read(type_: &MessageDescriptor, is_mapped: bool, payload: &[u8]) -> Result<Document<'static>, Invalid> {
    let message = DynamicMessage::decode(type_.clone(), payload).map_err(|error| {
        let error = error.to_string();
        let why = error.trim_start_matches("failed to decode Protobuf message: ");
        Invalid::new(format!(
            "is no {}: {}",
            type_.full_name(),
            why.replace("buffer underflow", "it is cut off")
        ))
    })?;
    let view = View::of(&message, is_mapped)?;
    // It may be beyond a bound that the schema's own form meets.
    let alternative = view.has_two_forms.then(|| View::of(&message, !is_mapped).ok());
    let alternative = alternative.flatten().map(|it| it.out.finish());
    Ok(view.out.finish().with_alternative(alternative))
}

#[derive(Default)]
struct View {
    out: Writer,
    fields: usize,
    /// Whether the types of [`STRUCT`] and [`DURATION`] are written as in the JSON mapping, or else as ordinary messages.
    is_mapped: bool,
    /// Whether one of them was written.
    has_two_forms: bool,
}

impl View {
    fn of(message: &DynamicMessage, is_mapped: bool) -> Result<Self, Invalid> {
        let mut view = Self {
            is_mapped,
            ..Self::default()
        };
        view.message(message)?;
        Ok(view)
    }

    fn message(&mut self, message: &DynamicMessage) -> Result<(), Invalid> {
        let type_ = message.descriptor();
        if type_.full_name() == "google.protobuf.Timestamp" {
            self.out
                .string(&time(message).ok_or_else(|| Invalid::new("is no time"))?);
            return Ok(());
        }
        let file = type_.parent_file();
        self.has_two_forms |= matches!(file.name(), STRUCT | DURATION);
        match file.name() {
            "google/protobuf/wrappers.proto" => return self.content(message),
            STRUCT if self.is_mapped => return self.content(message),
            DURATION if self.is_mapped => {
                self.out.string(&duration(message).unwrap_or_default());
                return Ok(());
            }
            _ => {}
        }
        self.fields += type_.fields().len();
        if self.fields > FIELDS_MAX {
            return Err(too_large());
        }
        self.out.open(b'{')?;
        for field in type_.fields() {
            if !field.supports_presence() || message.has_field(&field) {
                self.out.member(field.name())?;
                let written = self.value(&message.get_field(&field), &field.kind());
                written.map_err(|invalid| invalid.below(field.name()))?;
            } else if field.cardinality() == Cardinality::Required {
                return Err(Invalid::new("is missing").below(field.name()));
            }
        }
        self.out.close(b'}');
        Ok(())
    }

    /// A message that stands for one of its fields: the only one, or the one that is set in a `Value`.
    fn content(&mut self, message: &DynamicMessage) -> Result<(), Invalid> {
        let type_ = message.descriptor();
        let field = type_
            .fields()
            .find(|it| !it.supports_presence() || message.has_field(it));
        match field.filter(|it| it.name() != "null_value") {
            Some(field) => self.value(&message.get_field(&field), &field.kind())?,
            None => self.out.literal("null"),
        }
        Ok(())
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Result<(), Invalid> {
        match value {
            Value::Bool(truth) => self.out.literal(truth),
            Value::I32(number) => self.out.literal(number),
            Value::I64(number) => self.out.literal(number),
            Value::U32(number) => self.out.literal(number),
            Value::U64(number) => self.out.literal(number),
            Value::F32(number) => self.out.float(*number),
            Value::F64(number) => self.out.double(*number),
            Value::String(text) => self.out.string(text),
            Value::Bytes(bytes) => self.out.bytes(bytes),
            Value::EnumNumber(number) => match kind.as_enum().and_then(|names| names.get_value(*number)) {
                Some(known) => self.out.string(known.name()),
                None => self.out.literal(number),
            },
            Value::Message(message) => self.message(message)?,
            Value::List(values) => {
                self.out.open(b'[')?;
                for (index, value) in values.iter().enumerate() {
                    self.out.element()?;
                    self.value(value, kind).map_err(|invalid| invalid.below(index))?;
                }
                self.out.close(b']');
            }
            Value::Map(entries) => {
                let kind = kind
                    .as_message()
                    .map_or(Kind::Bytes, |entry| entry.map_entry_value_field().kind());
                let mut entries = Vec::from_iter(entries);
                entries.sort_unstable_by_key(|(key, _)| *key);
                self.out.open(b'{')?;
                for (key, value) in entries {
                    let name = name_of(key);
                    self.out.member(&name)?;
                    self.value(value, &kind).map_err(|invalid| invalid.below(name))?;
                }
                self.out.close(b'}');
            }
        }
        Ok(())
    }
}

fn name_of(key: &MapKey) -> String {
    match key {
        MapKey::Bool(truth) => truth.to_string(),
        MapKey::I32(number) => number.to_string(),
        MapKey::I64(number) => number.to_string(),
        MapKey::U32(number) => number.to_string(),
        MapKey::U64(number) => number.to_string(),
        MapKey::String(text) => text.clone(),
    }
}

fn time(timestamp: &DynamicMessage) -> Option<String> {
    let seconds = timestamp.get_field_by_number(1)?.as_i64()?;
    let nanos = timestamp.get_field_by_number(2)?.as_i32()?.try_into().ok()?;
    Some(DateTime::from_timestamp(seconds, nanos)?.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

/// Such as `1.500s`, with 0, 3, 6 or 9 decimals.
fn duration(duration: &DynamicMessage) -> Option<String> {
    const NANOS: i128 = 1_000_000_000;
    let seconds = i128::from(duration.get_field_by_number(1)?.as_i64()?);
    let nanos = seconds * NANOS + i128::from(duration.get_field_by_number(2)?.as_i32()?);
    let sign = if nanos < 0 { "-" } else { "" };
    let fraction = format!(".{:09}", nanos.abs() % NANOS);
    let fraction = fraction.trim_end_matches("000").trim_end_matches('.');
    Some(format!("{sign}{}{fraction}s", nanos.abs() / NANOS))
}
