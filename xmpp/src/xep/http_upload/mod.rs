//! HTTP File Upload (XEP-0363): requests for slots, slots, and errors.

use std::num::IntErrorKind;

use super::data_forms::{Field, Form, Kind};
use super::date_time::{date_time, parse_date_time};
use super::disco::{NS_INFO, NS_ITEMS};
use crate::spec::Spec;
use crate::stanza::{ErrorType, StanzaError};
use crate::xml::Element;

/// The namespace of requests and slots.
pub const NS: &str = "urn:xmpp:http:upload:0";

/// The namespace of purposes (§5).
pub const NS_PURPOSE: &str = "urn:xmpp:http:upload:purpose:0";

/// XEP-0363.
pub static SPEC: Spec = Spec {
    document: "XEP-0363",
    title: "HTTP File Upload",
    version: "1.2.0",
    host_features: &[],
    account_features: &[],
};

/// The longest file name and the longest media type, in bytes: what file systems allow a name.
const NAME_BYTES_MAX: usize = 255;

/// A request for a slot (§4).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRequest {
    /// A name without a path and without control characters.
    pub filename: String,
    /// In bytes, at least 1.
    pub size: u64,
    /// A media type, in printable ASCII.
    pub content_type: Option<String>,
    /// When an ephemeral file must be gone (§5.3), in microseconds since the Unix epoch.
    pub expire_before: Option<u64>,
}

impl SlotRequest {
    /// Reads `<request/>`.
    ///
    /// # Errors
    /// `bad-request`, with the attribute that is wrong; `feature-not-implemented` for a purpose other than `message`
    /// and `ephemeral`.
    pub fn parse(request: &Element) -> Result<Self, StanzaError> {
        let filename = request.attr("filename").filter(|name| is_filename(name));
        let filename =
            filename.ok_or_else(|| invalid("filename must be 1 to 255 bytes, without a path or control characters"))?;
        let size = match request.attr("size").unwrap_or_default().trim().parse::<u64>() {
            Ok(size @ 1..) => size,
            Err(error) if *error.kind() == IntErrorKind::PosOverflow => u64::MAX,
            _ => return Err(invalid("size must be a number of bytes, at least 1")),
        };
        let content_type = request
            .attr("content-type")
            .map(str::trim)
            .filter(|text| !text.is_empty());
        if content_type.is_some_and(|text| !is_media_type(text)) {
            return Err(invalid("content-type must be a media type such as image/jpeg"));
        }
        let purpose = request.children().find(|child| child.ns() == NS_PURPOSE);
        Ok(Self {
            filename: filename.to_owned(),
            size,
            content_type: content_type.map(str::to_owned),
            expire_before: purpose.map_or(Ok(None), expire_before)?,
        })
    }
}

/// `<slot/>` with its two URLs.
pub fn slot(put: &str, get: &str) -> Element {
    let urls = [("put", put), ("get", get)].map(|(method, url)| Element::new(method, NS).with_attr("url", url));
    Element::new("slot", NS).with_children(urls)
}

/// The disco#info of a service that takes files of up to `bytes_max` (§3).
pub fn info(bytes_max: u64) -> Element {
    let identity = Element::new("identity", NS_INFO)
        .with_attr("category", "store")
        .with_attr("type", "file")
        .with_attr("name", "HTTP File Upload");
    let purposes = ["message", "ephemeral"].map(|purpose| format!("{NS_PURPOSE}#{purpose}"));
    let features = [NS_INFO, NS_ITEMS, NS].map(str::to_owned).into_iter().chain(purposes);
    let limit = Form::new(Kind::Result, NS).with(Field::new("max-file-size", bytes_max.to_string()));
    Element::new("query", NS_INFO)
        .with_child(identity)
        .with_children(features.map(|feature| Element::new("feature", NS_INFO).with_attr("var", feature)))
        .with_child(limit.to_element())
}

/// The file is larger than `bytes_max` (§6).
pub fn file_too_large(bytes_max: u64) -> StanzaError {
    let limit = Element::new("max-file-size", NS).with_text(bytes_max.to_string());
    StanzaError::not_acceptable()
        .with_type(ErrorType::Modify)
        .with_text(format!("the file is larger than {bytes_max} bytes"))
        .with_application(Element::new("file-too-large", NS).with_child(limit))
}

/// The quota is used up until `retry_at`, in microseconds since the Unix epoch (§6).
pub fn quota_reached(retry_at: u64) -> StanzaError {
    StanzaError::resource_constraint()
        .with_text("the upload quota is used up")
        .with_application(Element::new("retry", NS).with_attr("stamp", date_time(retry_at)))
}

/// A media type without its parameters, in lower case.
pub fn essence(media_type: &str) -> String {
    media_type
        .split(';')
        .next()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase()
}

fn expire_before(purpose: &Element) -> Result<Option<u64>, StanzaError> {
    match (purpose.name(), purpose.attr("expire-before").and_then(parse_date_time)) {
        ("message", _) => Ok(None),
        ("ephemeral", None) => Err(invalid("expire-before must be a date and time")),
        ("ephemeral", at) => Ok(at),
        _ => Err(StanzaError::feature_not_implemented().with_text("the purposes are message and ephemeral")),
    }
}

fn is_filename(name: &str) -> bool {
    let is_forbidden = |c: char| c.is_control() || matches!(c, '/' | '\\');
    name.len() <= NAME_BYTES_MAX && !matches!(name.trim(), "" | "." | "..") && !name.contains(is_forbidden)
}

fn is_media_type(text: &str) -> bool {
    let is_token =
        |token: &str| !token.is_empty() && token.chars().all(|c| c.is_alphanumeric() || "!#$&^_.+-*".contains(c));
    text.len() <= NAME_BYTES_MAX
        && text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        && essence(text)
            .split_once('/')
            .is_some_and(|(kind, subtype)| is_token(kind) && is_token(subtype))
}

fn invalid(text: &str) -> StanzaError {
    StanzaError::bad_request().with_text(text)
}
