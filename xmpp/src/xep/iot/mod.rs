//! Interfaces of things: sensor data, events, control, the Thing Registry and provisioning, in four generations of
//! namespaces.
//!
//! Each element is one type for all generations: `parse` reads any of them, `to_element` writes the one that is asked
//! for. [`Generation::of`] says which generation and interface a namespace belongs to. What cannot be read is
//! `bad-request`, with a text that names the attribute.

pub mod concentrator;
pub mod control;
pub mod events;
mod field;
pub mod json;
pub mod provisioning;
pub mod registry;
pub mod rights;
pub mod search;
mod selection;
pub mod sensor_data;
pub mod sox;
mod tags;
#[cfg(test)]
mod tests;
pub mod twin;
mod uri;

pub use field::{Field, Quality, Value, ValueType};
pub use selection::{FieldTypes, NodeRef, Selection, TokenKind};
pub use tags::{TagValue, Tags};

use std::str::FromStr;

use crate::jid::{BareJid, Jid};
use crate::stanza::StanzaError;
use crate::xep::data_forms;
use crate::xml::Element;

/// Heronry's own elements: the bridge, twins, data sheets, lists of questions.
pub const NS_HERONRY: &str = "urn:heronry:things:0";

/// A generation of namespaces. The numbers are on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Generation {
    /// `urn:xmpp:iot:…`: XEP-0323 to XEP-0326 and XEP-0347.
    #[default]
    Xep = 0,
    /// `urn:ieee:iot:…`
    Ieee = 1,
    /// `urn:nf:iot:…`
    Nf = 2,
    /// `urn:nfi:iot:…`
    Nfi = 3,
}

/// An interface: what has one namespace in each generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    /// Reading sensors (XEP-0323).
    SensorData,
    /// Subscribing to sensors.
    Events,
    /// Setting parameters (XEP-0325).
    Control,
    /// Nodes behind one address (XEP-0326).
    Concentrator,
    /// The Thing Registry (XEP-0347).
    Registry,
    /// Decision support for devices (XEP-0324).
    Decisions,
    /// Rules of owners. No XEP has them: in that generation the namespace is Heronry's.
    Rules,
    /// Tokens. XEP-0324 has them in the namespace of [`Self::Decisions`].
    Tokens,
    /// Software updates; in no XEP.
    Updates,
    /// Clock synchronization; in no XEP.
    Clock,
    /// Publish and subscribe by position; in no XEP.
    Geo,
}

/// The namespaces of an interface, in the order of [`Generation::ALL`].
macro_rules! namespaces {
    ($xep:literal, $suffix:literal) => {
        [
            $xep,
            concat!("urn:ieee:iot:", $suffix, ":1.0"),
            concat!("urn:nf:iot:", $suffix, ":1.0"),
            concat!("urn:nfi:iot:", $suffix, ":1.0"),
        ]
    };
}

impl Interface {
    const ALL: [Self; 11] = [
        Self::SensorData,
        Self::Events,
        Self::Control,
        Self::Concentrator,
        Self::Registry,
        Self::Decisions,
        Self::Rules,
        Self::Tokens,
        Self::Updates,
        Self::Clock,
        Self::Geo,
    ];
}

impl Generation {
    /// All of them, the oldest first.
    pub const ALL: [Self; 4] = [Self::Xep, Self::Ieee, Self::Nf, Self::Nfi];

    /// `xep`, `ieee`, `nf` or `nfi`.
    pub const fn name(self) -> &'static str {
        ["xep", "ieee", "nf", "nfi"][self as usize]
    }

    /// The generation of that [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|generation| generation.name() == name)
    }

    /// The namespace of an interface; empty when this generation does not have it.
    pub const fn ns(self, interface: Interface) -> &'static str {
        let namespaces = match interface {
            Interface::SensorData => namespaces!("urn:xmpp:iot:sensordata", "sd"),
            Interface::Events => namespaces!("urn:xmpp:iot:events", "events"),
            Interface::Control => namespaces!("urn:xmpp:iot:control", "ctr"),
            Interface::Concentrator => namespaces!("urn:xmpp:iot:concentrators", "concentrator"),
            Interface::Registry => namespaces!("urn:xmpp:iot:discovery", "disco"),
            Interface::Decisions => namespaces!("urn:xmpp:iot:provisioning", "prov:d"),
            Interface::Rules => namespaces!("urn:heronry:things:rules:0", "prov:o"),
            Interface::Tokens => namespaces!("urn:xmpp:iot:provisioning", "prov:t"),
            Interface::Updates => namespaces!("", "swu"),
            Interface::Clock => namespaces!("", "synchronization"),
            Interface::Geo => namespaces!("", "geo"),
        };
        namespaces[self as usize]
    }

    /// The generation and interface that have this namespace.
    pub fn of(ns: &str) -> Option<(Self, Interface)> {
        let mut all = Self::ALL
            .into_iter()
            .flat_map(|generation| Interface::ALL.map(|interface| (generation, interface)));
        all.find(|(generation, interface)| !ns.is_empty() && generation.ns(*interface) == ns)
    }

    /// An empty element of an interface.
    pub fn element(self, interface: Interface, name: &'static str) -> Element {
        Element::new(name, self.ns(interface))
    }

    /// The generation whose names an element uses; in other namespaces they are the XEPs'.
    fn used_by(element: &Element) -> Self {
        Self::of(element.ns()).map_or(Self::Xep, |(generation, _)| generation)
    }

    /// The name in this generation: XEPs have long names, the others short ones.
    const fn word(self, long: &'static str, short: &'static str) -> &'static str {
        match self {
            Self::Xep => long,
            _ => short,
        }
    }
}

