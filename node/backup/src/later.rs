//! What was revoked or erased after a mark, and would be back after its restore.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use heronry_broker::{
    account::{management::AccountRow, registration::keys::RegistrationKey},
    admin_access::Credential,
    devices::Certificate,
    erasure::Erasure,
    tables::{Table, account_key},
    trust::Withdrawal,
};
use heronry_cluster::{Key, Value, Write};
use heronry_xmpp::{hex, jid::BareJid, sasl::ScramKeys};
use prost::Message;

use crate::{Head, Result, Store, written};

/// By so many microseconds a shard's clock may be behind that of the runner.
const SKEW: u64 = 60_000_000;

/// What the key of a gateways' token has behind its account.
const TOKENS: &str = "tokens\0";

/// The revocations and erasures between a mark and the end of its backup. Removed accounts, roles and rules are none:
/// they may be the mistake.
#[derive(Default)]
pub struct Later {
    /// Of clients.
    pub certificates: Vec<Certificate>,
    /// Of the admin port.
    pub keys: Vec<Credential>,
    /// Accounts that were disabled.
    pub disabled: Vec<BareJid>,
    /// Accounts with the keys of their new passwords.
    pub passwords: Vec<(BareJid, Vec<ScramKeys>)>,
    /// Contracts and identities.
    pub withdrawals: Vec<Withdrawal>,
    /// Accounts with what they have published.
    pub erasures: Vec<Erasure>,
    /// The writes that revoke registration keys and tokens of gateways. They follow those of the mark.
    pub writes: Vec<Write>,
    /// Whether the backup has a gap since, which hides the revocations of accounts that were removed in it.
    pub has_gap: bool,
    /// The end of the backup, in microseconds since 1970.
    pub until: u64,
}

/// The rows that tell of them. Its size grows with their number, and not with the backup.
#[derive(Clone, Default)]
struct Witness {
    /// Certificates, keys and erasures.
    rows: BTreeMap<Key, Value>,
    /// The last rows of accounts from before the mark whose credentials have changed about then or since.
    accounts: BTreeMap<Key, AccountRow>,
    withdrawals: BTreeSet<Withdrawal>,
}

impl Later {
    /// Reads the backup from the base of a mark to its end.
    ///
    /// # Errors
    /// When an object cannot be read.
    pub async fn find(store: &Store, mark: &Head) -> Result<Self> {
        let (last, mut now) = (store.last().await?, Witness::default());
        now.read(store, mark, mark).await?;
        let (mut then, mut series) = (now.clone(), mark.clone());
        let mut segments = store.segments(mark.number + 1..=last.number);
        let mut tokens = BTreeSet::new();
        while let Some(segment) = segments.try_next().await? {
            if segment.head.base.is_some() && !segment.head.is_of_series(&series) {
                // Only a base has what was done in a gap.
                series = segment.head.clone();
                now.rows.retain(|key, _| Table::of_key(key) != Some(Table::ApiKey));
                now.read(store, &series, mark).await?;
                tokens.extend(tokens_gone(store, mark, &series).await?);
            }
            let writes = segment.into_writes()?;
            tokens.extend(revoked_tokens(&writes));
            now.take(writes, mark);
        }
        if now.accounts.len() > then.accounts.len() {
            // Only now is it known whose former rows are needed.
            then.accounts.clone_from(&now.accounts);
            then.read(store, mark, mark).await?;
        }
        let mut later = Self::between(&then, now);
        later.writes.extend(tokens.into_iter().map(Write::Delete));
        (later.has_gap, later.until) = (series.number != mark.number, last.reach_time);
        Ok(later)
    }

