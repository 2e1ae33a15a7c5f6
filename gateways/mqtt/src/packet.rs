//! Control packets (§3).

use std::fmt;

use bytes::Bytes;

use crate::{Properties, Reason, Text};

/// Packet types (§2.1.2).
pub(crate) mod kind {
    /// No packet has this type. It stands for the will inside CONNECT, which has properties of its own.
    pub(crate) const WILL: u8 = 0;
    pub(crate) const CONNECT: u8 = 1;
    pub(crate) const CONNACK: u8 = 2;
    pub(crate) const PUBLISH: u8 = 3;
    pub(crate) const PUBACK: u8 = 4;
    pub(crate) const PUBREC: u8 = 5;
    pub(crate) const PUBREL: u8 = 6;
    pub(crate) const PUBCOMP: u8 = 7;
    pub(crate) const SUBSCRIBE: u8 = 8;
    pub(crate) const SUBACK: u8 = 9;
    pub(crate) const UNSUBSCRIBE: u8 = 10;
    pub(crate) const UNSUBACK: u8 = 11;
    pub(crate) const PINGREQ: u8 = 12;
    pub(crate) const PINGRESP: u8 = 13;
    pub(crate) const DISCONNECT: u8 = 14;
    pub(crate) const AUTH: u8 = 15;

    /// The first byte of a packet, with the flags that §2.1.3 prescribes.
    pub(crate) const fn header(kind: u8) -> u8 {
        match kind {
            PUBREL | SUBSCRIBE | UNSUBSCRIBE => (kind << 4) | 0b10,
            _ => kind << 4,
        }
    }
}

/// Bits in the flags of CONNECT (§3.1.2.3), PUBLISH (§3.3.1) and a subscription (§3.8.3.1).
pub(crate) mod flag {
    pub(crate) const RESERVED: u8 = 0x01;
    pub(crate) const CLEAN_START: u8 = 0x02;
    pub(crate) const WILL: u8 = 0x04;
    pub(crate) const WILL_QOS: u8 = 0x18;
    pub(crate) const WILL_RETAIN: u8 = 0x20;
    pub(crate) const PASSWORD: u8 = 0x40;
    pub(crate) const USERNAME: u8 = 0x80;

    pub(crate) const RETAIN: u8 = 0x01;
    pub(crate) const QOS: u8 = 0x06;
    pub(crate) const DUP: u8 = 0x08;

    pub(crate) const MAXIMUM_QOS: u8 = 0x03;
    pub(crate) const NO_LOCAL: u8 = 0x04;
    pub(crate) const RETAIN_AS_PUBLISHED: u8 = 0x08;
    /// With the two reserved bits above it.
    pub(crate) const RETAIN_HANDLING: u8 = 0xF0;

    /// The value in the bits of `mask`.
    pub(crate) const fn get(flags: u8, mask: u8) -> u8 {
        (flags & mask) >> mask.trailing_zeros()
    }

    /// `value`, moved into the bits of `mask`.
    pub(crate) fn put(mask: u8, value: impl Into<u8>) -> u8 {
        value.into() << mask.trailing_zeros()
    }
}

/// A version of the protocol, numbered as in CONNECT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Version {
    /// MQTT 3.1.1.
    V3_1_1 = 4,
    /// MQTT 5.0.
    #[default]
    V5 = 5,
}

/// Quality of service (§4.3).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum QoS {
    /// QoS 0.
    #[default]
    AtMostOnce,
    /// QoS 1.
    AtLeastOnce,
    /// QoS 2.
    ExactlyOnce,
}

impl QoS {
    /// `None` above 2.
    pub const fn new(level: u8) -> Option<Self> {
        match level {
            0 => Some(Self::AtMostOnce),
            1 => Some(Self::AtLeastOnce),
            2 => Some(Self::ExactlyOnce),
            _ => None,
        }
    }
}

/// A control packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// Opens a connection (§3.1).
    Connect(Box<Connect>),
    /// Answers CONNECT (§3.2).
    ConnAck(ConnAck),
    /// Carries a message (§3.3).
    Publish(Publish),
    /// Answers PUBLISH with QoS 1 (§3.4).
    PubAck(Ack),
    /// Answers PUBLISH with QoS 2 (§3.5).
    PubRec(Ack),
    /// Answers PUBREC (§3.6).
    PubRel(Ack),
    /// Answers PUBREL (§3.7).
    PubComp(Ack),
    /// Adds subscriptions (§3.8).
    Subscribe(Subscribe),
    /// Answers SUBSCRIBE (§3.9).
    SubAck(SubAck),
    /// Removes subscriptions (§3.10).
    Unsubscribe(Unsubscribe),
    /// Answers UNSUBSCRIBE (§3.11). It has no reasons in MQTT 3.1.1.
    UnsubAck(SubAck),
    /// Keeps the connection alive (§3.12).
    PingReq,
    /// Answers PINGREQ (§3.13).
    PingResp,
    /// Ends the connection (§3.14). In MQTT 3.1.1 only clients send it.
    Disconnect(Outcome),
    /// A step of an enhanced authentication (§3.15). MQTT 5 only.
    Auth(Outcome),
}

