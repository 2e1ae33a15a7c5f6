//! Quantities with units as they are written in configuration: `"256 KiB"`, `"30s"`.
//!
//! Fields keep plain types (`usize` bytes, [`Duration`]) and name their written form in one attribute,
//! which serde and schemars both read: `#[serde(with = "units::Bytes")]`. [`Bytes`], [`Time`], [`Seconds`] and
//! [`Whole`] work so. The other types only describe text, in `#[schemars(with = ..)]`.

use std::{borrow::Cow, fmt::Display, marker::PhantomData, time::Duration};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// The extension of a key's schema that says, for people, what is expected.
pub const EXPECTED: &str = "x-expected";

/// A type that describes text with a certain form in the schema.
macro_rules! described {
    ($(#[$doc:meta])* $name:ident, $expected:expr) => {
        $(#[$doc])*
        pub enum $name {}

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn inline_schema() -> bool {
                true
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({ "type": "string", EXPECTED: $expected })
            }
        }
    };
}

described!(
    /// Bytes, see [`bytes`].
    Bytes,
    "a size such as `256 KiB`"
);
described!(
    /// Time, see [`duration`].
    Time,
    A_DURATION
);
described!(
    /// Time that a field keeps as whole seconds. A fraction is dropped, and more than [`u32::MAX`] counts as that.
    Seconds,
    A_DURATION
);
described!(
    /// How long something is kept.
    Retention,
    A_RETENTION
);
described!(
    /// A [`std::net::SocketAddr`].
    Address,
    "an address such as `127.0.0.1:5222` or `[::1]:5222`"
);
described!(
    /// A domain as RFC 7622 §3.2 has it.
    Domain,
    "a domain such as `example.org`"
);
described!(
    /// A bare JID.
    BareJid,
    "a bare JID such as `juliet@example.org`"
);
described!(
    /// An IP address with the length of its prefix.
    Network,
    "a network such as `192.0.2.0/24`"
);
described!(
    /// A path.
    Path,
    A_PATH
);

const A_DURATION: &str = "a duration such as `30s`";

/// What [`Retention`] is called.
pub const A_RETENTION: &str = "a duration such as `30d`, or `forever`";

/// What [`Path`] is called.
pub const A_PATH: &str = "a path";

/// A whole number in the range of `N`, for a field of a wider type. A number beyond that range is refused.
pub struct Whole<N>(PhantomData<N>);

/// A whole number up to 255.
pub type U8 = Whole<u8>;

/// A whole number up to 65535.
pub type U16 = Whole<u16>;

/// A whole number up to [`u32::MAX`].
pub type U32 = Whole<u32>;

impl<N> Whole<N> {
    /// Writes the number.
    pub fn serialize<T: Serialize, S: Serializer>(number: &T, serializer: S) -> Result<S::Ok, S::Error> {
        number.serialize(serializer)
    }

    /// Reads the number.
    pub fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        N: Deserialize<'de>,
        T: TryFrom<N, Error: Display>,
        D: Deserializer<'de>,
    {
        T::try_from(N::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl<N: JsonSchema> JsonSchema for Whole<N> {
    fn schema_name() -> Cow<'static, str> {
        N::schema_name()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        N::json_schema(generator)
    }
}

impl Bytes {
    /// Writes the text form.
    pub fn serialize<S: Serializer>(size: &usize, serializer: S) -> Result<S::Ok, S::Error> {
        bytes::serialize(size, serializer)
    }

    /// Reads the text form.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<usize, D::Error> {
        bytes::deserialize(deserializer)
    }
}

impl Time {
    /// Writes the text form.
    pub fn serialize<S: Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        duration::serialize(time, serializer)
    }

    /// Reads the text form.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        duration::deserialize(deserializer)
    }
}

impl Seconds {
    /// Writes the text form.
    pub fn serialize<S: Serializer>(seconds: &u32, serializer: S) -> Result<S::Ok, S::Error> {
        duration::serialize(&Duration::from_secs((*seconds).into()), serializer)
    }

    /// Reads the text form.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
        Ok(u32::try_from(duration::deserialize(deserializer)?.as_secs()).unwrap_or(u32::MAX))
    }
}

/// Sizes: `"256 KiB"`, `"10 KB"`, or a number of bytes.
pub mod bytes {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Form {
        Number(u64),
        Text(String),
    }

    /// Writes the text form.
    pub fn serialize<S: Serializer>(bytes: &usize, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&display(*bytes))
    }

    /// Reads the text form.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<usize, D::Error> {
        let bytes = match Form::deserialize(deserializer)? {
            Form::Number(bytes) => bytes,
            Form::Text(text) => text.parse::<bytesize::ByteSize>().map_err(D::Error::custom)?.as_u64(),
        };
        usize::try_from(bytes).map_err(D::Error::custom)
    }

    /// The shortest exact form.
    pub fn display(bytes: usize) -> String {
        const UNITS: [(usize, &str); 6] = [
            (1 << 30, "GiB"),
            (1 << 20, "MiB"),
            (1 << 10, "KiB"),
            (1_000_000_000, "GB"),
            (1_000_000, "MB"),
            (1_000, "KB"),
        ];
        let unit = UNITS.iter().find(|(size, _)| bytes > 0 && bytes.is_multiple_of(*size));
        unit.map_or_else(
            || format!("{bytes} B"),
            |(size, name)| format!("{} {name}", bytes / size),
        )
    }
}

/// Durations: `"30s"`, `"1m 30s"`, `"250ms"`.
pub mod duration {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    /// Writes the text form.
    pub fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&humantime::format_duration(*duration).to_string())
    }

    /// The duration that a text states.
    pub fn parse(text: &str) -> Option<Duration> {
        humantime::parse_duration(text).ok()
    }

    /// Reads the text form.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        humantime::parse_duration(&String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::bytes::display;

    #[test]
    fn sizes_are_shown_exactly() {
        for (bytes, text) in [
            (0, "0 B"),
            (1, "1 B"),
            (1024, "1 KiB"),
            (10_000, "10 KB"),
            (262_144, "256 KiB"),
            (1_500_001, "1500001 B"),
        ] {
            assert_eq!(display(bytes), text);
            assert_eq!(text.parse::<bytesize::ByteSize>().unwrap().as_u64(), bytes as u64);
        }
    }
}
