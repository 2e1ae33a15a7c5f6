//! Clients of devices that get commands (`docs/decisions/0060-commands.md`): the things service asks which of them would get
//! one, and hears when that may have changed, and what may be an answer.

use super::profiles::may_copy;
use super::{Sessions, State};
use heronry_broker_engine::engine::rights::{Denial, Facts, ReadCheck, check_read};
use heronry_broker_engine::engine::{Engine, Io};
use heronry_broker_engine::link::mqtt::peer::{Member, Publish, account_of};
use heronry_broker_pubsub::topic::things::Receivers;
use heronry_broker_things::{Task, answer_filters};
use heronry_mqtt::topic;
use heronry_xmpp::jid::BareJid;

impl Sessions {
    /// See [`Listeners::receivers`](heronry_broker_pubsub::topic::things::Listeners::receivers). Of a client's matching
    /// subscriptions, one with the highest QoS counts.
    pub(super) fn receivers(&self, facts: &Facts<'_>, account: &str, topic: &str) -> Result<Receivers, Denial> {
        let (mut receivers, mut denial, clients) = (Receivers::default(), None, [account, "/"].concat());
        let matching = self.subscriptions.matching_by_owner(topic, &clients);
        let own = Vec::from_iter(matching.take_while(|(name, ..)| name.starts_with(&clients)));
        for of_client in own.chunk_by(|one, other| one.0 == other.0) {
            let Some(&(name, _, &options)) = of_client.iter().max_by_key(|(.., options)| options.qos) else {
                continue;
            };
            let Some(client) = self.client(name).filter(|client| client.state == State::Connected) else {
                continue;
            };
            if let Err(refusal) = check_read(facts, &client.party(name), ReadCheck::Topic(topic)) {
                denial = Some(refusal);
                continue;
            }
            receivers.newest = receivers.newest.max(client.connection);
            let (client, share) = (name.to_owned(), None);
            receivers.members.push(Member { client, options, share });
        }
        match denial {
            Some(denial) if receivers.members.is_empty() => Err(denial),
            _ => Ok(receivers),
        }
    }

    /// A client has subscribed, or is back with its subscriptions: it gets the commands that wait for that. A next leader
    /// looks again when the connection resumes.
    pub(super) fn offer_commands(&self, engine: &mut Engine, name: &str, io: &Io<'_>) {
        if self.has_commands.get()
            && self.is(name, |client| client.subscriptions > 0)
            && answer_filters(engine, account_of(name), io).is_some()
            && let Ok(account) = BareJid::parse(account_of(name))
        {
            engine.defer(Task::Advance(account));
        }
    }

    /// Whether a row has to be read to tell if a client's publish answers a command.
    #[inline]
    pub(super) fn may_answer(&self, name: &str) -> bool {
        self.has_commands.get() && !self.is(name, |client| client.known.owes_no_answer())
    }

    /// Gives the things service an admitted publish if a command awaits its answer at that topic, and returns whether it does.
    pub(super) fn report_answer(&self, engine: &mut Engine, publish: &Publish, io: &Io<'_>) -> bool {
        let (name, message) = (&*publish.publisher, &publish.message);
        let filters = answer_filters(engine, account_of(name), io).unwrap_or_default();
        if let Some(client) = self.client(name) {
            client.known.set_owes_no_answer(filters.is_empty());
        }
        let is_awaited = filters.iter().any(|filter| topic::matches(filter, &message.topic));
        if is_awaited {
            let is_labelled = may_copy(engine, name, message).is_none();
            engine.defer(Task::Answer(Box::new(publish.clone()), is_labelled));
        }
        is_awaited
    }
}