/// CONNECT.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Connect {
    /// The version of this packet and all that follow.
    pub version: Version,
    /// Names the session; empty lets the server choose.
    pub client_id: Text,
    /// Discards an earlier session. In MQTT 3.1.1 (Clean Session) the new one also ends with the connection.
    pub clean_start: bool,
    /// The longest pause between two packets of the client, in seconds; 0 is no limit.
    pub keep_alive: u16,
    /// Who logs in.
    pub username: Option<Text>,
    /// At most 65,535 bytes.
    pub password: Option<Bytes>,
    /// Published when the connection is lost.
    pub will: Option<Will>,
    /// Its properties.
    pub properties: Properties,
}

/// Leaves out what may be secret.
impl fmt::Debug for Connect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connect")
            .field("version", &self.version)
            .field("client_id", &self.client_id)
            .field("username", &self.username)
            .finish_non_exhaustive()
    }
}

/// A will message (§3.1.2.5).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Will {
    /// Where it is published.
    pub topic: Text,
    /// At most 65,535 bytes.
    pub payload: Bytes,
    /// Its QoS.
    pub qos: QoS,
    /// Whether it becomes the topic's retained message.
    pub retain: bool,
    /// Those of a message, and its delay.
    pub properties: Properties,
}

/// CONNACK.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnAck {
    /// An earlier session goes on.
    pub session_present: bool,
    /// Success, or why the connection is refused.
    pub reason: Reason,
    /// Its properties.
    pub properties: Properties,
}

/// PUBLISH.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publish {
    /// The packet may have been sent before.
    pub dup: bool,
    /// Its QoS.
    pub qos: QoS,
    /// The message is, or is to become, the topic's retained message.
    pub retain: bool,
    /// Empty only with a topic alias.
    pub topic: Text,
    /// The packet identifier; 0 with QoS 0.
    pub id: u16,
    /// Its properties.
    pub properties: Properties,
    /// Any bytes.
    pub payload: Bytes,
}

/// PUBACK, PUBREC, PUBREL or PUBCOMP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ack {
    /// The packet identifier of the PUBLISH.
    pub id: u16,
    /// Always success in MQTT 3.1.1.
    pub reason: Reason,
    /// Its properties.
    pub properties: Properties,
}

impl Ack {
    /// Success for this packet identifier.
    pub fn new(id: u16) -> Self {
        Self { id, ..Self::default() }
    }
}

/// SUBSCRIBE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscribe {
    /// The packet identifier.
    pub id: u16,
    /// Its properties.
    pub properties: Properties,
    /// At least one.
    pub filters: Vec<(Text, SubscriptionOptions)>,
}

/// The options of a subscription (§3.8.3.1). MQTT 3.1.1 has only the QoS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionOptions {
    /// The highest QoS of deliveries.
    pub qos: QoS,
    /// The client does not get its own messages.
    pub no_local: bool,
    /// Deliveries keep the publisher's retain flag.
    pub retain_as_published: bool,
    /// When retained messages are sent.
    pub retain_handling: RetainHandling,
}

/// When SUBSCRIBE causes retained messages to be sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetainHandling {
    /// Each time.
    #[default]
    Always,
    /// When the subscription did not exist.
    IfNew,
    /// Not at all.
    Never,
}

/// SUBACK or UNSUBACK.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubAck {
    /// The packet identifier of the request.
    pub id: u16,
    /// Its properties.
    pub properties: Properties,
    /// One for each filter of the request.
    pub reasons: Vec<Reason>,
}

/// UNSUBSCRIBE.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unsubscribe {
    /// The packet identifier.
    pub id: u16,
    /// Its properties.
    pub properties: Properties,
    /// At least one.
    pub filters: Vec<Text>,
}

/// DISCONNECT or AUTH.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Why it is sent.
    pub reason: Reason,
    /// Its properties.
    pub properties: Properties,
}
