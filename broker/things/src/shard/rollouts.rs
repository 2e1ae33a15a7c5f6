//! Rollouts in a shard: their effects and the requests of operators become evaluations.

use crate::rollouts;
use crate::rollouts::{jobs, requests};
use crate::{Result, ThingsService};
use heronry_broker_engine::browse::Browsed;
use heronry_broker_engine::engine::Service as _;
use heronry_broker_engine::engine::{Io, Transaction};
use heronry_broker_engine::link::rollouts::RolloutEffect;
use heronry_broker_engine::rollouts::{Request, State, What};
use heronry_broker_engine::rows::unreadable;
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::iot::twin::service_of;

impl ThingsService<'_> {
    pub(super) fn rollout_proceeds(&mut self, transaction: &mut Transaction, effect: &RolloutEffect, io: &mut Io<'_>) {
        let home = BareJid::parse(&effect.home).map_err(unreadable);
        let done = home.and_then(|home| self.at_home(transaction, &home, io, |cx| rollouts::arrives(cx, effect)));
        if let Err(error) = done {
            tracing::error!(%error, rollout = effect.name, "a step of a rollout has failed");
        }
    }

    /// A thing has returned.
    pub(super) fn resume_jobs(&mut self, thing: &BareJid, io: &mut Io<'_>) {
        if let Err(error) = self.transact_at_home(thing, io, jobs::resume) {
            tracing::error!(%error, "a thing cannot ask for its turn in a rollout");
        }
    }

    pub(super) fn answer_about_rollouts(&mut self, ticket: u64, request: &Request, io: &mut Io<'_>) {
        let mut transaction = Transaction::of_shard();
        if let Some(found) = self.about_rollouts(&mut transaction, ticket, request, io).transpose() {
            self.engine.answer_browse(transaction, ticket, found, io);
        }
    }

    /// `None`: a scan answers.
    fn about_rollouts(
        &mut self,
        transaction: &mut Transaction,
        ticket: u64,
        request: &Request,
        io: &mut Io<'_>,
    ) -> Result<Option<Browsed>> {
        let Request { domain, name, what } = request;
        let refusal = |text: &str| StanzaError::service_unavailable().with_text(text);
        let service = service_of(domain).filter(|service| Self::has(self.engine.config(), &service.into()));
        let service = service.ok_or_else(|| refusal("the domain has no things service"))?;
        if self.engine.feature_level() < request.level() {
            return Err(refusal(&format!("that needs feature level {}", request.level())));
        }
        if let Some(What::Devices(page)) = what {
            let read = self.at_home(transaction, &service, io, |cx| requests::devices(cx, name, page))?;
            self.engine.browse_in_slices(ticket, Browsed::default(), io, read);
            return Ok(None);
        }
        if let Some(What::Jobs(device)) = what {
            let rollout_devices = self.at_home(transaction, &service, io, |cx| requests::jobs_of(cx, device))?;
            return Ok(Some(Browsed {
                rollout_devices,
                ..Browsed::default()
            }));
        }
        let rollouts = self.at_home(transaction, &service, io, |cx| match what {
            Some(What::List(())) => requests::list(cx),
            Some(What::Show(())) => requests::show(cx, name),
            Some(What::Create(plan)) => requests::create(cx, name, plan),
            Some(What::Become(state)) => requests::change(cx, name, State::try_from(*state).map_err(unreadable)?),
            Some(What::Retry(())) => requests::retry(cx, name),
            Some(What::Close(())) => requests::close(cx, name),
            Some(What::Devices(_) | What::Jobs(_)) | None => Err(StanzaError::feature_not_implemented()),
        })?;
        Ok(Some(Browsed {
            rollouts,
            ..Browsed::default()
        }))
    }
}
