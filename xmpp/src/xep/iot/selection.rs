//! Selection of nodes, fields and parameters: what reads, subscriptions, decisions and rules have in common.

use super::{Generation, child_of, flag, own_children, required, set_flag, set_text, text};
use crate::stanza::StanzaError;
use crate::xml::Element;

/// A node behind a concentrator (XEP-0326). The default, with an empty id, is the device itself.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct NodeRef {
    /// The node's id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its data source; may be empty.
    #[prost(string, tag = "2")]
    pub source: String,
    /// Its partition, the cache type of the XEPs; may be empty.
    #[prost(string, tag = "3")]
    pub partition: String,
}

impl NodeRef {
    /// A node that has nothing but an id.
    pub fn new(id: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            ..Self::default()
        }
    }

    /// Whether this is the device itself.
    pub fn is_device(&self) -> bool {
        *self == Self::default()
    }

    /// The node that the attributes of an element name.
    pub fn of(element: &Element) -> Self {
        let [id, source, partition] = Self::attributes(Generation::used_by(element)).map(|name| text(element, name));
        Self { id, source, partition }
    }

    /// The element with attributes that name this node.
    pub fn onto(&self, mut element: Element) -> Element {
        let names = Self::attributes(Generation::used_by(&element));
        for (name, value) in names.into_iter().zip([&self.id, &self.source, &self.partition]) {
            set_text(&mut element, name, value);
        }
        element
    }

    pub(super) const fn attributes(generation: Generation) -> [&'static str; 3] {
        match generation {
            Generation::Xep => ["nodeId", "sourceId", "cacheType"],
            _ => ["id", "src", "pt"],
        }
    }
}

/// A set of field types (XEP-0323 §5.6). The bits are on disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FieldTypes(pub u32);

/// By bit. The newer generations do not tell the periods of history apart.
const FIELD_TYPES: [(&str, &str); 14] = [
    ("momentary", "m"),
    ("peak", "p"),
    ("status", "s"),
    ("computed", "c"),
    ("identity", "i"),
    ("historicalSecond", "h"),
    ("historicalMinute", "h"),
    ("historicalHour", "h"),
    ("historicalDay", "h"),
    ("historicalWeek", "h"),
    ("historicalMonth", "h"),
    ("historicalQuarter", "h"),
    ("historicalYear", "h"),
    ("historicalOther", "h"),
];

impl FieldTypes {
    /// Measured at the time of the read.
    pub const MOMENTARY: Self = Self(1);
    /// A maximum or minimum.
    pub const PEAK: Self = Self(1 << 1);
    /// A state of the device.
    pub const STATUS: Self = Self(1 << 2);
    /// Computed, not measured.
    pub const COMPUTED: Self = Self(1 << 3);
    /// Identifies the device.
    pub const IDENTITY: Self = Self(1 << 4);
    /// Stored earlier, in any period.
    pub const HISTORICAL: Self = Self(0x1ff << 5);
    /// All types.
    pub const ALL: Self = Self(0x3fff);

    /// The types of both.
    #[must_use]
    pub const fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The types of either.
    #[must_use]
    pub const fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether there is no type.
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// What a request asks for: one that names no type asks for all.
    #[must_use]
    pub const fn or_all(self) -> Self {
        if self.is_empty() { Self::ALL } else { self }
    }

    pub(super) fn of(element: &Element, generation: Generation) -> Result<Self, StanzaError> {
        let mut types = Self(read_bits(element, &FIELD_TYPES, generation)?);
        for (name, group) in [("all", Self::ALL), ("historical", Self::HISTORICAL)] {
            if flag(element, name)? == Some(true) {
                types = types.or(group);
            }
        }
        Ok(types)
    }

    /// `history` is the XEPs' name for all periods: requests have one, fields say `historicalOther`.
    pub(super) fn write(mut self, element: &mut Element, generation: Generation, history: &'static str) {
        if self.and(Self::HISTORICAL) == Self::HISTORICAL {
            set_flag(element, generation.word(history, "h"), true);
            self.0 &= !Self::HISTORICAL.0;
        }
        write_bits(self.0, element, &FIELD_TYPES, generation);
    }
}

/// Long and short names of boolean attributes, by bit.
type Bits = [(&'static str, &'static str)];

