//! Outsiders: the accounts of other domains that the rows of a restored domain name. Those rows have only a name, and missed
//! every removal since the backup, so they would give their rights to the next account of that name.
//!
//! An outsider that is gone loses its rights before the restore. One whose domain may still be restored gets a placeholder.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use heronry_broker::{
    account::management::{self, AccountRow, PLACEHOLDER_FOR},
    browse::Thing,
    levels,
    shard::Phase,
    tables::{OnRemoval, Table},
    things::thing_in,
};
use heronry_proto::{
    admin::{
        BackupSettleRequest, ClusterStatusRequest, DomainListRequest, UserDeleteRequest, UserListRequest,
        admin_client::AdminClient,
    },
    raft::SnapshotRow,
};
use heronry_rows::Value;
use heronry_xmpp::{jid::BareJid, xep::gateway_store::SERVICE_ACCOUNT};
use indicatif::ProgressBar;
use prost::Message as _;

use super::{
    BackupError, RestoreOutcome, Transport, file,
    manifest::Manifest,
    removals::account_in,
    restore::{Contents, restore_with},
};

/// Accounts with their times of creation. `None`: the backup has caught the account in the middle of its removal.
type Accounts = BTreeMap<String, Option<u64>>;

/// What has become of the outsiders of a domain, in the cluster that takes it.
#[derive(Default)]
pub struct Outsiders {
    /// Those that are removed or replaced.
    pub(super) gone: Accounts,
    /// Those that the cluster has.
    present: Accounts,
    /// The rows of the placeholders for the others, with their contacts in the domain.
    placeholders: Vec<(Phase, SnapshotRow)>,
    /// The cluster's placeholders in the restored domain whose accounts the backup lacks.
    stale: Vec<String>,
    /// What an operator is told, a line for each account and each thing.
    pub lines: Vec<String>,
}

impl Outsiders {
    /// Compares a checked backup with the cluster. The restore of a whole cluster has no outsiders.
    ///
    /// # Errors
    /// When the cluster does not answer, or a file has changed.
    pub async fn find(
        admin: &mut AdminClient<impl Transport>,
        directory: &Path,
        (manifest, contents): (&Manifest, &Contents),
    ) -> Result<Self, BackupError> {
        let Some(mut only) = contents.only.clone() else {
            return Ok(Self::default());
        };
        let (domain, mut lines) = (only.domain().to_owned(), Vec::new());
        let mut accounts = Accounts::from_iter(manifest.removed.iter().map(|account| (account.clone(), None)));
        each_row(directory, manifest, |key, row| match Table::of_key(key) {
            Some(Table::Account) => {
                let created = AccountRow::decode(&row[..]).ok().map(|it| it.created());
                accounts.entry(account_in(key).to_owned()).or_insert(created);
            }
            Some(Table::PubsubDeparting) => {
                accounts.insert(account_in(key).to_owned(), None);
            }
            _ => {
                let is_abroad = |it: &Thing| domain_of(&it.owner) == domain && domain_of(&it.name.address) != domain;
                lines.extend(thing_in(key, row).filter(is_abroad).map(|it| left_out(&it)));
            }
        })?;
        let cluster = Cluster::compare(admin, manifest, &accounts).await?;
        let is_stale = |account: &&String| domain_of(account) == domain && !cluster.same.contains(*account);
        let mut stale = Vec::from_iter(cluster.placeholders.keys().filter(is_stale).cloned());
        // Otherwise the restore is refused, or has removed them in its first attempt.
        stale.retain(|_| !cluster.inhabited.contains(&domain));
        lines.extend(stale.iter().map(|account| {
            format!("removed, because the backup does not have that account: the rights of {account} in other domains")
        }));
        let mut outsiders = Self {
            stale,
            ..Self::default()
        };
        accounts.retain(|account, _| domain_of(account) != domain && !is_gateway(account));

        let is_gone = |account: &str| {
            accounts
                .get(account)
                .is_some_and(|created| cluster.has_lost(account, *created))
        };
        let (names, mut named, mut contacts) = (Names::of(&accounts), BTreeSet::new(), Vec::new());
        each_row(directory, manifest, |key, row| {
            let table = Table::of_key(key);
            if table.is_some_and(|it| it.on_removal() != OnRemoval::Stay) && only.takes(key, row) {
                named.extend(names.within(key).into_iter().chain(names.within(row)));
                lines.extend(
                    thing_in(key, row)
                        .filter(|it| is_gone(&it.owner))
                        .map(|it| disowned(&it)),
                );
            } else if table == Some(Table::Contact) && is_contact_in(key, &domain) {
                let (key, value) = (key.to_vec().into(), row.clone());
                contacts.push(SnapshotRow { key, value });
            }
        })?;
        let mut held = BTreeSet::new();
        for account in named {
            let (created, rights) = (accounts[account], format!("the rights of {account} in {domain}"));
            if is_gone(account) {
                outsiders.gone.insert(account.to_owned(), created);
                lines.push(format!(
                    "left out, because this cluster no longer has that account: {rights}"
                ));
            } else if cluster.same.contains(account) && !cluster.placeholders.contains_key(account) {
                outsiders.present.insert(account.to_owned(), created);
            } else if let (Ok(jid), Some(created), true) =
                (BareJid::parse(account), created, cluster.knows_placeholders)
            {
                let former = cluster
                    .placeholders
                    .get(account)
                    .into_iter()
                    .flat_map(|it| it.split(' '));
                let domains = Vec::from_iter(former.filter(|it| *it != domain).chain([domain.as_str()]));
                let row = AccountRow::placeholder(created, domains.join(" "));
                let (key, value) = (management::key(&jid), row.encode_to_vec().into());
                outsiders
                    .placeholders
                    .push((Phase::Accounts, SnapshotRow { key, value }));
                held.insert(account);
                lines.push(format!(
                    "kept for a disabled placeholder, until its domain is restored too: {rights}"
                ));
            } else {
                return Err(BackupError::Unusable(format!(
                    "{rights} cannot be kept from the next account of that name: finish the upgrade of this cluster first"
                )));
            }
        }
        // The removal of a placeholder then ends these subscriptions on both sides.
        contacts.retain(|row| held.contains(account_in(&row.key)));
        outsiders
            .placeholders
            .extend(contacts.into_iter().map(|row| (Phase::Belongings, row)));
        lines.sort();
        Ok(Self { lines, ..outsiders })
    }

