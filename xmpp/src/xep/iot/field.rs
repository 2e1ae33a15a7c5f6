//! Fields of sensor data, and the typed values that they share with control parameters (XEP-0323 §5.4, §5.5).

use super::selection::{read_bits, write_bits};
use super::{FieldTypes, Generation, Interface, NodeRef, finite, flag, required, set_flag, set_text, text, unknown};
use crate::stanza::StanzaError;
use crate::xep::data_forms;
use crate::xml::Element;

/// The type of a value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ValueType {
    /// `xs:boolean`
    Boolean,
    /// `RRGGBB` or `RRGGBBAA`; a string in sensor data.
    Color,
    /// `xs:date`
    Date,
    /// `xs:dateTime`
    DateTime,
    /// `xs:duration`
    Duration,
    /// A member of an enumeration; a string in XEP-0325.
    Enum,
    /// `xs:int`
    Int,
    /// `xs:long`
    Long,
    /// `xs:double`; in sensor data it has a unit.
    Number,
    /// `xs:string`
    #[default]
    String,
    /// `xs:time`
    Time,
}

impl ValueType {
    /// `String` is first: it lends its name to types that an interface lacks.
    const ALL: [Self; 11] = [
        Self::String,
        Self::Boolean,
        Self::Color,
        Self::Date,
        Self::DateTime,
        Self::Duration,
        Self::Enum,
        Self::Int,
        Self::Long,
        Self::Number,
        Self::Time,
    ];

    const fn name(self, generation: Generation, interface: Interface) -> &'static str {
        let (long, short) = match (self, interface) {
            (Self::Boolean, _) => ("boolean", "b"),
            (Self::Color, Interface::Control) => ("color", "cl"),
            (Self::Date, _) => ("date", "d"),
            (Self::DateTime, _) => ("dateTime", "dt"),
            (Self::Duration, _) => ("duration", "dr"),
            (Self::Enum, Interface::Control) => ("string", "e"),
            (Self::Enum, _) => ("enum", "e"),
            (Self::Int, _) => ("int", "i"),
            (Self::Long, _) => ("long", "l"),
            (Self::Number, Interface::Control) => ("double", "db"),
            (Self::Number, _) => ("numeric", "q"),
            (Self::String | Self::Color, _) => ("string", "s"),
            (Self::Time, _) => ("time", "t"),
        };
        generation.word(long, short)
    }
}

/// A value as it was written: the decimals of a number are its precision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Value {
    /// Its type.
    pub type_: ValueType,
    /// Its text.
    pub text: String,
    /// The name of the enumeration; empty for other types.
    pub enumeration: String,
}

impl Value {
    /// A value that is no member of an enumeration.
    pub fn new(type_: ValueType, text: impl ToString) -> Self {
        Self {
            type_,
            text: text.to_string(),
            enumeration: String::new(),
        }
    }

    /// The value as a finite number; true is 1 and false is 0.
    pub fn number(&self) -> Option<f64> {
        finite(&self.text).or_else(|| self.boolean().map(f64::from))
    }

    /// The value as true or false.
    pub fn boolean(&self) -> Option<bool> {
        data_forms::boolean(self.text.trim())
    }

    /// The name and value of a field or parameter.
    pub(super) fn parse(
        element: &Element,
        generation: Generation,
        interface: Interface,
    ) -> Result<(String, Self), StanzaError> {
        // Smack's name for it.
        let name = if element.name() == "bool" {
            "boolean"
        } else {
            element.name()
        };
        let is_named = |type_: &ValueType| type_.name(generation, interface) == name;
        let value = Self {
            type_: ValueType::ALL
                .into_iter()
                .find(is_named)
                .ok_or_else(|| unknown(element))?,
            text: text(element, generation.word("value", "v")),
            enumeration: text(element, generation.word("dataType", "t")),
        };
        Ok((required(element, generation.word("name", "n"))?.to_owned(), value))
    }

