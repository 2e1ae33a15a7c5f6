//! Rows of push notifications: the registrations of an account, and the notifications of a shard that wait for their
//! result.

use prost::Message;

use super::Pushes;
use crate::engine::{Io, Transaction};
use crate::rows::Deadlines;
use crate::tables::{Table, account_key, shard_key};
use heronry_rows::{Key, Value, Write};
use heronry_xmpp::jid::BareJid;

/// The row of [`Table::PushRegistrations`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct RegistrationsRow {
    /// In the order in which they were enabled.
    #[prost(message, repeated, tag = "1")]
    pub(super) all: Vec<RegistrationRow>,
}

/// A [`Registration`](heronry_xmpp::xep::push::Registration), with the state of its notifications.
#[derive(Clone, PartialEq, Message)]
pub(super) struct RegistrationRow {
    #[prost(string, tag = "1")]
    pub(super) service: String,
    #[prost(string, optional, tag = "2")]
    pub(super) node: Option<String>,
    #[prost(string, optional, tag = "3")]
    pub(super) options: Option<String>,
    #[prost(uint32, optional, tag = "4")]
    pub(super) detail: Option<u32>,
    /// The resource that enabled it.
    #[prost(string, tag = "5")]
    pub(super) resource: String,
    /// Messages that it was notified of while its client slept.
    #[prost(uint32, tag = "6")]
    pub(super) count: u32,
    /// Stanzas accepted up to this time are accounted for, in the shard's microseconds.
    #[prost(uint64, tag = "7")]
    pub(super) notified_at: u64,
    /// The id of its last notification; empty when the client has been awake after it, or when it has failed.
    #[prost(string, tag = "8")]
    pub(super) notification: String,
    /// Notifications that have failed in a row.
    #[prost(uint32, tag = "9")]
    pub(super) failures: u32,
}

/// A row of [`Table::PushPending`]. It counts only as long as a registration names it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct PendingRow {
    #[prost(string, tag = "1")]
    pub(super) account: String,
    /// How often it was sent.
    #[prost(uint32, tag = "2")]
    pub(super) attempts: u32,
    /// When the last attempt counts as failed, in the shard's microseconds.
    #[prost(uint64, tag = "3")]
    pub(super) deadline: u64,
    /// [`RegistrationRow::count`] at the first attempt.
    #[prost(uint32, tag = "4")]
    pub(super) count: u32,
    /// The sender of the last message, if the summary includes it.
    #[prost(string, optional, tag = "5")]
    pub(super) sender: Option<String>,
    /// The body of the last message, if the summary includes it.
    #[prost(string, optional, tag = "6")]
    pub(super) body: Option<String>,
}

impl RegistrationsRow {
    pub(super) fn write(&self, key: Key) -> Write {
        match self.all.is_empty() {
            true => Write::Delete(key),
            false => Write::Put(key, self.encode_to_vec().into()),
        }
    }
}

pub(super) fn registrations_key(account: &BareJid) -> Key {
    account_key(Table::PushRegistrations, account.as_str(), &[])
}

/// The account that a row of [`Table::PushPending`] is for.
pub fn account_of_pending(row: &Value) -> Option<String> {
    PendingRow::decode(&row[..]).ok().map(|row| row.account)
}

impl Pushes<'_> {
    /// Lets `change` work on the registrations of an account, and writes them if it has changed any.
    pub(super) fn change_registrations(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        io: &mut Io<'_>,
        change: impl FnOnce(&mut Self, &mut Transaction, &mut Vec<RegistrationRow>, &mut Io<'_>),
    ) {
        let key = registrations_key(account);
        let before = self.engine.row_after(transaction, &key, io).unwrap_or_default();
        let before = RegistrationsRow::decode(before).unwrap_or_default();
        let mut after = before.clone();
        change(self, transaction, &mut after.all, io);
        if after == before {
            return;
        }
        if after.all.is_empty() {
            self.engine
                .note_uses(transaction, account, |uses| uses.push = false, io);
            return transaction.delete(key);
        }
        transaction.replace(key, &after);
    }

    pub(super) fn pending_push(&self, transaction: &mut Transaction, id: &str, io: &Io<'_>) -> Option<PendingRow> {
        PendingRow::decode(self.engine.row_after(transaction, &self.pending_push_key(id), io)?).ok()
    }

    pub(super) fn pending_push_key(&self, id: &str) -> Key {
        shard_key(Table::PushPending, self.engine.own_slot(), id.as_bytes())
    }

    pub(super) fn push_deadline_key(&self, deadline: u64, id: &str) -> Key {
        Deadlines::key(Table::PushDeadline, self.engine.own_slot(), deadline, id.as_bytes())
    }
}
