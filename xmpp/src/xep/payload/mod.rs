//! Payloads of other protocols, Heronry's own element: bytes with their media type and properties, in a pubsub item or
//! a message.
//!
//! ```xml
//! <payload xmlns='urn:heronry:payload:0' type='application/json' retain='true'>{"t": 21.5}</payload>
//! <payload xmlns='urn:heronry:payload:0' type='image/png' encoding='base64'>iVBORw==<property name='camera' value='7'/></payload>
//! ```
//!
//! All gateways read and write this element, so a value has the same bytes in every protocol.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;

use crate::stanza::Stanza;
use crate::xep::pubsub::NS_EVENT;
use crate::xml::{Element, Limits, are_chars, escaped_text_len};

/// The namespace of `<payload/>`.
pub const NS: &str = "urn:heronry:payload:0";

/// The item id under which a node's retained value is read (XEP-0060 §12.20). An item that is published with this id is
/// retained.
pub const RETAINED_ITEM: &str = "current";

/// The boolean field of a node configuration or of publish options that makes a new node a topic.
pub const TOPIC_FIELD: &str = "heronry#topic";

/// The default of `limits.payload_bytes_max`.
pub const BYTES_MAX_DEFAULT: usize = 1 << 20;

/// Bytes up to which escaped text stays text, however much the escaping has added.
const ESCAPED_BYTES_MAX: usize = 256 << 10;

/// XEP-0335.
const NS_JSON: &str = "urn:xmpp:json:0";

/// Bytes, and what their sender says about them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    /// The content.
    pub bytes: Bytes,
    /// Its media type, if the sender named one.
    pub media_type: Option<String>,
    /// Whether it replaces the retained value of its node; without bytes it deletes that value.
    pub retain: bool,
    /// Seconds after which it is delivered to no reader.
    pub expiry: Option<u32>,
    /// The topic for a response (MQTT 5 §4.10).
    pub response_topic: Option<String>,
    /// What a response repeats to name its request.
    pub correlation: Option<Bytes>,
    /// Names and values of the application, in order; a name may repeat.
    pub properties: Vec<(String, String)>,
}

impl Payload {
    /// Bytes with a media type or without.
    pub fn new(bytes: impl Into<Bytes>, media_type: Option<&str>) -> Self {
        Self {
            bytes: bytes.into(),
            media_type: media_type.map(str::to_owned),
            ..Self::default()
        }
    }

    /// The content, if it is text that XML can carry.
    pub fn text(&self) -> Option<&str> {
        std::str::from_utf8(&self.bytes).ok().filter(|text| are_chars(text))
    }

    /// The content as [`Self::text`], unless it is long and escaping makes it longer than base64 would.
    fn compact_text(&self) -> Option<&str> {
        let bytes_max = ESCAPED_BYTES_MAX.max(self.bytes.len().div_ceil(3) * 4);
        // No character grows more than sixfold.
        let fits = |text: &&str| text.len() * 6 <= bytes_max || escaped_text_len(text) <= bytes_max;
        self.text().filter(fits)
    }

    /// The media type for protocols that need one: the sender's, or what the bytes are.
    pub fn media_type_or_default(&self) -> &str {
        self.media_type.as_deref().unwrap_or_else(|| match self.text() {
            Some(_) => "text/plain; charset=utf-8",
            None => "application/octet-stream",
        })
    }

    /// The element: text stays text; other bytes, and long text full of markup, become base64.
    /// In attributes U+FFFD replaces the characters that XML does not have.
    pub fn to_element(&self) -> Element {
        let element = Element::new("payload", NS);
        let mut element = match self.compact_text() {
            Some(text) => element.with_text(text),
            None => element
                .with_attr("encoding", "base64")
                .with_text(STANDARD.encode(&self.bytes)),
        };
        for (name, value) in [
            ("type", self.media_type.as_deref().map(printable)),
            ("retain", self.retain.then(|| "true".to_owned())),
            ("expiry", self.expiry.map(|seconds| seconds.to_string())),
            ("response-topic", self.response_topic.as_deref().map(printable)),
            ("correlation", self.correlation.as_ref().map(|id| STANDARD.encode(id))),
        ] {
            if let Some(value) = value {
                element.set_attr(name, value);
            }
        }
        element.with_children(self.properties.iter().map(|(name, value)| {
            Element::new("property", NS)
                .with_attr("name", printable(name))
                .with_attr("value", printable(value))
        }))
    }

    /// Reads a `<payload/>`; `None` for another element, an unknown encoding or a malformed value.
    pub fn parse(element: &Element) -> Option<Self> {
        if !element.is("payload", NS) {
            return None;
        }
        let bytes = match element.attr("encoding") {
            None => element.text().into(),
            Some("base64") => decode(&element.text()).ok()?,
            Some(_) => return None,
        };
        let properties = element.children().filter(|child| child.is("property", NS));
        let properties =
            properties.map(|child| Some((child.attr("name")?.to_owned(), child.attr("value")?.to_owned())));
        Some(Self {
            bytes,
            media_type: element.attr("type").map(str::to_owned),
            retain: matches!(element.attr("retain"), Some("true" | "1")),
            expiry: element.attr("expiry").map(str::parse).transpose().ok()?,
            response_topic: element.attr("response-topic").map(str::to_owned),
            correlation: element.attr("correlation").map(decode).transpose().ok()?,
            properties: properties.collect::<Option<_>>()?,
        })
    }

