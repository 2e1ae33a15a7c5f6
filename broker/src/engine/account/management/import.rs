//! Import of many accounts in one batch.

use std::collections::HashSet;

use super::row::{AccountRow, key};
use super::{Account, Administered};
use crate::engine::hooks::ClientIndex;
use crate::engine::{Hooks, Io, Router, Transaction};
use heronry_rows::RowsError;
use heronry_xmpp::stream::StreamError;

/// What an import does with an account that exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Existing {
    /// It gets the new keys, and its sessions end: as [`SetKeys`](super::Administer::SetKeys).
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
    /// It existed and has the new keys.
    Replaced,
    /// It existed and is as it was; also whenever it has exactly these keys already, so that an import may be repeated.
    Kept,
    /// It existed and the import refuses such accounts, or it occurs earlier in the same request.
    Exists,
}

impl<H: Hooks> Router<'_, H> {
    /// Writes many accounts in one batch. All of them wait for it, so no client logs in with keys that are not
    /// committed.
    pub(super) fn import(&mut self, ticket: u64, accounts: &[Account], existing: Existing, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        let mut seen = HashSet::with_capacity(accounts.len());
        let imported = accounts.iter().map(|account| {
            if seen.insert(&account.jid) {
                self.import_one(&mut transaction, account, existing, io)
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
        let is_fleet = |account: &Account| self.hooks.client_index().is_fleet(account.jid.as_str());
        let ends_fleet = existing == Existing::Replace && accounts.iter().any(is_fleet);
        if wrote {
            for account in accounts {
                self.engine.pipeline.will_write(account.jid.as_str());
            }
        }
        self.answer_operator(transaction, ticket, result, ends_fleet, io);
    }

    fn import_one(
        &mut self,
        transaction: &mut Transaction,
        account: &Account,
        existing: Existing,
        io: &mut Io<'_>,
    ) -> Result<Imported, RowsError> {
        let Some(row) = self.engine.account(&account.jid, io)? else {
            let at = self.engine.stamp(io);
            transaction.put(key(&account.jid), &AccountRow::new(at.0, at.0, &account.keys));
            return Ok(Imported::Created);
        };
        if row.has(&account.keys) {
            return Ok(Imported::Kept);
        }
        match existing {
            Existing::Keep => Ok(Imported::Kept),
            Existing::Refuse => Ok(Imported::Exists),
            Existing::Replace => {
                let at = self.engine.stamp(io);
                transaction.put(key(&account.jid), &row.with_keys(at.0, &account.keys));
                self.end_all(transaction, &account.jid, StreamError::reset(), "password-changed", io);
                Ok(Imported::Replaced)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use super::*;
    use crate::engine::{Administer, Config, Output};
    use crate::link::{Conn, EdgeId, ShardId, ToShard};
    use crate::shard::Shard;
    use heronry_rows::{Key, Rows, Timestamp, Value};
    use heronry_xmpp::jid::BareJid;
    use heronry_xmpp::random::testing::Seeded;
    use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};
    use std::sync::Arc;

    /// Applied rows.
    #[derive(Default)]
    struct Applied(BTreeMap<Key, Value>);

    impl Rows for Applied {
        fn row(&self, key: &[u8]) -> Result<Option<Value>, RowsError> {
            Ok(self.0.get(key).cloned())
        }

        fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
            let rows = self
                .0
                .iter()
                .filter(|(key, _)| key.starts_with(prefix) && &key[..] >= from);
            Ok(rows
                .take(limit)
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect())
        }

        fn scan_back(&self, prefix: &[u8], before: &[u8], limit: usize) -> Result<Vec<(Key, Value)>, RowsError> {
            let rows = self.0.iter().rev();
            let rows = rows.filter(|(key, _)| key.starts_with(prefix) && &key[..] < before);
            Ok(rows
                .take(limit)
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect())
        }
    }

    /// A shard that leads, and its rows.
    struct Lone {
        shard: Shard,
        rows: Applied,
    }

    impl Lone {
        fn new() -> Self {
            let shard = Shard::new(ShardId(0), Arc::new(Config::alone("localhost", 1)));
            let mut lone = Self {
                shard,
                rows: Applied::default(),
            };
            lone.step(|shard, io| shard.lead(1, io).unwrap());
            assert!(lone.shard.is_leading());
            lone
        }

        fn step(&mut self, step: impl FnOnce(&mut Shard, &mut Io<'_>)) -> Vec<Output> {
            let mut out = Vec::new();
            let mut io = Io {
                rows: &self.rows,
                now: Timestamp(1),
                elapsed: Duration::ZERO,
                random: &mut Seeded(7),
                out: &mut out,
            };
            step(&mut self.shard, &mut io);
            out
        }

        /// Imports accounts, and returns the result and the number of rows in the one batch.
        fn import(&mut self, accounts: Vec<Account>, existing: Existing) -> (Administered, usize) {
            let accounts = accounts.into();
            let out = self.step(|shard, io| shard.administer(9, Administer::Import { accounts, existing }, io));
            let mut batches = out.iter().filter_map(|output| match output {
                Output::Propose { no, batch } => Some((*no, batch.clone())),
                _ => None,
            });
            let answered = |out: &[Output]| {
                out.iter().find_map(|output| match output {
                    Output::Administered { ticket: 9, result } => Some(result.clone()),
                    _ => None,
                })
            };
            let Some((no, batch)) = batches.next() else {
                return (answered(&out).unwrap(), 0);
            };
            assert!(batches.next().is_none(), "more than one batch");
            assert_eq!(answered(&out), None, "answered before it is committed");
            for write in &batch.writes {
                write.clone().apply_to(&mut self.rows.0);
            }
            let out = self.step(|shard, io| shard.committed(no, io));
            (answered(&out).unwrap(), batch.writes.len())
        }
    }

    fn account(name: &str, salt: u8) -> Account {
        let password = Password::new("p").unwrap();
        let keys = ScramKeys::derive(ScramHash::Sha256, &password, &[salt; 8], 4096).unwrap();
        Account {
            jid: BareJid::new(Some(name), "localhost").unwrap(),
            keys: vec![keys],
        }
    }

    #[test]
    fn accounts_of_an_import_are_one_batch_and_answered_when_it_is_committed() {
        use Imported::{Created, Exists, Kept, Replaced};
        let mut lone = Lone::new();
        let twice = vec![account("a", 1), account("b", 1), account("a", 2)];
        let (result, rows) = lone.import(twice, Existing::Replace);
        assert_eq!(result, Administered::Imported(vec![Created, Created, Exists]));
        assert_eq!(rows, 2);
        for (existing, of_others, rows) in [
            (Existing::Keep, Kept, 0),
            (Existing::Refuse, Exists, 0),
            (Existing::Replace, Replaced, 1),
        ] {
            // The same keys change nothing; with other keys, `existing` decides.
            let again = lone.import(vec![account("a", 1), account("b", 2)], existing);
            assert_eq!(
                again,
                (Administered::Imported(vec![Kept, of_others]), rows),
                "{existing:?}"
            );
        }
    }

    #[test]
    fn nobody_logs_in_with_imported_keys_before_they_are_committed() {
        let mut lone = Lone::new();
        let accounts: Arc<[Account]> = vec![account("a", 1)].into();
        let existing = Existing::Replace;
        lone.step(|shard, io| shard.administer(1, Administer::Import { accounts, existing }, io));
        let query = |account: &str| ToShard::Credentials {
            conn: Conn(1),
            account: BareJid::new(Some(account), "localhost").unwrap(),
            hash: None,
        };
        let term = lone.shard.term();
        let asked = lone.step(|shard, io| shard.from_edge(EdgeId::default(), term, query("a"), io));
        assert!(asked.is_empty(), "{asked:?}");
        let other = lone.step(|shard, io| shard.from_edge(EdgeId::default(), term, query("b"), io));
        assert_eq!(other.len(), 1, "{other:?}");
    }
}
