//! `/v1/messages` and `/v1/things`: messages to devices, an owner's things, read-outs (XEP-0323), control (XEP-0325)
//! and commands (XEP-0050).

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode, Uri},
};
use bytes::Bytes;
use heronry_client::things::{FoundThing, Order, Value};
use heronry_gateway::Error;
use heronry_xmpp::{xep::iot::json, xml::are_chars};
use serde_json::{Map, Value as JsonValue, json};

use crate::{
    problem::{Answer, Json, Problem},
    request::{Caller, Query, address, json_body, payload},
    topics::{LIMIT_MAX, limit},
};

/// Bounds that keep a request within the broker's limits for a stanza.
const ORDER_BYTES_MAX: usize = 16 << 10;
const NAMES_MAX: usize = 256;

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
    let fields: Vec<_> = readout.fields.iter().map(json::of_field).collect();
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
    json!({"jid": thing.jid.as_str(), "node": thing.node.id, "tags": json::of_tags(&thing.tags)})
}

fn parameters(members: &Map<String, JsonValue>) -> Answer<Vec<(&str, Value)>> {
    let parameters = json::parameters(members).map_err(|error| Problem::bad_request(error.text.unwrap_or_default()))?;
    check(
        &parameters
            .iter()
            .map(|(name, value)| format!("{name}{}", value.text))
            .collect::<Vec<_>>(),
    )?;
    Ok(parameters)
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
