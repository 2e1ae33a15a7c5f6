//! JSON Schema, from draft 4 to 2020-12.

use jsonschema::error::ValidationErrorKind as Fault;
use jsonschema::{PatternOptions, ValidationError, Validator};
use serde_json::Value;

use super::cost::{Cost, Excess};
use super::instance::{Instance, Tokens};
use crate::invalid::step;
use crate::{Invalid, tokens};

/// The [steps](Cost) of one check, and those that each byte of the payload adds to them. Beyond: the payload is invalid.
const STEPS_MAX: usize = 4 << 20;
const STEPS_PER_BYTE: usize = 8;

/// The steps up to which the field is named that fits no alternative. For that the library lists all faults of each.
const EXPLAINED_STEPS_MAX: usize = 128 << 10;

/// Stands for the value in the library's sentences.
const IT: &str = "it";

#[derive(Debug)]
pub(crate) struct JsonSchema {
    validator: Validator<Tokens>,
    cost: Cost,
}

impl JsonSchema {
    /// The error is a clause.
    pub(crate) fn new(text: &str) -> Result<Self, String> {
        let mut schema: Value = serde_json::from_str(text).map_err(|error| format!("it is no JSON: {error}"))?;
        if let Value::Object(keywords) = &mut schema {
            // With the name of a built-in schema, its references could lead there.
            keywords.retain(|keyword, _| keyword != "$id" && keyword != "id");
        }
        let cost = Cost::of(&schema)?;
        let options = jsonschema::options_for::<Tokens>()
            .offline()
            .should_validate_formats(false)
            .with_pattern_options(PatternOptions::regex());
        let validator = options.build(&schema).map_err(|error| {
            format!(
                "it is no JSON Schema: at `#{}`, {}",
                error.instance_path(),
                error.masked_with("the value")
            )
        })?;
        Ok(Self { validator, cost })
    }

    pub(crate) const fn is_recursive(&self) -> bool {
        self.cost.is_recursive
    }

    /// Checks bytes that should be JSON.
    pub(crate) fn check(&self, json: &[u8]) -> Result<(), Invalid> {
        let tokens = tokens::of(json)?;
        if let Err(excess) = self.cost.fits(json, STEPS_MAX + STEPS_PER_BYTE * json.len()) {
            return Err(Invalid::new(match excess {
                Excess::Steps => "is too large for the patterns and alternatives of its schema",
                Excess::Nesting => "is nested too deeply for its recursive schema",
            }));
        }
        if self.validator.is_valid(Instance(&tokens)) {
            return Ok(());
        }
        if self.cost.has_alternatives && self.cost.fits(json, EXPLAINED_STEPS_MAX).is_err() {
            return Err(Invalid::new("does not fit its schema"));
        }
        self.validator
            .validate(Instance(&tokens))
            .map_err(|error| described(&error))
    }
}

fn described(error: &ValidationError<'_>) -> Invalid {
    let field = error.instance_path().to_string();
    let of_member = |name: Option<&str>, problem: &str| Invalid {
        field: field.clone() + &step(name.unwrap_or_default()),
        problem: problem.to_owned(),
    };
    match error.kind() {
        Fault::Required { property } => return of_member(property.as_str(), "is missing"),
        Fault::AdditionalProperties { unexpected } | Fault::UnevaluatedProperties { unexpected } => {
            return of_member(unexpected.first().map(String::as_str), "is not in the schema");
        }
        Fault::AnyOf { context } | Fault::OneOfNotValid { context } => {
            // If only one alternative has the value's type, that is the one which was meant.
            let is_of_other_type = |fault: &&ValidationError<'_>| {
                matches!(fault.kind(), Fault::Type { .. }) && fault.instance_path().as_str() == field
            };
            let faults = context.iter().filter_map(|faults| faults.first());
            if let [only] = Vec::from_iter(faults.filter(|fault| !is_of_other_type(fault)))[..] {
                return described(only);
            }
        }
        _ => {}
    }
    let sentence = error.masked_with(IT).to_string();
    let problem = match sentence.split_once(' ') {
        Some((IT, predicate)) => predicate.to_owned(),
        _ => format!("does not fit its schema: {sentence}"),
    };
    Invalid { field, problem }
}
