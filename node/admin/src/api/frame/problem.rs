//! Problems: every error of the API, as RFC 9457 has it.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use heronry_node_control::BrokerError;
use schemars::JsonSchema;
use serde::Serialize;
use tonic::{Code, Status};

/// The media type of a problem.
pub(super) const MEDIA_TYPE: &str = "application/problem+json";

/// An error (RFC 9457).
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub(crate) struct Problem {
    /// Always `about:blank`: `status` and `code` tell the kind.
    r#type: &'static str,
    /// The name of the status, such as `Not Found`.
    title: &'static str,
    /// The status of the answer.
    status: u16,
    /// The kind, for programs: `malformed` (400), `unauthenticated` (401), `forbidden` (403), `not_found` (404),
    /// `method_not_allowed` (405), `too_slow` (408), `exists` and `refused` (409), `too_large` (413),
    /// `unsupported_media_type` (415), `invalid` (422), `too_many` (429), `failed` (500), or `unavailable` (503), after
    /// which the request may be repeated.
    code: &'static str,
    /// What is wrong and what helps, for people.
    detail: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        Self {
            r#type: "about:blank",
            title: status.canonical_reason().unwrap_or_default(),
            status: status.as_u16(),
            code,
            detail: detail.into(),
        }
    }

    /// 400: the request does not have the form that the description gives.
    pub(crate) fn malformed(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "malformed", detail)
    }

    /// 422: the request has that form, but a value makes no sense.
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, "invalid", detail)
    }

    /// 404.
    pub(crate) fn not_found(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", detail)
    }

    /// 500.
    pub(crate) fn failed(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "failed", detail)
    }

    pub(super) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        let (http, code) = match status.code() {
            Code::InvalidArgument | Code::OutOfRange => (StatusCode::UNPROCESSABLE_ENTITY, "invalid"),
            Code::Unauthenticated => (StatusCode::UNAUTHORIZED, "unauthenticated"),
            Code::PermissionDenied => (StatusCode::FORBIDDEN, "forbidden"),
            Code::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            Code::AlreadyExists => (StatusCode::CONFLICT, "exists"),
            Code::FailedPrecondition | Code::Aborted | Code::Unimplemented => (StatusCode::CONFLICT, "refused"),
            Code::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, "too_many"),
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
            Code::Ok | Code::Unknown | Code::Internal | Code::DataLoss => (StatusCode::INTERNAL_SERVER_ERROR, "failed"),
        };
        Self::new(http, code, status.message())
    }
}

impl From<Problem> for Status {
    fn from(problem: Problem) -> Self {
        Self::new(grpc_code(problem.code), problem.detail)
    }
}

/// The code of gRPC for that of a problem.
pub(super) fn grpc_code(code: &str) -> Code {
    match code {
        "malformed" | "invalid" | "too_large" | "unsupported_media_type" => Code::InvalidArgument,
        "unauthenticated" => Code::Unauthenticated,
        "forbidden" => Code::PermissionDenied,
        "not_found" => Code::NotFound,
        "method_not_allowed" => Code::Unimplemented,
        "too_slow" => Code::DeadlineExceeded,
        "exists" => Code::AlreadyExists,
        "refused" => Code::FailedPrecondition,
        "too_many" => Code::ResourceExhausted,
        "unavailable" => Code::Unavailable,
        _ => Code::Internal,
    }
}

impl From<BrokerError> for Problem {
    fn from(error: BrokerError) -> Self {
        Status::from(error).into()
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = (
            self.status(),
            [(header::CONTENT_TYPE, MEDIA_TYPE)],
            self.to_json() + "\n",
        )
            .into_response();
        let (name, value) = match self.status() {
            StatusCode::UNAUTHORIZED => (header::WWW_AUTHENTICATE, "Bearer"),
            StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => (header::RETRY_AFTER, "1"),
            _ => return response,
        };
        response.headers_mut().insert(name, HeaderValue::from_static(value));
        response
    }
}
