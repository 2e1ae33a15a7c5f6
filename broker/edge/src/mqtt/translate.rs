//! Translation between packets and the messages of the link protocol.

use std::time::Duration;

use bytes::Bytes;

use super::renewal::Tenure;
use super::{Limits, aliases};
use crate::Io;
use heronry_broker_engine::devices::Cause;
use heronry_broker_engine::link::mqtt as link;
use heronry_broker_engine::link::mqtt::{
    Connected, Delivery, Disconnect, Filter, Filters, Message, Options, RECEIVE_MAX,
};
use heronry_mqtt::{
    ConnAck, Connect, Dialect, Error, Outcome, Properties, Property, Publish, QoS, Reason, Subscribe, Text,
    Unsubscribe, Version, relay, topic,
};
use heronry_xmpp::jid::{BareJid, FullJid};
use heronry_xmpp::random::token;

/// What CONNECT asks for, within the edge's limits.
pub(super) struct Terms {
    pub(super) client_id: String,
    /// Seconds; 0 for none.
    pub(super) keep_alive: u16,
    /// The largest packet that the client takes.
    pub(super) packet_bytes_max: u32,
    /// Whether acknowledgements may carry a reason string (§3.1.2.11.7).
    pub(super) takes_reasons: bool,
    /// How many aliases the client may be sent.
    pub(super) aliases_max: u16,
    /// The shard's part.
    pub(super) request: link::Connect,
    /// The Authentication Method (§4.12).
    pub(super) method: Option<Box<str>>,
    /// The term of the login, once that is verified.
    pub(super) tenure: Option<Box<Tenure>>,
    /// The client is a [gateway](super::gateway).
    pub(super) is_gateway: bool,
    /// When CONNECT was read.
    since: Duration,
    /// What the edge has decided otherwise than the client, for CONNACK.
    overridden: Vec<Property>,
}

impl Terms {
    pub(super) fn of(connect: &Connect, limits: &Limits, io: &mut Io<'_>) -> Result<Self, Error> {
        let mut terms = Self {
            client_id: connect.client_id.as_str().to_owned(),
            keep_alive: connect.keep_alive,
            packet_bytes_max: u32::MAX,
            takes_reasons: true,
            aliases_max: 0,
            request: session_request(connect)?,
            method: None,
            tenure: None,
            is_gateway: false,
            since: io.elapsed,
            overridden: Vec::new(),
        };
        for property in connect.properties.iter() {
            match property {
                Property::SessionExpiry(seconds) => terms.request.session_expiry = seconds,
                Property::ReceiveMaximum(count) => terms.request.receive_maximum = count.into(),
                Property::MaximumPacketSize(bytes) => terms.packet_bytes_max = bytes,
                Property::RequestProblemInformation(wanted) => terms.takes_reasons = wanted,
                Property::TopicAliasMaximum(count) => terms.aliases_max = count.min(aliases_offered(limits)),
                _ => {}
            }
        }
        if terms.client_id.is_empty() {
            terms.client_id = format!("auto-{}", token(io.random));
            terms
                .overridden
                .push(Property::AssignedClientId(terms.client_id.as_str().into()));
        }
        let longest = limits.keep_alive_max;
        if connect.version == Version::V5 && longest > 0 && !(1..=longest).contains(&terms.keep_alive) {
            terms.keep_alive = longest;
            terms.overridden.push(Property::ServerKeepAlive(longest));
        }
        Ok(terms)
    }

    /// The client identifier of CONNECT: empty if the edge has assigned one.
    pub(super) fn own_client_id(&self) -> &str {
        let is_assigned = |property: &Property| matches!(property, Property::AssignedClientId(_));
        match self.overridden.iter().any(is_assigned) {
            true => "",
            false => &self.client_id,
        }
    }

    /// Accepts an Authentication Method, which CONNACK repeats (§4.12).
    pub(super) fn authenticates_by(&mut self, method: Box<str>) {
        self.overridden.push(Property::AuthenticationMethod((&*method).into()));
        self.method = Some(method);
    }

