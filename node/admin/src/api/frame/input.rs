//! Inputs of handlers: the parts of a request, read as types.

use axum::{
    body::Body,
    http::{StatusCode, header, request::Parts},
};
use bytes::Bytes;
use heronry_node_config::text_file;
use heronry_node_telemetry::metrics::Recorded;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::{Deserializer, Value, de::StrRead};

use super::{Problem, description::Described, fields::Fields};

pub(super) const JSON: &str = "application/json";

/// The media types of a body that is a TOML file.
const TEXT: [&str; 2] = ["application/toml", "text/plain"];

/// A request on its way to a handler.
pub(crate) struct Incoming {
    pub(super) head: Parts,
    pub(super) path: Fields,
    pub(super) query: Fields,
    /// The whole body, unless the operation reads a stream.
    pub(super) body: Bytes,
    /// The body of an operation that does.
    pub(super) stream: Body,
    pub(super) metrics: Recorded,
}

/// An argument of a handler.
pub(crate) trait Input: Sized + Send + 'static {
    /// Whether it is the body while that arrives.
    const IS_STREAM: bool = false;

    fn describe(described: &mut Described<'_>);

    fn read(request: &mut Incoming) -> Result<Self, Problem>;
}

/// Parameters as one struct, without `#[serde(flatten)]`. Its fields that the path has in braces come from there, and the
/// others from the query.
pub(crate) struct Parameters<T>(pub(crate) T);

/// The segments in braces of the path, as a struct with fields of their names.
pub(crate) struct Path<T>(pub(crate) T);

/// The query as a struct, without `#[serde(flatten)]`. A `Vec` takes a name that is repeated.
pub(crate) struct Query<T>(pub(crate) T);

/// As [`Query`], for a request of another party's making: parameters that the struct lacks are ignored.
pub(crate) struct OpenQuery<T>(pub(crate) T);

/// A body of JSON, in a request or an answer. A request's type is a struct with `#[serde(deny_unknown_fields)]`, and no
/// body is read as `{}`.
pub(crate) struct Json<T>(pub(crate) T);

/// A body that is a TOML file, in any encoding that [`text_file`] reads.
pub(crate) struct Text(pub(crate) String);

/// A body that is either.
pub(crate) enum TextOr<T> {
    Text(String),
    Json(T),
}

/// A body that is a CSV file, as it was sent. Browsers name many media types for one, so any is taken.
pub(crate) struct Csv(pub(crate) Bytes);

/// A file of any size and media type, which the handler reads while it arrives.
pub(crate) struct Upload(pub(crate) Body);

/// The head of the request, for its cookies or its peer.
pub(crate) struct Head(pub(crate) Parts);

/// Reads a value of some type, and keeps it.
type ReadJson<'a> =
    dyn FnMut(&mut Deserializer<StrRead<'_>>) -> Result<(), serde_path_to_error::Error<serde_json::Error>> + 'a;

impl Incoming {
    /// Refuses a parameter that no input knows: a misspelt filter must not widen a request.
    pub(super) fn check_all_read(&self) -> Result<(), Problem> {
        let unknown = |(name, _): &(String, String)| Problem::malformed(format!("there is no parameter {name:?} here"));
        self.query.0.first().map(unknown).map_or(Ok(()), Err)
    }

    fn is_of_type(&self, types: &[&str]) -> bool {
        let given = self.head.headers.get(header::CONTENT_TYPE);
        let given = given.and_then(|value| value.to_str().ok()?.split(';').next());
        given.is_some_and(|given| types.iter().any(|known| given.trim().eq_ignore_ascii_case(known)))
    }

    fn text(&self) -> Result<String, Problem> {
        // The body has its bound already, and UTF-16 grows by half at most.
        let text = text_file::decode(&self.body[..], 2 * self.body.len() as u64);
        text.map_err(|error| Problem::malformed(format!("the body cannot be read: {error}")))
    }

    fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        let mut value = None;
        self.read_json(&mut |reader| {
            value = Some(serde_path_to_error::deserialize(reader)?);
            Ok(())
        })?;
        Ok(value.expect("a body that was read has left its value"))
    }

    /// The part of [`Self::json`] that is compiled once.
    fn read_json(&self, read: &mut ReadJson<'_>) -> Result<(), Problem> {
        let text = self.text()?;
        let text = if self.body.is_empty() { "{}" } else { text.trim_start() };
        if !text.starts_with('{') {
            return Err(Problem::malformed("the body is not an object of JSON"));
        }
        let unusable = |error: &dyn std::fmt::Display| Problem::malformed(format!("the body cannot be used: {error}"));
        let mut reader = Deserializer::from_str(text);
        let Err(error) = read(&mut reader) else {
            return reader.end().map_err(|error| unusable(&error));
        };
        let again = with_whole_numbers(text).and_then(|text| read(&mut Deserializer::from_str(&text)).ok());
        again.ok_or_else(|| unusable(&error))
    }
}

