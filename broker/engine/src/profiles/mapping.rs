//! Mappings: which topics and pointers have a device's fields, and which commands set them. A profile's file has one,
//! and each discovery message of a device makes one.

use std::cell::LazyCell;

use serde::Deserialize;
use serde_json::Value as Json;

use super::template::{self, Bindings};
use super::values::{self, Form, TYPES};
use super::{Command, Heard};
use crate::link::address::ID_BYTES_MAX;
use heronry_mqtt::topic;
use heronry_xmpp::xep::iot::json::NAME_BYTES_MAX;
use heronry_xmpp::xep::iot::{Value, ValueType};
use heronry_xmpp::xml::are_chars;

/// See the module's description.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Mapping {
    /// The node of all that does not say `${node}`; empty for the device itself.
    #[prost(string, tag = "1")]
    pub node: String,
    /// The messages that a device publishes.
    #[prost(message, repeated, tag = "2")]
    pub reports: Vec<Report>,
    /// The parameters that it takes.
    #[prost(message, repeated, tag = "3")]
    pub controls: Vec<Control>,
}

/// A kind of message that a device publishes.
#[derive(Clone, PartialEq, prost::Message, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Report {
    /// Templates of its topics.
    #[prost(string, repeated, tag = "1")]
    pub topics: Vec<String>,
    /// What it has.
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Reading>,
}

/// A field in a [`Report`].
#[derive(Clone, PartialEq, prost::Message, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Reading {
    /// A template of its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Empty for the whole payload, which need not be JSON.
    #[prost(string, tag = "2")]
    pub pointer: String,
    /// This, `on` and `off` are a [`Form`].
    #[prost(string, tag = "3")]
    #[serde(rename = "type")]
    pub type_: String,
    /// See `type_`.
    #[prost(string, tag = "4")]
    pub on: String,
    /// See `type_`.
    #[prost(string, tag = "5")]
    pub off: String,
    /// A variable in it is a pointer into the same message.
    #[prost(string, tag = "6")]
    pub unit: String,
}

/// A parameter that a command sets.
#[derive(Clone, PartialEq, prost::Message, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Control {
    /// The parameter's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// A template of the command's topic.
    #[prost(string, tag = "2")]
    pub topic: String,
    /// This, `on` and `off` are a [`Form`].
    #[prost(string, tag = "3")]
    #[serde(rename = "type")]
    pub type_: String,
    /// See `type_`.
    #[prost(string, tag = "4")]
    pub on: String,
    /// See `type_`.
    #[prost(string, tag = "5")]
    pub off: String,
    /// The command as a text. Without it and without `json`, the command is the value.
    #[prost(string, optional, tag = "6")]
    pub payload: Option<String>,
    /// The command as JSON. The string `"${value}"` becomes a value of its type, and `${text}` is a part of a string.
    #[prost(string, optional, tag = "7")]
    pub json: Option<String>,
    /// The lowest number that it takes.
    #[prost(double, optional, tag = "8")]
    pub min: Option<f64>,
    /// The highest number that it takes.
    #[prost(double, optional, tag = "9")]
    pub max: Option<f64>,
}

impl Mapping {
    /// Refuses a mapping that cannot work, in one sentence that names the field or control.
    pub fn check(&self) -> Result<(), String> {
        for report in &self.reports {
            if report.topics.is_empty() || report.fields.is_empty() {
                return Err("a report needs `topics` and `fields`".to_owned());
            }
            for topic in &report.topics {
                check_topic(topic, &["name", "node", "key"])?;
                for field in &report.fields {
                    let named = |problem| format!("the field `{}`: {problem}", field.name);
                    field.check(topic).map_err(named)?;
                }
            }
        }
        self.controls.iter().try_for_each(|control| {
            let named = |problem| format!("the control `{}`: {problem}", control.name);
            control.check().map_err(named)
        })
    }