    /// Restores the backup that was compared, or its copy without the outsiders that are gone.
    ///
    /// # Errors
    /// As [`restore`](super::restore::restore), and when an outsider was removed meanwhile.
    pub async fn restore(
        &self,
        admin: &mut AdminClient<impl Transport>,
        directory: &Path,
        backup: (&Manifest, &Contents),
        is_rehearsal: bool,
        bar: &ProgressBar,
    ) -> Result<RestoreOutcome, BackupError> {
        for jid in self.stale.iter().cloned() {
            admin.user_delete(UserDeleteRequest { jid }).await?;
        }
        if !self.stale.is_empty() {
            // All shards must have the removals before a successor's rows come.
            admin.backup_settle(BackupSettleRequest {}).await?;
        }
        let outcome = restore_with(admin, directory, backup, &self.placeholders, is_rehearsal, bar).await?;
        if !self.present.is_empty() {
            let same = Cluster::compare(admin, backup.0, &self.present).await?.same;
            if let Some(account) = self.present.keys().find(|account| !same.contains(*account)) {
                return Err(BackupError::Unusable(format!(
                    "{account} was removed during the restore, and its rights may have come back: remove the domain, and restore it again"
                )));
            }
        }
        Ok(outcome)
    }

    /// Whether the backup must go through [`Scratch::copy_without`](super::scratch::Scratch::copy_without) first.
    pub fn has_gone(&self) -> bool {
        !self.gone.is_empty()
    }
}

/// A search for addresses in rows of any table. It also finds one that is the end of a longer one, which does no harm.
struct Names<'a> {
    accounts: &'a Accounts,
    domains: BTreeSet<&'a str>,
    bytes_max: usize,
}

impl<'a> Names<'a> {
    fn of(accounts: &'a Accounts) -> Self {
        Self {
            accounts,
            domains: accounts.keys().map(|account| domain_of(account)).collect(),
            bytes_max: accounts.keys().map(String::len).max().unwrap_or_default(),
        }
    }

    fn within(&self, bytes: &[u8]) -> Vec<&'a str> {
        let (accounts, mut found) = (self.accounts, Vec::new());
        for at in (0..bytes.len()).filter(|at| bytes[*at] == b'@') {
            let rest = &bytes[at + 1..];
            for domain in self.domains.iter().filter(|it| rest.starts_with(it.as_bytes())) {
                let end = at + 1 + domain.len();
                let starts = end.saturating_sub(self.bytes_max)..at;
                let texts = starts.filter_map(|start| str::from_utf8(&bytes[start..end]).ok());
                found.extend(texts.filter_map(|text| Some(accounts.get_key_value(text)?.0.as_str())));
            }
        }
        found
    }
}

/// The line for a thing whose owner a restore removes.
pub(super) fn disowned(thing: &Thing) -> String {
    format!(
        "without owner, tags, rules and twin: {}; import it again unless it registers by itself",
        described(thing)
    )
}

