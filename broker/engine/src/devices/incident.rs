//! Incidents: the refusals, losses and disconnects of one device.

use heronry_mqtt::Reason;
use heronry_xmpp::stanza::{Condition, Stanza};
use heronry_xmpp::stream::StreamError;

use super::Cause;
use crate::quotas::Quota;

/// Bytes of a topic or a detail that an incident repeats.
const TEXT_BYTES_MAX: usize = 256;

/// Something that has gone wrong for a device. It has no secret and no payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// A full or bare JID. An edge leaves it empty, for its caller knows the connection.
    pub device: Box<str>,
    /// What has happened.
    pub kind: IncidentKind,
    /// Why it has happened.
    pub cause: Cause,
    /// The topic or filter, without its service; empty if there is none.
    pub topic: Box<str>,
    /// The limit, rule or error behind the cause; empty if there is no more to say.
    pub detail: Box<str>,
    /// How often it has happened; of a loss, the number of messages.
    pub count: u64,
}

/// What has happened to a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IncidentKind {
    /// A connection has got no session.
    Login,
    /// A request has been refused.
    Refusal,
    /// A message has not reached the device.
    Loss,
    /// The device has been slowed down.
    Delay,
    /// A connection or a session has ended.
    Disconnect,
    /// A message has been taken, although something is wrong with it.
    Warning,
}

impl Incident {
    /// An incident without a device, a topic and a detail.
    pub fn new(kind: IncidentKind, cause: Cause) -> Self {
        Self {
            device: Box::default(),
            kind,
            cause,
            topic: Box::default(),
            detail: Box::default(),
            count: 1,
        }
    }

    /// The same of this device.
    #[must_use]
    pub fn of(self, device: &str) -> Self {
        let device = device.into();
        Self { device, ..self }
    }

    /// The same about this topic or filter.
    #[must_use]
    pub fn about(self, topic: &str) -> Self {
        let topic = Self::shortened(topic).into();
        Self { topic, ..self }
    }

    /// The same with this detail.
    #[must_use]
    pub fn with_detail(self, detail: &str) -> Self {
        let detail = Self::shortened(detail).into();
        Self { detail, ..self }
    }

    /// As much of a topic or a detail as an incident repeats.
    pub fn shortened(text: &str) -> &str {
        let end = (0..=TEXT_BYTES_MAX).rfind(|at| text.is_char_boundary(*at));
        &text[..end.unwrap_or_default()]
    }

    /// What an error says that is written to a device. `None` for answers that clients get in their ordinary course.
    pub fn of_error(stanza: &Stanza) -> Option<Self> {
        let error = stanza.stanza_error()?;
        let is_ordinary = matches!(
            error.condition,
            Condition::ItemNotFound
                | Condition::FeatureNotImplemented
                | Condition::ServiceUnavailable
                | Condition::Conflict
        );
        if is_ordinary && !stanza.kind.is_message() {
            return None;
        }
        let from = stanza.from.as_ref().map_or("the broker", |from| from.bare_str());
        let (condition, text) = (error.condition.name(), error.text.as_deref());
        let text = text.map(|text| format!(": {text}")).unwrap_or_default();
        let incident = Self::new(IncidentKind::Refusal, Cause::of_stanza_error(&error));
        Some(incident.with_detail(&format!("{condition} from {from}{text}")))
    }

    /// The end of an XML stream, which the device has closed if there is no error.
    pub fn of_stream_end(kind: IncidentKind, error: Option<&StreamError>) -> Self {
        match error {
            Some(error) => Self::new(kind, Cause::of_stream_error(error)).with_detail(&error.to_string()),
            None => Self::new(kind, Cause::Closed),
        }
    }

    /// A shard's refusal of an MQTT client's request about a topic or filter.
    pub fn of_mqtt_refusal(client: &str, topic: &str, reason: Reason) -> Self {
        let detail = Quota::of_reason(reason).map_or("", Quota::text);
        let incident = Self::new(IncidentKind::Refusal, Cause::of_reason(reason, detail));
        incident.of(client).about(topic).with_detail(detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(Incident::shortened("plant/7"), "plant/7");
        assert_eq!(Incident::shortened(&"€".repeat(100)), "€".repeat(85));
    }
}
