//! Recording: the messages of a topic go into the streams of its domain, in the transaction that sends them to its MQTT
//! subscribers. That is the publisher's for the message of an MQTT client, and the node's for any other.

use crate::payload::NewItem;
use crate::{Evaluation, Node, Waiver};
use heronry_broker_engine::engine::streams::births::is_birth;
use heronry_broker_engine::engine::streams::{Claim, Entry};
use heronry_broker_engine::engine::{Engine, Io, Transaction};
use heronry_broker_engine::link::mqtt::Message;
use heronry_broker_engine::link::mqtt::peer::{Publish, Routing, account_of};
use heronry_broker_engine::quotas::Quota;
use heronry_broker_engine::topic_index::unqualified;
use heronry_xmpp::stanza::StanzaError;

/// The messages that an evaluation has published for streams.
pub(super) struct Recorded {
    pub(super) publisher: String,
    pub(super) messages: Vec<Message>,
    /// Whether they have passed [`Evaluation::admit_items`]. The service's own have not.
    pub(super) is_admitted: bool,
}

/// The domain of a qualified topic, if any domain has a stream.
fn domain_of<'e>(engine: &'e Engine, topic: &str) -> Option<&'e str> {
    let has_streams = !engine.catalogs().is_empty();
    has_streams.then(|| engine.config().domain_of(account_of(topic)))?
}

/// Whether a stream records a qualified topic, or may keep its message as a birth.
pub fn matches(engine: &Engine, topic: &str) -> bool {
    let recording = |domain| engine.catalogs().recording(domain, unqualified(topic)).next();
    domain_of(engine, topic).is_some_and(|domain| recording(domain).is_some() || is_birth(unqualified(topic)))
}

/// Whether a stream with `unique_by` records a qualified topic.
pub fn is_unique(engine: &Engine, topic: &str) -> bool {
    let recording = |domain| engine.catalogs().recording(domain, unqualified(topic));
    domain_of(engine, topic).is_some_and(|domain| recording(domain).any(|stream| stream.unique.is_some()))
}

/// Whether streams record the message of an MQTT client.
///
/// # Errors
/// When one of them has no room for it. A message with QoS 0 is delivered nevertheless, and a repeated one has been
/// admitted by a former leader.
pub fn admit(engine: &Engine, publish: &Publish) -> Result<bool, Quota> {
    let Some(domain) = domain_of(engine, &publish.topic) else {
        return Ok(false);
    };
    let message = &publish.message;
    match engine.stream_admission(domain, &message.topic, message.payload.len() + message.properties.len()) {
        Err(_) if message.qos == 0 || publish.repeat => Ok(true),
        admission => admission,
    }
}

/// Appends the message or the will of an MQTT client, which its topic has taken.
pub fn record(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (publish, routing): (&Publish, &Routing),
    (packet_id, is_relayed): (u32, bool),
    io: &mut Io<'_>,
) {
    let claim = match publish.message.qos {
        _ if publish.is_will() => Claim::Unrefusable,
        0 => Claim::Volatile,
        _ => Claim::Admitted,
    };
    let sent = (publish.publisher.as_str(), packet_id, &publish.message);
    append(
        engine,
        transaction,
        (&publish.topic, account_of(&publish.publisher)),
        sent,
        (routing.is_closed, routing.is_private, is_relayed, claim),
        io,
    );
}

impl<'a> Evaluation<'a> {
    /// Whether streams record the items that an evaluation publishes.
    pub(super) fn is_recorded(&self) -> bool {
        self.recording_domain()
            .is_some_and(|(engine, _)| matches(engine, self.address.entity()))
    }

    /// Lets the items of a publish into the streams that record their node.
    ///
    /// # Errors
    /// `resource-constraint`, when one of them has no room.
    pub(crate) fn admit_items(&mut self, node: &Node, items: &[NewItem]) -> Result<(), StanzaError> {
        let may_refuse = |_: &_| self.waiver == Waiver::None && !self.is_no_topic(node);
        if let Some((engine, domain)) = self.recording_domain().filter(may_refuse) {
            let payloads = items.iter().filter_map(|item| item.payload.as_ref());
            let bytes = payloads.map(|payload| payload.xml().len()).sum();
            engine
                .stream_admission(domain, self.address.node.as_str(), bytes)
                .map_err(Quota::error)?;
            self.topic.is_admitted = true;
        }
        Ok(())
    }

    /// The domain whose streams may record what an evaluation publishes, unless another shard sends that on.
    fn recording_domain(&self) -> Option<(&'a Engine, &'a str)> {
        let engine = self.topic.engine.filter(|_| self.topic.topics.is_some())?;
        let domain = domain_of(engine, self.address.entity())?;
        self.has_topic_name().then_some((engine, domain))
    }
}

impl Recorded {
    /// Appends them in the transaction of their qualified topic.
    pub(super) fn append(
        &self,
        engine: &mut Engine,
        transaction: &mut Transaction,
        (topic, access): (&str, &super::access::Access),
        io: &mut Io<'_>,
    ) {
        let claim = if self.is_admitted {
            Claim::Admitted
        } else {
            Claim::Unrefusable
        };
        for message in &self.messages {
            append(
                engine,
                transaction,
                (topic, topic),
                (&self.publisher, 0, message),
                (access.is_closed(), access.is_private(), false, claim),
                io,
            );
        }
    }
}

fn append(
    engine: &mut Engine,
    transaction: &mut Transaction,
    (topic, home): (&str, &str),
    (publisher, packet_id, message): (&str, u32, &Message),
    (is_closed, is_private, is_relayed, claim): (bool, bool, bool, Claim),
    io: &mut Io<'_>,
) {
    let config = std::sync::Arc::clone(engine.config());
    let Some(domain) = config.domain_of(account_of(topic)) else {
        return;
    };
    let entry = Entry {
        domain,
        publisher,
        message,
        is_closed,
        is_private,
        is_relayed,
        claim,
        packet_id,
        home: Some(home),
        // Wills and the service's own items come once.
        may_repeat: claim != Claim::Unrefusable,
    };
    engine.append_record(transaction, &entry, io);
}
