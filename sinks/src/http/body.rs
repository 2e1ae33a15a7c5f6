//! The body of a request: the text of each record, and how texts are joined.

use reqwest::header::HeaderValue;

use super::{
    influx::Points,
    instants::{Instants, Recalled},
    template::{Escape, Template},
};
use crate::{Format, Selected, Settings, lines::JsonLines, reading::Reading};

const RECORDS: u32 = 1000;

/// How one sink writes its requests.
pub(super) struct Body {
    pub(super) content_type: HeaderValue,
    pub(super) records_max: usize,
    joint: Joint,
    text: Text,
}

enum Joint {
    Lines,
    Array,
    /// A body is the text of one record.
    Document,
}

enum Text {
    Json(JsonLines),
    Template(Template),
    Influx(Box<Points>),
}

impl Body {
    /// The error is a sentence about the settings.
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let is_influx = settings.format == Some(Format::Influx);
        if !is_influx && (settings.measurement.is_some() || !settings.tags.is_empty()) {
            return Err("`measurement` and `tags` need the format influx".to_owned());
        }
        let usual = if is_influx {
            "text/plain"
        } else {
            "application/x-ndjson"
        };
        let content_type = settings.content_type.as_deref().unwrap_or(usual);
        let essence = content_type.split(';').next().unwrap_or_default().trim();
        let essence = essence.to_ascii_lowercase();
        let escape = escape_of(&essence)?;
        let text = match (&settings.template, settings.format, escape) {
            (Some(template), None, _) => Text::Template(Template::parse(template, &settings.columns, escape)?),
            (Some(_), Some(_), _) => return Err("a sink has either a `format` or a `template`".to_owned()),
            (None, Some(Format::Influx), Escape::Text) => Text::Influx(Box::new(Points::of(settings)?)),
            (None, None | Some(Format::Json), Escape::Json | Escape::Text) => Text::Json(JsonLines::of(settings)),
            (None, ..) => return Err(format!("{essence} needs a `template`")),
        };
        let records_max = match (settings.batch_records, escape) {
            (Some(0), _) => return Err("`batch_records` is at least 1".to_owned()),
            (None | Some(1), Escape::Form | Escape::Xml) => 1,
            (_, Escape::Form | Escape::Xml) => return Err(format!("a request with {essence} has one record")),
            (records, _) => records.unwrap_or(RECORDS) as usize,
        };
        let is_document = essence.ends_with("/json") || essence.ends_with("+json");
        let joint = match escape {
            Escape::Json if is_document && records_max > 1 => Joint::Array,
            Escape::Form | Escape::Xml => Joint::Document,
            _ => Joint::Lines,
        };
        Ok(Self {
            content_type: content_type.parse().map_err(|_| "`content_type` is no media type")?,
            records_max,
            joint,
            text,
        })
    }

    /// Whether the text of a record depends on the records before it.
    pub(super) fn has_memory(&self) -> bool {
        matches!(&self.text, Text::Influx(points) if points.instants.is_some())
    }

    /// Fills that memory with the records of earlier connections.
    pub(super) async fn recall(&mut self, settings: &Settings, recalled: Recalled) {
        let Text::Influx(points) = &mut self.text else { return };
        points.instants = Some(Instants::after(recalled.missing_until));
        for record in &recalled.records {
            if settings.each.is_none() || matches!(settings.select(record), Ok(Selected::Rows(..))) {
                let _ = settings.rows(record, |it| points.line(it));
            }
            tokio::task::coop::consume_budget().await;
        }
        if let Some(instants) = &mut points.instants {
            instants.dismiss_doubt();
        }
    }

    /// See [`Target::warning`](crate::Target::warning).
    pub(super) fn warning(&self) -> Option<String> {
        let Text::Influx(points) = &self.text else { return None };
        points.instants.as_ref()?.warning()
    }

    /// The text of a reading, or the reason why the reading does not fit.
    pub(super) fn text(&mut self, reading: &Reading<'_>) -> Result<String, String> {
        match &mut self.text {
            Text::Json(lines) => lines.line(reading),
            Text::Template(template) => template.fill(reading),
            Text::Influx(points) => points.line(reading),
        }
    }

    /// The body for at most `records_max` texts.
    pub(super) fn join(&self, texts: &[String]) -> String {
        match self.joint {
            Joint::Lines => texts.join("\n") + "\n",
            Joint::Array => format!("[{}]", texts.join(",")),
            Joint::Document => texts.concat(),
        }
    }
}

fn escape_of(essence: &str) -> Result<Escape, String> {
    match essence {
        "application/x-www-form-urlencoded" => Ok(Escape::Form),
        "text/plain" | "text/tab-separated-values" => Ok(Escape::Text),
        _ if essence.contains("json") => Ok(Escape::Json),
        _ if essence.ends_with("xml") => Ok(Escape::Xml),
        _ => Err(format!(
            "values cannot be escaped for {essence:?}: name JSON, JSON lines, XML, a form, text/plain or \
             text/tab-separated-values"
        )),
    }
}
