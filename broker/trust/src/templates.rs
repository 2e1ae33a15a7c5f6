//! Templates: parts of proposals that an operator has prepared, with placeholders for parameters.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::evaluation::{Asker, Evaluation, Kind, Record, quoted, term};
use super::{Limits, Result, proposals};
use heronry_broker_engine::rows::{Quota, at_most};
use heronry_xmpp::stanza::StanzaError;
use heronry_xmpp::xep::trust::requests::{DeleteTemplate, GetTemplates, Templates};
use heronry_xmpp::xep::trust::{Proposal, Template, jose};

/// The members of a proposal that a template may have.
const MEMBERS: [&str; 10] = [
    "title", "text", "parties", "grants", "from", "until", "days", "uses", "rate", "price",
];

impl Record for Template {
    const KIND: Kind = Kind::Template;

    fn name(&self) -> String {
        self.name.clone()
    }

    fn terms(&self) -> Vec<String> {
        vec![all()]
    }

    fn quotas(&self, limits: &Limits) -> Vec<Quota> {
        let (what, group, max) = ("templates", all(), limits.templates_max);
        vec![Quota::new(what, group, max)]
    }
}

pub(super) fn put(cx: &mut Evaluation<'_>, asker: &Asker, template: Template) -> Result<Template> {
    asker.must_be_operator()?;
    for name in template.parameters.keys().chain([&template.name]) {
        proposals::check_name(name)?;
    }
    if let Some(name) = template.terms.keys().find(|name| !MEMBERS.contains(&name.as_str())) {
        return Err(wrong(format!(
            "terms have no {}; they have {}",
            quoted(name),
            MEMBERS.join(", ")
        )));
    }
    jose::canonical(&template)?;
    // Finds placeholders without a parameter.
    let blanks = template
        .parameters
        .keys()
        .map(|name| (name.clone(), "".into()))
        .collect();
    let mut room = cx.limits.document_bytes_max;
    fill(template.terms.clone().into(), &blanks, &mut room)?;
    cx.put(&template)?;
    Ok(template)
}

pub(super) fn delete(
    cx: &mut Evaluation<'_>,
    asker: &Asker,
    DeleteTemplate { name }: DeleteTemplate,
) -> Result<Template> {
    asker.must_be_operator()?;
    let template = existing(cx, &name)?;
    cx.delete::<Template>(&name)?;
    Ok(template)
}

pub(super) fn list(cx: &mut Evaluation<'_>, asker: &Asker, GetTemplates { after }: GetTemplates) -> Result<Templates> {
    proposals::check_proposer(cx, asker)?;
    let (templates, next) = cx.page(&all(), (after, None), Some::<Template>)?;
    Ok(Templates { templates, next })
}

/// A proposal with all that its template says. It may add to that, and change nothing.
pub(super) fn expand(cx: &Evaluation<'_>, mut proposal: Proposal) -> Result<Proposal> {
    let Some(name) = &proposal.template else {
        return Ok(proposal);
    };
    let Template {
        name,
        mut parameters,
        terms,
    } = existing(cx, name)?;
    for (parameter, value) in std::mem::take(&mut proposal.parameters) {
        let unknown = || wrong(format!("the template {name} has no parameter {}", quoted(&parameter)));
        *parameters.get_mut(&parameter).ok_or_else(unknown)? = value;
    }
    if let Some((parameter, _)) = parameters.iter().find(|(_, value)| value.is_null()) {
        return Err(wrong(format!("the template {name} needs the parameter `{parameter}`")));
    }
    let mut room = cx.limits.document_bytes_max;
    let mut terms = fill(terms.into(), &parameters, &mut room)?;
    proposal.parameters = parameters;
    let added = serde_json::from_value::<Map<_, _>>(serde_json::json!(proposal)).unwrap_or_default();
    for (member, value) in added {
        let is_fixed = match (&mut terms[&member], value) {
            (Value::Object(roles), Value::Object(more)) if member == "parties" => more
                .into_iter()
                .any(|(role, party)| roles.insert(role, party).is_some()),
            (place, value) => !std::mem::replace(place, value).is_null(),
        };
        if is_fixed {
            return Err(wrong(format!("`{member}` would change what the template {name} says")));
        }
    }
    serde_json::from_value(terms).map_err(|error| {
        wrong(format!(
            "the template {name} with these parameters is no proposal: {}",
            quoted(&error.to_string())
        ))
    })
}

/// Replaces the placeholders in all strings. `room` is the bytes that their values may still have.
fn fill(value: Value, parameters: &BTreeMap<String, Value>, room: &mut usize) -> Result<Value> {
    Ok(match value {
        Value::Array(items) => items
            .into_iter()
            .map(|item| fill(item, parameters, room))
            .collect::<Result<_>>()?,
        Value::Object(members) => {
            let filled = members
                .into_iter()
                .map(|(name, member)| Ok((name, fill(member, parameters, room)?)));
            filled.collect::<Result<Map<_, _>>>()?.into()
        }
        Value::String(text) => {
            let (mut filled, mut rest) = (String::new(), text.as_str());
            while let Some((before, after)) = rest.split_once("${")
                && let Some((name, after)) = after.split_once('}')
            {
                let unknown = || {
                    wrong(format!(
                        "the placeholder {} is none of the template's parameters",
                        quoted(name)
                    ))
                };
                let value = parameters.get(name).ok_or_else(unknown)?;
                let words = in_words(value);
                at_most(*room, "further bytes in the terms", words.len() + 1)?;
                *room -= words.len() + 1;
                if text.len() == name.len() + 3 {
                    return Ok(value.clone());
                }
                filled.extend([before, &words]);
                rest = after;
            }
            (filled + rest).into()
        }
        other => other,
    })
}

fn in_words(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) if !items.is_empty() => Vec::from_iter(items.iter().map(in_words)).join(", "),
        other => other.to_string(),
    }
}

fn existing(cx: &Evaluation<'_>, name: &str) -> Result<Template> {
    let unknown = || StanzaError::item_not_found().with_text(format!("there is no template {}", quoted(name)));
    cx.get(name)?.ok_or_else(unknown)
}

fn wrong(text: String) -> StanzaError {
    StanzaError::bad_request().with_text(text)
}

fn all() -> String {
    term("template", "")
}
