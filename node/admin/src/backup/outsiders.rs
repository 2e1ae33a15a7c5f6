//! Outsiders: the accounts of other domains that the rows of a restored domain name. Those rows have only a name, and missed
//! every removal since the backup, so they would give their rights to the next account of that name.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use heronry_broker::{
    account::management::AccountRow,
    browse::Thing,
    tables::{OnRemoval, Table},
    things::thing_in,
};
use heronry_proto::admin::{ClusterStatusRequest, DomainListRequest, UserListRequest, admin_client::AdminClient};
use heronry_rows::Value;
use heronry_xmpp::xep::gateway_store::SERVICE_ACCOUNT;
use prost::Message as _;

use super::{BackupError, Transport, file, manifest::Manifest, removals::account_in, restore::Contents};

/// Accounts with their times of creation. `None`: the backup has caught the account in the middle of its removal.
type Accounts = BTreeMap<String, Option<u64>>;

/// What has become of the outsiders of a domain, in the cluster that takes it.
#[derive(Default)]
pub struct Outsiders {
    /// Those that are removed or replaced.
    pub(super) gone: Accounts,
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
        let mut absent = Accounts::from_iter(manifest.removed.iter().map(|account| (account.clone(), None)));
        each_row(directory, manifest, |key, row| match Table::of_key(key) {
            Some(Table::Account) => {
                let created = AccountRow::decode(&row[..]).ok().map(|it| it.created());
                absent.entry(account_in(key).to_owned()).or_insert(created);
            }
            Some(Table::PubsubDeparting) => {
                absent.insert(account_in(key).to_owned(), None);
            }
            _ => {
                let is_abroad = |it: &Thing| domain_of(&it.owner) == domain && domain_of(&it.name.address) != domain;
                lines.extend(thing_in(key, row).filter(is_abroad).map(|it| left_out(&it)));
            }
        })?;
        absent.retain(|account, _| domain_of(account) != domain && !is_gateway(account));
        let settled = drop_present(admin, manifest, &mut absent).await?;
        if absent.is_empty() {
            return Ok(Self { gone: absent, lines });
        }

        let is_gone = |account: &str| {
            let created = absent.get(account);
            created.is_some_and(|created| created.is_none() || settled.contains(domain_of(account)))
        };
        let (names, mut named) = (Names::of(&absent), BTreeSet::new());
        each_row(directory, manifest, |key, row| {
            if Table::of_key(key).is_some_and(|it| it.on_removal() != OnRemoval::Stay) && only.takes(key, row) {
                named.extend(names.within(key).into_iter().chain(names.within(row)));
                lines.extend(
                    thing_in(key, row)
                        .filter(|it| is_gone(&it.owner))
                        .map(|it| disowned(&it)),
                );
            }
        })?;
        let mut gone = Accounts::new();
        for account in named {
            if is_gone(account) {
                gone.insert(account.to_owned(), absent[account]);
                lines.push(format!(
                    "left out, because this cluster no longer has that account: the rights of {account} in {domain}"
                ));
            } else {
                lines.push(format!(
                    "kept for any account that gets the name, so restore its domain too: the rights of {account} in {domain}"
                ));
            }
        }
        lines.sort();
        Ok(Self { gone, lines })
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

/// Drops the accounts that the cluster still has. Returns the domains in which a missing account counts as removed; the others
/// may be restored next, as when a new cluster takes one domain after another.
async fn drop_present(
    admin: &mut AdminClient<impl Transport>,
    manifest: &Manifest,
    accounts: &mut Accounts,
) -> Result<BTreeSet<String>, BackupError> {
    let mut settled = BTreeSet::new();
    if admin
        .cluster_status(ClusterStatusRequest {})
        .await?
        .into_inner()
        .cluster
        == manifest.cluster
    {
        let served = admin.domain_list(DomainListRequest {}).await?.into_inner().domains;
        settled.extend(served.into_iter().map(|domain| domain.name));
    }
    let mut pages = admin.user_list(UserListRequest::default()).await?.into_inner();
    while let Some(page) = pages.message().await? {
        for user in page.users.iter().filter(|user| !is_gateway(&user.jid)) {
            settled.insert(domain_of(&user.jid).to_owned());
            if accounts.get(&user.jid) == Some(&Some(user.created)) {
                accounts.remove(&user.jid);
            }
        }
    }
    Ok(settled)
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
