//! Templates: text with placeholders, whose values are escaped for the content type.

use std::{borrow::Cow, fmt::Write as _};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::IgnoredAny;

use crate::{Column, Source, Value, reading::Reading};

const TEMPLATE_BYTES_MAX: usize = 16 << 10;
const PLACEHOLDERS_MAX: usize = 64;

/// How a value is written at its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Escape {
    /// As a value of JSON.
    Json,
    /// As characters of a JSON string.
    JsonString,
    /// As a name or a value of `application/x-www-form-urlencoded`.
    Form,
    /// As XML's character data, or inside an attribute's quotes.
    Xml,
    /// As a field of tab-separated text, with backslashes.
    Text,
}

/// The text for each record.
pub(super) struct Template {
    /// One for each placeholder.
    columns: Vec<Column>,
    /// For each placeholder, the text before it and the way in which it is filled.
    places: Vec<(String, Escape)>,
    end: String,
}

impl Template {
    /// Reads a template, in which `{{NAME}}` is one of the columns or else a piece of the record.
    pub(super) fn parse(text: &str, named: &[Column], mut escape: Escape) -> Result<Self, String> {
        if text.trim().is_empty() || text.len() > TEMPLATE_BYTES_MAX || text.matches("{{").count() > PLACEHOLDERS_MAX {
            return Err(format!(
                "a template has 1 to {TEMPLATE_BYTES_MAX} bytes and at most {PLACEHOLDERS_MAX} placeholders"
            ));
        }
        let is_json = escape == Escape::Json;
        let mut rest = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        let (mut columns, mut places) = (Vec::new(), Vec::new());
        while let Some((before, after)) = rest.split_once("{{") {
            let (name, after) = after.split_once("}}").ok_or("the template has a {{ without its }}")?;
            columns.push(match named.iter().find(|column| column.name == name.trim()) {
                Some(column) => column.clone(),
                None => Column::of(name.trim().parse::<Source>()?),
            });
            escape = escape.after(before);
            places.push((before.to_owned(), escape));
            rest = after;
        }
        let end = rest.to_owned();
        let template = Self { columns, places, end };
        if is_json && !template.makes_json() {
            return Err("the template makes no JSON: mend it, or name another `content_type`".to_owned());
        }
        Ok(template)
    }

    /// The text for a reading, or the reason why the reading does not fit.
    pub(super) fn fill(&self, reading: &Reading<'_>) -> Result<String, String> {
        let mut text = String::new();
        for ((before, escape), value) in self.places.iter().zip(reading.row(&self.columns)?) {
            text.push_str(before);
            escape.write(value, &mut text)?;
        }
        Ok(text + &self.end)
    }

    /// Whether any values make JSON of it. The samples can continue neither a number nor an escape.
    fn makes_json(&self) -> bool {
        let sample = |escape| if escape == Escape::Json { "null" } else { "x" };
        let pieces = self.places.iter().flat_map(|(text, escape)| [&**text, sample(*escape)]);
        let text = pieces.collect::<String>() + &self.end;
        let mut values = serde_json::Deserializer::from_str(&text).into_iter::<IgnoredAny>();
        values.all(|value| value.is_ok())
    }
}

impl Escape {
    /// The way behind a piece of the template, which may open or close a string of JSON.
    fn after(mut self, text: &str) -> Self {
        let mut bytes = text.bytes();
        while let Some(byte) = bytes.next() {
            match (self, byte) {
                (Self::Json, b'"') => self = Self::JsonString,
                (Self::JsonString, b'"') => self = Self::Json,
                (Self::JsonString, b'\\') => _ = bytes.next(),
                _ => {}
            }
        }
        self
    }

