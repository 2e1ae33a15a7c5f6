//! `/v1/topics` and `/v1/history`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode, Uri},
};
use bytes::Bytes;
use heronry_gateway::{History, random_id};
use heronry_xmpp::xep::{date_time::parse_date_time, security_labels};
use serde_json::json;

use crate::{
    event,
    problem::{Answer, Json, Problem},
    request::{Caller, LABEL_HEADER, PayloadCaller, Query, payload},
};

const LIMIT_DEFAULT: usize = 100;
pub(crate) const LIMIT_MAX: usize = 10_000;

pub(crate) async fn list(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["prefix", "after", "limit"])?;
    let text = |name| query.get::<String>(name).map(Option::unwrap_or_default);
    let limit = limit(&query, LIMIT_MAX)?;
    let mut topics = session
        .topics_after(&text("prefix")?, &text("after")?, limit + 1)
        .await?;
    let more = topics.len() > limit;
    topics.truncate(limit);
    Ok(Json(json!({"topics": topics, "more": more})))
}

pub(crate) async fn publish(
    PayloadCaller(session): PayloadCaller,
    Path(name): Path<String>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let query = Query::of(&uri, &["id", "retain", "expires_in"])?;
    let (id, retain) = (query.get("id")?.unwrap_or_else(random_id), query.get("retain")?);
    let topic = session
        .topic(&name)?
        .expiring(query.get("expires_in")?.map(Duration::from_secs));
    let payload = payload(&headers, body)?;
    match retain {
        Some(retain) => topic.publish_with(&id, &payload, retain).await?,
        None => topic.publish_as(&id, &payload).await?,
    }
    Ok(Json(json!({"id": id})))
}

pub(crate) async fn read(Caller(session): Caller, Path(name): Path<String>, uri: Uri) -> Answer<(HeaderMap, Bytes)> {
    let topic = session.topic(&name)?;
    let value = match Query::of(&uri, &["id"])?.get::<String>("id")? {
        Some(id) => topic.item(&id).await?,
        None => topic.latest().await?,
    };
    let value = value.ok_or_else(|| Problem::not_found("the topic has no such value"))?;
    let time = value.time.map(event::time);
    let labels =
        (value.payload.properties.iter()).filter(|(name, _)| name.eq_ignore_ascii_case(security_labels::PROPERTY));
    let headers = [
        ("content-type", Some(value.payload.content_type_or_default())),
        ("cache-control", Some("no-store")),
        ("heronry-id", Some(&value.id)),
        ("heronry-time", time.as_deref()),
    ];
    // What a publisher has named and a header cannot carry is left out.
    let headers = headers
        .into_iter()
        .chain(labels.map(|(_, name)| (LABEL_HEADER, Some(name.as_str()))))
        .filter_map(|(name, text)| Some((name.parse().ok()?, text?.parse().ok()?)));
    Ok((headers.collect(), value.payload.bytes))
}

pub(crate) async fn delete(Caller(session): Caller, Path(name): Path<String>, uri: Uri) -> Answer<StatusCode> {
    let topic = session.topic(&name)?;
    match Query::of(&uri, &["id"])?.get::<String>("id")? {
        Some(id) => topic.retract(&id).await?,
        None => topic.delete().await?,
    }
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn history(Caller(session): Caller, Path(name): Path<String>, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["limit", "oldest", "since", "until"])?;
    let wanted = History {
        max: limit(&query, LIMIT_MAX)?,
        oldest: query.get("oldest")?.unwrap_or(false),
        begin: time(&query, "since")?,
        end: time(&query, "until")?,
    };
    let values = session.topic(&name)?.history(&wanted).await?;
    Ok(Json(
        json!({"values": values.iter().map(event::value).collect::<Vec<_>>()}),
    ))
}

pub(crate) fn limit(query: &Query, max: usize) -> Answer<usize> {
    match query.get("limit")?.unwrap_or(LIMIT_DEFAULT) {
        limit if (1..=max).contains(&limit) => Ok(limit),
        _ => Err(Problem::bad_request(format!("parameter `limit` is from 1 to {max}"))),
    }
}

fn time(query: &Query, name: &str) -> Answer<Option<SystemTime>> {
    let Some(text) = query.get::<String>(name)? else {
        return Ok(None);
    };
    // The `+` of a time zone arrives as a space unless it was escaped.
    let micros = parse_date_time(&text.replace(' ', "+"))
        .ok_or_else(|| Problem::bad_request(format!("parameter `{name}` is a time such as 2030-01-31T12:00:00Z")))?;
    Ok(Some(UNIX_EPOCH + Duration::from_micros(micros)))
}
