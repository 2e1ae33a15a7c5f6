//! Handover of unconfirmed messages from one session of an account to another
//! (`docs/decisions/0017-taking-a-sessions-place.md`).
//!
//! Stanzas for the bare JID go to one of the account's sessions. That session changes when a device reconnects without
//! resuming, or when priorities change, and the former one may then hold messages that its device has not confirmed.
//! The successor gets them from the account's store, before any later message. The former session keeps them in case
//! its own device resumes, and does not store them again when it ends.

use std::sync::Arc;

use prost::Message;

use crate::engine::account::amp::Rules;
use crate::engine::account::delivery;
use crate::engine::account::stored::{is_storable, stored_key};
use crate::engine::session::{Session, SessionRow, session_key};
use crate::engine::{Address, Awake, Engine, Io, Loss, SessionIndex, Transaction};
use heronry_rows::{Key, Timestamp};
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Engine {
    /// The session that receives stanzas for the bare JID (RFC 6121 §8.5.2.1.1).
    pub(crate) fn most_available(&self, account: &Awake<impl Address>) -> Option<SessionIndex> {
        delivery::most_available(&self.resources(account))
    }

    /// Hands the unconfirmed messages of the other sessions to the most available one, if that is attached and is not
    /// the session `before`. Returns that session if any message was handed over.
    pub(crate) fn hand_over_unconfirmed(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        before: Option<SessionIndex>,
        io: &mut Io<'_>,
    ) -> Option<SessionIndex> {
        let indexes = self.sessions.of_account(account).to_vec();
        if indexes.len() < 2 || !(self.alone || self.feature_level >= crate::levels::HANDOVER) {
            return None;
        }
        let to = self.most_available(account).filter(|to| Some(*to) != before)?;
        self.sessions.get(to).filter(|session| session.is_attached())?;
        let mut any = false;
        for from in indexes.into_iter().filter(|from| *from != to) {
            any |= self.hand_over_from(transaction, from, io);
        }
        if !any {
            return None;
        }
        self.expect_stored(transaction, to);
        Some(to)
    }

    /// Stores the messages that a session's device has not confirmed and that were not handed over before. Returns
    /// whether there were any.
    fn hand_over_from(&mut self, transaction: &mut Transaction, from: SessionIndex, io: &mut Io<'_>) -> bool {
        let Some(session) = self.sessions.get(from) else {
            return false;
        };
        let (account, key) = (session.full.bare(), session_key(&session.full.bare(), session.id));
        let handed_over = session.handed_over;
        let mut unconfirmed = self.unconfirmed(transaction, session, io);
        unconfirmed.retain(|(at, stanza)| at.0 > handed_over && is_handed_over(stanza));
        if let Some(drain) = self.sessions.drain_mut(from) {
            // The queue rows need not be read again until new ones are written.
            drain.last_row_at = 0;
        }
        if unconfirmed.is_empty() {
            return false;
        }
        for (at, stanza) in unconfirmed {
            self.store_again(transaction, &account, &stanza, at, io);
        }
        let now = self.stamp(io).0;
        let row = self.row_after(transaction, &key, io);
        if let Some(mut row) = row.and_then(|row| SessionRow::decode(row).ok()) {
            row.handed_over = now;
            transaction.put(key, &row);
        }
        if let Some(session) = self.sessions.get_mut(from) {
            session.handed_over = now;
        }
        true
    }

    /// The stanzas that a session holds for its device, each with the time of its acceptance. Stanzas in flight count
    /// only under XEP-0198: without it, their arrival is unknown.
    fn unconfirmed(&self, transaction: &Transaction, session: &Session, io: &Io<'_>) -> Vec<(Timestamp, Arc<Stanza>)> {
        let mut unconfirmed = Vec::new();
        if session.managed.is_some() {
            unconfirmed.extend(session.outbound.unconfirmed(&session.full));
        }
        let has_rows = |drain: &crate::engine::session::Drain| drain.last_row_at > session.handed_over;
        if session.drain.as_deref().is_some_and(has_rows) {
            let rows = self.queue_of(transaction, session, io).into_iter();
            unconfirmed.extend(rows.filter_map(|(_, row)| Some((Timestamp(row.at), Arc::new(row.stanza()?)))));
        }
        unconfirmed
    }

    /// Removes a resumed session's handed-over messages from the store, because the session resends them to its device.
    pub(crate) fn take_back_stored(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.sessions.get(index).filter(|session| session.handed_over > 0) else {
            return;
        };
        let account = session.full.bare();
        let mut stored: Vec<(Timestamp, Key)> = Vec::new();
        for (_, row) in self.queue_of(transaction, session, io) {
            let (at, key) = (Timestamp(row.at), stored_key(&account, Timestamp(row.at)));
            if self.row_after(transaction, &key, io).is_some() {
                stored.push((at, key));
            }
        }
        let Some(first) = stored.iter().map(|(at, _)| at.0).min() else {
            return;
        };
        let keys: Vec<Key> = stored.into_iter().map(|(_, key)| key).collect();
        self.remove_keys(transaction, &account, &keys, io);
        if let Some(session) = self.sessions.get_mut(index) {
            // The store is read in the order of acceptance, so earlier messages have gone to other sessions.
            session.handed_over = session.handed_over.min(first - 1);
            let (key, edge, row) = (session_key(&account, session.id), session.edge, session.row());
            let tenure = self.tenure_at(edge, io);
            transaction.put(key, &SessionRow { tenure, ..row });
        }
    }

    /// Disposes of an unconfirmed stanza of a session that has ended; `is_succeeded` means that a later session has
    /// replaced it. Returns whether the stanza was stored.
    pub(crate) fn left_over(
        &mut self,
        transaction: &mut Transaction,
        session: &Session,
        is_succeeded: bool,
        stanza: &Stanza,
        at: Timestamp,
        io: &mut Io<'_>,
    ) -> bool {
        let account = session.account();
        if !is_handed_over(stanza) {
            return self.undelivered(transaction, &account, stanza, at, io);
        }
        if at.0 <= session.handed_over {
            return false;
        }
        let is_for_resource = stanza.to.as_ref().map(Jid::as_str) == Some(session.full.as_str());
        if is_succeeded && is_for_resource {
            // The stanza waited for this device alone. Another device may already have later messages of the same
            // sender (RFC 6120 §10.1).
            self.count_loss(Loss::SessionEnded, session.full.as_str(), 1, io);
            if let Some(error) = stanza.error(&StanzaError::service_unavailable()) {
                self.durably(transaction, Arc::new(error), io);
            }
            return false;
        }
        self.undelivered(transaction, &account, stanza, at, io)
    }

    /// Whether a session that was bound after this one receives the stanzas for the bare JID.
    pub(crate) fn is_succeeded(&self, index: SessionIndex) -> bool {
        let Some(session) = self.sessions.get(index) else {
            return false;
        };
        let successor = self.most_available(&session.awake());
        let successor = successor.and_then(|index| self.sessions.get(index));
        successor.is_some_and(|successor| successor.id > session.id)
    }
}

/// Whether a stanza may be handed to another device of the account. A stanza with rules (XEP-0079) stays with its
/// session.
fn is_handed_over(stanza: &Stanza) -> bool {
    is_storable(stanza) && Rules::of(stanza).is_none()
}
