//! History of a path after a mark: what was revoked and erased in each cluster that has had it.

use std::collections::{BTreeMap, BTreeSet};

use futures::TryStreamExt as _;
use heronry_broker::{
    account::{management::AccountRow, registration::keys::RegistrationKey},
    admin_access::Credential,
    devices::Certificate,
    tables::Table,
};
use heronry_cluster::{Key, Value, Write};
use heronry_xmpp::jid::BareJid;

use super::{
    Later,
    erasures::Erasures,
    split,
    tokens::{Tokens, revoked_in},
    witness::{Audit, Witness, copy, decode},
};
use crate::{Head, Result, Store, bans::is_ban};

pub(super) struct History<'a> {
    store: &'a Store,
    mark: &'a Head,
    /// At the mark.
    then: Witness,
    audit: Audit,
    /// The first is that of the mark.
    branches: Vec<Branch>,
    erasures: Erasures,
    /// Those that were revoked since, and not reinstated.
    certificates: BTreeMap<Key, Certificate>,
    revoked_tokens: BTreeSet<Key>,
}

/// What one cluster has written since the mark.
#[derive(Default)]
pub(super) struct Branch {
    cluster: String,
    pub(super) now: Witness,
    /// Whether it is known what the cluster began with. Until its first base, it is taken for a standby of the mark's cluster.
    is_known: bool,
    /// It lacks what the mark's cluster has done from this time on.
    pub(super) forked_at: Option<u64>,
    /// The mark's keys of the admin port that were removed in it.
    removed_keys: BTreeSet<Key>,
    /// The mark's tokens that its last base had.
    tokens: Option<Tokens>,
}

impl<'a> History<'a> {
    pub(super) async fn after(store: &'a Store, mark: &'a Head) -> Result<Self> {
        let (then, audit) = Witness::read(store, mark, mark).await?;
        let mut history = Self {
            store,
            mark,
            erasures: Erasures::at_mark(&then),
            then,
            audit,
            branches: Vec::new(),
            certificates: BTreeMap::new(),
            revoked_tokens: BTreeSet::new(),
        };
        history.branch_of(&mark.cluster);
        Ok(history)
    }

    /// `is_after_gap`: writes are missing before it, and no base has made up for them yet.
    pub(super) fn take_segment(&mut self, cluster: &str, writes: Vec<Write>, is_after_gap: bool) {
        self.revoked_tokens.extend(revoked_in(&writes));
        let place = self.branch_of(cluster);
        let branch = &mut self.branches[place];
        for write in writes.into_iter().filter(|write| !is_ban(write)) {
            match (Table::of_key(write.key()), &write) {
                // The keys of a domain that is removed go as a range.
                (Some(Table::ApiKey), Write::Delete(key)) if has_same(&branch.now, &self.then, key) => {
                    branch.removed_keys.insert(copy(key));
                }
                (Some(Table::RevokedCertificate), Write::Put(key, row)) => {
                    self.certificates
                        .extend(decode::<Certificate>(row).map(|it| (copy(key), it)));
                }
                (Some(Table::RevokedCertificate), Write::Delete(key)) => drop(self.certificates.remove(key)),
                (Some(Table::Erasure), Write::Put(key, row)) if key.len() > 3 => {
                    self.erasures.take_write(key, row, place, is_after_gap);
                }
                _ => {}
            }
            branch.now.take(write, self.mark);
        }
    }

    /// Takes the first mark of a series. It differs from an earlier state of its own cluster only by acts. The first one of
    /// another cluster also differs by the time to which that was restored, so there an act needs its audit entry.
    pub(super) async fn take_base(&mut self, head: &Head) -> Result<()> {
        let (base, audit) = Witness::read(self.store, head, self.mark).await?;
        let place = self.branch_of(&head.cluster);
        let branch = &mut self.branches[place];
        for (row, key) in self.then.all::<Credential>(Table::ApiKey) {
            let is_gone = has_same(&branch.now, &self.then, row) && !has_same(&base, &self.then, row);
            // That of a domain may have gone with the domain.
            let is_certain = branch.is_known && key.domain.is_empty();
            if !branch.is_known && !self.audit.has_passed_on(&key, &audit) {
                branch.removed_keys.remove(row);
            } else if is_gone && (is_certain || audit.has_removal(&key, self.mark)) {
                branch.removed_keys.insert(row.clone());
            }
        }
        for (row, certificate) in base.all::<Certificate>(Table::RevokedCertificate) {
            if !branch.now.rows.contains_key(row) && (branch.is_known || audit.has_revocation(&certificate, self.mark))
            {
                self.certificates.insert(row.clone(), certificate);
            }
        }
        if branch.is_known {
            let is_reinstated = |row: &Key| branch.now.rows.contains_key(row) && !base.rows.contains_key(row);
            self.certificates.retain(|row, _| !is_reinstated(row));
        } else {
            branch.forked_at = self.audit.lacking_in(&audit, self.mark);
        }
        let restored_after = (!branch.is_known).then_some(self.mark.time);
        self.erasures.take_base(&base, place, restored_after);
        let mut tokens = match branch.tokens.take() {
            Some(tokens) => tokens,
            None => Tokens::at(self.store, self.mark).await?,
        };
        self.revoked_tokens.extend(tokens.take_revoked(self.store, head).await?);
        (branch.now.rows, branch.tokens, branch.is_known) = (base.rows, Some(tokens), true);
        branch.now.seen.extend(base.seen);
        Ok(())
    }

