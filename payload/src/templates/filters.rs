//! Filters and functions that Home Assistant adds to Jinja, or changes. A time is a text of RFC 3339, and the local zone is UTC.

use chrono::{DateTime, SecondsFormat};
use minijinja::value::{Kwargs, Rest, Serde, Tuple, ValueKind, ValueOrKwargs};
use minijinja::{Environment, Error, ErrorKind, State, Value, filters};
use regex::bytes::{Captures, RegexBuilder};

use super::bounds::{FOR_EACH, spend, weigh};
use super::{NOW, refusal};

type Arguments = Rest<ValueOrKwargs>;
type Outcome = Result<Value, Error>;

/// Bytes of a regular expression, and of the text that it searches.
const SEARCH_BYTES_MAX: usize = 1024;
/// Bytes of a compiled one.
const REGEX_BYTES_MAX: usize = 32 << 10;
/// Fuel for compiling it.
const REGEX_FUEL: usize = 1000;
/// Blanks for a level of JSON.
const INDENT_MAX: usize = 8;

pub(super) fn add(environment: &mut Environment<'_>) {
    environment.set_unknown_method_callback(method);
    environment.add_filter("float", float);
    environment.add_filter("int", int);
    environment.add_filter("bool", boolean);
    environment.add_filter("round", round);
    environment.add_filter("multiply", |value: Value, factor: f64, default: Arguments| {
        or_default(&value, number(&value).map(|it| it * factor), &default)
    });
    environment.add_filter("add", |value: Value, amount: f64, default: Arguments| {
        or_default(&value, number(&value).map(|it| it + amount), &default)
    });
    environment.add_filter("bitwise_and", |one: i64, other: i64| one & other);
    environment.add_filter("bitwise_or", |one: i64, other: i64| one | other);
    environment.add_filter("is_number", is_number);
    environment.add_test("is_number", is_number);
    environment.add_filter("is_defined", |value: Value| {
        or_default(&value, Some(value.clone()), &[])
    });
    environment.add_filter("iif", iif);
    environment.add_filter("truncate", truncate);
    environment.add_filter("to_json", |state: &State, value: Value| {
        weigh(state, &value, 0)?;
        or_default(&value, serde_json::to_string(&value).ok(), &[])
    });
    environment.add_filter("from_json", |value: Value, default: Arguments| {
        let json = value
            .as_str()
            .and_then(|text| serde_json::from_str::<serde_json::Value>(text).ok());
        or_default(&value, json.map(Serde), &default)
    });
    environment.add_filter("as_timestamp", |value: Value, default: Arguments| {
        or_default(&value, seconds(&value), &default)
    });
    for name in ["as_datetime", "timestamp_local", "timestamp_utc"] {
        environment.add_filter(name, |value: Value, default: Arguments| {
            or_default(
                &value,
                number(&value).or_else(|| seconds(&value)).and_then(time),
                &default,
            )
        });
    }
    for name in ["now", "utcnow"] {
        environment.add_function(name, |state: &State| time(number(&state.lookup(NOW)?)? / 1e6));
    }
    add_searches(environment);
    add_guards(environment);
    for name in [
        "as_datetime",
        "as_timestamp",
        "bool",
        "float",
        "iif",
        "int",
        "is_number",
        "zip",
    ] {
        environment.add_function(name, move |state: &mut State, all: Arguments| {
            state.apply_filter(name, &all.into_values())
        });
    }
    for name in ["min", "max"] {
        environment.add_function(name, move |state: &mut State, all: Arguments| match all.len() {
            1 => state.apply_filter(name, &all.into_values()),
            _ => state.apply_filter(name, &[all.into_values().into()]),
        });
    }
    // In Jinja an attribute may be an index.
    for (name, select) in [
        ("selectattr", Value::from_function(filters::selectattr)),
        ("rejectattr", Value::from_function(filters::rejectattr)),
    ] {
        environment.add_filter(name, move |state: &mut State, all: Arguments| {
            let mut all = all.into_values();
            if let Some(index) = all.get_mut(1).filter(|attribute| attribute.is_number()) {
                *index = index.to_string().into();
            }
            select.call(state, &all)
        });
    }
}

/// MiniJinja's own filters that pay too late, or too little.
fn add_guards(environment: &mut Environment<'_>) {
    for (name, filter) in [
        ("format", Value::from_function(filters::format)),
        ("map", Value::from_function(filters::map)),
        ("tojson", Value::from_function(filters::tojson)),
        ("trim", Value::from_function(filters::trim)),
    ] {
        environment.add_filter(name, move |state: &mut State, all: Arguments| -> Outcome {
            let indent = argument(&all, 1, "indent").and_then(|it| it.as_usize());
            let all = all.into_values();
            match (name, &all[..]) {
                ("format", [text, arguments @ ..]) => {
                    for _ in text.as_str().unwrap_or_default().matches('%') {
                        arguments.iter().try_for_each(|argument| weigh(state, argument, 0))?;
                    }
                }
                // Nothing has paid for the inner uses of the arguments, and `map` would recurse once for each.
                ("map", [_, inner, _, ..])
                    if inner.as_str().is_some_and(|it| it != "join" && FOR_EACH.contains(&it)) =>
                {
                    return Err(refusal(format!("`map` of `{inner}` with arguments is not offered")));
                }
                ("tojson", _) if indent > Some(INDENT_MAX) => return Err(refusal("the indent is too large")),
                ("tojson", [value, ..]) => weigh(state, value, 0)?,
                ("trim", [text, chars]) => pay_for_strip(state, text, chars)?,
                _ => {}
            }
            filter.call(state, &all)
        });
    }
}

