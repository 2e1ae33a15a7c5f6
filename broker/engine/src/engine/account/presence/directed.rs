//! Directed presence (RFC 6121 §4.6).
//!
//! The session keeps a list of the recipients ([`SessionFlags::directed`](crate::link::SessionFlags)). Its edge has a
//! copy, and so has its row while it has no socket.

use prost::Message;

use crate::engine::account::blocking;
use crate::engine::session::{SessionFlagsRow, SessionRow, session_key};
use crate::engine::{Awake, Engine, Hooks, Io, RefusalReason, Router, SessionIndex, Transaction};
use crate::rows::unreadable;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};

impl Engine {
    /// Notes the recipient of directed presence in the session (§4.6.3). Returns whether the recipient is new.
    pub(crate) fn directed(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> Result<bool, StanzaError> {
        let (Kind::Presence(kind), Some(to)) = (stanza.kind, stanza.to.clone()) else {
            return Ok(false);
        };
        let Some(session) = self.sessions.get(index).filter(|session| !session.is_domain()) else {
            return Ok(false);
        };
        match kind {
            PresenceType::Available => {
                let account = session.full.bare();
                let known = session.flags.as_ref().map_or(0, |flags| flags.directed.len());
                // The account itself sees its resources, too.
                let sees = session.presence.is_some()
                    && (to.bare_str() == account.as_str()
                        || self.state_between(&account, &to, io).map_err(unreadable)?.discloses());
                if sees || session.flags.as_ref().is_some_and(|flags| flags.directed.contains(&to)) {
                    return Ok(false);
                }
                if known >= self.config.limits.directed_presence_max {
                    io.count_refusal(RefusalReason::DirectedPresence);
                    return Err(StanzaError::resource_constraint()
                        .with_text("presence was sent to too many addresses (limits.shard.directed_presence_max)"));
                }
                self.remember(transaction, index, |flags| flags.directed.push(to));
                return Ok(true);
            }
            PresenceType::Unavailable => {
                self.remember(transaction, index, |flags| {
                    flags.directed.retain(|known| *known != to);
                });
            }
            _ => {}
        }
        Ok(false)
    }

    /// Whether a request from `other` may be given to a session (§8.5.3.1): the session or its account shares presence
    /// with it.
    pub(crate) fn shares_presence(&self, index: SessionIndex, other: &Jid, io: &Io<'_>) -> bool {
        let Some(session) = self.sessions.get(index) else {
            return false;
        };
        session.full.bare_str() == other.bare_str()
            || session.shows_itself_to(other)
            || self
                .state_between(&session.full.bare(), other, io)
                .is_ok_and(|state| state.discloses())
    }

    /// §4.6.1: `to`, an account or one of its resources, gets unavailable presence from `departed`. Its sessions that
    /// have sent directed presence to `departed` need not send it unavailable presence any more. A bare JID stays in
    /// their lists, since it may have other resources.
    pub(crate) fn forget_directed_to(&mut self, to: &Awake<Jid>, departed: &Jid, io: &mut Io<'_>) {
        let indexes: Vec<SessionIndex> = match to.resource() {
            Some(resource) => self.sessions.of_resource(to, resource).into_iter().collect(),
            None => self.sessions.of_account(to).to_vec(),
        };
        if indexes.is_empty() {
            return;
        }
        let mut transaction = Transaction::of(&to.to_bare());
        for index in indexes {
            self.remove_directed(&mut transaction, index, |shown| shown == departed, io);
        }
        if !transaction.writes.is_empty() || !transaction.effects.is_empty() {
            self.finish(transaction, io);
        }
    }

    /// XEP-0191 §3.3: an address has been blocked. The recipients of directed presence that it covers get unavailable
    /// presence.
    pub(crate) fn withdraw(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        blocked: &Jid,
        io: &mut Io<'_>,
    ) {
        // §5: an account cannot block its own resources.
        let is_over = |shown: &Jid| shown.bare_str() != account.as_str() && blocking::covers(blocked, shown);
        for index in self.sessions.of_account(account).to_vec() {
            let shown = self.remove_directed(transaction, index, is_over, io);
            self.send_unavailable_to(transaction, index, shown, io);
        }
    }

    fn send_unavailable_to(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        to: Vec<Jid>,
        io: &mut Io<'_>,
    ) {
        if let Some(unavailable) = self.unavailable(index).filter(|_| !to.is_empty()) {
            self.send_presence(transaction, unavailable, to, Vec::new(), None, io);
        }
    }

    /// Removes the matching recipients of directed presence from a session's list, and returns them.
    fn remove_directed(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        is_over: impl Fn(&Jid) -> bool,
        io: &Io<'_>,
    ) -> Vec<Jid> {
        let flags = self.sessions.get(index).and_then(|session| session.flags.as_ref());
        let shown = flags.iter().flat_map(|flags| &flags.directed);
        let over: Vec<Jid> = shown.filter(|shown| is_over(shown)).cloned().collect();
        if !over.is_empty() {
            self.remember(transaction, index, |flags| {
                flags.directed.retain(|shown| !over.contains(shown));
            });
            self.remember_in_row(transaction, index, io);
        }
        over
    }

    /// Writes the flags of a session without a socket to its row, since no edge keeps them for the next leader.
    fn remember_in_row(&self, transaction: &mut Transaction, index: SessionIndex, io: &Io<'_>) {
        let Some(session) = self.sessions.get(index).filter(|session| !session.is_attached()) else {
            return;
        };
        let key = session_key(&session.full.bare(), session.id);
        let row = self.row_after(transaction, &key, io);
        if let Some(mut row) = row.and_then(|row| SessionRow::decode(row).ok()) {
            row.flags = session.flags.as_deref().map(SessionFlagsRow::from);
            transaction.put(key, &row);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// A contact may no longer see the account's presence: it gets unavailable presence from all resources, including
    /// those that have only sent it directed presence (§3.2.2, §4.6.1).
    pub(crate) fn hide(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        contact: &Jid,
        io: &mut Io<'_>,
    ) {
        if self.engine.blocks(account, contact, io) {
            // It got unavailable presence when it was blocked.
            return;
        }
        self.show_clients(transaction, account, PresenceType::Unavailable, contact, io);
        for index in self.engine.sessions.of_account(account).to_vec() {
            let is_over = |shown: &Jid| blocking::covers(contact, shown);
            let shown = self.engine.remove_directed(transaction, index, is_over, io);
            let session = self.engine.sessions.get(index);
            let is_available = session.is_some_and(|session| session.presence.is_some());
            let to = if is_available { vec![contact.clone()] } else { shown };
            self.engine.send_unavailable_to(transaction, index, to, io);
        }
    }
}
