//! Account removal: deletes an account's rows and ends its sessions and subscriptions.

use std::sync::Arc;

use super::Administered;
use crate::engine::hooks::Clients;
use crate::engine::{Awake, Hooks, Io, Output, Router, Service, Transaction};
use crate::tables::{OnRemoval, Table, account_key};
use heronry_rows::{Rows, Write};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::stream::StreamError;

/// Rows of one table that are deleted one by one; more are deleted as a range.
const FEW_ROWS: usize = 64;

/// Rows of one table that are deleted below the feature level of range deletions. An account's limits allow fewer.
const ROWS: usize = 65_536;

impl<H: Hooks> Router<'_, H> {
    /// Removes the account that the transaction belongs to.
    pub(crate) fn remove(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        io: &mut Io<'_>,
    ) -> Administered {
        self.clients().remove(&account.to_jid(), io);
        let error = StreamError::not_authorized();
        self.end_all(transaction, account, error, "account-removed", io);
        if self.services().removing_account(transaction, account, io).is_err() {
            return Administered::Unavailable;
        }
        let view = self.engine.overlay.over(io.rows);
        let deleted = |table: &&Table| table.on_removal() == OnRemoval::Deleted;
        let has_ranges = self.engine.feature_level >= crate::levels::RANGE_DELETIONS;
        for table in Table::ALL.iter().filter(deleted) {
            let prefix = account_key(*table, account.as_str(), &[]);
            let Ok(rows) = view.scan(&prefix, &prefix, if has_ranges { FEW_ROWS } else { ROWS }) else {
                return Administered::Unavailable;
            };
            if has_ranges && rows.len() == FEW_ROWS {
                // The prefix ends with a zero byte.
                let end = [&prefix[..prefix.len() - 1], &[1]].concat().into();
                transaction.writes.push(Write::DeleteRange(prefix, end));
            } else {
                rows.into_iter().for_each(|(key, _)| transaction.delete(key));
            }
        }
        self.cancel_subscriptions(transaction, account, io);
        self.engine.announce_removal(transaction, account, io);
        // Messages that the ended sessions have just stored are dropped, too.
        let stored = account_key(Table::Stored, account.as_str(), &[]);
        transaction.take_back(&stored);
        transaction.delete(account_key(Table::StoredCount, account.as_str(), &[]));
        io.out.push(Output::Removed(account.as_str().into()));
        Administered::Done
    }

    /// Cancels both subscriptions with every contact (RFC 6121 §2.5.2), so that no contact waits for the removed
    /// account.
    fn cancel_subscriptions(&mut self, transaction: &mut Transaction, account: &BareJid, io: &mut Io<'_>) {
        for (contact, row) in self.engine.contacts_of(account, io) {
            for verb in row.state().removal() {
                let stanza = Stanza::presence(verb.presence_type(), [])
                    .with_from(account)
                    .with_to(contact.clone());
                self.engine.durably(transaction, Arc::new(stanza), io);
            }
        }
    }
}
