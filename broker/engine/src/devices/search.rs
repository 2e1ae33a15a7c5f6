//! Search for devices by a part of their names, one slice of a shard's committed rows at a time.
//!
//! There is no index, so that a login pays nothing for it. Each slot is read in the order of its keys: accounts, XMPP
//! sessions, MQTT sessions.

use heronry_rows::{Rows, RowsError, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;
use prost::Message;

use crate::engine::account::commands::administration::last_login::{self, LastLoginRow};
use crate::engine::account::management::AccountRow;
use crate::engine::session::SessionRow;
use crate::link::mqtt::client_id;
use crate::tables::{SHARD_SLOTS, Table, account_key, key};

/// The tables of a slot that have devices, in the order of their numbers.
const TABLES: [Table; 3] = [Table::Account, Table::Session, Table::MqttSession];

/// Rows that one slice reads, about.
const SLICE: usize = 4096;

/// Rows that are read at once.
const PAGE: usize = 512;

/// The rows of a slice that a look-up counts for.
const SEEK: usize = 4;

/// The characters that a localpart has as `\` and their code (XEP-0106 §3.2).
const ESCAPED: &str = " \"&'/:<>@";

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
    /// When its connection began or ended, or the last login of an account, in microseconds; 0 if there is none.
    #[prost(uint64, tag = "4")]
    pub since: u64,
    /// Whether it is an account that is disabled.
    #[prost(bool, tag = "5")]
    pub is_disabled: bool,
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

/// A slice while it is read.
struct Slice<'a> {
    search: &'a Search,
    part: NamePart,
    rows: &'a dyn Rows,
    /// Rows that may still be read.
    left: usize,
    devices: Vec<FoundDevice>,
}

impl Search {
    /// The slot of a key, and so of a [`Self::from`].
    pub fn slot_of(key: &[u8]) -> Option<u16> {
        key.first_chunk().copied().map(u16::from_be_bytes)
    }

    /// Reads the slice. It may have to wait for the disk.
    pub(crate) fn read(&self, rows: &dyn Rows) -> Result<Found, RowsError> {
        let mut slice = Slice {
            search: self,
            part: NamePart::new(&self.part),
            rows,
            left: SLICE,
            devices: Vec::new(),
        };
        let until = u16::try_from(self.until).map_or(SHARD_SLOTS, |until| until.min(SHARD_SLOTS));
        let tables = &TABLES[usize::from(self.is_online == Some(true))..];
        let slots = Self::slot_of(&self.from).unwrap_or(until)..until;
        let prefixes = slots.flat_map(|slot| tables.iter().map(move |table| key(slot, *table, &[])));
        let mut next = None;
        for prefix in prefixes.filter(|prefix| self.from.starts_with(prefix) || self.from[..] < prefix[..]) {
            next = slice.read_table(&prefix)?;
            if next.is_some() {
                break;
            }
        }
        Ok(Found {
            devices: slice.devices,
            next: next.unwrap_or_else(|| until.to_be_bytes().to_vec()),
        })
    }
}

