//! Tokens of gateways. Their revocation is a deletion, and leaves no row.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use heronry_broker::{
    account::management::AccountRow,
    tables::{Table, account_key},
};
use heronry_cluster::{Key, Value, Write};
use prost::Message as _;

use super::{split, witness::copy};
use crate::{Head, Result, Store, bans::is_ban};

/// What the key of a token has behind its account.
pub(super) const TOKENS: &str = "tokens\0";

/// Tokens of a mark by their keys.
#[derive(Clone)]
pub(super) struct Tokens(BTreeMap<Key, Token>);

#[derive(Clone)]
struct Token {
    /// The number of its write among those of its account's records.
    version: u64,
    /// When its account was made.
    created: Option<u64>,
}

impl Tokens {
    pub(super) async fn at(store: &Store, mark: &Head) -> Result<Self> {
        let is_token = |key: &Key| Table::of_key(key) == Some(Table::GatewayRecord) && split(key).1.starts_with(TOKENS);
        let rows = rows_at(store, mark, is_token).await?;
        let accounts = rows_among(store, mark, rows.keys().map(account_of).collect()).await?;
        let tokens = rows.iter().map(|(key, row)| {
            let (version, created) = (version_in(row), creation_of(&accounts, key));
            (key.clone(), Token { version, created })
        });
        Ok(Self(tokens.collect()))
    }

    /// Takes out those that a later base lacks, and returns the ones that were revoked. The others have gone with their
    /// accounts, or their cluster was restored to a time before them.
    pub(super) async fn take_revoked(&mut self, store: &Store, base: &Head) -> Result<Vec<Key>> {
        let wanted = self
            .0
            .keys()
            .flat_map(|key| [key.clone(), account_of(key), summary_of(key)]);
        let rows = rows_among(store, base, wanted.collect()).await?;
        let gone = self.0.extract_if(.., |key, _| !rows.contains_key(key));
        let revoked = gone.filter(|(key, token)| {
            let written = rows.get(&summary_of(key)).map_or(0, version_in);
            written >= token.version && creation_of(&rows, key) == token.created
        });
        Ok(revoked.map(|(key, _)| key).collect())
    }
}

/// The keys of the tokens that a segment revokes. Unlike the removal of an account, that counts its records anew.
pub(super) fn revoked_in(writes: &[Write]) -> Vec<Key> {
    let (mut counted, mut deleted) = (BTreeSet::new(), Vec::new());
    for write in writes
        .iter()
        .filter(|it| Table::of_key(it.key()) == Some(Table::GatewayRecord))
    {
        match (write, split(write.key())) {
            (Write::Put(..), (account, "")) => counted.extend([account]),
            (Write::Delete(key), (account, id)) if id.starts_with(TOKENS) => deleted.push((account, key)),
            _ => {}
        }
    }
    deleted.retain(|(account, _)| counted.contains(account));
    Vec::from_iter(deleted.iter().map(|(_, key)| Key::copy_from_slice(key)))
}

fn account_of(token: &Key) -> Key {
    account_key(Table::Account, split(token).0, &[])
}

/// The key of the row that has the last version of an account's records.
fn summary_of(token: &Key) -> Key {
    account_key(Table::GatewayRecord, split(token).0, &[])
}

/// The first field of a record, and of a summary.
fn version_in(row: &Value) -> u64 {
    u64::decode(&row[..]).unwrap_or_default()
}

fn creation_of(rows: &BTreeMap<Key, Value>, token: &Key) -> Option<u64> {
    let row = AccountRow::decode(&rows.get(&account_of(token))?[..]);
    row.ok().map(|row| row.created())
}

async fn rows_among(store: &Store, mark: &Head, keys: BTreeSet<Key>) -> Result<BTreeMap<Key, Value>> {
    match keys.is_empty() {
        true => Ok(BTreeMap::new()),
        false => rows_at(store, mark, |key| keys.contains(key)).await,
    }
}

async fn rows_at(store: &Store, mark: &Head, is_wanted: impl Fn(&Key) -> bool) -> Result<BTreeMap<Key, Value>> {
    let (mut objects, mut rows) = (store.replay(mark), BTreeMap::new());
    while let Some(writes) = objects.try_next().await? {
        for write in writes.into_iter().filter(|write| !is_ban(write)) {
            match write {
                Write::Put(key, row) => rows.extend(is_wanted(&key).then(|| (copy(&key), copy(&row)))),
                deletion => deletion.apply_to(&mut rows),
            }
        }
    }
    Ok(rows)
}
