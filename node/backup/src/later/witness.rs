//! Witness: the rows of one cluster that tell of revocations and erasures. It grows with those, with the audit log and with
//! the accounts that are made or changed after the mark, but not with the rest of the backup.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::TryStreamExt as _;
use heronry_broker::{
    account::{management::AccountRow, registration::keys::RegistrationKey},
    admin_access::{AuditEntry, Credential},
    devices::Certificate,
    tables::Table,
    trust::Withdrawal,
};
use heronry_cluster::{Key, Value, Write};
use heronry_xmpp::hex;
use prost::Message;

use crate::{Head, Result, Store, bans::is_ban};

/// By so many microseconds a shard's clock may be behind that of the runner.
const SKEW: u64 = 60_000_000;

/// Audit entries count from so many microseconds before the mark. A later base may lack older ones because they have expired.
const AUDITED: u64 = 30 * 24 * 3_600_000_000;

/// The act of the audit entry that a restore from a continuous backup adds, dated at the restored mark.
pub const RESTORE_POINT: &str = "restore-point";

const ADD_KEY: &str = "add-api-key";
const REMOVE_KEY: &str = "remove-api-key";
const REVOKE_CERTIFICATE: &str = "revoke-certificate";

#[derive(Default)]
pub(super) struct Witness {
    /// The keys of the admin port, the revoked certificates and the erasures that there are.
    pub(super) rows: BTreeMap<Key, Value>,
    pub(super) seen: Seen,
}

/// What has been written, even if it was deleted afterwards.
#[derive(Default)]
pub(super) struct Seen {
    /// The last rows of accounts from before the mark whose credentials have changed about then or since, by their keys and
    /// times of creation.
    pub(super) changed: BTreeMap<(Key, u64), AccountRow>,
    /// The same two for the accounts that were made about then or since.
    pub(super) made: BTreeSet<(Key, u64)>,
    /// Revoked registration keys, by their rows' keys and their secrets.
    pub(super) registration_keys: BTreeMap<(Key, String), Value>,
    pub(super) withdrawals: BTreeSet<Withdrawal>,
}

/// The audit log of a cluster. A restored one has the entries of its own past, and none of another branch.
#[derive(Default)]
pub(super) struct Audit {
    /// The time and the id of each entry.
    entries: BTreeSet<(u64, u64)>,
    /// The entries about keys of the admin port, certificates and restore points.
    acts: Vec<AuditEntry>,
}

impl Witness {
    /// Takes all writes that lead to `upto`, which is the restored mark or a later one.
    pub(super) async fn read(store: &Store, upto: &Head, mark: &Head) -> Result<(Self, Audit)> {
        let (mut witness, mut audit) = (Self::default(), Audit::default());
        let mut objects = store.replay(upto);
        while let Some(writes) = objects.try_next().await? {
            for write in writes.into_iter().filter(|write| !is_ban(write)) {
                audit.take(&write, mark);
                witness.take(write, mark);
            }
        }
        Ok((witness, audit))
    }

    pub(super) fn take(&mut self, write: Write, mark: &Head) {
        let Write::Put(key, row) = &write else {
            return write.apply_to(&mut self.rows);
        };
        match Table::of_key(key) {
            Some(Table::RevokedCertificate | Table::ApiKey | Table::Erasure) if key.len() > 3 => {
                self.rows.insert(copy(key), copy(row));
            }
            Some(Table::RegistrationKey) => {
                let revoked = decode::<RegistrationKey>(row).filter(|it| it.revoked);
                let revoked = revoked.map(|it| ((copy(key), it.secret), copy(row)));
                self.seen.registration_keys.extend(revoked);
            }
            Some(Table::Account) => self.seen.take_account(key, row, mark),
            Some(Table::Trust) => self.seen.withdrawals.extend(Withdrawal::in_row(key, row)),
            _ => {}
        }
    }

