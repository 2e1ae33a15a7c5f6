//! Clients as things: what they publish below `$things/` or to a shadow goes to the things service, which also hears
//! when they subscribe.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

use super::index::Wanted;
use super::qualified;
use crate::{Mqtt, MqttService};
use heronry_broker_engine::commands::{ANSWER_BYTES_MAX, ANSWERS};
use heronry_broker_engine::engine::mqtt_index::Kind;
use heronry_broker_engine::engine::rights::Denial;
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::levels;
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{Deliver, EffectBody, account_of, session_id};
use heronry_broker_engine::link::mqtt::things::EVENTS;
use heronry_broker_engine::link::mqtt::things::Subscribed;
use heronry_broker_engine::link::{Forward, FrameId, ShardId};
use heronry_broker_engine::tables::mqtt::QueueRow;
use heronry_broker_engine::topic_index::is_private;
use heronry_broker_pubsub::topic::things::{COMMAND, Listeners, PUBLISHED, Receivers, below_prefix};
use heronry_mqtt::Reason;
use heronry_rows::Rows;
use heronry_xmpp::jid::{BareJid, Jid, local_account};
use heronry_xmpp::stanza::{MessageType, Stanza};
use heronry_xmpp::xep::iot::{self, NS_HERONRY};
use heronry_xmpp::xml::Element;

impl Listeners for Mqtt {
    fn listens(&self, engine: &Engine, rows: &dyn Rows, account: &BareJid, topic: &str) -> bool {
        let (sessions, clients) = (&self.sessions, [account.as_str(), "/"].concat());
        let is_here = qualified(engine.config(), account.as_str(), topic).is_some_and(|topic| {
            let index = sessions.subscriptions.view(Wanted::of_clients(&topic, &clients), rows);
            let subscribers = index.matching_by_owner(&topic, &clients);
            let mut own = subscribers.take_while(|(client, ..)| client.starts_with(&clients));
            own.any(|(client, ..)| {
                sessions
                    .read_in(engine, rows, client)
                    .is_some_and(|it| it.has_connection())
            })
        });
        let index = engine.mqtt_index(rows);
        let is_connected = |(name, _): (String, _)| index.names(Kind::ConnectedMember, &name, "").next().is_some();
        is_here
            || (sessions.fleets.contains(account.as_str())
                && index.listeners(account.as_str(), topic).any(is_connected))
    }

    fn is_connected(&self, engine: &Engine, rows: &dyn Rows, account: &BareJid) -> bool {
        engine
            .mqtt_index(rows)
            .connections(account.as_str(), "")
            .next()
            .is_some()
    }

    fn profile_changes(&self, account: &BareJid) {
        self.sessions.clients.forget_read();
        for (_, client) in self.sessions.clients.awake_of(account.as_str()) {
            client.known.set_profile(None);
        }
    }

    fn receivers(&self, engine: &Engine, rows: &dyn Rows, account: &BareJid, topic: &str) -> Result<Receivers, Denial> {
        self.sessions.receivers(engine, rows, account.as_str(), topic)
    }

    fn commands_change(&self, account: Option<&BareJid>) {
        self.sessions.has_commands.set(true);
        for (_, client) in account
            .into_iter()
            .flat_map(|it| self.sessions.clients.awake_of(it.as_str()))
        {
            client.known.set_owes_no_answer(false);
        }
    }
}

/// The address of an account's twin, if there is a service that takes publishes for it.
pub(super) fn twin_of(engine: &Engine, account: &BareJid) -> Option<Jid> {
    let twin = Jid::from(iot::twin::twin_of(account)?);
    (engine.feature_level() >= levels::EVERY_THING && engine.config().is_service(&twin)).then_some(twin)
}

/// The twin that a client publishes to below `$things/`.
pub(super) fn own_twin(engine: &Engine, client: &str) -> Result<Jid, Reason> {
    let account = BareJid::parse(account_of(client)).map_err(|_| Reason::NOT_AUTHORIZED)?;
    twin_of(engine, &account).ok_or(Reason::TOPIC_NAME_INVALID)
}

/// A client's publish as a message to a twin, with the shard of its thing. As returned, it belongs to no frame.
pub(super) fn for_twin(
    engine: &mut Engine,
    (client, thing): (Jid, &str),
    twin: Jid,
    message: &Message,
    io: &Io<'_>,
) -> (ShardId, Forward) {
    // The service needs no more of a payload to see that it is too large.
    let bytes_max = match message.topic.starts_with(ANSWERS) {
        true => ANSWER_BYTES_MAX,
        false => engine.config().limits.things.request_bytes_max,
    };
    let bytes = message.payload.len().min(bytes_max + 1);
    let published = Element::new(PUBLISHED, NS_HERONRY)
        .with_attr("topic", &message.topic)
        .with_attr("qos", message.qos.to_string())
        .with_text(BASE64.encode(&message.payload[..bytes]));
    forward_to_twin(engine, (client, thing), twin, published, io)
}

