//! `/v1/commands`: the commands that an account sends to devices.

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode, Uri},
};
use bytes::Bytes;
use heronry_gateway::things::commands::{self, Commands};

use crate::{
    problem::{Answer, Json, Problem},
    records::wait,
    request::{Caller, Query},
};

pub(crate) async fn send(
    Caller(session): Caller,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Answer<(StatusCode, Json)> {
    Query::of(&uri, &[])?;
    let key = headers.get("idempotency-key").map(|key| key.to_str()).transpose();
    let key = key.map_err(|_| Problem::bad_request("the Idempotency-Key is not ASCII"))?;
    Ok((StatusCode::CREATED, Json(commands::send(&session, &body, key).await?)))
}

pub(crate) async fn list(Caller(session): Caller, uri: Uri) -> Answer {
    let names = ["device", "state", "cursor"];
    let query = Query::of(&uri, &names)?;
    let [device, state, cursor] = names.map(|name| query.all(name).pop().unwrap_or_default());
    if device.is_empty() {
        return Err(Problem::bad_request("the parameter `device` is missing"));
    }
    Ok(Json(Commands::new(&session, device)?.list(state, cursor).await?))
}

pub(crate) async fn show(Caller(session): Caller, Path((device, id)): Path<(String, String)>, uri: Uri) -> Answer {
    let wait = wait(&Query::of(&uri, &["wait"])?)?;
    Ok(Json(Commands::new(&session, &device)?.show(&id, wait).await?))
}

pub(crate) async fn cancel(Caller(session): Caller, Path((device, id)): Path<(String, String)>) -> Answer {
    Ok(Json(Commands::new(&session, &device)?.cancel(&id).await?))
}