    /// Drops what concerns only other domains.
    pub fn keep_only(&mut self, domain: &str) {
        self.keys.retain(|key| key.domain == domain);
        self.writes
            .retain(|write| split(write.key()).0.split('@').nth(1) == Some(domain));
        self.disabled.retain(|account| account.domain() == domain);
        self.passwords.retain(|(account, _)| account.domain() == domain);
        self.erasures.retain(|erasure| erasure.domain() == domain);
        self.withdrawals.retain(
            |(Withdrawal::Ended(id) | Withdrawal::Obsolete(id) | Withdrawal::Compromised(id))| {
                id.split('@').nth(1) == Some(domain)
            },
        );
    }

    /// A clause for each.
    pub fn in_words(&self) -> Vec<String> {
        let mut all = Vec::from_iter(
            self.erasures
                .iter()
                .map(|it| format!("{} was erased at {}", it.account, written(it.at))),
        );
        all.extend(
            self.certificates
                .iter()
                .map(|it| format!("the certificate {} was revoked", hex::encode(&it.id))),
        );
        all.extend(self.keys.iter().map(|it| format!("the key {} was removed", it.name)));
        all.extend(self.withdrawals.iter().map(|it| match it {
            Withdrawal::Ended(id) => format!("the contract {id} was ended"),
            Withdrawal::Obsolete(id) => format!("the identity {id} became obsolete"),
            Withdrawal::Compromised(id) => format!("the identity {id} was compromised"),
        }));
        all.extend(self.writes.iter().map(|write| {
            let (account, id) = split(write.key());
            match id.strip_prefix(TOKENS) {
                Some(id) => format!("the token {id} of {account} was revoked"),
                None => format!("the registration key {id} was revoked"),
            }
        }));
        all.extend(self.disabled.iter().map(|it| format!("{it} was disabled")));
        all.extend(
            self.passwords
                .iter()
                .map(|(it, _)| format!("{it} got another password")),
        );
        all
    }

    fn between(then: &Witness, now: Witness) -> Self {
        let is_same_key = |old: &Credential, new: &Credential| old.proof == new.proof;
        let mut later = Self {
            certificates: now.lacking_in(then, Table::RevokedCertificate, |_, _| true),
            erasures: now.lacking_in(then, Table::Erasure, |_, old: &Erasure| old.finished_at.is_some()),
            keys: then.lacking_in(&now, Table::ApiKey, is_same_key),
            withdrawals: now.withdrawals.difference(&then.withdrawals).cloned().collect(),
            ..Self::default()
        };
        let is_new = |key: &Key| Table::of_key(key) == Some(Table::RegistrationKey) && !then.rows.contains_key(key);
        let revoked = now.rows.into_iter().filter(|(key, _)| is_new(key));
        later.writes.extend(revoked.map(|(key, row)| Write::Put(key, row)));
        for (key, row) in now.accounts {
            if let Ok(account) = BareJid::parse(split(&key).0)
                && let Some(old) = then.accounts.get(&key).filter(|old| old.version != row.version)
            {
                let keys = Vec::from_iter(row.scram_keys());
                later
                    .disabled
                    .extend((row.disabled && !old.disabled).then(|| account.clone()));
                later
                    .passwords
                    .extend((!row.has_password_of(old)).then_some((account, keys)));
            }
        }
        later
    }
}

impl Witness {
    /// Takes all writes that lead to the mark `upto`.
    async fn read(&mut self, store: &Store, upto: &Head, mark: &Head) -> Result<()> {
        let mut objects = store.replay(upto);
        while let Some(writes) = objects.try_next().await? {
            self.take(writes, mark);
        }
        Ok(())
    }

