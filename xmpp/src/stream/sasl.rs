//! SASL in XML (RFC 6120 §6.4, XEP-0388 §2): how exchange messages travel over a stream.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use zeroize::Zeroizing;

use super::SASL;
use super::header::LANG;
use crate::sasl::{Condition, Failure};
use crate::xep::sasl2;
use crate::xml::{Element, escape_attr, escape_text};

/// How SASL is spoken on a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Profile {
    /// As RFC 6120 §6 has it: a stream begins anew when somebody has authenticated.
    #[default]
    Core,
    /// As XEP-0388 has it: the stream goes on, and more than authentication can be asked for at once.
    Extensible,
}

impl Profile {
    pub(super) const fn ns(self) -> &'static str {
        match self {
            Self::Core => SASL,
            Self::Extensible => sasl2::NS,
        }
    }

    /// The message in a `<challenge/>` or `<response/>`.
    pub(super) fn message(self, element: &Element) -> Result<Option<Zeroizing<Vec<u8>>>, Failure> {
        match self {
            Self::Core => message(element),
            Self::Extensible => data(element).map(Some),
        }
    }
}

/// What is in an element of XEP-0388 (§2.2): an empty one is an empty message. White space should not be there, but is
/// in the document's own examples.
pub(super) fn data(element: &Element) -> Result<Zeroizing<Vec<u8>>, Failure> {
    if element.children().next().is_some() {
        return Err(Failure::malformed("elements where base64 belongs"));
    }
    let text = Zeroizing::new(element.text());
    let text: Zeroizing<String> = Zeroizing::new(text.split_ascii_whitespace().collect());
    let decoded = BASE64.decode(text.as_bytes()).map(Zeroizing::new);
    decoded.map_err(|_| Condition::IncorrectEncoding.into())
}

/// The message in an `<auth/>`, `<challenge/>`, `<response/>` or `<success/>`: none, or one that may be empty ("=").
pub(super) fn message(element: &Element) -> Result<Option<Zeroizing<Vec<u8>>>, Failure> {
    if element.children().next().is_some() {
        return Err(Failure::malformed("elements where base64 belongs"));
    }
    let text = Zeroizing::new(element.text());
    match text.as_str() {
        "" => Ok(None),
        "=" => Ok(Some(Zeroizing::new(Vec::new()))),
        // Padded, canonical, no white space (RFC 6120 §6.3.5).
        text => match BASE64.decode(text) {
            Ok(message) => Ok(Some(Zeroizing::new(message))),
            Err(_) => Err(Condition::IncorrectEncoding.into()),
        },
    }
}

/// Appends `<auth/>`.
pub(super) fn write_auth(mechanism: &str, initial: &[u8], out: &mut String) {
    out.push_str("<auth xmlns='");
    out.push_str(SASL);
    out.push_str("' mechanism='");
    escape_attr(mechanism, out);
    out.push_str("'>");
    push_base64(initial, out);
    out.push_str("</auth>");
}

/// Appends `<challenge/>`, `<response/>` or, of RFC 6120, `<success/>`.
pub(super) fn write(profile: Profile, name: &str, message: Option<&[u8]>, out: &mut String) {
    out.push('<');
    out.push_str(name);
    out.push_str(" xmlns='");
    out.push_str(profile.ns());
    let Some(message) = message else {
        out.push_str("'/>");
        return;
    };
    out.push_str("'>");
    push_base64(message, out);
    out.push_str("</");
    out.push_str(name);
    out.push('>');
}

/// Appends `<failure/>`.
pub(super) fn write_failure(profile: Profile, failure: &Failure, out: &mut String) {
    out.push_str("<failure xmlns='");
    out.push_str(profile.ns());
    out.push_str("'><");
    out.push_str(failure.condition.name());
    if profile == Profile::Extensible {
        // XEP-0388 §2.6.2: the conditions are still RFC 6120's.
        out.push_str(" xmlns='");
        out.push_str(SASL);
        out.push('\'');
    }
    out.push_str("/>");
    if let Some(text) = &failure.text {
        out.push_str("<text xml:lang='");
        out.push_str(LANG);
        out.push_str("'>");
        escape_text(text, out);
        out.push_str("</text>");
    }
    out.push_str("</failure>");
}

/// Reads a received `<failure/>`.
pub(super) fn read_failure(element: &Element) -> Failure {
    let mut failure = Failure::new(Condition::NotAuthorized);
    for child in element.children() {
        match (child.ns(), child.name()) {
            (SASL | sasl2::NS, "text") => failure.text = Some(child.text().into()),
            (SASL, name) => failure.condition = Condition::from_name(name),
            _ => {}
        }
    }
    failure
}

/// The message as an element of XEP-0388 has it.
pub(super) fn element(name: &'static str, message: &[u8]) -> Element {
    Element::new(name, sasl2::NS).with_text(BASE64.encode(message))
}

fn push_base64(message: &[u8], out: &mut String) {
    match message {
        [] => out.push('='),
        _ => BASE64.encode_string(message, out),
    }
}
