//! An element as somebody wrote it, that can stand anywhere.

use super::reader::{Event, Reader};
use super::{XmlError, escape_attr};

/// An element whose prefixes, order of attributes, references and white space are its writer's: text that is signed is
/// still that text. Declarations of namespaces that stood outside of it and that it uses are added to its start tag,
/// and nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verbatim {
    xml: Box<str>,
}

impl Verbatim {
    /// XML that [`xml`](Self::xml) has said. Whether it is an element is not checked again.
    pub fn known(xml: &str) -> Self {
        Self { xml: xml.into() }
    }

    /// The element as a document of its own.
    pub fn xml(&self) -> &str {
        &self.xml
    }

    /// Reads the element whose start tag `reader` has just passed, up to its end.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, XmlError> {
        const CUT: XmlError = XmlError::NotWellFormed("element does not end");
        let written = match reader.prefix() {
            "" => reader.name(),
            prefix => prefix,
        };
        let begin = reader.offset_of(written).ok_or(CUT)? - 1;
        let name_end = reader.offset_of(reader.name()).ok_or(CUT)? + reader.name().len();
        let (depth, outside) = (reader.depth(), reader.outside());
        let mut missing: Vec<(String, String)> = Vec::new();
        // How deep the element is that declares another default namespace, while it is open.
        let mut covered = None;
        loop {
            if covered.is_none() && reader.declarations().iter().any(|declared| declared.prefix.is_empty()) {
                covered = Some(reader.depth());
            }
            let default = reader.prefix().is_empty() && covered.is_none();
            let default = default.then(|| ("", reader.default_ns(outside)));
            for (prefix, ns) in reader.prefixes_from(outside).chain(default) {
                if !missing.iter().any(|(known, _)| known == prefix) {
                    missing.push((prefix.to_owned(), ns.to_owned()));
                }
            }
            loop {
                match reader.next()? {
                    Event::Start => break,
                    Event::End if reader.depth() < depth => {
                        let start = reader.source(begin..name_end).ok_or(CUT)?;
                        let rest = reader.source(name_end..reader.position()).ok_or(CUT)?;
                        return Ok(Self::with(start, &missing, rest));
                    }
                    Event::End => {
                        covered.take_if(|covered| *covered > reader.depth());
                    }
                    Event::Text(_) | Event::Char(_) => {}
                    Event::Eof => return Err(CUT),
                }
            }
        }
    }

    fn with(start: &str, missing: &[(String, String)], rest: &str) -> Self {
        let mut xml = String::with_capacity(start.len() + rest.len() + 64 * missing.len());
        xml.push_str(start);
        for (prefix, ns) in missing {
            xml.push_str(" xmlns");
            if !prefix.is_empty() {
                xml.push(':');
                xml.push_str(prefix);
            }
            xml.push_str("='");
            escape_attr(ns, &mut xml);
            xml.push('\'');
        }
        xml.push_str(rest);
        Self { xml: xml.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Element, Limits, Node, StreamPrefixes};

    /// What is kept of the child of the child of an element.
    fn kept(xml: &str) -> String {
        let is_item = |element: &Element| element.name() == "item";
        let scope = StreamPrefixes::client();
        let read = Element::parse_keeping(xml, &Limits::after_auth(), &scope, is_item).expect("well-formed");
        let item = read.children().next().expect("an item");
        let [Node::Verbatim(kept)] = item.nodes() else {
            panic!("{item:?}")
        };
        // It means what it meant.
        let alone = Element::parse(kept.xml(), &Limits::trusted()).expect("a document");
        let tree = Element::parse_in(xml, &Limits::after_auth(), &scope).expect("well-formed");
        assert_eq!(
            tree.children().next().and_then(|item| item.children().next()),
            Some(&alone)
        );
        kept.xml().to_owned()
    }

    #[test]
    fn what_needs_nothing_from_outside_is_as_it_was_written() {
        for payload in [
            "<e xmlns='urn:e'/>",
            "<e  b=\"1\"\ta='&#x31;' xmlns='urn:e' ><c>a &gt; b</c >\r\n<d/></e>",
            "<p:e xmlns:p='urn:e' p:a='1'><p:c/></p:e>",
            "<p:e xmlns:p='urn:e'><c xmlns=''><d/></c></p:e>",
        ] {
            assert_eq!(
                kept(&format!(
                    "<publish xmlns='urn:p' xmlns:q='urn:q'><item>{payload}</item></publish>"
                )),
                payload
            );
        }
    }

    #[test]
    fn what_was_declared_outside_is_declared_again() {
        for (payload, expected) in [
            ("<q:e/>", "<q:e xmlns:q='urn:q'/>"),
            ("<e a='1'/>", "<e xmlns='urn:p' a='1'/>"),
            (
                "<e xmlns='urn:e'><c q:a='1'/></e>",
                "<e xmlns:q='urn:q' xmlns='urn:e'><c q:a='1'/></e>",
            ),
            (
                "<q:e xmlns:q='urn:e'><c/></q:e>",
                "<q:e xmlns='urn:p' xmlns:q='urn:e'><c/></q:e>",
            ),
            (
                "<q:e><c xmlns='urn:c'/><d/><f xmlns:q='urn:f'><q:g/></f></q:e>",
                "<q:e xmlns:q='urn:q' xmlns='urn:p'><c xmlns='urn:c'/><d/><f xmlns:q='urn:f'><q:g/></f></q:e>",
            ),
        ] {
            let xml = format!("<publish xmlns='urn:p' xmlns:q='urn:q'><item>{payload}</item></publish>");
            assert_eq!(kept(&xml), expected);
        }
    }
}
