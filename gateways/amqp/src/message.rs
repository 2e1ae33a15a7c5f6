//! Translation between AMQP messages (AMQP 1.0 §3.2) and payloads.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use fe2o3_amqp::types::{
    messaging::{self, AmqpValue, ApplicationProperties, Body, Data, Header, Properties},
    primitives::{Symbol, Timestamp, Value},
};
use heronry_gateway::{Error, ErrorKind, Payload, StreamRecord, clock};
use serde_json::Value as Json;

pub(crate) type Message = messaging::Message<Body<Value>>;

/// Data and strings keep their bytes, scalars become text, and lists and maps JSON.
pub(crate) fn to_payload(message: Message) -> Result<Payload, Error> {
    let (bytes, implied_type) = match message.body {
        Body::Empty | Body::Value(AmqpValue(Value::Null)) => (Vec::new(), None),
        Body::Data(sections) => (sections.into_iter().flat_map(|data| data.0).collect(), None),
        Body::Value(AmqpValue(Value::Binary(bytes))) => (bytes.into_vec(), None),
        Body::Value(AmqpValue(value)) => {
            let is_compound = matches!(value, Value::List(_) | Value::Array(_) | Value::Map(_));
            (text(value)?.into_bytes(), is_compound.then_some("application/json"))
        }
        Body::Sequence(_) => return Err(unsupported()),
    };
    let content_type = message.properties.and_then(|properties| properties.content_type);
    let mut payload = Payload::new(bytes, content_type.as_ref().map(Symbol::as_str).or(implied_type));
    for (name, value) in message
        .application_properties
        .into_iter()
        .flat_map(|properties| properties.0)
    {
        payload.properties.push((name, text(value.into())?));
    }
    Ok(payload)
}

/// How long a message lasts: the earlier of `ttl` and `absolute-expiry-time` (§3.2.1, §3.2.4). Some clients write 0 for
/// none.
pub(crate) fn expiry(message: &Message) -> Option<Duration> {
    let ttl = message
        .header
        .as_ref()
        .and_then(|header| header.ttl)
        .filter(|millis| *millis > 0);
    let end = message.properties.as_ref().and_then(|properties| {
        let millis = u64::try_from(properties.absolute_expiry_time.as_ref()?.milliseconds()).ok();
        UNIX_EPOCH.checked_add(Duration::from_millis(millis.filter(|millis| *millis > 0)?))
    });
    let ttl = ttl.map(|millis| Duration::from_millis(millis.into()));
    ttl.into_iter().chain(end.map(time_left)).min()
}

/// Adds what is left of the message's time, and the number of failed attempts to deliver it.
pub(crate) fn with_header(mut message: Message, expires: Option<SystemTime>, delivery_count: u32) -> Message {
    let ttl = expires.map(|expires| u32::try_from(time_left(expires).as_millis()).unwrap_or(u32::MAX).max(1));
    message.header = (ttl.is_some() || delivery_count > 0).then(|| Header {
        ttl,
        delivery_count,
        ..Header::default()
    });
    message
}

fn time_left(end: SystemTime) -> Duration {
    end.duration_since(clock::now()).unwrap_or_default()
}

pub(crate) fn from_value(value: heronry_gateway::Value) -> Message {
    let properties = Properties::builder().message_id(value.id).to(value.topic);
    from_payload(value.payload, properties.build())
}

/// The record's id, topic, time and publisher are `message-id`, `to`, `creation-time` and `user-id`.
pub(crate) fn from_record(record: StreamRecord) -> Message {
    let value = record.value;
    let since_epoch = value.time.and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let millis = since_epoch.and_then(|time| i64::try_from(time.as_millis()).ok());
    let properties = Properties {
        creation_time: millis.map(Timestamp::from_milliseconds),
        user_id: value.publisher.map(|publisher| publisher.into_bytes().into()),
        ..Properties::builder().message_id(value.id).to(value.topic).build()
    };
    with_header(
        from_payload(value.payload, properties),
        None,
        record.tries.saturating_sub(1),
    )
}

pub(crate) fn from_xmpp(message: &heronry_gateway::Message) -> Message {
    let properties = Properties::builder().reply_to(format!("xmpp:{}", message.from));
    from_payload(message.payload.clone(), properties.build())
}

/// Plain text is a string, anything else a data section. Either has the content type that its sender has named.
fn from_payload(payload: Payload, mut properties: Properties) -> Message {
    let is_plain = payload
        .content_type
        .as_ref()
        .is_none_or(|type_| type_.starts_with("text/plain"));
    let body = match payload.as_text() {
        Some(text) if is_plain => Body::Value(AmqpValue(text.into())),
        _ => Body::Data(vec![Data(payload.bytes.to_vec().into())].into()),
    };
    properties.content_type = payload.content_type.map(Symbol::from);
    let application = payload.properties.into_iter().map(|(name, value)| (name, value.into()));
    let application = Some(ApplicationProperties(application.collect())).filter(|map| !map.is_empty());
    messaging::Message::builder()
        .properties(properties)
        .application_properties(application)
        .body(body)
        .build()
}

fn text(value: Value) -> Result<String, Error> {
    Ok(match json(value)? {
        Json::String(text) => text,
        other => other.to_string(),
    })
}

fn json(value: Value) -> Result<Json, Error> {
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bool(value) => value.into(),
        Value::Ubyte(number) => number.into(),
        Value::Ushort(number) => number.into(),
        Value::Uint(number) => number.into(),
        Value::Ulong(number) => number.into(),
        Value::Byte(number) => number.into(),
        Value::Short(number) => number.into(),
        Value::Int(number) => number.into(),
        Value::Long(number) => number.into(),
        // By way of its decimal digits, so that 0.1 stays 0.1.
        Value::Float(number) => number.to_string().parse::<f64>().ok().into(),
        Value::Double(number) => number.0.into(),
        Value::Timestamp(time) => time.milliseconds().into(),
        Value::Uuid(id) => format!("{id:x}").into(),
        Value::Binary(bytes) => STANDARD.encode(bytes).into(),
        Value::Char(c) => c.to_string().into(),
        Value::String(text) | Value::Symbol(Symbol(text)) => text.into(),
        Value::List(items) => items.into_iter().map(json).collect::<Result<_, _>>()?,
        Value::Array(items) => json(Value::List(items.0))?,
        Value::Map(map) => {
            let members = map.into_iter().map(|(key, value)| Ok((text_key(key)?, json(value)?)));
            members.collect::<Result<_, Error>>()?
        }
        _ => return Err(unsupported()),
    })
}

fn text_key(key: Value) -> Result<String, Error> {
    match key {
        Value::List(_) | Value::Array(_) | Value::Map(_) => Err(unsupported()),
        scalar => text(scalar),
    }
}

fn unsupported() -> Error {
    Error::new(
        ErrorKind::Unsupported,
        "a value has no form as text or JSON: send it in a data section",
    )
}
