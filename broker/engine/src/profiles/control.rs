//! Controls: which values a parameter takes, and the payloads of its commands.

use serde::Deserialize;
use serde_json::Value as Json;

use super::mapping::{check_form, check_topic};
use super::template::{self, Bindings};
use super::values::{Form, whole};
use heronry_payload::templates::{self, Runner, Variables};
use heronry_xmpp::xep::iot::{Value, ValueType};

/// A text that shows where a template puts its value.
const PROBE: &str = "x7probe7x";

/// A parameter that a command sets.
#[derive(Clone, PartialEq, prost::Message, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Control {
    /// The parameter's name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// A template of the command's topic.
    #[prost(string, tag = "2")]
    pub topic: String,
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
    /// The command as a text. Without it and without `json`, the command is the value.
    #[prost(string, optional, tag = "6")]
    pub payload: Option<String>,
    /// The command as JSON. The string `"${value}"` becomes a value of its type, and `${text}` is a part of a string.
    #[prost(string, optional, tag = "7")]
    pub json: Option<String>,
    /// The lowest number that it takes, or the fewest characters of a string.
    #[prost(double, optional, tag = "8")]
    pub min: Option<f64>,
    /// The highest number that it takes, or the most characters of a string.
    #[prost(double, optional, tag = "9")]
    pub max: Option<f64>,
    /// The command as Jinja, which is given `value`.
    #[prost(string, optional, tag = "10")]
    pub template: Option<String>,
    /// The strings that it takes; empty for any.
    #[prost(string, repeated, tag = "11")]
    pub choices: Vec<String>,
    /// A regular expression that matches the beginning of the strings that it takes.
    #[prost(string, optional, tag = "12")]
    #[serde(skip)]
    pub pattern: Option<String>,
    /// It stands for so many controls, whose numbers are `${key}`; 0 for one without a number.
    #[prost(uint32, tag = "13")]
    pub channels: u32,
    /// How far a reported number may be from the one that was set, to confirm it.
    #[prost(double, tag = "14")]
    pub tolerance: f64,
}

impl Control {
    pub(crate) fn templates(&self) -> impl Iterator<Item = &String> {
        [&self.topic].into_iter().chain(&self.payload).chain(&self.json)
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        if matches!(&*self.type_, "" | "json") {
            return Err("it needs a `type`: boolean, number or string".to_owned());
        }
        let form = Form {
            type_: &self.type_,
            on: &self.on,
            off: &self.off,
        };
        check_form(&self.name, form)?;
        let key: &[&str] = if self.channels > 0 { &["key"] } else { &[] };
        template::check(&self.name, key)?;
        check_topic(&self.topic, &[&["name", "node"], key].concat())?;
        templates::check(self.template.as_deref().unwrap_or_default())
            .map_err(|problem| format!("its template is wrong: {problem}"))?;
        match (&self.payload, &self.json) {
            (Some(_), _) | (_, Some(_)) if self.template.is_some() => {
                Err("a `template` goes with neither `payload` nor `json`".to_owned())
            }
            (Some(_), Some(_)) => Err("it has both `payload` and `json`".to_owned()),
            (Some(text), None) if self.type_ == "string" && text != "${value}" && text.contains("${value}") => {
                Err(format!(
                    "a string could add commands of its own to `{text}`; make it the whole `payload`, or use `json`"
                ))
            }
            (Some(text), None) => template::check(text, &["name", "node", "value"]),
            (None, Some(text)) => {
                serde_json::from_str::<Json>(text)
                    .map_err(|error| format!("`{text}` is no JSON ({error}); variables go into quotes"))?;
                template::check(text, &["name", "node", "value", "text"])
            }
            (None, None) => Ok(()),
        }
    }

    /// A caller's value as one of the control's type.
    pub(crate) fn accept(&self, value: &Value, runner: &Runner) -> Result<Value, String> {
        let form = Form {
            type_: &self.type_,
            ..Form::default()
        };
        let value = form
            .read_text(&value.text)?
            .ok_or_else(|| format!("is no {}", self.type_))?;
        match value.number().filter(|_| self.type_ == "number") {
            Some(number) => self.accept_number(&value.text, number),
            _ if self.type_ == "string" => self.check_text(&value.text, runner).map(|()| value),
            _ => Ok(value),
        }
    }

    /// Writes it anew, as not every device reads `+5` or `1e2`. `number` is the double that is nearest to `text`.
    fn accept_number(&self, text: &str, number: f64) -> Result<Value, String> {
        let is_large = number.abs() >= (1_u64 << f64::MANTISSA_DIGITS) as f64;
        let exact = whole(text).filter(|_| is_large);
        let digits = |text: &str| {
            let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
            mantissa.replace(['+', '-', '.'], "").trim_matches('0').to_owned()
        };
        match (exact, self.min, self.max) {
            (_, Some(min), _) if exact.map_or(number < min, |it| it < min as i128) => Err(format!("is below {min}")),
            (.., Some(max)) if exact.map_or(number > max, |it| it > max as i128) => Err(format!("is above {max}")),
            (Some(exact), ..) => Ok(Value::new(ValueType::Number, exact)),
            _ if is_large && digits(text) != digits(&number.to_string()) => {
                Err(format!("would be rounded to {number}"))
            }
            _ => Ok(number.into()),
        }
    }

