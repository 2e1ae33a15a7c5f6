//! Framed streams: WebSocket (RFC 7395) and BOSH (XEP-0206) carry the elements of a stream without the
//! `<stream:stream>` around them.
//!
//! Negotiation and sessions know RFC 6120's form only. This module cuts that form into [`Piece`]s, and makes its header
//! from the attributes of `<open/>` or `<body/>`.

use super::header::CLOSE;
use crate::xml::{self, CLIENT, Frame, Framer, Limits, OpenTag, STREAM, XmlError, escape_attr};

/// A top-level part of a stream that this implementation has written.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// The stream header.
    Open(Box<OpenTag>),
    /// A stanza or another element; [`write_standalone`] declares its namespaces.
    Element(&'a [u8]),
    /// `<stream:error/>`; [`Self::Close`] follows.
    Error(&'a [u8]),
    /// White space (RFC 6120 §4.6.1).
    KeepAlive,
    /// The end of the stream.
    Close,
}

impl<'a> Piece<'a> {
    /// Takes the first piece from `stream`; `None` when that is empty.
    ///
    /// # Errors
    /// `stream` does not begin with a complete piece.
    pub fn take(stream: &mut &'a [u8]) -> Result<Option<Self>, XmlError> {
        let limits = Limits::trusted();
        let piece = match *stream {
            [] => return Ok(None),
            [b' ', rest @ ..] => {
                *stream = rest;
                Self::KeepAlive
            }
            [b'<', b'?', ..] => match Framer::new().next(stream, &limits)? {
                Some(Frame::Open(header)) => Self::Open(Box::new(xml::open::parse(&header, &limits)?)),
                _ => return Err(XmlError::NotWellFormed("incomplete stream header")),
            },
            all if all.starts_with(CLOSE.as_bytes()) => {
                *stream = &all[CLOSE.len()..];
                Self::Close
            }
            _ => match xml::take_element(stream, &limits)? {
                error if name(error) == b"stream:error" => Self::Error(error),
                element => Self::Element(element),
            },
        };
        Ok(Some(piece))
    }
}

/// Appends a top-level element with the namespace that the stream header would have declared for it (RFC 7395 §3.3.3).
pub fn write_standalone(element: &[u8], out: &mut Vec<u8>) {
    let declaration = match name(element).starts_with(b"stream:") {
        true => ("xmlns:stream", STREAM),
        false => ("xmlns", CLIENT),
    };
    write_with_defaults(element, [declaration], out);
}

/// Appends an element, with those of `attributes` that its start tag lacks.
pub(crate) fn write_with_defaults<'a>(
    element: &[u8],
    attributes: impl IntoIterator<Item = (&'a str, &'a str)>,
    out: &mut Vec<u8>,
) {
    let (start, rest) = element.split_at((name(element).len() + 1).min(element.len()));
    out.extend_from_slice(start);
    for (name, value) in attributes.into_iter().filter(|(name, _)| !has_attribute(rest, name)) {
        out.push(b' ');
        out.extend_from_slice(name.as_bytes());
        out.extend_from_slice(b"='");
        xml::escape_attr_bytes(value, out);
        out.push(b'\'');
    }
    out.extend_from_slice(rest);
}

/// The stream header of a client (RFC 6120 §4.7), with the values that `attribute` has for its attribute names.
pub(crate) fn client_header<'a>(attribute: impl Fn(&str) -> Option<&'a str>) -> String {
    let mut header = format!("<stream:stream xmlns='{CLIENT}' xmlns:stream='{STREAM}'");
    for name in ["to", "from", "version", "xml:lang"] {
        write_attribute(name, attribute(name), &mut header);
    }
    header + ">"
}

/// Appends ` name='value'` when there is a value.
pub(crate) fn write_attribute(name: &str, value: Option<&str>, out: &mut String) {
    if let Some(value) = value {
        out.extend([" ", name, "='"]);
        escape_attr(value, out);
        out.push('\'');
    }
}

/// The qualified name in the start tag with which `element` begins.
pub(crate) fn name(element: &[u8]) -> &[u8] {
    let ends = |byte: &u8| byte.is_ascii_whitespace() || matches!(byte, b'/' | b'>');
    let tag = element.get(1..).unwrap_or_default();
    tag.split(ends).next().unwrap_or_default()
}

/// `document` without its XML declaration and the white space around its root.
pub(crate) fn root(document: &[u8]) -> &[u8] {
    let document = document.trim_ascii();
    let declared = document.strip_prefix(b"<?xml ");
    let after = declared.and_then(|rest| rest.get(memchr::memmem::find(rest, b"?>")? + 2..));
    after.unwrap_or(document).trim_ascii_start()
}

/// Whether the start tag that continues with `rest` has an attribute of this name.
fn has_attribute(mut rest: &[u8], wanted: &str) -> bool {
    while let Some(at) = memchr::memchr3(b'\'', b'"', b'>', rest).filter(|at| rest[*at] != b'>') {
        let name = rest[..at].trim_ascii().strip_suffix(b"=").unwrap_or_default();
        if name.trim_ascii_end() == wanted.as_bytes() {
            return true;
        }
        let value = &rest[at + 1..];
        rest = memchr::memchr(rest[at], value).map_or(&[], |end| &value[end + 1..]);
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standalone(element: &str) -> String {
        let mut out = Vec::new();
        write_standalone(element.as_bytes(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_namespace_is_declared_once() {
        assert_eq!(standalone("<presence/>"), "<presence xmlns='jabber:client'/>");
        assert_eq!(standalone("<a h='>' xmlns = 'x'/>"), "<a h='>' xmlns = 'x'/>");
        assert_eq!(
            standalone("<iq id=\" xmlns='x'\"><q xmlns='y'/></iq>"),
            "<iq xmlns='jabber:client' id=\" xmlns='x'\"><q xmlns='y'/></iq>"
        );
        assert_eq!(
            standalone("<stream:features/>"),
            format!("<stream:features xmlns:stream='{STREAM}'/>")
        );
    }

    #[test]
    fn markup_in_a_stanza_does_not_cut_it() {
        let message = "<message><![CDATA[</message></stream:stream>]]></message>";
        let text = format!("{message} <stream:error/>{CLOSE}");
        let mut stream = text.as_bytes();
        let pieces: Vec<_> = std::iter::from_fn(|| Piece::take(&mut stream).unwrap()).collect();
        let expected = [
            Piece::Element(message.as_bytes()),
            Piece::KeepAlive,
            Piece::Error(b"<stream:error/>"),
            Piece::Close,
        ];
        assert_eq!(pieces, expected);
    }
}
