//! Encoding, always in the shortest form.

use crate::field::{Field, varint};
use crate::packet::{flag, kind};
use crate::{Ack, ConnAck, Connect, Packet, Properties, Publish, QoS, Reason, SubAck, Subscribe, Unsubscribe, Version};

impl Packet {
    /// Appends the packet for a connection that speaks `version`. CONNECT is written in the version that it names.
    ///
    /// Nothing is checked: the caller keeps the protocol's rules, among them its limit of 256 MiB for a packet.
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        let mut to = Encoder { out, version };
        match self {
            Self::Connect(connect) => to.packet(kind::CONNECT, |to| to.connect(connect)),
            Self::ConnAck(ack) => to.packet(kind::CONNACK, |to| to.connack(ack)),
            Self::Publish(publish) => to.publish(publish),
            Self::PubAck(ack) => to.packet(kind::PUBACK, |to| to.ack(ack)),
            Self::PubRec(ack) => to.packet(kind::PUBREC, |to| to.ack(ack)),
            Self::PubRel(ack) => to.packet(kind::PUBREL, |to| to.ack(ack)),
            Self::PubComp(ack) => to.packet(kind::PUBCOMP, |to| to.ack(ack)),
            Self::Subscribe(request) => to.packet(kind::SUBSCRIBE, |to| to.subscribe(request)),
            Self::SubAck(ack) => to.packet(kind::SUBACK, |to| to.suback(ack)),
            Self::Unsubscribe(request) => to.packet(kind::UNSUBSCRIBE, |to| to.unsubscribe(request)),
            Self::UnsubAck(ack) if version == Version::V3_1_1 => to.packet(kind::UNSUBACK, |to| to.put(&ack.id)),
            Self::UnsubAck(ack) => to.packet(kind::UNSUBACK, |to| to.suback(ack)),
            Self::PingReq => to.packet(kind::PINGREQ, |_| {}),
            Self::PingResp => to.packet(kind::PINGRESP, |_| {}),
            Self::Disconnect(why) => to.packet(kind::DISCONNECT, |to| to.outcome(why.reason, &why.properties)),
            Self::Auth(step) => to.packet(kind::AUTH, |to| to.outcome(step.reason, &step.properties)),
        }
    }
}

impl Publish {
    /// As [`Packet::encode`].
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        Encoder { out, version }.publish(self);
    }

    /// How many bytes [`Self::encode`] appends.
    pub fn size(&self, version: Version) -> usize {
        let body = self.body_size(version);
        1 + varint::size(body) + body
    }

    fn body_size(&self, version: Version) -> usize {
        let id = if self.qos == QoS::AtMostOnce { 0 } else { 2 };
        let properties = match (version, self.properties.bytes().len()) {
            (Version::V3_1_1, _) => 0,
            (Version::V5, length) => varint::size(length) + length,
        };
        2 + self.topic.bytes().len() + id + properties + self.payload.len()
    }
}

struct Encoder<'a> {
    out: &'a mut Vec<u8>,
    version: Version,
}

impl Encoder<'_> {
    /// Writes the body, then moves its length in front of it.
    fn packet(&mut self, kind: u8, body: impl FnOnce(&mut Self)) {
        self.out.push(kind::header(kind));
        let start = self.out.len();
        body(self);
        let length = self.out.len() - start;
        self.length(length);
        self.out[start..].rotate_left(length);
    }

    /// The length is computed first, so that the payload is copied only once.
    fn publish(&mut self, publish: &Publish) {
        let flags = flag::put(flag::DUP, publish.dup)
            | flag::put(flag::QOS, publish.qos as u8)
            | flag::put(flag::RETAIN, publish.retain);
        self.out.push(kind::header(kind::PUBLISH) | flags);
        self.length(publish.body_size(self.version));
        self.put(&publish.topic);
        if publish.qos != QoS::AtMostOnce {
            self.put(&publish.id);
        }
        self.properties(&publish.properties);
        self.out.extend_from_slice(&publish.payload);
    }

    fn connect(&mut self, connect: &Connect) {
        self.version = connect.version;
        let will_flags = connect.will.as_ref().map_or(0, |will| {
            flag::WILL | flag::put(flag::WILL_QOS, will.qos as u8) | flag::put(flag::WILL_RETAIN, will.retain)
        });
        let flags = flag::put(flag::CLEAN_START, connect.clean_start)
            | flag::put(flag::USERNAME, connect.username.is_some())
            | flag::put(flag::PASSWORD, connect.password.is_some());
        self.out.extend_from_slice(b"\0\x04MQTT");
        self.out.extend([connect.version as u8, flags | will_flags]);
        self.put(&connect.keep_alive);
        self.properties(&connect.properties);
        self.put(&connect.client_id);
        if let Some(will) = &connect.will {
            self.properties(&will.properties);
            self.put(&will.topic);
            self.put(&will.payload);
        }
        if let Some(username) = &connect.username {
            self.put(username);
        }
        if let Some(password) = &connect.password {
            self.put(password);
        }
    }

    fn connack(&mut self, ack: &ConnAck) {
        self.put(&ack.session_present);
        self.out.push(match self.version {
            Version::V3_1_1 => ack.reason.to_return_code(),
            Version::V5 => ack.reason.0,
        });
        self.properties(&ack.properties);
    }

    fn ack(&mut self, ack: &Ack) {
        self.put(&ack.id);
        self.outcome(ack.reason, &ack.properties);
    }

    fn outcome(&mut self, reason: Reason, properties: &Properties) {
        if self.version == Version::V5 && (reason != Reason::SUCCESS || !properties.is_empty()) {
            self.out.push(reason.0);
        }
        if !properties.is_empty() {
            self.properties(properties);
        }
    }

    fn subscribe(&mut self, request: &Subscribe) {
        self.put(&request.id);
        self.properties(&request.properties);
        for (filter, options) in &request.filters {
            let mut flags = flag::put(flag::MAXIMUM_QOS, options.qos as u8);
            if self.version == Version::V5 {
                flags |= flag::put(flag::NO_LOCAL, options.no_local)
                    | flag::put(flag::RETAIN_AS_PUBLISHED, options.retain_as_published)
                    | flag::put(flag::RETAIN_HANDLING, options.retain_handling as u8);
            }
            self.put(filter);
            self.out.push(flags);
        }
    }

    fn unsubscribe(&mut self, request: &Unsubscribe) {
        self.put(&request.id);
        self.properties(&request.properties);
        request.filters.iter().for_each(|filter| self.put(filter));
    }

    fn suback(&mut self, ack: &SubAck) {
        self.put(&ack.id);
        self.properties(&ack.properties);
        self.out.extend(ack.reasons.iter().map(|reason| match self.version {
            Version::V3_1_1 if reason.is_error() => Reason::UNSPECIFIED_ERROR.0,
            _ => reason.0,
        }));
    }

    fn properties(&mut self, properties: &Properties) {
        if self.version == Version::V5 {
            self.length(properties.bytes().len());
            self.out.extend_from_slice(properties.bytes());
        }
    }

    fn length(&mut self, length: usize) {
        varint::write(&u32::try_from(length).unwrap_or(u32::MAX), self.out);
    }

    fn put(&mut self, field: &impl Field) {
        field.write(self.out);
    }
}
