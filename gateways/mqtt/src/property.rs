//! Properties of MQTT 5 (§2.2.2).

use std::fmt;

use bytes::Bytes;

use crate::field::{Field, varint};
use crate::packet::kind::{
    AUTH, CONNACK, CONNECT, DISCONNECT, PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, SUBACK, SUBSCRIBE, UNSUBACK, WILL,
};
use crate::{Error, Reason, Text, topic};

/// One line for each property: identifier, variant, representation, and the packets that may carry it.
macro_rules! properties {
    ($($(#[$doc:meta])+ $id:literal $name:ident($($value:ident: $type:ty),+) as $codec:ident in $kinds:pat,)+) => {
        /// A property with its value.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Property {
            $($(#[$doc])+ $name($($type),+),)+
        }

        impl Property {
            fn read(input: &mut Bytes) -> Result<Self, Error> {
                match u8::read(input)? {
                    $($id => {
                        $(let $value = $codec::read(input)?;)+
                        Ok(Self::$name($($value),+))
                    })+
                    _ => Err(Error::malformed("unknown property")),
                }
            }

            fn write(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$name($($value),+) => {
                        out.push($id);
                        $($codec::write($value, out);)+
                    })+
                }
            }

            fn belongs_in(&self, kind: u8) -> bool {
                match self {
                    $(Self::$name(..) => matches!(kind, $kinds),)+
                }
            }
        }
    };
}

properties! {
    /// Payload Format Indicator: whether the payload is UTF-8.
    0x01 PayloadIsUtf8(flag: bool) as Field in PUBLISH | WILL,
    /// Seconds for which the message may still be delivered.
    0x02 MessageExpiry(seconds: u32) as Field in PUBLISH | WILL,
    /// The type of the payload, usually a media type.
    0x03 ContentType(text: Text) as Field in PUBLISH | WILL,
    /// Where the response to this request goes.
    0x08 ResponseTopic(name: Text) as Field in PUBLISH | WILL,
    /// Ties a response to its request.
    0x09 CorrelationData(data: Bytes) as Field in PUBLISH | WILL,
    /// The client's number for a subscription, from 1 to 268,435,455.
    0x0B SubscriptionId(id: u32) as varint in PUBLISH | SUBSCRIBE,
    /// Seconds for which the session outlives its connection; `u32::MAX` is forever.
    0x11 SessionExpiry(seconds: u32) as Field in CONNECT | CONNACK | DISCONNECT,
    /// The identifier for a client that has named none.
    0x12 AssignedClientId(id: Text) as Field in CONNACK,
    /// The keep-alive in seconds that replaces the client's.
    0x13 ServerKeepAlive(seconds: u16) as Field in CONNACK,
    /// The mechanism of an enhanced authentication (§4.12).
    0x15 AuthenticationMethod(name: Text) as Field in CONNECT | CONNACK | AUTH,
    /// A message of that mechanism.
    0x16 AuthenticationData(data: Bytes) as Field in CONNECT | CONNACK | AUTH,
    /// Whether acknowledgements may carry reason strings.
    0x17 RequestProblemInformation(flag: bool) as Field in CONNECT,
    /// Seconds between the loss of the connection and the will.
    0x18 WillDelay(seconds: u32) as Field in WILL,
    /// Whether the client wants [`Self::ResponseInformation`].
    0x19 RequestResponseInformation(flag: bool) as Field in CONNECT,
    /// A prefix for the client's response topics.
    0x1A ResponseInformation(text: Text) as Field in CONNACK,
    /// Another server to connect to.
    0x1C ServerReference(text: Text) as Field in CONNACK | DISCONNECT,
    /// The reason in words, for people.
    0x1F ReasonString(text: Text) as Field
        in CONNACK | PUBACK | PUBREC | PUBREL | PUBCOMP | SUBACK | UNSUBACK | DISCONNECT | AUTH,
    /// How many publishes with QoS 1 or 2 the sender takes before it has acknowledged them.
    0x21 ReceiveMaximum(count: u16) as Field in CONNECT | CONNACK,
    /// The highest topic alias that the sender takes.
    0x22 TopicAliasMaximum(alias: u16) as Field in CONNECT | CONNACK,
    /// A number that stands for the topic on this connection.
    0x23 TopicAlias(alias: u16) as Field in PUBLISH,
    /// The server's highest QoS, if that is 0 or 1.
    0x24 MaximumQoS(qos: u8) as Field in CONNACK,
    /// Whether the server has retained messages.
    0x25 RetainAvailable(flag: bool) as Field in CONNACK,
    /// A name and a value of the application's. Names may repeat, and the order is kept.
    0x26 User(name: Text, value: Text) as Field in WILL..=AUTH,
    /// The largest packet that the sender takes, in bytes.
    0x27 MaximumPacketSize(bytes: u32) as Field in CONNECT | CONNACK,
    /// Whether the server has wildcards.
    0x28 WildcardsAvailable(flag: bool) as Field in CONNACK,
    /// Whether the server has subscription identifiers.
    0x29 SubscriptionIdsAvailable(flag: bool) as Field in CONNACK,
    /// Whether the server has shared subscriptions.
    0x2A SharedSubscriptionsAvailable(flag: bool) as Field in CONNACK,
}

impl Property {
    /// Whether a CONNACK without this property means the same (§3.2.2.3).
    pub const fn is_connack_default(&self) -> bool {
        matches!(
            self,
            Self::ReceiveMaximum(u16::MAX)
                | Self::TopicAliasMaximum(0)
                | Self::RetainAvailable(true)
                | Self::WildcardsAvailable(true)
                | Self::SubscriptionIdsAvailable(true)
                | Self::SharedSubscriptionsAvailable(true)
        )
    }

    fn check_value(&self) -> Result<(), Error> {
        match self {
            Self::TopicAlias(0) => Err(Error::new(Reason::TOPIC_ALIAS_INVALID, "the topic alias is 0")),
            Self::SubscriptionId(0) | Self::ReceiveMaximum(0) | Self::MaximumPacketSize(0) | Self::MaximumQoS(2..) => {
                Err(Error::protocol("a property is out of range"))
            }
            Self::ResponseTopic(name) if !topic::is_name(name.as_str()) => {
                Err(Error::protocol("the response topic is no topic name"))
            }
            _ => Ok(()),
        }
    }
}

/// The properties of a packet, kept as they are on the wire so that a server passes them on without work. Built with
/// `collect`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Properties(Bytes);

impl Properties {
    /// Reads what [`Self::bytes`] returned.
    ///
    /// # Errors
    /// The bytes are no list of properties.
    pub fn new(bytes: Bytes) -> Result<Self, Error> {
        let mut rest = bytes.clone();
        while !rest.is_empty() {
            Property::read(&mut rest)?;
        }
        Ok(Self(bytes))
    }

    /// Checks the properties of a packet of this kind.
    pub(crate) fn of_packet(bytes: Bytes, kind: u8) -> Result<Self, Error> {
        let (mut rest, mut seen) = (bytes.clone(), 0_u64);
        while let Some(&id) = rest.first() {
            let property = Property::read(&mut rest)?;
            if !property.belongs_in(kind) {
                return Err(Error::malformed("a property does not belong in this packet"));
            }
            let may_repeat = matches!(
                (&property, kind),
                (Property::User(..), _) | (Property::SubscriptionId(_), PUBLISH)
            );
            if seen & (1 << id) != 0 && !may_repeat {
                return Err(Error::protocol("a property occurs twice"));
            }
            seen |= 1 << id;
            property.check_value()?;
        }
        Ok(Self(bytes))
    }

    /// The list as it is on the wire, without its length.
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The properties in their order.
    pub fn iter(&self) -> impl Iterator<Item = Property> + use<> {
        let mut rest = self.0.clone();
        std::iter::from_fn(move || Property::read(&mut rest).ok())
    }
}

impl FromIterator<Property> for Properties {
    fn from_iter<I: IntoIterator<Item = Property>>(properties: I) -> Self {
        let mut all = Self::default();
        all.extend(properties);
        all
    }
}

impl Extend<Property> for Properties {
    fn extend<I: IntoIterator<Item = Property>>(&mut self, properties: I) {
        let mut properties = properties.into_iter().peekable();
        if properties.peek().is_some() {
            let mut bytes = self.0.to_vec();
            properties.for_each(|property| property.write(&mut bytes));
            self.0 = bytes.into();
        }
    }
}

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
