//! Profiles: how the topics and payloads of a kind of MQTT device map to fields and controls
//! (`docs/decisions/0046-profiles.md`). They are a part of the configuration, and the things service applies them.
//!
//! [`mod@file`] reads a profile. Its [`mapping`] has [`template`]s for topics, pointers and commands, and says how [`values`]
//! are written. It turns a message into what is [`Heard`], and a parameter of a [`control`] into a [`Command`].

pub mod control;
pub mod file;
mod heard;
pub mod mapping;
pub mod reading;
mod sent;
pub mod template;
pub mod values;

pub use file::Profile;
pub use heard::{Heard, Said, Sweep, Update, Validity};
pub use sent::Sent;

use bytes::Bytes;

use crate::config::things::Settings;
use heronry_payload::sparkplug::{Kind, Topic};
use heronry_xmpp::xep::iot::{Value, ValueType};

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
    /// How far from that a number may be.
    pub tolerance: f64,
}

impl Command {
    /// Whether its field confirms it with this value, however numbers are written.
    pub fn is_confirmed_by(&self, value: &Value) -> bool {
        self.awaited.as_ref().is_none_or(|awaited| {
            let distance = values::distance(awaited, value).filter(|_| awaited.type_ != ValueType::String);
            awaited.text == value.text || distance.is_some_and(|distance| distance <= self.tolerance)
        })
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
    let topic = Topic::parse(topic).filter(|topic| topic.kind == Kind::Command)?;
    Some((topic.edge, topic.device))
}
