//! What is heard in one message of a device: values, fields that are unknown from now on, and problems.

use heronry_xmpp::xep::iot::json::NAME_BYTES_MAX;
use heronry_xmpp::xep::iot::{Field, NodeRef, Value, ValueType};
use heronry_xmpp::xml::are_chars;

/// See the module's description.
#[derive(Default)]
pub struct Heard {
    /// What happens to many fields of the node with this id, before the updates.
    pub sweeps: Vec<(String, Sweep)>,
    /// In the order of the message.
    pub updates: Vec<Update>,
    /// What cannot be read, each as a clause.
    pub problems: Vec<String>,
    /// The time of the fields, as XEP-0082 writes it.
    pub timestamp: String,
    /// That of the updates which are added next.
    pub validity: Validity,
}

/// A change of one field.
pub struct Update {
    /// Its value counts only with [`Said::Value`].
    pub field: Field,
    /// What the message says about it.
    pub said: Said,
    /// `None` for a field that no profile has read.
    pub validity: Option<Validity>,
}

/// What a message says about a field.
#[derive(PartialEq, Eq)]
pub enum Said {
    /// It has a value.
    Value,
    /// The device has none. That matters only if the twin has the field.
    Nothing,
    /// Its value is unknown, for the reason in this clause.
    Unknown(String),
    /// There is no such field any more.
    Gone,
}

/// A change of many fields of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sweep {
    /// A message with this [`Validity::source`] cannot be read, and may have had other values.
    Unreadable(u32),
    /// All are unknown, for this reason.
    Unknown(&'static str),
    /// All are gone.
    Gone,
}

/// For how long a value holds. A twin keeps it with the value, and looks at it in each read.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Validity {
    /// A digest of the topic that it came by.
    #[prost(fixed32, tag = "1")]
    pub source: u32,
    /// The ids of the availabilities that it depends on.
    #[prost(uint64, repeated, tag = "2")]
    pub availabilities: Vec<u64>,
    /// How those combine: `all`, `any`, or else the latest counts.
    #[prost(string, tag = "3")]
    pub mode: String,
    /// Seconds after which it is unknown; 0 for never.
    #[prost(uint32, tag = "4")]
    pub expires_after: u32,
    /// Seconds after which it is false; 0 for never.
    #[prost(uint32, tag = "5")]
    pub resets_after: u32,
    /// It says that its device is online, so it is false while that is not available.
    #[prost(bool, tag = "6")]
    pub is_presence: bool,
    /// The channel that has reported it, or 0. A higher one does not replace it.
    #[prost(uint32, tag = "7")]
    pub channel: u32,
}

impl Heard {
    /// Adds the field of a node and a name. `None` is no value, and the error a clause about one that cannot be read.
    pub fn add(
        &mut self,
        (node, name): (&str, &str),
        value: Result<Option<Value>, String>,
        unit: &str,
        writable: bool,
    ) -> Option<&mut Update> {
        let is_fit = |text: &&str| text.len() <= NAME_BYTES_MAX && are_chars(text);
        if name.is_empty() || ![node, name, unit].iter().all(is_fit) {
            self.unreadable(format!(
                "a node, name or unit has a control character or more than {NAME_BYTES_MAX} bytes"
            ));
            return None;
        }
        let (value, said) = match value {
            Ok(Some(value)) => (value, Said::Value),
            Ok(None) => (Value::default(), Said::Nothing),
            Err(problem) => {
                self.unreadable(format!("`{name}` {problem}"));
                (Value::default(), Said::Unknown(format!("it {problem}")))
            }
        };
        let mut field = Field::momentary(name, value, &*self.timestamp);
        // XEP-0323 §5.4: only a numeric field has a unit.
        if !unit.is_empty() && matches!(field.value.type_, ValueType::Int | ValueType::Long | ValueType::Number) {
            (field.value.type_, field.unit) = (ValueType::Number, unit.to_owned());
        }
        // A double would round it.
        if let (ValueType::Number, Ok(whole)) = (field.value.type_, field.value.text.parse::<i128>())
            && whole.unsigned_abs() > 1 << f64::MANTISSA_DIGITS
        {
            field.value.type_ = i64::try_from(whole).map_or(ValueType::String, |_| ValueType::Long);
        }
        (field.node, field.writable) = (NodeRef::new(node), writable);
        let validity = Some(self.validity.clone());
        self.updates.push(Update { field, said, validity });
        self.updates.last_mut()
    }

    /// Adds a field without a value, which is no fault of the message.
    pub fn mark(&mut self, field: (&str, &str), said: Said, writable: bool) {
        if let Some(update) = self.add(field, Ok(None), "", writable) {
            update.said = said;
        }
    }

    /// Notes that something is left out, by a clause. The same twice in a row counts once.
    pub fn unreadable(&mut self, problem: String) {
        if self.problems.last() != Some(&problem) {
            self.problems.push(problem);
        }
    }
}

impl From<Field> for Update {
    fn from(field: Field) -> Self {
        Self {
            field,
            said: Said::Value,
            validity: None,
        }
    }
}
