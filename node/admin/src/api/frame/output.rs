//! Outputs of handlers that are written at once.

use axum::{
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use schemars::JsonSchema;
use serde::Serialize;

use super::{Json, Problem, description::Described, input::JSON};

/// What a handler returns when it succeeds.
pub(crate) trait Output: Send + 'static {
    /// Whether it is written while it is made.
    const IS_STREAM: bool = false;
    /// Whether JSON says all of it, so that gRPC can carry it.
    const IS_JSON: bool = true;

    fn describe(described: &mut Described<'_>);

    fn respond(self) -> Result<Response, Problem>;
}

/// 201, with what has been made.
pub(crate) struct Created<T>(pub(crate) T);

/// 202: the work has begun.
pub(crate) struct Accepted<T>(pub(crate) T);

/// An output with further headers, such as a cookie.
pub(crate) struct WithHeaders<O>(pub(crate) HeaderMap, pub(crate) O);

/// 303 to a URL.
pub(crate) struct Redirect(pub(crate) String);

pub(super) fn json(status: StatusCode, value: &impl Serialize) -> Result<Response, Problem> {
    written(status, serde_json::to_string(value))
}

fn written(status: StatusCode, text: serde_json::Result<String>) -> Result<Response, Problem> {
    let text = text.map_err(|error| Problem::failed(error.to_string()))?;
    Ok((status, [(header::CONTENT_TYPE, JSON)], text + "\n").into_response())
}

macro_rules! json_with {
    ($Output:ident, $status:ident) => {
        impl<T: Serialize + JsonSchema + Send + 'static> Output for $Output<T> {
            fn describe(described: &mut Described<'_>) {
                described.answer::<T>(StatusCode::$status);
            }

            fn respond(self) -> Result<Response, Problem> {
                json(StatusCode::$status, &self.0)
            }
        }
    };
}

json_with!(Json, OK);
json_with!(Created, CREATED);
json_with!(Accepted, ACCEPTED);

impl Output for () {
    fn describe(described: &mut Described<'_>) {
        described.empty_answer(StatusCode::NO_CONTENT);
    }

    fn respond(self) -> Result<Response, Problem> {
        Ok(StatusCode::NO_CONTENT.into_response())
    }
}

impl<O: Output> Output for WithHeaders<O> {
    const IS_STREAM: bool = O::IS_STREAM;
    const IS_JSON: bool = false;

    fn describe(described: &mut Described<'_>) {
        O::describe(described);
    }

    fn respond(self) -> Result<Response, Problem> {
        let mut response = self.1.respond()?;
        response.headers_mut().extend(self.0);
        Ok(response)
    }
}

impl Output for Redirect {
    const IS_JSON: bool = false;

    fn describe(described: &mut Described<'_>) {
        described.empty_answer(StatusCode::SEE_OTHER);
    }

    fn respond(self) -> Result<Response, Problem> {
        Ok((StatusCode::SEE_OTHER, [(header::LOCATION, self.0)]).into_response())
    }
}