    /// The rows of one table.
    pub(super) fn all<M: Message + Default>(&self, table: Table) -> impl Iterator<Item = (&Key, M)> {
        let rows = self
            .rows
            .iter()
            .filter(move |(key, _)| Table::of_key(key) == Some(table));
        rows.filter_map(|(key, row)| Some((key, decode(row)?)))
    }
}

impl Seen {
    /// Adds what was seen later.
    pub(super) fn extend(&mut self, later: Self) {
        self.changed.extend(later.changed);
        self.made.extend(later.made);
        self.registration_keys.extend(later.registration_keys);
        self.withdrawals.extend(later.withdrawals);
    }

    fn take_account(&mut self, key: &Key, row: &Value, mark: &Head) {
        let Some(row) = decode::<AccountRow>(row) else { return };
        let (created, is_recent) = (row.created(), |time: u64| time + SKEW > mark.time);
        if is_recent(created) {
            self.made.insert((copy(key), created));
        }
        if created <= mark.at && row.version > created && is_recent(row.version) {
            self.changed.insert((copy(key), created), row);
        }
    }
}

impl Audit {
    /// The time from which on another cluster lacks what this one has done up to the mark, if it was restored to an earlier
    /// time. Without a restore point, that is the time of the first entry that it lacks.
    pub(super) fn lacking_in(&self, other: &Self, mark: &Head) -> Option<u64> {
        let lacking = self.entries.iter().rev().take_while(|it| !other.entries.contains(*it));
        let points = other.acts.iter().filter(|it| it.act == RESTORE_POINT);
        let points = points.filter(|it| it.at < mark.time && !self.entries.contains(&(it.at, it.id)));
        lacking.map(|(at, _)| *at).chain(points.map(|it| it.at)).min()
    }

    /// Whether another cluster has had a key that this one has, as far as this log tells of its making.
    pub(super) fn has_passed_on(&self, key: &Credential, other: &Self) -> bool {
        let mut additions = self.times(ADD_KEY, name_of(key)).filter(|(at, _)| *at >= key.created);
        additions.all(|it| other.entries.contains(&it))
    }

    /// Whether a key of that name was removed after the mark.
    pub(super) fn has_removal(&self, key: &Credential, mark: &Head) -> bool {
        self.times(REMOVE_KEY, name_of(key)).any(|(at, _)| at > mark.time)
    }

    /// Whether a certificate was revoked after the mark.
    pub(super) fn has_revocation(&self, certificate: &Certificate, mark: &Head) -> bool {
        self.times(REVOKE_CERTIFICATE, hex::encode(&certificate.id))
            .any(|(at, _)| at > mark.time)
    }

    /// The entries of an act whose subject begins with a word.
    fn times(&self, act: &'static str, word: String) -> impl Iterator<Item = (u64, u64)> {
        let is_it = move |it: &&AuditEntry| it.act == act && it.subject.split(' ').next() == Some(word.as_str());
        self.acts.iter().filter(is_it).map(|it| (it.at, it.id))
    }

    fn take(&mut self, write: &Write, mark: &Head) {
        if let Write::Put(key, row) = write
            && Table::of_key(key) == Some(Table::Audit)
            && let Some(entry) = decode::<AuditEntry>(row).filter(|it| !it.act.is_empty())
            && entry.at + AUDITED > mark.time
            && self.entries.insert((entry.at, entry.id))
            && [ADD_KEY, REMOVE_KEY, REVOKE_CERTIFICATE, RESTORE_POINT].contains(&entry.act.as_str())
        {
            self.acts.push(entry);
        }
    }
}

/// What the audit log calls a key.
fn name_of(key: &Credential) -> String {
    match key.domain.as_str() {
        "" => format!("key:{}", key.name),
        domain => format!("key:{}@{domain}", key.name),
    }
}

/// A row that does not keep its whole object in memory.
pub(super) fn decode<M: Message + Default>(row: &Value) -> Option<M> {
    M::decode(&row[..]).ok()
}

/// The same for a key or a value.
pub(super) fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
