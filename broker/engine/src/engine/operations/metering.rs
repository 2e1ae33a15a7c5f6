//! Metering: what the engine tells the shard's [`Meter`], and the messages that a full domain refuses.

use super::scans::Asked;
use crate::engine::account::delivery::Disposition;
use crate::engine::account::stored::is_storable;
use crate::engine::hooks::Archives as _;
use crate::engine::session::Session;
use crate::engine::{Engine, Hooks, Io, Router, SessionIndex, Transaction};
use crate::quotas::{Meter, Quota};
use heronry_xmpp::jid::BareJid;
use heronry_xmpp::stanza::{Stanza, StanzaError};

impl Engine {
    /// The usage and the quotas of domains.
    #[inline]
    pub fn meter(&self) -> &Meter {
        &self.meter
    }
}

impl<H: Hooks> Router<'_, H> {
    pub(crate) fn begin_metering(&mut self, io: &Io<'_>) {
        let engine = &mut *self.engine;
        let rows = engine.overlay.over(io.rows);
        engine.meter.begin_term(&engine.config, engine.id, &rows);
    }

    /// Starts the survey that is due, once all earlier batches are committed.
    pub(crate) fn tick_meter(&mut self, io: &mut Io<'_>) {
        let engine = &mut *self.engine;
        // Without tenants no quota waits for the figures.
        if engine.overload.is_in_lull && engine.config.tenants.is_empty() {
            return;
        }
        if let Some(survey) = engine.meter.tick(&engine.config, engine.restoring, io) {
            let mut transaction = Transaction::of_shard();
            transaction.cause(Asked::survey(survey));
            engine.finish(transaction, io);
        }
    }

    /// Ends a step.
    pub fn settle_meter(&mut self) {
        let engine = &mut *self.engine;
        // Sessions that are loaded ahead still count at their leader.
        if !engine.is_loading() {
            engine.meter.settle([
                &mut engine.sessions.tally,
                &mut engine.mqtt_index.tally,
                self.hooks.tally(),
            ]);
        }
    }

    /// Takes a place for a connection of this account.
    pub(crate) fn take_connection(&self, account: &BareJid, io: &mut Io<'_>) -> Result<(), StanzaError> {
        let taken = self.engine.meter.take_connection(&self.engine.config, account.as_str());
        taken.map_err(|quota| io.refuse_for(quota))
    }

    /// The refusal of a message that its sender's archive has no room for.
    pub(crate) fn refusal_to_send(&self, sender: &Session, stanza: &Stanza, io: &mut Io<'_>) -> Option<StanzaError> {
        let is_refused = self.is_full(sender.full.bare_str(), stanza) && self.is_archived(sender, stanza);
        is_refused.then(|| io.refuse_for(Quota::StoredBytes))
    }

    /// The refusal of a message that its recipient would have to store, queue or archive.
    pub(crate) fn refusal_to_receive(
        &self,
        account: &BareJid,
        disposition: &Disposition<SessionIndex>,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> Option<StanzaError> {
        let keeps =
            |session: &Session| !session.is_attached() || session.has_inbox() || self.is_archived(session, stanza);
        let is_refused = self.is_full(account.as_str(), stanza)
            && match disposition {
                Disposition::Store => true,
                Disposition::Deliver(indexes) => indexes.iter().all(|index| self.engine.sessions.is(*index, keeps)),
                Disposition::Bounce(_) | Disposition::Ignore => false,
            };
        is_refused.then(|| io.refuse_for(Quota::StoredBytes))
    }

    fn is_full(&self, account: &str, stanza: &Stanza) -> bool {
        self.engine.meter.is_full(&self.engine.config, account) && stanza.kind.is_message() && is_storable(stanza)
    }

    fn is_archived(&self, session: &Session, stanza: &Stanza) -> bool {
        H::Archives::archives(self.engine, session.full.domain(), session.uses, stanza)
    }
}

impl Io<'_> {
    /// Counts a refusal for a quota, and returns its error.
    pub fn refuse_for(&mut self, quota: Quota) -> StanzaError {
        self.count_refusal(quota.refusal());
        quota.error()
    }
}
