//! A device's side of MQTT 3.1.1 and 5. Section numbers are those of MQTT 5.

use std::{collections::BTreeSet, time::Duration};

use heronry_client::{Tls, connection::Transport};
use heronry_mqtt::{
    Ack, ConnAck, Connect, Framer, Outcome, Packet, Properties, Property, Publish, QoS, Reason, SubAck, Subscribe,
    SubscriptionOptions, Version, Will,
};

use super::{
    device::{Device, Message},
    life::Session,
    payload::PAYLOAD_BYTES_MAX,
    route::{Cause, Setback},
    scenario::Protocol,
};

/// The packet identifier of SUBSCRIBE, which no publish gets.
const SUBSCRIPTION_ID: u16 = u16::MAX;
/// How long an MQTT 5 server is to keep the persistent session of a device that never says goodbye.
const SESSION_SECONDS: u32 = 86_400;
const PACKET_BYTES_MAX: usize = 2 * PAYLOAD_BYTES_MAX;
/// The payload of every will.
const WILL: &[u8] = b"#will#";

#[derive(Debug, Default)]
pub(super) struct Mqtt {
    framer: Framer,
    last_id: u16,
    /// Messages with QoS 2 that have arrived and are not released (§4.3.3).
    unreleased: BTreeSet<u16>,
    /// The session is that of the connection before.
    is_continued: bool,
}

impl Session for Mqtt {
    async fn connect(&mut self, device: &mut Device) -> Result<Transport, Setback> {
        let (plan, route) = (device.plan(), device.route());
        let (address, source) = route.ends(device.turn);
        let mut transport =
            Transport::connect(address, source, Duration::from_micros(device.world.patience_us)).await?;
        if let Tls::Direct(trust) = &route.tls {
            transport = transport.encrypt(trust, &route.domain, false).await?;
        }
        let expiry = plan.is_persistent.then_some(Property::SessionExpiry(SESSION_SECONDS));
        let connect = Connect {
            version: version(device),
            client_id: plan.client_id(device.index).into(),
            // MQTT 5 can discard what an earlier run has left, and still keep the session.
            clean_start: !plan.is_persistent || (version(device) == Version::V5 && !device.was_ready),
            keep_alive: plan.keep_alive_seconds,
            username: plan.fill(plan.user.as_ref(), device.index).map(Into::into),
            password: plan.fill(plan.password.as_ref(), device.index).map(Into::into),
            will: plan.fill(plan.will.as_ref(), device.index).map(|topic| Will {
                topic: topic.into(),
                payload: WILL.into(),
                qos: QoS::AtLeastOnce,
                ..Will::default()
            }),
            properties: expiry.into_iter().collect(),
        };
        self.framer = Framer::default();
        write(device, &Packet::Connect(Box::new(connect)));
        Ok(transport)
    }

    fn receive(&mut self, device: &mut Device, mut bytes: &[u8]) -> Result<(), Setback> {
        let garbled = |error| Setback::new(Cause::Broken, format!("the server's answer is not MQTT: {error}"));
        while let Some(frame) = self.framer.next(&mut bytes, PACKET_BYTES_MAX).map_err(garbled)? {
            let packet = Packet::decode(frame, version(device)).map_err(garbled)?;
            self.follow(device, packet)?;
        }
        Ok(())
    }

    fn publish(&mut self, device: &mut Device, message: &mut Message) -> usize {
        if message.is_released {
            write(device, &Packet::PubRel(Ack::new(message.id as u16)));
            return 0;
        }
        let (plan, dup) = (device.plan(), message.id != 0 && self.is_continued);
        let Some(publish) = &plan.publish else { return 0 };
        if message.id == 0 && publish.qos != QoS::AtMostOnce {
            message.id = self.free_id(device).into();
        }
        let thing = plan.first_thing + device.index * publish.things + message.thing;
        let payload = publish.payload.bytes(&device.values(message), thing);
        let bytes = payload.len();
        let packet = Publish {
            dup,
            qos: publish.qos,
            retain: publish.retain,
            topic: device.target(message.thing).into(),
            id: message.id as u16,
            properties: Properties::default(),
            payload: payload.into(),
        };
        write(device, &Packet::Publish(packet));
        bytes
    }

