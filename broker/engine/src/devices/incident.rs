//! Incidents: the refusals, losses and disconnects of one device.

use heronry_mqtt::Reason;
use heronry_xmpp::jid::Jid;
use heronry_xmpp::stanza::{Condition, Stanza, StanzaError};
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
    /// The bare JID of another account that the detail names, or empty. The incident is forgotten with that account too.
    pub other: Box<str>,
    /// Whether that account has caused it. It then takes the room of that account in the record, not the device's.
    pub is_caused_by_other: bool,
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
            other: Box::default(),
            is_caused_by_other: false,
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

    /// The same about something that the device has sent to this bare JID.
    #[must_use]
    pub fn sent_to(self, account: &str) -> Self {
        let other = account.into();
        Self { other, ..self }
    }

    /// The same about something that this bare JID has sent to the device.
    #[must_use]
    pub fn sent_by(self, account: &str) -> Self {
        Self {
            is_caused_by_other: true,
            ..self.sent_to(account)
        }
    }

    /// As much of a topic or a detail as an incident repeats.
    pub fn shortened(text: &str) -> &str {
        let end = (0..=TEXT_BYTES_MAX).rfind(|at| text.is_char_boundary(*at));
        &text[..end.unwrap_or_default()]
    }

    /// What an error says that is written to a device. `None` for answers that clients get in their ordinary course.
    pub fn of_error(stanza: &Stanza) -> Option<Self> {
        let error = stanza.stanza_error()?;
        if is_ordinary(&error) && !stanza.kind.is_message() {
            return None;
        }
        let from = stanza.from.as_ref().map_or("the broker", |from| from.bare_str());
        let (condition, text) = (error.condition.name(), error.text.as_deref());
        let text = text.map(|text| format!(": {text}")).unwrap_or_default();
        let incident = Self::new(IncidentKind::Refusal, Cause::of_stanza_error(&error));
        let incident = incident.with_detail(&format!("{condition} from {from}{text}"));
        // Any account can send an error, with any text.
        Some(match (&stanza.from, &stanza.to) {
            (Some(sender), Some(to)) if !is_own_server(sender, to) => incident.sent_by(from),
            _ => incident,
        })
    }

    /// A service's refusal of a request about a topic, which the error itself does not name. `None` as in
    /// [`Self::of_error`].
    pub fn of_service_error(topic: &str, error: &StanzaError) -> Option<Self> {
        (!is_ordinary(error)).then(|| Self::of_any_service_error(topic, error))
    }

    /// The same for any error, where even an ordinary one keeps messages from flowing.
    pub fn of_any_service_error(topic: &str, error: &StanzaError) -> Self {
        let mut detail = error.condition.name().to_owned();
        let specific = error.application.iter().map(|it| it.name());
        for more in specific.chain(error.text.as_deref()) {
            detail = format!("{detail}: {more}");
        }
        Self::of_answer(topic, &detail)
    }

    /// A refusal as its client is told it. Operators see it unless the same refusal is on record with its cause.
    pub fn of_answer(topic: &str, answer: &str) -> Self {
        let incident = Self::new(IncidentKind::Refusal, Cause::Error);
        incident.about(topic).with_detail(answer)
    }

    /// The same for a reason code of MQTT, with the limit behind it if that is known.
    pub fn of_reason_code(topic: &str, reason: Reason, limit: Option<&str>) -> Self {
        let code = Quota::for_client(reason).0;
        let limit = limit.map(|limit| format!(": {limit}")).unwrap_or_default();
        Self::of_answer(topic, &format!("reason code {code:#04x}{limit}"))
    }

    /// The refusal of so many bytes, which are beyond a bound.
    pub fn of_size(bytes: usize, bound: &dyn std::fmt::Display) -> Self {
        Self::new(IncidentKind::Refusal, Cause::TooLarge).with_detail(&format!("{bytes} bytes, but {bound}"))
    }

    /// A publish that is dropped because the shards or edges on its way are behind. `limit` is the key that bounds that.
    pub fn of_overload(publisher: &str, topic: &str, limit: &str) -> Self {
        let incident = Self::new(IncidentKind::Refusal, Cause::Unavailable).of(publisher);
        let detail = format!("dropped with QoS 0 for some or all subscribers: {limit}");
        incident.about(topic).with_detail(&detail)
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

/// Whether clients get an error in their ordinary course, as when they look for a feature or create a node if it is missing.
fn is_ordinary(error: &StanzaError) -> bool {
    match error.condition {
        Condition::ItemNotFound | Condition::FeatureNotImplemented | Condition::Conflict => true,
        Condition::ServiceUnavailable => error.text.is_none(),
        _ => false,
    }
}

/// Whether an address is a device's own account, its domain, or a service of that domain.
fn is_own_server(address: &Jid, device: &Jid) -> bool {
    let subdomain = address.bare_str().strip_suffix(device.domain());
    address.bare_str() == device.bare_str()
        || (address.local().is_none() && subdomain.is_some_and(|it| it.is_empty() || it.ends_with('.')))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_text_is_cut_between_characters() {
        assert_eq!(Incident::shortened("plant/7"), "plant/7");
        assert_eq!(Incident::shortened(&"€".repeat(100)), "€".repeat(85));
    }

    #[test]
    fn an_error_from_another_account_is_charged_to_that() {
        for (from, other) in [
            ("example.org", ""),
            ("pubsub.example.org", ""),
            ("pump@example.org", ""),
            ("eve@example.org/x", "eve@example.org"),
            ("bad-example.org", "bad-example.org"),
        ] {
            let request = Stanza::message(heronry_xmpp::stanza::MessageType::Chat, [])
                .with_from(Jid::parse("pump@example.org/1").unwrap())
                .with_to(Jid::parse(from).unwrap());
            let incident = Incident::of_error(&request.error(&StanzaError::forbidden()).unwrap()).unwrap();
            assert_eq!(
                (&*incident.other, incident.is_caused_by_other),
                (other, !other.is_empty())
            );
        }
    }
}