    /// Adds the fields of a message of the thing with this name. A payload is looked at only if its topic matches.
    pub fn read(&self, name: &str, (topic, payload): (&str, &[u8]), heard: &mut Heard) {
        let thing = Bindings {
            name,
            node: &self.node,
            key: "",
        };
        for report in &self.reports {
            let mut topics = report.topics.iter();
            if let Some(bound) = topics.find_map(|template| thing.of_topic(template, topic))
                && let Err(problem) = self.read_report(report, bound, payload, heard)
            {
                heard.unreadable(problem);
            }
        }
    }

    /// The command that sets a parameter of a node, if there is such a control. The error is a clause about the value.
    pub fn command(&self, thing: Bindings<'_>, name: &str, value: &Value) -> Option<Result<Command, String>> {
        let control = self.control(thing.node, name)?;
        let mut fields = self.reports.iter().flat_map(|report| &report.fields);
        let is_reported = fields.any(|field| field.name == name);
        Some(control.accept(value).map(|value| Command {
            topic: template::fill(&control.topic, |variable| thing.get(variable)),
            payload: control.written(thing, &value).into(),
            qos: 1,
            awaited: is_reported.then_some(value),
        }))
    }

    pub(crate) fn control(&self, node: &str, name: &str) -> Option<&Control> {
        let is_for_node = |control: &Control| match control.templates().any(|text| text.contains("${node}")) {
            // A node's id does not add levels to a topic.
            true if control.topic.contains("${node}") && node.contains(['/', '+', '#']) => false,
            true => !node.is_empty(),
            false => node == self.node,
        };
        let mut controls = self.controls.iter();
        controls.find(|control| control.name == name && is_for_node(control))
    }

    pub(crate) fn read_report(
        &self,
        report: &Report,
        bound: Bindings<'_>,
        payload: &[u8],
        heard: &mut Heard,
    ) -> Result<(), String> {
        heard.check_size(payload)?;
        let text = values::text_of(payload)?;
        if text.is_empty() {
            // It deletes a retained value.
            return Ok(());
        }
        let json = LazyCell::new(|| serde_json::from_str::<Json>(text));
        for field in &report.fields {
            let (mut found, whole);
            if field.pointer.is_empty() {
                whole = Json::from(json.as_ref().ok().and_then(Json::as_str).unwrap_or(text));
                found = vec![(bound, &whole)];
            } else {
                let json = json
                    .as_ref()
                    .map_err(|error| format!("the payload is no JSON: {error}"))?;
                found = Vec::new();
                bound.find(&field.pointer, json, &mut found);
            }
            let unit = template::fill(&field.unit, |pointer| json.as_ref().ok()?.pointer(pointer)?.as_str());
            for (bound, value) in found {
                let name = template::fill(&field.name, |variable| bound.get(variable));
                let is_writable = self.control(bound.node, &name).is_some();
                heard.add((bound.node, &name), field.form().read(value), &unit, is_writable);
            }
        }
        Ok(())
    }
}

impl Reading {
    pub(crate) fn form(&self) -> Form<'_> {
        Form {
            type_: &self.type_,
            on: &self.on,
            off: &self.off,
        }
    }

    pub(crate) fn check(&self, topic: &str) -> Result<(), String> {
        check_form(&self.name, self.form())?;
        template::check_pointer(&self.pointer, &["node", "key"])?;
        let has_key = topic.contains("${key}") || self.pointer.contains("${key}");
        template::check(&self.name, if has_key { &["key"] } else { &[] })?;
        let pointers = Vec::from_iter(template::variables(&self.unit));
        template::check(&self.unit, &pointers)?;
        pointers
            .iter()
            .try_for_each(|pointer| template::check_pointer(pointer, &[]))
    }
}

