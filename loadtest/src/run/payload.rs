//! Payloads, and the stamp in each that says which message it is.

use std::fmt::Write as _;

use serde::Deserialize;

use super::pattern::{Pattern, Values};

/// The size of a packed stamp, and so of the smallest payload.
const PACKED_BYTES: usize = 16;
/// The first byte of a packed stamp. No UTF-8 has it.
const PACKED: u8 = 0xFE;
/// The largest payload.
pub const PAYLOAD_BYTES_MAX: usize = 16 << 20;

/// The sizes of payloads in bytes: `100`, `"2 KiB"`, or a range such as `[100, "2 KiB"]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "toml::Value")]
pub struct Size {
    /// The smallest.
    pub min: usize,
    /// The largest.
    pub max: usize,
}

/// What the messages of a group carry.
#[derive(Clone, Debug)]
pub enum Payload {
    /// The stamp and filling.
    Filled(Size),
    /// A JSON object, which gets the stamp as its first member.
    Json(Pattern),
}

/// Which message a payload is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp<'a> {
    /// The thing that it is from.
    pub origin: Origin<'a>,
    /// Its number among the messages of that thing, from 1.
    pub sequence: u32,
    /// When it was due, in microseconds since 1970.
    pub due_us: u64,
}

/// The thing that a message is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin<'a> {
    /// By group, device and thing.
    Named(&'a str, u32, u32),
    /// By its number among all things of the scenario.
    Numbered(u32),
}

impl Payload {
    /// The payload as text, with the stamp `#GROUP:N:THING:SEQ:DUE#`. It is never shorter than the stamp.
    pub fn text(&self, values: &Values<'_>) -> String {
        let mut text = String::new();
        match self {
            Self::Filled(size) => {
                write_stamp(values, &mut text);
                // The filling is random, so that a server that compresses gets no easier load than a real one.
                let mut random = fastrand::Rng::with_seed(values.seed);
                let missing = size.pick(values).saturating_sub(text.len());
                text.extend(std::iter::repeat_with(|| random.alphanumeric()).take(missing));
            }
            Self::Json(template) => {
                let object = template.text(values);
                let members = object.trim().strip_prefix('{').unwrap_or("}").trim_start();
                text.push_str("{\"stamp\":\"");
                write_stamp(values, &mut text);
                text.push_str(if members == "}" { "\"" } else { "\"," });
                text.push_str(members);
            }
        }
        text
    }

    /// Whether [`bytes`](Self::bytes) can have to pack the stamp of a group with this name.
    pub fn may_be_packed(&self, group: &str) -> bool {
        // Three numbers of ten digits, a time of sixteen, and six marks.
        matches!(self, Self::Filled(size) if size.min < group.len() + 52)
    }

    /// The payload in exactly its size. Where the text does not fit, the stamp is packed, with `thing` as the number
    /// among all things of the scenario.
    pub fn bytes(&self, values: &Values<'_>, thing: u32) -> Vec<u8> {
        let mut bytes = self.text(values).into_bytes();
        if let Self::Filled(size) = self
            && size.pick(values) < bytes.len()
        {
            bytes.clear();
            bytes.extend((u64::from(PACKED) << 56 | values.due_us).to_be_bytes());
            bytes.extend(thing.to_be_bytes());
            bytes.extend(values.sequence.to_be_bytes());
            bytes.resize(size.pick(values), 0);
        }
        bytes
    }
}

fn write_stamp(values: &Values<'_>, out: &mut String) {
    let (group, n, thing) = (values.group, values.n, values.thing);
    // Writing to a string does not fail.
    let _ = write!(out, "#{group}:{n}:{thing}:{}:{}#", values.sequence, values.due_us);
}

impl<'a> Stamp<'a> {
    /// The stamp in a payload, or in a stanza with one.
    pub fn find(bytes: &'a [u8]) -> Option<Self> {
        if let [PACKED, ..] = bytes {
            let packed = u128::from_be_bytes(*bytes.first_chunk::<PACKED_BYTES>()?);
            return Some(Self {
                origin: Origin::Numbered((packed >> 32) as u32),
                sequence: packed as u32,
                due_us: (packed >> 64) as u64 & (u64::MAX >> 8),
            });
        }
        bytes.split(|byte| *byte == b'#').skip(1).find_map(Self::parse)
    }

    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(bytes).ok()?.split(':');
        let group = fields.next()?;
        let mut number = || fields.next()?.parse::<u32>().ok();
        let (n, thing, sequence) = (number()?, number()?, number()?);
        Some(Self {
            origin: Origin::Named(group, n, thing),
            sequence,
            due_us: fields.next()?.parse().ok()?,
        })
    }
}

impl Size {
    fn pick(self, values: &Values<'_>) -> usize {
        fastrand::Rng::with_seed(values.seed).usize(self.min..=self.max)
    }
}

impl TryFrom<toml::Value> for Size {
    type Error = String;

    fn try_from(value: toml::Value) -> Result<Self, String> {
        let bytes = |value: &toml::Value| {
            let bytes = heronry_units::bytes::deserialize(value.clone()).ok();
            bytes.filter(|bytes| (PACKED_BYTES..=PAYLOAD_BYTES_MAX).contains(bytes))
        };
        let ends = match value.as_array().map(Vec::as_slice) {
            Some([min, max]) => bytes(min).zip(bytes(max)),
            _ => bytes(&value).zip(bytes(&value)),
        };
        match ends {
            Some((min, max)) if min <= max => Ok(Self { min, max }),
            _ => Err(format!(
                "{value} is not a size from 16 bytes to 16 MiB, such as 100, \"2 KiB\" or [100, 500]"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUES: Values<'static> = Values {
        group: "meters",
        n: 17,
        thing: 2,
        sequence: 5,
        due_us: 1_798_344_830_123_456,
        seed: 7,
    };

    fn stamp(origin: Origin<'static>) -> Option<Stamp<'static>> {
        Some(Stamp {
            origin,
            sequence: 5,
            due_us: VALUES.due_us,
        })
    }

    #[test]
    fn a_payload_has_its_size_and_its_stamp() {
        let filled = |size| Payload::Filled(Size { min: size, max: size }).bytes(&VALUES, 99);
        let (long, short) = (filled(100), filled(16));
        assert_eq!((long.len(), short.len()), (100, 16));
        assert!(long.starts_with(b"#meters:17:2:5:1798344830123456#"));
        assert_eq!(Stamp::find(&long), stamp(Origin::Named("meters", 17, 2)));
        assert_eq!(Stamp::find(&short), stamp(Origin::Numbered(99)));
    }

    #[test]
    fn json_stays_json() {
        for (template, members) in [(r#" { "n": {n} } "#, 2), ("{ }", 1)] {
            let text = Payload::Json(template.to_owned().try_into().unwrap()).text(&VALUES);
            let object: serde_json::Map<_, _> = serde_json::from_str(&text).unwrap();
            assert_eq!(object.len(), members, "{text}");
            let stanza = format!("<event xmlns='http://jabber.org/protocol/pubsub#event'>{text}</event>");
            assert_eq!(Stamp::find(stanza.as_bytes()), stamp(Origin::Named("meters", 17, 2)));
        }
    }

    #[test]
    fn other_payloads_have_no_stamp() {
        for payload in [&b""[..], b"21.5", b"#a:1:2#", b"\xFE\x01"] {
            assert_eq!(Stamp::find(payload), None);
        }
    }
}
