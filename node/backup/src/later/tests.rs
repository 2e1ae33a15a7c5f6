use std::sync::Arc;

use bytes::Bytes;
use heronry_broker::{
    account::{management::AccountRow, registration::keys::RegistrationKey},
    admin_access::{AuditEntry, Proof},
    link::ShardId,
    tables::{OwnSlot, Table, account_key, shard_key},
};
use heronry_cluster::{Key, encode_writes};
use heronry_xmpp::sasl::ScramHash;
use object_store::memory::InMemory;
use prost::Message;

use super::*;
use crate::store::Base;

/// Times are hours. The restored mark is always at this one.
const MARK: u64 = 10;
const HOUR: u64 = 3_600_000_000;

const ANNA: &str = "anna@x";

/// A path whose first series is that of the cluster `a`, and has the mark.
struct Path {
    store: Store,
    mark: Head,
    head: Head,
}

impl Path {
    async fn with(rows: &[Write]) -> Self {
        let mut path = Self {
            store: Store::of("s3://test", Arc::new(InMemory::new())),
            mark: Head::default(),
            head: Head::default(),
        };
        path = path.base("a", rows).await;
        path.mark = Head {
            time: MARK * HOUR,
            at: MARK * HOUR,
            ..path.head.clone()
        };
        path
    }

    /// A gap, and a mark of this cluster whose base has these rows.
    async fn base(mut self, cluster: &str, rows: &[Write]) -> Self {
        self.head = self.head.fence(cluster.to_owned(), 0);
        self.store.append(&self.head, Bytes::new()).await.unwrap();
        let part = encode_writes(rows.to_vec());
        self.store.put_part(&self.head, 0, part).await.unwrap();
        self.head.base = Some(Base {
            after: self.head.number,
            parts: 1,
            time: 0,
        });
        self.log(&[]).await
    }

    async fn log(mut self, writes: &[Write]) -> Self {
        self.head = self.head.next();
        let writes = encode_writes(writes.to_vec());
        self.store.append(&self.head, writes).await.unwrap();
        self
    }

    /// What a restore repeats, without times.
    async fn later(&self) -> Vec<String> {
        let words = Later::find(&self.store, &self.mark).await.unwrap().in_words();
        Vec::from_iter(words.iter().map(|it| it.split(" at ").next().unwrap().to_owned()))
    }

    /// The hours before which values are erased although the account stays: with a successor, and in a cluster that lacked it.
    async fn only_values(&self) -> [Vec<u64>; 2] {
        let later = Later::find(&self.store, &self.mark).await.unwrap();
        let lists = [&later.successor_erasures, &later.foreign_erasures];
        assert_eq!(later.not_repeated().len(), lists[0].len() + lists[1].len());
        assert_eq!(later.erasures, []);
        lists.map(|list| Vec::from_iter(list.iter().map(|it| it.before.unwrap() / HOUR)))
    }
}

const NOTHING: [&str; 0] = [];

fn put(key: Key, row: &impl Message) -> Write {
    Write::Put(key, row.encode_to_vec().into())
}

fn delete(row: &Write) -> Write {
    Write::Delete(Key::copy_from_slice(row.key()))
}

fn lasting(table: Table, rest: &[u8]) -> Key {
    shard_key(table, OwnSlot::lasting(ShardId(0)), rest)
}

fn anna(created: u64) -> Write {
    anna_with_password(created, created)
}

fn anna_with_password(created: u64, changed: u64) -> Write {
    let keys = ScramKeys::new(ScramHash::Sha256, &[changed as u8; 16], 4096, &[0; 32], &[0; 32]).unwrap();
    let row = AccountRow::new(changed * HOUR, created * HOUR, &[keys]);
    put(account_key(Table::Account, ANNA, &[]), &row)
}

/// The row of an erasure when it begins, and when it is finished.
fn erasure(at: u64, created: Option<u64>) -> [Write; 2] {
    [None, Some(at * HOUR + 1)].map(|finished_at| {
        let row = Erasure {
            account: ANNA.to_owned(),
            at: at * HOUR,
            finished_at,
            created: created.map(|it| it * HOUR),
            ..Erasure::default()
        };
        put(lasting(Table::Erasure, &row.place()), &row)
    })
}

fn erased(at: u64, created: Option<u64>) -> Write {
    erasure(at, created)[1].clone()
}