    fn ping(&mut self, device: &mut Device) -> bool {
        write(device, &Packet::PingReq);
        true
    }

    fn leave(&mut self, device: &mut Device) {
        let expiry = device.plan().is_persistent.then_some(Property::SessionExpiry(0));
        let goodbye = Outcome {
            reason: Reason::SUCCESS,
            properties: expiry.into_iter().collect(),
        };
        write(device, &Packet::Disconnect(goodbye));
    }
}

impl Mqtt {
    fn follow(&mut self, device: &mut Device, packet: Packet) -> Result<(), Setback> {
        match packet {
            Packet::ConnAck(answer) => return self.enter(device, &answer),
            Packet::SubAck(answer) => return subscribed(device, &answer),
            Packet::Publish(publish) => self.accept(device, &publish),
            Packet::PubRel(ack) => {
                self.unreleased.remove(&ack.id);
                write(device, &Packet::PubComp(Ack::new(ack.id)));
            }
            Packet::PubAck(ack) | Packet::PubRec(ack) if ack.reason.is_error() => {
                if let Some(message) = position(device, &ack).map(|position| device.in_flight[position]) {
                    let what = format!("refuses a publish to {}", device.target(message.thing));
                    device.refused(
                        message.thing,
                        message.sequence,
                        &refusal(&what, ack.reason, &ack.properties),
                    );
                }
            }
            Packet::PubRec(ack) => {
                if let Some(position) = position(device, &ack) {
                    device.in_flight[position].is_released = true;
                }
                write(device, &Packet::PubRel(Ack::new(ack.id)));
            }
            // Some servers pass a message with QoS 2 on only when it is released, so it counts at PUBCOMP.
            Packet::PubAck(ack) | Packet::PubComp(ack) => {
                if let Some(position) = position(device, &ack) {
                    device.acknowledged(position);
                }
            }
            Packet::Disconnect(why) => return Err(refusal("ends the connection", why.reason, &why.properties)),
            _ => {}
        }
        Ok(())
    }

    fn enter(&mut self, device: &mut Device, answer: &ConnAck) -> Result<(), Setback> {
        if answer.reason != Reason::SUCCESS {
            return Err(refusal("refuses the login", answer.reason, &answer.properties));
        }
        for property in answer.properties.iter() {
            match property {
                Property::ReceiveMaximum(count) => device.window = device.window.min(count),
                Property::ServerKeepAlive(seconds) => device.keep_alive_seconds = seconds,
                Property::MaximumQoS(most) if most < device.qos() as u8 => {
                    return Err(Setback::new(
                        Cause::Refused,
                        format!("the server has no QoS above {most}"),
                    ));
                }
                _ => {}
            }
        }
        self.is_continued = answer.session_present;
        if !self.is_continued {
            self.unreleased.clear();
            // A new session would not know a message that is sent again, and might deliver it twice.
            if device.qos() == QoS::ExactlyOnce {
                device.abandon();
            }
        }
        let Some(filter) = device.log_in(self.is_continued) else {
            device.become_ready();
            return Ok(());
        };
        let options = SubscriptionOptions {
            qos: subscribed_qos(device),
            ..SubscriptionOptions::default()
        };
        let subscribe = Subscribe {
            id: SUBSCRIPTION_ID,
            filters: vec![(filter.into(), options)],
            ..Subscribe::default()
        };
        write(device, &Packet::Subscribe(subscribe));
        Ok(())
    }

    fn accept(&mut self, device: &mut Device, publish: &Publish) {
        let is_new = publish.qos != QoS::ExactlyOnce || self.unreleased.insert(publish.id);
        // A retained value comes because of the subscription, and was published before it.
        if is_new && !publish.retain {
            match &publish.payload[..] {
                WILL => device.count(|counts| counts.wills += 1),
                payload => device.delivered(payload),
            }
        }
        match publish.qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => write(device, &Packet::PubAck(Ack::new(publish.id))),
            QoS::ExactlyOnce => write(device, &Packet::PubRec(Ack::new(publish.id))),
        }
    }

    /// The window is smaller than the number of identifiers, so one is free.
    fn free_id(&mut self, device: &Device) -> u16 {
        loop {
            self.last_id = self.last_id % (SUBSCRIPTION_ID - 1) + 1;
            if device
                .in_flight
                .iter()
                .all(|message| message.id != u32::from(self.last_id))
            {
                return self.last_id;
            }
        }
    }
}

