//! Elements and words of the namespace `http://uri.etsi.org/m2m`.

use std::time::SystemTime;

use base64::{Engine, prelude::BASE64_STANDARD};
use heronry_gateway::{Payload, xml::write_document};
use heronry_xmpp::xml::Element;

use super::address::singular;
use crate::{
    Result, invalid, printable,
    tree::{Kind, Right},
};

pub(super) const NS: &str = "http://uri.etsi.org/m2m";
const XMLMIME: &str = "http://www.w3.org/2005/05/xmlmime";

pub(super) const FLAGS: [(&str, Right); 5] = [
    ("READ", Right::Retrieve),
    ("WRITE", Right::Update),
    ("DISCOVER", Right::Discover),
    ("DELETE", Right::Delete),
    ("CREATE", Right::Create),
];
pub(super) const MEMBER_TYPES: [(&str, Kind); 3] = [
    ("APPLICATION", Kind::Application),
    ("CONTAINER", Kind::Container),
    ("ACCESS_RIGHT", Kind::Policy),
];

pub(super) fn element(name: &str) -> Element {
    Element::new(name.to_owned(), NS)
}

/// An element that the schemas declare locally, and that therefore has no namespace.
pub(super) fn local(name: &'static str) -> Element {
    Element::new(name, "")
}

pub(super) fn text(name: &str, value: impl ToString) -> Element {
    element(name).with_text(printable(&value.to_string()))
}

pub(super) fn time(name: &str, time: SystemTime) -> Element {
    text(name, humantime::format_rfc3339_millis(time))
}

pub(super) fn references(name: &str, uris: Vec<String>) -> Element {
    element(name).with_children(uris.into_iter().map(|uri| local("reference").with_text(uri)))
}

/// The element of a resource with its ID.
pub(super) fn identified(kind: Kind, id: &str) -> Element {
    let mut resource = element(singular(kind));
    match kind {
        Kind::Base => {}
        Kind::Application => resource.set_attr("appId", id),
        _ => resource.set_attr_ns("id", NS, id),
    }
    resource
}

pub(super) fn id(resource: &Element) -> Option<&str> {
    resource
        .attrs()
        .find(|attribute| matches!(attribute.name(), "id" | "appId"))
        .map(|attribute| attribute.value())
}

/// A child by name. Implementations disagree about which children have the namespace.
pub(super) fn child<'a>(parent: &'a Element, name: &str) -> Option<&'a Element> {
    parent.children().find(|child| child.name() == name)
}

pub(super) fn encode(mut element: Element, payload: &Payload) -> Element {
    element.set_attr_ns("contentType", XMLMIME, printable(payload.content_type_or_default()));
    element.with_text(BASE64_STANDARD.encode(&payload.bytes))
}

pub(super) fn decode(element: &Element) -> Result<Payload> {
    let bytes = BASE64_STANDARD.decode(element.text().replace(char::is_whitespace, ""));
    let bytes = bytes.map_err(|_| invalid(format!("`{}` is not base64", element.name())))?;
    Ok(Payload::new(bytes, element.attr_ns("contentType", XMLMIME)))
}

pub(super) fn document(root: &Element) -> Payload {
    Payload::new(write_document(root), Some("application/xml"))
}
