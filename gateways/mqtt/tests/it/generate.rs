//! Valid packets of every type, with every property.

use bytes::Bytes;
use heronry_mqtt::{
    Ack, ConnAck, Connect, Outcome, Packet, Properties, Property, Publish, QoS, Reason, RetainHandling, SubAck,
    Subscribe, SubscriptionOptions, Text, Unsubscribe, Version, Will,
};
use proptest::prelude::*;

pub(crate) fn any_packet() -> impl Strategy<Value = (Version, Packet)> {
    any::<(bool, u64)>().prop_map(|(is_v5, seed)| {
        let version = if is_v5 { Version::V5 } else { Version::V3_1_1 };
        let random = fastrand::Rng::with_seed(seed);
        (version, Generator { random, version }.packet())
    })
}

struct Generator {
    random: fastrand::Rng,
    version: Version,
}

impl Generator {
    fn packet(&mut self) -> Packet {
        let id = self.random.u16(1..);
        match self.random.u8(..20) {
            0..3 => Packet::Connect(Box::new(self.connect())),
            3 => Packet::ConnAck(self.connack()),
            4 => Packet::PubAck(self.ack(Reason::NOT_AUTHORIZED)),
            5 => Packet::PubRec(self.ack(Reason::QUOTA_EXCEEDED)),
            6 => Packet::PubRel(self.ack(Reason::PACKET_IDENTIFIER_NOT_FOUND)),
            7 => Packet::PubComp(self.ack(Reason::PACKET_IDENTIFIER_NOT_FOUND)),
            8 => Packet::Subscribe(Subscribe {
                id,
                properties: self.some_of([Property::SubscriptionId(u32::from(id) << (id % 13))]),
                filters: vec![(self.text(), self.options()), ("+/a/#".into(), self.options())],
            }),
            9 => Packet::SubAck(SubAck {
                id,
                properties: self.some_of([]),
                reasons: vec![Reason::GRANTED_QOS_2, Reason::UNSPECIFIED_ERROR],
            }),
            10 => Packet::Unsubscribe(Unsubscribe {
                id,
                properties: self.some_of([]),
                filters: vec![self.text(), "$share/g/#".into()],
            }),
            11 => Packet::UnsubAck(SubAck {
                id,
                properties: self.some_of([]),
                reasons: self.in_v5(vec![Reason::NO_SUBSCRIPTION_EXISTED]),
            }),
            12 => Packet::PingReq,
            13 => Packet::PingResp,
            14 => Packet::Disconnect(Outcome {
                reason: self.in_v5(Reason::SERVER_MOVED),
                properties: self.some_of([Property::ServerReference("b:1883".into())]),
            }),
            15 if self.version == Version::V5 => Packet::Auth(Outcome {
                reason: Reason::CONTINUE_AUTHENTICATION,
                properties: Properties::from_iter([
                    Property::AuthenticationMethod(self.text()),
                    Property::AuthenticationData(self.bytes()),
                ]),
            }),
            _ => Packet::Publish(self.publish()),
        }
    }

    fn connect(&mut self) -> Connect {
        let username = self.random.bool().then(|| self.text());
        Connect {
            version: self.version,
            client_id: self.text(),
            clean_start: self.random.bool(),
            keep_alive: self.random.u16(..),
            password: (username.is_some() && self.random.bool()).then(|| self.bytes()),
            username,
            will: self.random.bool().then(|| Will {
                topic: self.text(),
                payload: self.bytes(),
                qos: self.qos(),
                retain: self.random.bool(),
                properties: self.some_of([Property::WillDelay(70_000), Property::MessageExpiry(1)]),
            }),
            properties: self.some_of([
                Property::SessionExpiry(u32::MAX),
                Property::ReceiveMaximum(300),
                Property::MaximumPacketSize(70_000),
                Property::TopicAliasMaximum(9),
                Property::RequestProblemInformation(false),
                Property::RequestResponseInformation(true),
            ]),
        }
    }

    fn connack(&mut self) -> ConnAck {
        let session_present = self.random.bool();
        ConnAck {
            session_present,
            reason: if session_present {
                Reason::SUCCESS
            } else {
                Reason::BAD_USER_NAME_OR_PASSWORD
            },
            properties: self.some_of([
                Property::AssignedClientId("c".into()),
                Property::ServerKeepAlive(600),
                Property::ResponseInformation("r".into()),
                Property::MaximumQoS(1),
                Property::RetainAvailable(true),
                Property::WildcardsAvailable(false),
                Property::SubscriptionIdsAvailable(true),
                Property::SharedSubscriptionsAvailable(false),
            ]),
        }
    }

    fn publish(&mut self) -> Publish {
        let qos = self.qos();
        let properties = [
            Property::PayloadIsUtf8(false),
            Property::MessageExpiry(self.random.u32(..)),
            Property::ContentType(self.text()),
            Property::ResponseTopic(self.text()),
            Property::CorrelationData(self.bytes()),
            Property::SubscriptionId(1),
            Property::SubscriptionId(268_435_455),
            Property::TopicAlias(self.random.u16(1..)),
        ];
        Publish {
            dup: qos != QoS::AtMostOnce && self.random.bool(),
            qos,
            retain: self.random.bool(),
            topic: self.text(),
            id: if qos == QoS::AtMostOnce {
                0
            } else {
                self.random.u16(1..)
            },
            properties: self.some_of(properties),
            payload: self.bytes(),
        }
    }

    fn ack(&mut self, failure: Reason) -> Ack {
        Ack {
            id: self.random.u16(1..),
            reason: if self.random.bool() {
                self.in_v5(failure)
            } else {
                Reason::SUCCESS
            },
            properties: self.some_of([Property::ReasonString("why".into())]),
        }
    }

    fn options(&mut self) -> SubscriptionOptions {
        let handlings = [RetainHandling::Always, RetainHandling::IfNew, RetainHandling::Never];
        let options = SubscriptionOptions {
            qos: self.qos(),
            no_local: self.random.bool(),
            retain_as_published: self.random.bool(),
            retain_handling: self.random.choice(handlings).unwrap(),
        };
        SubscriptionOptions {
            qos: options.qos,
            ..self.in_v5(options)
        }
    }

    /// Some of these and of two user properties, in any order.
    fn some_of(&mut self, properties: impl Into<Vec<Property>>) -> Properties {
        let mut properties = properties.into();
        properties.extend([(); 2].map(|()| Property::User("name".into(), self.text())));
        properties.retain(|_| self.random.bool());
        self.random.shuffle(&mut properties);
        self.in_v5(properties.into_iter().collect())
    }

    fn in_v5<T: Default>(&self, value: T) -> T {
        if self.version == Version::V5 {
            value
        } else {
            T::default()
        }
    }

    fn qos(&mut self) -> QoS {
        QoS::new(self.random.u8(..3)).unwrap()
    }

    fn text(&mut self) -> Text {
        let characters = (0..self.random.u8(1..9)).filter_map(|_| self.random.choice(['a', '/', ' ', 'é', '鷺', '🪶']));
        characters.collect::<String>().into()
    }

    /// Lengths on both sides of those at which a variable byte integer grows.
    fn bytes(&mut self) -> Bytes {
        let base = self.random.choice([0, 0, 0, 0, 100, 16_350]).unwrap();
        let mut bytes = vec![0; base + self.random.usize(..40)];
        self.random.fill(&mut bytes);
        bytes.into()
    }
}
