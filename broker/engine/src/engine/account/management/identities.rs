//! Changes of an account's roles and attributes. They hold for all of its sessions with the answer, and end none.

use super::Administered;
use super::row::key;
use crate::engine::hooks::{ClientIndex, Clients};
use crate::engine::{Hooks, Io, Router, Transaction};
use crate::identity::{IdentityChange, SessionIdentity};
use crate::policy::SharedRoles;
use heronry_xmpp::jid::BareJid;

impl<H: Hooks> Router<'_, H> {
    /// Carries out [`Administer::Identify`](super::Administer::Identify). A repeat changes nothing, and waits for the
    /// other shards as the first request did.
    pub(super) fn change_identity(&mut self, ticket: u64, account: &BareJid, change: &IdentityChange, io: &mut Io<'_>) {
        let mut transaction = Transaction::of(account);
        let result = match self.engine.account(account, io) {
            Ok(Some(row)) if row.is_placeholder() => Administered::Exists,
            Ok(Some(row)) => match row.identity.clone().unwrap_or_default().changed(change) {
                Ok(identity) => {
                    let mut changed = row.clone().with_identity(identity);
                    changed
                        .login_roles
                        .retain(|role| !change.clear_roles && !change.remove_roles.contains(role));
                    self.engine
                        .follow_roles(&mut transaction, account.as_str(), &mut changed, io);
                    if changed != row {
                        transaction.put(key(account), &changed);
                        self.identify_sessions(&mut transaction, account, &changed, io);
                    }
                    Administered::Done
                }
                Err(_) => Administered::Full,
            },
            Ok(None) => Administered::Unknown,
            Err(error) => {
                tracing::error!(%error, "an account cannot be read");
                Administered::Unavailable
            }
        };
        let shared = SharedRoles::key(self.engine.own_slot(), account.domain());
        let shared = self
            .engine
            .row_or_log::<SharedRoles>(&shared, io)
            .unwrap_or_default()
            .roles;
        let mut named = change.add_roles.iter().chain(&change.remove_roles);
        let is_shared = named.any(|role| shared.contains_key(role)) || (change.clear_roles && !shared.is_empty());
        let is_spread = is_shared || self.is_spread(account, io);
        self.answer_operator(transaction, ticket, result, is_spread, io);
    }

    /// Whether other shards act with the account's identity: they host its fleet or its aggregators, or know its roles.
    pub(crate) fn is_spread(&self, account: &BareJid, io: &Io<'_>) -> bool {
        self.hooks.client_index().is_fleet(account.as_str())
            || matches!(self.engine.account(account, io), Ok(Some(row)) if row.is_delegated || row.shared_roles.is_some())
    }

    /// Gives all sessions, clients and aggregators of an account the identity in the row that the transaction writes.
    pub(super) fn identify_sessions(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        row: &super::AccountRow,
        io: &mut Io<'_>,
    ) {
        let identity = row.identity.as_ref();
        if row.is_delegated {
            self.engine.report_identity(transaction, account, identity, io);
        }
        let own = SessionIdentity::of(identity.cloned());
        // A session that sleeps reads the row when it wakes.
        for index in self.engine.sessions.of_account_if_awake(account.as_str()).to_vec() {
            if let Some(session) = self.engine.sessions.get_mut(index) {
                session.identity = own.with(session.identity.grant());
            }
        }
        self.clients().set_identity(transaction, account, identity, io);
    }
}