impl Control {
    pub(crate) fn templates(&self) -> impl Iterator<Item = &String> {
        [&self.topic].into_iter().chain(&self.payload).chain(&self.json)
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if self.type_.is_empty() {
            return Err("it needs a `type`".to_owned());
        }
        let form = Form {
            type_: &self.type_,
            on: &self.on,
            off: &self.off,
        };
        check_form(&self.name, form)?;
        template::check(&self.name, &[])?;
        check_topic(&self.topic, &["name", "node"])?;
        match (&self.payload, &self.json) {
            (Some(_), Some(_)) => Err("it has both `payload` and `json`".to_owned()),
            (Some(text), None) if self.type_ == "string" && text != "${value}" && text.contains("${value}") => {
                Err(format!(
                    "a string could add commands of its own to `{text}`; make it the whole `payload`, or use `json`"
                ))
            }
            (Some(text), None) => template::check(text, &["name", "node", "value"]),
            (None, Some(text)) => {
                serde_json::from_str::<Json>(text)
                    .map_err(|error| format!("`{text}` is no JSON ({error}); variables go into quotes"))?;
                template::check(text, &["name", "node", "value", "text"])
            }
            (None, None) => Ok(()),
        }
    }

    /// A caller's value as one of the control's type.
    pub(crate) fn accept(&self, value: &Value) -> Result<Value, String> {
        let form = Form {
            type_: &self.type_,
            ..Form::default()
        };
        let value = form
            .read_text(&value.text)?
            .ok_or_else(|| format!("is no {}", self.type_))?;
        match (value.number().filter(|_| self.type_ == "number"), self.min, self.max) {
            (Some(number), Some(min), _) if number < min => Err(format!("is below {min}")),
            (Some(number), _, Some(max)) if number > max => Err(format!("is above {max}")),
            // Not every device reads `+5` or `1e2`.
            (Some(number), ..) => Ok(number.into()),
            _ => Ok(value),
        }
    }

    /// The payload of the command for a value that is accepted.
    pub(crate) fn written(&self, thing: Bindings<'_>, value: &Value) -> String {
        let word = if value.text == "true" { &self.on } else { &self.off };
        let text: &str = if word.is_empty() { &value.text } else { word };
        let fill = |template: &str| template::fill(template, |variable| thing.get(variable).or(Some(text)));
        let Some(mut json) = self.json.as_ref().and_then(|json| serde_json::from_str(json).ok()) else {
            return fill(self.payload.as_deref().unwrap_or("${value}"));
        };
        let is_literal = value.type_ != ValueType::String && word.is_empty();
        let literal = serde_json::from_str::<Json>(text).ok().filter(|_| is_literal);
        replace_strings(&mut json, &|template| match &literal {
            Some(literal) if template == "${value}" => literal.clone(),
            _ => fill(template).into(),
        });
        json.to_string()
    }
}

pub(crate) fn replace_strings(json: &mut Json, replace: &dyn Fn(&str) -> Json) {
    match json {
        Json::String(text) => *json = replace(text),
        Json::Array(items) => items.iter_mut().for_each(|item| replace_strings(item, replace)),
        Json::Object(members) => members.values_mut().for_each(|item| replace_strings(item, replace)),
        _ => {}
    }
}

pub(crate) fn check_topic(template: &str, known: &[&str]) -> Result<(), String> {
    if !topic::is_name(template) || !are_chars(template) || template.len() > ID_BYTES_MAX {
        return Err(format!(
            "`{template}` is no topic: that has 1 to {ID_BYTES_MAX} bytes, and neither `+` nor `#`"
        ));
    }
    template::check_levels(template, known)
}

pub(crate) fn check_form(name: &str, form: Form<'_>) -> Result<(), String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || !are_chars(name) {
        return Err(format!("it needs a `name` of 1 to {NAME_BYTES_MAX} bytes"));
    }
    if !form.type_.is_empty() && !TYPES.contains(&form.type_) {
        return Err(format!("the type `{}` is not boolean, number or string", form.type_));
    }
    match (form.on, form.off) {
        ("", "") => Ok(()),
        (on, off) if form.type_ == "boolean" && !on.is_empty() && !off.is_empty() => Ok(()),
        _ => Err("`on` and `off` go together, and with the type boolean".to_owned()),
    }
}
