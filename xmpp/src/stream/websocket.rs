//! Messages of the WebSocket subprotocol (RFC 7395 §3), as a server reads and writes them.

use super::framed::{self, Piece};
use crate::spec::Spec;
use crate::xml::{Element, Frame, Framer, Limits, XmlError};

/// RFC 7395.
pub static SPEC: Spec = Spec {
    document: "RFC 7395",
    title: "An XMPP Subprotocol for WebSocket",
    version: "",
    host_features: &[],
    account_features: &[],
};

/// The value of `Sec-WebSocket-Protocol` (§3.1).
pub const SUBPROTOCOL: &str = "xmpp";

/// The namespace of `<open/>` and `<close/>` (§3.3.2).
pub const NS: &str = "urn:ietf:params:xml:ns:xmpp-framing";

/// Spelt exactly as in §3.6: some clients compare the text.
const CLOSE: &str = r#"<close xmlns="urn:ietf:params:xml:ns:xmpp-framing" />"#;

const NOT_FRAMED: XmlError = XmlError::InvalidNamespace("a WebSocket stream has <open/> and <close/> of RFC 7395");

/// Reads one message of a client; `None` for white space. `framer` keeps track of whether the stream is open.
///
/// # Errors
/// What the stream ends with: the message is not exactly one element (§3.3.3), is beyond `limits`, or is no header
/// where one is due (§3.4).
pub fn read(message: &[u8], framer: &mut Framer, limits: &Limits) -> Result<Option<Frame>, XmlError> {
    let mut root = framed::root(message);
    if root.is_empty() {
        return Ok(None);
    }
    let local_name = framed::name(root).rsplit(|byte| *byte == b':').next();
    if let Some(b"open" | b"close") = local_name {
        let element = Element::parse(root, limits)?;
        return match (element.ns(), element.name()) {
            (NS, "open") => framer.next(&mut framed::client_header(|name| element.attr(name)).as_bytes(), limits),
            (NS, _) => Ok(Some(Frame::Close)),
            _ => Err(NOT_FRAMED),
        };
    }
    match framer.next(&mut root, limits)? {
        Some(element @ Frame::Element(_)) if root.is_empty() => Ok(Some(element)),
        Some(Frame::Open(_) | Frame::Close) => Err(NOT_FRAMED),
        _ => Err(XmlError::NotWellFormed("a WebSocket message is exactly one element")),
    }
}

/// Appends the message for a piece of the server's stream. White space has none (§3.8).
pub fn write(piece: &Piece<'_>, out: &mut Vec<u8>) {
    match piece {
        Piece::Open(header) => {
            let mut open = format!("<open xmlns='{NS}'");
            for (name, value) in [
                ("from", &header.from),
                ("to", &header.to),
                ("id", &header.id),
                ("version", &header.version),
                ("xml:lang", &header.lang),
            ] {
                framed::write_attribute(name, value.as_deref(), &mut open);
            }
            out.extend_from_slice((open + "/>").as_bytes());
        }
        Piece::Element(element) | Piece::Error(element) => framed::write_standalone(element, out),
        Piece::KeepAlive => {}
        Piece::Close => out.extend_from_slice(CLOSE.as_bytes()),
    }
}
