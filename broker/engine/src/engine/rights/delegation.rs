//! Delegation: an aggregator or a waiting command acts as an account, in a shard that does not have that account's roles.
//!
//! That shard asks the account's for them. From then on all shards have a copy, so a role is gone there with the
//! answer that takes it away.

use super::accounts::digest;
use crate::engine::account::management::{AccountRow, key};
use crate::engine::{Engine, Io, Transaction};
use crate::identity::Identity;
use crate::link::{Durable, ShardId};
use crate::tables::{OwnSlot, Table, shard_key};
use heronry_rows::Key;
use heronry_xmpp::jid::BareJid;

/// The request for an account's identity, its report, or the row with a shard's copy.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Delegation {
    /// A bare JID; empty in a row, which outlives the account.
    #[prost(string, tag = "1")]
    pub account: String,
    /// `None` in a request, and in a row that awaits the report.
    #[prost(message, optional, tag = "2")]
    pub identity: Option<Identity>,
    /// The account of a row was removed, and a successor has not been asked.
    #[prost(bool, tag = "3")]
    pub is_removed: bool,
}

impl Delegation {
    /// The key of a shard's copy.
    pub fn key(slot: OwnSlot, account: &str) -> Key {
        shard_key(Table::Delegation, slot, &digest(account))
    }

    /// The transaction in which it arrives.
    pub(crate) fn transaction(&self) -> Transaction {
        BareJid::parse(&self.account).map_or_else(|_| Transaction::of_shard(), |account| Transaction::of(&account))
    }

    fn of(account: &str, identity: Option<Identity>) -> Self {
        Self {
            account: account.to_owned(),
            identity,
            is_removed: false,
        }
    }
}

impl Engine {
    /// Asks an account's shard to report its identity, now and after each change.
    pub fn request_delegation(&mut self, transaction: &mut Transaction, account: &str, io: &mut Io<'_>) {
        let (shard, request) = (self.config.shard_of(account), Delegation::of(account, None));
        self.enqueue_effect(transaction, shard, Durable::Delegation(Box::new(request)), io);
    }

    pub(crate) fn delegation_arrives(&mut self, transaction: &mut Transaction, effect: Delegation, io: &mut Io<'_>) {
        if effect.identity.is_some() {
            let key = Delegation::key(self.own_slot(), &effect.account);
            return transaction.put(key, &Delegation::of("", effect.identity));
        }
        let Ok(account) = BareJid::parse(&effect.account) else {
            return;
        };
        let mut row = self.row_or_log::<AccountRow>(&key(&account), io);
        if let Some(row) = &mut row {
            row.is_delegated = true;
            transaction.put(key(&account), &*row);
        }
        self.report_identity(transaction, &account, row.and_then(|row| row.identity).as_ref(), io);
    }

    /// Gives all shards an account's identity; `None` if it is plain, or there is no such account.
    pub(crate) fn report_identity(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        identity: Option<&Identity>,
        io: &mut Io<'_>,
    ) {
        let report = Box::new(Delegation::of(
            account.as_str(),
            Some(identity.cloned().unwrap_or_default()),
        ));
        for shard in (0..self.config.map.shards()).map(ShardId) {
            self.enqueue_effect(transaction, shard, Durable::Delegation(report.clone()), io);
        }
    }

    /// Takes all roles and attributes from the copy of a removed account.
    pub(crate) fn end_delegation(&self, transaction: &mut Transaction, account: &BareJid, io: &Io<'_>) {
        let key = Delegation::key(self.own_slot(), account.as_str());
        if self.row_or_log::<Delegation>(&key, io).is_some() {
            let row = Delegation {
                is_removed: true,
                ..Delegation::of("", Some(Identity::default()))
            };
            transaction.put(key, &row);
        }
    }
}