    pub(super) async fn into_later(mut self) -> Result<Later> {
        // Only now is it known whose rows are needed.
        let former = self.former_rows().await?;
        let is_removed = |row: &Key| self.branches.iter().any(|it| it.removed_keys.contains(row));
        let keys = self
            .then
            .all::<Credential>(Table::ApiKey)
            .filter(|(row, _)| is_removed(row));
        let withdrawals = self.branches.iter().flat_map(|it| &it.now.seen.withdrawals);
        let withdrawals: BTreeSet<_> = withdrawals.cloned().collect();
        let mut later = Later {
            keys: keys.map(|(_, key)| key).collect(),
            withdrawals: withdrawals.difference(&self.then.seen.withdrawals).cloned().collect(),
            ..Later::default()
        };
        self.erasures.add_to(&mut later, &former, &self.branches);
        let is_same = |key: &Key, secret: &str| {
            let row = former.get(key).and_then(decode::<RegistrationKey>);
            row.is_none_or(|row| row.secret == secret && !row.revoked)
        };
        let revoked = self
            .registration_keys()
            .filter(|((key, secret), _)| is_same(key, secret));
        let revoked = BTreeMap::from_iter(revoked.map(|((key, _), row)| (key.clone(), row.clone())));
        later
            .writes
            .extend(revoked.into_iter().map(|(key, row)| Write::Put(key, row)));
        for (key, row) in former
            .iter()
            .filter(|(key, _)| Table::of_key(key) == Some(Table::Account))
        {
            self.add_changes(key, row, &mut later);
        }
        self.certificates.retain(|row, _| !self.then.rows.contains_key(row));
        later.certificates.extend(self.certificates.into_values());
        later.writes.extend(self.revoked_tokens.into_iter().map(Write::Delete));
        Ok(later)
    }

    fn branch_of(&mut self, cluster: &str) -> usize {
        if let Some(place) = self.branches.iter().position(|it| it.cluster == cluster) {
            return place;
        }
        let mut branch = Branch {
            cluster: cluster.to_owned(),
            is_known: cluster == self.mark.cluster,
            ..Branch::default()
        };
        branch.now.rows.clone_from(&self.then.rows);
        self.branches.push(branch);
        self.branches.len() - 1
    }

    /// The registration keys that were revoked since the mark.
    fn registration_keys(&self) -> impl Iterator<Item = (&(Key, String), &Value)> {
        let all = self.branches.iter().flat_map(|it| &it.now.seen.registration_keys);
        all.filter(|(key, _)| !self.then.seen.registration_keys.contains_key(*key))
    }

    /// The last rows that the accounts and registration keys in question had up to the mark, even if they were deleted by then.
    async fn former_rows(&self) -> Result<BTreeMap<Key, Value>> {
        let changed = self.branches.iter().flat_map(|it| it.now.seen.changed.keys());
        let mut wanted: BTreeSet<Key> = changed.map(|(key, _)| key.clone()).collect();
        wanted.extend(self.registration_keys().map(|((key, _), _)| key.clone()));
        wanted.extend(self.erasures.accounts());
        let mut rows = BTreeMap::new();
        if wanted.is_empty() {
            return Ok(rows);
        }
        let mut objects = self.store.replay(self.mark);
        while let Some(writes) = objects.try_next().await? {
            rows.extend(writes.iter().filter_map(|write| match write {
                Write::Put(key, row) => Some((wanted.get(key)?.clone(), copy(row))),
                _ => None,
            }));
        }
        Ok(rows)
    }

    /// Adds the last password that an account was given, and whether it was last disabled. `row` is that of the mark.
    fn add_changes(&self, key: &Key, row: &Value, later: &mut Later) -> Option<()> {
        let (account, old) = (BareJid::parse(split(key).0).ok()?, decode::<AccountRow>(row)?);
        let changes = Vec::from_iter(self.branches.iter().filter_map(|branch| {
            let new = branch.now.seen.changed.get(&(key.clone(), old.created()))?;
            // Another cluster may have an earlier change that its restore has repeated, with a new version.
            let is_later = branch.cluster == self.mark.cluster || new.version > self.mark.time;
            (is_later && new.version > old.version).then_some(new)
        }));
        let last = changes.iter().max_by_key(|new| new.version)?;
        later
            .disabled
            .extend((last.disabled && !old.disabled).then(|| account.clone()));
        let passwords = changes.iter().filter(|new| !new.has_password_of(&old));
        let keys = passwords.max_by_key(|new| new.version)?.scram_keys();
        later.passwords.push((account, keys.collect()));
        Some(())
    }
}

/// Whether both have the same row under a key.
fn has_same(one: &Witness, other: &Witness, key: &Key) -> bool {
    one.rows.get(key).is_some_and(|row| other.rows.get(key) == Some(row))
}
