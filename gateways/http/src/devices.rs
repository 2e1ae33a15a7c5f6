//! `/v1/messages` and `/v1/things`: messages to devices, an owner's things, read-outs (XEP-0323), control (XEP-0325)
//! and commands (XEP-0050).

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode, Uri},
};
use bytes::Bytes;
use heronry_client::things::{Field, FoundThing, Order, TagValue, Value};
use heronry_gateway::Error;
use heronry_xmpp::{xep::iot::ValueType, xml::are_chars};
use serde_json::{Map, Value as JsonValue, json};

use crate::{
    problem::{Answer, Json, Problem},
    request::{Caller, Query, address, json_body, payload},
    topics::{LIMIT_MAX, limit},
};

/// Bounds that keep a request within the broker's limits for a stanza.
const ORDER_BYTES_MAX: usize = 16 << 10;
const NAMES_MAX: usize = 256;

const TYPES: [(&str, ValueType); 11] = [
    ("boolean", ValueType::Boolean),
    ("color", ValueType::Color),
    ("date", ValueType::Date),
    ("dateTime", ValueType::DateTime),
    ("duration", ValueType::Duration),
    ("enum", ValueType::Enum),
    ("int", ValueType::Int),
    ("long", ValueType::Long),
    ("number", ValueType::Number),
    ("string", ValueType::String),
    ("time", ValueType::Time),
];

pub(crate) async fn send(
    Caller(session): Caller,
    Path(to): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Answer<StatusCode> {
    session.send(address(&session, &to)?, &payload(&headers, body)?).await?;
    Ok(StatusCode::ACCEPTED)
}

pub(crate) async fn list(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["cursor", "limit"])?;
    let cursor: String = query.get("cursor")?.unwrap_or_default();
    if cursor.len() > ORDER_BYTES_MAX || !are_chars(&cursor) {
        return Err(Problem::bad_request("`cursor` is not one of this list"));
    }
    let limit = limit(&query, LIMIT_MAX)?;
    let page = session.things().things_from(&cursor, Some(limit)).await;
    let page = page.map_err(Error::from)?;
    let things: Vec<_> = page.items.iter().map(thing).collect();
    Ok(Json(
        json!({"things": things, "more": page.next.is_some(), "cursor": page.next}),
    ))
}

pub(crate) async fn read(Caller(session): Caller, Path(thing): Path<String>, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["field"])?;
    let names = query.all("field");
    check(&names)?;
    let readout = session.read_thing(address(&session, &thing)?, &names).await?;
    let fields: Vec<_> = readout.fields.iter().map(field).collect();
    let failures: Vec<_> = readout.failures.iter().map(|failure| &failure.text).collect();
    Ok(Json(json!({"fields": fields, "failures": failures})))
}

pub(crate) async fn set(Caller(session): Caller, Path(thing): Path<String>, body: Bytes) -> Answer<StatusCode> {
    let members = json_body(&body)?;
    let parameters = parameters(&members)?;
    if parameters.is_empty() {
        return Err(Problem::bad_request("the body names no parameter"));
    }
    session
        .control(address(&session, &thing)?, Order::set(parameters))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn execute(
    Caller(session): Caller,
    Path((thing, name)): Path<(String, String)>,
    body: Bytes,
) -> Answer {
    check(&[&name])?;
    let members = json_body(&body)?;
    let parameters = parameters(&members)?;
    let arguments: Vec<_> = parameters
        .iter()
        .map(|(name, value)| (*name, value.text.as_str()))
        .collect();
    let notes = session
        .control(address(&session, &thing)?, Order::command(&name, &arguments))
        .await?;
    Ok(Json(json!({"notes": notes})))
}

fn thing(thing: &FoundThing) -> JsonValue {
    let tags = thing.tags.iter().map(|(name, value)| match value {
        TagValue::Text(text) => (name.to_owned(), json!(text)),
        TagValue::Number(number) => (name.to_owned(), json!(number)),
    });
    json!({"jid": thing.jid.as_str(), "node": thing.node.id, "tags": tags.collect::<Map<_, _>>()})
}

fn field(field: &Field) -> JsonValue {
    let Value { type_, text, .. } = &field.value;
    let value = match type_ {
        ValueType::Boolean => field.value.boolean().map(JsonValue::from),
        ValueType::Int | ValueType::Long => text.parse::<i64>().ok().map(JsonValue::from),
        ValueType::Number => field.value.number().map(JsonValue::from),
        _ => None,
    };
    json!({
        "node": field.node.id,
        "name": field.name,
        "type": TYPES.iter().find(|(_, known)| known == type_).map(|(name, _)| name),
        "value": value.unwrap_or_else(|| text.as_str().into()),
        "unit": field.unit,
        "time": field.timestamp,
    })
}

fn parameters(members: &Map<String, JsonValue>) -> Answer<Vec<(&str, Value)>> {
    let parameters = members.iter().map(|(name, json)| {
        let refusal = || {
            Problem::bad_request(format!(
                "`{name}` is no boolean, number, string, or object with `type` and `value`"
            ))
        };
        Ok((name.as_str(), value(json).ok_or_else(refusal)?))
    });
    let parameters: Vec<_> = parameters.collect::<Answer<_>>()?;
    check(
        &parameters
            .iter()
            .map(|(name, value)| format!("{name}{}", value.text))
            .collect::<Vec<_>>(),
    )?;
    Ok(parameters)
}

fn value(json: &JsonValue) -> Option<Value> {
    match json {
        JsonValue::Bool(flag) => Some((*flag).into()),
        JsonValue::String(text) => Some(text.as_str().into()),
        JsonValue::Number(number) => match number.as_i64() {
            Some(whole) => Some(i32::try_from(whole).map_or_else(|_| whole.into(), Value::from)),
            None => number.as_f64().map(Value::from),
        },
        JsonValue::Object(_) => {
            let (_, type_) = TYPES.iter().find(|(name, _)| json["type"] == *name)?;
            Some(Value::new(*type_, value(&json["value"])?.text))
        }
        JsonValue::Null | JsonValue::Array(_) => None,
    }
}

fn check(texts: &[impl AsRef<str>]) -> Answer<()> {
    let bytes: usize = texts.iter().map(|text| text.as_ref().len()).sum();
    if texts.len() > NAMES_MAX || bytes > ORDER_BYTES_MAX || !texts.iter().all(|text| are_chars(text.as_ref())) {
        let text = format!(
            "a request has at most {NAMES_MAX} names, {ORDER_BYTES_MAX} bytes of text, and no control characters"
        );
        return Err(Problem::bad_request(text));
    }
    Ok(())
}
