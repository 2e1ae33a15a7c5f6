//! Delivery of subscription stanzas (RFC 6121 §3): the sender's half, a durable effect, the recipient's half.

use std::sync::Arc;

use crate::devices::Cause;
use crate::engine::account::subscription;
use crate::engine::account::subscription::states::Verb;
use crate::engine::hooks::Nodes;
use crate::engine::session::Receipt;
use crate::engine::stanzas::frames::revocation_timed_out;
use crate::engine::{Awake, Effect, Engine, Hooks, Io, RefusalReason, Router, SessionIndex, Transaction};
use crate::feature::{Consequence, Context};
use crate::rows::EvaluationRows;
use heronry_rows::Write;
use heronry_xmpp::jid::{BareJid, Jid};
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl<H: Hooks> Router<'_, H> {
    /// Evaluates a subscription stanza that a device sends to another account.
    #[expect(clippy::too_many_arguments, reason = "which frame, and what is in it")]
    pub(crate) fn subscription_sent(
        &mut self,
        index: SessionIndex,
        frame: u64,
        repeat: bool,
        verb: Verb,
        other: &BareJid,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) {
        let Some(session) = self.engine.sessions.get(index) else {
            return;
        };
        let (id, sent, account) = (session.id, session.frame_id(frame), session.account());
        let mut transaction = Transaction::of(&account);
        let receipt = Receipt {
            shard: self.engine.id,
            session: id,
            frame,
        };
        let done = || Effect::Answer(receipt, Vec::new());
        // Its count confirms a revocation, unless an error comes first.
        let late = || match verb {
            Verb::Unsubscribed => revocation_timed_out(receipt, stanza),
            _ => done(),
        };
        if repeat && *account != *other && self.engine.executed(&account, id, frame, io).is_some() {
            // The former leader may not have had the confirmation that all pubsub nodes know of the change.
            self.engine
                .answer_after_all_effects(&mut transaction, done(), late(), io);
            return self.finish(transaction, io);
        }
        if *account == *other {
            transaction.cause(Effect::Done(id, frame));
            return self.finish(transaction, io);
        }
        let origin = Jid::from(&session.full);
        let result = self.engine.in_account(&account, &origin, io, |context| {
            subscription::sent(context, verb, other, stanza)
        });
        match result {
            Ok((writes, consequences)) => {
                if !writes.is_empty() {
                    transaction.writes = writes;
                    self.engine.note_executed(&mut transaction, &account, sent, &[], io);
                }
                let is_open = verb == Verb::Unsubscribed && self.engine.has_open_revocations(&transaction, io);
                let waits = is_open || self.nodes().lose_access(&account, &consequences, io);
                self.carry_out(&mut transaction, &account, Some(index), consequences, io);
                if waits {
                    self.engine
                        .answer_after_open_revocations(&mut transaction, done(), late());
                } else {
                    transaction.cause(Effect::Done(id, frame));
                }
                self.finish(transaction, io);
            }
            Err(error) => {
                io.count_refusal(RefusalReason::Subscription);
                self.engine.bounce(index, frame, stanza, error, io);
            }
        }
    }

    /// Evaluates a subscription stanza for a local account, in the transaction that notes the durable effect.
    pub(crate) fn subscription_arrives(
        &mut self,
        transaction: &mut Transaction,
        account: &Awake<BareJid>,
        verb: Verb,
        stanza: &Arc<Stanza>,
        io: &mut Io<'_>,
    ) {
        let Some(from) = stanza.from.clone() else { return };
        let is_blocked = self.engine.blocks(account, &from, io);
        // A cancellation ends the subscription even if its sender is blocked (§3).
        let ends = matches!(verb, Verb::Unsubscribe | Verb::Unsubscribed);
        // §8.5.1, XEP-0191 §3.3: to an unknown account and to one that blocks the sender alike, nothing happens.
        if !self.engine.account_exists(account, io) || (is_blocked && !ends) {
            if verb == Verb::Subscribe {
                self.engine
                    .report_undelivered(stanza, &Jid::from(account), (Cause::Blocked, ""), io);
            }
            return;
        }
        let other = from.to_bare();
        let result = self.engine.in_account(account, &from, io, |context| {
            subscription::received(context, verb, &other, stanza)
        });
        match result {
            Ok((writes, mut consequences)) => {
                if is_blocked {
                    consequences.retain(|consequence| !matches!(consequence, Consequence::Deliver(..)));
                }
                transaction.writes.extend(writes);
                self.carry_out(transaction, account, None, consequences, io);
            }
            Err(error) => {
                io.count_refusal(RefusalReason::SubscriptionRequests);
                let text = error
                    .text
                    .as_deref()
                    .unwrap_or("limits.shard.subscription_requests_max");
                let why = (Cause::of_stanza_error(&error), text);
                self.engine.report_undelivered(stanza, &Jid::from(account), why, io);
            }
        }
    }
}

impl Engine {
    /// Runs an evaluation in an account, and returns its writes and consequences.
    pub(crate) fn in_account(
        &mut self,
        account: &Awake<BareJid>,
        origin: &Jid,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Context<'_>) -> Result<(), StanzaError>,
    ) -> Result<(Vec<Write>, Vec<Consequence>), StanzaError> {
        let now = self.stamp(io);
        let config = Arc::clone(&self.config);
        let rows = self.overlay.over(io.rows);
        let own = account.own(origin).and_then(|own| self.sessions.addressed(own));
        let session = own.and_then(|index| self.sessions.get(index));
        let mut context = Context {
            identity: session.map(|session| session.identity.clone()).unwrap_or_default(),
            origin,
            account,
            now,
            config: &config,
            feature_level: self.feature_level,
            services: self.services,
            rows: EvaluationRows::new(&rows),
            random: &mut *io.random,
            consequences: Vec::new(),
        };
        evaluate(&mut context)?;
        Ok((context.rows.into_writes(), context.consequences))
    }
}
