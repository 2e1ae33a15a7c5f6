//! Relayed records: the user properties with which a record crosses a bridge (`docs/data/sink-targets.md`).

use std::{collections::BTreeMap, fmt};

use crate::{Properties, Property, Text};

/// The id of the record in the broker that has taken it first.
pub const ORIGIN_ID: &str = "heronry-origin-id";
/// Its time there, as in RFC 3339.
pub const ORIGIN_TIME: &str = "heronry-origin-time";
/// Its publisher there.
pub const ORIGIN_PUBLISHER: &str = "heronry-origin-publisher";
/// A [`Hop`]. Each bridge adds one.
pub const HOP: &str = "heronry-hop";

/// In CONNACK: the broker believes this client's origins, and recognizes its repeats.
pub const TRUSTED: &str = "heronry-relay";
/// In CONNACK: what has [`Crossed`] in this client's session.
pub const CROSSED: &str = "heronry-crossed";

/// The parts in one [`Crossed`], whose text has to fit into a property.
pub const CROSSED_PARTS_MAX: usize = 1024;

/// Where a record was in the stream that a bridge has read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Hop {
    /// Names the stream among those of all clusters.
    pub stream: u64,
    /// Names the sink, until that is moved or parts from a copy of its disks.
    pub generation: u64,
    /// The part of the stream.
    pub part: u32,
    /// The bridge sends no record between this time and `at`. Equal to `at`: the message is never a repeat.
    pub after: u64,
    /// The time of the record.
    pub at: u64,
    /// The [`digest`] of the message.
    pub digest: u64,
    /// Stands for the term in which the stream has taken the record. Copies of a site's disks have other ones from their
    /// start on. Older bridges leave it out, which is 0.
    pub epoch: u32,
}

impl Hop {
    /// The hops of a message, in their order. What is no hop counts as the default.
    pub fn all_in(properties: &Properties) -> impl Iterator<Item = Self> {
        values(properties, HOP).map(|text| Self::parse(text.as_str()).unwrap_or_default())
    }

    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|number| u64::from_str_radix(number, 16).ok());
        Some(Self {
            stream: numbers.next()??,
            generation: numbers.next()??,
            part: numbers.next()??.try_into().ok()?,
            after: numbers.next()??,
            at: numbers.next()??,
            digest: numbers.next()??,
            epoch: numbers.next().unwrap_or(Some(0))?.try_into().ok()?,
        })
    }
}

impl fmt::Display for Hop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            stream,
            generation,
            part,
            after,
            at,
            digest,
            epoch,
        } = self;
        write!(
            f,
            "{stream:x} {generation:x} {part:x} {after:x} {at:x} {digest:x} {epoch:x}"
        )
    }
}

/// The last records that have crossed with one stream and generation in their hops.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Crossed {
    /// See [`Hop::stream`].
    pub stream: u64,
    /// See [`Hop::generation`].
    pub generation: u64,
    /// Their times, by part.
    pub last: BTreeMap<u32, u64>,
}

impl Crossed {
    /// Those that a CONNACK names. Several may have the same stream and generation.
    pub fn all_in(properties: &Properties) -> impl Iterator<Item = Self> {
        values(properties, CROSSED).filter_map(|text| Self::parse(text.as_str()))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ').map(|number| u64::from_str_radix(number, 16).ok());
        let (stream, generation, mut last) = (numbers.next()??, numbers.next()??, BTreeMap::new());
        while let Some(part) = numbers.next() {
            last.insert(part?.try_into().ok()?, numbers.next()??);
        }
        Some(Self {
            stream,
            generation,
            last,
        })
    }
}

impl fmt::Display for Crossed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x} {:x}", self.stream, self.generation)?;
        self.last
            .iter()
            .try_for_each(|(part, at)| write!(f, " {part:x} {at:x}"))
    }
}

/// The values of the user properties with a name.
pub fn values(properties: &Properties, wanted: &'static str) -> impl Iterator<Item = Text> {
    properties.iter().filter_map(move |property| match property {
        Property::User(name, value) if name.as_str() == wanted => Some(value),
        _ => None,
    })
}

/// Tells a message from an answer that has copied its properties: FNV-1a of the payload and of the topic's last level, which
/// the prefixes of bridges leave alone.
pub fn digest(topic: &str, payload: &[u8]) -> u64 {
    let bytes = topic
        .as_bytes()
        .iter()
        .rev()
        .take_while(|byte| **byte != b'/')
        .chain(payload);
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}
