//! MQTT connections: what they share, and their metrics. They run in the same tasks as XMPP connections.

use std::{sync::Arc, time::Duration};

use heronry_broker::edge::mqtt::{self, Event};
use heronry_mqtt::Reason;
use heronry_node_config::{Begins, Config, Role, Site};
use heronry_storage::Metric;
use metrics::{Counter, Gauge, counter, gauge};

use super::Edge;

const QOS: [&str; 3] = ["0", "1", "2"];

/// The metrics of MQTT connections.
pub const METRICS: &[Metric] = &[
    Metric::gauge("heronry_mqtt_connections", "Connected MQTT clients"),
    Metric::counter("heronry_mqtt_connects_total", "MQTT connections that were accepted or refused")
        .with(&[("result", "`done`, `not-authorized`, `bad-packet`, `limit`, `unavailable`, `administrator`, `taken-over`")])
        .each(&[&["done", "not-authorized", "bad-packet", "limit", "unavailable", "administrator", "taken-over"]]),
    Metric::counter("heronry_mqtt_disconnects_total", "Connections of MQTT clients that ended")
        .with(&[(
            "cause",
            "`done` (the client's DISCONNECT), `lost`, `keep-alive`, `not-authorized`, `bad-packet`, `limit`, `unavailable`, `administrator`, `taken-over`",
        )])
        .each(&[&["done", "lost", "keep-alive", "not-authorized", "bad-packet", "limit", "unavailable", "administrator", "taken-over"]]),
    Metric::counter("heronry_mqtt_messages_total", "PUBLISH packets from and to MQTT clients")
        .with(&[("direction", "`received`, `sent`"), ("qos", "`0`, `1`, `2`")])
        .each(&[&["received", "sent"], &QOS]),
    Metric::counter("heronry_mqtt_undelivered_total", "Messages that an edge did not write to an MQTT client")
        .with(&[(
            "cause",
            "`too-slow` (QoS 0 beyond `gateway.mqtt.backlog_bytes_max`), `too-large` (beyond the client's Maximum Packet Size)",
        )])
        .each(&[&["too-slow", "too-large"]]),
];

/// What MQTT connections share.
pub(super) struct Mqtt {
    pub(super) config: Arc<mqtt::Config>,
    pub(super) settings: heronry_node_config::gateway::Mqtt,
    connections: Gauge,
    /// By QoS.
    received: [Counter; 3],
    sent: [Counter; 3],
}

impl Edge {
    /// Takes the MQTT settings of this configuration. To be called before listeners are opened.
    pub fn serve_mqtt(&self, config: &Config) {
        let settings = &config.gateway.mqtt;
        if config.roles.contains(&Role::Edge) {
            settings.warnings().for_each(|warning| tracing::warn!("{warning}"));
        }
        let messages =
            |direction| QOS.map(|qos| counter!("heronry_mqtt_messages_total", "direction" => direction, "qos" => qos));
        let _ = self.mqtt.set(Mqtt {
            config: Arc::new(mqtt::Config {
                edge: Arc::clone(&self.config),
                limits: mqtt::Limits {
                    idle_orphan_timeout: Duration::from_secs(config.limits.shard.resume_timeout_max.into()) / 2,
                    ..settings.limits(&config.limits)
                },
            }),
            settings: settings.clone(),
            connections: gauge!("heronry_mqtt_connections"),
            received: messages("received"),
            sent: messages("sent"),
        });
    }

    /// What MQTT connections share, if the listener is one of theirs.
    pub(super) fn mqtt_at(&self, begins: Begins) -> Option<&Mqtt> {
        matches!(begins, Begins::Mqtt { .. } | Begins::Http { site: Site::Mqtt, .. }).then(|| self.mqtt.get())?
    }

    /// Counts what has happened on an MQTT connection.
    pub(super) fn count_mqtt(&self, event: Event) {
        let Some(mqtt) = self.mqtt.get() else { return };
        match event {
            Event::Received(qos) => {
                mqtt.received[qos as usize].increment(1);
                self.registry.has_read();
            }
            Event::Sent(qos) => mqtt.sent[qos as usize].increment(1),
            Event::Connected => {
                mqtt.connections.increment(1);
                counter!("heronry_mqtt_connects_total", "result" => "done").increment(1);
            }
            Event::Refused(reason) => counter!("heronry_mqtt_connects_total", "result" => label(reason)).increment(1),
            Event::Disconnected(reason) => {
                mqtt.connections.decrement(1);
                counter!("heronry_mqtt_disconnects_total", "cause" => reason.map_or("lost", label)).increment(1);
            }
            Event::TooSlow => counter!("heronry_mqtt_undelivered_total", "cause" => "too-slow").increment(1),
            Event::TooLarge => counter!("heronry_mqtt_undelivered_total", "cause" => "too-large").increment(1),
        }
    }
}

/// Why a CONNECT was refused, for the log.
pub(super) fn refusal(reason: Reason) -> &'static str {
    match reason {
        Reason::CLIENT_IDENTIFIER_NOT_VALID => "client-identifier",
        Reason::UNSUPPORTED_PROTOCOL_VERSION => "protocol-version",
        Reason::ADMINISTRATIVE_ACTION | Reason::BANNED => "banned",
        Reason::SERVER_SHUTTING_DOWN => "unavailable",
        other => label(other),
    }
}

fn label(reason: Reason) -> &'static str {
    match reason {
        Reason::SUCCESS => "done",
        Reason::KEEP_ALIVE_TIMEOUT => "keep-alive",
        Reason::SESSION_TAKEN_OVER => "taken-over",
        Reason::ADMINISTRATIVE_ACTION | Reason::BANNED | Reason::SERVER_SHUTTING_DOWN => "administrator",
        Reason::BAD_USER_NAME_OR_PASSWORD | Reason::NOT_AUTHORIZED | Reason::BAD_AUTHENTICATION_METHOD => {
            "not-authorized"
        }
        Reason::PACKET_TOO_LARGE
        | Reason::QUOTA_EXCEEDED
        | Reason::RECEIVE_MAXIMUM_EXCEEDED
        | Reason::MESSAGE_RATE_TOO_HIGH => "limit",
        Reason::SERVER_UNAVAILABLE
        | Reason::SERVER_BUSY
        | Reason::UNSPECIFIED_ERROR
        | Reason::IMPLEMENTATION_SPECIFIC_ERROR => "unavailable",
        _ => "bad-packet",
    }
}
