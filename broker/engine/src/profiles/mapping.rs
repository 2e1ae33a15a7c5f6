//! Mappings: which topics and pointers have a device's fields, and which commands set them. A profile's file has one,
//! and each discovery message of a device makes one.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value as Json;

use super::control::Control;
use super::reading::Reading;
use super::template::{self, Bindings};
use super::values::{Form, TYPES};
use super::{Command, Heard, Sent, Sweep};
use crate::link::address::ID_BYTES_MAX;
use heronry_mqtt::topic;
use heronry_payload::templates::Runner;
use heronry_xmpp::xep::iot::Value;
use heronry_xmpp::xep::iot::json::NAME_BYTES_MAX;
use heronry_xmpp::xml::are_chars;

/// The values of a message that readings have taken.
type Taken = BTreeSet<*const Json>;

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
    /// Pointers begin in the member of this name, if the message has one.
    #[prost(string, tag = "3")]
    #[serde(default)]
    pub within: String,
    /// Pointers to what is no field of a reading with `rest`.
    #[prost(string, repeated, tag = "4")]
    #[serde(default)]
    pub skip: Vec<String>,
    /// A pointer to the number of the channel that a node reports about. Above 1, it is added to the names.
    #[prost(string, optional, tag = "5")]
    pub channel: Option<String>,
}

impl Mapping {
    /// Refuses a mapping that cannot work, in one sentence that names the field or control.
    pub fn check(&self) -> Result<(), String> {
        for report in &self.reports {
            if report.topics.is_empty() || report.fields.is_empty() {
                return Err("a report needs `topics` and `fields`".to_owned());
            }
            let mut pointers = report.skip.iter().chain(&report.channel);
            pointers.try_for_each(|pointer| template::check_pointer(pointer, &["node", "key"]))?;
            for topic in &report.topics {
                check_topic(topic, &["name", "node", "key", "any"])?;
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
    pub fn read(&self, name: &str, sent: &Sent<'_>, heard: &mut Heard) {
        let thing = Bindings {
            name,
            node: &self.node,
            key: "",
        };
        for report in &self.reports {
            let mut topics = report.topics.iter();
            if let Some(bound) = topics.find_map(|template| thing.of_topic(template, sent.topic))
                && let Err(problem) = self.read_report(report, bound, sent, heard)
            {
                heard
                    .sweeps
                    .push((bound.node.to_owned(), Sweep::Unreadable(heard.validity.source)));
                heard.unreadable(problem);
            }
        }
    }

    /// The command that sets a parameter of a node, if there is such a control. The error is a clause about the value.
    pub fn command(
        &self,
        thing: Bindings<'_>,
        (name, value): (&str, &Value),
        runner: &Runner,
    ) -> Option<Result<Command, String>> {
        let (control, key) = self.control(thing.node, name)?;
        let (thing, mut fields) = (
            Bindings { key, ..thing },
            self.reports.iter().flat_map(|report| &report.fields),
        );
        let is_reported = fields.any(|field| field.name == name || field.name == control.name);
        Some(control.accept(value, runner).and_then(|value| {
            Ok(Command {
                topic: template::fill(&control.topic, |variable| thing.get(variable)),
                payload: control.written(thing, &value, runner)?.into(),
                qos: 1,
                awaited: is_reported.then_some(value),
                tolerance: control.tolerance,
            })
        }))
    }

    /// With the number of its channel, which may be empty.
    fn control<'n>(&self, node: &str, name: &'n str) -> Option<(&Control, &'n str)> {
        let is_for_node = |control: &Control| match control.templates().any(|text| text.contains("${node}")) {
            // A node's id does not add levels to a topic.
            true if control.topic.contains("${node}") && node.contains(['/', '+', '#']) => false,
            true => !node.is_empty(),
            false => node == self.node,
        };
        self.controls.iter().find_map(|control| {
            let bound = Bindings::default().of_level(&control.name, name)?;
            (bound.is_channel(control.channels) && is_for_node(control)).then_some((control, bound.key))
        })
    }

    /// Returns an error if the payload as a whole cannot be read.
    fn read_report(
        &self,
        report: &Report,
        bound: Bindings<'_>,
        sent: &Sent<'_>,
        heard: &mut Heard,
    ) -> Result<(), String> {
        let is_empty = sent.text()?.is_empty();
        let json = sent.json().map(|json| within(json, &report.within));
        let root = json.clone().unwrap_or(&Json::Null);
        let skipped = report
            .skip
            .iter()
            .chain(&report.channel)
            .flat_map(|pointer| bound.find(pointer, root));
        let mut taken = Taken::from_iter(skipped.map(|(_, value)| std::ptr::from_ref(value)));
        for reading in &report.fields {
            let name = |bound: Bindings<'_>| template::fill(&reading.name, |variable| bound.get(variable));
            let made = match (&*reading.pointer, &*reading.template) {
                // It deletes a retained value, and is also how a device clears a text.
                ("", "") if is_empty && matches!(&*reading.type_, "string" | "json") => Some(Json::Null),
                _ if is_empty => continue,
                ("", "") => Some(sent.whole()?),
                (_, "") => json.clone().map(|_| None)?,
                (_, template) => match sent.run(template) {
                    Ok(Some(made)) => Some(made),
                    Ok(None) if json.is_ok() || !template.contains("value_json") => continue,
                    Ok(None) => return json.map(drop),
                    Err(problem) => {
                        heard.add(
                            (bound.node, &name(bound)),
                            Err(format!("fails in its template: {problem}")),
                            "",
                            false,
                        );
                        continue;
                    }
                },
            };
            let text_at = |pointer: &str| root.pointer(pointer)?.as_str();
            let has_unit = template::variables(&reading.unit).all(|pointer| text_at(pointer).is_some());
            let unit = template::fill(if has_unit { &reading.unit } else { "" }, text_at);
            let mut found = bound.find(&reading.pointer, made.as_ref().unwrap_or(root));
            if found.is_empty()
                && let Some(alternative) = sent.alternative()
            {
                found = bound.find(&reading.pointer, within(alternative, &report.within));
            }
            for (bound, value) in found
                .into_iter()
                .filter(|(bound, _)| bound.is_channel(reading.channels))
            {
                let channel = report
                    .channel
                    .as_ref()
                    .and_then(|pointer| bound.find(pointer, root).first()?.1.as_u64());
                let channel = channel
                    .and_then(|channel| u32::try_from(channel).ok())
                    .unwrap_or_default();
                let mut add = |name: &str, value: &Json| {
                    heard.validity.channel = channel;
                    reading.add(
                        (bound.node, name),
                        value,
                        &unit,
                        self.control(bound.node, name).is_some(),
                        heard,
                    );
                    heard.validity.channel = 0;
                    if channel > 1 {
                        reading.add((bound.node, &format!("{name}{channel}")), value, &unit, false, heard);
                    }
                };
                match reading.pick(bound, value) {
                    Some(value) if reading.rest => each_leaf(&name(bound), &value, &taken, &mut add),
                    Some(value) => add(&name(bound), &value),
                    None => {}
                }
                taken.insert(value);
            }
        }
        Ok(())
    }
}

/// See [`Report::within`].
fn within<'j>(json: &'j Json, member: &str) -> &'j Json {
    json.get(member).filter(|_| !member.is_empty()).unwrap_or(json)
}

