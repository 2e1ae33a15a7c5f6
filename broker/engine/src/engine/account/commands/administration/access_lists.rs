//! Access lists of the whole service: the blacklist (§4.11), the whitelist (§4.12) and further administrators (§4.29).
//!
//! Each shard has a copy as a row, and in its [`Config`], where checks read it.

use std::sync::Arc;

use prost::Message as _;

use crate::engine::{Config, Engine, Io, Transaction};
use crate::tables::{Table, shard_key};
use heronry_rows::{Key, Rows as _, Value};
use heronry_xmpp::jid::{BareJid, Jid};

/// One of the lists. The numbers are on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessList {
    /// Addresses that exchange no stanzas with the service.
    Blacklist = 0,
    /// Unless it is empty: the only addresses outside of the service that do.
    Whitelist = 1,
    /// Administrators beside those of the configuration.
    Admins = 2,
}

/// The content of all lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessLists([ListRow; 3]);

/// One of the lists that administrators edit (XEP-0133).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListRow {
    /// Prepared addresses, sorted.
    #[prost(string, repeated, tag = "1")]
    pub entries: Vec<String>,
    /// When it was edited, in the shard's microseconds.
    #[prost(uint64, tag = "2")]
    edited: u64,
}

impl AccessList {
    const ALL: [Self; 3] = [Self::Blacklist, Self::Whitelist, Self::Admins];

    pub(super) const fn field(self) -> &'static str {
        match self {
            Self::Blacklist => "blacklistjids",
            Self::Whitelist => "whitelistjids",
            Self::Admins => "adminjids",
        }
    }

    /// The entries that the list's form shows.
    pub(super) fn entries(self, config: &Config) -> Vec<String> {
        let admins = config.admins.iter().filter(|_| self == Self::Admins);
        let configured = admins.map(ToString::to_string);
        configured.chain(config.access_lists.of(self).entries.clone()).collect()
    }

    /// The entries to store for the submitted values, or a sentence that says what is wrong with them.
    pub(super) fn parse(self, values: &[String], config: &Config) -> Result<Vec<String>, String> {
        let max = config.limits.access_list_bytes_max;
        if values.iter().map(String::len).sum::<usize>() > max {
            return Err(format!("a list has at most {max} bytes"));
        }
        let mut entries = Vec::new();
        for value in values {
            let jid = Jid::parse(value).map_err(|_| format!("{value} is no address"))?;
            match self {
                Self::Admins if config.admins.iter().any(|admin| **admin == *jid.as_str()) => {}
                Self::Admins if !jid.is_bare() || !config.is_account(&jid) => {
                    return Err(format!("{value} is no account of this server"));
                }
                Self::Blacklist if jid.local().is_none() && config.serves(jid.domain()) => {
                    return Err(format!("{value} is this server"));
                }
                _ => entries.push(jid.as_str().to_owned()),
            }
        }
        entries.sort_unstable();
        entries.dedup();
        Ok(entries)
    }
}

impl AccessLists {
    const fn of(&self, list: AccessList) -> &ListRow {
        &self.0[list as usize]
    }

    /// Whether any local address can be cut off.
    pub fn bar_any(&self) -> bool {
        !self.of(AccessList::Blacklist).entries.is_empty()
    }

    /// Whether the blacklist or the whitelist has an entry.
    #[inline]
    pub(crate) fn restrict_any(&self) -> bool {
        let [blacklist, whitelist, _] = &self.0;
        !blacklist.entries.is_empty() || !whitelist.entries.is_empty()
    }

    /// The bare JIDs of the administrators beside those of the configuration.
    pub(crate) fn admins(&self) -> &[String] {
        &self.of(AccessList::Admins).entries
    }

    pub(crate) fn is_admin(&self, jid: &Jid) -> bool {
        self.of(AccessList::Admins).contains(jid.bare_str())
    }
}

impl ListRow {
    fn contains(&self, address: &str) -> bool {
        self.entries
            .binary_search_by(|entry| entry.as_str().cmp(address))
            .is_ok()
    }

    /// XEP-0016 §2.1: by full address, bare address or domain.
    fn matches(&self, jid: &Jid) -> bool {
        [jid.as_str(), jid.bare_str(), jid.domain()]
            .into_iter()
            .any(|address| self.contains(address))
    }
}

impl Config {
    /// Whether the lists cut this address off. Administrators never are, so that they can undo a mistake.
    pub fn is_barred(&self, jid: &Jid) -> bool {
        let [blacklist, whitelist, _] = &self.access_lists.0;
        if !self.access_lists.restrict_any() {
            return false;
        }
        let is_allowed =
            whitelist.entries.is_empty() || self.serves(jid.domain()) || self.is_service(jid) || whitelist.matches(jid);
        (blacklist.matches(jid) || !is_allowed) && !self.is_admin(jid)
    }
}

impl Engine {
    /// Loads the lists from their rows at the start of a term.
    pub(crate) fn read_access_lists(&mut self, io: &Io<'_>) {
        let lists = AccessLists(AccessList::ALL.map(|list| {
            let row = self.overlay.over(io.rows).row(&self.access_list_key(list));
            let row = row.inspect_err(|error| tracing::error!(%error, "an access list cannot be read"));
            ListRow::decode(row.ok().flatten().unwrap_or_default()).unwrap_or_default()
        }));
        if self.config.access_lists != lists {
            Arc::make_mut(&mut self.config).access_lists = lists;
        }
    }

    pub(crate) fn edit_access_list(&mut self, list: AccessList, entries: Vec<String>, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let edited = self.stamp(io).0;
        self.put_access_list(&mut transaction, list, ListRow { entries, edited });
        self.finish(transaction, io);
    }

    /// Takes a removed account off the list of administrators, so that a new account with its address is not one.
    pub(crate) fn dismiss_admin(&mut self, transaction: &mut Transaction, account: &BareJid, io: &Io<'_>) {
        let admins = self.config.access_lists.of(AccessList::Admins);
        if admins.contains(account.as_str()) {
            let mut entries = admins.entries.clone();
            entries.retain(|admin| admin != account.as_str());
            let edited = self.stamp(io).0;
            self.put_access_list(transaction, AccessList::Admins, ListRow { entries, edited });
        }
    }

    /// Restores a list from a backup; the newest of the shards' copies wins. `None`: the row is damaged.
    pub(crate) fn restore_access_list(
        &mut self,
        transaction: &mut Transaction,
        key: &Key,
        value: &Value,
    ) -> Option<()> {
        let list = *AccessList::ALL.get(usize::from(*key.get(3)?))?;
        let row = ListRow::decode(value.clone()).ok()?;
        if row.edited > self.config.access_lists.of(list).edited {
            self.put_access_list(transaction, list, row);
        }
        Some(())
    }

    fn put_access_list(&mut self, transaction: &mut Transaction, list: AccessList, row: ListRow) {
        transaction.put(self.access_list_key(list), &row);
        Arc::make_mut(&mut self.config).access_lists.0[list as usize] = row;
    }

    fn access_list_key(&self, list: AccessList) -> Key {
        shard_key(Table::AccessList, self.own_slot(), &[list as u8])
    }
}
