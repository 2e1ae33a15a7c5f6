//! Messages between JIDs and MQTT clients, by the topics `$xmpp/to/JID` and `$xmpp/from/JID`.

use std::sync::Arc;

use percent_encoding::percent_decode_str;

use super::delivering::{Recipient, merged};
use super::rights::{count_label, reason_for};
use super::{FrameRef, things};
use crate::{MqttService, Task};
use heronry_broker_engine::engine::ServiceCollector;
use heronry_broker_engine::engine::hooks::ClientIndex;
use heronry_broker_engine::engine::rights::{Party, Passage, Target};
use heronry_broker_engine::engine::session::Receipt;
use heronry_broker_engine::engine::{Collector, Effect, Engine, Gathering, Io, Transaction};
use heronry_broker_engine::link::mqtt::peer::{account_of, session_id};
use heronry_broker_engine::link::mqtt::{FRAMES_MAX, Message, peer, reason_of};
use heronry_broker_engine::link::{Forward, FrameId, ShardId};
use heronry_broker_engine::policy::Label;
use heronry_broker_pubsub::topic::things::{THINGS, TOLD};
use heronry_mqtt::{Reason, topic};
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{MessageType, Stanza, StanzaError};
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xml::{CLIENT, Element};

/// A publish below this prefix is a message to the JID that follows.
pub(super) const TO_JID: &str = "$xmpp/to/";

/// Messages for a client come below this, followed by their sender.
const FROM_JID: &str = "$xmpp/from/";

/// Accounts that are remembered to have no client.
const WITHOUT_CLIENTS_MAX: usize = 65_536;

/// A JID as levels of a topic, which cannot contain wildcards.
fn escaped(jid: &Jid) -> String {
    jid.as_str().replace('%', "%25").replace('+', "%2B").replace('#', "%23")
}

/// Reads what follows [`TO_JID`].
pub(super) fn recipient(levels: &str) -> Option<Jid> {
    Jid::parse(&percent_decode_str(levels).decode_utf8().ok()?).ok()
}

/// The sender that a topic below [`FROM_JID`] names.
#[inline]
pub(super) fn sender_in(topic: &str) -> Option<Jid> {
    recipient(topic.strip_prefix(FROM_JID)?)
}

/// The MQTT message for a stanza: its `<payload/>`, or else its body.
fn message_of(stanza: &Stanza, sender: &str) -> Option<Message> {
    let root = stanza.root_element().ok()?;
    let body = || Some(Payload::new(root.child("body", CLIENT)?.text(), None));
    let mut payload = root.children().find_map(Payload::parse).or_else(body)?;
    payload.retain = false;
    payload.response_topic.get_or_insert_with(|| [TO_JID, sender].concat());
    Some(Message::of_payload(&[FROM_JID, sender].concat(), payload))
}

impl MqttService<'_> {
    /// Makes a message that of a client's frame, if the frame has a number, so that a repeat is recognized.
    pub(super) fn number_message(&self, forward: &mut Forward, frame_ref: &FrameRef, repeat: bool) {
        if frame_ref.frame != 0 {
            let (here, connection) = (self.engine.id(), frame_ref.connection);
            let first = self.mqtt.sessions.splits.first_shard(connection, here).unwrap_or(here);
            (forward.session, forward.frame) = (session_id(first, connection), frame_ref.frame);
            (forward.settled, forward.repeat) = (frame_ref.frame.saturating_sub(FRAMES_MAX as u64), repeat);
        }
    }
}

/// Sends a client's message to a shard, whose answer comes to [`MqttService::mqtt_message_answered`].
pub(super) fn await_answer(engine: &mut Engine, (shard, forward): (ShardId, Forward), sent: Sent) {
    if let Some(from) = &forward.stanza.from {
        let gathering = Gathering {
            kind: "mqtt",
            account: from.to_bare(),
            collector: sent.into(),
        };
        engine.await_answers((forward.session, forward.frame), gathering, 1);
    }
    engine.defer(Effect::Forward(shard, forward));
}

