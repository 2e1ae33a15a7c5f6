//! Results of administrative orders: each shard returns a part, and the parts are merged into one answer.

use std::collections::BTreeMap;

use super::{NS, Order, Task};
use heronry_xmpp::xep::commands;
use heronry_xmpp::xep::commands::note;
use heronry_xmpp::xep::data_forms::{self, Field, FieldType, Form, Kind};
use heronry_xmpp::xml::Element;

/// The result of one shard, or of all shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outcome {
    /// Human-readable descriptions of failures.
    pub(crate) problems: Vec<String>,
    /// The fields of a result.
    pub(crate) fields: BTreeMap<String, Vec<String>>,
    /// Further children of the result's form: rosters (§4.8).
    pub(crate) elements: Vec<Element>,
    /// The reason why nothing was done (§5). An error is then sent instead of the other fields.
    pub(crate) conflict: Option<String>,
}

impl Outcome {
    /// Records a failure.
    pub(crate) fn fails(&mut self, problem: impl Into<String>) {
        self.problems.push(problem.into());
    }

    /// Adds a value to a field.
    pub(crate) fn add_field(&mut self, var: &str, value: impl Into<String>) {
        self.fields.entry(var.to_owned()).or_default().push(value.into());
    }

    /// Adds the outcome to a `<command/>`: the final answer, or one shard's part.
    pub(crate) fn add_to(self, command: Element) -> Element {
        let notes = self.problems.into_iter().map(|problem| note("error", problem));
        let has_result = !self.fields.is_empty() || !self.elements.is_empty();
        let form = has_result.then(|| {
            let fields = self.fields.into_iter().map(|(var, values)| Field {
                // Some clients reject a field with several values and no type (XEP-0004 §3.3).
                type_: match var.ends_with("jids") {
                    true => Some(FieldType::JidMulti),
                    false => (values.len() > 1).then_some(FieldType::TextMulti),
                },
                values,
                ..Field::new(&var, "")
            });
            let form = fields.fold(Form::new(Kind::Result, NS), Form::with);
            form.to_element().with_children(self.elements)
        });
        command.with_children(notes).with_children(form)
    }

    /// The part of one shard.
    pub(crate) fn to_element(self) -> Element {
        self.add_to(Element::new(commands::COMMAND, commands::NS))
    }

    /// Reads what [`Self::to_element`] wrote.
    pub(crate) fn parse(part: &Element) -> Self {
        let notes = part.children().filter(|child| child.is("note", commands::NS));
        let form = part.child("x", data_forms::NS);
        let fields = form.and_then(|form| Form::parse(form).ok());
        let fields = fields.iter().flat_map(Form::own_fields);
        let others = form.into_iter().flat_map(Element::children);
        Self {
            problems: notes.map(Element::text).collect(),
            fields: fields.map(|field| (field.var.clone(), field.values.clone())).collect(),
            elements: others.filter(|child| child.ns() != data_forms::NS).cloned().collect(),
            conflict: None,
        }
    }

    /// Merges the parts of all shards: numbers are summed, lists are joined and truncated.
    pub(crate) fn of_all(order: &Order, parts: Vec<Self>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.problems.extend(part.problems);
            all.elements.extend(part.elements);
            for (var, values) in part.fields {
                all.fields.entry(var).or_default().extend(values);
            }
        }
        match order.task {
            Task::Count(users) => {
                let numbers = all.fields.remove(users.fields().0).unwrap_or_default();
                let sum: u64 = numbers.iter().filter_map(|number| number.parse::<u64>().ok()).sum();
                all.add_field(users.fields().0, sum.to_string());
            }
            Task::List(users) => {
                let listed = all.fields.entry(users.fields().1.to_owned()).or_default();
                listed.sort_unstable();
                listed.truncate(order.max);
            }
            _ => {}
        }
        all
    }
}
