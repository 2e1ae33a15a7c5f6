//! Search for devices: what a shard is asked for, and what it finds. The things service reads the rows.

use heronry_rows::Rows;
use heronry_xmpp::stanza::StanzaError;
use prost::Message;

use super::conditions::Value;
use super::{Protocol, Remote};
use crate::link::mqtt::client_id;

/// The characters that a localpart has as `\` and their code (XEP-0106 §3.2).
const ESCAPED: &str = " \"&'/:<>@";

/// The function that reads a slice.
pub type Searcher = fn(&Search, &dyn Rows) -> Result<Found, StanzaError>;

/// One slice of a search, which a shard is asked for. Not below feature level 13.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Search {
    /// See [`NamePart`].
    #[prost(string, tag = "1")]
    pub part: String,
    /// The only domain; empty for all.
    #[prost(string, tag = "2")]
    pub domain: String,
    /// Whether the devices have a connection; `None` for all.
    #[prost(bool, optional, tag = "3")]
    pub is_online: Option<bool>,
    /// The first key. Two bytes stand for the beginning of that slot.
    #[prost(bytes = "vec", tag = "4")]
    pub from: Vec<u8>,
    /// The slot before which the slice ends. All slots between are of one shard.
    #[prost(uint32, tag = "5")]
    pub until: u32,
    /// The most devices.
    #[prost(uint32, tag = "6")]
    pub limit: u32,
    /// [Conditions](super::conditions) as they are written. This and the next are empty below feature level 23.
    #[prost(string, repeated, tag = "7")]
    pub conditions: Vec<String>,
    /// The names of the fields whose values are wanted.
    #[prost(string, repeated, tag = "8")]
    pub fields: Vec<String>,
    /// The time from which durations count, in microseconds since the Unix epoch.
    #[prost(uint64, tag = "9")]
    pub now: u64,
    /// Whether conditions see the tags that claim a thing without a key, as those of a rollout do. They are never shown.
    #[prost(bool, tag = "10")]
    pub tests_secret_tags: bool,
    /// It finds the devices that [`Found::incomparable`] counts, in place of those that match. Not below feature level 29.
    #[prost(bool, tag = "11")]
    pub finds_incomparable: bool,
}

/// The result of a slice.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Found {
    /// In the order of their keys.
    #[prost(message, repeated, tag = "1")]
    pub devices: Vec<FoundDevice>,
    /// [`Search::from`] of the next slice. If it has more than three bytes, it names the last row that was read.
    #[prost(bytes = "vec", tag = "2")]
    pub next: Vec<u8>,
    /// The devices that are left out only because their version cannot be compared. Older programs neither set nor read it.
    #[prost(uint64, tag = "3")]
    pub incomparable: u64,
}

/// A session, or an account that has none.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FoundDevice {
    /// The full JID of a session, or the bare JID of an account.
    #[prost(string, tag = "1")]
    pub address: String,
    /// Whether it is the session of an MQTT client.
    #[prost(bool, tag = "2")]
    pub is_mqtt: bool,
    /// Whether it has a connection.
    #[prost(bool, tag = "3")]
    pub is_online: bool,
    /// When its connection began or ended, in microseconds; 0 if there is none.
    #[prost(uint64, tag = "4")]
    pub since: u64,
    /// Whether it is an account that is disabled.
    #[prost(bool, tag = "5")]
    pub is_disabled: bool,
    /// That of the session, or of the account's last login.
    #[prost(enumeration = "Protocol", tag = "6")]
    pub protocol: i32,
    /// The other end of its last connection.
    #[prost(message, optional, boxed, tag = "7")]
    pub remote: Option<Box<Remote>>,
    /// One for each of [`Search::fields`].
    #[prost(message, repeated, tag = "8")]
    pub values: Vec<Cell>,
}

/// The value that a device has in a field. Roles are one text, with blanks between them.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Cell {
    /// `None` if it is missing.
    #[prost(oneof = "Value", tags = "1, 2, 3")]
    pub value: Option<Value>,
}

/// A text that is looked for in the names of accounts, in client identifiers and in resources, in any letter case. One
/// with `@` or `/` is also looked for in whole addresses.
#[derive(Clone, Debug)]
pub struct NamePart {
    plain: String,
    /// As a localpart has it.
    escaped: String,
}

impl NamePart {
    /// An empty text is a part of every name.
    pub fn new(text: &str) -> Self {
        let plain = text.to_lowercase();
        let escape = |c: char| match ESCAPED.contains(c) {
            true => format!("\\{:x}", u32::from(c)),
            false => c.to_string(),
        };
        let escaped = plain.chars().map(escape).collect();
        Self { plain, escaped }
    }

    /// Whether it is a part of a bare JID with a resource, which may be empty.
    pub fn is_in(&self, account: &str, resource: &str) -> bool {
        if self.plain.is_empty() {
            return true;
        }
        let local = account.split_once('@').map_or("", |(local, _)| local);
        local.contains(&self.escaped)
            || self.is_in_resource(resource)
            || (self.plain.contains(['@', '/']) && self.is_in_text(&[account, "/", resource].concat()))
    }

    /// Whether it is a part of a resource, or of the client identifier that this stands for.
    pub fn is_in_resource(&self, resource: &str) -> bool {
        self.is_in_text(&client_id(resource))
    }

    fn is_in_text(&self, text: &str) -> bool {
        match text.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase()) {
            true => text.contains(&self.plain),
            false => text.to_lowercase().contains(&self.plain),
        }
    }
}

impl Search {
    /// The slot of a key, and so of a [`Self::from`].
    pub fn slot_of(key: &[u8]) -> Option<u16> {
        key.first_chunk().copied().map(u16::from_be_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_found_as_people_write_it() {
        for (part, account, resource, is_found) in [
            ("", "a@x", "", true),
            ("UMP", "pump7@x", "", true),
            ("hall", "fleet@x", "HALL-2", true),
            ("öl", "fleet@x", "Öl", true),
            ("BB:cc", r"aa\3abb\3acc@x", "", true),
            ("\t7", "fleet@x", "pump%097", true),
            ("t@x/p", "fleet@x", "pump", true),
            ("example", "fleet@example.org", "pump", false),
        ] {
            assert_eq!(NamePart::new(part).is_in(account, resource), is_found, "{part}");
        }
    }
}
