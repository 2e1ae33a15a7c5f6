//! Packets to the client: which may be written when, and how a connection is told that it ends (§4.13).

use heronry_mqtt::{Ack, ConnAck, Dialect, Outcome, Packet, Properties, Property, Reason, SubAck, Version};

use super::Event;
use crate::{Io, Output};
use heronry_broker_engine::devices::{Cause, Incident, IncidentKind};

/// The client's side of a connection.
pub(super) struct Writer {
    pub(super) version: Version,
    pub(super) dialect: Dialect,
    /// The client's Maximum Packet Size.
    pub(super) bytes_max: u32,
    /// Whether acknowledgements may carry a reason string.
    pub(super) takes_reasons: bool,
    /// Whether the log has said that this connection met a limit.
    pub(super) has_met_limit: bool,
    /// Packets other than PUBLISH that are written and not counted.
    pub(super) answers: u16,
    stage: Stage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The peer has not shown that it speaks MQTT.
    Unknown,
    /// CONNACK is due.
    Connecting,
    Connected,
    Closed,
}

impl Default for Writer {
    fn default() -> Self {
        Self {
            version: Version::V3_1_1,
            dialect: Dialect::default(),
            bytes_max: u32::MAX,
            takes_reasons: true,
            has_met_limit: false,
            answers: 0,
            stage: Stage::Unknown,
        }
    }
}

impl Writer {
    pub(super) fn is_connected(&self) -> bool {
        self.stage == Stage::Connected
    }

    pub(super) fn is_connecting(&self) -> bool {
        self.stage == Stage::Connecting
    }

    pub(super) fn is_closed(&self) -> bool {
        self.stage == Stage::Closed
    }

    /// CONNECT has come.
    pub(super) fn begin(&mut self, version: Version) {
        (self.version, self.stage) = (version, Stage::Connecting);
    }

    /// Writes the CONNACK of success, unless the connection has ended.
    pub(super) fn accept(&mut self, mut ack: ConnAck, io: &mut Io<'_>) {
        if self.stage == Stage::Connecting {
            ack.session_present &= !self.dialect.is_3_1;
            self.stage = Stage::Connected;
            self.write(&Packet::ConnAck(ack), io);
            io.out.push(Output::Mqtt(Event::Connected));
        }
    }

    /// Writes a packet, unless the connection has ended.
    pub(super) fn write(&mut self, packet: &Packet, io: &mut Io<'_>) {
        if self.is_connected() {
            packet.encode(self.version, io.bytes);
            self.answers = self
                .answers
                .saturating_add((!matches!(packet, Packet::Publish(_))).into());
        }
    }

    /// Writes an acknowledgement with a reason string, or without where the client would not take it (§3.4.2.2.2).
    pub(super) fn write_explained(&mut self, packet: &Packet, text: &str, io: &mut Io<'_>) {
        let (mut explained, start) = (packet.clone(), io.bytes.len());
        if let Packet::PubAck(Ack { properties, .. })
        | Packet::PubRec(Ack { properties, .. })
        | Packet::SubAck(SubAck { properties, .. }) = &mut explained
        {
            properties.extend(self.takes_reasons.then(|| Property::ReasonString(text.into())));
        }
        self.write(&explained, io);
        if io.bytes.len() - start > self.bytes_max as usize {
            io.bytes.truncate(start);
            self.write(packet, io);
        }
    }

