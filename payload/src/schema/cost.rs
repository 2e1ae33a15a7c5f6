//! The cost of a JSON Schema. A check runs in a shard and cannot be interrupted, so its work is bounded before it begins.
//!
//! A schema is unfolded into what it asks of each place in a payload. A *step* is about the work of looking at one byte.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::patterns::Patterns;
use crate::{Document, Node};

/// Keywords and subschemas, and the levels of those, when each reference is replaced by its target.
const PARTS_MAX: usize = 30_000;
const LEVELS_MAX: usize = 32;

/// The steps of applying a subschema to a value, however short that is.
const SUBSCHEMA_STEPS: usize = 4;

#[derive(Debug)]
pub(super) struct Cost {
    root: Place,
    /// No payload takes more steps for each of its bytes.
    per_byte_max: usize,
    /// Whether the schema has `anyOf` or `oneOf`.
    pub(super) has_alternatives: bool,
}

/// The steps that all subschemas take for the value at one place.
#[derive(Debug, Default)]
struct Place {
    per_value: usize,
    per_byte: usize,
    /// Members by name, and elements by index.
    named: BTreeMap<String, Self>,
    /// Every member or element.
    each: Option<Box<Self>>,
    /// The name of every member.
    names: Option<Box<Self>>,
}

struct Unfolding<'a> {
    root: &'a Value,
    /// The subschemas around the present one.
    path: Vec<&'a Value>,
    parts: usize,
    patterns: Patterns<'a>,
    has_alternatives: bool,
    has_references: bool,
}

impl Cost {
    /// The error is a clause that says why the work would have no bound.
    pub(super) fn of(schema: &Value) -> Result<Self, String> {
        let mut unfolding = Unfolding {
            root: schema,
            path: Vec::new(),
            parts: 0,
            patterns: Patterns::default(),
            has_alternatives: false,
            has_references: false,
        };
        let mut root = Place::default();
        unfolding.add(schema, &mut root, 1)?;
        check_scopes(schema, unfolding.has_references, false)?;
        Ok(Self {
            per_byte_max: root.per_byte_max(),
            root,
            has_alternatives: unfolding.has_alternatives,
        })
    }

    /// Whether the check of some JSON takes so many steps at most. Finding that out takes no more.
    pub(super) fn is_within(&self, json: &[u8], mut steps: usize) -> bool {
        self.per_byte_max.saturating_mul(json.len()) <= steps
            || Document::json(json).is_ok_and(|document| self.root.spend(document.root(), &mut steps).is_some())
    }
}

impl Place {
    fn per_byte_max(&self) -> usize {
        let named = self.named.values().map(Self::per_byte_max).max().unwrap_or_default();
        let all: usize = self
            .each
            .iter()
            .chain(&self.names)
            .map(|place| place.per_byte_max())
            .sum();
        self.per_value + self.per_byte + named + all
    }

    /// Takes the steps for a value from those that are left; `None` if they are too few.
    fn spend(&self, value: Node<'_>, left: &mut usize) -> Option<()> {
        self.spend_bytes(value.as_json().len(), left)?;
        let elements = value
            .elements()
            .enumerate()
            .map(|(index, element)| (index.to_string().into(), element));
        for (name, child) in value.members().chain(elements) {
            self.names
                .iter()
                .try_for_each(|names| names.spend_bytes(name.len(), left))?;
            let mut places = self.named.get(&*name).into_iter().chain(self.each.as_deref());
            places.try_for_each(|place| place.spend(child, left))?;
        }
        Some(())
    }

    fn spend_bytes(&self, bytes: usize, left: &mut usize) -> Option<()> {
        *left = left
            .checked_sub(self.per_value)?
            .checked_sub(self.per_byte.checked_mul(bytes)?)?;
        Some(())
    }
}

impl<'a> Unfolding<'a> {
    /// Adds a subschema that is applied to a place so many times.
    fn add(&mut self, schema: &'a Value, place: &mut Place, mut times: usize) -> Result<(), String> {
        if self.path.iter().any(|outer| std::ptr::eq(*outer, schema)) {
            return Err("it refers to itself: write out the levels that a payload may have".to_owned());
        }
        if self.path.len() == LEVELS_MAX {
            return Err(format!("with its references it has more than {LEVELS_MAX} levels"));
        }
        let keywords = || schema.as_object().into_iter().flatten();
        self.count(times * (1 + keywords().count()))?;
        // These apply the other keywords once more.
        times *= 1 + keywords()
            .filter(|(keyword, _)| keyword.starts_with("unevaluated"))
            .count();
        place.per_byte += times;
        place.per_value += times * SUBSCHEMA_STEPS;
        self.path.push(schema);
        keywords().try_for_each(|(keyword, value)| self.add_keyword(keyword, value, place, times))?;
        self.path.pop();
        Ok(())
    }