fn audit(at: u64, act: &str, subject: &str) -> Write {
    let entry = AuditEntry {
        at: at * HOUR,
        act: act.to_owned(),
        subject: subject.to_owned(),
        ..AuditEntry::default()
    };
    put(lasting(Table::Audit, &entry.position()), &entry)
}

/// The key `deploy`, and the audit entry of its making.
fn key(created: u64, domain: &str) -> [Write; 2] {
    let key = Credential {
        proof: Proof::default(),
        name: "deploy".to_owned(),
        domain: domain.to_owned(),
        created: created * HOUR,
        ..Credential::default()
    };
    let made = audit(created, "add-api-key", "key:deploy reader");
    [put(lasting(Table::ApiKey, b"deploy"), &key), made]
}

#[tokio::test]
async fn an_unfinished_erasure_is_repeated_only_for_its_own_account() {
    for created in [Some(1), None] {
        let [begun, _] = erasure(2, created);
        for (more, expected) in [
            (vec![anna(1)], &["anna@x was erased"][..]),
            (vec![anna(4)], &["a former anna@x was erased"]),
            (vec![erased(3, None), anna(4)], &[]),
        ] {
            let path = Path::with(&[vec![begun.clone()], more].concat()).await;
            assert_eq!(path.later().await, expected, "{created:?}");
        }
    }
}

#[tokio::test]
async fn the_erasure_of_a_successor_takes_the_values_but_not_the_account_of_the_mark() {
    for (first, second) in [(Some(1), Some(12)), (None, None)] {
        let path = Path::with(&[anna(1)]).await.log(&erasure(11, first)).await;
        assert_eq!(path.later().await, ["anna@x was erased"]);
        let path = Path::with(&[anna(1)]).await.log(&[delete(&anna(1)), anna(12)]).await;
        let path = path.log(&erasure(13, second)).await;
        assert_eq!(path.later().await, ["the values of anna@x were erased"]);
        assert_eq!(path.only_values().await, [vec![13], vec![]]);
    }
}

#[tokio::test]
async fn no_command_is_proposed_for_an_account_that_is_erased_anyway() {
    let path = Path::with(&[anna(1)]).await.log(&erasure(11, Some(1))).await;
    let path = path.log(&erasure(13, Some(12))).await;
    let later = Later::find(&path.store, &path.mark).await.unwrap();
    assert_eq!((later.in_words().len(), later.not_repeated().len()), (2, 0));
}

#[tokio::test]
async fn an_erasure_in_another_branch_takes_only_the_values_that_it_had() {
    for (rows, restored, created, expected) in [
        (vec![anna(3)], 5, Some(11), [vec![5], vec![]]),
        (vec![anna(3)], MARK, Some(11), [vec![12], vec![]]),
        (vec![anna(3)], 2, Some(11), [vec![], vec![2]]),
        (vec![anna(3)], 2, None, [vec![], vec![2]]),
        (vec![], 2, None, [vec![], vec![2]]),
        // The mark's own cluster was restored to a still earlier time.
        (vec![audit(1, RESTORE_POINT, "z"), anna(3)], 5, None, [vec![], vec![1]]),
    ] {
        let path = Path::with(&rows).await;
        let path = path.base("b", &[audit(restored, RESTORE_POINT, "a")]).await;
        let path = path.log(&erasure(12, created)).await;
        assert_eq!(path.only_values().await, expected, "{restored} {created:?}");
    }
}

#[tokio::test]
async fn an_erasure_that_a_restore_has_repeated_is_no_later_one() {
    for (original, repeat) in [
        (erased(2, Some(1)), erased(2, Some(1))),
        (erased(2, None), erased(11, None)),
    ] {
        let rows = [original, anna(3)];
        let repeat = [repeat];
        assert_eq!(Path::with(&rows).await.base("b", &repeat).await.later().await, NOTHING);
        let in_one_domain = Path::with(&rows).await.log(&repeat).await;
        assert_eq!(in_one_domain.base("a", &repeat).await.later().await, NOTHING);
    }
}

#[tokio::test]
async fn an_erasure_in_another_branch_counts_for_the_account_that_it_had() {
    let added = |at| audit(at, "add-account", ANNA);
    for (created, of_next) in [(Some(1), &["a former anna@x was erased"][..]), (None, &[])] {
        let other = [added(0), erased(11, created)];
        let same = Path::with(&[added(0), anna(1), audit(5, "ban-address", "")]).await;
        assert_eq!(same.base("b", &other).await.later().await, ["anna@x was erased"]);
        let next = Path::with(&[added(0), added(2), anna(3)]).await;
        let next = next.base("b", &other).await;
        assert_eq!(next.later().await, of_next);
        if created.is_none() {
            assert_eq!(next.only_values().await, [vec![], vec![2]]);
        }
    }
}

