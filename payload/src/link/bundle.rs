//! The bundle of a JSON Schema: its checks in draft 2020-12, with a definition for the target of each reference.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use jsonschema::Draft;
use serde_json::{Map, Value};

use super::resources::{Place, Resources};
use super::{Language, Linked, SchemaFiles};
use crate::SCHEMA_BYTES_MAX;
use crate::schema::keywords::{APPLYING, CHECKING, DESCRIBING, NAMING, doubt, has};

const DIALECT: &str = "https://json-schema.org/draft/2020-12/schema";

/// The different targets of a schema's references.
const DEFINITIONS_MAX: usize = 4096;

struct Bundle<'a> {
    resources: Resources<'a>,
    /// The names of the definitions, by the path and the pointer of their origin.
    names: BTreeMap<(String, String), String>,
    taken: BTreeSet<String>,
    /// The definitions that are not copied yet.
    pending: VecDeque<(String, Place)>,
}

/// Links the schema in a file. Each definition is one line, so the text is short and its diffs are readable.
pub(super) fn link(path: &str, text: &str, files: &dyn SchemaFiles) -> Result<Linked, String> {
    let (resources, root) = Resources::new(path, text, files)?;
    let mut bundle = Bundle {
        resources,
        names: BTreeMap::new(),
        taken: BTreeSet::new(),
        pending: VecDeque::new(),
    };
    let member = |name: &str, value: &Value| format!("{}: {value}", Value::from(name));
    let mut members = vec![member("$schema", &DIALECT.into())];
    members.extend(
        bundle
            .copy_keywords(&root)?
            .iter()
            .map(|(keyword, value)| member(keyword, value)),
    );
    let (mut definitions, mut bytes) = (Vec::new(), 0);
    // A text that is too long is refused below, so the rest need not be read.
    while let Some((name, place)) = bundle.pending.pop_front().filter(|_| bytes <= SCHEMA_BYTES_MAX) {
        let definition = member(&name, &bundle.copy(&place)?);
        bytes += definition.len();
        definitions.push(definition);
    }
    members.push(format!("\"$defs\": {{\n    {}\n  }}", definitions.join(",\n    ")));
    let text = format!("{{\n  {}\n}}\n", members.join(",\n  "));
    Linked::checked(text, &Language::Json, "", Vec::from_iter(bundle.resources.warnings))
}

impl Bundle<'_> {
    /// A subschema, or a list of them. The parser of JSON bounds the recursion.
    fn copy(&mut self, place: &Place) -> Result<Value, String> {
        match place.value() {
            Value::Object(_) => self.copy_keywords(place).map(Value::Object),
            Value::Array(all) => (0..all.len())
                .map(|at| self.copy(&place.child(&at.to_string())))
                .collect(),
            other => Ok(other.clone()),
        }
    }

    fn copy_keywords(&mut self, place: &Place) -> Result<Map<String, Value>, String> {
        let (schema, draft, mut copy) = (place.value(), place.draft(), Map::new());
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            if has(DESCRIBING, keyword) {
                continue;
            }
            // In draft 2020-12 it would begin to check.
            if [APPLYING, NAMING, CHECKING].iter().any(|list| has(list, keyword))
                && let Some(doubt) = doubt(keyword, schema, draft)
            {
                self.resources
                    .warnings
                    .insert(format!("`{keyword}`{} {doubt}", place.in_file()));
                continue;
            }
            if let ("$dynamicRef" | "$recursiveRef", Some(reference)) = (keyword.as_str(), value.as_str())
                && draft.is_known_keyword(keyword)
                && schema.get("$ref").is_none()
            {
                let target = self.resources.resolve_dynamic(place, reference)?;
                copy.insert("$ref".to_owned(), self.define(target)?.into());
                continue;
            }
            let inner = place.child(keyword);
            let value = match value {
                Value::String(reference) if keyword == "$ref" => {
                    let target = self.resources.resolve(place, reference)?;
                    self.define(target)?.into()
                }
                Value::Object(all) if has(NAMING, keyword) => {
                    let copies = all
                        .keys()
                        .map(|name| self.copy(&inner.child(name)).map(|it| (name.clone(), it)));
                    Value::Object(copies.collect::<Result<_, _>>()?)
                }
                _ if has(APPLYING, keyword) => self.copy(&inner)?,
                _ => value.clone(),
            };
            copy.insert(keyword.clone(), value);
        }
        upgrade(&mut copy, draft);
        Ok(copy)
    }

    /// The reference to a target's definition. Its name, such as `common.location`, does not depend on a folder.
    fn define(&mut self, target: Place) -> Result<String, String> {
        let origin = (target.path().to_owned(), target.pointer.clone());
        if !self.names.contains_key(&origin) {
            if self.names.len() == DEFINITIONS_MAX {
                return Err(format!("it refers to more than {DEFINITIONS_MAX} definitions"));
            }
            let words = [origin.0.trim_end_matches(".json"), &origin.1].map(|it| it.rsplit('/').next().unwrap_or(it));
            let mut name = words.join(".").trim_matches('.').to_owned();
            name.retain(|char| char.is_ascii_alphanumeric() || "-_.".contains(char));
            while name.is_empty() || !self.taken.insert(name.clone()) {
                name += &format!("-{}", self.names.len());
            }
            self.pending.push_back((name.clone(), target));
            self.names.insert(origin.clone(), name);
        }
        Ok(format!("#/$defs/{}", self.names[&origin]))
    }
}

/// Rewrites the keywords that mean something else in draft 2020-12.
fn upgrade(schema: &mut Map<String, Value>, draft: Draft) {
    if draft < Draft::Draft202012 {
        let further = schema.remove("additionalItems");
        if schema.get("items").is_some_and(Value::is_array) {
            let first = schema.remove("items");
            schema.extend(first.map(|it| ("prefixItems".to_owned(), it)));
            schema.extend(further.map(|it| ("items".to_owned(), it)));
        }
    }
    for (exclusive, bound) in [("exclusiveMinimum", "minimum"), ("exclusiveMaximum", "maximum")] {
        if let (Draft::Draft4, Some(is_exclusive)) = (draft, schema.get(exclusive).and_then(Value::as_bool)) {
            schema.remove(exclusive);
            if is_exclusive && let Some(limit) = schema.remove(bound) {
                schema.insert(exclusive.to_owned(), limit);
            }
        }
    }
}
