//! Clients of things with a profile (`docs/decisions/0046-profiles.md`): the things service hears what they publish, and
//! says whose messages they get.

use super::rights::label_by_policy;
use super::{Client, Sessions, things};
use crate::MqttService;
use heronry_broker_engine::engine::rights::{Facts, Party, Target, WritePermit, may_write};
use heronry_broker_engine::engine::{Engine, Io, OPERATOR_RESOURCE, Transaction};
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{Deliver, EffectBody, account_of};
use heronry_broker_engine::link::mqtt::things::{Commanded, Subscribed};
use heronry_broker_engine::link::retained::{RetainedEffect, Step};
use heronry_broker_engine::policy::{Level, Subject};
use heronry_broker_engine::topic_index::unqualified;
use heronry_broker_things::{ProfilePublish, has_profile, may_still_command, thing_hears};

/// Subscribers of a topic that are looked at to find out whether a step is routine.
const LOOKED_AT_MAX: usize = 64;

impl Client {
    /// Whether that is known without reading a row.
    pub(super) fn has_no_profile(&self) -> bool {
        self.known.has_profile() == Some(false)
    }

    /// Whether its account has a profile. It reads that once.
    #[inline]
    pub(super) fn has_profile(&self, engine: &Engine, name: &str, io: &Io<'_>) -> bool {
        engine.may_have_profiles() && {
            let known = self.known.has_profile().or_else(|| {
                let read = has_profile(engine, account_of(name), io);
                // A session is restored before the row of its thing.
                self.known.set_profile(read.filter(|_| !engine.restores_any()));
                read
            });
            // While the row cannot be read, the things service is asked about each message.
            known.unwrap_or(true)
        }
    }
}

impl Sessions {
    /// Whether the account of a client has a profile.
    #[inline]
    pub(super) fn has_profile(&self, engine: &Engine, name: &str, io: &Io<'_>) -> bool {
        engine.may_have_profiles()
            && match self.clients.if_awake(name) {
                Some(client) => client.has_profile(engine, name, io),
                None => has_profile(engine, account_of(name), io).unwrap_or(true),
            }
    }

    /// Gives the things service a message that a client may publish, if its account has a profile. Returns whether that
    /// is left to [`copy_to_twin`] instead, because only the topic knows the message's label.
    #[inline]
    pub(super) fn report_to_twin(&self, engine: &mut Engine, publish: &WritePermit<'_, &Message>, io: &Io<'_>) -> bool {
        let (name, message) = (publish.account(), *publish.object());
        if !self.has_profile(engine, name, io) {
            return false;
        }
        let awaits_label = has_labels(engine, name);
        if !awaits_label {
            copy_to_twin(engine, name, message);
        }
        awaits_label
    }

    /// Whether the twin of a client's account gets a message only when its topic has taken it.
    pub(super) fn reports_after_topic(&self, engine: &Engine, name: &str, io: &Io<'_>) -> bool {
        has_labels(engine, name) && self.has_profile(engine, name, io)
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

    /// The `publisher` for a row of this client.
    #[inline]
    pub(super) fn publisher_for(&self, engine: &Engine, name: &str, deliver: &Deliver, io: &Io<'_>) -> Option<String> {
        let publisher = deliver.publisher()?;
        // A member without a profile may hand the message on to a member with one.
        let may_move = !deliver.members.is_empty() && !publisher.is_empty() && engine.may_have_profiles();
        let is_needed = deliver.readers.are_of_shadow || may_move || self.has_profile(engine, name, io);
        is_needed.then(|| stored_publisher(publisher, name).to_owned())
    }

    /// Whether [`unwanted_command`] is not asked for any subscriber of a qualified topic.
    pub(super) fn all_hear(&self, topic: &str) -> bool {
        let is_plain = |(key, _): &(&str, _)| {
            let client = key.split_once('\0').unwrap_or_default().1;
            self.clients.is_awake_and(client, Client::has_no_profile)
        };
        let index = self.subscriptions.cached(topic);
        let subscribers = index.and_then(|index| index.matching_at_most(topic, LOOKED_AT_MAX));
        subscribers.is_some_and(|subscribers| subscribers.iter().all(is_plain))
    }
}

impl MqttService<'_> {
    /// A thing with a new profile asks for its retained values, or gets one.
    pub(crate) fn retained_effect_arrives(
        &mut self,
        transaction: &mut Transaction,
        effect: RetainedEffect,
        io: &mut Io<'_>,
    ) {
        match effect.step {
            Some(Step::Query(query)) => self.topics().answer_thing(transaction, effect.account, query, io),
            Some(Step::Value(value)) => {
                if let Some(permit) = may_copy(self.engine, &effect.account, &value.message) {
                    let publish = ProfilePublish::retained(permit, value.at, value.is_imported);
                    self.engine.defer(publish);
                }
            }
            None => {}
        }
    }
}