/// A body with numbers such as `5.0` as the integers that they are in JSON Schema; `None` if it has none.
fn with_whole_numbers(text: &str) -> Option<String> {
    let mut value: Value = serde_json::from_str(text).ok()?;
    make_whole(&mut value).then(|| value.to_string())
}

/// Tells whether a number has been changed.
fn make_whole(value: &mut Value) -> bool {
    let mut is_changed = false;
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| is_changed |= make_whole(item)),
        Value::Object(members) => members.values_mut().for_each(|item| is_changed |= make_whole(item)),
        Value::Number(number) if number.is_f64() => {
            // A float without a fraction is displayed without a point or an exponent.
            if let Ok(whole) = number.as_f64().unwrap_or(f64::NAN).to_string().parse::<u64>() {
                *number = whole.into();
                is_changed = true;
            }
        }
        _ => {}
    }
    is_changed
}

fn unsupported(wanted: &str) -> Problem {
    let detail = format!("the body needs the header `Content-Type: {wanted}`");
    Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported_media_type", detail)
}

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for Parameters<T> {
    fn describe(described: &mut Described<'_>) {
        described.parameters::<T>();
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        request.query.0.append(&mut request.path.0);
        request.query.take().map(Self)
    }
}

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for Path<T> {
    fn describe(described: &mut Described<'_>) {
        described.parameters::<T>();
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        request.path.take().map(Self)
    }
}

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for Query<T> {
    fn describe(described: &mut Described<'_>) {
        described.parameters::<T>();
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        request.query.take().map(Self)
    }
}

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for OpenQuery<T> {
    fn describe(described: &mut Described<'_>) {
        Query::<T>::describe(described);
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        std::mem::take(&mut request.query).take().map(Self)
    }
}

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for Json<T> {
    fn describe(described: &mut Described<'_>) {
        described.body::<T>(JSON);
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        if !request.body.is_empty() && !request.is_of_type(&[JSON]) {
            return Err(unsupported(JSON));
        }
        request.json().map(Self)
    }
}

impl Input for Text {
    fn describe(described: &mut Described<'_>) {
        for media_type in TEXT {
            described.body::<String>(media_type);
        }
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        if !request.is_of_type(&TEXT) {
            return Err(unsupported(TEXT[0]));
        }
        request.text().map(Self)
    }
}

impl<T: DeserializeOwned + JsonSchema + Send + 'static> Input for TextOr<T> {
    fn describe(described: &mut Described<'_>) {
        Text::describe(described);
        described.body::<T>(JSON);
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        match request.is_of_type(&[JSON]) {
            true => request.json().map(Self::Json),
            false => Text::read(request).map(|Text(text)| Self::Text(text)),
        }
    }
}

impl Input for Csv {
    fn describe(described: &mut Described<'_>) {
        described.body::<String>("text/csv");
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        Ok(Self(request.body.clone()))
    }
}

impl Input for Recorded {
    fn describe(_: &mut Described<'_>) {}

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        Ok(request.metrics.clone())
    }
}

impl Input for Upload {
    const IS_STREAM: bool = true;

    fn describe(described: &mut Described<'_>) {
        described.upload();
    }

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        Ok(Self(std::mem::take(&mut request.stream)))
    }
}

impl Input for Head {
    fn describe(_: &mut Described<'_>) {}

    fn read(request: &mut Incoming) -> Result<Self, Problem> {
        Ok(Self(request.head.clone()))
    }
}
