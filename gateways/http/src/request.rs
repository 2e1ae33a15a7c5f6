//! The parts of a request: who asks, the query, the body.

use std::{
    str::FromStr,
    sync::{Arc, OnceLock},
};

use axum::{
    extract::FromRequestParts,
    http::{HeaderMap, Method, Uri, header::CONTENT_TYPE, request::Parts},
};
use bytes::Bytes;
pub(crate) use heronry_gateway::things::address;
use heronry_gateway::{Credentials, Payload, Peer, Session, server};
use heronry_xmpp::xep::{iot::json::trimmed, security_labels};
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::{
    Api,
    problem::{Answer, Problem},
};

/// For clients that cannot set headers, such as a browser's `EventSource` (RFC 6750 §2.3).
const ACCESS_TOKEN: &str = "access_token";

/// The session of a request's credentials. The broker has accepted that the body is kept without its security label.
pub(crate) struct Caller(pub(crate) Session);

/// The same for a route whose body becomes a [`payload`], which keeps the label.
pub(crate) struct PayloadCaller(pub(crate) Session);

/// An extension of each request, which gets its session when it has logged in.
#[derive(Clone, Default)]
pub(crate) struct LoggedIn(pub(crate) Arc<OnceLock<Session>>);

impl FromRequestParts<Api> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Answer<Self> {
        let PayloadCaller(session) = PayloadCaller::from_request_parts(parts, api).await?;
        if [Method::POST, Method::PUT, Method::PATCH].contains(&parts.method) {
            for label in labels(&parts.headers) {
                session.check_unkept_label(&label).await?;
            }
        }
        Ok(Self(session))
    }
}

impl FromRequestParts<Api> for PayloadCaller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Answer<Self> {
        let credentials = match Query(server::query(&parts.uri)).all(ACCESS_TOKEN).first() {
            Some(token) => Credentials::token(*token),
            None => Credentials::from_headers(&parts.headers)?,
        };
        let peer = parts.extensions.get::<Peer>().map(|peer| peer.0);
        let session = api.gateway.login(&credentials, peer).await?;
        if let Some(LoggedIn(slot)) = parts.extensions.get::<LoggedIn>() {
            slot.get_or_init(|| session.clone());
        }
        Ok(Self(session))
    }
}

pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Refuses parameters that are not `known`: a misspelt one would change the meaning silently.
    pub(crate) fn of(uri: &Uri, known: &[&str]) -> Answer<Self> {
        let mut pairs = server::query(uri);
        let written = uri.query().unwrap_or_default().split('&');
        let topics = written.filter_map(|pair| pair.strip_prefix("topic="));
        for (written, (_, topic)) in topics.zip(pairs.iter_mut().filter(|pair| pair.0 == "topic")) {
            *topic = with_wildcards(topic, written);
        }
        match pairs
            .iter()
            .find(|(name, _)| name != ACCESS_TOKEN && !known.contains(&name.as_str()))
        {
            Some((name, _)) if known.is_empty() => Err(Problem::bad_request(format!("unknown parameter `{name}`"))),
            Some((name, _)) => Err(Problem::bad_request(format!(
                "unknown parameter `{name}`; known are: {}",
                known.join(", ")
            ))),
            None => Ok(Self(pairs)),
        }
    }

    /// Takes any parameter, for a request that has always done so.
    pub(crate) fn open(uri: &Uri) -> Self {
        Self(server::query(uri))
    }

    pub(crate) fn all(&self, name: &str) -> Vec<&str> {
        self.0
            .iter()
            .filter(|pair| pair.0 == name)
            .map(|pair| pair.1.as_str())
            .collect()
    }

    pub(crate) fn get<T: FromStr<Err: std::fmt::Display>>(&self, name: &str) -> Answer<Option<T>> {
        let value = self.all(name).last().map(|value| value.parse()).transpose();
        value.map_err(|error| Problem::bad_request(format!("parameter `{name}`: {error}")))
    }
}

/// A decoded topic, in which a level that was `written` as a bare `+` is the wildcard and no space.
fn with_wildcards(topic: &str, written: &str) -> String {
    if topic.split('/').count() != written.split('/').count() {
        return topic.to_owned();
    }
    let levels = topic.split('/').zip(written.split('/'));
    let levels = levels.map(|(level, written)| if written == "+" { written } else { level });
    levels.collect::<Vec<_>>().join("/")
}

/// A JSON body, whatever its declared type. An empty one is `{}`.
pub(crate) fn json_body<T: DeserializeOwned>(body: &[u8]) -> Answer<T> {
    let body = trimmed(body);
    serde_json::from_slice(if body.is_empty() { b"{}" } else { body })
        .map_err(|error| Problem::bad_request(format!("the body is not the expected JSON: {error}")))
}

/// The header with the name of a payload's security label.
pub(crate) const LABEL_HEADER: &str = "heronry-label";

/// The body as it is, with its security label. One that claims to be JSON has to be.
pub(crate) fn payload(headers: &HeaderMap, body: Bytes) -> Answer<Payload> {
    if headers
        .get("content-encoding")
        .is_some_and(|encoding| encoding != "identity")
    {
        return Err(Problem::bad_request("a body cannot have a Content-Encoding"));
    }
    let content_type = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let essence = content_type
        .and_then(|value| value.split(';').next())
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    if essence == "application/json" || essence.ends_with("+json") {
        json_body::<IgnoredAny>(&body)?;
    }
    // curl and others give this type to any body.
    let mut payload = Payload::new(
        body,
        content_type.filter(|_| essence != "application/x-www-form-urlencoded"),
    );
    for name in labels(headers) {
        payload.properties.push((security_labels::PROPERTY.to_owned(), name));
    }
    Ok(payload)
}

fn labels(headers: &HeaderMap) -> Vec<String> {
    let labels = headers.get_all(LABEL_HEADER).into_iter();
    Vec::from_iter(labels.map(|label| String::from_utf8_lossy(label.as_bytes()).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_body_may_have_a_byte_order_mark_and_end_as_a_c_string() {
        let read = |body: &str| json_body::<Vec<u8>>(body.as_bytes()).ok();
        assert_eq!(read("\u{feff}[1]\0\0"), Some(vec![1]));
        assert_eq!(read("[1]\0[2]"), None);
    }
}