fn subscribed(device: &mut Device, answer: &SubAck) -> Result<(), Setback> {
    let reason = answer.reasons.first().copied().unwrap_or(Reason::UNSPECIFIED_ERROR);
    if !reason.is_error() && reason.0 >= subscribed_qos(device) as u8 {
        device.become_ready();
        return Ok(());
    }
    let filter = device.plan().filter(device.index).unwrap_or_default();
    Err(match reason {
        Reason(qos @ ..=2) => Setback::new(Cause::Refused, format!("the server grants only QoS {qos} for {filter}")),
        // MQTT 3.1.1 has this one code for every refusal.
        Reason::UNSPECIFIED_ERROR => Setback::new(
            Cause::Refused,
            format!("the server refuses the subscription to {filter}"),
        ),
        _ => refusal(
            &format!("refuses the subscription to {filter}"),
            reason,
            &answer.properties,
        ),
    })
}

/// What the server means by a reason code (§2.4), and whether that can pass.
fn refusal(what: &str, reason: Reason, properties: &Properties) -> Setback {
    const BUSY: Cause = Cause::Busy(None);
    let (cause, meaning) = match reason {
        Reason::SERVER_UNAVAILABLE => (BUSY, "server unavailable"),
        Reason::SERVER_BUSY => (BUSY, "server busy"),
        Reason::SERVER_SHUTTING_DOWN => (BUSY, "server shutting down"),
        Reason::QUOTA_EXCEEDED => (BUSY, "quota exceeded"),
        Reason::MESSAGE_RATE_TOO_HIGH | Reason::CONNECTION_RATE_EXCEEDED => (BUSY, "rate too high"),
        Reason::KEEP_ALIVE_TIMEOUT => (BUSY, "keep-alive timeout"),
        Reason::SESSION_TAKEN_OVER => (BUSY, "another connection has the same client id"),
        Reason::BAD_USER_NAME_OR_PASSWORD => (Cause::Refused, "bad user name or password"),
        Reason::NOT_AUTHORIZED => (Cause::Refused, "not authorized"),
        Reason::BANNED => (Cause::Refused, "banned"),
        Reason::UNSUPPORTED_PROTOCOL_VERSION => (Cause::Refused, "unsupported protocol version"),
        Reason::CLIENT_IDENTIFIER_NOT_VALID => (Cause::Refused, "client id not valid"),
        Reason::TOPIC_FILTER_INVALID | Reason::TOPIC_NAME_INVALID => (Cause::Refused, "topic not valid"),
        Reason::PACKET_TOO_LARGE => (Cause::Refused, "packet too large"),
        Reason::MALFORMED_PACKET | Reason::PROTOCOL_ERROR => (Cause::Refused, "protocol error"),
        Reason::RETAIN_NOT_SUPPORTED
        | Reason::QOS_NOT_SUPPORTED
        | Reason::SHARED_SUBSCRIPTIONS_NOT_SUPPORTED
        | Reason::WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED => (Cause::Refused, "not supported"),
        _ => (BUSY, ""),
    };
    let words = properties.iter().find_map(|property| match property {
        Property::ReasonString(text) => Some(format!(" ({})", text.as_str())),
        _ => None,
    });
    let meaning = match meaning {
        "" => format!("reason code {:#04x}", reason.0),
        known => known.to_owned(),
    };
    Setback::new(
        cause,
        format!("the server {what}: {meaning}{}", words.unwrap_or_default()),
    )
}

fn position(device: &Device, ack: &Ack) -> Option<usize> {
    device
        .in_flight
        .iter()
        .position(|message| message.id == u32::from(ack.id))
}

fn subscribed_qos(device: &Device) -> QoS {
    device
        .plan()
        .subscribe
        .as_ref()
        .map_or(QoS::AtMostOnce, |(_, qos)| *qos)
}

fn version(device: &Device) -> Version {
    match device.plan().protocol {
        Protocol::Mqtt5 => Version::V5,
        _ => Version::V3_1_1,
    }
}

fn write(device: &mut Device, packet: &Packet) {
    packet.encode(version(device), &mut device.out);
}
