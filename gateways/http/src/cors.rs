//! Cross-origin requests. The API has no cookies, so a page can do only what its own token allows.

use axum::{
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};

use crate::Api;

pub(crate) async fn allow(State(api): State<Api>, request: Request, next: Next) -> Response {
    let is_allowed = |origin: &&HeaderValue| {
        api.config
            .origins
            .iter()
            .any(|allowed| allowed == "*" || *origin == allowed)
    };
    let origin = request.headers().get(header::ORIGIN).filter(is_allowed).cloned();
    let response = match preflight(&request) {
        Some(response) => response,
        None => next.run(request).await,
    };
    let shared = origin.map(|origin| {
        [
            (header::ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (header::ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("*")),
        ]
    });
    (shared, [(header::VARY, "origin")], response).into_response()
}

/// The answer to a preflight request, without the allowed origin.
pub(crate) fn preflight(request: &Request) -> Option<Response> {
    let headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, "*"),
        (header::ACCESS_CONTROL_ALLOW_HEADERS, "*, authorization"),
        (header::ACCESS_CONTROL_MAX_AGE, "600"),
    ];
    let is_preflight =
        request.method() == Method::OPTIONS && request.headers().contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
    is_preflight.then(|| (StatusCode::NO_CONTENT, headers).into_response())
}
