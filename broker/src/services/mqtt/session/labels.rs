//! Security labels for MQTT clients (`docs/labels.md`). A client's own shard compares them with the clearance that it
//! has in that moment. The topic gives its default label, and has a clearance of its own.

use super::Client;
use super::rights::as_subject;
use crate::engine::{Engine, Io, labels};
use crate::identity::Identity;
use crate::link::mqtt::{LABEL_DENIED, Message};
use crate::mqtt::MqttService;
use crate::policy::{Holder, Label, Level, Subject};
use crate::pubsub::topic::things::ShadowTopic;
use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;

impl Client {
    /// Whether a message is above its clearance. Nothing is counted.
    #[inline]
    pub(super) fn lacks_clearance(&self, engine: &Engine, name: &str, message: &Message) -> bool {
        engine.config().policies.have_labels() && {
            let reader = Subject::at(name, self.identity.as_deref());
            let label = Label::of_message(message, &reader, engine.config());
            label.is_some_and(|label| label.check(Holder::Recipient, &reader).is_err())
        }
    }
}

/// Whether a client is cleared for a message. A refusal is counted. A session that has ended gets nothing anyway.
#[inline]
pub(super) fn is_cleared(service: &MqttService<'_>, name: &str, message: &Message, io: &mut Io<'_>) -> bool {
    !service.engine.config().policies.have_labels()
        || service.mqtt.sessions.client(name).is_none_or(|client| {
            let reaches = |reader: &Subject<'_>| labels::message_reaches(service.engine, message, reader, io);
            as_subject(name, client.identity.as_deref(), reaches)
        })
}

/// Whether the label of a message lets a client publish it to a qualified topic. A refusal is recorded.
#[inline]
pub(super) fn may_label(
    service: &MqttService<'_>,
    name: &str,
    topic: &str,
    message: &Message,
    io: &mut Io<'_>,
) -> bool {
    !service.engine.config().policies.have_labels()
        || may_publish(service.engine, (name, identity_of(service, name)), topic, message, io)
}

/// The label of a client's message to an address.
///
/// # Errors
/// The client may not send it there. That is recorded.
pub(super) fn label_for(
    service: &MqttService<'_>,
    name: &str,
    to: &Jid,
    message: &Message,
    io: &mut Io<'_>,
) -> Result<Option<Label>, Reason> {
    let (sender, config) = (Subject::at(name, identity_of(service, name)), service.engine.config());
    let Some(label) = Label::of_message(message, &sender, config) else {
        return Ok(None);
    };
    let checked = label.check(Holder::Sender, &sender);
    match checked.and_then(|()| label.check_destination(to, config)) {
        Ok(()) => Ok(Some(label)),
        Err(denial) => {
            labels::refuse(service.engine, name, to.bare_str(), &denial, io);
            Err(LABEL_DENIED)
        }
    }
}

fn identity_of<'s>(service: &'s MqttService<'_>, name: &str) -> Option<&'s Identity> {
    service.mqtt.sessions.client(name)?.identity.as_deref()
}

/// As [`may_label`], for a client with this identity. A shadow keeps no labels, so it takes only the lowest.
#[cold]
pub(super) fn may_publish(
    engine: &Engine,
    (name, identity): (&str, Option<&Identity>),
    topic: &str,
    message: &Message,
    io: &mut Io<'_>,
) -> bool {
    let sender = Subject::at(name, identity);
    let label = Label::of_message(message, &sender, engine.config());
    let mut checked = label.map_or(Ok(()), |label| label.check(Holder::Sender, &sender));
    if ShadowTopic::of(engine, &message.topic).is_some()
        && let Some(Label { catalogue, level }) = label_by_policy(engine, name, message)
    {
        checked = checked.and_then(|()| catalogue.check(&level, Holder::Node, &Level::LOWEST));
    }
    checked
        .inspect_err(|denial| labels::refuse(engine, name, topic, denial, io))
        .is_ok()
}

/// Whether a client's message is above the lowest label, by its own label or by the policy's default for its topic.
pub(super) fn is_restricted(engine: &Engine, name: &str, message: &Message) -> bool {
    label_by_policy(engine, name, message).is_some_and(|label| label.level > Level::LOWEST)
}

fn label_by_policy(engine: &Engine, name: &str, message: &Message) -> Option<Label> {
    let catalogue = engine.config().catalogue_at(Subject::at(name, None).domain())?.clone();
    let default = || catalogue.bounds(Some(&message.topic)).default;
    let level = catalogue.level_of(message).or_else(default)?;
    Some(Label { catalogue, level })
}
