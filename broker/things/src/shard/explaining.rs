//! What the owner of a thing adds to an operator's explanation of a topic of its shadow.

use super::ThingsService;
use crate::bridge::state;
use crate::evaluation::Evaluation;
use heronry_broker_engine::engine::Io;
use heronry_broker_engine::engine::rights::{Audience, Denial, Explained, ReadCheck, Target, check_read, may_write};
use heronry_broker_engine::policy::Action;
use heronry_broker_pubsub::topic::things::ShadowTopic;
use heronry_xmpp::jid::{self, BareJid, Jid};

impl ThingsService<'_> {
    /// See [`Service::explain`](heronry_broker_engine::engine::Service::explain).
    pub(super) fn explain_by_owner(&self, attempt: &mut Explained<'_>, io: &Io<'_>) -> Result<(), Denial> {
        let config = self.engine.config();
        let (service, topic) = attempt.topic.split_once('/').unwrap_or_default();
        let shadow = ShadowTopic::of(self.engine, topic);
        let thing = shadow.and_then(|shadow| shadow.account(config.domain_of(service)?));
        let (Some((shadow, thing)), Ok(account)) = (shadow.zip(thing), BareJid::parse(attempt.party.account())) else {
            return Ok(());
        };
        if config.shard_of(thing.as_str()) != self.engine.id() {
            attempt.further_slots.push(jid::slot(thing.as_str()));
            return Ok(());
        }
        let (address, is_reading) = (Jid::from(&thing), attempt.action == Action::Subscribe);
        // Looking at rules makes no id.
        let (rows, mut no_random) = (self.engine.rows(io), |_: &mut [u8]| {});
        let cx = Evaluation::new(self.engine, &rows, thing, io.now.0, &mut no_random);
        let allows = state::allows_at_shadow(&cx, shadow, &account, is_reading).map_err(|_| Denial::Unreadable)?;
        let facts = self.engine.facts(io);
        if !is_reading {
            return may_write(&facts, &attempt.party, (), &Target::Thing(&address, allows)).map(drop);
        }
        check_read(&facts, &attempt.party, ReadCheck::Audience(Audience::Owner(allows)))
    }
}
