//! HTTP requests, and the choice of the standard that answers them.

use std::{
    str::FromStr,
    sync::{Arc, OnceLock},
};

use axum::{
    Extension,
    body::Bytes,
    extract::State,
    http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header},
    response::{IntoResponse, Response},
};
use heronry_gateway::{Credentials, Error, Peer, Protocol, Session, server};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::{Result, Service, etsi, invalid, onem2m, remote, tree::Tree};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) body: Bytes,
    /// Decoded segments of the path.
    pub(crate) segments: Vec<String>,
    pub(crate) query: Vec<(String, String)>,
    headers: HeaderMap,
    peer: Peer,
    /// Set when it has logged in.
    session: OnceLock<Session>,
}

/// Why a request failed: the frame's errors, and those that only HTTP resources have.
pub(crate) enum Failure {
    Error(Error),
    MethodNotAllowed,
    UnsupportedMediaType,
    /// The parent cannot have a child of this type.
    InvalidChild,
    /// The AE-ID is registered already.
    AlreadyRegistered,
    /// The target of a subscription has not agreed to it.
    Unverified(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

impl Failure {
    pub(crate) fn to_error(&self) -> Error {
        match self {
            Self::Error(error) => error.clone(),
            Self::MethodNotAllowed => invalid("the resource does not allow this operation"),
            Self::UnsupportedMediaType => invalid("the body must be application/json or application/xml"),
            Self::InvalidChild => invalid("the resource cannot have a child of this type"),
            Self::AlreadyRegistered => invalid("the originator is already registered"),
            Self::Unverified(error) => invalid(format!("the notification target is not verified: {error}")),
        }
    }
}

pub(crate) async fn handle(
    State(service): State<Arc<Service>>,
    Extension(peer): Extension<Peer>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let request = Request {
        method,
        body,
        segments: segments(uri.path()),
        query: server::query(&uri),
        headers,
        peer,
        session: OnceLock::new(),
    };
    // In a task of its own, so that a client that disconnects does not interrupt a change of several steps.
    let task = tokio::spawn(async move { respond(&service, &request).await });
    let mut response = task
        .await
        .unwrap_or_else(|_| StatusCode::SERVICE_UNAVAILABLE.into_response());
    if response.status() == StatusCode::UNAUTHORIZED {
        response.headers_mut().insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static("Basic realm=\"heronry\""),
        );
    }
    response
}

async fn respond(service: &Arc<Service>, request: &Request) -> Response {
    let root = request.segments.first().map_or("", String::as_str);
    if etsi::ROOTS.contains(&root) {
        return counted(service, request, etsi::serve(service, request).await).into_http();
    }
    let result = match root {
        remote::NOTIFY => remote::notified(service, request).await.map(|()| onem2m::Answer::ok()),
        _ => onem2m::serve(service, request).await,
    };
    counted(service, request, result).into_http(request)
}

fn counted<A: From<Failure>>(service: &Service, request: &Request, result: Result<A, Failure>) -> A {
    if let (Err(failure), Some(session)) = (&result, request.session.get()) {
        let asked = format!("oneM2M {} /{}", request.method, request.segments.join("/"));
        session.report_refusal(&asked, &failure.to_error());
    }
    service.gateway.count(
        Protocol::OneM2m,
        result.as_ref().map(drop).map_err(|failure| failure.to_error().kind),
    );
    result.unwrap_or_else(A::from)
}

impl Request {
    /// The resource tree as the requesting account sees it.
    pub(crate) async fn login(&self, service: &Arc<Service>) -> Result<Tree> {
        let session = service
            .gateway
            .login_by(
                Protocol::OneM2m,
                &Credentials::from_headers(&self.headers)?,
                Some(self.peer.0),
            )
            .await?;
        self.session.get_or_init(|| session.clone());
        Ok(Tree::new(service.clone(), session))
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub(crate) fn parameters(&self, name: &str) -> impl Iterator<Item = &str> {
        self.query
            .iter()
            .filter(move |(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        self.parameters(name).next().map(|text| number(name, text)).transpose()
    }
}

#[cfg(test)]
impl Request {
    /// A POST of a body to a path with a query.
    pub(crate) fn post(uri: &Uri, content_type: &'static str, body: Vec<u8>) -> Self {
        Self {
            method: Method::POST,
            body: body.into(),
            segments: segments(uri.path()),
            query: server::query(uri),
            headers: HeaderMap::from_iter([(header::CONTENT_TYPE, HeaderValue::from_static(content_type))]),
            peer: Peer([127, 0, 0, 1].into()),
            session: OnceLock::new(),
        }
    }
}

pub(crate) fn number<T: FromStr>(name: &str, text: &str) -> Result<T> {
    text.trim()
        .parse()
        .map_err(|_| invalid(format!("{name} must be a whole number")))
}

pub(crate) fn segments(path: &str) -> Vec<String> {
    let segments = path.split('/').filter(|segment| !segment.is_empty());
    segments
        .map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned())
        .collect()
}

/// Text as one segment of a URL.
pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub(crate) fn escape_path(path: &str) -> String {
    path.split('/').map(escape).collect::<Vec<_>>().join("/")
}

/// Sets a header, unless the text cannot be one.
pub(crate) fn set_header(response: &mut Response, name: &'static str, text: Option<&str>) {
    if let Some(Ok(value)) = text.map(HeaderValue::from_str) {
        response.headers_mut().insert(name, value);
    }
}
