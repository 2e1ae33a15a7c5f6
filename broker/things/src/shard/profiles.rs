//! Profiles in a shard: what MQTT asks and tells the service about the clients of an account.

use std::collections::BTreeMap;

use super::{Task, ThingsService};
use crate::bridge::commanded;
use crate::device::DeviceRow;
use crate::evaluation::Evaluation;
use crate::profiles;
use heronry_broker_engine::engine::rights::{Denial, Explained, WritePermit};
use heronry_broker_engine::engine::{Effect, Engine, Io, Transaction};
use heronry_broker_engine::link::ShardId;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::things::Commanded;
use heronry_broker_engine::link::retained::{Query, RetainedEffect, RetainedValue, Step};
use heronry_broker_engine::policy::{Action, Subject};
use heronry_broker_engine::rows::read_row;
use heronry_broker_engine::tables::{Table, account_key};
use heronry_broker_engine::topic_index::is_wild;
use heronry_xmpp::jid::{self, BareJid, local_account};

/// A message of an account with a profile, on its way to the twin within one step.
#[derive(Debug)]
pub struct ProfilePublish {
    account: String,
    message: Message,
    /// For a value that was retained earlier: as in [`RetainedValue`], its time and whether it is imported.
    retained: Option<(u64, bool)>,
}

impl ProfilePublish {
    /// What a client has published, and may copy into the twin of its account.
    pub fn new(permit: WritePermit<'_, &Message>) -> Self {
        Self {
            account: Subject::at(permit.account(), None).account.to_owned(),
            message: permit.into_object().clone(),
            retained: None,
        }
    }

    /// As [`Self::new`], for a [`RetainedValue`].
    pub fn retained(permit: WritePermit<'_, &Message>, at: u64, is_imported: bool) -> Self {
        Self {
            retained: Some((at, is_imported)),
            ..Self::new(permit)
        }
    }
}

impl From<ProfilePublish> for Effect {
    fn from(publish: ProfilePublish) -> Self {
        Task::Profile(publish).into()
    }
}

impl ThingsService<'_> {
    /// Puts a message into its twin. What the twin has no room for is counted there, as the device cannot be told.
    pub(super) fn profile_publishes(&mut self, publish: &ProfilePublish, io: &mut Io<'_>) {
        let (Ok(home), message) = (BareJid::parse(&publish.account), &publish.message) else {
            return;
        };
        if self.engine.is_departing(home.as_str()) {
            return;
        }
        if let Some((at, is_imported)) = publish.retained {
            let value = RetainedValue {
                message: message.clone(),
                at,
                is_imported,
            };
            if let Err(error) = self.transact_at_home(&home, io, |cx| profiles::retained::read(cx, &value)) {
                tracing::error!(%error, "a retained value of a thing cannot be put into its twin");
            }
        } else if let Err(error) = self.transact_at_home(&home, io, |cx| profiles::published(cx, message, None)) {
            let problem = error.text.as_deref().unwrap_or_else(|| error.condition.name());
            let noted = self.transact_at_home(&home, io, |cx| profiles::published(cx, message, Some(problem)));
            let note = |cx: &mut Evaluation<'_>| profiles::note_unreadable(cx, &message.topic, &[problem.to_owned()]);
            if let Err(error) = noted.or_else(|_| self.transact_at_home(&home, io, note)) {
                tracing::error!(%error, "a message of a thing cannot be put into its twin");
            }
        }
    }

    /// Asks the shards that have the topics of these filters for a thing's retained values.
    pub(super) fn ask_for_retained(
        &mut self,
        transaction: &mut Transaction,
        thing: &BareJid,
        filters: &[String],
        io: &mut Io<'_>,
    ) {
        let config = self.engine.config();
        let Some(service) = config.pubsub_service_of(thing.domain()) else {
            return;
        };
        let mut queries = BTreeMap::<u16, Query>::new();
        for filter in filters.iter().map(|filter| format!("{service}/{filter}")) {
            let shards = match config.shard_of(&filter).0 {
                _ if is_wild(&filter) => 0..config.map.shards(),
                shard => shard..shard + 1,
            };
            shards.for_each(|shard| queries.entry(shard).or_default().filters.push(filter.clone()));
        }
        for (shard, query) in queries {
            let effect = RetainedEffect::durable(thing.as_str(), Step::Query(query));
            self.engine.enqueue_effect(transaction, ShardId(shard), effect, io);
        }
    }

    /// What the owner of a thing adds to an operator's explanation of a publish to one of its command topics.
    pub(super) fn explain_command(&self, attempt: &mut Explained<'_>, io: &Io<'_>) -> Result<(), Denial> {
        let config = self.engine.config();
        let (service, topic) = attempt.topic.split_once('/').unwrap_or_default();
        let name = config.things.commanded_name(topic);
        let name = name.filter(|_| attempt.action != Action::Subscribe);
        let home = name.and_then(|name| local_account(name, config.domain_of(service)?).ok());
        let (Some(home), Ok(publisher)) = (home, BareJid::parse(attempt.party.account())) else {
            return Ok(());
        };
        if config.shard_of(home.as_str()) != self.engine.id() {
            attempt.further_slots.push(jid::slot(home.as_str()));
            return Ok(());
        }
        command_denial(self.engine, home, &publisher, topic, io).map_or(Ok(()), Err)
    }
}

/// Whether an account of this shard has chosen a profile; `None` if its row cannot be read.
pub fn has_profile(engine: &Engine, account: &str, io: &Io<'_>) -> Option<bool> {
    let device = read_row::<DeviceRow>(&engine.rows(io), &account_key(Table::ThingDevice, account, &[]));
    Some(device.ok()?.is_some_and(|device| device.choice().is_some()))
}

/// Whether the owner of a thing with a profile allows it a message of another account, or a retained value.
pub fn thing_hears(engine: &Engine, account: &str, from: Option<&str>, topic: &str, io: &Io<'_>) -> bool {
    let hears = |cx: &mut Evaluation<'_>| {
        cx.proofs.is_of_any_session = true;
        profiles::hears(cx, from, topic)
    };
    BareJid::parse(account).is_ok_and(|home| look_at_home(engine, home, io, hears).unwrap_or_default())
}

/// Why an account of this shard would not get a publish, if it is a thing whose profile sends commands to that topic.
pub fn command_denial(
    engine: &Engine,
    thing: BareJid,
    publisher: &BareJid,
    topic: &str,
    io: &Io<'_>,
) -> Option<Denial> {
    look_at_home(engine, thing, io, |cx| profiles::command_denial(cx, publisher, topic))
        .unwrap_or(Some(Denial::Unreadable))
}

/// Whether the caller of a command for a thing of this shard still has the right to it.
pub fn may_still_command(engine: &Engine, command: &Commanded, io: &Io<'_>) -> bool {
    let is_allowed = |home| look_at_home(engine, home, io, |cx| commanded::is_allowed(cx, command));
    BareJid::parse(&command.thing).is_ok_and(|home| is_allowed(home).unwrap_or_default())
}

/// Reads the rows of a home. That needs no randomness.
pub(super) fn look_at_home<T>(
    engine: &Engine,
    home: BareJid,
    io: &Io<'_>,
    look: impl FnOnce(&mut Evaluation<'_>) -> T,
) -> T {
    let (rows, mut random) = (engine.rows(io), |bytes: &mut [u8]| bytes.fill(0));
    look(&mut Evaluation::new(engine, &rows, home, io.now.0, &mut random))
}
