//! XML documents as HTTP clients send them.
//!
//! XMPP allows a subset of XML: UTF-8 without comments and processing instructions. A document is reduced to that
//! subset and then parsed as strictly as a stanza. Document type declarations are refused, so no entity is ever
//! expanded or fetched.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};
pub use heronry_xmpp::xml::are_chars as is_text;
use heronry_xmpp::xml::{Element, Limits, XmlError};

/// Documents nest deeper than stanzas and repeat namespace declarations. The transport limits their size.
const LIMITS: Limits = Limits {
    stanza_bytes_max: usize::MAX,
    depth_max: 64,
    namespace_bytes_max: 256,
    namespaces_max: u16::MAX,
    ..Limits::after_auth()
};

/// Parses a document in the encoding that its byte order mark or declaration names; the default is UTF-8.
///
/// # Errors
/// The document is not namespace-well-formed, has a DTD, or is more than 64 elements deep.
pub fn parse_document(bytes: &[u8]) -> Result<Element, XmlError> {
    parse_text(&decode(bytes)?)
}

/// As [`parse_document`], for text that the transport has decoded: a declared encoding is ignored.
pub fn parse_text(text: &str) -> Result<Element, XmlError> {
    Element::parse(without_comments(text.trim_start_matches('\u{FEFF}'))?, &LIMITS)
}

/// Serializes `root` with an XML declaration.
pub fn write_document(root: &Element) -> String {
    let mut document = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    root.write_str(&mut document, "");
    document.push('\n');
    document
}

/// XML §4.3.3 and appendix F.
fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, XmlError> {
    let encoding = match (Encoding::for_bom(bytes), declared_encoding(bytes)) {
        (Some((encoding, _)), _) => encoding,
        // A declaration that reads as ASCII is not UTF-16, although .NET's string writers say so.
        (None, Some(label)) => Encoding::for_label_no_replacement(label.as_bytes())
            .ok_or(XmlError::UnsupportedEncoding("unknown encoding"))?
            .output_encoding(),
        (None, None) => UTF_8,
    };
    let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
    text.ok_or(XmlError::UnsupportedEncoding(
        "invalid bytes for the document's encoding",
    ))
}

fn declared_encoding(bytes: &[u8]) -> Option<&str> {
    let declaration = bytes.strip_prefix(b"<?xml")?.split(|byte| *byte == b'>').next()?;
    let (_, value) = str::from_utf8(declaration).ok()?.split_once("encoding")?;
    value.split(['"', '\'']).nth(1)
}

/// Removes comments and processing instructions, the declaration among them.
fn without_comments(mut rest: &str) -> Result<String, XmlError> {
    let mut kept = String::with_capacity(rest.len());
    while let Some(start) = rest.find('<') {
        let (text, markup) = rest.split_at(start);
        let length = markup_length(markup).ok_or(XmlError::NotWellFormed("markup does not end"))?;
        kept.push_str(text);
        if !markup.starts_with("<!--") && !markup.starts_with("<?") {
            kept.push_str(&markup[..length]);
        }
        rest = &markup[length..];
    }
    Ok(kept + rest)
}

/// The length of the comment, instruction, CDATA section or tag at the start of `markup`.
fn markup_length(markup: &str) -> Option<usize> {
    for (open, close) in [("<!--", "-->"), ("<?", "?>"), ("<![CDATA[", "]]>")] {
        if let Some(content) = markup.strip_prefix(open) {
            return Some(open.len() + content.find(close)? + close.len());
        }
    }
    Some(markup.find('>')? + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: impl AsRef<[u8]>) -> Result<String, XmlError> {
        parse_document(bytes.as_ref()).map(|root| root.text())
    }

    #[test]
    fn comments_and_instructions_are_skipped_outside_of_cdata() {
        let document = "\u{FEFF}<?xml version='1.0'?>\r\n<!-- <a> --><?style x?>\
            <p:a xmlns:p='urn:p' b='>'>1<!-- ]]> -->2<![CDATA[<!--3--><?4?>]]></p:a><!---->\n";
        assert_eq!(text(document).as_deref(), Ok("12<!--3--><?4?>"));
    }

    #[test]
    fn the_mark_or_the_declaration_names_the_encoding() {
        let units = || "\u{FEFF}<a>°C</a>".encode_utf16();
        for document in [
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
            b"<?xml version='1.0' encoding = \"ISO-8859-1\"?><a>\xB0C</a>".to_vec(),
            "<?xml version='1.0' encoding='utf-16'?><a>°C</a>".into(),
        ] {
            assert_eq!(text(document).as_deref(), Ok("°C"));
        }
    }

    #[test]
    fn broken_documents_and_dtds_are_refused() {
        let deep = "<a>".repeat(65) + &"</a>".repeat(65);
        for document in [
            &b""[..],
            b"<a><!--></a>",
            b"<a <!-- -->/>",
            b"<a>\xB0</a>",
            b"<p:a/>",
            b"<?xml version='1.0' encoding='none'?><a/>",
            b"<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>",
            deep.as_bytes(),
        ] {
            assert!(text(document).is_err(), "{}", document.escape_ascii());
        }
    }
}