pub(super) fn read_bits(element: &Element, names: &Bits, generation: Generation) -> Result<u32, StanzaError> {
    names.iter().enumerate().try_fold(0, |bits, (bit, (long, short))| {
        Ok(bits | u32::from(flag(element, generation.word(long, short))? == Some(true)) << bit)
    })
}

pub(super) fn write_bits(bits: u32, element: &mut Element, names: &Bits, generation: Generation) {
    for (bit, (long, short)) in names.iter().enumerate() {
        set_flag(element, generation.word(long, short), bits >> bit & 1 == 1);
    }
}

/// What a token identifies (XEP-0324 §5.6).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TokenKind {
    /// A person.
    User,
    /// A device.
    Device,
    /// A service.
    Service,
}

impl TokenKind {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::User, Self::Device, Self::Service];

    const fn attribute(self, generation: Generation) -> &'static str {
        match self {
            Self::User => generation.word("userToken", "ut"),
            Self::Device => generation.word("deviceToken", "dt"),
            Self::Service => generation.word("serviceToken", "st"),
        }
    }
}

/// What a request is about, and the tokens that come with it. An empty list or set restricts nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Selection {
    /// The nodes.
    pub nodes: Vec<NodeRef>,
    /// The names of fields or parameters.
    pub names: Vec<String>,
    /// The types of fields; empty for control.
    pub types: FieldTypes,
    /// The tokens of the caller.
    pub tokens: Vec<(TokenKind, String)>,
}

/// Which element carries a name.
#[derive(Clone, Copy)]
pub(super) enum Named {
    Field,
    Parameter,
    /// Clients of all generations use the long form in decision support.
    LongParameter,
}

impl Selection {
    /// Whether a field or parameter of this name is selected.
    pub fn has_name(&self, name: &str) -> bool {
        self.names.is_empty() || self.names.iter().any(|selected| selected == name)
    }

    /// Whether a node is selected.
    pub fn has_node(&self, node: &NodeRef) -> bool {
        self.nodes.is_empty() || self.nodes.contains(node)
    }

    /// Whether a field is selected by node, name and type. One that has no type counts as momentary.
    pub fn has_field(&self, field: &super::Field) -> bool {
        let types = if field.types.is_empty() {
            FieldTypes::MOMENTARY
        } else {
            field.types
        };
        self.has_node(&field.node) && self.has_name(&field.name) && !self.types.or_all().and(types).is_empty()
    }

    /// The selection in the attributes and children of an element.
    pub fn of(element: &Element) -> Result<Self, StanzaError> {
        let generation = Generation::used_by(element);
        let mut selection = Self {
            types: FieldTypes::of(element, generation)?,
            ..Self::default()
        };
        for kind in TokenKind::ALL {
            let tokens = element.attr(kind.attribute(generation)).unwrap_or_default();
            selection
                .tokens
                .extend(tokens.split_whitespace().map(|token| (kind, token.to_owned())));
        }
        for child in own_children(element) {
            match child.name() {
                "node" | "nd" => selection.nodes.push(NodeRef::of(child)),
                "field" | "parameter" => selection.names.push(required(child, "name")?.to_owned()),
                "f" | "p" => selection.names.push(required(child, "n")?.to_owned()),
                _ => {}
            }
        }
        Ok(selection)
    }

    pub(super) fn onto(&self, mut element: Element, named: Named) -> Element {
        let generation = Generation::used_by(&element);
        match self.types {
            FieldTypes::ALL => set_flag(&mut element, "all", true),
            types => types.write(&mut element, generation, "historical"),
        }
        for kind in TokenKind::ALL {
            let tokens = self.tokens.iter().filter(|(of, _)| *of == kind);
            let tokens: Vec<&str> = tokens.map(|(_, token)| token.as_str()).collect();
            set_text(&mut element, kind.attribute(generation), &tokens.join(" "));
        }
        for node in &self.nodes {
            element.push_child(node.onto(child_of(&element, generation.word("node", "nd"))));
        }
        let (child, attribute) = match named {
            Named::Field => (generation.word("field", "f"), generation.word("name", "n")),
            Named::Parameter => (generation.word("parameter", "p"), generation.word("name", "n")),
            Named::LongParameter => ("parameter", "name"),
        };
        for name in &self.names {
            element.push_child(child_of(&element, child).with_attr(attribute, name));
        }
        element
    }
}