/// The length of a name bounds the recursion.
fn each_leaf(name: &str, json: &Json, taken: &Taken, add: &mut dyn FnMut(&str, &Json)) {
    match json {
        _ if taken.contains(&std::ptr::from_ref(json)) => {}
        Json::Object(members) if name.len() <= NAME_BYTES_MAX => {
            for (member, inner) in members {
                each_leaf(&format!("{name}.{member}"), inner, taken, add);
            }
        }
        _ => add(name, json),
    }
}

/// Refuses a template of a topic that is none, or has other variables than these.
pub fn check_topic(template: &str, known: &[&str]) -> Result<(), String> {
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
        return Err(format!(
            "the type `{}` is not boolean, number, string or json",
            form.type_
        ));
    }
    match (form.on, form.off) {
        ("", "") => Ok(()),
        (on, off) if form.type_ == "boolean" && !on.is_empty() && !off.is_empty() => Ok(()),
        _ => Err("`on` and `off` go together, and with the type boolean".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use heronry_payload::{Format, Reader, SchemaSource};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_template_gets_the_form_of_protobuf_that_its_schema_has() {
        let proto = "import 'google/protobuf/struct.proto'; message M { optional google.protobuf.Value on = 1; }";
        for (is_mapped, template) in [(true, "{{ value_json.on }}"), (false, "{{ value_json.on.bool_value }}")] {
            let schema = SchemaSource {
                is_mapped,
                ..SchemaSource::new("m", proto, "").unwrap()
            };
            let reader = Reader::with_schema(Format::Protobuf, schema);
            let sent = Sent::new("t", b"\x0a\x02\x20\x01", &reader, 0, 100);
            assert_eq!(sent.run(template), Ok(Some(json!(true))));
        }
    }

    #[test]
    fn a_value_of_protobuf_is_found_in_both_of_its_forms() {
        let proto = "import 'google/protobuf/struct.proto'; message M { optional google.protobuf.Value on = 1; }";
        let reader = Reader::with_schema(Format::Protobuf, SchemaSource::new("m", proto, "").unwrap());
        for (pointer, updates) in [("/on", 1), ("/on/bool_value", 1), ("/on/number_value", 0)] {
            let report = json!({"topics": ["t"], "fields": [{"name": "on", "pointer": pointer}]});
            let mapping = Mapping {
                reports: vec![serde_json::from_value(report).unwrap()],
                ..Mapping::default()
            };
            let mut heard = Heard::default();
            mapping.read("d", &Sent::new("t", b"\x0a\x02\x20\x01", &reader, 0, 100), &mut heard);
            assert_eq!((heard.updates.len(), heard.problems.len()), (updates, 0), "{pointer}");
        }
    }
}
