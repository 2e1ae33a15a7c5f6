//! Profiles: how the topics and payloads of a kind of MQTT device map to fields and controls
//! (`docs/decisions/0046-profiles.md`). They are a part of the configuration, and the things service applies them.
//!
//! [`mod@file`] reads a profile. Its [`mapping`] has [`template`]s for topics, pointers and commands, and says how [`values`]
//! are written.

pub mod file;
pub mod mapping;
pub mod template;
pub mod values;

pub use file::Profile;

use bytes::Bytes;

use crate::config::things::Settings;
use heronry_xmpp::xep::iot::json::NAME_BYTES_MAX;
use heronry_xmpp::xep::iot::{Field, NodeRef, Value, ValueType};
use heronry_xmpp::xml::are_chars;

/// A message that sets one parameter.
pub struct Command {
    /// As clients write it.
    pub topic: String,
    /// What the device gets.
    pub payload: Bytes,
    /// The QoS with which it is sent.
    pub qos: u32,
    /// The value with which the field of the parameter's name confirms it, if there is such a field.
    pub awaited: Option<Value>,
}

/// What one message of a device says.
pub struct Heard {
    /// The values that could be read.
    pub fields: Vec<Field>,
    /// What is left out, each as a clause.
    pub problems: Vec<String>,
    /// The time of the fields, as XEP-0082 writes it.
    pub timestamp: String,
    /// The size of the largest payload that is read.
    pub bytes_max: usize,
}

impl Heard {
    /// Adds the field of a node and a name, or why it cannot be read.
    pub fn add(
        &mut self,
        (node, name): (&str, &str),
        value: Result<Option<Value>, String>,
        unit: &str,
        writable: bool,
    ) -> Option<&mut Field> {
        let is_fit = |text: &&str| text.len() <= NAME_BYTES_MAX && are_chars(text);
        if name.is_empty() || ![node, name, unit].iter().all(is_fit) {
            self.unreadable(format!(
                "a node, name or unit has a control character or more than {NAME_BYTES_MAX} bytes"
            ));
            return None;
        }
        let value = value.map_err(|problem| self.unreadable(format!("`{name}` {problem}")));
        let mut field = Field::momentary(name, value.ok()??, &*self.timestamp);
        // XEP-0323 §5.4: only a numeric field has a unit.
        if !unit.is_empty() && matches!(field.value.type_, ValueType::Int | ValueType::Long | ValueType::Number) {
            (field.value.type_, field.unit) = (ValueType::Number, unit.to_owned());
        }
        (field.node, field.writable) = (NodeRef::new(node), writable);
        self.fields.push(field);
        self.fields.last_mut()
    }

    /// Notes that something is left out, by a clause.
    pub fn unreadable(&mut self, problem: String) {
        self.problems.push(problem);
    }

    /// Checks a payload against `bytes_max`; the error is a clause.
    pub fn check_size(&self, payload: &[u8]) -> Result<(), String> {
        match payload.len() <= self.bytes_max {
            true => Ok(()),
            false => Err(format!("the payload has more than {} bytes", self.bytes_max)),
        }
    }
}

impl Settings {
    /// The name of a thing in a topic at which some profile sends commands.
    #[inline]
    pub fn commanded_name<'t>(&self, topic: &'t str) -> Option<&'t str> {
        self.profiles.iter().find_map(|profile| profile.commanded_name(topic))
    }
}

impl Profile {
    /// The name of a thing in a topic at which this profile sends commands.
    pub fn commanded_name<'t>(&self, topic: &'t str) -> Option<&'t str> {
        let edge = self.is_sparkplug.then(|| sparkplug_command(topic)).flatten();
        let mut controls = self.mapping.controls.iter();
        (edge.map(|(edge, _)| edge)).or_else(|| controls.find_map(|control| template::name_in(&control.topic, topic)))
    }
}

/// The edge node and the device, which may be empty, in the topic of a command (Sparkplug 3.0 §4.1).
pub fn sparkplug_command(topic: &str) -> Option<(&str, &str)> {
    let mut levels = topic.strip_prefix("spBv1.0/")?.split('/').skip(1);
    match (levels.next()?, levels.next()?, levels.next(), levels.next()) {
        ("NCMD", edge, None, _) => Some((edge, "")),
        ("DCMD", edge, Some(device), None) => Some((edge, device)),
        _ => None,
    }
}
