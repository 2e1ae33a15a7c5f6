//! The cost of a JSON Schema. A check runs in a shard and cannot be interrupted, so its work is bounded before it begins.
//!
//! A schema is unfolded into what it asks of each place in a payload. A *step* is about the work of looking at one byte.
//!
//! A recursive schema cannot be unfolded to its end. There each reference for an inner value stays one, and its target is
//! unfolded separately. The payload's own depth then ends the recursion.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::patterns::Patterns;
use crate::{Document, Node};

/// Keywords and subschemas, and the levels of those, when each reference is replaced by its target.
const PARTS_MAX: usize = 30_000;
const LEVELS_MAX: usize = 32;

/// The levels of subschemas around a reference of a recursive schema, for one payload. The check needs stack for each.
const NESTING_MAX: usize = 256;

/// The levels of the deepest references in all targets of a recursive schema together. This bounds its longest chain of
/// subschemas, for which the library needs stack too.
const CHAIN_MAX: usize = 1024;

/// The steps of applying a subschema to a value, however short that is.
const SUBSCHEMA_STEPS: usize = 4;

#[derive(Debug)]
pub(super) struct Cost {
    /// The whole schema, and then the other targets of its [references](Reference).
    roots: Vec<Place>,
    /// No payload takes more steps for each of its bytes.
    per_byte_max: usize,
    /// Whether the schema has `anyOf` or `oneOf`.
    pub(super) has_alternatives: bool,
    pub(super) is_recursive: bool,
}

/// The bound that a payload exceeds.
pub(super) enum Excess {
    Steps,
    Nesting,
}

/// The steps that all subschemas take for the value at one place.
#[derive(Debug, Default)]
struct Place {
    per_value: usize,
    per_byte: usize,
    references: Vec<Reference>,
    /// Members by name, and elements by index.
    named: BTreeMap<String, Self>,
    /// Every member or element.
    each: Option<Box<Self>>,
    /// The name of every member.
    names: Option<Box<Self>>,
}

/// A reference of a recursive schema that is not replaced by its target.
#[derive(Clone, Copy, Debug)]
struct Reference {
    /// An index of [`Cost::roots`].
    target: usize,
    /// How often it is applied.
    times: usize,
    /// The subschemas around it.
    levels: usize,
}

/// The steps that are left for a payload.
struct Budget<'a> {
    roots: &'a [Place],
    steps: usize,
}

struct Unfolding<'a> {
    root: &'a Value,
    /// The subschemas around the present one.
    path: Vec<&'a Value>,
    /// Whether the present subschema applies to something inside the value of the outermost one.
    is_inside: bool,
    /// Whether references for inner values stay.
    is_recursive: bool,
    /// The subschemas of [`Cost::roots`].
    targets: Vec<&'a Value>,
    /// The levels of the deepest reference that has stayed in the present one of those.
    deepest: usize,
    has_cycle: bool,
    parts: usize,
    patterns: Patterns<'a>,
    has_alternatives: bool,
    has_references: bool,
}

impl Cost {
    /// The error is a clause that says why the work would have no bound.
    pub(super) fn of(schema: &Value) -> Result<Self, String> {
        let mut whole = Unfolding::new(schema, false);
        match whole.finish() {
            Err(_) if whole.has_cycle => Unfolding::new(schema, true).finish(),
            result => result,
        }
    }

    /// Whether the check of some JSON takes so many steps at most. Finding that out takes no more.
    pub(super) fn fits(&self, json: &[u8], steps: usize) -> Result<(), Excess> {
        if self.per_byte_max.saturating_mul(json.len()) <= steps {
            return Ok(());
        }
        let document = Document::json(json).map_err(|_| Excess::Steps)?;
        let (roots, root) = (&self.roots[..], document.root());
        let whole = Reference {
            target: 0,
            times: 1,
            levels: 0,
        };
        Budget { roots, steps }.spend(&roots[0], root.as_json().len(), Some(root), whole)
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
}

impl Budget<'_> {
    /// Takes the steps for a value of so many bytes, or for a member's name. `via` sums up the references that have led here.
    fn spend(&mut self, place: &Place, bytes: usize, value: Option<Node<'_>>, via: Reference) -> Result<(), Excess> {
        let steps = place.per_byte.saturating_mul(bytes).saturating_add(place.per_value);
        self.steps = (self.steps.checked_sub(steps.saturating_mul(via.times))).ok_or(Excess::Steps)?;
        let roots = self.roots;
        for reference in &place.references {
            let via = Reference {
                target: reference.target,
                times: via.times.saturating_mul(reference.times),
                levels: via.levels + reference.levels,
            };
            if via.levels > NESTING_MAX {
                return Err(Excess::Nesting);
            }
            self.spend(&roots[via.target], bytes, value, via)?;
        }
        let Some(value) = value else { return Ok(()) };
        let elements = value
            .elements()
            .enumerate()
            .map(|(index, element)| (index.to_string().into(), element));
        for (name, child) in value.members().chain(elements) {
            if let Some(names) = &place.names {
                self.spend(names, name.len(), None, via)?;
            }
            for inner in place.named.get(&*name).into_iter().chain(place.each.as_deref()) {
                self.spend(inner, child.as_json().len(), Some(child), via)?;
            }
        }
        Ok(())
    }
}

