//! Outgoing requests: the parameters and the body of an operation, written as its route wants them.

use axum::{body::Body, extract::Request, http::header};
use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};
use tonic::Status;

use super::{PREFIX, input::JSON};

/// The bound of the parameters as text, which is that of a URI.
pub(super) const TEXT_BYTES_MAX: usize = 64 << 10;

/// The inputs of an operation, at its caller.
#[derive(Default)]
pub(crate) struct Outgoing {
    /// Those of the path and of the query. Null is left out, and an array repeats its name.
    pub(super) parameters: Map<String, Value>,
    pub(super) body: Bytes,
    /// `None`: JSON.
    pub(super) media_type: Option<String>,
}

impl Outgoing {
    /// The request for a method and a path, such as `GET /domains/{domain}`.
    pub(super) fn into_request(mut self, route: &str) -> Result<Request, Status> {
        let (method, path) = route.split_once(' ').expect("a route is a method and a path");
        let segments = path.split('/').map(|segment| {
            let Some(name) = segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) else {
                return Ok(segment.to_owned());
            };
            let value = self.parameters.remove(name).filter(|it| !it.is_null() && *it != "");
            written(
                name,
                &value.ok_or_else(|| Status::invalid_argument(format!("the {name} is missing")))?,
            )
        });
        let mut target = PREFIX.to_owned() + &segments.collect::<Result<Vec<_>, Status>>()?.join("/");
        let mut separator = "?";
        for (name, value) in self.parameters.iter().filter(|(_, value)| !value.is_null()) {
            for value in value
                .as_array()
                .map_or_else(|| std::slice::from_ref(value), Vec::as_slice)
            {
                target.extend([separator, &encoded(name), "=", &written(name, value)?]);
                separator = "&";
                if target.len() > TEXT_BYTES_MAX {
                    return Err(too_long());
                }
            }
        }
        let request = Request::builder().method(method).uri(target);
        let request = request.header(header::CONTENT_TYPE, self.media_type.as_deref().unwrap_or(JSON));
        let unusable = |error| Status::invalid_argument(format!("the request cannot be made: {error}"));
        request.body(Body::from(self.body)).map_err(unusable)
    }
}

/// The refusal of more than [`TEXT_BYTES_MAX`].
pub(super) fn too_long() -> Status {
    Status::invalid_argument(format!("the parameters have more than {TEXT_BYTES_MAX} bytes"))
}

fn written(name: &str, value: &Value) -> Result<String, Status> {
    match value {
        Value::String(text) => Ok(encoded(text)),
        Value::Bool(_) | Value::Number(_) => Ok(encoded(&value.to_string())),
        _ => Err(Status::invalid_argument(format!(
            "{name}: it is no text, number or boolean"
        ))),
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parameters_stay_in_their_places() {
        let target = |parameters: Value| {
            let parameters = serde_json::from_value(parameters).unwrap();
            let request = Outgoing {
                parameters,
                ..Outgoing::default()
            }
            .into_request("GET /a/{name}/b");
            request.ok().map(|request| request.uri().to_string())
        };
        let odd = target(json!({"name": "../?", "if": ["V=1&+", 2], "none": null}));
        assert_eq!(odd.unwrap(), "/api/v1/a/%2E%2E%2F%3F/b?if=V%3D1%26%2B&if=2");
        assert_eq!(target(json!({"name": ""})), None);
        assert_eq!(target(json!({"name": "a", "if": {}})), None);
        assert_eq!(target(json!({"name": "a", "if": vec![1; TEXT_BYTES_MAX]})), None);
    }
}
