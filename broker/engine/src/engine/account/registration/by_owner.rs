//! Registration, password change and removal by an account's owner (XEP-0077). The edge has derived the keys: a shard
//! never sees a password.

use std::sync::Arc;

use super::Registrar;
use crate::engine::account::management::{AccountRow, key};
use crate::engine::account::registration;
use crate::engine::hooks::{Cause, ClientIndex, Clients};
use crate::engine::lifecycle::endings::{Ending, Subject};
use crate::engine::session::Receipt;
use crate::engine::shards::revocations::fleet_timed_out;
use crate::engine::{Administered, Awake, Effect, Event, Hooks, Io, Output, SessionIndex, Transaction, shared::owners};
use crate::link::{Conn, EdgeId, FrameId, SessionId, ToEdge};
use crate::rows::unreadable;
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::sasl::{ScramKeys, is_anonymous};
use heronry_xmpp::stanza::{IqType, Kind, Stanza, StanzaError};
use heronry_xmpp::stream::StreamError;

/// Whether a request removes the requester's account (XEP-0077 §3.2).
pub(crate) fn is_removal(from: &FullJid, request: &Stanza) -> bool {
    request.kind == Kind::Iq(IqType::Set)
        && registration::is_request(request)
        && registration::is_for_server_of(&from.bare(), request)
        && registration::asks_for_removal(request)
}

/// An owner's request that is allowed, and that ends the account's MQTT clients.
#[derive(Debug)]
pub struct OwnersChange {
    account: Awake<BareJid>,
    /// That of the account's credentials when the change began; `None` while it waits for an earlier one.
    version: Option<u64>,
    id: FrameId,
    request: Stanza,
    /// Those of a new password; `None` removes the account.
    keys: Option<Vec<ScramKeys>>,
}

