//! `/v1/tokens`.

use std::{num::NonZeroU64, time::Duration};

use axum::{extract::Path, http::StatusCode};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;

use crate::{
    event::time,
    problem::{Answer, Json},
    request::{Caller, json_body},
};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Wanted {
    label: String,
    /// Seconds.
    expires_in: Option<NonZeroU64>,
}

pub(crate) async fn create(Caller(session): Caller, body: Bytes) -> Answer<(StatusCode, Json)> {
    let wanted: Wanted = json_body(&body)?;
    let lifetime = wanted.expires_in.map(|seconds| Duration::from_secs(seconds.get()));
    let new = session.create_token(&wanted.label, lifetime).await?;
    let token = json!({
        "id": new.id,
        "token": new.token,
        "psk_identity": new.psk_identity,
        "psk_key": new.psk_key,
        "expires": new.expires.map(time),
    });
    Ok((StatusCode::CREATED, Json(token)))
}

pub(crate) async fn list(Caller(session): Caller) -> Answer {
    let tokens = session.tokens().await?.into_iter().map(|token| {
        json!({"id": token.id, "label": token.label, "created": time(token.created), "expires": token.expires.map(time)})
    });
    Ok(Json(json!({"tokens": tokens.collect::<Vec<_>>()})))
}

pub(crate) async fn revoke(Caller(session): Caller, Path(id): Path<String>) -> Answer<StatusCode> {
    session.revoke_token(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
