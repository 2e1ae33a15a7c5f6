//! Keywords of a JSON Schema that check nothing, although their author may think so. The specification has them ignored
//! (2020-12 core §6.5), so they are warnings.

use std::collections::BTreeSet;

use jsonschema::Draft;
use serde_json::Value;

use crate::invalid::{Clipped, step};

/// The warnings about one schema, and the characters of a name or a place in one.
const WARNINGS_MAX: usize = 20;
const QUOTED_MAX: usize = 100;

/// Keywords whose value is a subschema or a list of them, those with subschemas by name, and the other ones that check.
pub(crate) const APPLYING: &str = "items prefixItems additionalItems unevaluatedItems contains additionalProperties \
    unevaluatedProperties propertyNames allOf anyOf oneOf not if then else";
pub(crate) const NAMING: &str = "properties patternProperties dependencies dependentSchemas $defs definitions";
pub(crate) const CHECKING: &str = "type enum const required dependentRequired minimum maximum exclusiveMinimum \
    exclusiveMaximum multipleOf minLength maxLength pattern minItems maxItems uniqueItems minContains maxContains \
    minProperties maxProperties $ref";

/// What nobody takes for a check, in the drafts and in common use.
pub(crate) const DESCRIBING: &str = "$schema $id id $anchor $dynamicAnchor $recursiveAnchor $vocabulary $comment \
    $defs definitions title description default examples deprecated readOnly writeOnly contentEncoding \
    contentMediaType contentSchema example unit units version markdownDescription";

#[derive(Default)]
struct Review<'a> {
    warned: BTreeSet<&'a str>,
    warnings: Vec<String>,
}

/// A clause about the first place of each such keyword. A text that is no JSON has none.
pub(crate) fn warnings(text: &str) -> Vec<String> {
    let schema = serde_json::from_str(text).unwrap_or_default();
    let mut review = Review::default();
    review.add(&schema, "#", Draft::default());
    review.warnings
}

impl<'a> Review<'a> {
    fn add(&mut self, schema: &'a Value, at: &str, draft: Draft) {
        let (draft, at) = (draft.detect(schema), Clipped(at, QUOTED_MAX).to_string());
        for (index, inner) in schema.as_array().into_iter().flatten().enumerate() {
            self.add(inner, &format!("{at}/{index}"), draft);
        }
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            if self.warnings.len() < WARNINGS_MAX && !self.warned.contains(keyword.as_str()) {
                let name = Clipped(keyword, QUOTED_MAX).to_string();
                if let Some(doubt) = doubt(&name, schema, draft) {
                    self.warned.insert(keyword);
                    self.warnings.push(format!("`{name}` at `{at}` {doubt}"));
                }
            }
            if has(APPLYING, keyword) {
                self.add(value, &format!("{at}/{keyword}"), draft);
            }
            for (name, inner) in value.as_object().filter(|_| has(NAMING, keyword)).into_iter().flatten() {
                self.add(inner, &format!("{at}/{keyword}{}", step(name)), draft);
            }
        }
    }
}

/// A predicate about a keyword of a subschema, if it checks nothing although it seems to.
pub(crate) fn doubt(keyword: &str, schema: &Value, draft: Draft) -> Option<String> {
    if has(DESCRIBING, keyword) || keyword.starts_with("x-") || keyword.starts_with('@') {
        return None;
    }
    if keyword == "format" {
        return Some("is not checked, there or elsewhere: a `pattern` is".to_owned());
    }
    if draft.is_known_keyword(keyword) {
        // Draft 7 core §8.3.
        let is_hidden = draft <= Draft::Draft7 && keyword != "$ref" && schema.get("$ref").is_some();
        return is_hidden.then(|| "is ignored beside `$ref` in this draft: put both into `allOf`".to_owned());
    }
    Some(match nearest(keyword) {
        Some(same) if same == keyword => "is ignored, as the draft that `$schema` names lacks it".to_owned(),
        Some(near) => format!("is no keyword, and is ignored: did you mean `{near}`?"),
        None => "is no keyword, and is ignored: a field belongs into `properties`, and a note may begin with `x-`"
            .to_owned(),
    })
}

/// The keyword that differs in a third of the letters at most, or else the first of which this is the beginning.
fn nearest(word: &str) -> Option<&'static str> {
    let word = word.to_lowercase();
    let all = || {
        [CHECKING, NAMING, APPLYING, DESCRIBING]
            .into_iter()
            .flat_map(|list| list.split(' '))
    };
    let (distance, near) = all()
        .map(|it| (strsim::osa_distance(&word, &it.to_lowercase()), it))
        .min()?;
    (distance <= word.len() / 3)
        .then_some(near)
        .or_else(|| all().find(|it| word.len() >= 3 && it.starts_with(&word)))
}

pub(crate) fn has(list: &str, keyword: &str) -> bool {
    list.split(' ').any(|it| it == keyword)
}