/// Whether the domain of a client has security labels.
fn has_labels(engine: &Engine, name: &str) -> bool {
    engine.config().catalogue_at(Subject::at(name, None).domain()).is_some()
}

/// Puts a client's message into the twin of its account.
pub(super) fn copy_to_twin(engine: &mut Engine, name: &str, message: &Message) {
    if let Some(permit) = may_copy(engine, name, message) {
        engine.defer(ProfilePublish::new(permit));
    }
}

/// Twins and the answers of commands keep no security labels, so accounts get nothing above the lowest from them.
pub(super) fn may_copy<'n, 'm>(
    engine: &Engine,
    name: &'n str,
    message: &'m Message,
) -> Option<WritePermit<'n, &'m Message>> {
    let (facts, label) = (
        Facts::without_rows(engine.config()),
        label_by_policy(engine.config(), name, message),
    );
    let twin = Target::Copy(label.as_ref(), &Level::LOWEST);
    may_write(&facts, &Party::named(name, None), message, &twin).ok()
}

/// The publisher of a message for a client with a profile, if the thing's owner does not let it command: see
/// [`Content::mqtt_message`](heronry_broker_engine::engine::rights::Content::mqtt_message). The topic is qualified.
pub(super) fn unwanted_command<'p>(
    engine: &Engine,
    name: &str,
    (publisher, topic): (Option<&'p str>, &str),
    io: &Io<'_>,
) -> Option<Option<&'p str>> {
    if publisher.is_some_and(|publisher| is_operator_of(publisher, name)) {
        return None;
    }
    let (account, publisher) = (account_of(name), publisher.map(account_of));
    let is_own = publisher.is_some_and(|publisher| publisher.is_empty() || publisher == account);
    (!is_own && !thing_hears(engine, account, publisher, unqualified(topic), io)).then_some(publisher)
}

/// What a queue keeps of a publisher for [`unwanted_command`]: its account, or the whole address of the operator.
pub(super) fn stored_publisher<'p>(publisher: &'p str, client: &str) -> &'p str {
    match is_operator_of(publisher, client) {
        true => publisher,
        false => account_of(publisher),
    }
}

/// Whether a publisher is the admin port of a client's domain, which may command every thing there. A bridge is not: it
/// brings the messages of another broker's clients.
fn is_operator_of(publisher: &str, client: &str) -> bool {
    publisher.split_once('/') == Some((Subject::at(client, None).domain(), OPERATOR_RESOURCE))
}

/// A caller that may no longer set what a message sets at the thing of this client. Only the thing's own shard knows.
#[inline]
pub(super) fn former_commander<'c>(
    engine: &Engine,
    name: &str,
    commands: &'c [Commanded],
    io: &Io<'_>,
) -> Option<&'c str> {
    let is_here = |thing: &str| thing == account_of(name) && engine.config().shard_of(thing) == engine.id();
    let has_lapsed = |command: &&Commanded| is_here(&command.thing) && !may_still_command(engine, command, io);
    commands.iter().find(has_lapsed).map(|command| &*command.caller)
}
