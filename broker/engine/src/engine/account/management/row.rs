//! The row of an account.

use prost::Message;

use crate::engine::account::uses::Uses;
use crate::identity::Identity;
use crate::tables::{Table, account_key};
use heronry_rows::{Key, Rows, RowsError, Timestamp, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{Credentials, OldHash, ScramHash, ScramKeys};

/// An account as it is stored.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AccountRow {
    /// Grows with each change of the credentials.
    #[prost(uint64, tag = "1")]
    pub version: u64,
    /// Each is a [`KeysRow`]. They are most of the row, and only a login needs them decoded.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    keys: Vec<Value>,
    /// In the shard's microseconds.
    #[prost(uint64, tag = "3")]
    pub(super) created: u64,
    /// Whether it blocks any address (XEP-0191). Most accounts do not, and the flag saves them a lookup.
    #[prost(bool, tag = "4")]
    pub(crate) blocks: bool,
    /// Whether logins are refused.
    #[prost(bool, tag = "5")]
    pub disabled: bool,
    /// Which other features it uses, once it has used any.
    #[prost(message, optional, tag = "45")]
    pub(crate) uses: Option<Uses>,
    /// The hash of its avatar, which its presence carries (XEP-0398 §4).
    #[prost(string, optional, tag = "55")]
    pub(crate) avatar: Option<String>,
    /// Its name, roles and attributes, unless it is plain. This and the following are not set below feature level 12.
    #[prost(message, optional, tag = "120")]
    pub identity: Option<Identity>,
    /// Its password as another broker has hashed it, until a login has replaced that with keys.
    #[prost(string, optional, tag = "121")]
    pub(crate) old_hash: Option<String>,
    /// Whether the spelling of its name was noted when it was made.
    #[prost(bool, tag = "122")]
    pub(crate) is_spelled: bool,
    /// Whether all shards have its identity, because an aggregator or a command has acted as it. Not below feature level 21.
    #[prost(bool, tag = "123")]
    pub(crate) is_delegated: bool,
    /// The roles that its last login has given. As the next, not below feature level 23.
    #[prost(string, repeated, tag = "130")]
    pub(crate) login_roles: Vec<String>,
    /// The roles of which all shards have been told.
    #[prost(message, optional, boxed, tag = "131")]
    pub(crate) shared_roles: Option<Box<crate::policy::HeldRoles>>,
    /// The roles that only some of its sessions had from their logins, at the last one.
    #[prost(string, repeated, tag = "132")]
    pub(crate) disputed_roles: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
struct KeysRow {
    /// The hash function's registered name.
    #[prost(string, tag = "1")]
    hash: String,
    #[prost(bytes = "vec", tag = "2")]
    salt: Vec<u8>,
    #[prost(uint32, tag = "3")]
    iterations: u32,
    #[prost(bytes = "vec", tag = "4")]
    stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "5")]
    server_key: Vec<u8>,
}

impl AccountRow {
    /// The row of a new account with these credentials.
    pub fn new(version: u64, created: u64, keys: &[ScramKeys]) -> Self {
        Self {
            version,
            keys: keys.iter().map(KeysRow::encoded).collect(),
            created,
            ..Self::default()
        }
    }

    /// The account as made at this time, in the shard's microseconds.
    pub(crate) fn created_at(self, at: u64) -> Self {
        Self {
            version: at,
            created: at,
            ..self
        }
    }

    /// When it was made, in the shard's microseconds.
    pub fn created(&self) -> u64 {
        self.created
    }

    /// The account with other keys, from now on.
    pub(crate) fn with_keys(self, version: u64, keys: &[ScramKeys]) -> Self {
        let Self { keys, version, .. } = Self::new(version, self.created, keys);
        Self {
            version,
            keys,
            old_hash: None,
            ..self
        }
    }

    /// Whether a password logs in to it, if it is enabled.
    pub(crate) fn has_password(&self) -> bool {
        !self.keys.is_empty() || self.old_hash.is_some()
    }

