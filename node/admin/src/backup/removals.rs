//! Accounts that are removed during a backup. The shards that were copied before theirs still have their affiliations,
//! things and sessions, so the manifest names them, and a restore repeats their removal. Those rows have only a name, so
//! the shards are copied again if the backup also has the next account of that name.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher as _, RandomState},
};

use heronry_broker::{
    account::management::AccountRow,
    link::Durable,
    tables::{self, Table},
};
use heronry_proto::{
    admin::{UserListRequest, admin_client::AdminClient},
    raft::SnapshotRow,
};
use heronry_xmpp::jid::BareJid;
use prost::Message as _;

use super::{BackupError, Transport};

/// The accounts at the start of a backup, and those in its files. Each takes its address and 25 bytes.
#[derive(Default)]
pub(super) struct Census {
    /// One a line.
    addresses: String,
    /// For each line the time of creation, which tells an account from its successor.
    listed: Vec<u64>,
    /// For the accounts in the files, a hash of the address, and that time.
    copied: Vec<(u64, u64)>,
    /// Such hashes for the accounts that some shard in the files has yet to forget. A restore repeats their removal too.
    departing: Vec<u64>,
    hasher: RandomState,
}

impl Census {
    /// Lists the cluster's accounts.
    pub(super) async fn take(admin: &mut AdminClient<impl Transport>) -> Result<Self, BackupError> {
        let mut census = Self::default();
        let mut pages = admin.user_list(UserListRequest::default()).await?.into_inner();
        while let Some(page) = pages.message().await? {
            for user in &page.users {
                census.addresses.extend([user.jid.as_str(), "\n"]);
                census.listed.push(user.created);
            }
        }
        Ok(census)
    }

    /// Notes a row of the backup, or says that it is a damaged account.
    pub(super) fn note(&mut self, key: &[u8], row: &[u8]) -> Result<(), String> {
        if Table::of_key(key) == Some(Table::Account) {
            let created = AccountRow::decode(row).map_err(|error| error.to_string())?.created();
            self.copied.push((self.hasher.hash_one(account_in(key)), created));
        } else if Table::of_key(key) == Some(Table::PubsubDeparting) {
            self.departing.push(self.hasher.hash_one(account_in(key)));
        }
        Ok(())
    }

    /// Whether the backup has an account with the name of one whose removal a restore would repeat.
    pub(super) fn has_successors(&mut self) -> bool {
        let is_replaced = self
            .fates()
            .any(|(_, listed, copied)| copied.is_some_and(|copied| copied != listed));
        let is_copied = |hash: &u64| self.copied.binary_search_by_key(hash, |(hash, _)| *hash).is_ok();
        is_replaced || self.departing.iter().any(is_copied)
    }

    /// The addresses of the listed accounts that the backup lacks.
    pub(super) fn removed(mut self) -> BTreeSet<String> {
        let removed = self.fates().filter(|(_, listed, copied)| *copied != Some(*listed));
        removed.map(|(address, ..)| address.to_owned()).collect()
    }

    /// Each listed address with the times at which its accounts were made: the listed one, and that in the files.
    fn fates(&mut self) -> impl Iterator<Item = (&str, u64, Option<u64>)> {
        self.copied.sort_unstable();
        let (copied, hasher) = (&self.copied, &self.hasher);
        self.addresses.lines().zip(&self.listed).map(move |(address, listed)| {
            let hash = hasher.hash_one(address);
            let place = copied.binary_search_by_key(&hash, |(hash, _)| *hash);
            (address, *listed, place.ok().map(|place| copied[place].1))
        })
    }
}

/// Whether a row would bring back an MQTT session of these accounts, which [`effects`] do not end. A shard drops the
/// subscriptions and the queue of a session that it lacks.
pub(super) fn is_session_of(removed: &BTreeSet<String>, key: &[u8]) -> bool {
    matches!(Table::of_key(key), Some(Table::MqttSession | Table::MqttFleet)) && removed.contains(account_in(key))
}

/// The address of an account whose row this is, if it has the name of one of these.
pub(super) fn successor(removed: &BTreeSet<String>, key: &[u8]) -> Option<String> {
    removed
        .get(account_in(key))
        .filter(|_| Table::of_key(key) == Some(Table::Account))
        .cloned()
}

/// The rows of an outbox that make all shards forget these accounts, or those of one domain.
pub(super) fn effects(removed: &BTreeSet<String>, domain: Option<&str>) -> Vec<SnapshotRow> {
    let row = |account: BareJid| SnapshotRow {
        // A shard skips an effect unless its key is above those of all earlier ones.
        key: tables::key(u16::MAX, Table::Outbox, &[account.as_str().as_bytes()]),
        value: Durable::Gone(account).encode(),
    };
    let accounts = removed.iter().filter_map(|address| BareJid::parse(address).ok());
    let is_wanted = |account: &BareJid| domain.is_none_or(|domain| account.domain() == domain);
    accounts.filter(is_wanted).map(row).collect()
}

/// The bare address behind a key's slot and table.
pub(super) fn account_in(key: &[u8]) -> &str {
    let mut parts = key.get(3..).unwrap_or_default().split(|byte| matches!(byte, 0 | b'/'));
    str::from_utf8(parts.next().unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_sessions_of_removed_accounts_stay_behind() {
        let removed = BTreeSet::from(["pump@a.example".to_owned()]);
        for (table, name, stays) in [
            (Table::MqttSession, "pump@a.example/17", true),
            (Table::MqttFleet, "pump@a.example", true),
            (Table::MqttSession, "pump@a.example.org/17", false),
            (Table::Account, "pump@a.example", false),
        ] {
            let key = tables::account_key(table, name, &[]);
            assert_eq!(is_session_of(&removed, &key), stays, "{name}");
        }
    }

    #[test]
    fn an_account_is_a_successor_while_a_shard_still_forgets_its_name() {
        let (mut census, name) = (Census::default(), "pump@a.example");
        let departing = tables::key(0, Table::PubsubDeparting, &[name.as_bytes()]);
        census.note(&departing, &[]).unwrap();
        assert!(!census.has_successors());
        census
            .note(&tables::account_key(Table::Account, name, &[]), &[])
            .unwrap();
        assert!(census.has_successors());
    }

    #[test]
    fn the_restore_of_a_domain_repeats_no_removal_in_another() {
        let removed = BTreeSet::from(["pump@a.example", "pump@b.example"].map(str::to_owned));
        let values = Vec::from_iter(effects(&removed, Some("b.example")).into_iter().map(|row| row.value));
        assert_eq!(
            values,
            [Durable::Gone(BareJid::parse("pump@b.example").unwrap()).encode()]
        );
    }
}