    /// Has CONNACK tell a bridge what has crossed.
    pub(super) fn names_crossed(&mut self, crossed: link::Crossed) {
        let crossed = relay::Crossed {
            stream: crossed.stream,
            generation: crossed.generation,
            last: crossed.last,
        };
        let property = Property::User(relay::CROSSED.into(), crossed.to_string().into());
        // A new leader names them again.
        if !self.overridden.contains(&property) {
            self.overridden.push(property);
        }
    }

    /// The request to the shard at this time.
    pub(super) fn action(&self, yields: bool, now: Duration) -> link::Action {
        let age = u64::try_from(now.saturating_sub(self.since).as_micros()).unwrap_or(u64::MAX);
        link::Action::Connect(Box::new(link::Connect {
            yields,
            age,
            ..self.request.clone()
        }))
    }

    /// The answer, once the shard has granted the session. Defaults are left out: Paho for Java 1.2.5 reads a Receive
    /// Maximum of 65,535 as -1, and then publishes nothing.
    pub(super) fn connack(self, granted: Connected, limits: &Limits) -> ConnAck {
        let is_resumable = !self.request.clean_start || self.request.session_expiry > 0;
        let has_aliases = !is_resumable || aliases::are_for_resumable(self.aliases_max, limits);
        let limits = [
            Property::ReceiveMaximum(RECEIVE_MAX),
            Property::MaximumPacketSize(limits.packet_bytes_max.try_into().unwrap_or(u32::MAX)),
            Property::TopicAliasMaximum(if has_aliases { aliases_offered(limits) } else { 0 }),
        ];
        let is_shortened = granted.session_expiry != self.request.session_expiry;
        let expiry = is_shortened.then_some(Property::SessionExpiry(granted.session_expiry));
        let window = self.is_gateway.then(|| super::gateway::window(granted));
        let trust = || Property::User(relay::TRUSTED.into(), "trusted".into());
        let properties = self.overridden.into_iter().chain(expiry).chain(window);
        let properties = properties.chain(granted.is_trusted_bridge.then(trust));
        ConnAck {
            session_present: granted.session_present,
            reason: Reason::SUCCESS,
            properties: properties.chain(limits).filter(|it| !it.is_connack_default()).collect(),
        }
    }
}

fn aliases_offered(limits: &Limits) -> u16 {
    limits.topic_aliases_max.min(aliases::HIGHEST)
}

/// The JID of a client.
pub(super) fn client(account: &BareJid, id: &str, level: u32) -> Result<FullJid, Error> {
    let too_long = "the client identifier is longer than 1023 bytes";
    link::client_jid(account, id, level).map_err(|_| Error::new(Reason::CLIENT_IDENTIFIER_NOT_VALID, too_long))
}

fn session_request(connect: &Connect) -> Result<link::Connect, Error> {
    let mut request = link::Connect {
        clean_start: connect.clean_start,
        ..link::Connect::default()
    };
    if connect.version == Version::V3_1_1 && !connect.clean_start {
        if connect.client_id.is_empty() {
            return Err(Error::new(
                Reason::CLIENT_IDENTIFIER_NOT_VALID,
                "a persistent session needs a client identifier",
            ));
        }
        request.session_expiry = u32::MAX;
    }
    if let Some(will) = connect.will.clone() {
        let will = Incoming::of(Publish {
            qos: will.qos,
            retain: will.retain,
            topic: will.topic,
            // Copied, so that the session does not keep the packet with the password.
            payload: Bytes::copy_from_slice(&will.payload),
            properties: will.properties,
            ..Publish::default()
        })?;
        (request.will, request.will_delay) = (Some(will.message), will.delay);
    }
    Ok(request)
}

/// A client's message, and those of its properties that subscribers do not get.
#[derive(Default)]
pub(super) struct Incoming {
    pub(super) message: Message,
    pub(super) alias: Option<u16>,
    delay: u32,
}

