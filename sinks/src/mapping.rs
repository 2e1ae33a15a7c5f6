//! The mapping: columns, and the pieces of a record that a sink reads.

use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};

use crate::{Format, Record, Settings, Source, Type, Value};

/// One value of each row. A flag writes it as `NAME[:TYPE][:optional]=FROM`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SinkColumn")]
pub struct Column {
    /// Its name in the target.
    pub name: String,
    /// The piece of the record: a JSON pointer such as `/temperature`, a level such as `topic.2`, `id`, `time`, `topic`,
    /// `publisher`, `account`, `client`, `payload`, `qos`, `retain`, `content_type`, `property.NAME`, `attribute.NAME`,
    /// `each`, `each/POINTER` or `each.key`.
    pub from: Source,
    /// The type [default: that of the table's column, or else of the piece].
    #[serde(rename = "type", default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<Type>,
    /// A record that lacks the piece gets null, and is no dead letter.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

/// The values of a record, one for each column, as a sink without `each` and `time_zone` has them.
///
/// # Errors
/// The reason why the record does not fit, as a sentence.
pub fn row(columns: &[Column], record: &Record) -> Result<Vec<Value>, String> {
    Settings::default().read(record, |reading| reading.row(columns))
}

/// Reads columns, each of which is an object or the text of its flag.
pub(crate) fn columns<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Column>, D::Error> {
    let column = |written: serde_json::Value| match written.as_str() {
        Some(text) => text.parse::<Column>().map_err(D::Error::custom),
        None => serde_json::from_value(written).map_err(D::Error::custom),
    };
    Vec::<serde_json::Value>::deserialize(from)?
        .into_iter()
        .map(column)
        .collect()
}

impl Settings {
    /// The sink's columns, or else `id`, `time`, `topic`, `publisher` and `payload`, which every record fits. With `each`,
    /// `payload` has the element.
    pub fn columns_or_default(&self) -> Vec<Column> {
        if !self.columns.is_empty() {
            return self.columns.clone();
        }
        let sources = [
            Source::Id,
            Source::Time,
            Source::Topic,
            Source::Publisher,
            Source::Payload,
        ];
        let mut columns = sources.map(Column::of);
        if let (Some(_), [.., payload]) = (&self.each, &mut columns) {
            payload.from = Source::Each(String::new());
        }
        columns.into()
    }

    /// Whether the sink may look into payloads, and does not only pass them on.
    pub fn reads_payloads(&self) -> bool {
        let passes_on = ["kafka", "mqtt"].iter().any(|it| self.scheme().starts_with(it));
        self.each.is_some()
            || self.format == Some(Format::Influx)
            || (self.columns.is_empty() && !passes_on)
            || self.sources().iter().any(Source::is_of_payload)
    }

    /// Whether it needs the attributes of accounts.
    pub fn reads_attributes(&self) -> bool {
        self.sources().iter().any(|it| matches!(it, Source::Attribute(_)))
    }

    /// The pieces that its columns, conditions, key and template name.
    pub(crate) fn sources(&self) -> Vec<Source> {
        let places = self.template.iter().flat_map(|text| text.split("{{").skip(1));
        let names = places.filter_map(|rest| Some(rest.split_once("}}")?.0.trim()));
        let placed = names.filter_map(|name| match self.columns.iter().find(|it| it.name == name) {
            Some(column) => Some(column.from.clone()),
            None => name.parse().ok(),
        });
        let columns = self.columns.iter().map(|it| &it.from);
        let named = columns.chain(self.conditions.iter().map(|it| &it.source));
        named.chain(&self.key).cloned().chain(placed).collect()
    }
}

impl Column {
    /// The column that is named like its source.
    pub(crate) fn of(from: Source) -> Self {
        Self {
            name: from.to_string(),
            from,
            kind: None,
            optional: false,
        }
    }
}

impl FromStr for Column {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let Some((left, from)) = text.split_once('=') else {
            let source = text.parse().ok().filter(|_| !text.contains(['/', '.']));
            let wrong =
                || format!("`{text}` is no column: write NAME:TYPE=FROM, such as temperature:float=/temperature");
            return source.map(Self::of).ok_or_else(wrong);
        };
        let mut words = left.split(':').map(str::trim);
        let mut column = Self::of(from.trim().parse()?);
        words.next().unwrap_or_default().clone_into(&mut column.name);
        for word in words {
            match word {
                "optional" => column.optional = true,
                kind => column.kind = Some(kind.parse()?),
            }
        }
        Ok(column)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    fn mapped(columns: &str, payload: &str) -> Result<String, String> {
        let columns: Result<Vec<Column>, _> = columns.split(' ').map(str::parse).collect();
        let values = row(&columns?, &record(7, "devices/d1/air", payload))?;
        Ok(values.iter().map(Value::to_json).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn columns_come_from_levels_pointers_and_fields() {
        let columns = "id device=topic.2 t:float=/air/t rh:integer:optional=/air/rh client air=/air";
        let row = r#""0000000000000007-0000" "d1" 21.0 null "c1" {"t":21}"#;
        assert_eq!(mapped(columns, r#"{"air":{"t":21}}"#).unwrap(), row);
        assert_eq!(mapped("t:float=payload", "21.5\r\n").unwrap(), "21.5");
    }

    #[test]
    fn settings_take_a_column_as_its_flag_does() {
        let both = serde_json::json!({"columns": ["t:float=/t", {"name": "t", "type": "float", "from": "/t"}]});
        let columns = crate::testing::settings(both).columns;
        assert_eq!(columns[0], columns[1]);
    }

    #[test]
    fn a_record_that_does_not_fit_has_a_reason() {
        for (column, payload, reason) in [
            ("t=/t", "{}", "column t: /t is missing"),
            ("t:optional=/t", "on", "column t: the payload is not JSON"),
            ("t=topic.4", "", "column t: topic.4 is missing"),
            (
                "t:float=/0",
                r#"["hot"]"#,
                r#"column t: /0 is "hot", which is no float"#,
            ),
        ] {
            assert_eq!(mapped(column, payload).unwrap_err(), reason);
        }
        for column in ["t", "/t", "t=topic.0", "t:real=/t", "t=/~"] {
            assert!(column.parse::<Column>().is_err(), "{column}");
        }
    }
}
