//! Responses, and their status codes in oneM2M and HTTP (TS-0009).

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use heronry_gateway::{ErrorKind, xml::write_document};
use serde_json::{Value, json};

use super::{RELEASE, xml};
use crate::http::{Failure, Request, set_header};

pub(super) const OK: u16 = 2000;
pub(super) const CREATED: u16 = 2001;
pub(super) const DELETED: u16 = 2002;
pub(super) const UPDATED: u16 = 2004;

pub(crate) struct Answer {
    /// The response status code, `rsc`.
    pub(super) code: u16,
    status: StatusCode,
    pub(super) content: Option<Value>,
    pub(super) location: Option<String>,
    /// Of partial content: the `ofst` at which it continues.
    pub(super) next_offset: Option<usize>,
}

impl Answer {
    pub(super) fn new(code: u16, content: Option<Value>) -> Self {
        let status = if code == CREATED {
            StatusCode::CREATED
        } else {
            StatusCode::OK
        };
        Self {
            code,
            status,
            content,
            location: None,
            next_offset: None,
        }
    }

    pub(crate) fn ok() -> Self {
        Self::new(OK, None)
    }

    pub(crate) fn into_http(self, request: &Request) -> Response {
        let accepted = request
            .header("accept")
            .filter(|accept| *accept != "*/*")
            .or_else(|| request.header("content-type"));
        let (media_type, body) =
            match accepted.is_some_and(|accepted| accepted.contains("xml") && !accepted.contains("json")) {
                true => (
                    "application/xml",
                    self.content
                        .as_ref()
                        .and_then(xml::from_json)
                        .as_ref()
                        .map(write_document),
                ),
                false => ("application/json", self.content.as_ref().map(Value::to_string)),
            };
        let mut response = (self.status, [("content-type", media_type)], body.unwrap_or_default()).into_response();
        set_header(&mut response, "x-m2m-rsc", Some(&self.code.to_string()));
        set_header(&mut response, "x-m2m-ri", request.header("x-m2m-ri"));
        set_header(
            &mut response,
            "x-m2m-rvi",
            request.header("x-m2m-rvi").or(Some(RELEASE)),
        );
        set_header(&mut response, "content-location", self.location.as_deref());
        if let Some(offset) = self.next_offset {
            set_header(&mut response, "x-m2m-cts", Some("1"));
            set_header(&mut response, "x-m2m-cto", Some(&offset.to_string()));
        }
        response
    }
}

impl From<Failure> for Answer {
    fn from(failure: Failure) -> Self {
        let error = failure.to_error();
        let (code, status) = match failure {
            Failure::MethodNotAllowed => (4005, StatusCode::METHOD_NOT_ALLOWED),
            Failure::UnsupportedMediaType => (4015, StatusCode::UNSUPPORTED_MEDIA_TYPE),
            Failure::InvalidChild => (4108, StatusCode::FORBIDDEN),
            Failure::AlreadyRegistered => (4117, StatusCode::FORBIDDEN),
            Failure::Unverified(_) => (5204, StatusCode::INTERNAL_SERVER_ERROR),
            Failure::Error(_) => match error.kind {
                ErrorKind::BadRequest => (4000, error.status()),
                ErrorKind::NotFound => (4004, error.status()),
                ErrorKind::Timeout => (4008, error.status()),
                ErrorKind::Unauthorized | ErrorKind::Forbidden => (4103, error.status()),
                ErrorKind::Conflict => (4105, error.status()),
                ErrorKind::Busy | ErrorKind::Unavailable => (5000, error.status()),
                ErrorKind::Unsupported => (5001, error.status()),
                ErrorKind::TooLarge => (5207, StatusCode::NOT_ACCEPTABLE),
            },
        };
        Self {
            status,
            ..Self::new(code, Some(json!({ "m2m:dbg": error.text })))
        }
    }
}
