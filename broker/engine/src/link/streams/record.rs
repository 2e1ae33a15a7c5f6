//! Records, their ids, and positions in a stream.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use crate::link::mqtt::Message;

/// What the topics of the records of things' reports begin with. No client can publish there.
pub const REPORTS: &str = "$SYS/reports/";

/// One publish in a stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Record {
    /// When its part has taken it. The times of a part's records ascend strictly.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The number of its part.
    #[prost(uint32, tag = "2")]
    pub part: u32,
    /// The full JID of the publisher; empty for the broker itself.
    #[prost(string, tag = "3")]
    pub publisher: String,
    /// The topic, without its service, and the payload and properties as an MQTT subscriber gets them.
    #[prost(message, required, tag = "4")]
    pub message: Message,
    /// Not every account of the domain could read its topic. Without access rules, only operators, sinks, the domain's
    /// administrators and the publisher's account get it.
    #[prost(bool, tag = "5")]
    pub is_closed: bool,
    /// It is the copy of a record that a consumer has given up. Only a [`Read`](super::Read) for these finds it.
    #[prost(message, optional, boxed, tag = "6")]
    pub dead_letter: Option<Box<DeadLetter>>,
    /// It is closed by a node that somebody has configured, so access rules do not open it.
    #[prost(bool, tag = "7")]
    pub is_private: bool,
    /// A trusted bridge has published it, so its properties tell its [origin](heronry_mqtt::relay). That gives no right.
    #[prost(bool, tag = "9")]
    pub is_relayed: bool,
    /// Stands for the term in which its part has taken it; 0 in the records of older programs. Unlike the term's number it
    /// differs between two clusters that have started on copies of the same disks.
    #[prost(fixed32, tag = "10")]
    pub epoch: u32,
}

impl Record {
    /// Whether it is the blank that an erasure has left. Readers pass over it as over a dead letter.
    pub fn is_erased(&self) -> bool {
        self.dead_letter.as_ref().is_some_and(|why| why.original_at == 0)
    }

    /// Its id.
    pub fn id(&self) -> RecordId {
        RecordId {
            at: self.at,
            part: self.part,
        }
    }
}

/// Why a record is a dead letter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeadLetter {
    /// The consumer or sink that has given it up.
    #[prost(string, tag = "1")]
    pub consumer: String,
    /// A sentence.
    #[prost(string, tag = "2")]
    pub reason: String,
    /// The time of the original, which is in the same part.
    #[prost(uint64, tag = "3")]
    pub original_at: u64,
    /// The [id](super::Consumer::id) that the consumer had. Older programs neither set nor read it.
    #[prost(uint64, tag = "4")]
    pub generation: u64,
}

/// The id of a record in its stream, written as `1798344830123456-0003`. It stays the same after a failover and a
/// restore. Ids sort, also as text, in the order of each part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId {
    /// [`Record::at`].
    pub at: u64,
    /// [`Record::part`].
    pub part: u32,
}

/// A text that is neither a [`RecordId`] nor a [`Position`], whichever was wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no stream has given out this id or position")]
pub struct NotAnId;

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016}-{:04}", self.at, self.part)
    }
}

impl FromStr for RecordId {
    type Err = NotAnId;

    fn from_str(text: &str) -> Result<Self, NotAnId> {
        let (at, part) = text.split_once('-').ok_or(NotAnId)?;
        let (at, part) = at.parse().ok().zip(part.parse().ok()).ok_or(NotAnId)?;
        Ok(Self { at, part })
    }
}

/// A place between the records of a stream: for each part, the time up to which its records are behind the reader. The
/// default is the beginning. Its text is safe in a URL.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Position {
    /// The time for the parts that are not listed.
    #[prost(uint64, tag = "1")]
    pub at: u64,
    /// The times of the other parts.
    #[prost(btree_map = "uint32, uint64", tag = "2")]
    pub parts: BTreeMap<u32, u64>,
}

impl Position {
    /// The position before the first record that has this time or a later one.
    pub fn before(time: u64) -> Self {
        Self {
            at: time.saturating_sub(1),
            parts: BTreeMap::new(),
        }
    }

    /// The time after which a part is read.
    pub fn of_part(&self, part: u32) -> u64 {
        self.parts.get(&part).copied().unwrap_or(self.at)
    }

    /// Moves on, so that this record is behind the position.
    pub fn pass(&mut self, id: RecordId) {
        if id.at > self.of_part(id.part) {
            self.parts.insert(id.part, id.at);
        }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{:x}", self.at)?;
        self.parts
            .iter()
            .try_for_each(|(part, at)| write!(f, ".{part:x}_{at:x}"))
    }
}

impl FromStr for Position {
    type Err = NotAnId;

    fn from_str(text: &str) -> Result<Self, NotAnId> {
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        let read = || {
            let mut pieces = text.strip_prefix('p')?.split('.');
            let at = number(pieces.next()?)?;
            let parts = pieces.map(|piece| {
                let (part, at) = piece.split_once('_')?;
                Some((u32::try_from(number(part)?).ok()?, number(at)?))
            });
            let parts = parts.collect::<Option<_>>()?;
            Some(Self { at, parts })
        };
        read().ok_or(NotAnId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_sort_as_text_and_are_read_again() {
        let ids = [(999, 12), (1_798_344_830_123_456, 3), (1_798_344_830_123_456, 10)];
        let ids = ids.map(|(at, part)| RecordId { at, part });
        let texts = ids.map(|id| id.to_string());
        assert!(texts.is_sorted());
        assert_eq!(texts[1], "1798344830123456-0003");
        assert_eq!(texts.map(|text| text.parse::<RecordId>().unwrap()), ids);
        assert_eq!("17".parse::<RecordId>(), Err(NotAnId));
    }

    #[test]
    fn a_position_only_moves_on_and_is_read_again() {
        let mut position = Position::before(100);
        for (at, part) in [(200, 3), (150, 3), (50, 4)] {
            position.pass(RecordId { at, part });
        }
        assert_eq!([3, 4].map(|part| position.of_part(part)), [200, 99]);
        assert_eq!(position.to_string().parse(), Ok(position));
        for text in ["", "p", "p1.", "p1.2", "p1.100000000_1", "2026-12-27"] {
            assert_eq!(text.parse::<Position>(), Err(NotAnId), "{text}");
        }
    }
}