/// The question whether a thing would get a client's publish to one of its command topics.
pub(super) fn about_command(
    engine: &mut Engine,
    (client, thing): (Jid, &str),
    twin: Jid,
    topic: &str,
    io: &Io<'_>,
) -> (ShardId, Forward) {
    let published = Element::new(PUBLISHED, NS_HERONRY).with_attr("topic", topic);
    forward_to_twin(engine, (client, thing), twin, published.with_attr(COMMAND, "true"), io)
}

/// The other account that a client's publish may be a command for: the topic is one of a profile, and has its user name.
#[inline]
pub(super) fn commanded_account(engine: &Engine, client: &str, topic: &str) -> Option<BareJid> {
    let (name, publisher) = (engine.config().things.commanded_name(topic)?, account_of(client));
    let thing = local_account(name, publisher.split_once('@')?.1).ok()?;
    (thing.as_str() != publisher && engine.feature_level() >= levels::COMMAND_TOPICS).then_some(thing)
}

fn forward_to_twin(
    engine: &mut Engine,
    (client, thing): (Jid, &str),
    twin: Jid,
    published: Element,
    io: &Io<'_>,
) -> (ShardId, Forward) {
    let stanza = Stanza::message(MessageType::Normal, [&published]);
    let id = FrameId {
        session: session_id(engine.id(), engine.stamp(io).0),
        frame: 1,
        settled: 0,
    };
    let mut forward = id.forward(false, Arc::new(stanza.with_from(client).with_to(twin)));
    forward.query = Some(Arc::new(published));
    (engine.config().shard_of(thing), forward)
}

/// Whether a filter is for what may wait for the client's account as a thing: its events, or a delta of its shadows.
pub(super) fn awaits(engine: &Engine, client: &str, filter: &str) -> bool {
    if filter == EVENTS {
        return engine.feature_level() >= levels::EVERY_THING;
    }
    let Some(levels) = below_prefix(engine, filter) else {
        return false;
    };
    let (thing, account) = (levels.split('/').next().unwrap_or_default(), account_of(client));
    let domain = account.split_once('@').unwrap_or_default().1;
    (filter.ends_with("/delta") || filter.ends_with(['#', '+']))
        && (matches!(thing, "#" | "+") || local_account(thing, domain).is_ok_and(|thing| thing.as_str() == account))
}

/// Tells the things service of a client's subscription, if that [`awaits`] anything.
pub(super) fn subscribes(
    engine: &mut Engine,
    transaction: &mut Transaction,
    client: &str,
    filter: &str,
    io: &mut Io<'_>,
) {
    if awaits(engine, client, filter) {
        let (account, filter) = (account_of(client).to_owned(), filter.to_owned());
        let home = engine.config().shard_of(&account);
        let subscribed = EffectBody::Subscribed(Subscribed { account, filter });
        engine.enqueue_effect(transaction, home, subscribed.into(), io);
    }
}

impl MqttService<'_> {
    /// As [`subscribes`], for the subscriptions of a session that a client returns to. No row is read in a shard that has
    /// none below these prefixes.
    pub(super) fn thing_returns(&mut self, transaction: &mut Transaction, client: &str, io: &mut Io<'_>) {
        let config = Arc::clone(self.engine.config());
        for start in [EVENTS, &*config.things.shadow_prefix] {
            let is_used = |start: String| {
                let first = self.first_filter_from(&start, io);
                first.is_some_and(|filter| filter.starts_with(&start))
            };
            if !start.is_empty() && qualified(&config, client, start).is_some_and(is_used) {
                for (filter, _) in self.subscriptions_of_client(client, start, io) {
                    subscribes(self.engine, transaction, client, &filter, io);
                }
            }
        }
    }
}

/// Whether the things service has sent a row under the rights of one moment. No later connection gets it, but is told
/// what holds when it [`MqttService::thing_returns`].
pub(super) fn is_momentary(row: &QueueRow) -> bool {
    let is_brief = |message: &Message| message.topic == EVENTS && message.expiry.is_some();
    row.publisher.as_deref() == Some("") || row.message.as_ref().is_some_and(is_brief)
}

impl MqttService<'_> {
    /// Takes a message of the things service: an event in the shard of its account, or else in that of its topic.
    pub(crate) fn tell_clients(
        &mut self,
        transaction: &mut Transaction,
        from: ShardId,
        told: Deliver,
        io: &mut Io<'_>,
    ) {
        let Some(message) = told
            .publication
            .messages
            .first()
            .filter(|message| is_private(&message.topic))
        else {
            return self.topics().tell_readers(transaction, from, told, io);
        };
        if let Ok(to) = Jid::parse(account_of(&told.publication.topic)) {
            let recipients = self.clients_subscribed(&to, &message.topic, usize::MAX, io);

            let rows = recipients.iter().map(|(name, recipient)| {
                let row = QueueRow {
                    commands: told.publication.commands.clone(),
                    ..recipient.gets(message)
                };
                (name.as_str(), row)
            });
            self.deliver_to_clients(transaction, rows.collect(), io);
            self.message_for_members(transaction, &to, message, io);
        }
    }
}
