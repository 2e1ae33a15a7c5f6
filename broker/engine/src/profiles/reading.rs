//! Readings: where a message has the value of a field, and how that is written.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::Value as Json;

use super::mapping::check_form;
use super::template::{self, Bindings};
use super::values::Form;
use super::{Heard, Said};
use heronry_payload::{Document, templates};

/// Elements of a list that become a field each.
const ELEMENTS_MAX: usize = 32;

/// A field in a [`Report`](super::mapping::Report).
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
    /// Jinja that makes the value, in place of a pointer.
    #[prost(string, tag = "7")]
    pub template: String,
    /// If the value is an object, or the text of one: a template of the name of the member that counts.
    #[prost(string, tag = "8")]
    pub member: String,
    /// The words by which the device says that it has no value.
    #[prost(string, repeated, tag = "9")]
    pub none: Vec<String>,
    /// The words for states that are neither true nor false.
    #[prost(string, repeated, tag = "10")]
    pub neither: Vec<String>,
    /// Another word for false.
    #[prost(string, optional, tag = "11")]
    #[serde(skip)]
    pub also_off: Option<String>,
    /// `${key}` is a number from 1 to this; 0 for any text.
    #[prost(uint32, tag = "12")]
    pub channels: u32,
    /// It takes all values at or below its pointer that no earlier reading has taken, each named by its path.
    #[prost(bool, tag = "13")]
    pub rest: bool,
}

impl Reading {
    /// The part of what was found that is the value, if it has one.
    pub(super) fn pick<'j>(&self, bound: Bindings<'_>, found: &'j Json) -> Option<Cow<'j, Json>> {
        if self.member.is_empty() {
            return Some(Cow::Borrowed(found));
        }
        let parsed = found
            .as_str()
            .and_then(|text| Some(Document::json(text.as_bytes()).ok()?.to_value()));
        match parsed.as_ref().unwrap_or(found).as_object() {
            Some(members) => members
                .get(&template::fill(&self.member, |variable| bound.get(variable)))
                .cloned()
                .map(Cow::Owned),
            None => Some(Cow::Borrowed(found)),
        }
    }

    /// Adds a value. A list of numbers has one for each channel or phase.
    pub(super) fn add(&self, field: (&str, &str), value: &Json, unit: &str, is_writable: bool, heard: &mut Heard) {
        let is_listed = |items: &[Json]| (1..=ELEMENTS_MAX).contains(&items.len()) && !items.iter().any(Json::is_array);
        let read = match value {
            Json::Array(items) if self.type_ == "number" && self.template.is_empty() && is_listed(items) => {
                heard.mark(field, Said::Gone, false);
                for (channel, item) in (1..).zip(items) {
                    self.add((field.0, &format!("{}{channel}", field.1)), item, unit, false, heard);
                }
                return;
            }
            Json::String(word) if !self.on.is_empty() && [&self.on, &self.off].contains(&word) => {
                Ok(Some((*word == self.on).into()))
            }
            Json::String(word) if self.also_off.as_ref() == Some(word) => Ok(Some(false.into())),
            Json::String(word) if self.none.contains(word) => Ok(None),
            Json::String(word) if self.neither.contains(word) => {
                return heard.mark(field, Said::Unknown(format!("it is `{word}`")), is_writable);
            }
            _ => self.form().read(value),
        };
        heard.add(field, read, unit, is_writable);
    }

    pub(crate) fn form(&self) -> Form<'_> {
        Form {
            type_: &self.type_,
            on: &self.on,
            off: &self.off,
        }
    }

    pub(crate) fn check(&self, topic: &str) -> Result<(), String> {
        check_form(&self.name, self.form())?;
        if !self.template.is_empty() && !self.pointer.is_empty() {
            return Err("it has both `pointer` and `template`".to_owned());
        }
        templates::check(&self.template).map_err(|problem| format!("its template is wrong: {problem}"))?;
        template::check(&self.member, &["key"])?;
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