    fn add_keyword(&mut self, keyword: &str, value: &'a Value, place: &mut Place, times: usize) -> Result<(), String> {
        if matches!(
            keyword,
            "enum" | "const" | "required" | "not" | "dependencies" | "dependentRequired"
        ) {
            // They are compared, or copied into a fault.
            let steps = times * value.to_string().len().div_ceil(8);
            place.per_value += steps;
            self.count(steps / 16)?;
        }
        match (keyword, value) {
            ("$ref", Value::String(reference)) => {
                self.has_references = true;
                self.add(self.target(reference)?, place, times)?;
            }
            ("$dynamicRef" | "$recursiveRef", _) => return Err(format!("it may refer to itself by `{keyword}`")),
            ("not" | "if" | "then" | "else", _) => self.add(value, place, times)?,
            ("allOf" | "anyOf" | "oneOf", Value::Array(all)) => {
                self.has_alternatives |= keyword != "allOf";
                all.iter().try_for_each(|schema| self.add(schema, place, times))?;
            }
            ("dependencies" | "dependentRequired" | "dependentSchemas", Value::Object(all)) => {
                all.values().try_for_each(|schema| self.add(schema, place, times))?;
            }
            ("properties", Value::Object(all)) => {
                for (name, schema) in all {
                    self.count(name.len() / 128)?;
                    self.add(schema, place.named.entry(name.clone()).or_default(), times)?;
                }
            }
            ("items" | "prefixItems", Value::Array(all)) => {
                for (index, schema) in all.iter().enumerate() {
                    self.add(schema, place.named.entry(index.to_string()).or_default(), times)?;
                }
            }
            ("patternProperties", Value::Object(all)) => {
                for (pattern, schema) in all {
                    place.names.get_or_insert_default().per_byte += times * self.patterns.steps(pattern)?;
                    self.add(schema, place.each.get_or_insert_default(), times)?;
                }
            }
            ("items" | "contains" | "additionalItems" | "unevaluatedItems", _)
            | ("additionalProperties" | "unevaluatedProperties", _) => {
                self.add(value, place.each.get_or_insert_default(), times)?;
            }
            ("propertyNames", _) => self.add(value, place.names.get_or_insert_default(), times)?,
            ("pattern", Value::String(pattern)) => place.per_byte += times * self.patterns.steps(pattern)?,
            ("uniqueItems" | "contentMediaType", _) => place.per_byte += times * 8,
            ("minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum", _) => place.per_value += times * 8,
            ("required", Value::Array(names)) => place.per_value += times * 8 * names.len(),
            ("multipleOf", _) => place.per_value += times * 64,
            _ => {}
        }
        Ok(())
    }

    fn count(&mut self, parts: usize) -> Result<(), String> {
        self.parts += parts;
        match self.parts <= PARTS_MAX {
            true => Ok(()),
            false => Err(format!(
                "with its references written out it has more than {PARTS_MAX} parts"
            )),
        }
    }

    fn target(&self, reference: &str) -> Result<&'a Value, String> {
        let pointer = reference
            .strip_prefix('#')
            .map(|pointer| percent_decode_str(pointer).decode_utf8_lossy());
        pointer.and_then(|pointer| self.root.pointer(&pointer)).ok_or_else(|| {
            format!("{reference:?} is no pointer into this schema, such as \"#/$defs/name\", and nothing is fetched")
        })
    }
}

/// Refuses what would make the library apply other subschemas than the unfolded ones: a dialect of the schema's own, and
/// identifiers that change where a reference leads. Draft 4 writes those as `id`.
fn check_scopes(value: &Value, has_references: bool, mut is_draft_4: bool) -> Result<(), String> {
    if let Some(dialect) = value["$schema"].as_str() {
        if dialect.split('/').nth(2) != Some("json-schema.org") {
            return Err(format!(
                "{dialect:?} is no draft of JSON Schema, and nothing is fetched"
            ));
        }
        is_draft_4 |= dialect.contains("draft-04");
    }
    let mut ids = value["$id"]
        .as_str()
        .into_iter()
        .chain(value["id"].as_str().filter(|_| is_draft_4));
    if let Some(id) = ids.find(|id| id.contains("json-schema.org") || (has_references && !id.starts_with('#'))) {
        return Err(format!(
            "the inner identifier {id:?} changes where references lead: remove it"
        ));
    }
    let members = value.as_object().into_iter().flat_map(|members| members.values());
    let mut children = members.chain(value.as_array().into_iter().flatten());
    children.try_for_each(|child| check_scopes(child, has_references, is_draft_4))
}
