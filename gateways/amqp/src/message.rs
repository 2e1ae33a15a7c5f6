//! Translation between AMQP messages (AMQP 1.0 §3.2) and payloads.

use fe2o3_amqp::types::{
    messaging::{self, AmqpValue, ApplicationProperties, Body, Data, Properties},
    primitives::{Symbol, Value},
};
use heronry_gateway::{Error, ErrorKind, Payload};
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

pub(crate) fn from_value(value: heronry_gateway::Value) -> Message {
    let properties = Properties::builder().message_id(value.id).to(value.topic);
    from_payload(value.payload, properties.build())
}

pub(crate) fn from_xmpp(message: heronry_gateway::Message) -> Message {
    let properties = Properties::builder().reply_to(format!("xmpp:{}", message.from));
    from_payload(message.payload, properties.build())
}

/// Plain text is a string; anything else is a data section with its content type.
fn from_payload(payload: Payload, mut properties: Properties) -> Message {
    let is_plain = payload
        .content_type
        .as_ref()
        .is_none_or(|type_| type_.starts_with("text/plain"));
    let body = match payload.as_text() {
        Some(text) if is_plain => Body::Value(AmqpValue(text.into())),
        _ => {
            properties.content_type = payload.content_type.map(Symbol::from);
            Body::Data(vec![Data(payload.bytes.to_vec().into())].into())
        }
    };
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
