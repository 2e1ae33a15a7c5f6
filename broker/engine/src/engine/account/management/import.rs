//! Import of many accounts in one batch.

use std::collections::HashSet;

use super::row::{AccountRow, disabled_key, key};
use super::{Account, Administered};
use crate::engine::{Hooks, Io, Router, Transaction};
use crate::identity::{Identity, IdentityChange};
use crate::policy::HeldRoles;
use heronry_rows::{RowsError, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::sasl::{OldHash, ScramKeys};
use heronry_xmpp::stream::StreamError;

/// An account in an import. With neither keys nor a hash a new one has no password, and one that exists keeps its own.
#[derive(Clone, Debug)]
pub struct ImportedAccount {
    /// Its address; has a localpart.
    pub jid: BareJid,
    /// Its keys, one for each hash it may log in with.
    pub keys: Vec<ScramKeys>,
    /// Its password in place of keys. Not below feature level 12.
    pub old_hash: Option<OldHash>,
    /// As [`Identity::name`]. It is dropped below feature level 12.
    pub name: String,
    /// Its roles and attributes. Empty below feature level 12.
    pub change: IdentityChange,
    /// It is written as disabled, so nobody logs in to it in between. `false` enables none. Not below feature level 27.
    pub is_disabled: bool,
}

impl From<Account> for ImportedAccount {
    fn from(Account { jid, keys }: Account) -> Self {
        Self {
            jid,
            keys,
            old_hash: None,
            name: String::new(),
            change: IdentityChange::default(),
            is_disabled: false,
        }
    }
}

impl ImportedAccount {
    /// Whether a cluster below feature level 12 cannot have it. A name that only has capitals works there.
    pub fn needs_identities(&self) -> bool {
        let is_escaped = !self.name.is_empty() && BareJid::new(Some(&self.name), self.jid.domain()).is_err();
        is_escaped || self.keys.is_empty() || self.change != IdentityChange::default()
    }

    fn has_password(&self) -> bool {
        !self.keys.is_empty() || self.old_hash.is_some()
    }

    /// Whether the row has this password from an earlier import.
    fn is_in(&self, row: &AccountRow) -> bool {
        match &self.old_hash {
            Some(hash) => row.has_or_had(hash),
            None => !self.keys.is_empty() && row.has(&self.keys),
        }
    }

    /// Whether it has anything that the row lacks.
    fn changes(&self, row: &AccountRow) -> bool {
        let identity = row.identity.clone().unwrap_or_default();
        (self.has_password() && !self.is_in(row))
            || (self.is_disabled && !row.disabled)
            || identity
                .clone()
                .changed(&self.change)
                .is_ok_and(|changed| changed != identity)
    }

    /// The row with this password, from now on.
    fn password_for(&self, row: AccountRow, version: u64) -> AccountRow {
        let mut row = row.with_keys(version, &self.keys);
        row.old_hash = self.old_hash.as_ref().map(|hash| hash.expose().to_owned());
        row
    }
}

/// What an import does with an account that exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Existing {
    /// It gets the new roles and attributes. With a new password its sessions end, as by
    /// [`SetKeys`](super::Administer::SetKeys).
    #[default]
    Replace,
    /// It stays as it is.
    Keep,
    /// It stays as it is, and that counts as a refusal.
    Refuse,
}

/// The result of importing one account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Imported {
    /// It is new.
    Created,
    /// It existed and has the new password, roles or attributes, or is disabled now.
    Replaced,
    /// It existed and is as it was; also whenever it has exactly these keys already, so that an import may be repeated.
    Kept,
    /// It existed and the import refuses such accounts, or it occurs earlier in the same request.
    Exists,
    /// An account with another spelling of the name exists, and stays as it is. Not below feature level 12.
    OtherName,
    /// It would have too many roles or attributes, and stays as it is. Not below feature level 12.
    TooMany,
}

