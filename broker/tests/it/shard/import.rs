//! Imports of accounts: one batch, and no effect before it is committed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use heronry_broker::link::{Conn, EdgeId, ShardId, ToShard};
use heronry_broker::shard::{
    Account, Administer, Administered, Config, Existing, Imported, ImportedAccount, Io, Output, Shard,
};
use heronry_rows::{Key, Rows, RowsError, Timestamp, Value};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::random::testing::Seeded;
use heronry_xmpp::sasl::{Password, ScramHash, ScramKeys};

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
        let accounts = accounts.into_iter().map(ImportedAccount::from).collect();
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
    let accounts: Arc<[ImportedAccount]> = vec![account("a", 1).into()].into();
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