impl Slice<'_> {
    /// Reads one table of one slot. Returns the next key if the slice ends before the table does.
    fn read_table(&mut self, prefix: &[u8]) -> Result<Option<Vec<u8>>, RowsError> {
        let mut from = prefix.max(&self.search.from[..]).to_vec();
        while self.left > 0 {
            let page = self.rows.scan(prefix, &from, PAGE)?;
            self.left = self.left.saturating_sub(page.len() + SEEK);
            for (key, value) in &page {
                let device = self.device(key, value)?;
                self.devices.extend(device);
                if self.devices.len() >= self.search.limit.max(1) as usize {
                    return Ok(Some([&key[..], &[0]].concat()));
                }
            }
            match page.get(PAGE - 1) {
                Some((last, _)) => from = [&last[..], &[0]].concat(),
                None => return Ok(None),
            }
        }
        Ok(Some(from))
    }

    /// The device of a row, if it is wanted.
    fn device(&mut self, key: &[u8], value: &Value) -> Result<Option<FoundDevice>, RowsError> {
        let name = key.get(3..).and_then(|rest| rest.split(|byte| *byte == 0).next());
        let name = name.and_then(|name| std::str::from_utf8(name).ok()).unwrap_or_default();
        let (account, resource) = name.split_once('/').unwrap_or((name, ""));
        let is_wanted = |(local, domain): (&str, &str)| {
            local != SERVICE_ACCOUNT && (self.search.domain.is_empty() || domain == self.search.domain)
        };
        if !account.split_once('@').is_some_and(is_wanted) {
            return Ok(None);
        }
        let device = match Table::of_key(key) {
            Some(Table::Session) => self.xmpp_session(account, value),
            _ if !self.part.is_in(account, resource) => None,
            Some(Table::Account) => self.account(account, value)?,
            _ => crate::tables::mqtt::connection_times(value).map(|(began, ended)| FoundDevice {
                address: name.to_owned(),
                is_mqtt: true,
                is_online: ended == 0,
                since: began.max(ended),
                is_disabled: false,
            }),
        };
        Ok(device.filter(|device| self.search.is_online.is_none_or(|wanted| wanted == device.is_online)))
    }

    fn xmpp_session(&self, account: &str, value: &Value) -> Option<FoundDevice> {
        let row = SessionRow::decode(value.clone()).ok()?;
        let resumable_for = row.managed.as_ref().map_or(0, |managed| u64::from(managed.max));
        self.part.is_in(account, &row.resource).then(|| FoundDevice {
            address: [account, "/", &row.resource].concat(),
            is_online: row.detached_until == 0,
            since: match row.detached_until {
                0 => u64::from(row.bound_at) * 1_000_000,
                until => until.saturating_sub(resumable_for * 1_000_000),
            },
            ..FoundDevice::default()
        })
    }

    /// `None` if it has sessions, which stand for it.
    fn account(&mut self, account: &str, value: &Value) -> Result<Option<FoundDevice>, RowsError> {
        let slot = heronry_xmpp::jid::slot(account);
        let clients =
            [Table::MqttSession, Table::MqttMember].map(|table| key(slot, table, &[account.as_bytes(), b"/"]));
        for prefix in clients.into_iter().chain([account_key(Table::Session, account, &[])]) {
            self.left = self.left.saturating_sub(SEEK);
            if !self.rows.scan(&prefix, &prefix, 1)?.is_empty() {
                return Ok(None);
            }
        }
        let Ok(jid) = BareJid::parse(account) else {
            return Ok(None);
        };
        let login = self.rows.row(&last_login::key(&jid))?.unwrap_or_default();
        Ok(Some(FoundDevice {
            address: account.to_owned(),
            since: LastLoginRow::decode(login).unwrap_or_default().at,
            is_disabled: AccountRow::decode(value.clone()).is_ok_and(|row| row.disabled),
            ..FoundDevice::default()
        }))
    }
}

#[cfg(test)]
mod tests {
    use heronry_rows::{Batch, Timestamp, Write};

    use super::*;
    use crate::rows::Counted;
    use crate::testkit::Disk;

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

    #[test]
    fn slices_are_bounded_and_together_find_each_account_once() {
        let row = Value::from(AccountRow::new(1, 1, &[]).encode_to_vec());
        // All in one slot, so that slices end inside a table.
        let account = |number| key(7, Table::Account, &[format!("pump{number}@x\0").as_bytes()]);
        let mut disk = Disk::default();
        disk.apply(&Batch {
            at: Timestamp(1),
            writes: Vec::from_iter((0..20_000).map(|number| Write::Put(account(number), row.clone()))),
        });
        let mut search = Search {
            part: "777".to_owned(),
            from: vec![0, 0],
            until: 16,
            limit: 25,
            ..Search::default()
        };
        let mut found = Vec::new();
        while search.from != [0, 16] {
            let rows = Counted::new(&disk);
            let slice = search.read(&rows).unwrap();
            assert!(rows.read() <= SLICE + PAGE && slice.devices.len() <= 25);
            found.extend(slice.devices.into_iter().map(|device| device.address));
            search.from = slice.next;
        }
        let all = (0..20_000).map(|number| format!("pump{number}@x"));
        let mut expected = Vec::from_iter(all.filter(|address| address.contains("777")));
        expected.sort();
        assert_eq!(found, expected);
    }
}
