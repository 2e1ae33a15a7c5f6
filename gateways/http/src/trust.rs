//! `/v1/trust`: the requests of a party to trust providers. The caller makes its signatures; no private key comes here.

use axum::{
    Router,
    extract::Path,
    http::{Uri, header},
    response::{IntoResponse as _, Response},
    routing::{get, post},
};
use bytes::Bytes;
use heronry_client::contracts::{self, Consent, PartyRequest, Proposal, requests as r};
use heronry_gateway::{Error, ErrorKind, Session};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::{
    Api,
    problem::{Answer, Json, Problem},
    request::{Caller, Query, json_body},
};

pub(crate) fn router() -> Router<Api> {
    Router::new()
        .route("/keys", get(keys))
        .route("/identities", get(identities).post(apply))
        .route("/identities/{id}", get(identity))
        .route("/identities/{id}/show", post(change::<r::Show>))
        .route("/identities/{id}/obsolete", post(change::<r::Obsolete>))
        .route("/identities/{id}/compromised", post(change::<r::Compromised>))
        .route("/identities/{id}/verify", post(verify))
        .route("/templates", get(templates))
        .route("/contracts", get(contracts).post(propose))
        .route("/contracts/{id}", get(contract))
        .route("/contracts/{id}/sign", post(sign))
        .route("/contracts/{id}/end", post(change::<r::End>))
        .route("/contracts/{id}/statement", get(statement))
}

/// The kind of the broker's refusal, with a sentence that names the provider.
pub(crate) fn refusal(error: contracts::Error) -> Error {
    let text = error.to_string();
    match error {
        contracts::Error::Request { error, .. } => Error::new(Error::from(error).kind, text),
        _ => Error::new(ErrorKind::BadRequest, text),
    }
}

async fn keys(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["domain", "at"])?;
    ask(&session, &query, r::GetKeys { at: query.get("at")? }).await
}

async fn apply(Caller(session): Caller, uri: Uri, body: Bytes) -> Answer {
    ask(&session, &Query::of(&uri, &[])?, json_body::<r::Apply>(&body)?).await
}

async fn identities(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["status", "after", "limit"])?;
    let request = r::GetIdentities {
        account: None,
        status: status(&query)?,
        after: query.get("after")?,
        limit: query.get("limit")?,
    };
    ask(&session, &query, request).await
}

async fn identity(Caller(session): Caller, Path(id): Path<String>, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["watch"])?;
    let watch = query.get("watch")?.unwrap_or_default();
    ask(&session, &query, r::GetIdentity { id, watch }).await
}

async fn change<R: PartyRequest>(Caller(session): Caller, Path(id): Path<String>, uri: Uri, body: Bytes) -> Answer {
    ask(&session, &Query::of(&uri, &[])?, body_with::<R>(&body, "id", id)?).await
}

async fn verify(Caller(session): Caller, Path(id): Path<String>, uri: Uri, body: Bytes) -> Answer {
    let request: r::Verify = body_with(&body, "identity", id)?;
    ask(&session, &Query::of(&uri, &[])?, request).await
}

async fn templates(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["domain", "after"])?;
    let after = query.get("after")?;
    ask(&session, &query, r::GetTemplates { after }).await
}

async fn propose(Caller(session): Caller, uri: Uri, body: Bytes) -> Answer {
    ask(&session, &Query::of(&uri, &["domain"])?, json_body::<Proposal>(&body)?).await
}

async fn contracts(Caller(session): Caller, uri: Uri) -> Answer {
    let query = Query::of(&uri, &["domain", "status", "after", "limit"])?;
    let request = r::GetContracts {
        party: None,
        status: status(&query)?,
        after: query.get("after")?,
        limit: query.get("limit")?,
    };
    ask(&session, &query, request).await
}

async fn contract(Caller(session): Caller, Path(id): Path<String>, uri: Uri) -> Answer {
    ask(&session, &Query::of(&uri, &[])?, r::GetContract { id }).await
}

async fn sign(Caller(session): Caller, Path(id): Path<String>, uri: Uri, body: Bytes) -> Answer {
    let request: r::Sign = json_body(&body)?;
    let consent = request.signature.unverified::<Consent>();
    if consent.map_err(|invalid| refusal(invalid.into()))?.contract != id {
        return Err(Problem::bad_request("the signature is for another contract"));
    }
    ask(&session, &Query::of(&uri, &[])?, request).await
}

async fn statement(Caller(session): Caller, Path(id): Path<String>, uri: Uri) -> Answer<Response> {
    let query = Query::of(&uri, &["period", "format"])?;
    let (period, party) = (query.get("period")?, session.client().party());
    let signed = party.ask(&r::GetStatement { id, period }).await.map_err(refusal)?;
    let (media_type, text) = match query.all("format").pop() {
        None | Some("json") => return Ok(Json(json!(signed)).into_response()),
        Some("csv") => ("text/csv", signed.csv),
        Some("jws") => ("application/jose", signed.signature.0),
        Some(_) => return Err(Problem::bad_request("parameter `format` is json, csv or jws")),
    };
    let headers = [
        (header::CONTENT_TYPE, media_type),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, text).into_response())
}

/// The answer of the provider that the parameter `domain` names, or that the request is for.
async fn ask<R: PartyRequest>(session: &Session, query: &Query, request: R) -> Answer {
    let party = session.client().party();
    let answer = match query.all("domain").pop() {
        Some(domain) => party.ask_at(domain, &request).await,
        None => party.ask(&request).await,
    };
    Ok(Json(json!(answer.map_err(refusal)?)))
}

/// The request of a body, with the id of the path as a further member.
fn body_with<R: DeserializeOwned>(body: &[u8], name: &str, id: String) -> Answer<R> {
    let mut members: Map<String, Value> = json_body(body)?;
    if members.insert(name.to_owned(), id.into()).is_some() {
        return Err(Problem::bad_request(format!(
            "`{name}` is in the path, not in the body"
        )));
    }
    serde_json::from_value(members.into())
        .map_err(|error| Problem::bad_request(format!("the body is not the expected JSON: {error}")))
}

fn status<S: DeserializeOwned>(query: &Query) -> Answer<Option<S>> {
    let status = serde_json::from_value(json!(query.all("status").pop()));
    status.map_err(|error| Problem::bad_request(format!("parameter `status`: {error}")))
}
