//! Decoding, with every check that needs no state of the connection.

use bytes::Bytes;

use crate::dialect::read_protocol;
use crate::field::{Field, take, varint};
use crate::packet::{flag, kind};
use crate::{
    Ack, ConnAck, Connect, Error, Frame, Outcome, Packet, Properties, Property, Publish, QoS, Reason, RetainHandling,
    SubAck, Subscribe, SubscriptionOptions, Text, Unsubscribe, Version, Will, topic,
};

const RESERVED_BITS: Error = Error::malformed("reserved bits have the wrong value");
const INVALID_NAME: Error = Error::new(
    Reason::TOPIC_NAME_INVALID,
    "a topic name is empty or contains a wildcard",
);

impl Version {
    /// The version that a CONNECT asks for, however malformed its rest is. `None` for other versions and packets.
    pub fn of_connect(frame: &Frame) -> Option<Self> {
        let (version, _) = read_protocol(&mut frame.body.clone()).ok()?;
        (frame.header >> 4 == kind::CONNECT).then_some(version)
    }
}

impl Packet {
    /// Reads a packet of a connection that speaks `version`. CONNECT is read in the version that it names. Reason codes
    /// are taken as they come.
    ///
    /// # Errors
    /// The packet is malformed or breaks a rule, which includes invalid topic names and filters.
    pub fn decode(frame: Frame, version: Version) -> Result<Self, Error> {
        Self::decode_noting(frame, version, &mut None)
    }

    /// As [`Self::decode`]. If a topic name or filter is the reason of the error, it is put into `invalid`.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn decode_noting(frame: Frame, version: Version, invalid: &mut Option<Text>) -> Result<Self, Error> {
        let Frame { header, body: input } = frame;
        let kind = header >> 4;
        if kind != kind::PUBLISH && header != kind::header(kind) {
            return Err(RESERVED_BITS);
        }
        let mut body = Decoder {
            input,
            version,
            kind,
            invalid,
        };
        let packet = match kind {
            kind::CONNECT => Self::Connect(Box::new(body.connect()?)),
            kind::CONNACK => Self::ConnAck(body.connack()?),
            kind::PUBLISH => Self::Publish(body.publish(header)?),
            kind::PUBACK => Self::PubAck(body.ack()?),
            kind::PUBREC => Self::PubRec(body.ack()?),
            kind::PUBREL => Self::PubRel(body.ack()?),
            kind::PUBCOMP => Self::PubComp(body.ack()?),
            kind::SUBSCRIBE => Self::Subscribe(Subscribe {
                id: body.id()?,
                properties: body.properties(kind)?,
                filters: body.list(Decoder::subscription)?,
            }),
            kind::SUBACK => Self::SubAck(body.suback()?),
            kind::UNSUBSCRIBE => Self::Unsubscribe(Unsubscribe {
                id: body.id()?,
                properties: body.properties(kind)?,
                filters: body.list(Decoder::filter)?,
            }),
            kind::UNSUBACK => Self::UnsubAck(body.suback()?),
            kind::PINGREQ => Self::PingReq,
            kind::PINGRESP => Self::PingResp,
            kind::DISCONNECT => Self::Disconnect(body.outcome()?),
            kind::AUTH if version == Version::V5 => Self::Auth(body.outcome()?),
            _ => return Err(Error::malformed("unknown packet type")),
        };
        if !body.input.is_empty() {
            return Err(Error::malformed("the packet goes on after its last field"));
        }
        Ok(packet)
    }
}

/// The unread part of a packet.
struct Decoder<'a> {
    input: Bytes,
    version: Version,
    kind: u8,
    invalid: &'a mut Option<Text>,
}

