//! `/v1/things` and `/v1/questions`: the requests of things and of their owners.

use axum::{
    extract::Path,
    http::{StatusCode, Uri},
    response::{IntoResponse as _, Response},
};
use bytes::Bytes;
use heronry_gateway::{
    Session,
    things::{
        device::{self, Verb},
        owner::{self, Thing},
    },
};

use crate::{
    problem::{Answer, Json, Problem},
    records::wait,
    request::{Caller, Query},
    topics::{LIMIT_MAX, limit},
};

pub(crate) async fn register(caller: Caller, uri: Uri, body: Bytes) -> Answer<Response> {
    post(caller, Path("register".to_owned()), uri, body).await
}

/// These names share their place in the path with those of things, which take no `POST`.
pub(crate) async fn post(Caller(session): Caller, Path(name): Path<String>, uri: Uri, body: Bytes) -> Answer<Response> {
    let known: &[&str] = if name == "events" { &["wait"] } else { &[] };
    let query = Query::of(&uri, known)?;
    let answer = match (name.as_str(), Verb::of_path(&name)) {
        (_, Some(verb)) => device::say(&session, verb, &body).await?,
        ("events", _) => Some(device::poll(&session, wait(&query)?).await?),
        ("claim", _) => Some(owner::claim(&session, &body).await?),
        _ => {
            let text =
                "POST is for claim, update, report, events, answer and unregister; PATCH sets parameters of a thing";
            return Err(Problem::not_found(text));
        }
    };
    Ok(match answer {
        Some(answer) => Json(answer).into_response(),
        None => StatusCode::NO_CONTENT.into_response(),
    })
}

pub(crate) async fn list(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["search", "cursor", "limit"])?;
    let (search, cursor) = (query.all("search").pop(), query.all("cursor").pop());
    let limit = limit(&query, LIMIT_MAX)?;
    let page = owner::list(&session, search, cursor.unwrap_or_default(), limit).await?;
    Ok(Json(page))
}

pub(crate) async fn questions(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["cursor"])?;
    let cursor = query.all("cursor").pop().unwrap_or_default();
    Ok(Json(owner::questions(&session, cursor).await?))
}

pub(crate) async fn read(Caller(session): Caller, Path(jid): Path<String>, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["field", "node"])?;
    let thing = Thing::new(&session, &jid, query.all("node").pop())?;
    Ok(Json(thing.read(&query.all("field")).await?))
}

pub(crate) async fn set(Caller(session): Caller, Path(jid): Path<String>, uri: Uri, body: Bytes) -> Answer<StatusCode> {
    let query = Query::open(&uri);
    Thing::new(&session, &jid, query.all("node").pop())?.set(&body).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn disown(Caller(session): Caller, Path(jid): Path<String>, uri: Uri) -> Answer<StatusCode> {
    thing(&session, &jid, &uri)?.disown().await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn execute(Caller(session): Caller, Path((jid, name)): Path<(String, String)>, body: Bytes) -> Answer {
    Ok(Json(Thing::new(&session, &jid, None)?.execute(&name, &body).await?))
}

pub(crate) async fn state(Caller(session): Caller, Path(jid): Path<String>, uri: Uri) -> Answer {
    Ok(Json(thing(&session, &jid, &uri)?.state().await?))
}

pub(crate) async fn update_state(Caller(session): Caller, Path(jid): Path<String>, uri: Uri, body: Bytes) -> Answer {
    Ok(Json(thing(&session, &jid, &uri)?.update_state(&body).await?))
}

pub(crate) async fn rules(Caller(session): Caller, Path(jid): Path<String>, uri: Uri) -> Answer {
    Ok(Json(thing(&session, &jid, &uri)?.rules().await?))
}

pub(crate) async fn set_rule(
    Caller(session): Caller,
    Path(jid): Path<String>,
    uri: Uri,
    body: Bytes,
) -> Answer<StatusCode> {
    thing(&session, &jid, &uri)?.set_rule(&body).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn delete_rules(Caller(session): Caller, Path(jid): Path<String>, uri: Uri) -> Answer<StatusCode> {
    thing(&session, &jid, &uri)?.delete_rules().await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn delete_rule(
    Caller(session): Caller,
    Path((jid, action, who)): Path<(String, String, String)>,
    uri: Uri,
) -> Answer<StatusCode> {
    thing(&session, &jid, &uri)?.delete_rule(&action, &who).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The thing of a request whose only parameter is `node`.
fn thing<'a>(session: &'a Session, jid: &str, uri: &Uri) -> Answer<Thing<'a>> {
    let query = Query::of(uri, &["node"])?;
    Ok(Thing::new(session, jid, query.all("node").pop())?)
}
