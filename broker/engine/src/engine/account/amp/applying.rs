//! Evaluation of a message's AMP rules in its recipient's account (XEP-0079).

use std::sync::Arc;

use super::rules::Rule;
use crate::devices::Cause;
use crate::engine::account::amp::{self, Action, Fate, Moment, Rules};
use crate::engine::account::delivery::Disposition;
use crate::engine::{Engine, Hooks, Io, Router, SessionIndex, Transaction};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Engine {
    /// The replies to the sender if the rules stop a message; `None` if it goes on.
    ///
    /// A notification is sent once, or twice if a leader dies between it and the message.
    pub(crate) fn ruled(
        &mut self,
        transaction: &mut Transaction,
        to: &Jid,
        stanza: &Stanza,
        disposition: &Disposition<SessionIndex>,
        io: &mut Io<'_>,
    ) -> Option<Vec<Arc<Stanza>>> {
        let rules = Rules::of(stanza)?;
        if !self.is_seen_by(&to.to_bare(), stanza.from.as_ref(), io)
            && let Some(refusal) = amp::refusal_to_strangers(stanza, &rules)
        {
            return Some(vec![Arc::new(refusal)]);
        }
        let fate = match disposition {
            Disposition::Deliver(indexes) => Fate::Direct {
                exact: indexes.iter().any(|index| self.is_at(*index, to)),
            },
            Disposition::Store => Fate::Stored,
            Disposition::Bounce(_) | Disposition::Ignore => Fate::Nowhere,
        };
        let rule = rules.met(moment(fate, to, io))?;
        if rule.action != Action::Notify {
            self.report_stopped(stanza, io);
            return Some(amp::reply(stanza, rule).map(Arc::new).into_iter().collect());
        }
        self.apply_rule(transaction, stanza, rule, io);
        None
    }

    fn is_at(&self, index: SessionIndex, to: &Jid) -> bool {
        let session = self.sessions.get(index);
        session.is_some_and(|session| session.full.as_str() == to.as_str())
    }

    /// Applies the rules to a message that a resource did not get and that is about to be stored. Returns whether they
    /// forbid storing it.
    pub(crate) fn may_not_be_stored(
        &mut self,
        transaction: &mut Transaction,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> bool {
        let (Some(rules), Some(to)) = (Rules::of(stanza), stanza.to.as_ref()) else {
            return false;
        };
        let rule = rules.met(moment(Fate::Stored, to, io));
        rule.is_some_and(|rule| self.apply_rule(transaction, stanza, rule, io))
    }

    /// Applies the rules to a message that has waited and is about to be delivered. Returns whether it has expired and
    /// must be dropped.
    pub(crate) fn is_expired_by_rule(
        &mut self,
        transaction: &mut Transaction,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> bool {
        let Some(rules) = Rules::of(stanza) else { return false };
        let rule = rules.expired(io.now);
        rule.is_some_and(|rule| self.apply_rule(transaction, stanza, rule, io))
    }

    /// Sends the reply to a rule that is met, and returns whether the rule stops the message.
    fn apply_rule(&mut self, transaction: &mut Transaction, stanza: &Stanza, rule: &Rule, io: &mut Io<'_>) -> bool {
        if let Some(reply) = amp::reply(stanza, rule) {
            self.durably(transaction, Arc::new(reply), io);
        }
        let is_stopped = rule.action != Action::Notify;
        if is_stopped {
            self.report_stopped(stanza, io);
        }
        is_stopped
    }

    fn report_stopped(&self, stanza: &Stanza, io: &mut Io<'_>) {
        let why = match Rules::of(stanza).is_some_and(|rules| rules.expired(io.now).is_some()) {
            true => (Cause::Expired, "its sender has set an expiry"),
            false => (
                Cause::NoRecipient,
                "a delivery rule of its sender has stopped it (XEP-0079)",
            ),
        };
        if let Some(to) = &stanza.to {
            self.report_undelivered(stanza, to, why, io);
        }
    }
}

impl<H: Hooks> Router<'_, H> {
    /// Refuses a stanza that has no route. The rules of a message may replace the error or add a notification.
    pub(crate) fn refuse_unroutable(
        &mut self,
        index: SessionIndex,
        frame: u64,
        stanza: &Stanza,
        error: &StanzaError,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index).map(|session| session.id) else {
            return;
        };
        let rules = Rules::of(stanza);
        let rule = rules
            .as_ref()
            .zip(stanza.to.as_ref())
            .and_then(|(rules, to)| rules.met(moment(Fate::Nowhere, to, io)));
        let mut replies: Vec<Stanza> = rule.and_then(|rule| amp::reply(stanza, rule)).into_iter().collect();
        if rule.is_none_or(|rule| rule.action == Action::Notify) {
            replies.extend(stanza.error(error));
        }
        self.answered(session, frame, replies.into_iter().map(Arc::new).collect(), io);
    }
}

fn moment(fate: Fate, to: &Jid, io: &Io<'_>) -> Moment {
    Moment {
        fate,
        to_resource: to.resource().is_some(),
        now: io.now,
    }
}
