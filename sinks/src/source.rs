//! Sources of values: the pieces of a record that columns and conditions name.

use std::{fmt, num::NonZeroUsize, str::FromStr};

use heronry_payload::is_pointer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Type;

/// A piece of a record: `id`, `time`, `topic`, a level of it as `topic.1`, `publisher`, `account`, `client`, `payload`, a
/// JSON pointer into that as `/temperature`, `qos`, `retain`, `content_type`, a user property as `property.NAME`, an
/// attribute of its account as `attribute.NAME`, or of a list's element `each`, `each/POINTER` and `each.key`.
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
    /// A value in the decoded payload.
    Pointer(String),
    /// The QoS.
    Qos,
    /// The RETAIN flag.
    Retain,
    /// The content type.
    ContentType,
    /// The first user property with this name.
    Property(String),
    /// The attribute of the publisher's account with this name.
    Attribute(String),
    /// A value in the element of a row; with an empty pointer, the element.
    Each(String),
    /// The name of that element in its object, or its index in its array.
    EachKey,
}

const NAMED: [(&str, Source); 12] = [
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
    ("each", Source::Each(String::new())),
    ("each.key", Source::EachKey),
];

impl Source {
    /// The type of a column that names none.
    pub const fn natural_type(&self) -> Type {
        match self {
            Self::Time => Type::Time,
            Self::Payload | Self::Pointer(_) | Self::Each(_) => Type::Json,
            Self::Qos => Type::Integer,
            Self::Retain => Type::Boolean,
            _ => Type::Text,
        }
    }

    pub(crate) const fn is_of_element(&self) -> bool {
        matches!(self, Self::Each(_) | Self::EachKey)
    }

    pub(crate) const fn is_of_payload(&self) -> bool {
        self.is_of_element() || matches!(self, Self::Payload | Self::Pointer(_))
    }
}

impl FromStr for Source {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let source = match text.split_once('.') {
            _ if is_pointer(text) => Some(Self::Pointer(text.to_owned())),
            _ if text.starts_with("each/") => text
                .strip_prefix("each")
                .filter(|it| is_pointer(it))
                .map(|it| Self::Each(it.to_owned())),
            Some(("attribute", name)) if !name.is_empty() => Some(Self::Attribute(name.to_owned())),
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
                 property.NAME, attribute.NAME, each/POINTER, or one of {}",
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
            Self::Attribute(name) => write!(f, "attribute.{name}"),
            Self::Each(pointer) => write!(f, "each{pointer}"),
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
