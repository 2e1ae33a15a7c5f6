//! XEP-0258: Security Labels in XMPP, and XEP-0314 for pubsub: how a label is written, and where one may stand.
//!
//! ```xml
//! <securitylabel xmlns='urn:xmpp:sec-label:0'>
//!   <displaymarking>SECRET</displaymarking>
//!   <label><level xmlns='urn:heronry:label:0' name='secret'/></label>
//! </securitylabel>
//! ```
//!
//! A [`<payload/>`](super::payload) has its label as the [`PROPERTY`], which is also MQTT's user property.

use crate::stanza::Stanza;
use crate::xep::payload;
use crate::xml::{Element, Limits};

/// The namespace of `<securitylabel/>`.
pub const NS: &str = "urn:xmpp:sec-label:0";
/// The namespace of `<catalog/>` (§4).
pub const NS_CATALOG: &str = "urn:xmpp:sec-label:catalog:2";
/// The namespace of the labels of RFC 2634.
pub const NS_ESS: &str = "urn:xmpp:sec-label:ess:0";
/// The namespace of the attributes by which items refer to labels (XEP-0314 §5.2).
pub const NS_PUBSUB: &str = "urn:xmpp:sec-label:pubsub:0";
/// The namespace of `<insufficient-clearance/>` (XEP-0314 §6.1.1).
pub const NS_ERRORS: &str = "urn:xmpp:sec-label:pubsub:errors:0";
/// The namespace of `<level/>`, Heronry's own format of labels (§6).
pub const NS_LEVEL: &str = "urn:heronry:label:0";

/// The disco features of an entity that enforces labels (§2, §4).
pub const FEATURES: [&str; 2] = [NS, NS_CATALOG];

/// The property of a payload whose value is the name of its label.
pub const PROPERTY: &str = "security-label";

const ELEMENT: &str = "securitylabel";

/// One way to write a label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Format {
    /// The name of a level.
    Level(String),
    /// An ESS security label in base64, without blanks and padding.
    Ess(String),
}

/// A label in all its equivalent formats, the primary one first. There is none if it has only unknown formats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SecurityLabel(pub Vec<Format>);

impl Format {
    /// An ESS security label, from its base64 as anybody writes it.
    pub fn ess(base64: &str) -> Self {
        Self::Ess(base64.replace(|c: char| c.is_ascii_whitespace() || c == '=', ""))
    }

    fn parse(element: &Element) -> Option<Self> {
        match (element.name(), element.ns()) {
            ("level", NS_LEVEL) => Some(Self::Level(element.attr("name")?.to_owned())),
            ("esssecuritylabel", NS_ESS) => Some(Self::ess(&element.text())),
            _ => None,
        }
    }

    fn to_element(&self) -> Element {
        match self {
            Self::Level(name) => Element::new("level", NS_LEVEL).with_attr("name", name),
            Self::Ess(base64) => {
                let padding = "=".repeat(base64.len().next_multiple_of(4) - base64.len());
                Element::new("esssecuritylabel", NS_ESS).with_text([base64.as_str(), &padding].concat())
            }
        }
    }
}

impl SecurityLabel {
    /// The label with this name in the catalogue of a domain.
    pub fn named(name: &str) -> Self {
        Self(vec![Format::Level(name.to_owned())])
    }

    /// `<securitylabel/>`, with a [`display_marking`] or without.
    pub fn to_element(&self, marking: Option<Element>) -> Element {
        let names = std::iter::once("label").chain(std::iter::repeat("equivalentlabel"));
        let formats = names.zip(&self.0);
        Element::new(ELEMENT, NS)
            .with_children(marking)
            .with_children(formats.map(|(name, format)| Element::new(name, NS).with_child(format.to_element())))
    }

    /// The labels anywhere in a stanza, also in what it forwards. What cannot be read counts as an unknown label.
    pub fn all_in(stanza: &Stanza) -> Vec<Self> {
        if !stanza.mentions(ELEMENT) && !stanza.mentions("property") {
            return Vec::new();
        }
        let root = stanza.root_element();
        root.map_or_else(|_| vec![Self::default()], |root| Self::all_below(&root))
    }

    /// As [`Self::all_in`], for the text of an item that a broker has accepted.
    pub fn all_in_xml(xml: &str) -> Vec<Self> {
        if !xml.contains(ELEMENT) && !xml.contains("property") {
            return Vec::new();
        }
        let root = Element::parse(xml, &Limits::trusted());
        root.map_or_else(|_| vec![Self::default()], |root| Self::all_below(&root))
    }

    fn all_below(root: &Element) -> Vec<Self> {
        let (mut labels, mut open) = (Vec::new(), vec![root]);
        while let Some(element) = open.pop() {
            labels.extend(Self::parse(element));
            open.extend(element.children());
        }
        labels
    }

    /// `None` for another element, and for an empty `<label/>`, which asks for the default (§3).
    fn parse(element: &Element) -> Option<Self> {
        let is_named = |name: &str| name.eq_ignore_ascii_case(PROPERTY);
        if element.is("property", payload::NS) && element.attr("name").is_some_and(is_named) {
            return Some(Self::named(element.attr("value").unwrap_or_default()));
        }
        if !is_label(element) {
            return None;
        }
        let holders = || element.children().filter(|child| !child.is("displaymarking", NS));
        let is_empty = |holder: &Element| holder.children().next().is_none() && holder.text().trim().is_empty();
        let is_default = element.child("label", NS).is_some() && holders().all(is_empty);
        let formats = holders().flat_map(Element::children).filter_map(Format::parse);
        (!is_default).then(|| Self(formats.collect()))
    }
}

/// Whether an element is a `<securitylabel/>`.
pub fn is_label(element: &Element) -> bool {
    element.is(ELEMENT, NS)
}

/// The text that clients show for a label, and its colours as in HTML (§3).
pub fn display_marking(text: &str, color: Option<&str>, background: Option<&str>) -> Element {
    let mut marking = Element::new("displaymarking", NS).with_text(text);
    for (name, value) in [("fgcolor", color), ("bgcolor", background)] {
        if let Some(value) = value {
            marking.set_attr(name, value);
        }
    }
    marking
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stanza::testing::stanza;

    fn found(content: &str) -> Vec<SecurityLabel> {
        SecurityLabel::all_in(&stanza(&format!("<message>{content}</message>")))
    }

    #[test]
    fn a_label_is_found_however_and_wherever_it_is_written() {
        let label = SecurityLabel(vec![Format::ess("MQYC\n AQQGASk="), Format::Level("a".to_owned())]);
        let mut xml = String::new();
        label.to_element(None).write_str(&mut xml, "");
        assert!(xml.contains(">MQYCAQQGASk=<"), "{xml}");
        assert_eq!(found(&format!("<a xmlns='x'><b>{xml}</b></a>")), [label]);
        let escaped = "<p:property xmlns:p='urn:heronry:payload:0' name='security&#45;label' value='a'/>";
        assert_eq!(found(escaped), [SecurityLabel::named("a")]);
        assert_eq!(found("<body>securitylabel</body><property name='security-label'/>"), []);
    }

    #[test]
    fn only_an_empty_label_asks_for_the_default() {
        let found = |content: &str| found(&format!("<securitylabel xmlns='{NS}'>{content}</securitylabel>"));
        assert_eq!(found("<label> </label>"), []);
        for unknown in [
            "",
            "<displaymarking>SECRET</displaymarking>",
            "<label>secret</label>",
            "<label><other xmlns='x'/></label>",
        ] {
            assert_eq!(found(unknown), [SecurityLabel::default()], "{unknown}");
        }
    }
}