    pub(super) fn to_element(&self, name: &str, generation: Generation, interface: Interface) -> Element {
        let mut element = generation
            .element(interface, self.type_.name(generation, interface))
            .with_attr(generation.word("name", "n"), name)
            .with_attr(generation.word("value", "v"), &self.text);
        if element.name() != "string" {
            set_text(&mut element, generation.word("dataType", "t"), &self.enumeration);
        }
        element
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::new(ValueType::Boolean, value)
    }
}

impl From<i32> for Value {
    fn from(value: i32) -> Self {
        Self::new(ValueType::Int, value)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Self::new(ValueType::Long, value)
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::new(ValueType::Number, value)
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Self {
        Self::new(ValueType::String, value)
    }
}

impl From<String> for Value {
    fn from(value: String) -> Self {
        Self::new(ValueType::String, value)
    }
}

/// Quality-of-service flags of a field, as bits in the order of XEP-0323 §5.7.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quality(pub u32);

const QUALITIES: [(&str, &str); 14] = [
    ("missing", "ms"),
    ("inProgress", "pr"),
    ("automaticEstimate", "ae"),
    ("manualEstimate", "me"),
    ("manualReadout", "mr"),
    ("automaticReadout", "ar"),
    ("timeOffset", "of"),
    ("warning", "w"),
    ("error", "er"),
    ("signed", "so"),
    ("invoiced", "iv"),
    ("endOfSeries", "eos"),
    ("powerFailure", "pf"),
    ("invoiceConfirmed", "ic"),
];

impl Quality {
    /// Read by the device itself.
    pub const AUTOMATIC_READOUT: Self = Self(1 << 5);
}

/// One value of one node at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Field {
    /// The node that has it.
    pub node: NodeRef,
    /// When it was measured: an `xs:dateTime` as written, with or without a zone.
    pub timestamp: String,
    /// Its name, not localised.
    pub name: String,
    /// Its value.
    pub value: Value,
    /// The unit of a number.
    pub unit: String,
    /// Its types.
    pub types: FieldTypes,
    /// Its quality.
    pub quality: Quality,
    /// Whether a control parameter of this name sets it.
    pub writable: bool,
    /// The language module that localises its name (XEP-0323 §6.2); may be empty.
    pub module: String,
    /// The strings of that module that make the name.
    pub string_ids: String,
}

impl Field {
    /// A momentary value that the device has read itself.
    pub fn momentary(name: impl Into<String>, value: impl Into<Value>, timestamp: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            value: value.into(),
            timestamp: timestamp.into(),
            types: FieldTypes::MOMENTARY,
            quality: Quality::AUTOMATIC_READOUT,
            ..Self::default()
        }
    }

    /// Reads the element of a field; node and time are those of its parents.
    pub fn parse(element: &Element, node: &NodeRef, timestamp: &str) -> Result<Self, StanzaError> {
        let generation = Generation::used_by(element);
        let (name, value) = Value::parse(element, generation, Interface::SensorData)?;
        Ok(Self {
            node: node.clone(),
            timestamp: timestamp.to_owned(),
            name,
            value,
            unit: text(element, generation.word("unit", "u")),
            types: FieldTypes::of(element, generation)?,
            quality: Quality(read_bits(element, &QUALITIES, generation)?),
            writable: flag(element, generation.word("writable", "ctr"))? == Some(true),
            module: text(element, generation.word("module", "lns")),
            string_ids: text(element, generation.word("stringIds", "loc")),
        })
    }

    /// The element, without node and time.
    pub fn to_element(&self, generation: Generation) -> Element {
        let mut element = self.value.to_element(&self.name, generation, Interface::SensorData);
        if self.value.type_ == ValueType::Number || !self.unit.is_empty() {
            element.set_attr(generation.word("unit", "u"), &self.unit);
        }
        self.types.write(&mut element, generation, "historicalOther");
        write_bits(self.quality.0, &mut element, &QUALITIES, generation);
        set_flag(&mut element, generation.word("writable", "ctr"), self.writable);
        set_text(&mut element, generation.word("module", "lns"), &self.module);
        set_text(&mut element, generation.word("stringIds", "loc"), &self.string_ids);
        element
    }
}