impl<H: Hooks> Router<'_, H> {
    /// Writes many accounts in one batch. All of them wait for it, so no client logs in with keys that are not
    /// committed.
    pub(super) fn import(&mut self, ticket: u64, accounts: &[ImportedAccount], existing: Existing, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let mut seen = HashSet::with_capacity(accounts.len());
        let mut holders = Vec::new();
        let imported = accounts.iter().map(|account| {
            if seen.insert(&account.jid) {
                self.import_one((&mut transaction, &mut holders), account, existing, io)
            } else {
                Ok(Imported::Exists)
            }
        });
        let result = match imported.collect() {
            Ok(imported) => Administered::Imported(imported),
            Err(error) => {
                // The accounts before this one stay imported, because their sessions may have been ended.
                tracing::error!(%error, "an account cannot be read");
                Administered::Unavailable
            }
        };
        let wrote = !transaction.writes.is_empty();
        let is_spread = existing == Existing::Replace && accounts.iter().any(|it| self.is_spread(&it.jid, io));
        let is_spread = self.engine.announce_roles(&mut transaction, holders, io) || is_spread;
        if wrote {
            for account in accounts {
                self.engine.pipeline.will_write(account.jid.as_str());
            }
        }
        self.answer_operator(transaction, ticket, result, is_spread, io);
    }

    /// Answers as [`Self::import`] would, and writes nothing.
    pub(super) fn try_import(
        &mut self,
        ticket: u64,
        accounts: &[ImportedAccount],
        existing: Existing,
        io: &mut Io<'_>,
    ) {
        let mut seen = HashSet::with_capacity(accounts.len());
        let imported = accounts.iter().map(|account| match seen.insert(&account.jid) {
            true => self.try_one(account, existing, io),
            false => Ok(Imported::Exists),
        });
        let imported: Result<_, RowsError> = imported.collect();
        let result = imported.map_or(Administered::Unavailable, Administered::Imported);
        self.answer_operator(Transaction::of_shard(), ticket, result, false, io);
    }

    /// Only a replacement causes more than its transaction. It passes the same checks as an account that is kept.
    fn try_one(
        &mut self,
        account: &ImportedAccount,
        existing: Existing,
        io: &mut Io<'_>,
    ) -> Result<Imported, RowsError> {
        let harmless = if existing == Existing::Replace {
            Existing::Keep
        } else {
            existing
        };
        let result = self.import_one((&mut Transaction::of_shard(), &mut Vec::new()), account, harmless, io)?;
        let is_replaced = (existing, result) == (Existing::Replace, Imported::Kept)
            && self
                .engine
                .account(&account.jid, io)?
                .is_some_and(|row| account.changes(&row));
        Ok(if is_replaced { Imported::Replaced } else { result })
    }

    fn import_one(
        &mut self,
        (transaction, holders): (&mut Transaction, &mut Vec<HeldRoles>),
        account: &ImportedAccount,
        existing: Existing,
        io: &mut Io<'_>,
    ) -> Result<Imported, RowsError> {
        let former = self.engine.account(&account.jid, io)?;
        let mut row = former.clone().unwrap_or_default();
        if row.is_placeholder() {
            return Ok(Imported::Exists);
        }
        let mut identity: Identity = row.identity.clone().unwrap_or_default();
        let gets_password = account.has_password() && !account.is_in(&row);
        let is_meant_as_new =
            gets_password || former.is_none() || existing == Existing::Refuse && !account.has_password();
        if is_meant_as_new && self.engine.feature_level >= crate::levels::IDENTITIES {
            // An older account may have been registered in any letter case.
            if (row.is_spelled || !identity.name.is_empty()) && identity.name != account.name {
                return Ok(Imported::OtherName);
            }
            (identity.name, row.is_spelled) = (account.name.clone(), true);
        }
        let Ok(identity) = identity.changed(&account.change) else {
            return Ok(Imported::TooMany);
        };
        let gets_disabled = account.is_disabled && !row.disabled;
        let mut row = row.with_identity(identity);
        if gets_disabled && (former.is_none() || existing == Existing::Replace) {
            row = row.disable(self.engine.stamp(io).0);
            transaction.put_bytes(disabled_key(&account.jid), Value::new());
        }
        let Some(former) = former else {
            let at = self.engine.stamp(io).0;
            holders.extend(self.engine.changed_roles(account.jid.as_str(), &mut row, io));
            transaction.put(key(&account.jid), &account.password_for(row.created_at(at), at));
            return Ok(Imported::Created);
        };
        let is_same = row == former && !gets_password && !gets_disabled;
        match existing {
            // A repeat has the same password, or none as before.
            Existing::Refuse if is_same && account.has_password() == former.has_password() => Ok(Imported::Kept),
            Existing::Refuse => Ok(Imported::Exists),
            Existing::Replace if !is_same => {
                let awake = self.engine.if_awake(account.jid.clone(), io);
                let awake =
                    awake.ok_or_else(|| RowsError(format!("the sessions of {} are not read yet", account.jid)))?;
                if gets_password {
                    row = account.password_for(row, self.engine.stamp(io).0);
                }
                holders.extend(self.engine.changed_roles(account.jid.as_str(), &mut row, io));
                transaction.put(key(&account.jid), &row);
                if row.identity != former.identity {
                    self.identify_sessions(transaction, &account.jid, &row, io);
                }
                if gets_disabled {
                    self.end_as_disabled(transaction, &awake, io);
                } else if gets_password {
                    self.end_all(transaction, &awake, StreamError::reset(), "password-changed", io);
                }
                Ok(Imported::Replaced)
            }
            Existing::Replace | Existing::Keep => Ok(Imported::Kept),
        }
    }
}
