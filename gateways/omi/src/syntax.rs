//! Syntax checks that the O-MI and O-DF parsers share. Elements are matched by local name, which covers all dialects.

use heronry_gateway::{Error, ErrorKind};
use heronry_xmpp::xml::{Element, XmlError};

pub(crate) fn bad_request(text: impl Into<String>) -> Error {
    Error::new(ErrorKind::BadRequest, text.into())
}

pub(crate) fn malformed(error: XmlError) -> Error {
    bad_request(format!("invalid XML: {error}"))
}

/// The children that have one of these names.
pub(crate) fn named<'a>(parent: &'a Element, names: &'a [&str]) -> impl Iterator<Item = &'a Element> {
    parent.children().filter(|child| names.contains(&child.name()))
}

/// Refuses other children, so that a misspelled element is not silently ignored.
pub(crate) fn only(parent: &Element, names: &[&str]) -> Result<(), Error> {
    match parent.children().find(|child| !names.contains(&child.name())) {
        Some(child) => Err(bad_request(format!(
            "<{}> is not allowed in <{}>",
            child.name(),
            parent.name()
        ))),
        None => Ok(()),
    }
}

/// Parses an optional attribute; the error says that it must be `expected`.
pub(crate) fn attribute<T>(
    element: &Element,
    name: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Error> {
    let parse = |text: &str| parse(text.trim()).ok_or_else(|| bad_request(format!("{name} must be {expected}")));
    element.attr(name).map(parse).transpose()
}

/// Sets those attributes that have a value.
pub(crate) fn with_optional<const N: usize>(
    element: Element,
    attributes: [(&'static str, Option<String>); N],
) -> Element {
    attributes
        .into_iter()
        .fold(element, |element, (name, value)| match value {
            Some(value) => element.with_attr(name, value),
            None => element,
        })
}
