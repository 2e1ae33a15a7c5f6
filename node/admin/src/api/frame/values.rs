//! Values that many operations have: times, ids of cluster nodes, and objects within a body.

use std::{
    borrow::Cow,
    fmt,
    marker::PhantomData,
    time::{Duration, UNIX_EPOCH},
};

use heronry_node_clock as clock;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error as _, MapAccess, Visitor, value::MapAccessDeserializer},
};

const MICROS: u64 = 1_000_000;

/// The last second that RFC 3339 can write, of the year 9999.
const SECONDS_MAX: u64 = 253_402_300_799;

/// A moment in microseconds since the Unix epoch, written as RFC 3339 has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Time(pub u64);

/// The id of a cluster node: 16 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeName(pub String);

/// A struct within a body. serde alone would also read it from an array, field by field.
#[derive(Serialize, JsonSchema)]
#[serde(transparent)]
pub(crate) struct Object<T>(pub(crate) T);

struct ObjectVisitor<T>(PhantomData<T>);

/// A text of protobuf, in which an empty one means none.
pub(crate) fn non_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}

impl From<u64> for NodeName {
    fn from(id: u64) -> Self {
        Self(format!("{id:016x}"))
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor(PhantomData)).map(Self)
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }
}

impl Time {
    pub(crate) const fn of_seconds(seconds: u64) -> Self {
        Self(seconds.saturating_mul(MICROS))
    }

    pub(crate) const fn seconds(self) -> u64 {
        self.0 / MICROS
    }

    /// Reads a time, or a duration such as `24h`, which means so long ago.
    pub(crate) fn parse_past(text: &str) -> Option<Self> {
        match humantime::parse_duration(text) {
            Ok(ago) => Some(Self(clock::unix_micros().saturating_sub(clock::micros(ago)))),
            Err(_) => Self::parse(text),
        }
    }

    /// Reads a time in UTC or with an offset. One before 1970 is read as the Unix epoch.
    fn parse(text: &str) -> Option<Self> {
        let (year, rest) = text.split_at_checked(4)?;
        if year.parse::<u16>().ok()? < 1970 {
            return Self::parse(&format!("2000{rest}")).map(|_| Self(0));
        }
        let text = text.to_ascii_uppercase();
        let (local, east_minutes) = match text.strip_suffix('Z') {
            Some(local) => (local, 0),
            None => {
                let (local, offset) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
                let (hours, minutes) = offset.strip_prefix(['+', '-'])?.split_once(':')?;
                let minutes = i64::from(hours.parse::<u8>().ok()?) * 60 + i64::from(minutes.parse::<u8>().ok()?);
                (local, if offset.starts_with('-') { -minutes } else { minutes })
            }
        };
        let local = humantime::parse_rfc3339(&format!("{local}Z")).ok()?;
        let micros = u64::try_from(local.duration_since(UNIX_EPOCH).ok()?.as_micros()).ok()?;
        Some(Self(micros.saturating_add_signed(-east_minutes * 60_000_000)))
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let time = UNIX_EPOCH + Duration::from_micros(self.0.min(SECONDS_MAX * MICROS));
        match self.0 % MICROS {
            0 => serializer.collect_str(&humantime::format_rfc3339_seconds(time)),
            _ => serializer.collect_str(&humantime::format_rfc3339_micros(time)),
        }
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let unusable = || D::Error::custom(format!("{text:?} is not a time such as 2030-01-31T12:00:00Z"));
        Self::parse(&text).ok_or_else(unusable)
    }
}

impl JsonSchema for Time {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Time".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "format": "date-time"})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_with_any_offset_and_written_in_utc() {
        let again = |text| Time::parse(text).map(|time| serde_json::to_string(&time).unwrap());
        for text in [
            "2030-01-31T12:00:00Z",
            "2030-01-31t14:30:00+02:30",
            "2030-01-31T07:00:00.0-05:00",
        ] {
            assert_eq!(again(text).unwrap(), "\"2030-01-31T12:00:00Z\"", "{text}");
        }
        for text in ["", "tomorrow", "2030-01-31T12:00:00", "2030-02-31T12:00:00Z", "ééééé"] {
            assert_eq!(again(text), None, "{text}");
        }
        assert_eq!(Time::parse("1969-07-20T20:17:00Z"), Some(Time(0)));
        let last = serde_json::to_string(&Time(u64::MAX)).unwrap();
        assert!(last.starts_with("\"9999-12-31T23:59:59"), "{last}");
    }
}
