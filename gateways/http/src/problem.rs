//! Responses: JSON, and errors as problem details (RFC 9457).

use axum::{
    Extension,
    http::header::{CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE},
    response::{AppendHeaders, IntoResponse, Response},
};
use heronry_gateway::{Error, ErrorKind};
use serde_json::{Value, json};

/// What a handler returns.
pub(crate) type Answer<T = Json> = Result<T, Problem>;

pub(crate) struct Json(pub(crate) Value);

#[derive(Debug)]
pub(crate) struct Problem(pub(crate) Error);

impl Problem {
    pub(crate) fn bad_request(text: impl Into<String>) -> Self {
        Self(Error::new(ErrorKind::BadRequest, text))
    }

    pub(crate) fn not_found(text: &str) -> Self {
        Self(Error::new(ErrorKind::NotFound, text))
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for Json {
    fn into_response(self) -> Response {
        let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
        (headers, format!("{}\n", self.0)).into_response()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = self.0.status();
        let hint = match self.0.kind {
            // No Basic challenge: a browser would keep the password, and send it on behalf of other sites.
            ErrorKind::Unauthorized => Some((WWW_AUTHENTICATE, "Bearer realm=\"heronry\"")),
            ErrorKind::Busy | ErrorKind::Unavailable => Some((RETRY_AFTER, "5")),
            _ => None,
        };
        let body = Json(json!({"title": status.canonical_reason(), "status": status.as_u16(), "detail": self.0.text}));
        let content_type = [(CONTENT_TYPE, "application/problem+json")];
        (status, content_type, AppendHeaders(hint), Extension(self.0), body).into_response()
    }
}