    fn check_text(&self, text: &str, runner: &Runner) -> Result<(), String> {
        let length = text.chars().count() as f64;
        // A pattern that only Python can read is left to the device.
        let matches = |text: &str, pattern: &str| {
            let found = runner.run(
                "{{ value is match(value_json) }}",
                &Variables::new(&text.into(), Some(&pattern.into())),
            );
            found.ok().flatten().map(|found| found.value == true)
        };
        let found = self.pattern.as_ref().and_then(|pattern| matches(text, pattern));
        match (self.min, self.max, &self.pattern) {
            (Some(min), ..) if length < min => Err(format!("has fewer than {min} characters")),
            (_, Some(max), _) if length > max => Err(format!("has more than {max} characters")),
            (.., Some(pattern)) if found == Some(false) => Err(format!("does not match `{pattern}`")),
            // A caller's text must not be what makes it unreadable.
            (.., Some(pattern)) if found.is_none() && matches("", pattern).is_some() => {
                Err(format!("cannot be checked against `{pattern}`"))
            }
            _ if self.choices.is_empty() || self.choices.iter().any(|choice| choice == text) => Ok(()),
            _ => Err(format!("is not one of `{}`", self.choices.join("`, `"))),
        }
    }

    /// The payload of the command for a value that is accepted.
    pub(crate) fn written(&self, thing: Bindings<'_>, value: &Value, runner: &Runner) -> Result<String, String> {
        let word = if value.text == "true" { &self.on } else { &self.off };
        let text: &str = if word.is_empty() { &value.text } else { word };
        let fill = |template: &str| template::fill(template, |variable| thing.get(variable).or(Some(text)));
        let is_literal = value.type_ != ValueType::String && word.is_empty();
        let literal = serde_json::from_str::<Json>(text).ok().filter(|_| is_literal);
        match &self.template {
            Some(template) if self.type_ == "string" && self.choices.is_empty() => {
                return with_free_text(template, text, runner);
            }
            Some(template) => return rendered(template, &literal.unwrap_or_else(|| text.into()), runner),
            None => {}
        }
        let Some(mut json) = self.json.as_ref().and_then(|json| serde_json::from_str(json).ok()) else {
            return Ok(fill(self.payload.as_deref().unwrap_or("${value}")));
        };
        replace_strings(&mut json, &|template| match &literal {
            Some(literal) if template == "${value}" => literal.clone(),
            _ => fill(template).into(),
        });
        Ok(json.to_string())
    }
}

fn rendered(template: &str, value: &Json, runner: &Runner) -> Result<String, String> {
    match runner.run(template, &Variables::new(value, None)) {
        Ok(Some(output)) if !output.text.is_empty() || value == "" => Ok(output.text),
        Ok(_) => Err("is a value for which its template makes no command".to_owned()),
        Err(problem) => Err(format!("fails in its template: {problem}")),
    }
}

/// A caller's text cannot change a command: unless it is one word, it must become all of it, or stay inside a string of JSON.
fn with_free_text(template: &str, text: &str, runner: &Runner) -> Result<String, String> {
    let render = |text: &str| rendered(template, &text.into(), runner);
    let is_word = text.chars().all(|c| c.is_alphanumeric() || "._-".contains(c));
    if is_word || render(PROBE)?.eq_ignore_ascii_case(PROBE) {
        return render(text);
    }
    let quoted = Json::from(text).to_string();
    let escaped = &quoted[1..quoted.len() - 1];
    let parsed = |command: &str| serde_json::from_str::<Json>(command).ok();
    let mut expected = parsed(&render(PROBE)?);
    expected
        .iter_mut()
        .for_each(|json| replace_strings(json, &|string| string.replace(PROBE, text).into()));
    let mut commands = [escaped, text].into_iter().flat_map(render);
    commands
        .find(|command| expected.is_some() && parsed(command) == expected)
        .ok_or_else(|| "has characters that could change the command".to_owned())
}

fn replace_strings(json: &mut Json, replace: &dyn Fn(&str) -> Json) {
    match json {
        Json::String(text) => *json = replace(text),
        Json::Array(items) => items.iter_mut().for_each(|item| replace_strings(item, replace)),
        Json::Object(members) => members.values_mut().for_each(|item| replace_strings(item, replace)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_beyond_ascii_does_not_get_around_a_pattern() {
        let control = Control {
            pattern: Some(r"\w+$".to_owned()),
            ..Control::default()
        };
        assert!(control.check_text("word", &Runner::new(0)).is_ok());
        assert!(control.check_text("é; !", &Runner::new(0)).is_err());
    }
}
