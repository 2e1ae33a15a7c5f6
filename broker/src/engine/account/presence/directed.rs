//! RFC 6121 §4.6: to whom a resource has shown itself of its own accord.
//!
//! The session keeps a list ([`SessionFlags::directed`](crate::link::SessionFlags)). Its edge has it, too, and its row while it has no socket.

use prost::Message;

use crate::engine::account::blocking;
use crate::engine::session::{SessionFlagsRow, SessionRow, session_key};
use crate::engine::{Engine, Hooks, Io, RefusalReason, Router, SessionIndex, Transaction};
use crate::rows::unreadable;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Kind, PresenceType, Stanza, StanzaError};

impl Engine {
    /// Directed presence (§4.6.3): the session notes to whom it has shown itself. Says whether it has done so for the first time.
    pub(crate) fn directed(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> Result<bool, StanzaError> {
        let (Kind::Presence(kind), Some(to)) = (stanza.kind, stanza.to.clone()) else {
            return Ok(false);
        };
        let Some(session) = self.sessions.get(place).filter(|session| !session.is_domain()) else {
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
                self.remember(transaction, place, |flags| flags.directed.push(to));
                return Ok(true);
            }
            PresenceType::Unavailable => {
                self.remember(transaction, place, |flags| {
                    flags.directed.retain(|known| *known != to);
                });
            }
            _ => {}
        }
        Ok(false)
    }

    /// Whether a request may be given to a session (§8.5.3.1): its account or itself shows presence to who asks.
    pub(crate) fn shares_presence(&self, place: SessionIndex, other: &Jid, io: &Io<'_>) -> bool {
        let Some(session) = self.sessions.get(place) else {
            return false;
        };
        session.full.bare_str() == other.bare_str()
            || session.shows_itself_to(other)
            || self
                .state_between(&session.full.bare(), other, io)
                .is_ok_and(|state| state.discloses())
    }

    /// §4.6.1: `who` leaves, and this account or one of its resources hears of it. Whoever has shown itself to `who` owes it no farewell any
    /// more. To a bare JID it still does: other resources may be there.
    pub(crate) fn forget_directed_to(&mut self, to: &Jid, who: &Jid, io: &mut Io<'_>) {
        let places: Vec<SessionIndex> = match to.resource() {
            Some(resource) => self.sessions.of_resource(to.bare_str(), resource).into_iter().collect(),
            None => self.sessions.of_account(to.as_str()).to_vec(),
        };
        if places.is_empty() {
            return;
        }
        let mut transaction = Transaction::of(&to.to_bare());
        for place in places {
            self.take_back(&mut transaction, place, |shown| shown == who, io);
        }
        if !transaction.writes.is_empty() || !transaction.effects.is_empty() {
            self.finish(transaction, io);
        }
    }

    /// XEP-0191 §3.3: an address is blocked, and sees those leave that have shown themselves to it, or to whom it stands for.
    pub(crate) fn withdraw(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        blocked: &Jid,
        io: &mut Io<'_>,
    ) {
        // §5: nobody blocks his own resources.
        let is_over = |shown: &Jid| shown.bare_str() != account.as_str() && blocking::covers(blocked, shown);
        for place in self.sessions.of_account(account.as_str()).to_vec() {
            let shown = self.take_back(transaction, place, is_over, io);
            self.leave(transaction, place, shown, io);
        }
    }

    fn leave(&mut self, transaction: &mut Transaction, place: SessionIndex, to: Vec<Jid>, io: &mut Io<'_>) {
        if let Some(unavailable) = self.unavailable(place).filter(|_| !to.is_empty()) {
            self.send_presence(transaction, unavailable, to, Vec::new(), None, io);
        }
    }

    /// The session forgets that it has shown itself to those; says who they are.
    fn take_back(
        &mut self,
        transaction: &mut Transaction,
        place: SessionIndex,
        is_over: impl Fn(&Jid) -> bool,
        io: &Io<'_>,
    ) -> Vec<Jid> {
        let flags = self.sessions.get(place).and_then(|session| session.flags.as_ref());
        let shown = flags.iter().flat_map(|flags| &flags.directed);
        let over: Vec<Jid> = shown.filter(|shown| is_over(shown)).cloned().collect();
        if !over.is_empty() {
            self.remember(transaction, place, |flags| {
                flags.directed.retain(|shown| !over.contains(shown));
            });
            self.remember_in_row(transaction, place, io);
        }
        over
    }

    /// What a session without a socket keeps in mind is in its row: no edge has it for the next leader.
    fn remember_in_row(&self, transaction: &mut Transaction, place: SessionIndex, io: &Io<'_>) {
        let Some(session) = self.sessions.get(place).filter(|session| !session.is_attached()) else {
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
    /// A contact may no longer see the account's resources: they are unavailable to it, also those that have only shown themselves to it
    /// (§3.2.2, §4.6.1).
    pub(crate) fn hide(&mut self, transaction: &mut Transaction, account: &BareJid, contact: &Jid, io: &mut Io<'_>) {
        if self.engine.blocks(account, contact, io) {
            // It has seen them leave.
            return;
        }
        self.show_clients(transaction, account, PresenceType::Unavailable, contact, io);
        for place in self.engine.sessions.of_account(account.as_str()).to_vec() {
            let shown = self
                .engine
                .take_back(transaction, place, |shown| blocking::covers(contact, shown), io);
            let is_available = self
                .engine
                .sessions
                .get(place)
                .is_some_and(|session| session.presence.is_some());
            let to = if is_available { vec![contact.clone()] } else { shown };
            self.engine.leave(transaction, place, to, io);
        }
    }
}