impl Decoder<'_> {
    fn connect(&mut self) -> Result<Connect, Error> {
        let (version, dialect) = read_protocol(&mut self.input)?;
        self.version = version;
        let flags: u8 = self.read()?;
        let has = |mask| flags & mask != 0;
        let has_stray_flags = has(flag::RESERVED) || (has(flag::WILL_QOS | flag::WILL_RETAIN) && !has(flag::WILL));
        if has_stray_flags && !dialect.is_3_1 {
            return Err(RESERVED_BITS);
        }
        if self.version == Version::V3_1_1 && has(flag::PASSWORD) && !has(flag::USERNAME) {
            return Err(Error::protocol("a password needs a user name"));
        }
        // MQTT 3.1 §3.1: the packet may end before a user name or password whose flag is set.
        let follows = |body: &Self, mask| has(mask) && !(dialect.is_3_1 && body.input.is_empty());
        Ok(Connect {
            version: self.version,
            clean_start: has(flag::CLEAN_START),
            keep_alive: self.read()?,
            properties: self.properties(kind::CONNECT)?,
            client_id: self.read()?,
            will: has(flag::WILL).then(|| self.will(flags)).transpose()?,
            username: follows(self, flag::USERNAME).then(|| self.read()).transpose()?,
            password: follows(self, flag::PASSWORD).then(|| self.read()).transpose()?,
        })
    }

    fn will(&mut self, flags: u8) -> Result<Will, Error> {
        let will = Will {
            qos: qos(flags, flag::WILL_QOS)?,
            retain: flags & flag::WILL_RETAIN != 0,
            properties: self.properties(kind::WILL)?,
            topic: self.read()?,
            payload: self.read()?,
        };
        if !topic::is_name(will.topic.as_str()) {
            *self.invalid = Some(will.topic);
            return Err(INVALID_NAME);
        }
        Ok(will)
    }

    fn connack(&mut self) -> Result<ConnAck, Error> {
        Ok(ConnAck {
            session_present: self.read()?,
            reason: match self.version {
                Version::V3_1_1 => Reason::from_return_code(self.read()?)?,
                Version::V5 => Reason(self.read()?),
            },
            properties: self.properties(kind::CONNACK)?,
        })
    }

    fn publish(&mut self, header: u8) -> Result<Publish, Error> {
        let qos = qos(header, flag::QOS)?;
        let publish = Publish {
            dup: header & flag::DUP != 0,
            qos,
            retain: header & flag::RETAIN != 0,
            topic: self.read()?,
            id: if qos == QoS::AtMostOnce { 0 } else { self.id()? },
            properties: self.properties(kind::PUBLISH)?,
            payload: std::mem::take(&mut self.input),
        };
        if publish.dup && qos == QoS::AtMostOnce {
            return Err(Error::malformed("DUP is set with QoS 0"));
        }
        if topic::has_wildcard(publish.topic.bytes()) {
            *self.invalid = Some(publish.topic);
            return Err(INVALID_NAME);
        }
        let is_alias = |property| matches!(property, Property::TopicAlias(_));
        if publish.topic.is_empty() && !publish.properties.iter().any(is_alias) {
            return Err(Error::protocol("PUBLISH has neither a topic nor an alias"));
        }
        Ok(publish)
    }

    fn ack(&mut self) -> Result<Ack, Error> {
        let id = self.id()?;
        let Outcome { reason, properties } = self.outcome()?;
        Ok(Ack { id, reason, properties })
    }

    /// A reason code and properties, each of which may be left out at the end of a packet (§3.4.2.1).
    fn outcome(&mut self) -> Result<Outcome, Error> {
        let mut outcome = Outcome::default();
        if self.version == Version::V5 && !self.input.is_empty() {
            outcome.reason = Reason(self.read()?);
        }
        if !self.input.is_empty() {
            outcome.properties = self.properties(self.kind)?;
        }
        Ok(outcome)
    }

    fn subscription(&mut self) -> Result<(Text, SubscriptionOptions), Error> {
        let (filter, flags) = (self.filter()?, self.read::<u8>()?);
        if self.version == Version::V3_1_1 && flags & !flag::MAXIMUM_QOS != 0 {
            return Err(RESERVED_BITS);
        }
        let options = SubscriptionOptions {
            qos: qos(flags, flag::MAXIMUM_QOS)?,
            no_local: flags & flag::NO_LOCAL != 0,
            retain_as_published: flags & flag::RETAIN_AS_PUBLISHED != 0,
            retain_handling: match flag::get(flags, flag::RETAIN_HANDLING) {
                0 => RetainHandling::Always,
                1 => RetainHandling::IfNew,
                2 => RetainHandling::Never,
                3 => return Err(Error::protocol("Retain Handling is 3")),
                _ => return Err(RESERVED_BITS),
            },
        };
        if options.no_local && topic::shared(filter.as_str()).is_some() {
            return Err(Error::protocol("a shared subscription cannot have No Local"));
        }
        Ok((filter, options))
    }

    fn filter(&mut self) -> Result<Text, Error> {
        let filter: Text = self.read()?;
        if !topic::is_filter(filter.as_str()) {
            *self.invalid = Some(filter);
            return Err(Error::new(Reason::TOPIC_FILTER_INVALID, "a topic filter is invalid"));
        }
        Ok(filter)
    }

    fn suback(&mut self) -> Result<SubAck, Error> {
        Ok(SubAck {
            id: self.id()?,
            properties: self.properties(self.kind)?,
            reasons: match (self.kind, self.version) {
                (kind::UNSUBACK, Version::V3_1_1) => Vec::new(),
                _ => self.list(|body| body.read().map(Reason))?,
            },
        })
    }

    /// One item or more, up to the end of the packet.
    fn list<T>(&mut self, item: fn(&mut Self) -> Result<T, Error>) -> Result<Vec<T>, Error> {
        if self.input.is_empty() {
            return Err(Error::protocol("the packet has no payload"));
        }
        std::iter::from_fn(|| (!self.input.is_empty()).then(|| item(self))).collect()
    }

    fn id(&mut self) -> Result<u16, Error> {
        match self.read()? {
            0 => Err(Error::protocol("the packet identifier is 0")),
            id => Ok(id),
        }
    }

    fn properties(&mut self, kind: u8) -> Result<Properties, Error> {
        if self.version == Version::V3_1_1 {
            return Ok(Properties::default());
        }
        let length = varint::read(&mut self.input)?;
        Properties::of_packet(take(&mut self.input, length as usize)?, kind)
    }

    fn read<T: Field>(&mut self) -> Result<T, Error> {
        T::read(&mut self.input)
    }
}

fn qos(flags: u8, mask: u8) -> Result<QoS, Error> {
    QoS::new(flag::get(flags, mask)).ok_or_else(|| Error::malformed("the QoS is 3"))
}
