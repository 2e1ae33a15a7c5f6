//! `/v1/messages`: messages to devices.

use axum::{
    extract::Path,
    http::{HeaderMap, StatusCode},
};
use bytes::Bytes;

use crate::{
    problem::Answer,
    request::{PayloadCaller, address, payload},
};

pub(crate) async fn send(
    PayloadCaller(session): PayloadCaller,
    Path(to): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Answer<StatusCode> {
    session.send(address(&session, &to)?, &payload(&headers, body)?).await?;
    Ok(StatusCode::ACCEPTED)
}
