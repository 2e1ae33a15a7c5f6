//! Clients of things with a profile (`docs/decisions/0046-profiles.md`): the things service hears what they publish, and
//! says whose messages they get.

use super::{Client, Sessions, qualified, things};
use crate::devices::{Cause, Incident, IncidentKind};
use crate::engine::{Engine, Io, Transaction};
use crate::extensions::{ProfilePublish, has_profile, thing_hears};
use crate::link::mqtt::Message;
use crate::mqtt::rows::QueueRow;
use crate::pubsub::topic::index::{is_private, unqualified};
use crate::pubsub::topic::peer::{Deliver, EffectBody, account_of};
use crate::pubsub::topic::things::Subscribed;

/// Subscribers of a topic that are looked at to find out whether a step is routine.
const LOOKED_AT_MAX: usize = 64;

impl Client {
    /// Whether that is known without reading a row.
    pub(super) fn has_no_profile(&self) -> bool {
        self.has_profile.get() == Some(false)
    }
}

impl Sessions {
    /// Whether the account of a client has a profile. A client reads that once.
    #[inline]
    pub(super) fn has_profile(&self, engine: &Engine, name: &str, io: &Io<'_>) -> bool {
        are_offered(engine) && self.knows_of_profile(engine, name, io)
    }

    /// Gives the things service a message that rules let a client publish, if its account has a profile. A twin keeps
    /// no security labels, so it gets nothing above the lowest.
    #[inline]
    pub(super) fn report_to_twin(&self, engine: &mut Engine, name: &str, message: &Message, io: &Io<'_>) {
        if self.has_profile(engine, name, io) && !super::labels::is_restricted(engine, name, message) {
            engine.defer(ProfilePublish::new(account_of(name), message));
        }
    }

    /// Tells the things service that a client with a profile would now get the commands that match a filter.
    pub(super) fn await_commands(
        &self,
        engine: &mut Engine,
        transaction: &mut Transaction,
        (name, filter): (&str, &str),
        io: &mut Io<'_>,
    ) {
        if self.has_profile(engine, name, io) && !things::awaits(engine, name, filter) {
            let (account, filter, home) = (account_of(name).to_owned(), filter.to_owned(), engine.id());
            let subscribed = EffectBody::Subscribed(Subscribed { account, filter });
            engine.enqueue_effect(transaction, home, subscribed.into(), io);
        }
    }

    /// Whether a client may be given a message of a qualified topic, as far as its owner is concerned. `publisher` is
    /// empty for the things service, and `None` for a retained value.
    #[inline]
    pub(super) fn hears(&self, engine: &Engine, name: &str, sent: (Option<&str>, &str), io: &mut Io<'_>) -> bool {
        !self.has_profile(engine, name, io) || owner_allows(engine, name, sent, io)
    }

    /// The [publisher](QueueRow::publisher) for a row of this client.
    #[inline]
    pub(super) fn publisher_for(&self, engine: &Engine, name: &str, deliver: &Deliver, io: &Io<'_>) -> Option<String> {
        let is_needed = deliver.readers.are_of_shadow || self.has_profile(engine, name, io);
        (is_needed && !deliver.is_for_members).then(|| account_of(&deliver.publication.publisher).to_owned())
    }

    /// Whether [`Self::hears`] reads no row for any subscriber of a qualified topic.
    pub(super) fn all_hear(&self, topic: &str) -> bool {
        let is_plain = |(key, _): &(&str, _)| {
            let client = key.split_once('\0').unwrap_or_default().1;
            self.is(client, Client::has_no_profile)
        };
        let subscribers = self.subscriptions.matching_at_most(topic, LOOKED_AT_MAX);
        subscribers.is_some_and(|subscribers| subscribers.iter().all(is_plain))
    }

    fn knows_of_profile(&self, engine: &Engine, name: &str, io: &Io<'_>) -> bool {
        let known = self.client(name).map(|client| &client.has_profile);
        if let Some(has_profile) = known.and_then(std::cell::Cell::get) {
            return has_profile;
        }
        // While the row cannot be read, the things service is asked about each message.
        let read = has_profile(engine, account_of(name), io);
        if let Some(known) = known {
            known.set(read);
        }
        read.unwrap_or(true)
    }
}

/// Whether the configuration has any profile.
#[inline]
pub(super) fn are_offered(engine: &Engine) -> bool {
    !engine.config().things.profiles.is_empty()
}

/// As [`Sessions::hears`], when a row leaves the queue of a client with a profile.
pub(super) fn still_hears(engine: &Engine, name: &str, row: &QueueRow, io: &mut Io<'_>) -> bool {
    let message = row.message.as_ref().filter(|message| !is_private(&message.topic));
    let topic = message.and_then(|message| qualified(engine.config(), name, &message.topic));
    topic.is_none_or(|topic| owner_allows(engine, name, (row.publisher.as_deref(), &topic), io))
}

fn owner_allows(engine: &Engine, name: &str, (publisher, topic): (Option<&str>, &str), io: &mut Io<'_>) -> bool {
    let (account, publisher, topic) = (account_of(name), publisher.map(account_of), unqualified(topic));
    if publisher.is_some_and(|publisher| publisher.is_empty() || publisher == account)
        || thing_hears(engine, account, publisher, topic, io)
    {
        return true;
    }
    let detail = match publisher {
        Some(publisher) => format!("its owner does not let {publisher} control all of it"),
        None => "a claimed thing with a profile gets no retained values".to_owned(),
    };
    let incident = Incident::new(IncidentKind::Refusal, Cause::NotAuthorized).with_detail(&detail);
    io.report(incident.of(name).about(topic));
    false
}
