//! Payloads and values, as gateways see pubsub items.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use heronry_client::{pubsub::Item, xml::Element};
use heronry_xmpp::{xep::payload, xml::are_chars};

use crate::{Error, ErrorKind, Limits, Position};

/// What a stanza may have around a payload.
const ENVELOPE_BYTES: usize = 8 << 10;

/// Bytes with their media type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    /// The content.
    pub bytes: Bytes,
    /// Its media type, if the sender named one.
    pub content_type: Option<String>,
    /// Names and values of the application; MQTT's user properties.
    pub properties: Vec<(String, String)>,
}

/// A payload that was published to a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The topic's name.
    pub topic: String,
    /// The item's id.
    pub id: String,
    /// What was published.
    pub payload: Payload,
    /// Who published it, if the topic says so.
    pub publisher: Option<String>,
    /// When it was published; in a subscription, when it arrived.
    pub time: Option<SystemTime>,
    /// In a subscription: where to resume without missing a later value.
    pub position: Option<Position>,
}

impl Payload {
    /// Bytes, with a media type or without.
    pub fn new(bytes: impl Into<Bytes>, content_type: Option<&str>) -> Self {
        Self {
            bytes: bytes.into(),
            content_type: content_type.map(str::to_owned),
            properties: Vec::new(),
        }
    }

    /// Text without a media type.
    pub fn text(text: impl Into<String>) -> Self {
        Self::new(text.into(), None)
    }

    /// The content, if it is UTF-8 that XML can carry.
    pub fn as_text(&self) -> Option<&str> {
        std::str::from_utf8(&self.bytes).ok().filter(|text| are_chars(text))
    }

    /// The sender's media type, or one for text or bytes.
    pub fn content_type_or_default(&self) -> &str {
        self.content_type.as_deref().unwrap_or_else(|| match self.as_text() {
            Some(_) => "text/plain; charset=utf-8",
            None => "application/octet-stream",
        })
    }

    /// The content of any item; XML of other applications is `application/xml`.
    pub fn from_element(element: &Element) -> Self {
        let read = payload::Payload::from_element(element);
        Self {
            bytes: read.bytes,
            content_type: read.media_type,
            properties: read.properties,
        }
    }

    pub(crate) fn to_element(&self, retain: bool, expiry: Option<Duration>, limits: &Limits) -> Result<Element, Error> {
        if self.bytes.len() > limits.payload_bytes_max {
            let bound = Error::payload_too_large(limits.payload_bytes_max).text;
            return Err(Error::new(
                ErrorKind::TooLarge,
                format!("{} bytes, but {bound}", self.bytes.len()),
            ));
        }
        let mut element = payload::Payload {
            retain,
            expiry: expiry.map(|expiry| expiry.as_millis().div_ceil(1000).try_into().unwrap_or(u32::MAX)),
            properties: self.properties.clone(),
            ..payload::Payload::new(self.bytes.clone(), self.content_type.as_deref())
        }
        .to_element();
        if retain && self.bytes.is_empty() {
            // A value of no bytes, and no deletion.
            element.set_attr("encoding", "base64");
        }
        check_size(element.to_bytes().len(), limits.stanza_bytes_max)?;
        Ok(element)
    }
}

impl Value {
    pub(crate) fn of(topic: &str, item: Item, time: Option<SystemTime>) -> Self {
        Self {
            topic: topic.to_owned(),
            id: item.id,
            payload: item.payload.as_ref().map(Payload::from_element).unwrap_or_default(),
            publisher: item.publisher,
            time,
            position: None,
        }
    }
}

/// How long the value of a `<payload/>` lasts from its publication.
pub(crate) fn expiry(element: &Element) -> Option<Duration> {
    let seconds = element.attr("expiry").filter(|_| element.is("payload", payload::NS))?;
    Some(Duration::from_secs(seconds.parse::<u32>().ok()?.max(1).into()))
}

/// A stanza beyond the broker's limit would end the session that all requests of the account share.
pub(crate) fn check_size(xml_bytes: usize, stanza_bytes_max: usize) -> Result<(), Error> {
    let max = stanza_bytes_max.saturating_sub(ENVELOPE_BYTES);
    if xml_bytes > max {
        let text = format!("{xml_bytes} bytes, but a payload as XML has at most {max} bytes (limits.stanza_bytes_max)");
        return Err(Error::new(ErrorKind::TooLarge, text));
    }
    Ok(())
}