    fn write(self, value: Value, out: &mut String) -> Result<(), String> {
        let is_string = matches!(&value, Value::Json(json) if json.starts_with('"'));
        let value = if is_string { value.unwrapped() } else { value };
        let text = match self {
            Self::Json => value.to_json(),
            _ => value.to_text(),
        };
        match self {
            Self::Json => out.push_str(&text),
            Self::JsonString => {
                let quoted = serde_json::Value::from(text).to_string();
                out.push_str(&quoted[1..quoted.len() - 1]);
            }
            Self::Form => out.extend(utf8_percent_encode(&text, NON_ALPHANUMERIC)),
            Self::Xml => write_xml(&text, out)?,
            Self::Text => out.push_str(&backslashed(&text)),
        }
        Ok(())
    }
}

/// A text with a backslash before each backslash and double quote, and with `\t`, `\n` and `\r` for those characters.
fn backslashed(text: &str) -> Cow<'_, str> {
    let escapes = [
        ('\\', r"\\"),
        ('"', r#"\""#),
        ('\t', r"\t"),
        ('\n', r"\n"),
        ('\r', r"\r"),
    ];
    let needed = escapes.into_iter().filter(|(plain, _)| text.contains(*plain));
    needed.fold(text.into(), |text, (plain, escape)| text.replace(plain, escape).into())
}

fn write_xml(text: &str, out: &mut String) -> Result<(), String> {
    for c in text.chars() {
        match c {
            '<' | '>' | '&' | '"' | '\'' | '\t' | '\n' | '\r' => _ = write!(out, "&#{};", u32::from(c)),
            // XML 1.0 §2.2.
            ..' ' | '\u{fffe}' | '\u{ffff}' => return Err(format!("a value has {c:?}, which XML cannot carry")),
            _ => out.push(c),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    fn filled(template: &str, escape: Escape, payload: &str) -> Result<String, String> {
        let columns = ["rh:integer:optional=/rh".parse().unwrap()];
        let template = Template::parse(template, &columns, escape)?;
        crate::Settings::default().read(&record(7, "air/d1", payload), |it| template.fill(it))
    }

    #[test]
    fn a_value_cannot_leave_its_place() {
        let payload = "a\"<&\\\n{{id}}";
        for (escape, template, text) in [
            (Escape::Json, r#"{"p":{{payload}}}"#, r#"{"p":"a\"<&\\\n{{id}}"}"#),
            (Escape::Json, r#""\" {{ payload }}""#, r#""\" a\"<&\\\n{{id}}""#),
            (Escape::Form, "p={{payload}}", "p=a%22%3C%26%5C%0A%7B%7Bid%7D%7D"),
            (
                Escape::Xml,
                "<p>{{payload}}</p>",
                r"<p>a&#34;&#60;&#38;\&#10;{{id}}</p>",
            ),
            (Escape::Text, "{{topic.2}} {{payload}}\r\n", r#"d1 a\"<&\\\n{{id}}"#),
        ] {
            assert_eq!(filled(template, escape, payload).as_deref(), Ok(text));
        }
    }

    #[test]
    fn json_keeps_its_types_outside_of_strings() {
        let text = filled(r#"[{{/t}},"{{/t}}",{{rh}},{{payload}}]"#, Escape::Json, r#"{"t":1.50}"#);
        assert_eq!(text.as_deref(), Ok(r#"[1.50,"1.50",null,{"t":1.50}]"#));
    }

    #[test]
    fn mistakes_are_named() {
        for (escape, template, payload, words) in [
            (Escape::Json, "{{topic", "", "without its }}"),
            (Escape::Json, "{{topik}}", "", "`topik` is no piece"),
            (Escape::Json, "t={{/t}}", "", "makes no JSON"),
            (Escape::Json, r#""\{{payload}}""#, "", "makes no JSON"),
            (Escape::Json, "{{/t}}", "{}", "/t is missing"),
            (Escape::Xml, "{{payload}}", "\u{1}", "XML cannot carry"),
        ] {
            let sentence = filled(template, escape, payload).unwrap_err();
            assert!(sentence.contains(words), "{sentence}");
        }
    }
}
