//! Uniqueness: the setting with which a stream records a repeated message once. Not below feature level 22.

use std::ops::RangeInclusive;

use super::Record;

/// How a stream recognizes a repeat: it has the account, the topic, the key and the payload of an earlier message.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Unique {
    /// Where a message has its key, as the text of a [`UniqueKey`].
    #[prost(string, tag = "1")]
    pub by: String,
    /// Seconds after a record in which its like is a repeat.
    #[prost(uint64, tag = "2")]
    pub within: u64,
}

/// The place of the counter or the time by which a device tells its messages apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UniqueKey<'a> {
    /// `/seq`: a number or a text at this JSON pointer, in the format of the topic.
    Pointer(&'a str),
    /// `property.NAME`: the first user property of this name.
    Property(&'a str),
    /// `payload`: somewhere in bytes that the broker need not understand.
    Payload,
}

impl Unique {
    /// The default of [`Self::within`], which covers the usual pauses between a device's attempts to connect.
    pub const WITHIN: u64 = 600;

    /// The range of [`Self::within`].
    pub const WITHIN_RANGE: RangeInclusive<u64> = 1..=24 * 3600;

    /// What [`Self::by`] names; `None` if it is nothing.
    pub fn key(&self) -> Option<UniqueKey<'_>> {
        match self.by.as_str() {
            pointer if pointer.starts_with('/') => Some(UniqueKey::Pointer(pointer)),
            "payload" => Some(UniqueKey::Payload),
            other => other
                .strip_prefix("property.")
                .filter(|name| !name.is_empty())
                .map(UniqueKey::Property),
        }
    }

    /// Whether [`Self::by`] names a key that a message can have.
    pub fn has_valid_key(&self) -> bool {
        match self.key() {
            Some(UniqueKey::Pointer(pointer)) => heronry_payload::is_pointer(pointer),
            key => key.is_some(),
        }
    }
}

/// The messages that were like an earlier one, since a part was made.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Repeats {
    /// Those that were not recorded again.
    #[prost(uint64, tag = "1")]
    pub skipped: u64,
    /// Those that were, because they had no key.
    #[prost(uint64, tag = "2")]
    pub keyless: u64,
}

/// The message of a fleet's client, on its way to the shard of its account, which records it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Referral {
    /// The domain of its topic.
    #[prost(string, tag = "1")]
    pub domain: String,
    /// The ids of the streams that have admitted it.
    #[prost(uint64, repeated, tag = "2")]
    pub streams: Vec<u64>,
    /// Without a time and a part.
    #[prost(message, required, tag = "3")]
    pub record: Record,
    /// As in [`Entry`](crate::engine::streams::Entry).
    #[prost(bool, tag = "4")]
    pub may_repeat: bool,
}
