//! Things in JSON, the same in every gateway: what an [`owner`] or another caller asks, and what a [`device`] says and
//! hears. All state is in the broker, so each request may reach another process.

pub mod commands;
pub mod device;
pub mod owner;
mod rules;

use heronry_client::{
    Request, RequestError,
    jid::{BareJid, Jid},
    stanza::Condition,
    xml::Element,
};
use heronry_xmpp::{xep::iot::json, xml::are_chars};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use crate::{Error, ErrorKind, Session};

/// Bounds that keep a request within the broker's limits for a stanza.
const TEXT_BYTES_MAX: usize = 16 << 10;
const NAMES_MAX: usize = 256;

/// A JID; a name without `@` is an account of the caller's domain.
///
/// # Errors
/// `BadRequest` when it is neither.
pub fn address(session: &Session, text: &str) -> Result<Jid, Error> {
    let (bare, resource) = text.split_at(text.find('/').unwrap_or(text.len()));
    let parsed = match bare.contains('@') {
        true => Jid::parse(text),
        false => Jid::parse(&format!("{bare}@{}{resource}", session.account().domain())),
    };
    parsed.map_err(|error| invalid(format!("the address is not a JID: {error}")))
}

/// A body, which is one JSON object. An empty one is `{}`.
fn object(body: &[u8]) -> Result<Map<String, Json>, Error> {
    json::object(if body.is_empty() { b"{}" } else { body }).map_err(|error| Error::from(&error))
}

/// A body with the members of `T`.
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    let parsed = serde_json::from_value(object(body)?.into());
    parsed.map_err(|error| invalid(format!("the body is not the expected JSON: {error}")))
}

/// The element with a body as its text.
fn with_document(element: Element, body: &[u8]) -> Result<Element, Error> {
    let text = Json::from(object(body)?).to_string();
    match are_chars(&text) {
        true => Ok(element.with_text(text)),
        false => Err(invalid("a name or a text has a control character")),
    }
}

/// Sends the things service or a twin a request whose result has a JSON document as its text, or none.
async fn ask(session: &Session, to: Option<BareJid>, request: Request) -> Result<Option<Json>, Error> {
    let to = to.ok_or_else(|| Error::new(ErrorKind::Unsupported, "the domain cannot have things"))?;
    let result = match session.client().request(request.to(&to)).await {
        // The service says this of every request that is beyond a limit.
        Err(RequestError::Refused(error)) if error.condition == Condition::PolicyViolation => {
            return Err(Error::new(ErrorKind::TooLarge, Error::from(&*error).text));
        }
        result => result?,
    };
    let document = result.map(|result| serde_json::from_str(&result.text()));
    Ok(document.transpose().map_err(|_| RequestError::Malformed)?)
}

/// Refuses texts that would not fit into a stanza.
fn check(texts: &[impl AsRef<str>]) -> Result<(), Error> {
    let bytes: usize = texts.iter().map(|text| text.as_ref().len()).sum();
    if texts.len() > NAMES_MAX || bytes > TEXT_BYTES_MAX || !texts.iter().all(|text| are_chars(text.as_ref())) {
        return Err(invalid(format!(
            "a request has at most {NAMES_MAX} names, {TEXT_BYTES_MAX} bytes of text, and no control characters"
        )));
    }
    Ok(())
}

fn invalid(text: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadRequest, text)
}
