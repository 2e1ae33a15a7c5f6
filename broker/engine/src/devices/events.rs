//! Connection events: their topics and their JSON (`docs/data/connection-events.md`).

use std::borrow::Cow;
use std::fmt::Write as _;

use percent_encoding::{percent_decode_str, percent_encode_byte};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::Cause;
use crate::link::mqtt::Message;
use heronry_mqtt::{Properties, Property};
use heronry_xmpp::jid::{BareJid, local_account};
use heronry_xmpp::xep::date_time::date_time_micros;
use heronry_xmpp::xml::are_chars;

/// The beginning of all topics of events.
pub const EVENTS: &str = "$events/";

/// Bytes of a name in a topic. Beyond: the level ends with a digest of the name.
const LEVEL_BYTES_MAX: usize = 400;

/// The protocols that a gateway names in its resource, as in `gateway-http-3f9a`.
const GATEWAY_PROTOCOLS: [&str; 5] = ["http", "coap", "omi", "onem2m", "amqp"];

/// A device has connected or disconnected. The last one is its state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionEvent {
    /// What has happened.
    pub event: Change,
    /// The name of the account, as it was registered.
    pub(crate) account: String,
    /// The MQTT client identifier or the XMPP resource.
    pub(crate) client: String,
    pub(crate) protocol: String,
    pub(crate) reason: String,
    /// A stamp of the session's shard.
    pub number: u64,
    /// When the shard has learnt of it, as in RFC 3339.
    pub(crate) time: String,
}

/// The kind of a [`ConnectionEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Change {
    /// The device has a connection.
    Connected,
    /// It has lost or closed it.
    Disconnected,
}

/// Why a device counts as connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It has begun a session.
    Login,
    /// It continues its session on a new connection.
    Resumed,
    /// Its connection is older than the stream.
    AlreadyConnected,
}

impl ConnectionEvent {
    /// The event of a device that has connected.
    pub(crate) fn connected(account: &str, client: &str, protocol: &str, arrival: Arrival, number: u64) -> Self {
        let reason = match arrival {
            Arrival::Login => "login",
            Arrival::Resumed => "resumed",
            Arrival::AlreadyConnected => "already-connected",
        };
        Self {
            event: Change::Connected,
            account: account.to_owned(),
            client: client.to_owned(),
            protocol: protocol.to_owned(),
            reason: reason.to_owned(),
            number,
            time: date_time_micros(number),
        }
    }

    /// The event that ends this one's connection.
    pub(crate) fn ended(self, cause: Cause, number: u64) -> Self {
        Self {
            event: Change::Disconnected,
            reason: cause.name().to_owned(),
            number,
            time: date_time_micros(number),
            ..self
        }
    }

    /// As [`Self::ended`], for a backup that is restored at a time. Its number is the next one, on which the stream and
    /// the state agree without asking each other.
    pub fn restored(self, now: u64) -> Self {
        let number = self.number + 1;
        Self {
            time: date_time_micros(now),
            ..self.ended(Cause::Restored, number)
        }
    }

    /// The event in a payload.
    pub fn read(payload: &[u8]) -> Option<Self> {
        serde_json::from_slice(payload).ok()
    }

    /// The event as a message to its device's topic.
    pub fn message(&self) -> Message {
        let properties = Properties::from_iter([Property::ContentType("application/json".into())]);
        Message {
            topic: topic_of(&self.protocol, &self.account, &self.client),
            payload: serde_json::to_vec(self).unwrap_or_default().into(),
            qos: 1,
            retain: true,
            properties: properties.bytes().clone(),
            expiry: None,
        }
    }
}

/// Whether a topic or filter, as clients write it, is below [`EVENTS`] and a protocol. Only the broker publishes there;
/// other names below [`EVENTS`] are ordinary topics.
#[inline]
pub fn is_event_topic(name: &str) -> bool {
    let protocol = name.strip_prefix(EVENTS).and_then(|rest| rest.split('/').next());
    protocol.is_some_and(|it| matches!(it, "mqtt" | "xmpp" | "gateway" | "+" | "#") || GATEWAY_PROTOCOLS.contains(&it))
}

/// The topic of a device.
pub(crate) fn topic_of(protocol: &str, account: &str, client: &str) -> String {
    format!("{EVENTS}{protocol}/{}/{}", level(account), level(client))
}

/// The account that a topic of this domain names. `None` also for a name that is cut short.
pub fn account_in(topic: &str, domain: &str) -> Option<BareJid> {
    let encoded = topic.strip_prefix(EVENTS)?.split('/').nth(1)?;
    let name = percent_decode_str(encoded).decode_utf8().ok()?;
    local_account(&name, domain).ok().filter(|_| level(&name) == encoded)
}

/// The protocol of an XMPP session with this resource.
pub(crate) fn protocol_of(resource: &str) -> &'static str {
    let Some(rest) = resource.strip_prefix("gateway-") else {
        return "xmpp";
    };
    let named = rest.split('-').next();
    let mut known = GATEWAY_PROTOCOLS.into_iter();
    known.find(|protocol| Some(*protocol) == named).unwrap_or("gateway")
}

/// A name as one level of a topic. No two names have the same.
pub(crate) fn level(name: &str) -> Cow<'_, str> {
    let is_encoded =
        |c: char| matches!(c, '/' | '+' | '#' | '%') || c.is_control() || !are_chars(c.encode_utf8(&mut [0; 4]));
    if name.len() <= LEVEL_BYTES_MAX && !name.contains(is_encoded) {
        return name.into();
    }
    let mut level = String::new();
    for c in name.chars() {
        if level.len() >= LEVEL_BYTES_MAX {
            level.push_str("%%");
            for byte in &Sha256::digest(name)[..16] {
                let _ = write!(level, "{byte:02x}");
            }
            break;
        }
        match is_encoded(c) {
            true => level.extend(c.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte)),
            false => level.push(c),
        }
    }
    level.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::address::ID_BYTES_MAX;

    #[test]
    fn only_the_topics_of_protocols_are_the_brokers() {
        for resource in ["phone", "gateway-3f9a", "gateway-coap-3f9a"] {
            assert!(is_event_topic(&topic_of(protocol_of(resource), "ann", resource)));
        }
        assert!(is_event_topic("$events/#") && is_event_topic("$events/+/ann/#"));
        assert!(!is_event_topic("$events/door/open") && !is_event_topic("events/mqtt/ann/1"));
    }

    #[test]
    fn every_name_is_one_level_of_its_own() {
        let names = ["pump 7", "a/b", "a%2Fb", "+49#1", "é\n\u{ffff}"];
        assert_eq!(
            names.map(level),
            ["pump 7", "a%2Fb", "a%252Fb", "%2B49%231", "é%0A%EF%BF%BF"]
        );
        let [one, other] = ["1", "2"].map(|end| "/".repeat(1022) + end);
        assert_ne!(level(&one), level(&other));
        assert!(topic_of("gateway", &one, &other).len() <= ID_BYTES_MAX);
        let account = account_in(&topic_of("mqtt", "Tenant/dev1", "c"), "x");
        assert_eq!(account.unwrap(), r"tenant\2fdev1@x");
    }

    #[test]
    fn a_gateway_names_its_protocol_in_its_resource() {
        let resources = ["desk", "gateway-coap-3f9a", "gateway-3f9a", "gateway-mqtt-3f9a"];
        assert_eq!(resources.map(protocol_of), ["xmpp", "coap", "gateway", "gateway"]);
    }
}
