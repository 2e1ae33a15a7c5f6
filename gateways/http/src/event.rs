//! Events as JSON: the same in histories, streams and webhooks.

use std::time::SystemTime;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use heronry_gateway::{Connection, Message, Payload, StreamRecord, Value};
use serde_json::json;

/// Topics of one stream or webhook.
pub(crate) const TOPICS_MAX: usize = 100;

pub(crate) type Event = serde_json::Value;

pub(crate) fn value(value: &Value) -> Event {
    with_payload(published("value", value), &value.payload)
}

pub(crate) fn record(record: &StreamRecord) -> Event {
    let mut event = published("record", &record.value);
    if record.tries > 0 {
        event["tries"] = record.tries.into();
    }
    if record.is_too_large {
        event["too_large"] = true.into();
        return event;
    }
    with_payload(event, &record.value.payload)
}

pub(crate) fn message(message: &Message) -> Event {
    with_payload(
        json!({"type": "message", "from": message.from.as_str(), "id": message.id}),
        &message.payload,
    )
}

pub(crate) fn connection(connection: &Connection) -> Event {
    json!({
        "type": if connection.connected { "connected" } else { "disconnected" },
        "account": connection.jid.bare_str(),
        "resource": connection.jid.resource(),
        "time": time(connection.time),
    })
}

pub(crate) fn time(time: SystemTime) -> String {
    humantime::format_rfc3339_micros(time).to_string()
}

fn published(type_: &str, value: &Value) -> Event {
    json!({
        "type": type_,
        "topic": value.topic,
        "id": value.id,
        "time": value.time.map(time),
        "publisher": value.publisher,
    })
}

fn with_payload(mut event: Event, payload: &Payload) -> Event {
    event["content_type"] = payload.content_type_or_default().into();
    match payload.as_text() {
        Some(text) => event["text"] = text.into(),
        None => event["base64"] = STANDARD.encode(&payload.bytes).into(),
    }
    if !payload.properties.is_empty() {
        event["properties"] = json!(payload.properties);
    }
    event
}