/// `bad-request` with a reason.
pub fn malformed(reason: impl Into<Box<str>>) -> StanzaError {
    StanzaError::bad_request().with_text(reason)
}

/// An attribute that must be there.
pub fn required<'a>(element: &'a Element, name: &str) -> Result<&'a str, StanzaError> {
    element.attr(name).ok_or_else(|| missing(element, name))
}

/// The error for an attribute that is not there.
pub fn missing(element: &Element, name: &str) -> StanzaError {
    malformed(format!("<{}/> needs the attribute {name}", element.name()))
}

/// An optional attribute that is a whole number within the range of `T`.
pub fn integer<T: FromStr>(element: &Element, name: &str) -> Result<Option<T>, StanzaError> {
    typed(element, name, "a whole number in its range", |text| text.parse().ok())
}

/// An optional attribute that is a finite number.
pub fn number(element: &Element, name: &str) -> Result<Option<f64>, StanzaError> {
    typed(element, name, "a number", finite)
}

/// An optional attribute that is true or false.
pub fn flag(element: &Element, name: &str) -> Result<Option<bool>, StanzaError> {
    typed(element, name, "true or false", data_forms::boolean)
}

/// An optional attribute that is an address; its resource is ignored (XEP-0324 §3.2.1).
pub fn address(element: &Element, name: &str) -> Result<Option<BareJid>, StanzaError> {
    typed(element, name, "an address", |text| {
        Some(Jid::parse(text).ok()?.to_bare())
    })
}

fn required_address(element: &Element, name: &str) -> Result<BareJid, StanzaError> {
    address(element, name)?.ok_or_else(|| missing(element, name))
}

fn typed<T>(
    element: &Element,
    name: &str,
    expected: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, StanzaError> {
    let wrong = || malformed(format!("{name} of <{}/> is not {expected}", element.name()));
    element
        .attr(name)
        .map(|text| read(text.trim()).ok_or_else(wrong))
        .transpose()
}

/// Adding zero makes one number of `-0` and `0`.
fn finite(text: &str) -> Option<f64> {
    text.trim()
        .parse()
        .ok()
        .filter(|number: &f64| number.is_finite())
        .map(|number| number + 0.0)
}

fn text(element: &Element, name: &str) -> String {
    element.attr(name).unwrap_or_default().to_owned()
}

/// Sets an attribute unless its value is empty.
fn set_text(element: &mut Element, name: &'static str, value: &str) {
    if !value.is_empty() {
        element.set_attr(name, value);
    }
}

/// Sets an attribute whose default is false.
fn set_flag(element: &mut Element, name: &'static str, value: bool) {
    if value {
        element.set_attr(name, "true");
    }
}

/// The children in the element's own namespace; others are extensions.
fn own_children(element: &Element) -> impl Iterator<Item = &Element> {
    element.children().filter(move |child| child.ns() == element.ns())
}

/// An empty element in the namespace of `parent`.
fn child_of(parent: &Element, name: &'static str) -> Element {
    Element::new(name, parent.ns().to_owned())
}

fn unknown(element: &Element) -> StanzaError {
    malformed(format!("<{}/> is not expected here", element.name()))
}

/// A copy of an element in which `rename` has given each element its name, namespace and attributes; `None` keeps them.
fn rewritten(element: &Element, rename: &impl Fn(&Element) -> Option<Element>) -> Element {
    let mut copy = rename(element).unwrap_or_else(|| renamed(element, element.name(), element.ns()));
    for node in element.nodes() {
        match node {
            crate::xml::Node::Element(child) => copy.push_child(rewritten(child, rename)),
            crate::xml::Node::Text(text) => copy.push_text(&**text),
            crate::xml::Node::Verbatim(child) => copy.push_verbatim(child.clone()),
        }
    }
    copy
}

/// An empty element with the attributes of another.
fn renamed(element: &Element, name: &str, ns: &str) -> Element {
    let mut copy = Element::new(name.to_owned(), ns.to_owned());
    for attribute in element.attrs() {
        copy.set_attr_ns(
            attribute.name().to_owned(),
            attribute.ns().to_owned(),
            attribute.value(),
        );
    }
    copy
}
