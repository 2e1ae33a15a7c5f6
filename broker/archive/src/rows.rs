//! Rows of an archive, their keys, and the ids of messages.

use std::fmt;

use bytes::Bytes;
use prost::Message;
use sha2::{Digest, Sha256};

use super::{Archive, Class, Entry};
use heronry_broker_engine::rows::{decode, read_row, unreadable};
use heronry_broker_engine::tables::{Table, account_key, shard_key};
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

/// The index by address is ordered by week first, so that it expires by range like the messages. In microseconds.
pub(super) const WEEK: u64 = 7 * 24 * 3600 * 1_000_000;

/// The id of an archived message (XEP-0313 §3, XEP-0359): its key, and 64 random bits that make it unpredictable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ArchiveId {
    /// When the message was archived. No two messages of an archive have the same time.
    pub at: Timestamp,
    pub(super) class: Class,
    pub(super) nonce: u64,
}

/// A row of [`Table::ArchiveMessage`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct MessageRow {
    /// [`Stanza::encode`].
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) stanza: Bytes,
    /// [`Entry::with`].
    #[prost(string, tag = "2")]
    pub(super) with: String,
    #[prost(fixed64, tag = "3")]
    pub(super) nonce: u64,
    #[prost(message, required, tag = "4")]
    pub(super) offset: Offset,
}

/// A position in a series. The difference of two says how much is between them, without a scan.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Offset {
    /// In the shard's microseconds.
    #[prost(uint64, tag = "1")]
    pub(super) at: u64,
    /// Messages that were appended before.
    #[prost(uint64, tag = "2")]
    pub(super) messages: u64,
    /// Their bytes.
    #[prost(uint64, tag = "3")]
    pub(super) bytes: u64,
}

/// The messages of one class in an archive.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Series {
    /// [`Class`].
    #[prost(uint32, tag = "1")]
    pub(super) class: u32,
    /// Of the oldest message.
    #[prost(message, required, tag = "2")]
    pub(super) first: Offset,
    /// Right after the newest.
    #[prost(message, required, tag = "3")]
    pub(super) end: Offset,
}

/// The row of [`Table::Archive`]. An empty archive has none.
#[derive(Clone, PartialEq, Message)]
pub(super) struct ArchiveRow {
    /// Those that have messages.
    #[prost(message, repeated, tag = "1")]
    pub(super) series: Vec<Series>,
}

impl ArchiveId {
    /// Reads an id as it is displayed.
    pub fn parse(text: &str) -> Option<Self> {
        let number = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32)?;
        Some(Self {
            at: Timestamp((number >> 68) as u64),
            class: Class::of_number((number >> 64) as u32 & 0xf)?,
            nonce: number as u64,
        })
    }
}

impl fmt::Display for ArchiveId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:015x}{:x}{:016x}", self.at.0, self.class as u8, self.nonce)
    }
}

impl MessageRow {
    pub(super) fn id(&self, class: Class) -> ArchiveId {
        ArchiveId {
            at: Timestamp(self.offset.at),
            class,
            nonce: self.nonce,
        }
    }

    pub(super) fn into_entry(self, class: Class) -> Result<Entry, StanzaError> {
        Ok(Entry {
            id: self.id(class),
            with: Jid::parse(&self.with).map_err(unreadable)?,
            stanza: Stanza::decode(self.stanza).map_err(unreadable)?,
        })
    }
}

impl ArchiveRow {
    pub(super) fn by_class(&self) -> impl Iterator<Item = (Class, &Series)> {
        self.series
            .iter()
            .filter_map(|series| Some((Class::of_number(series.class)?, series)))
    }

    /// Takes the series of a class out, to change it.
    pub(super) fn take(&mut self, class: Class) -> Option<Series> {
        let index = self.series.iter().position(|series| series.class == class as u32)?;
        Some(self.series.swap_remove(index))
    }
}

impl Archive<'_> {
    pub(super) fn key(&self) -> Key {
        account_key(Table::Archive, self.owner.as_str(), &[])
    }

    pub(super) fn message_prefix(&self, class: Class) -> Key {
        account_key(Table::ArchiveMessage, self.owner.as_str(), &[class as u8])
    }

    pub(super) fn message_key(&self, class: Class, at: u64) -> Key {
        followed_by(&self.message_prefix(class), at)
    }

    pub(super) fn week_prefix(&self, class: Class, week: u64) -> Key {
        let prefix = account_key(Table::ArchiveWith, self.owner.as_str(), &[class as u8]);
        followed_by(&prefix, week)
    }

    /// The key in [`Table::ArchiveExpiry`] of a series whose oldest message has this time.
    pub(super) fn expiry_key(&self, class: Class, oldest: u64) -> Key {
        let (owner, domain) = (self.owner.as_str(), self.owner.domain());
        let rest = [
            &[class as u8],
            domain.as_bytes(),
            &[0],
            &oldest.to_be_bytes(),
            owner.as_bytes(),
        ]
        .concat();
        shard_key(Table::ArchiveExpiry, self.config.own_slot_of(owner), &rest)
    }

    pub(super) fn row(&self) -> Result<ArchiveRow, StanzaError> {
        Ok(read_row(self.rows, &self.key())?.unwrap_or_default())
    }

    pub(super) fn message_row(&self, class: Class, at: u64) -> Result<Option<MessageRow>, StanzaError> {
        read_row(self.rows, &self.message_key(class, at))
    }

    /// The offset of the first message of this time or later; the end of the series if there is none.
    pub(super) fn seek(&self, class: Class, series: &Series, at: u64) -> Result<Offset, StanzaError> {
        if at <= series.first.at {
            return Ok(series.first);
        }
        if at >= series.end.at {
            return Ok(series.end);
        }
        let prefix = self.message_prefix(class);
        let mut next = self
            .rows
            .scan(&prefix, &followed_by(&prefix, at), 1)
            .map_err(unreadable)?;
        next.pop()
            .map_or(Ok(series.end), |(_, row)| Ok(decode::<MessageRow>(row)?.offset))
    }
}

/// The digest that stands for an address in [`Table::ArchiveWith`].
pub(super) fn fingerprint(address: &str) -> u64 {
    last_number(&Sha256::digest(address))
}

pub(super) fn followed_by(prefix: &[u8], number: u64) -> Key {
    [prefix, &number.to_be_bytes()].concat().into()
}

/// The number that a key ends with.
pub(super) fn last_number(key: &[u8]) -> u64 {
    key.last_chunk().map_or(0, |number| u64::from_be_bytes(*number))
}
