//! Shared roles in every shard: the shard of a thing decides about callers that are not there, so it has a copy of the
//! roles that rules about things name.

use prost::Message as _;

use super::account::management::{self, AccountRow};
use super::{Engine, Io, Transaction};
use crate::policy::{HeldRoles, OwnersEffect, SharedRoles, Subject};
use heronry_rows::Value;
use heronry_xmpp::jid::BareJid;

impl AccountRow {
    /// Notes which of its roles are shared. Returns what all shards have to be told, if that has changed.
    pub fn share_roles(&mut self, account: &str, shared: &SharedRoles) -> Option<HeldRoles> {
        let among = |roles: &[String]| {
            roles
                .iter()
                .filter(|it| shared.roles.contains_key(*it))
                .cloned()
                .collect()
        };
        let held = HeldRoles {
            account: account.to_owned(),
            own: among(self.identity.as_ref().map_or(&[][..], |it| &it.roles)),
            given: among(&self.login_roles),
        };
        let noted = held.iter().next().map(|_| Box::new(held.clone()));
        (std::mem::replace(&mut self.shared_roles, noted) != self.shared_roles).then_some(held)
    }
}

impl Engine {
    /// Tells all shards if the shared roles in a row that is about to be written have changed, and returns whether it did.
    pub(crate) fn follow_roles(
        &mut self,
        transaction: &mut Transaction,
        account: &str,
        row: &mut AccountRow,
        io: &mut Io<'_>,
    ) -> bool {
        let held = self.changed_roles(account, row, io);
        self.announce_roles(transaction, Vec::from_iter(held), io)
    }

    /// A login has given nothing, as one with a password: it must not inherit the roles of a token before it.
    pub(crate) fn drop_login_roles(&mut self, transaction: &mut Transaction, account: &BareJid, io: &mut Io<'_>) {
        let key = management::key(account);
        let row = self.row_after(transaction, &key, io).map(AccountRow::decode);
        if let Some(Ok(mut row)) = row
            && !std::mem::take(&mut row.login_roles).is_empty()
        {
            self.follow_roles(transaction, account.as_str(), &mut row, io);
            transaction.put(key, &row);
        }
    }

    /// As [`AccountRow::share_roles`]. Nothing is read for an account without roles.
    pub(crate) fn changed_roles(&self, account: &str, row: &mut AccountRow, io: &Io<'_>) -> Option<HeldRoles> {
        let has_roles = !row.login_roles.is_empty() || row.identity.as_ref().is_some_and(|it| !it.roles.is_empty());
        if !has_roles && row.shared_roles.is_none() {
            return None;
        }
        let key = SharedRoles::key(self.own_slot(), Subject::at(account, None).domain());
        row.share_roles(account, &self.row_or_log(&key, io).unwrap_or_default())
    }

    /// Sends the roles of different accounts to all shards, and returns whether there are any.
    pub fn announce_roles(&mut self, transaction: &mut Transaction, holders: Vec<HeldRoles>, io: &mut Io<'_>) -> bool {
        if holders.is_empty() {
            return false;
        }
        let effect = OwnersEffect {
            holders,
            ..OwnersEffect::default()
        };
        self.announce_owners(transaction, effect, io);
        true
    }

    /// Replaces this shard's copy for an account.
    pub(super) fn copy_roles(&mut self, transaction: &mut Transaction, held: &HeldRoles, io: &Io<'_>) {
        let (slot, domain) = (self.own_slot(), Subject::at(&held.account, None).domain());
        let key = HeldRoles::key(slot, &held.account);
        let entry = |role: &String| HeldRoles::holder_key(slot, domain, role, &held.account);
        if let Some(former) = self.row_or_log::<HeldRoles>(&key, io) {
            former.iter().for_each(|role| transaction.delete(entry(role)));
            transaction.delete(key.clone());
            self.note_owner_change();
        }
        if held.iter().next().is_some() {
            held.iter()
                .for_each(|role| transaction.put_bytes(entry(role), Value::new()));
            transaction.put(key, held);
        }
    }
}
