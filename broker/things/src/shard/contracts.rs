//! Steps of contracts in the shard of their things.

use crate::evaluation::Evaluation;
use crate::provisioning::contracts;
use crate::{Result, ThingsService};
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::Durable;
use heronry_broker_engine::link::trust::{Checked, Step, TrustEffect};
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::xep::trust::provider_of;

impl ThingsService<'_> {
    /// Carries out a step, and returns whether it was one for things.
    pub(super) fn contract_proceeds(
        &mut self,
        transaction: &mut Transaction,
        effect: &TrustEffect,
        io: &mut Io<'_>,
    ) -> bool {
        let log = |error| tracing::error!(%error, "a step of a contract has failed at a thing");
        match &effect.step {
            Some(Step::CheckThings(check)) => {
                let objection = check.grant.things.iter().find_map(|thing| {
                    let objection = self.at_thing(transaction, thing, io, |cx| contracts::objection(cx, &check.grant));
                    objection.unwrap_or_else(|error| Some(format!("{thing} cannot be checked: {error}")))
                });
                let waiting = check.waiting;
                self.send_step(
                    transaction,
                    effect.provider.clone(),
                    Step::Checked(Checked {
                        waiting,
                        objection,
                        missing: None,
                    }),
                    io,
                );
            }
            Some(Step::Things(change)) => {
                // Each has a batch of its own, as it may be announced to all shards. A repeat changes nothing.
                for thing in change.things.iter().filter_map(|thing| BareJid::parse(thing).ok()) {
                    self.transact_at_home(&thing, io, |cx| contracts::change(cx, change))
                        .unwrap_or_else(log);
                }
            }
            Some(Step::Counted(use_)) => {
                self.at_thing(transaction, &use_.thing, io, |cx| contracts::counted(cx, use_))
                    .unwrap_or_else(log);
            }
            _ => return false,
        }
        true
    }

    /// Sends a step to the provider of a thing's domain.
    pub(super) fn tell_provider(
        &mut self,
        transaction: &mut Transaction,
        thing: &BareJid,
        step: Step,
        io: &mut Io<'_>,
    ) {
        if let Some(provider) = provider_of(thing.domain()) {
            self.send_step(transaction, provider.to_string(), step, io);
        }
    }

    fn send_step(&mut self, transaction: &mut Transaction, provider: String, step: Step, io: &mut Io<'_>) {
        let (to, step) = (self.engine.config().shard_of(&provider), Some(step));
        let effect = Durable::Trust(Box::new(TrustEffect { provider, step }));
        self.engine.enqueue_effect(transaction, to, effect, io);
    }

    fn at_thing<T>(
        &mut self,
        transaction: &mut Transaction,
        thing: &str,
        io: &mut Io<'_>,
        evaluate: impl FnOnce(&mut Evaluation<'_>) -> Result<T>,
    ) -> Result<T> {
        self.at_home(transaction, &BareJid::parse(thing).map_err(unreadable)?, io, evaluate)
    }
}
