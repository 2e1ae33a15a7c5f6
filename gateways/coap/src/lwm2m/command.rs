//! Commands for a registered device and their results, as JSON in messages.

use base64::{Engine, prelude::BASE64_STANDARD};
use coap_lite::{CoapOption, Packet, RequestType};
use heronry_gateway::{ErrorKind, Payload};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Path, remote};
use crate::{
    formats,
    message::{Failure, PacketExt},
};

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Operation {
    Read,
    Discover,
    Write,
    Execute,
    Observe,
    Cancel,
}

#[derive(Deserialize)]
struct Fields {
    op: Operation,
    path: String,
    value: Option<Value>,
    base64: Option<String>,
    format: Option<u16>,
}

pub(super) struct Command {
    pub(super) operation: Operation,
    pub(super) path: Path,
    pub(super) request: Packet,
}

impl Command {
    pub(super) fn parse(json: &Value) -> Result<Self, Failure> {
        let fields = Fields::deserialize(json).map_err(|error| invalid(&error.to_string()))?;
        let path = Path::parse(&fields.path).ok_or_else(|| invalid("`path` must look like /3303/0/5700"))?;
        let (method, option, default) = match fields.op {
            Operation::Write if fields.base64.is_some() => {
                (RequestType::Put, CoapOption::ContentFormat, Some(formats::OCTETS))
            }
            Operation::Write => (RequestType::Put, CoapOption::ContentFormat, Some(formats::TEXT)),
            Operation::Execute => (RequestType::Post, CoapOption::ContentFormat, None),
            Operation::Discover => (RequestType::Get, CoapOption::Accept, Some(formats::LINKS)),
            Operation::Read | Operation::Observe | Operation::Cancel => (RequestType::Get, CoapOption::Accept, None),
        };
        let mut request = remote::request(method, &path);
        if method != RequestType::Get {
            request.payload = fields.body()?;
        }
        if let Some(format) = fields.format.map(u32::from).or(default) {
            request = request.with_uint(option, format);
        }
        Ok(Self {
            operation: fields.op,
            path,
            request,
        })
    }
}

impl Fields {
    fn body(&self) -> Result<Vec<u8>, Failure> {
        match (&self.value, &self.base64) {
            (None, Some(encoded)) => BASE64_STANDARD
                .decode(encoded)
                .map_err(|_| invalid("`base64` is not base64")),
            (Some(Value::String(text)), None) => Ok(text.clone().into()),
            (Some(Value::Bool(flag)), None) => Ok(u8::from(*flag).to_string().into()),
            (Some(other), None) => Ok(other.to_string().into()),
            (None, None) if self.op == Operation::Execute => Ok(Vec::new()),
            _ => Err(invalid("give either `value` or `base64`")),
        }
    }
}

/// The result of `command`. It has no `op`, so that it is never taken for a command.
pub(super) fn result(command: &Value, response: &Packet) -> Payload {
    let mut result = json!({ "code": response.header.get_code(), "path": command["path"] });
    if let Some(id) = command.get("id") {
        result["id"] = id.clone();
    }
    if let Some(format) = response.uint(CoapOption::ContentFormat) {
        result["format"] = format.into();
    }
    match str::from_utf8(&response.payload) {
        Ok("") => {}
        Ok(text) => result[if response.class() == 2 { "value" } else { "error" }] = text.into(),
        Err(_) => result["base64"] = BASE64_STANDARD.encode(&response.payload).into(),
    }
    Payload::new(result.to_string(), Some("application/json"))
}

fn invalid(text: &str) -> Failure {
    Failure::of(ErrorKind::BadRequest, text)
}