#[tokio::test]
async fn a_key_counts_as_removed_only_where_it_was_and_somebody_removed_it() {
    let ([ours, made], [theirs, made_there]) = (key(1, ""), key(11, ""));
    let removal = audit(12, "remove-api-key", "key:deploy");
    let (removed, deletion) = (&["the key deploy was removed"][..], vec![delete(&ours)]);
    for (number, (cluster, base, log, expected)) in [
        ("a", vec![], vec![], removed),
        ("b", vec![], vec![], &[][..]),
        ("b", vec![made.clone()], vec![], &[]),
        ("b", vec![made.clone(), removal.clone()], vec![], removed),
        ("b", vec![made_there.clone(), removal], vec![], &[]),
        ("b", key(1, "").to_vec(), deletion.clone(), removed),
        ("b", vec![theirs, made_there], deletion, &[]),
    ]
    .into_iter()
    .enumerate()
    {
        let path = Path::with(&[ours.clone(), made.clone()]).await;
        let path = path.base(cluster, &base).await.log(&log).await;
        assert_eq!(path.later().await, expected, "{number}");
        // A cluster that has the key again does not undo its removal.
        assert_eq!(path.base("c", &key(1, "")).await.later().await, expected, "{number}");
    }
    let of_removed_domain = Path::with(&key(1, "x")).await.base("a", &[]).await;
    assert_eq!(of_removed_domain.later().await, NOTHING);
}

#[tokio::test]
async fn a_certificate_that_was_reinstated_is_not_revoked_by_an_older_branch() {
    let certificate = Certificate {
        id: vec![0xab].into(),
        ..Certificate::default()
    };
    let revoked = put(lasting(Table::RevokedCertificate, &[0xab]), &certificate);
    for (at, expected) in [(2, &[][..]), (11, &["the certificate ab was revoked"])] {
        let base = [revoked.clone(), audit(at, "revoke-certificate", "ab pump@x")];
        let path = Path::with(&[]).await.base("b", &base).await;
        assert_eq!(path.later().await, expected);
        assert_eq!(path.base("b", &[]).await.later().await, NOTHING);
    }
}

#[tokio::test]
async fn an_older_branch_neither_brings_a_password_back_nor_hides_a_later_one() {
    let (older, rows) = ([anna_with_password(1, 2)], [anna_with_password(1, 3)]);
    assert_eq!(Path::with(&rows).await.base("b", &older).await.later().await, NOTHING);
    let changed = Path::with(&rows).await.log(&[anna_with_password(1, 11)]).await;
    assert_eq!(
        changed.base("b", &rows).await.later().await,
        ["anna@x got another password"]
    );
    let of_predecessor = Path::with(&[anna(3)])
        .await
        .base("b", &[anna_with_password(1, 11)])
        .await;
    assert_eq!(of_predecessor.later().await, NOTHING);
}

#[tokio::test]
async fn a_registration_key_is_not_revoked_for_another_of_its_name() {
    let batch = |secret: &str, revoked| {
        let key = RegistrationKey {
            secret: secret.to_owned(),
            revoked,
            ..RegistrationKey::default()
        };
        [put(account_key(Table::RegistrationKey, "operator@x", b"batch"), &key)]
    };
    for (secret, expected) in [("one", &["the registration key batch was revoked"][..]), ("two", &[])] {
        let path = Path::with(&batch("one", false)).await;
        assert_eq!(path.base("b", &batch(secret, true)).await.later().await, expected);
    }
}

#[tokio::test]
async fn a_token_that_a_branch_never_had_is_not_revoked() {
    let record = |id: &[u8], version: u64| put(account_key(Table::GatewayRecord, ANNA, id), &version);
    let rows = [anna(1), record(b"", 2), record(b"tokens\0t", 2)];
    let had = Path::with(&rows).await.base("b", &rows[..2]).await;
    assert_eq!(had.later().await, ["the token t of anna@x was revoked"]);
    let lacked = Path::with(&rows).await.base("b", &[anna(1), record(b"", 1)]).await;
    assert_eq!(
        lacked.base("b", &[anna(1), record(b"", 5)]).await.later().await,
        NOTHING
    );
}