    fn take(&mut self, writes: Vec<Write>, mark: &Head) {
        // A copy, or a row would keep its whole object in memory.
        let own = Key::copy_from_slice;
        for write in writes.into_iter().filter(|write| !crate::bans::is_ban(write)) {
            match (Table::of_key(write.key()), &write) {
                (Some(Table::RevokedCertificate | Table::ApiKey | Table::Erasure), Write::Put(key, row))
                    if key.len() > 3 =>
                {
                    self.rows.insert(own(key), own(row));
                }
                (Some(Table::RegistrationKey), Write::Put(key, row))
                    if RegistrationKey::decode(&row[..]).is_ok_and(|it| it.revoked) =>
                {
                    self.rows.insert(own(key), own(row));
                }
                (Some(Table::Account), Write::Put(key, row)) => {
                    let has_changed = |row: &AccountRow| row.version > row.created() && row.version + SKEW > mark.time;
                    let row = AccountRow::decode(&row[..]).ok().filter(|row| row.created() <= mark.at);
                    let row = row.filter(|row| has_changed(row) || self.accounts.contains_key(key));
                    self.accounts.extend(row.map(|row| (own(key), row)));
                }
                (Some(Table::Trust), Write::Put(key, row)) => self.withdrawals.extend(Withdrawal::in_row(key, row)),
                // The keys of a domain that is removed go as a range.
                (Some(Table::RevokedCertificate | Table::ApiKey), Write::Delete(_)) => write.apply_to(&mut self.rows),
                _ => {}
            }
        }
    }

    /// The rows of a table for which another witness has none that is the same.
    fn lacking_in<M: Message + Default>(&self, other: &Self, table: Table, is_same: impl Fn(&M, &M) -> bool) -> Vec<M> {
        let decoded = |row: &Value| M::decode(row.clone()).ok();
        let rows = self.rows.iter().filter(|(key, _)| Table::of_key(key) == Some(table));
        let lacking = rows.filter_map(|(key, row)| {
            decoded(row).filter(|row| {
                !other
                    .rows
                    .get(key)
                    .and_then(decoded)
                    .is_some_and(|known| is_same(row, &known))
            })
        });
        lacking.collect()
    }
}

/// The keys of the tokens at a mark that are gone at a later one, while their accounts are not.
async fn tokens_gone(store: &Store, mark: &Head, later: &Head) -> Result<Vec<Key>> {
    let is_token =
        |key: &Key, _: &Value| Table::of_key(key) == Some(Table::GatewayRecord) && split(key).1.starts_with(TOKENS);
    let tokens = keys_at(store, mark, is_token).await?;
    if tokens.is_empty() {
        return Ok(Vec::new());
    }
    let account_of = |token: &Key| account_key(Table::Account, split(token).0, &[]);
    let accounts: BTreeSet<Key> = tokens.iter().map(account_of).collect();
    let is_of_mark = |key: &Key, row: &Value| {
        tokens.contains(key)
            || (accounts.contains(key) && AccountRow::decode(&row[..]).is_ok_and(|row| row.created() <= mark.at))
    };
    let left = keys_at(store, later, is_of_mark).await?;
    let gone = tokens
        .difference(&left)
        .filter(|token| left.contains(&account_of(token)));
    Ok(gone.cloned().collect())
}

/// The keys of the wanted rows at a mark.
async fn keys_at(store: &Store, mark: &Head, is_wanted: impl Fn(&Key, &Value) -> bool) -> Result<BTreeSet<Key>> {
    let (mut objects, mut rows) = (store.replay(mark), BTreeMap::new());
    while let Some(writes) = objects.try_next().await? {
        for write in writes.into_iter().filter(|write| !crate::bans::is_ban(write)) {
            match write {
                Write::Put(key, row) if is_wanted(&key, &row) => {
                    rows.insert(Key::copy_from_slice(&key), Value::new());
                }
                Write::Put(..) => {}
                deletion => deletion.apply_to(&mut rows),
            }
        }
    }
    Ok(rows.into_keys().collect())
}

/// The keys of the tokens that a segment revokes. Unlike the removal of an account, that counts its records anew.
fn revoked_tokens(writes: &[Write]) -> Vec<Key> {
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

/// The account in a key, and what follows it. Both are empty unless they are text.
fn split(key: &[u8]) -> (&str, &str) {
    let text = std::str::from_utf8(&key[3..]).unwrap_or_default();
    text.split_once('\0').unwrap_or((text, ""))
}