/// The domain of a bare address.
pub(super) fn domain_of(address: &str) -> &str {
    address.split_once('@').map_or(address, |(_, domain)| domain)
}

/// The line for a thing of another domain, which was disowned if the domain of its owner was removed.
fn left_out(thing: &Thing) -> String {
    format!(
        "left out, because it is in another domain: {}; import it again if it has lost its owner and tags",
        described(thing)
    )
}

fn described(Thing { name, owner, .. }: &Thing) -> String {
    match name.node.is_device() {
        true => format!("the thing {} of {owner}", name.address),
        false => format!("the thing {} (node {}) of {owner}", name.address, name.node.id),
    }
}

/// Each cluster makes this account by itself.
fn is_gateway(account: &str) -> bool {
    account.split('@').next() == Some(SERVICE_ACCOUNT)
}

/// Whether the key of a contact names an address of this domain.
fn is_contact_in(key: &[u8], domain: &str) -> bool {
    let contact = key.rsplit(|byte| *byte == 0).next().unwrap_or_default();
    str::from_utf8(contact).is_ok_and(|contact| domain_of(contact) == domain)
}

/// The accounts of a cluster, as compared with those of a backup.
#[derive(Default)]
struct Cluster {
    /// Those of the backup that it has, if only as placeholders.
    same: BTreeSet<String>,
    /// Those of the backup whose names other accounts have.
    replaced: BTreeSet<String>,
    /// Its placeholders, each with its [`PLACEHOLDER_FOR`].
    placeholders: BTreeMap<String, String>,
    /// The domains that have other accounts than placeholders.
    inhabited: BTreeSet<String>,
    /// The domains that it serves, if it has made the backup.
    served: BTreeSet<String>,
    knows_placeholders: bool,
}

impl Cluster {
    async fn compare(
        admin: &mut AdminClient<impl Transport>,
        manifest: &Manifest,
        accounts: &Accounts,
    ) -> Result<Self, BackupError> {
        let status = admin.cluster_status(ClusterStatusRequest {}).await?.into_inner();
        let mut cluster = Self {
            knows_placeholders: status.feature_level >= levels::PLACEHOLDERS,
            ..Self::default()
        };
        if status.cluster == manifest.cluster {
            let served = admin.domain_list(DomainListRequest {}).await?.into_inner().domains;
            cluster.served.extend(served.into_iter().map(|domain| domain.name));
        }
        let mut pages = admin.user_list(UserListRequest::default()).await?.into_inner();
        while let Some(page) = pages.message().await? {
            for user in page.users.into_iter().filter(|user| !is_gateway(&user.jid)) {
                if let Some(domains) = user.attributes.get(PLACEHOLDER_FOR).filter(|_| user.disabled) {
                    cluster.placeholders.insert(user.jid.clone(), domains.clone());
                } else {
                    cluster.inhabited.insert(domain_of(&user.jid).to_owned());
                }
                match accounts.get(&user.jid) {
                    Some(created) if *created == Some(user.created) => cluster.same.insert(user.jid),
                    Some(_) => cluster.replaced.insert(user.jid),
                    None => false,
                };
            }
        }
        Ok(cluster)
    }

    /// Whether an account of the backup is removed or replaced. Otherwise its domain may be restored next, as when a new cluster
    /// takes one domain after another.
    fn has_lost(&self, account: &str, created: Option<u64>) -> bool {
        let domain = domain_of(account);
        let is_missed =
            self.replaced.contains(account) || self.inhabited.contains(domain) || self.served.contains(domain);
        !self.same.contains(account) && (created.is_none() || is_missed)
    }
}

fn each_row(directory: &Path, manifest: &Manifest, mut each: impl FnMut(&[u8], &Value)) -> Result<(), BackupError> {
    for shard in &manifest.shards {
        let path = directory.join(file::name(shard.shard));
        let looked = file::look(&path, &manifest.map(), |_, (key, row)| {
            each(&key, &row);
            Ok(())
        });
        looked.map_err(|problem| BackupError::Damaged(format!("{} is damaged: {problem}", path.display())))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_found_whatever_surrounds_it() {
        let accounts = Accounts::from(["anna@a.example", "zoë@b.example"].map(|it| (it.to_owned(), None)));
        let names = Names::of(&accounts);
        assert_eq!(names.within(b"anna@a.example"), ["anna@a.example"]);
        assert_eq!(names.within(b"@\xff\"anna@a.example/phone@"), ["anna@a.example"]);
        assert_eq!(
            names.within("x@a.example\0zoë@b.example2".as_bytes()),
            ["zoë@b.example"]
        );
        assert!(names.within(b"anna@b.example nna@a.example anna@a.exampl").is_empty());
    }
}
