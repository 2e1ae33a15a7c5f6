//! Sources of values: the pieces of a record that columns and conditions name.

use std::{cell::OnceCell, fmt, num::NonZeroUsize, str::FromStr};

use chrono::DateTime;
use heronry_mqtt::Property;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Record, Type, Value, json};

/// A piece of a record: `id`, `time`, `topic`, a level of it as `topic.1`, `publisher`, `account`, `client`, `payload`, a
/// JSON pointer into that as `/temperature`, `qos`, `retain`, `content_type`, or a user property as `property.NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(with = "String", inline)]
pub enum Source {
    /// The id.
    Id,
    /// When the broker has taken the record.
    Time,
    /// The topic.
    Topic,
    /// A level of the topic, counted from 1.
    Level(NonZeroUsize),
    /// The full JID of the publisher.
    Publisher,
    /// Its bare JID.
    Account,
    /// Its resource, which is the identifier of an MQTT client.
    Client,
    /// The whole payload.
    Payload,
    /// A value in a payload of JSON.
    Pointer(String),
    /// The QoS.
    Qos,
    /// The RETAIN flag.
    Retain,
    /// The content type.
    ContentType,
    /// The first user property with this name.
    Property(String),
}

const NAMED: [(&str, Source); 10] = [
    ("id", Source::Id),
    ("time", Source::Time),
    ("topic", Source::Topic),
    ("publisher", Source::Publisher),
    ("account", Source::Account),
    ("client", Source::Client),
    ("payload", Source::Payload),
    ("qos", Source::Qos),
    ("retain", Source::Retain),
    ("content_type", Source::ContentType),
];

/// A record from which several values are taken. Its payload is checked once.
pub(crate) struct Reading<'a> {
    record: &'a Record,
    json: OnceCell<Option<&'a str>>,
}

impl Source {
    /// The type of a column that names none.
    pub const fn natural_type(&self) -> Type {
        match self {
            Self::Time => Type::Time,
            Self::Payload | Self::Pointer(_) => Type::Json,
            Self::Qos => Type::Integer,
            Self::Retain => Type::Boolean,
            _ => Type::Text,
        }
    }
}

impl<'a> Reading<'a> {
    pub(crate) const fn of(record: &'a Record) -> Self {
        let json = OnceCell::new();
        Self { record, json }
    }

    /// A value, which is null if the record lacks it; `None` for a pointer into a payload that is no JSON.
    pub(crate) fn value(&self, source: &Source) -> Option<Value> {
        let record = self.record;
        let text = |text: Option<&str>| text.map_or(Value::Null, |text| Value::Text(text.to_owned()));
        Some(match source {
            Source::Id => Value::Text(record.id.to_string()),
            Source::Time => {
                DateTime::from_timestamp_micros(record.time().cast_signed()).map_or(Value::Null, Value::Time)
            }
            Source::Topic => text(Some(&record.topic)),
            Source::Level(level) => text(record.topic.split('/').nth(level.get() - 1)),
            Source::Publisher => text(Some(&record.publisher)),
            Source::Account => text(record.publisher.split('/').next()),
            Source::Client => text(record.publisher.split_once('/').map(|(_, resource)| resource)),
            Source::Payload => Value::Bytes(record.payload.clone()),
            Source::Pointer(pointer) => {
                let payload = (*self.json.get_or_init(|| json::text(&record.payload)))?;
                let found = json::find(payload, pointer).filter(|found| *found != "null");
                found.map_or(Value::Null, Value::of_json)
            }
            Source::Qos => Value::Integer(record.qos.into()),
            Source::Retain => Value::Boolean(record.retain),
            Source::ContentType | Source::Property(_) => {
                let found = record.properties.iter().find_map(|property| match (property, source) {
                    (Property::ContentType(value), Source::ContentType) => Some(value),
                    (Property::User(name, value), Source::Property(wanted)) if name.as_str() == wanted => Some(value),
                    _ => None,
                });
                text(found.as_ref().map(heronry_mqtt::Text::as_str))
            }
        })
    }
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let source = match text.split_once('.') {
            _ if json::is_pointer(text) => Some(Self::Pointer(text.to_owned())),
            Some(("topic", level)) => level.parse().ok().map(Self::Level),
            Some(("property", name)) => Some(Self::Property(name.to_owned())),
            _ => NAMED
                .into_iter()
                .find(|(name, _)| *name == text)
                .map(|(_, source)| source),
        };
        source.ok_or_else(|| {
            format!(
                "`{text}` is no piece of a record: write a JSON pointer such as /temperature, a level from topic.1 on, \
                 property.NAME, or one of {}",
                NAMED.map(|(name, _)| name).join(", ")
            )
        })
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Level(level) => write!(f, "topic.{level}"),
            Self::Pointer(pointer) => f.write_str(pointer),
            Self::Property(name) => write!(f, "property.{name}"),
            named => {
                let found = NAMED.into_iter().find(|(_, source)| source == named);
                f.write_str(found.map_or("", |(name, _)| name))
            }
        }
    }
}

impl TryFrom<String> for Source {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Source> for String {
    fn from(source: Source) -> Self {
        source.to_string()
    }
}