/// Each character of the text may be compared with each of `chars`.
fn pay_for_strip(state: &State, text: &Value, chars: &Value) -> Result<(), Error> {
    spend(
        state,
        text.to_string().len().saturating_mul(chars.to_string().len()) / 64,
    )
}

fn add_searches(environment: &mut Environment<'_>) {
    for (filter, test, anchor) in [("regex_match", "match", "^"), ("regex_search", "search", "")] {
        let finds = move |state: &State, text: String, pattern: String| {
            search(state, &text, &format!("{anchor}(?:{pattern})")).map(|found| !found.is_empty())
        };
        environment.add_filter(filter, finds);
        environment.add_test(test, finds);
    }
    environment.add_filter("regex_findall", find_all);
    environment.add_filter(
        "regex_findall_index",
        |state: &State, text: String, pattern: String, index: Option<usize>| {
            let found = find_all(state, text, pattern)?
                .into_iter()
                .nth(index.unwrap_or_default());
            found.ok_or_else(|| refusal("the pattern is not found"))
        },
    );
    environment.add_filter(
        "regex_replace",
        |state: &State, text: String, pattern: String, new: String| {
            if new.contains('\\') {
                return Err(refusal("`regex_replace` knows no groups"));
            }
            let (mut bytes, found) = (text.clone().into_bytes(), search(state, &text, &pattern)?);
            spend(state, found.len() * new.len())?;
            for old in found.iter().rev().filter_map(|groups| groups.get(0)) {
                bytes.splice(old.range(), new.bytes());
            }
            Ok(String::from_utf8_lossy(&bytes).into_owned())
        },
    );
}

/// Python's methods of strings, lists and dictionaries.
fn method(state: &mut State, value: &Value, name: &str, arguments: &[Value]) -> Outcome {
    match (name, value.as_str(), arguments) {
        // Zigbee2MQTT has `dict.from_keys(pairs)`, which Python takes for `dict(pairs)`.
        ("from_keys", None, [pairs]) => {
            let pairs = pairs
                .try_iter()?
                .map(|pair| Ok((pair.get_item_by_index(0)?, pair.get_item_by_index(1)?)));
            return Ok(Value::from_pairs(pairs.collect::<Result<Vec<_>, Error>>()?));
        }
        ("strip" | "lstrip" | "rstrip", Some(_), [chars]) => pay_for_strip(state, value, chars)?,
        // It pays only afterwards for its widths, and for an argument that it repeats.
        ("format", Some(text), _) => {
            // Any number may be a width: a `}` can be a key or the fill, and need not end a field.
            for digits in text.split(|c: char| !c.is_ascii_digit()) {
                spend(state, digits.parse::<usize>().unwrap_or_default() / 64)?;
            }
            for _ in text.matches('{') {
                arguments.iter().try_for_each(|argument| weigh(state, argument, 0))?;
            }
        }
        _ => {}
    }
    minijinja_contrib::pycompat::unknown_method_callback(state, value, name, arguments)
}

/// What has been made of a value, or else the default, which is the first argument or has that name.
fn or_default(value: &Value, made: Option<impl Into<Value>>, arguments: &[ValueOrKwargs]) -> Outcome {
    if value.is_undefined() {
        return Err(ErrorKind::UndefinedError.into());
    }
    let made = made.map(Into::into).or_else(|| argument(arguments, 0, "default"));
    made.ok_or_else(|| refusal(format!("`{value}` cannot be converted")))
}

fn argument(all: &[ValueOrKwargs], at: usize, name: &str) -> Option<Value> {
    let named = || {
        all.last()
            .filter(|last| last.is_kwargs())?
            .get_attr(name)
            .ok()
            .filter(|it| !it.is_undefined())
    };
    all.get(at)
        .filter(|it| !it.is_kwargs())
        .map(|it| Value::clone(it))
        .or_else(named)
}

fn number(value: &Value) -> Option<f64> {
    match value.kind() {
        ValueKind::Bool => Some(value.is_true().into()),
        ValueKind::Number | ValueKind::String => value.to_string().trim().parse().ok(),
        _ => None,
    }
}

fn whole(number: f64) -> Option<i128> {
    (number.abs() < 1e38).then_some(number as i128)
}

fn is_number(value: Value) -> bool {
    number(&value).is_some_and(f64::is_finite)
}

fn float(value: Value, default: Arguments) -> Outcome {
    or_default(&value, number(&value), &default)
}