    /// Ends the connection, and says why where the protocol has a packet for that.
    pub(super) fn fail(&mut self, reason: Reason, text: Option<&str>, io: &mut Io<'_>) {
        if self.is_closed() {
            return;
        }
        tracing::debug!(reason = reason.0, text, "an MQTT connection ends");
        let kind = match self.is_connected() {
            true => IncidentKind::Disconnect,
            false => IncidentKind::Login,
        };
        let detail = text.unwrap_or_default();
        // Only a shard ends a connection without a text.
        let cause = match (reason, text) {
            (Reason::SERVER_BUSY, None) if self.is_connected() => Cause::EdgeLost,
            (Reason::ADMINISTRATIVE_ACTION, None) => Cause::Operator,
            _ => Cause::of_reason(reason, detail),
        };
        io.report(Incident::new(kind, cause).with_detail(detail));
        // Paho for Python reads the reason code of DISCONNECT only if a property follows it. An empty string is enough
        // where the text would exceed the client's Maximum Packet Size (§3.14.2.2.3).
        let texts = match self.is_connected() {
            true => [Some(text.unwrap_or_else(|| disconnect_text(reason))), Some(""), None],
            false => [text, None, None],
        };
        let start = io.bytes.len();
        for text in texts {
            io.bytes.truncate(start);
            self.write_last(reason, text, io.bytes);
            if io.bytes.len() - start <= self.bytes_max as usize {
                break;
            }
        }
        self.close(Some(reason), io);
    }

    /// Nothing more is written. Without a reason the socket is gone already.
    pub(super) fn close(&mut self, reason: Option<Reason>, io: &mut Io<'_>) {
        let event = match std::mem::replace(&mut self.stage, Stage::Closed) {
            Stage::Unknown | Stage::Connecting => reason.map(Event::Refused),
            Stage::Connected => Some(Event::Disconnected(reason)),
            Stage::Closed => return,
        };
        io.out.extend(event.map(Output::Mqtt));
        io.out.extend(reason.map(|_| Output::Close));
    }

    fn write_last(&self, reason: Reason, text: Option<&str>, out: &mut Vec<u8>) {
        let properties = Properties::from_iter(text.map(|text| Property::ReasonString(text.into())));
        let is_violation = matches!(
            reason,
            Reason::MALFORMED_PACKET | Reason::PROTOCOL_ERROR | Reason::TOPIC_NAME_INVALID
        );
        let packet = match (self.stage, self.version) {
            // MQTT 3.1.1 §3.1.4
            (Stage::Connecting, Version::V3_1_1) if is_violation => return,
            (Stage::Connecting, _) => Packet::ConnAck(ConnAck {
                session_present: false,
                reason: for_connack(reason),
                properties,
            }),
            (Stage::Connected, Version::V5) => Packet::Disconnect(Outcome {
                reason: for_disconnect(reason),
                properties,
            }),
            _ => return,
        };
        packet.encode(self.version, out);
    }
}

/// The nearest code that CONNACK may carry (§3.2.2.2).
fn for_connack(reason: Reason) -> Reason {
    match reason {
        Reason::ADMINISTRATIVE_ACTION => Reason::BANNED,
        Reason::MAXIMUM_CONNECT_TIME => Reason::NOT_AUTHORIZED,
        Reason::SUCCESS | Reason::SERVER_SHUTTING_DOWN | Reason::SESSION_TAKEN_OVER => Reason::SERVER_UNAVAILABLE,
        other => other,
    }
}

/// The nearest code that DISCONNECT may carry (§3.14.2.1).
fn for_disconnect(reason: Reason) -> Reason {
    match reason {
        Reason::SERVER_UNAVAILABLE => Reason::SERVER_BUSY,
        Reason::BAD_USER_NAME_OR_PASSWORD | Reason::BANNED => Reason::NOT_AUTHORIZED,
        other => other,
    }
}

/// The reason string of a DISCONNECT of which only the code is known.
fn disconnect_text(reason: Reason) -> &'static str {
    match for_disconnect(reason) {
        Reason::SESSION_TAKEN_OVER => "another connection uses the same client identifier",
        Reason::ADMINISTRATIVE_ACTION => "an administrator changed the account or ended the session",
        Reason::NOT_AUTHORIZED => "the client is no longer authorized",
        Reason::QUOTA_EXCEEDED => "the client exceeded a limit",
        Reason::SERVER_SHUTTING_DOWN => "the server is shutting down",
        Reason::SERVER_BUSY => "the server cannot continue this connection; reconnect",
        _ => "the server closed the connection",
    }
}
