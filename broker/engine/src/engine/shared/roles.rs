//! Shared roles in every shard: the shard of a thing decides about callers that are not there, so it has a copy of the
//! roles that rules about things name.

use std::collections::BTreeSet;

use prost::Message as _;

use crate::engine::account::management::{self, AccountRow};
use crate::engine::hooks::ClientIndex;
use crate::engine::mqtt_index::Kind;
use crate::engine::{Engine, Io, Transaction};
use crate::identity::Identity;
use crate::levels;
use crate::policy::{HeldRoles, OwnersEffect, SharedRoles, Subject};
use heronry_rows::Value;
use heronry_xmpp::jid::BareJid;

/// MQTT sessions of an account whose roles a login is compared with. An account with as many is treated as a fleet.
const CLIENTS_MAX: usize = 256;

/// Where the sessions are that an account has beside the one that logs in.
pub struct OtherSessions<'a, C> {
    /// The MQTT clients of the shard.
    pub clients: &'a C,
    /// The full address of the session that logs in; empty while that is not known.
    pub besides: &'a str,
}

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
        let mut held = HeldRoles {
            account: account.to_owned(),
            own: among(self.identity.as_ref().map_or(&[][..], |it| &it.roles)),
            given: among(&self.login_roles),
            disputed: among(&self.disputed_roles),
        };
        held.disputed.retain(|role| !held.own.contains(role));
        let noted = (!held.is_empty()).then(|| Box::new(held.clone()));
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

    /// Notes in an account's row the roles that a login gives, and those in which its other sessions differ. Returns whether
    /// that changes the row. The sessions of a fleet are not at hand, so there the logins before count instead.
    pub(crate) fn give_roles(
        &self,
        (account, row): (&str, &mut AccountRow),
        given: &[String],
        others: &OtherSessions<'_, impl ClientIndex>,
        io: &Io<'_>,
    ) -> bool {
        if given.is_empty() && row.login_roles.is_empty() && row.disputed_roles.is_empty() {
            return false;
        }
        // A client without a connection may still have a will.
        let index = self.mqtt_index(io.rows);
        let names = index.names(Kind::Session, account, "").take(CLIENTS_MAX);
        let clients = Vec::from_iter(names.filter_map(|name| Some((index.session(&name)?.grant, name))));
        let sessions = self.sessions.of_account_if_awake(account).iter();
        let of_others = sessions
            .filter_map(|index| self.sessions.get(*index))
            .map(|session| (session.full.as_str(), session.identity.grant()))
            .chain(clients.iter().map(|(grant, name)| (&**name, grant.as_deref())))
            .chain(self.waiting_logins(account).map(|(full, grant)| (full.as_str(), grant)))
            .filter(|(address, _)| *address != others.besides)
            .map(|(_, grant)| grant.map_or(&[][..], |grant| &grant.identity.roles));
        let is_fleet = others.clients.is_fleet(account) || clients.len() == CLIENTS_MAX;
        let mut disputed = BTreeSet::from_iter(row.disputed_roles.iter().filter(|_| is_fleet));
        for other in of_others.chain(is_fleet.then_some(&row.login_roles[..])) {
            let roles = given.iter().chain(other);
            disputed.extend(roles.filter(|role| given.contains(role) != other.contains(role)));
        }
        let roles = (given.to_vec(), Vec::from_iter(disputed.into_iter().cloned()));
        let changes = (&roles.0, &roles.1) != (&row.login_roles, &row.disputed_roles);
        (row.login_roles, row.disputed_roles) = roles;
        changes
    }

    /// A session begins. It must not inherit the roles of a login before it, nor of one that was admitted meanwhile.
    pub(crate) fn follow_login(
        &mut self,
        transaction: &mut Transaction,
        (account, given): (&BareJid, Option<&Identity>),
        others: &OtherSessions<'_, impl ClientIndex>,
        io: &mut Io<'_>,
    ) {
        let (key, given) = (management::key(account), given.map_or(&[][..], |it| &it.roles));
        if self.feature_level >= levels::STANDING
            && let Some(Ok(mut row)) = self.row_after(transaction, &key, io).map(AccountRow::decode)
            && self.give_roles((account.as_str(), &mut row), given, others, io)
        {
            self.follow_roles(transaction, account.as_str(), &mut row, io);
            transaction.put(key, &row);
        }
    }

    /// As [`AccountRow::share_roles`]. Nothing is read for an account without roles.
    pub(crate) fn changed_roles(&self, account: &str, row: &mut AccountRow, io: &Io<'_>) -> Option<HeldRoles> {
        let has_roles = !(row.login_roles.is_empty() && row.disputed_roles.is_empty())
            || row.identity.as_ref().is_some_and(|it| !it.roles.is_empty());
        if !has_roles && row.shared_roles.is_none() {
            return None;
        }
        let key = SharedRoles::key(self.own_slot(), Subject::at(account, None).domain());
        row.share_roles(account, &self.row_or_log(&key, io).unwrap_or_default())
    }

    /// Has a restored account also share the roles that the cluster's own policy names. They were noted as complete when the
    /// cluster was set up, and had no accounts.
    pub(crate) fn share_restored_roles(&self, account: &BareJid, row: &mut AccountRow, io: &Io<'_>) {
        if self.config.policies.version_of(account.domain()) == 0 {
            return;
        }
        let key = SharedRoles::key(self.own_slot(), account.domain());
        if let Some(mut shared) = self.row_or_log::<SharedRoles>(&key, io) {
            if let Some(held) = &row.shared_roles {
                let roles = held.own.iter().chain(&held.given).chain(&held.disputed);
                shared.roles.extend(roles.map(|role| (role.clone(), true)));
            }
            row.share_roles(account.as_str(), &shared);
        }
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
    pub(crate) fn copy_roles(&mut self, transaction: &mut Transaction, held: &HeldRoles, io: &Io<'_>) {
        let (slot, domain) = (self.own_slot(), Subject::at(&held.account, None).domain());
        let key = HeldRoles::key(slot, &held.account);
        let entry = |role: &String| HeldRoles::holder_key(slot, domain, role, &held.account);
        if let Some(former) = self.row_or_log::<HeldRoles>(&key, io) {
            former.iter().for_each(|role| transaction.delete(entry(role)));
            transaction.delete(key.clone());
            self.note_owner_change();
        }
        if !held.is_empty() {
            held.iter()
                .for_each(|role| transaction.put_bytes(entry(role), Value::new()));
            transaction.put(key, held);
        }
    }
}
