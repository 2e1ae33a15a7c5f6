//! Flags for the features that an account uses. They are in its row and in each of its sessions, so that a message of
//! an account without them reads no row.

use std::sync::Arc;

use prost::Message;

use super::delivery::Disposition;
use super::management::{AccountRow, key};
use crate::engine::hooks::Archives;
use crate::engine::{Awake, Engine, Io, SessionIndex, Transaction};
use crate::link::Forward;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;

/// The features that an account uses.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Uses {
    /// A client has sent its archive a request (XEP-0313).
    #[prost(bool, tag = "1")]
    pub archive: bool,
    /// It has registrations for push notifications (XEP-0357).
    #[prost(bool, tag = "2")]
    pub(crate) push: bool,
}

impl Engine {
    /// Archives a message for an account and sends push notifications, before the message is delivered or stored.
    /// `frame` brought it, unless a durable effect did. Returns the message with its id if it is archived.
    pub(crate) fn archive_and_wake<A: Archives>(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        disposition: &Disposition<SessionIndex>,
        stanza: &Stanza,
        frame: Option<&Forward>,
        io: &mut Io<'_>,
    ) -> Option<Arc<Stanza>> {
        let uses = match disposition {
            Disposition::Deliver(indexes) => self.sessions.get(*indexes.first()?)?.uses,
            Disposition::Store | Disposition::Ignore => self.uses(account, io)?,
            Disposition::Bounce(_) => return None,
        };
        let archived = A::received(self, transaction, account, uses, stanza, frame, io);
        if let (true, Disposition::Deliver(indexes)) = (uses.push, disposition) {
            // The notification was committed with the archived message.
            let is_repeat = archived.is_some()
                && frame.is_some_and(|frame| frame.repeat && self.archived_as(account, frame, io).is_some());
            if !is_repeat {
                self.pushes()
                    .wake_absent(transaction, account, indexes, (stanza, archived.is_some()), io);
            }
        }
        archived
    }

    /// What an account uses; `None` when there is no such account.
    pub(crate) fn uses(&self, account: &BareJid, io: &Io<'_>) -> Option<Uses> {
        let session = self.sessions.of_account_if_awake(account.as_str()).first();
        match session.and_then(|index| self.sessions.get(*index)) {
            Some(session) => Some(session.uses),
            None => self.stored_uses(account, io),
        }
    }

    /// As [`Self::uses`], from the account's row.
    pub(crate) fn stored_uses(&self, account: &BareJid, io: &Io<'_>) -> Option<Uses> {
        Some(self.account(account, io).ok()??.uses.unwrap_or_default())
    }

    /// Changes what an account uses.
    pub(crate) fn note_uses(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        change: impl FnOnce(&mut Uses),
        io: &Io<'_>,
    ) {
        let row = self.row_after(transaction, &key(account), io);
        let Some(mut row) = row.and_then(|row| AccountRow::decode(row).ok()) else {
            return;
        };
        let mut uses = row.uses.unwrap_or_default();
        change(&mut uses);
        if row.uses.replace(uses).unwrap_or_default() == uses {
            return;
        }
        transaction.put(key(account), &row);
        // A session that sleeps reads the row when it wakes.
        for index in self.sessions.of_account_if_awake(account.as_str()).to_vec() {
            if let Some(session) = self.sessions.get_mut(index) {
                session.uses = uses;
            }
        }
    }
}