    /// The account with this identity.
    pub(crate) fn with_identity(self, identity: Identity) -> Self {
        let identity = Some(identity).filter(|identity| !identity.is_plain());
        Self { identity, ..self }
    }

    /// The account, disabled. The new version makes logins in progress fail and voids tokens.
    pub(super) fn disable(self, version: u64) -> Self {
        Self {
            version,
            disabled: true,
            ..self
        }
    }

    /// The account, enabled again.
    pub(super) fn enable(self) -> Self {
        Self {
            disabled: false,
            ..self
        }
    }

    /// The account with this value of `blocks`.
    pub(super) fn with_blocks(self, blocks: bool) -> Self {
        Self { blocks, ..self }
    }

    /// Whether the password of its earlier row still logs in, or that had none.
    pub fn has_password_of(&self, earlier: &Self) -> bool {
        let hash = earlier.old_hash.as_deref().and_then(|hash| OldHash::parse(hash).ok());
        earlier.keys.iter().all(|keys| self.keys.contains(keys)) && hash.is_none_or(|hash| self.has_or_had(&hash))
    }

    /// Whether these are among its keys. It may have more since a login (XEP-0480).
    pub(crate) fn has(&self, keys: &[ScramKeys]) -> bool {
        keys.iter().all(|keys| self.keys.contains(&KeysRow::encoded(keys)))
    }

    /// Whether it has this hash, or the keys that have replaced it.
    pub(super) fn has_or_had(&self, hash: &OldHash) -> bool {
        let mut keys = self.scram_keys();
        self.old_hash.as_deref() == Some(hash.expose()) || keys.any(|keys| hash.is_replaced_by(&keys))
    }

    /// The account with keys for hash functions that it had none for. They replace an old hash; its password and the
    /// version of its credentials are as they were.
    pub(crate) fn with_more(mut self, keys: &[ScramKeys]) -> Self {
        for more in keys {
            if self.scram_keys().all(|keys| keys.hash() != more.hash()) {
                self.keys.push(KeysRow::encoded(more));
            }
        }
        self.old_hash.take_if(|_| !keys.is_empty());
        self
    }

    /// The keys of its password.
    pub fn scram_keys(&self) -> impl Iterator<Item = ScramKeys> {
        self.keys
            .iter()
            .filter_map(|row| KeysRow::decode(&row[..]).ok()?.keys())
    }

    fn parsed_old_hash(&self) -> Option<OldHash> {
        OldHash::parse(self.old_hash.as_deref()?).ok()
    }

    /// The keys for that hash, or the strongest when any will do. A disabled account looks like an unknown one.
    /// An old hash stands in for all keys.
    pub(crate) fn credentials(&self, hash: Option<ScramHash>) -> Credentials {
        if self.disabled {
            return Credentials::UnknownUser;
        }
        if let Some(hash) = self.parsed_old_hash() {
            let version = self.version;
            return Credentials::OldHash { hash, version };
        }
        let keys = Vec::from_iter(self.scram_keys());
        let hashes = keys.iter().map(ScramKeys::hash).collect();
        let fitting = keys
            .into_iter()
            .filter(|keys| hash.is_none_or(|hash| keys.hash() == hash));
        match fitting.max_by_key(ScramKeys::hash) {
            Some(keys) => Credentials::Keys {
                keys,
                version: self.version,
                hashes,
            },
            None => Credentials::UnknownUser,
        }
    }
}

impl KeysRow {
    fn encoded(keys: &ScramKeys) -> Value {
        let row = Self {
            hash: keys.hash().name().to_owned(),
            salt: keys.salt().to_vec(),
            iterations: keys.iterations(),
            stored_key: keys.stored_key().to_vec(),
            server_key: keys.server_key().to_vec(),
        };
        row.encode_to_vec().into()
    }

    fn keys(&self) -> Option<ScramKeys> {
        let hash = ScramHash::from_name(&self.hash)?;
        ScramKeys::new(hash, &self.salt, self.iterations, &self.stored_key, &self.server_key).ok()
    }
}

/// The key of an account's row.
pub fn key(account: &BareJid) -> Key {
    account_key(Table::Account, account.as_str(), &[])
}

