//! Conversions between MQTT and XMPP: messages and payloads, reason codes and stanza errors.

use super::Message;
use crate::policy::LabelDenial;
use crate::sizes::Bound;
use heronry_mqtt::{Properties, Property, Reason, topic};
use heronry_xmpp::stanza::{Condition, StanzaError};
use heronry_xmpp::xep::payload::Payload;
use heronry_xmpp::xep::security_labels::PROPERTY;

/// The refusal of a publish for its security label, on its way to the edge: a code that MQTT does not assign. The client
/// gets *Not authorized* with [`LABEL_DENIED_TEXT`].
pub const LABEL_DENIED: Reason = Reason(0xe0);

/// The reason string for [`LABEL_DENIED`].
pub const LABEL_DENIED_TEXT: &str =
    "the security label is unknown, or above the clearance of the sender, the topic or the recipient";

impl Message {
    /// Converts an XMPP payload. XMPP has accepted it exactly once, so each subscriber gets it with the QoS of its
    /// subscription. Properties that MQTT cannot carry are left out.
    pub fn of_payload(topic: &str, payload: Payload) -> Self {
        let response_topic = payload.response_topic.filter(|name| topic::is_name(name));
        let correlation = payload.correlation.filter(|data| u16::try_from(data.len()).is_ok());
        let known = [
            payload.media_type.map(|type_| Property::ContentType(type_.into())),
            response_topic.map(|name| Property::ResponseTopic(name.into())),
            correlation.map(Property::CorrelationData),
        ];
        let user = payload.properties.into_iter();
        let user = user.map(|(name, value)| Property::User(name.into(), value.into()));
        let properties: Properties = known.into_iter().flatten().chain(user).collect();
        Self {
            topic: topic.to_owned(),
            payload: payload.bytes,
            qos: 2,
            retain: payload.retain,
            properties: properties.bytes().clone(),
            expiry: payload.expiry,
        }
    }

    /// The payload with its properties, as a pubsub item has them.
    pub fn to_payload(&self) -> Payload {
        let mut payload = Payload {
            retain: self.retain,
            expiry: self.expiry,
            ..Payload::new(self.payload.clone(), None)
        };
        for property in Properties::new(self.properties.clone()).unwrap_or_default().iter() {
            match property {
                Property::ContentType(type_) => payload.media_type = Some(type_.as_str().to_owned()),
                Property::ResponseTopic(name) => payload.response_topic = Some(name.as_str().to_owned()),
                Property::CorrelationData(data) => payload.correlation = Some(data),
                Property::User(name, value) => payload.properties.push((name.as_str().into(), value.as_str().into())),
                _ => {}
            }
        }
        payload
    }

    /// The names of its security labels. Properties that cannot be read count as a label that no catalogue has.
    pub fn labels(&self) -> impl Iterator<Item = String> + use<> {
        let is_property = |name: &[u8]| name.eq_ignore_ascii_case(PROPERTY.as_bytes());
        let is_named = self.properties.windows(PROPERTY.len()).any(is_property);
        let properties = is_named.then(|| Properties::new(self.properties.clone()));
        let unreadable = matches!(properties, Some(Err(_))).then(String::new);
        let properties = properties.into_iter().flatten().flat_map(|all| all.iter());
        let names = properties.filter_map(|property| match property {
            Property::User(name, value) if name.as_str().eq_ignore_ascii_case(PROPERTY) => {
                Some(value.as_str().to_owned())
            }
            _ => None,
        });
        names.chain(unreadable)
    }

    /// Gives it a security label, unless it has that one.
    pub fn add_label(&mut self, name: &str) {
        if !self.labels().any(|label| label == name) {
            let added = Properties::from_iter([Property::User(PROPERTY.into(), name.into())]);
            self.properties = [&self.properties[..], &added.bytes()[..]].concat().into();
        }
    }

    /// Gives it the default label of its topic, unless it has any.
    #[inline]
    pub fn label_by_default(&mut self, default: Option<&str>) {
        if let Some(name) = default.filter(|_| self.labels().next().is_none()) {
            self.add_label(name);
        }
    }

    /// The bound that the message exceeds in every stored form: that on payloads, or that on an `item`.
    #[inline]
    pub fn exceeds(&self, payload_bytes_max: usize, item: Bound) -> Option<Bound> {
        if self.payload.len() > payload_bytes_max {
            return Some(Bound::payload(payload_bytes_max));
        }
        (self.payload.len() + self.properties.len() > item.bytes).then_some(item)
    }

    /// Whether it asks to be kept: by its QoS, or as a retained value. One that deletes a retained value does not.
    #[inline]
    pub fn needs_room(&self) -> bool {
        if self.retain {
            !self.payload.is_empty()
        } else {
            self.qos > 0
        }
    }

    /// As the payload of an item.
    pub fn to_xml(&self) -> String {
        let mut xml = String::with_capacity(self.payload.len() + 64);
        self.to_payload().to_element().write_str(&mut xml, "");
        xml
    }
}

/// The reason in a PUBACK or PUBREC (§3.4.2.1) for an error of a pubsub node or of a message's recipient.
pub fn reason_of(error: &StanzaError) -> Reason {
    if let Some(quota) = crate::quotas::Quota::of_error(error) {
        return quota.reason();
    }
    match error.condition {
        _ if LabelDenial::has_caused(error) => LABEL_DENIED,
        // A publisher that may not create a node gets `item-not-found`.
        Condition::Forbidden | Condition::NotAuthorized | Condition::NotAllowed | Condition::ItemNotFound => {
            Reason::NOT_AUTHORIZED
        }
        Condition::ResourceConstraint | Condition::NotAcceptable | Condition::Conflict => Reason::QUOTA_EXCEEDED,
        Condition::BadRequest => Reason::PAYLOAD_FORMAT_INVALID,
        _ => Reason::UNSPECIFIED_ERROR,
    }
}