impl<'a> Unfolding<'a> {
    fn new(root: &'a Value, is_recursive: bool) -> Self {
        Self {
            root,
            path: Vec::new(),
            is_inside: false,
            is_recursive,
            targets: vec![root],
            deepest: 0,
            has_cycle: false,
            parts: 0,
            patterns: Patterns::default(),
            has_alternatives: false,
            has_references: false,
        }
    }

    fn finish(&mut self) -> Result<Cost, String> {
        let (mut roots, mut chain) = (Vec::<Place>::new(), 0);
        while let Some(&target) = self.targets.get(roots.len()) {
            let mut place = Place::default();
            self.add(target, &mut place, 1)?;
            roots.push(place);
            chain += std::mem::take(&mut self.deepest);
            if chain > CHAIN_MAX {
                return Err(format!(
                    "it is recursive, and its definitions have more than {CHAIN_MAX} levels in all"
                ));
            }
        }
        check_scopes(self.root, self.has_references, false)?;
        Ok(Cost {
            per_byte_max: if self.is_recursive {
                usize::MAX
            } else {
                roots[0].per_byte_max()
            },
            roots,
            has_alternatives: self.has_alternatives,
            is_recursive: self.is_recursive,
        })
    }

    /// Adds a subschema that is applied to a place so many times.
    fn add(&mut self, schema: &'a Value, place: &mut Place, mut times: usize) -> Result<(), String> {
        if !self.keeps_references() && self.path.iter().any(|outer| std::ptr::eq(*outer, schema)) {
            self.has_cycle = true;
            return Err("it refers to itself for the same value, so a check would never end".to_owned());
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

    /// The same for a member, an element or a name.
    fn add_inside(&mut self, schema: &'a Value, place: &mut Place, times: usize) -> Result<(), String> {
        let was_inside = std::mem::replace(&mut self.is_inside, true);
        self.add(schema, place, times)?;
        self.is_inside = was_inside;
        Ok(())
    }

    fn add_reference(&mut self, schema: &'a Value, place: &mut Place, times: usize) -> Result<(), String> {
        self.has_references = true;
        if !self.keeps_references() {
            return self.add(schema, place, times);
        }
        let known = self.targets.iter().position(|it| std::ptr::eq(*it, schema));
        let (target, levels) = (known.unwrap_or(self.targets.len()), self.path.len());
        self.targets.extend(known.is_none().then_some(schema));
        self.deepest = self.deepest.max(levels);
        place.references.push(Reference { target, times, levels });
        Ok(())
    }

    const fn keeps_references(&self) -> bool {
        self.is_recursive && self.is_inside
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
            ("$ref", Value::String(reference)) => self.add_reference(self.target(reference)?, place, times)?,
            // Linking replaces all others.
            ("$dynamicRef" | "$recursiveRef", _) => {
                return Err(format!("it has `{keyword}` beside `$ref`, or in a draft that lacks it"));
            }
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
                    self.add_inside(schema, place.named.entry(name.clone()).or_default(), times)?;
                }
            }
            ("items" | "prefixItems", Value::Array(all)) => {
                for (index, schema) in all.iter().enumerate() {
                    self.add_inside(schema, place.named.entry(index.to_string()).or_default(), times)?;
                }
            }
            ("patternProperties", Value::Object(all)) => {
                for (pattern, schema) in all {
                    place.names.get_or_insert_default().per_byte += times * self.patterns.steps(pattern)?;
                    self.add_inside(schema, place.each.get_or_insert_default(), times)?;
                }
            }
            ("items" | "contains" | "additionalItems" | "unevaluatedItems", _)
            | ("additionalProperties" | "unevaluatedProperties", _) => {
                self.add_inside(value, place.each.get_or_insert_default(), times)?;
            }
            ("propertyNames", _) => self.add_inside(value, place.names.get_or_insert_default(), times)?,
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