/// The key of the row that marks an account as disabled, so that disabled accounts can be listed.
pub(super) fn disabled_key(account: &BareJid) -> Key {
    account_key(Table::Disabled, account.as_str(), &[])
}

/// An account as a listing or an export shows it.
#[derive(Clone, Debug)]
pub struct Listed {
    /// Its address.
    pub jid: BareJid,
    /// When it was made, in the shard's time.
    pub created: Timestamp,
    /// Its keys.
    pub keys: Vec<ScramKeys>,
    /// The hash that it has in place of keys.
    pub old_hash: Option<OldHash>,
    /// Its name, roles and attributes.
    pub identity: Identity,
    /// Whether logins to it are refused.
    pub is_disabled: bool,
}

/// Up to `limit` accounts of a slot, in the order of their keys.
///
/// # Errors
/// When the rows cannot be read, or one of them is not an account's.
pub fn accounts_of(
    rows: &dyn Rows,
    slot: u16,
    after: Option<&BareJid>,
    limit: usize,
) -> Result<Vec<Listed>, RowsError> {
    accounts_beginning(rows, slot, "", after, limit)
}

/// As [`accounts_of`], for the accounts whose address starts with `beginning`. Other rows are not read.
///
/// # Errors
/// As [`accounts_of`].
pub fn accounts_beginning(
    rows: &dyn Rows,
    slot: u16,
    beginning: &str,
    after: Option<&BareJid>,
    limit: usize,
) -> Result<Vec<Listed>, RowsError> {
    let prefix = [&slot.to_be_bytes()[..], &[Table::Account as u8], beginning.as_bytes()].concat();
    let from = after.map_or_else(|| prefix.clone(), |jid| [&key(jid)[..], &[0]].concat());
    let listed = |(key, value): (Key, Value)| {
        let bare = key.get(3..key.len().checked_sub(1)?)?;
        let jid = BareJid::parse(std::str::from_utf8(bare).ok()?).ok()?;
        let row = AccountRow::decode(value).ok()?;
        Some(Listed {
            jid,
            created: Timestamp(row.created),
            keys: row.scram_keys().collect(),
            old_hash: row.parsed_old_hash(),
            is_disabled: row.disabled,
            identity: row.identity.unwrap_or_default(),
        })
    };
    let rows = rows.scan(&prefix, &from, limit)?.into_iter();
    rows.map(|row| {
        listed(row).ok_or_else(|| RowsError(format!("a row of an account in slot {slot} is not one of ours")))
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rows::Counted;
    use crate::testkit::Disk;
    use heronry_rows::{Batch, Write};

    #[test]
    fn accounts_that_begin_otherwise_are_not_read() {
        let slot = heronry_xmpp::jid::slot("juliet@example.org");
        let accounts = |beginning: &str, count: usize| {
            let accounts = (0..).map(|number| BareJid::parse(&format!("{beginning}{number:05}@example.org")));
            let accounts = accounts.map(|account| account.expect("an address"));
            let accounts = accounts.filter(|account| heronry_xmpp::jid::slot(account.as_str()) == slot);
            accounts.take(count).collect::<Vec<_>>()
        };
        let wanted = accounts("juli", 2);
        let all = [accounts("benvolio", 2), wanted.clone(), accounts("romeo", 2)].concat();
        let row = |account| Write::Put(key(account), AccountRow::new(1, 1, &[]).encode_to_vec().into());
        let mut disk = Disk::default();
        disk.apply(&Batch {
            at: Timestamp(1),
            writes: all.iter().map(row).collect(),
        });
        let rows = Counted::new(&disk);
        let named = |after: Option<&BareJid>| {
            let listed = accounts_beginning(&rows, slot, "juli", after, 10).expect("readable");
            listed.into_iter().map(|listed| listed.jid).collect::<Vec<_>>()
        };
        assert_eq!(named(None), wanted);
        assert_eq!(named(wanted.first()), wanted[1..]);
        assert_eq!(rows.read(), 3);
    }
}
