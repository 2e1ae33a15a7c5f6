//! HTML pages: tables and plots in one file that loads nothing else and runs no script.

mod plot;
mod runs;

use std::{fmt::Write as _, path::Path};

use anyhow::Context;
use serde::Deserialize;

pub use self::{
    plot::{Line, Plot},
    runs::{details, of_run, of_runs},
};

/// Rows of cells. The first row is the head.
pub type Table = Vec<Vec<String>>;

/// What a page says. All text is plain, and is escaped.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Page {
    /// The heading.
    pub title: String,
    /// From top to bottom.
    pub parts: Vec<Part>,
}

/// One part of a page.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Part {
    /// A paragraph.
    Text(String),
    /// A sentence that is marked as good news.
    Passed(String),
    /// A sentence that is marked as bad news.
    Failed(String),
    /// A heading and its table.
    Table(String, Table),
    /// Left out if it has no point.
    Plot(Plot),
}

impl Page {
    /// The whole file.
    pub fn html(&self) -> String {
        let (title, style) = (escape(&self.title), include_str!("style.css"));
        let parts: String = self.parts.iter().map(|part| part.html() + "\n").collect();
        format!(
            "<!doctype html>\n<html lang=\"en\"><meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width\">\n\
             <meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src 'unsafe-inline'\">\n\
             <title>{title}</title>\n<style>\n{style}</style>\n<main><h1>{title}</h1>\n{parts}</main></html>\n"
        )
    }

    /// Writes the file.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn write(&self, path: &Path) -> anyhow::Result<()> {
        std::fs::write(path, self.html()).with_context(|| format!("writing {}", path.display()))
    }
}

impl Part {
    fn html(&self) -> String {
        match self {
            Self::Text(text) => format!("<p>{}</p>", escape(text)),
            Self::Passed(text) => format!("<p class=\"passed\">{}</p>", escape(text)),
            Self::Failed(text) => format!("<p class=\"failed\">{}</p>", escape(text)),
            Self::Table(heading, rows) => format!("<section><h2>{}</h2>{}</section>", escape(heading), table(rows)),
            Self::Plot(plot) => plot.html().unwrap_or_default(),
        }
    }
}

fn table(rows: &Table) -> String {
    let mut html = String::from("<table>");
    for (index, row) in rows.iter().enumerate() {
        let tag = if index == 0 { "th" } else { "td" };
        html.push_str("\n<tr>");
        for cell in row {
            // Writing to a string does not fail.
            let _ = write!(html, "<{tag}>{}</{tag}>", escape(cell));
        }
        html.push_str("</tr>");
    }
    html + "</table>"
}

/// For the text of an element and for an attribute in double quotes.
fn escape(text: &str) -> String {
    let entities = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&quot;")];
    entities
        .into_iter()
        .fold(text.to_owned(), |text, (sign, entity)| text.replace(sign, entity))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_text_becomes_markup() {
        let page = r#"{"title": "<b>", "parts": [
            {"text": "<b>"}, {"passed": "<b>"}, {"failed": "<b>"}, {"table": ["<b>", [["<b>"], ["<b>"]]]},
            {"plot": {"title": "<b>", "x": "<b>", "lines": [{"name": "<b>", "points": [[1, 2]]}]}}]}"#;
        let html = serde_json::from_str::<Page>(page).expect("a page").html();
        assert!(!html.contains("<b>"), "{html}");
        assert!(html.matches("&lt;b&gt;").count() >= page.matches("<b>").count());
    }
}