fn int(value: Value, arguments: Arguments) -> Outcome {
    let base = argument(&arguments, 1, "base").filter(|_| value.as_str().is_some());
    let (base, prefix) = match base.map_or(Some(10), |base| base.as_usize()) {
        Some(2) => (2, "0b"),
        Some(8) => (8, "0o"),
        Some(10) => (10, ""),
        Some(16) => (16, "0x"),
        _ => return Err(refusal("the base is not 2, 8, 10 or 16")),
    };
    let text = value.to_string().trim().to_ascii_lowercase();
    let exact = i128::from_str_radix(text.strip_prefix(prefix).unwrap_or(&text), base).ok();
    or_default(&value, exact.or_else(|| whole(number(&value)?)), &arguments)
}

fn boolean(value: Value, default: Arguments) -> Outcome {
    let flag = match value.to_string().trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" | "enable" => Some(true),
        "0" | "false" | "no" | "off" | "disable" => Some(false),
        _ => value.is_number().then(|| value.is_true()),
    };
    or_default(&value, flag, &default)
}

/// It also takes a text, and makes an integer without a precision.
fn round(value: Value, arguments: Arguments) -> Outcome {
    let Some(exact) = number(&value) else {
        return or_default(&value, argument(&arguments, 2, "default"), &[]);
    };
    let precision = argument(&arguments, 0, "precision").map_or(Ok(0), i32::try_from)?;
    let rounded = match argument(&arguments, 1, "method").as_ref().and_then(Value::as_str) {
        Some("half") => ((exact * 2.0).round_ties_even() / 2.0).into(),
        method => filters::round(
            exact.into(),
            Some(precision),
            method,
            Kwargs::from_iter::<[(&str, Value); 0]>([]),
        )?,
    };
    match precision {
        0 => or_default(&value, number(&rounded).and_then(whole), &[]),
        _ => Ok(rounded),
    }
}

fn iif(value: Value, arguments: Arguments) -> Value {
    let (at, name) = if value.is_true() {
        (0, "if_true")
    } else {
        (1, "if_false")
    };
    let chosen = argument(&arguments, 2, "if_none").filter(|_| value.is_none());
    chosen
        .or_else(|| argument(&arguments, at, name))
        .unwrap_or_else(|| value.is_true().into())
}

fn truncate(
    text: String,
    length: Option<usize>,
    cuts_words: Option<bool>,
    end: Option<String>,
    leeway: Option<usize>,
) -> String {
    let (length, end) = (length.unwrap_or(255), end.as_deref().unwrap_or("..."));
    if text.chars().count() <= length.saturating_add(leeway.unwrap_or(5)) {
        return text;
    }
    let kept = String::from_iter(text.chars().take(length.saturating_sub(end.chars().count())));
    let words = kept.rsplit_once(' ').filter(|_| cuts_words != Some(true));
    [words.map_or(&*kept, |(words, _)| words), end].concat()
}

fn seconds(time: &Value) -> Option<f64> {
    Some(DateTime::parse_from_rfc3339(time.as_str()?).ok()?.timestamp_micros() as f64 / 1e6)
}

fn time(seconds: f64) -> Option<String> {
    let time = DateTime::from_timestamp_micros(whole((seconds * 1e6).round())?.try_into().ok()?)?;
    Some(time.to_rfc3339_opts(SecondsFormat::AutoSi, false))
}

fn search<'t>(state: &State, text: &'t str, pattern: &str) -> Result<Vec<Captures<'t>>, Error> {
    if text.len().max(pattern.len()) > SEARCH_BYTES_MAX {
        return Err(refusal(format!(
            "a pattern or its text has more than {SEARCH_BYTES_MAX} bytes"
        )));
    }
    spend(state, REGEX_FUEL + text.len())?;
    // Classes of Unicode are large, and folding their case is slow.
    let is_unicode = !text.is_ascii() || !pattern.is_ascii();
    let flags = pattern
        .split("(?")
        .skip(1)
        .flat_map(|rest| rest.chars().take_while(char::is_ascii_alphabetic));
    let is_slow = flags.into_iter().any(|flag| flag == 'u' || (flag == 'i' && is_unicode));
    let regex = (!is_slow).then(|| {
        RegexBuilder::new(pattern)
            .unicode(is_unicode)
            .size_limit(REGEX_BYTES_MAX)
            .nest_limit(32)
            .build()
    });
    let regex = regex
        .and_then(Result::ok)
        .ok_or_else(|| refusal(format!("the pattern `{pattern}` is malformed or too large")))?;
    let found = regex.captures_iter(text.as_bytes());
    found
        .map(|groups| spend(state, text.len() + groups.len()).map(|()| groups))
        .collect()
}

/// As Python's `re.findall`.
fn find_all(state: &State, text: String, pattern: String) -> Result<Vec<Value>, Error> {
    let found = search(state, &text, &pattern)?.into_iter().map(|groups| {
        let group = |at| {
            Value::from(&*String::from_utf8_lossy(
                groups.get(at).map_or(&[][..], |it| it.as_bytes()),
            ))
        };
        match groups.len() {
            count @ (1 | 2) => group(count - 1),
            count => Tuple::from(Vec::from_iter((1..count).map(group))).into(),
        }
    });
    Ok(found.collect())
}
