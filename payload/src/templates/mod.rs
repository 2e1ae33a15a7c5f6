//! Templates in Jinja, as devices announce them to Home Assistant. MiniJinja runs them, with Home Assistant's usual
//! `filters` and within `bounds`, for they come from devices.

mod bounds;
mod filters;
#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::LazyLock;

use minijinja::value::Serde;
use minijinja::{AutoEscape, Environment, Error, ErrorKind, Value, machinery};
use serde_json::Value as Json;

/// Bytes of a template, and of what it writes.
pub const BYTES_MAX: usize = 4096;

/// Fuel of one run. A unit pays for an instruction, or for 64 bytes of memory.
const FUEL: u64 = 20_000;

/// Fuel of all runs of a [`Runner`].
const RUNNER_FUEL: u64 = 100_000;

/// The variable with the time, in microseconds. No template can spell it.
const NOW: &str = "$now";

static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_fuel(Some(FUEL));
    environment.set_formatter(|output, state, value| {
        state.get_or_insert_extension(Written(None)).0 = Some(value.clone());
        minijinja::escape_formatter(output, state, value)
    });
    filters::add(&mut environment);
    bounds::add(&mut environment);
    environment
});

thread_local! {
    /// Fuel that the current run is known to have used. One that fails does not tell.
    static USED: Cell<u64> = const { Cell::new(0) };
}

/// The value of the last `{{ }}`.
struct Written(Option<Value>);

/// What a template is given.
pub struct Variables {
    value: Value,
    value_json: Value,
}

impl Variables {
    /// `value` is the text of a payload or the value of a command, and `value_json` the payload if it is JSON.
    pub fn new(value: &Json, value_json: Option<&Json>) -> Self {
        Self {
            value: Serde(value).into(),
            value_json: value_json.map(|json| Serde(json).into()).unwrap_or_default(),
        }
    }
}

/// What a template has made.
#[derive(Debug, PartialEq, Eq)]
pub struct Output {
    /// Without blanks at its ends.
    pub text: String,
    /// The value with its type if the text is that of one expression, and otherwise the text.
    pub value: Json,
}

/// Runs the templates for one message, which share its fuel.
pub struct Runner {
    now: u64,
    fuel: Cell<u64>,
}

impl Runner {
    /// `now` is what `now()` gives, in microseconds since 1970.
    pub fn new(now: u64) -> Self {
        Self {
            now,
            fuel: Cell::new(RUNNER_FUEL),
        }
    }

    /// `None` if the template writes nothing, or needs a member that the message does not have.
    ///
    /// # Errors
    /// A clause, when it is malformed, fails, or passes a bound.
    pub fn run(&self, template: &str, variables: &Variables) -> Result<Option<Output>, String> {
        if self.fuel.get() == 0 {
            return Err("the templates for this message have used up their fuel".to_owned());
        }
        USED.set(0);
        let outcome = contained(|| self.render(template, variables));
        let used = match &outcome {
            Err(error) if error.kind() == ErrorKind::OutOfFuel => FUEL,
            _ => USED.get(),
        };
        self.fuel
            .set(self.fuel.get().saturating_sub(used + template.len() as u64));
        // MiniJinja has no kind of error for arithmetic with what is undefined.
        let lacks_member = |error: &Error| match error.kind() {
            ErrorKind::InvalidOperation => error
                .detail()
                .is_some_and(|it| it.contains("operator") && it.contains("undefined")),
            kind => kind == ErrorKind::UndefinedError,
        };
        outcome.or_else(|error| {
            if lacks_member(&error) {
                Ok(None)
            } else {
                Err(clause(&error))
            }
        })
    }

    fn render(&self, template: &str, variables: &Variables) -> Result<Option<Output>, Error> {
        let source = bounds::prepare(template)?;
        let (program, blocks, mut text) = (bounds::compile(&source)?, BTreeMap::new(), String::new());
        let root = Value::from_pairs([
            ("value", variables.value.clone()),
            ("value_json", variables.value_json.clone()),
            (NOW, self.now.into()),
        ]);
        let (_, state) = machinery::eval(
            &ENVIRONMENT,
            &program,
            root,
            &blocks,
            &mut machinery::make_string_output(&mut text),
            AutoEscape::None,
        )?;
        bounds::spend(&state, 0)?;
        let text = text.trim();
        if text.len() > BYTES_MAX {
            return Err(refusal(format!("it writes more than {BYTES_MAX} bytes")));
        }
        let last = state.get_extension::<Written>().and_then(|written| written.0.as_ref());
        let only = last.filter(|last| !last.is_undefined() && last.to_string() == text);
        let value = only.and_then(|only| serde_json::to_value(only).ok());
        let value = value.or_else(|| (!text.is_empty()).then(|| text.into()));
        Ok(value.map(|value| Output {
            text: text.to_owned(),
            value,
        }))
    }
}

/// Checks the syntax and the size of a template.
///
/// # Errors
/// A clause.
pub fn check(template: &str) -> Result<(), String> {
    bounds::prepare(template)
        .and_then(|source| contained(|| bounds::compile(&source).map(drop)))
        .map_err(|error| clause(&error))
}

/// A panic in MiniJinja, as at the step -2^63 of a slice, fails one template and not its shard. Runs share nothing that changes.
fn contained<T>(run: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        USED.set(FUEL);
        Err(refusal(format!(
            "it cannot be run: {}",
            panic.downcast_ref::<&str>().unwrap_or(&"a defect")
        )))
    })
}

fn refusal(detail: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidOperation, detail.into())
}

fn clause(error: &Error) -> String {
    error.detail().map_or_else(|| error.kind().to_string(), str::to_owned)
}
