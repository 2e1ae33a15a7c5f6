//! Removed accounts: services forget them in every shard before the address can be used again.
//!
//! The account's shard notifies all shards in the batch that removes the account. Each notes the removal in a row, and
//! has its services forget the account in slices. Until then, requests from that address are refused with `wait`.

use bytes::Bytes;

use crate::engine::{Effect, Engine, Hooks, Io, Router, Service, Transaction};
use crate::link::{Durable, ShardId};
use crate::tables::{Table, shard_key};
use heronry_rows::{Key, Rows};
use heronry_xmpp::jid::BareJid;

/// The entities that forget an account in one step.
const ENTITIES: usize = 64;

/// The most pending removals that a new leader reads: far more than can accumulate while they are processed.
const ACCOUNTS: usize = 1 << 20;

impl Engine {
    /// Notifies all shards that an account is removed.
    pub fn announce_removal(&mut self, transaction: &mut Transaction, account: &BareJid, io: &mut Io<'_>) {
        if self.feature_level < crate::levels::PEP {
            return;
        }
        for shard in (0..self.config.map.shards()).map(ShardId) {
            let gone = Durable::Gone(account.clone());
            self.enqueue_effect(transaction, shard, gone, io);
        }
    }

    /// Notes in the transaction that services have to forget a removed account.
    pub(crate) fn departs(&mut self, transaction: &mut Transaction, account: BareJid) {
        transaction.put_bytes(self.departing_key(&account), Bytes::new());
        transaction.cause(Effect::Forget);
        self.departing.insert(account);
    }

    /// Restores a removal that was pending in some shard of a backup; all shards now repeat it. Returns `None` if the
    /// key names no account.
    pub(crate) fn restore_departing(&mut self, transaction: &mut Transaction, key: &Key) -> Option<()> {
        let account = BareJid::parse(std::str::from_utf8(key.get(3..)?).ok()?).ok()?;
        self.departs(transaction, account);
        Some(())
    }

    /// Whether services may still take an account for the removed one that had its address.
    #[inline]
    pub fn is_departing(&self, account: &str) -> bool {
        !self.departing.is_empty() && BareJid::parse(account).is_ok_and(|account| self.departing.contains(&account))
    }

    /// Reads the pending removals at the beginning of a term.
    pub(crate) fn load_departing(&mut self, io: &Io<'_>) {
        let prefix = shard_key(Table::PubsubDeparting, self.own_slot(), &[]);
        match self.overlay.over(io.rows).scan(&prefix, &prefix, ACCOUNTS) {
            Ok(rows) => {
                let account = |key: Key| BareJid::parse(std::str::from_utf8(key.get(prefix.len()..)?).ok()?).ok();
                self.departing = rows.into_iter().filter_map(|(key, _)| account(key)).collect();
            }
            Err(error) => tracing::error!(%error, "accounts that are gone cannot be read"),
        }
    }

    fn departing_key(&self, account: &BareJid) -> Key {
        shard_key(Table::PubsubDeparting, self.own_slot(), account.as_str().as_bytes())
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Has the services forget removed accounts, as far as one step may.
    pub(crate) fn forget_departed(&mut self, io: &mut Io<'_>) {
        let mut budget = ENTITIES;
        while let Some(account) = self.engine.departing.first().cloned() {
            if budget == 0 || !self.services().account_removed(&account, &mut budget, io) {
                return;
            }
            let mut transaction = Transaction::of_shard();
            transaction.delete(self.engine.departing_key(&account));
            self.engine.departing.remove(&account);
            self.finish(transaction, io);
            // Pubsub has looked for the account at the service of every domain.
            budget = budget.saturating_sub(1 + self.engine.config.tenants.len() / 16);
        }
    }
}
