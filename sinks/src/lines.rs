//! JSON lines: a reading as one object with its columns.

use std::fmt::Write as _;

use crate::{Column, Settings, Source, reading::Reading};

/// The members of the objects of one sink.
pub(crate) struct JsonLines {
    columns: Vec<Column>,
    /// The name of each column, as JSON.
    names: Vec<String>,
}

impl JsonLines {
    /// The sink's columns. Unless one of them is the id or has its name, the id comes first: receivers know a repeat by
    /// it.
    pub(crate) fn of(settings: &Settings) -> Self {
        let (mut columns, id) = (settings.columns_or_default(), Column::of(Source::Id));
        if !(columns.iter()).any(|column| column.from == id.from || column.name == id.name) {
            columns.insert(0, id);
        }
        let name = |column: &Column| serde_json::Value::from(column.name.as_str()).to_string();
        let names = columns.iter().map(name).collect();
        Self { columns, names }
    }

    /// The object for a reading, which has no line end, or the reason why the reading does not fit.
    pub(crate) fn line(&self, reading: &Reading<'_>) -> Result<String, String> {
        let mut line = String::new();
        for (name, value) in self.names.iter().zip(reading.row(&self.columns)?) {
            let before = if line.is_empty() { '{' } else { ',' };
            let _ = write!(line, "{before}{name}:{}", value.to_json());
        }
        Ok(line + "}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{record, settings};

    #[test]
    fn a_record_is_one_line_with_its_id() {
        let lines = JsonLines::of(&settings(json!({"columns": [{"name": "a\"", "from": "payload"}]})));
        for (payload, value) in [("{\"t\":\n1}", r#"{"t": 1}"#), ("1}\n{", r#""1}\n{""#)] {
            let line = format!(r#"{{"id":"0000000000000007-0000","a\"":{value}}}"#);
            assert_eq!(
                Settings::default().read(&record(7, "t", payload), |it| lines.line(it)),
                Ok(line)
            );
        }
    }
}