impl<H: Hooks> Registrar<'_, H> {
    /// XEP-0077 §3.1: creates an account for an unauthenticated client.
    pub(crate) fn register(
        &mut self,
        edge: EdgeId,
        conn: Conn,
        account: &BareJid,
        keys: &[ScramKeys],
        io: &mut Io<'_>,
    ) {
        let mut transaction = Transaction::of(account);
        let result = self.make_account(&mut transaction, account, keys, io);
        io.out.push(Output::Count(match &result {
            Ok(()) => Event::Account("registered"),
            Err(error) => Event::Refused(error.condition.name()),
        }));
        transaction.to_edge(edge, ToEdge::Registered { conn, result });
        self.router().finish(transaction, io);
    }

    fn make_account(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        keys: &[ScramKeys],
        io: &mut Io<'_>,
    ) -> Result<(), StanzaError> {
        if !self.engine.config.registration || !self.engine.config.admits(account.domain()) {
            return Err(StanzaError::service_unavailable());
        }
        if account.local().is_none() || is_anonymous(account) || keys.is_empty() {
            return Err(StanzaError::not_acceptable());
        }
        match self.engine.account(account, io) {
            // Type wait: the account may be in the backup that is being restored.
            Ok(_) if self.engine.is_closed(account.domain()) => Err(StanzaError::recipient_unavailable()),
            Ok(None) if self.engine.is_reserved(account, io) => Err(StanzaError::conflict()),
            Ok(None) => {
                let at = self.engine.stamp(io);
                transaction.put(key(account), &AccountRow::new(at.0, at.0, keys));
                Ok(())
            }
            // Salts are random, so equal keys mean a repeat of a request that was executed in an earlier term.
            Ok(Some(row)) if row.has(keys) => Ok(()),
            Ok(Some(_)) => Err(StanzaError::conflict()),
            Err(error) => Err(unreadable(error)),
        }
    }

    /// XEP-0077 §3.3: replaces the account's keys. Its other sessions end, because the old password may have been
    /// compromised.
    pub(crate) fn change_password(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        stanza: &Stanza,
        keys: &[ScramKeys],
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let repeat = repeat || session.inbound.is_repeat(frame);
        let is_granted = session.identity.grant().is_some();
        let (id, account) = (session.frame_id(frame), session.full.bare());
        let is_fleet = self.hooks.client_index().is_fleet(account.as_str());
        if is_fleet && repeat && self.engine.executed(&account, id.session, frame, io).is_some() {
            return self.answer_after_fleet(Transaction::of(&account), id.session, frame, stanza, io);
        }
        if repeat && self.engine.answer_again(index, frame, &account, io) {
            return;
        }
        let allowed = match self.engine.account(&account, io) {
            // A password would outlive the token, or the consent of the hook.
            Ok(Some(row)) if is_granted || !row.has_password() => {
                Err(StanzaError::not_allowed().with_text("this login cannot set a password"))
            }
            Ok(Some(_)) if self.engine.config.registration && !keys.is_empty() => Ok(()),
            Ok(Some(_)) => Err(StanzaError::service_unavailable()),
            Ok(None) => Err(StanzaError::registration_required()),
            Err(error) => Err(unreadable(error)),
        };
        match allowed {
            Ok(()) => self.begin_change(index, frame, stanza, Some(keys.to_vec()), io),
            Err(error) => self.engine.bounce(index, frame, stanza, error, io),
        }
    }

    /// Makes a change at once, or when the account's many clients have ended in slices.
    fn begin_change(
        &mut self,
        index: SessionIndex,
        frame: u64,
        request: &Stanza,
        keys: Option<Vec<ScramKeys>>,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (id, account) = (session.frame_id(frame), session.account());
        let cause = keys
            .as_ref()
            .map_or(Cause::Removed, |_| Cause::Expelled("password-changed"));
        let mut change = Box::new(OwnersChange {
            account: account.clone(),
            version: None,
            id,
            request: request.clone(),
            keys,
        });
        if self.engine.is_closing(account.as_str()) {
            return self
                .engine
                .queue_endings([(Subject::Session(id.session), Ending::ByOwner(change))]);
        }
        let row = self.engine.account(&account, io).ok().flatten();
        change.version = Some(row.map_or(0, |row| row.version));
        let are_many = self.router().clients().are_many(account.as_str(), cause, io);
        match are_many {
            true => self
                .router()
                .end_clients_first(Ending::ByOwner(change), &[account.as_str()], cause, io),
            false => self.continue_change(&change, io),
        }
    }

    /// Goes on with a change. One that has begun is made even if its session has ended, unless the credentials have changed.
    pub(crate) fn continue_change(&mut self, change: &OwnersChange, io: &mut Io<'_>) {
        let (index, frame, request) = (
            self.engine.sessions.find(change.id.session),
            change.id.frame,
            &change.request,
        );
        let row = self.engine.account(&change.account, io).ok().flatten();
        match (
            row.filter(|row| Some(row.version) == change.version),
            &change.keys,
            index,
        ) {
            (Some(row), Some(keys), _) => self.replace_keys(index, change, row, keys, io),
            (Some(_), None, _) => self.remove_account(index, change, io),
            (None, _, None) => {}
            (None, _, Some(index)) if change.version.is_some() => {
                self.engine
                    .bounce(index, frame, request, StanzaError::internal_server_error(), io);
            }
            (None, Some(keys), Some(index)) => self.change_password(index, frame, true, request, keys, io),
            (None, None, Some(index)) => self.remove_own(index, frame, request, io),
        }
    }

    fn replace_keys(
        &mut self,
        index: Option<SessionIndex>,
        change: &OwnersChange,
        row: AccountRow,
        keys: &[ScramKeys],
        io: &mut Io<'_>,
    ) {
        let (account, id, stanza) = (&change.account, change.id, &change.request);
        let at = self.engine.stamp(io);
        let mut transaction = Transaction::of(account);
        transaction.put(key(account), &row.with_keys(at.0, keys));
        self.router()
            .clients()
            .expel(&mut transaction, account, "password-changed", io);
        for other in self.engine.sessions.of_account(account).to_vec() {
            if Some(other) != index {
                self.engine
                    .expel(&mut transaction, other, StreamError::reset(), "password-changed", io);
            }
        }
        let reply = Arc::new(stanza.result(None));
        let replies = std::slice::from_ref(&reply);
        self.engine.note_executed(&mut transaction, account, id, replies, io);
        io.out.push(Output::Count(Event::Account("password-changed")));
        let Some(index) = index else {
            return self.router().finish(transaction, io);
        };
        if self.hooks.client_index().is_fleet(account.as_str()) {
            return self.answer_after_fleet(transaction, id.session, id.frame, stanza, io);
        }
        self.engine.answer_to(&mut transaction, index, id.frame, reply, io);
        transaction.cause(Effect::Done(id.session, id.frame));
        self.router().finish(transaction, io);
    }

    /// Ends a transaction, and answers its request when all shards have ended the account's MQTT clients.
    fn answer_after_fleet(
        &mut self,
        mut transaction: Transaction,
        session: SessionId,
        frame: u64,
        request: &Stanza,
        io: &mut Io<'_>,
    ) {
        let shard = self.engine.id;
        let receipt = Receipt { shard, session, frame };
        let answer = Effect::Answer(receipt, vec![Arc::new(request.result(None))]);
        self.engine
            .answer_after_all_effects(&mut transaction, answer, fleet_timed_out(receipt, request), io);
        self.router().finish(transaction, io);
    }

    /// XEP-0077 §3.2: removes the account with all its data. Its sessions end with `not-authorized`.
    pub(crate) fn remove_own(&mut self, index: SessionIndex, frame: u64, request: &Stanza, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (account, is_granted) = (session.full.bare(), session.identity.grant().is_some());
        // The next such login would make the account again, without the roles and attributes that restrict it.
        if is_granted || matches!(self.engine.account(&account, io), Ok(Some(row)) if !row.has_password()) {
            let error = StanzaError::not_allowed().with_text("this login cannot remove the account");
            return self.engine.bounce(index, frame, request, error, io);
        }
        if !registration::asks_for_nothing_else(request) {
            return self
                .engine
                .bounce(index, frame, request, StanzaError::bad_request(), io);
        }
        self.begin_change(index, frame, request, None, io);
    }

    fn remove_account(&mut self, index: Option<SessionIndex>, change: &OwnersChange, io: &mut Io<'_>) {
        let account = &change.account;
        let is_spread = self.router().is_spread(account, io);
        let mut transaction = Transaction::of(account);
        if let Some(index) = index {
            let reply = Arc::new(change.request.result(None));
            self.engine
                .answer_to(&mut transaction, index, change.id.frame, reply, io);
        }
        if self.router().remove(&mut transaction, account, io) == Administered::Done {
            io.out.push(Output::Count(Event::Account("removed")));
        }
        // The answer and the end of the stream wait until all shards have ended the account's MQTT clients, and the
        // rights by its things and of its aggregators.
        let waits = is_spread || self.engine.shares_owners();
        let is_held = |effect: &mut Effect| waits && matches!(effect, Effect::Edge(..));
        for effect in transaction.effects.extract_if(.., is_held).collect::<Vec<_>>() {
            if let Effect::Edge(edge, message) = &effect {
                let mut message = message.clone();
                if let ToEdge::Deliver { delivery, .. } = &mut message
                    && delivery.stanza.kind == Kind::Iq(IqType::Result)
                    && let Some(error) = change.request.error(&owners::unconfirmed())
                {
                    delivery.stanza = Arc::new(error.with_from(account));
                }
                let late = Effect::Edge(*edge, message);
                self.engine.answer_after_all_effects(&mut transaction, effect, late, io);
            }
        }
        self.router().finish(transaction, io);
    }
}
