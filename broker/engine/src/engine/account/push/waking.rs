//! Waking: selects the registrations that are notified of a stanza. A registration belongs to the resource that enabled
//! it.
//!
//! | the resource has | it is notified of |
//! |---|---|
//! | an active session | what the session has not acknowledged when it loses its socket |
//! | a detached (XEP-0198) or inactive (XEP-0352) session | what the session is given, and what is stored |
//! | no session | what is stored or archived, and what only sleeping sessions are given |

use std::sync::Arc;

use super::Pushes;
use super::reason::Reason;
use super::rows::RegistrationRow;
use crate::engine::account::stored::is_result;
use crate::engine::session::Session;
use crate::engine::{Awake, Config, Io, SessionIndex, Transaction};
use crate::policy::{Label, Level};
use heronry_rows::Timestamp;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::Stanza;
use heronry_xmpp::xep::push;

impl Session {
    /// Whether its account has registrations, and its device is not expected to read.
    pub(crate) fn needs_waking(&self) -> bool {
        self.uses.push && (!self.is_attached() || self.flags.as_ref().is_some_and(|flags| flags.inactive))
    }
}

impl Pushes<'_> {
    /// Wakes a session that is given a stanza. Returns whether a registration was notified.
    pub(crate) fn wake_session(
        &mut self,
        transaction: &mut Transaction,
        index: SessionIndex,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> bool {
        let writes = transaction.writes.len();
        if let Some(session) = self.engine.sessions.get(index).filter(|session| session.needs_waking()) {
            let full = session.full.clone();
            self.wake(transaction, &full.bare(), stanza, io, |_, registration| {
                registration.resource == full.resource()
            });
        }
        transaction.writes.len() > writes
    }

    /// Notifies the registrations without a session of a message that the account has accepted for the sessions at
    /// `indexes`.
    pub(crate) fn wake_absent(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        indexes: &[SessionIndex],
        (stanza, is_archived): (&Stanza, bool),
        io: &mut Io<'_>,
    ) {
        self.heed_push_service(transaction, account, stanza, io);
        let sleeps = |index: &SessionIndex| self.engine.sessions.get(*index).is_some_and(Session::needs_waking);
        if is_archived || indexes.iter().all(sleeps) {
            self.wake(transaction, account, stanza, io, |pushes, registration| {
                pushes.registered_session(account, registration).is_none()
            });
        }
    }

    /// Notifies registrations of a message that is stored because no session could take it.
    pub fn wake_for_stored(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) {
        if self.engine.uses(account, io).is_some_and(|uses| uses.push) {
            self.heed_push_service(transaction, account, stanza, io);
            self.wake(transaction, account, stanza, io, |pushes, registration| {
                pushes
                    .registered_session(account, registration)
                    .is_none_or(Session::needs_waking)
            });
        }
    }

    /// Notifies the registrations of a session that is about to lose its socket: its device may not have read the
    /// unacknowledged stanzas.
    pub(crate) fn wake_for_unconfirmed(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index).filter(|session| session.uses.push) else {
            return;
        };
        let (full, account) = (session.full.clone(), session.full.bare());
        let reason = |(at, stanza): (Timestamp, Arc<Stanza>)| Some((at.0, reason_of(&stanza, self.engine.config())?));
        let reasons: Vec<(u64, Reason)> = session.outbound.unconfirmed(&full).filter_map(reason).collect();
        self.change_registrations(transaction, &account, io, |pushes, transaction, registrations, io| {
            let is_own = |registration: &&mut RegistrationRow| registration.resource == full.resource();
            for registration in registrations.iter_mut().filter(is_own) {
                let news = reasons.iter().filter(|(at, _)| *at > registration.notified_at);
                let news: Vec<&Reason> = news.map(|(_, reason)| reason).collect();
                pushes.notify_registration(transaction, &account, registration, &news, io);
            }
        });
    }

    /// Takes the edge's report of whether a device is inactive (XEP-0352). Only accounts with registrations keep the
    /// flag.
    pub(crate) fn client_state(&mut self, index: SessionIndex, inactive: bool, io: &mut Io<'_>) {
        let changes = |session: &&Session| session.uses.push && session.needs_waking() != inactive;
        let Some(session) = self.engine.sessions.get(index).filter(changes) else {
            return;
        };
        let mut transaction = Transaction::of(&session.full.bare());
        match inactive {
            true => self
                .engine
                .remember(&mut transaction, index, |flags| flags.inactive = true),
            false => self.note_awake(&mut transaction, index, io),
        }
        self.engine.finish(transaction, io);
    }

    /// A device has bound or resumed a session, or is active again: counts begin anew, and notifications are not
    /// repeated.
    pub(crate) fn note_awake(&mut self, transaction: &mut Transaction, index: SessionIndex, io: &mut Io<'_>) {
        let Some(session) = self.engine.sessions.get(index).filter(|session| session.uses.push) else {
            return;
        };
        let (full, account) = (session.full.clone(), session.account());
        self.engine.remember(transaction, index, |flags| flags.inactive = false);
        self.change_registrations(transaction, &account, io, |pushes, _, registrations, _| {
            for registration in registrations {
                // The device may have come back as another resource.
                let session = pushes.registered_session(&account, registration);
                if session.is_none_or(|session| session.full == full) {
                    registration.count = 0;
                    registration.notification.clear();
                }
            }
        });
    }

    /// XEP-0357 §8: removes the registration that a message of its push service ends.
    fn heed_push_service(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        message: &Stanza,
        io: &mut Io<'_>,
    ) {
        let (Some(service), node @ Some(_)) = (&message.from, push::disabled_node(message)) else {
            return;
        };
        self.change_registrations(transaction, account, io, |_, _, registrations, _| {
            registrations.retain(|registration| registration.service != service.as_str() || registration.node != node);
        });
    }

    fn wake(
        &mut self,
        transaction: &mut Transaction,
        account: &BareJid,
        stanza: &Stanza,
        io: &mut Io<'_>,
        is_concerned: impl Fn(&Self, &RegistrationRow) -> bool,
    ) {
        let Some(reason) = reason_of(stanza, self.engine.config()) else {
            return;
        };
        self.change_registrations(transaction, account, io, |pushes, transaction, registrations, io| {
            for registration in registrations {
                if is_concerned(pushes, registration) {
                    pushes.notify_registration(transaction, account, registration, &[&reason], io);
                }
            }
        });
    }

    fn registered_session(&self, account: &Awake<BareJid>, registration: &RegistrationRow) -> Option<&Session> {
        let sessions = &self.engine.sessions;
        sessions.get(sessions.of_resource(account, &registration.resource)?)
    }
}

/// As [`Reason::of`], except for results that the client has requested and for the message that ends a registration.
fn reason_of(stanza: &Stanza, config: &Config) -> Option<Reason> {
    if is_result(stanza) || push::disabled_node(stanza).is_some() {
        return None;
    }
    let mut reason = Reason::of(stanza)?;
    // A summary has no security label, and leaves the domain.
    if Label::of(stanza, None, config).is_some_and(|label| label.level > Level::LOWEST) {
        reason.body.iter_mut().for_each(String::clear);
    }
    Some(reason)
}