impl MqttService<'_> {
    /// A message for a JID, with the shard of that address, or that of the account if the client is hosted. As
    /// returned, it belongs to no frame: its answer is ignored, and it is not repeated to a new leader of this shard.
    pub(super) fn message_to_jid(
        &mut self,
        client: &str,
        to: Jid,
        message: &Message,
        io: &mut Io<'_>,
    ) -> Result<(ShardId, Forward), Reason> {
        let from = Jid::parse(client).map_err(|_| Reason::NOT_AUTHORIZED)?;
        let identity = self
            .mqtt
            .sessions
            .wake(self.engine, client, io)
            .map(|sender| sender.identity.clone())
            .unwrap_or_default();
        let label = Label::of_message(message, client, self.engine.config());
        let sender = Party::at(&from, identity.as_deref()).blocking(self.engine.has_block_list(&from.to_bare(), io));
        let leaving = (to.bare_str(), &Target::Leaving(Some(&to), label.as_slice()));
        let permit = self.engine.may_write(&sender, message, leaving, io);
        let message = permit.map_err(|denial| reason_for(&denial))?.into_object();
        if self.engine.has_dry_runs() {
            count_label(self.engine, &sender, Passage::Sending(Some(&to)), message);
        }
        if message.topic.starts_with(THINGS) {
            if self.engine.checks_payloads()
                && let Some(topic) = super::qualified(self.engine.config(), client, &message.topic)
                && self.engine.refuses_payload(client, &topic, message, io)
            {
                return Err(Reason::PAYLOAD_FORMAT_INVALID);
            }
            return Ok(things::for_twin(
                self.engine,
                (from, account_of(client)),
                to,
                message,
                io,
            ));
        }
        if !self.engine.config().is_account(&to) && !self.engine.reaches(&to) {
            return Err(Reason::TOPIC_NAME_INVALID);
        }
        if from.local().is_some_and(heronry_xmpp::sasl::is_reserved) {
            return Err(Reason::NOT_AUTHORIZED);
        }
        let payload = Payload {
            retain: false,
            ..message.to_payload()
        };
        let body = payload.text().map(|text| Element::new("body", CLIENT).with_text(text));
        let shard = self
            .home_of(client)
            .unwrap_or_else(|| self.engine.config().shard_of_jid(&to));
        let stamp = self.engine.stamp(io).0;
        let (element, limits) = (payload.to_element(), &self.engine.config().limits);
        let bytes_max = limits.pubsub.payload_bound(self.engine.feature_level()).bytes;
        let mut stanza = Stanza::message(MessageType::Chat, body.iter().chain([&element]));
        if stanza.size() > bytes_max {
            // The body only repeats the payload for chat clients.
            stanza = Stanza::message(MessageType::Chat, [&element]);
        }
        if let Some(label) = label {
            stanza = stanza.with_appended(&label.to_element());
        }
        if stanza.size() > bytes_max || self.engine.peers().forwards() >= limits.forwards_max {
            return Err(Reason::QUOTA_EXCEEDED);
        }
        let id = FrameId {
            session: session_id(self.engine.id(), stamp),
            frame: 1,
            settled: 0,
        };
        let stanza = stanza.with_from(from).with_to(to).with_id(format!("{stamp:x}"));
        Ok((shard, id.forward(false, Arc::new(stanza)).by(identity)))
    }

    /// A client publishes to a JID. A numbered frame waits until the recipient's shard has accepted the message.
    pub(super) fn client_sends(
        &mut self,
        to: Jid,
        publish: &peer::Publish,
        (id, is_strict): (u32, bool),
        io: &mut Io<'_>,
    ) -> Result<(), Reason> {
        let (frame_ref, repeat) = (FrameRef::of(publish), publish.repeat);
        let (shard, mut forward) = match self.message_to_jid(&frame_ref.client, to, &publish.message, io) {
            Err(Reason::PAYLOAD_FORMAT_INVALID) if publish.message.topic.starts_with(THINGS) => {
                return Err(self.refused_payload(&frame_ref.client, &publish.message, is_strict));
            }
            other => other?,
        };
        if frame_ref.frame == 0 {
            self.engine.defer(Effect::Forward(shard, forward));
            return Ok(());
        }
        self.number_message(&mut forward, &frame_ref, repeat);
        let id = (publish.message.qos == 2).then_some(id);
        await_answer(self.engine, (shard, forward), Sent::Frame(frame_ref, id, is_strict));
        Ok(())
    }

    /// Takes the answer to a client's message to a JID, which the client's frame waits for.
    pub(crate) fn mqtt_message_answered(&mut self, sent: Sent, replies: &[Arc<Stanza>], io: &mut Io<'_>) {
        let (frame_ref, id, is_strict) = match sent {
            Sent::Frame(frame_ref, id, is_strict) => (frame_ref, id, is_strict),
            Sent::Shadow(frame_ref, call) => return self.twin_answered((frame_ref, call), replies, io),
            Sent::Relayed(receipt) => return self.engine.defer(Effect::Answer(receipt, replies.to_vec())),
        };
        // MQTT 3.1.1 could only close the connection, and the client would send the same again.
        let is_told = |error: &StanzaError| is_strict && error.application.iter().any(|told| told.name() == TOLD);
        let error = replies.iter().find_map(|reply| reply.stanza_error());
        match (error.filter(|error| !is_told(error)), id) {
            (None, Some(id)) => self.accept_exactly_once(frame_ref, id, io),
            (error, _) => {
                let reason = error.as_ref().map_or(Reason::SUCCESS, reason_of);
                if reason == Reason::QUOTA_EXCEEDED {
                    self.explain_frame(&frame_ref, error.and_then(|error| error.text).map(String::from));
                }
                self.engine.defer(Task::Step(frame_ref, reason));
            }
        }
    }

    /// Gives a message to the clients at its address that have subscribed to its sender. Returns whether any has taken
    /// it.
    pub(crate) fn message_for_clients(
        &mut self,
        transaction: &mut Transaction,
        stanza: &Stanza,
        io: &mut Io<'_>,
    ) -> bool {
        let addresses = stanza.from.as_ref().zip(stanza.to.as_ref());
        let addresses = addresses.filter(|_| !stanza.kind.is_error());
        let Some((from, to)) =
            addresses.filter(|(_, to)| self.mqtt.sessions.may_take_messages(self.engine, to.bare_str()))
        else {
            return false;
        };
        if self.engine.mqtt_index(io.rows).count_of(to.bare_str()) == 0 {
            let known = &mut self.mqtt.sessions.without_clients;
            if known.len() >= WITHOUT_CLIENTS_MAX {
                known.clear();
            }
            known.insert(to.bare_str().into());
            return false;
        }
        let sender = escaped(from);
        let topic = [FROM_JID, &sender].concat();
        let is_fleet = self.mqtt.sessions.fleets.contains(to.bare_str());
        let recipients = (!is_fleet).then(|| self.clients_subscribed(to, &topic, usize::MAX, io));
        if recipients.as_ref().is_some_and(Vec::is_empty) {
            return false;
        }
        let Some(mut message) = message_of(stanza, &sender) else {
            return false;
        };
        if let Some(label) = Label::of(stanza, None, self.engine.config()) {
            message.add_label(label.catalogue.name(&label.level));
        }
        match recipients {
            Some(recipients) => self.give_to_clients(transaction, recipients, &message, io),
            None => self.message_for_fleet(transaction, to, &message, io),
        }
    }

    /// Delivers a message to these clients of this shard. Returns whether any has taken it.
    pub(super) fn give_to_clients(
        &mut self,
        transaction: &mut Transaction,
        recipients: Vec<(String, Recipient)>,
        message: &Message,
        io: &mut Io<'_>,
    ) -> bool {
        // If the rows need more than one batch, a failover between them repeats the message for some.
        let deliveries = recipients
            .iter()
            .map(|(name, recipient)| (&**name, recipient.gets(message)));
        self.deliver_to_clients(transaction, deliveries.collect(), io)
    }

    /// The clients at an address that have subscribed to a topic, among the first `max` subscriptions of an account.
    pub(super) fn clients_subscribed(
        &mut self,
        to: &Jid,
        name: &str,
        max: usize,
        io: &Io<'_>,
    ) -> Vec<(String, Recipient)> {
        let recipients = if to.is_bare() {
            merged(self.first_subscribers(&format!("{to}/{name}"), max, io).into_iter())
        } else {
            // The index would yield the whole fleet of the account.
            let own = self.subscriptions_of_client(to.as_str(), "$xmpp/", io).into_iter();
            merged(
                own.filter(|(filter, _)| topic::matches(filter, name))
                    .map(|(_, row)| (to.as_str(), row.options)),
            )
        };
        recipients
            .into_iter()
            .map(|(client, recipient)| (client.to_owned(), recipient))
            .collect()
    }
}

/// A message to an XMPP address that waits for the answer of the recipient's account.
#[derive(Debug)]
pub enum Sent {
    /// By a client of this shard, with its packet identifier if it has QoS 2, and whether an error ends its connection.
    Frame(FrameRef, Option<u32>, bool),
    /// By a client of this shard to a shadow, with the call of its turn.
    Shadow(FrameRef, u64),
    /// By a member of a fleet, whose host waits for the answer.
    Relayed(Receipt),
}

impl From<Sent> for Collector {
    fn from(collector: Sent) -> Self {
        Self::Service(ServiceCollector::of::<MqttService>(collector))
    }
}