    /// The payload of any item as bytes: the content of a `<payload/>`, the JSON of XEP-0335, and any other element as
    /// `application/xml`.
    pub fn from_element(element: &Element) -> Self {
        Self::unwrapped(element).unwrap_or_else(|| Self::new(element.to_bytes(), Some("application/xml")))
    }

    /// As [`from_element`](Self::from_element), for the text of an item that a broker has accepted. Other XML keeps its
    /// bytes.
    pub fn from_xml(xml: &str) -> Self {
        let may_be_wrapped = xml.contains(NS) || xml.contains(NS_JSON);
        may_be_wrapped
            .then(|| Self::unwrapped(&Element::parse(xml, &Limits::trusted()).ok()?))
            .flatten()
            .unwrap_or_else(|| Self::new(xml.to_owned(), (!xml.is_empty()).then_some("application/xml")))
    }

    /// The content of a `<payload/>` or the JSON of XEP-0335; `None` for other elements.
    pub fn unwrapped(element: &Element) -> Option<Self> {
        if element.is("json", NS_JSON) {
            return Some(Self::new(element.text(), Some("application/json")));
        }
        Self::parse(element)
    }
}

/// Whether a `<payload/>` that was accepted `age_micros` ago has expired. An expiry of 0 lasts a second.
pub fn has_expired(element: &Element, age_micros: u64) -> bool {
    let expiry = element.attr("expiry").and_then(|seconds| seconds.parse::<u64>().ok());
    element.is("payload", NS) && expiry.is_some_and(|seconds| seconds.max(1) <= age_micros / 1_000_000)
}

/// As [`has_expired`], for the payload of a message, or for all items of a notification.
pub fn message_has_expired(message: &Stanza, age_micros: u64) -> bool {
    let is_over = |root: Element| {
        root.children().any(|child| has_expired(child, age_micros)) || events_have_expired(&root, age_micros)
    };
    message.mentions("expiry") && message.root_element().is_ok_and(is_over)
}

/// Whether an element has elements of notifications, and each of them leads to nothing but expired payloads.
fn events_have_expired(parent: &Element, age_micros: u64) -> bool {
    let mut events = parent.children().filter(|child| child.ns() == NS_EVENT).peekable();
    events.peek().is_some()
        && events.all(|event| {
            event.children().any(|child| has_expired(child, age_micros)) || events_have_expired(event, age_micros)
        })
}

/// Whether a `<payload/>` deletes its topic's value: it is retained and has neither content nor an `encoding`
/// (MQTT 5 §3.3.1.3). With an `encoding` it is a value of no bytes.
pub fn is_deletion(element: &Element) -> bool {
    element.is("payload", NS)
        && matches!(element.attr("retain"), Some("true" | "1"))
        && element.attr("encoding").is_none()
        && element.text().is_empty()
}

fn decode(text: &str) -> Result<Bytes, base64::DecodeError> {
    let compact: String = text.split_ascii_whitespace().collect();
    STANDARD.decode(compact).map(Bytes::from)
}

/// The text with U+FFFD in place of the characters that XML does not have.
pub(super) fn printable(text: &str) -> String {
    text.replace(|c: char| !are_chars(c.encode_utf8(&mut [0; 4])), "\u{FFFD}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn xml(payload: &Payload) -> String {
        String::from_utf8(payload.to_element().to_bytes().to_vec()).expect("XML is text")
    }

    #[test]
    fn text_stays_text_and_other_bytes_become_base64() {
        assert_eq!(
            xml(&Payload::new("1 < 2", None)),
            "<payload xmlns='urn:heronry:payload:0'>1 &lt; 2</payload>"
        );
        assert_eq!(
            xml(&Payload::new(vec![0, 1], Some("a/b"))),
            "<payload xmlns='urn:heronry:payload:0' encoding='base64' type='a/b'>AAE=</payload>"
        );
    }

    #[test]
    fn a_long_payload_grows_by_a_third_at_most() {
        for (byte, is_text) in [(b'a', true), (b'&', false), (b'\r', false), (0, false)] {
            let payload = Payload::new(vec![byte; BYTES_MAX_DEFAULT], None);
            let written = xml(&payload);
            assert!(written.len() < BYTES_MAX_DEFAULT / 3 * 4 + 100);
            assert_eq!(written.contains("base64"), !is_text);
            assert!(Payload::from_xml(&written) == payload);
        }
    }

    #[test]
    fn every_byte_and_property_is_read_back() {
        for bytes in [&b""[..], b" a\r\n\t]]> ", b"\xFF\x00", "\u{FFFE}".as_bytes()] {
            let payload = Payload {
                retain: true,
                expiry: Some(7),
                response_topic: Some("a/'b'".to_owned()),
                correlation: Some(Bytes::from_static(b"\x00")),
                properties: vec![("a".to_owned(), "1\n".to_owned()), ("a".to_owned(), String::new())],
                ..Payload::new(bytes, Some("a/b"))
            };
            assert_eq!(Payload::from_xml(&xml(&payload)), payload);
        }
    }

    #[test]
    fn other_elements_are_json_or_their_own_text() {
        let json = Payload::from_xml("<json xmlns='urn:xmpp:json:0'>[1]</json>");
        assert_eq!(json, Payload::new("[1]", Some("application/json")));
        for other in [
            "<t:a xmlns:t=\"urn:t\" />",
            "<payload xmlns='urn:heronry:payload:0' encoding='base64'>?</payload>",
        ] {
            assert_eq!(Payload::from_xml(other), Payload::new(other, Some("application/xml")));
        }
    }
}
