//! HTTP responses: refusals, CORS, and the headers that every response has.

use axum::body::Body;
use hyper::{
    StatusCode,
    header::{self, HeaderName, HeaderValue},
};

/// A response of an edge.
pub(crate) type Response = hyper::Response<Body>;

/// Why a request is not served: a status, and a sentence for the client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HttpError(pub(crate) StatusCode, pub(crate) &'static str);

impl From<HttpError> for Response {
    fn from(HttpError(status, sentence): HttpError) -> Self {
        let mut response = document("text/plain; charset=utf-8", format!("{sentence}\n"));
        *response.status_mut() = status;
        if matches!(status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS) {
            set(&mut response, header::RETRY_AFTER, "5");
        }
        response
    }
}

/// A response without a body.
pub(crate) fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

/// Status 200 with a body.
pub(crate) fn document(content_type: &str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    set(&mut response, header::CONTENT_TYPE, content_type);
    response
}

/// Status 405.
pub(crate) fn method_not_allowed(methods: &str) -> Response {
    let mut response = HttpError(StatusCode::METHOD_NOT_ALLOWED, "this method is not allowed here").into();
    set(&mut response, header::ALLOW, methods);
    response
}

/// The answer to a CORS preflight request, without the origin.
pub(crate) fn preflight(methods: &str) -> Response {
    let mut response = empty(StatusCode::OK);
    set(&mut response, header::ACCESS_CONTROL_ALLOW_METHODS, methods);
    set(
        &mut response,
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        "Content-Type, Range",
    );
    set(&mut response, header::ACCESS_CONTROL_MAX_AGE, "86400");
    response
}

/// Sets a header. A value that cannot be one, such as text with a line break, is left out.
pub(crate) fn set(response: &mut Response, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

/// Keeps a browser from running a response as a page of this origin: users choose the content and the type of files and
/// of BOSH responses.
pub(super) fn sandbox(response: &mut Response) {
    let policy = HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'; sandbox");
    let headers = response.headers_mut();
    headers.entry(header::CONTENT_SECURITY_POLICY).or_insert(policy);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
}