impl Incoming {
    pub(super) fn of(publish: Publish) -> Result<Self, Error> {
        let (mut incoming, mut forwarded, mut expiry) = (Self::default(), Vec::new(), None);
        for property in publish.properties.iter() {
            match property {
                Property::TopicAlias(alias) => incoming.alias = Some(alias),
                Property::WillDelay(seconds) => incoming.delay = seconds,
                Property::MessageExpiry(seconds) => expiry = Some(seconds),
                Property::SubscriptionId(_) => {
                    return Err(Error::protocol("only servers publish subscription identifiers"));
                }
                Property::PayloadIsUtf8(true) if std::str::from_utf8(&publish.payload).is_err() => {
                    return Err(Error::new(Reason::PAYLOAD_FORMAT_INVALID, "the payload is not UTF-8"));
                }
                other => forwarded.push(other),
            }
        }
        incoming.message = Message {
            topic: publish.topic.as_str().to_owned(),
            payload: publish.payload,
            qos: publish.qos as u32,
            retain: publish.retain,
            properties: Properties::from_iter(forwarded).bytes().clone(),
            expiry,
        };
        Ok(incoming)
    }
}

/// The PUBLISH for a delivery; `None` when it is a PUBREL.
pub(super) fn outgoing(delivery: Delivery, version: Version) -> Option<Publish> {
    let message = delivery.message?;
    let mut properties = Properties::default();
    if version == Version::V5 {
        properties = Properties::new(message.properties).unwrap_or_default();
        let identifiers = delivery.identifiers.into_iter().map(Property::SubscriptionId);
        properties.extend(identifiers.chain(message.expiry.map(Property::MessageExpiry)));
    }
    Some(Publish {
        dup: delivery.dup,
        qos: QoS::new(message.qos as u8).unwrap_or_default(),
        retain: message.retain,
        topic: message.topic.into(),
        id: delivery.id as u16,
        properties,
        payload: message.payload,
    })
}

/// A bridge is not sent its own messages, which it would forward again, and keeps RETAIN, so that its broker retains
/// the same values.
pub(super) fn subscribe(packet: &Subscribe, dialect: Dialect) -> Filters {
    let identifier = packet.properties.iter().find_map(|property| match property {
        Property::SubscriptionId(identifier) => Some(identifier),
        _ => None,
    });
    filters(packet.filters.iter().map(|(filter, options)| {
        let options = Options {
            qos: options.qos as u32,
            no_local: options.no_local || (dialect.is_bridge && topic::shared(filter.as_str()).is_none()),
            retain_as_published: options.retain_as_published || dialect.is_bridge,
            retain_handling: options.retain_handling as u32,
            identifier: identifier.unwrap_or(0),
        };
        (filter, options)
    }))
}

pub(super) fn unsubscribe(packet: &Unsubscribe) -> Filters {
    filters(packet.filters.iter().map(|filter| (filter, Options::default())))
}

fn filters<'a>(filters: impl Iterator<Item = (&'a Text, Options)>) -> Filters {
    let filters = filters.map(|(filter, options)| Filter {
        filter: filter.as_str().to_owned(),
        options,
    });
    Filters {
        filters: filters.collect(),
    }
}

pub(super) fn disconnect(packet: &Outcome) -> Disconnect {
    Disconnect {
        discard_will: packet.reason == Reason::SUCCESS,
        session_expiry: packet.properties.iter().find_map(|property| match property {
            Property::SessionExpiry(seconds) => Some(seconds),
            _ => None,
        }),
        is_outage: false,
        cause: Cause::Closed.number(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers_that_differ_in_invisible_characters_are_two_clients() {
        let account = BareJid::parse("fleet@example.org").unwrap();
        let names = ["a", "a\u{200B}"].map(|id| {
            client(&account, id, heronry_broker_engine::levels::HIGHEST)
                .ok()
                .map(|client| client.resource().to_owned())
        });
        assert_eq!(names, [Some("a".to_owned()), Some("a%E2%80%8B".to_owned())]);
    }
}
