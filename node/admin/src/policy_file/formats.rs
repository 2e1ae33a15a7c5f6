//! Formats in the policy file: the keys `format`, `schema` and `invalid` of `[[topics]]`.

use toml::de::DeTable;

use heronry_payload::{Definitions, Format, NO_FORMAT, TopicFormat};

use super::{Problem, Value, filter, tables, wrong};

/// The formats of a file whose entries of `[[topics]]` are otherwise checked; `None` if it has none.
pub(super) fn definitions(file: &DeTable<'_>) -> Result<Option<Definitions>, Problem> {
    let mut definitions = Definitions::default();
    for (_, table) in tables(file, "topics")? {
        definitions.topics.extend(entry(table)?);
    }
    Ok(Some(definitions).filter(|it| !it.is_empty()))
}

fn entry(table: &DeTable<'_>) -> Result<Option<TopicFormat>, Problem> {
    let [named, written, schema, invalid] = ["filter", "format", "schema", "invalid"].map(|key| table.get(key));
    let format = written.map(format).transpose()?.flatten();
    if let (None, Some(value)) = (format, schema.or(invalid)) {
        return Err(wrong(
            value,
            "`schema` and `invalid` need a `format` in the same entry, such as \"json\"",
        ));
    }
    let Some((named, written)) = named.zip(written) else {
        return Ok(None);
    };
    if format == Some(Format::Protobuf) && schema.is_none() {
        return Err(wrong(
            written,
            "the format protobuf needs a `schema`: see `heronry schema add`",
        ));
    }
    Ok(Some(TopicFormat {
        filter: filter(named)?,
        format: format.map_or(NO_FORMAT, Format::name).to_owned(),
        schema: schema.map(schema_name).transpose()?.unwrap_or_default(),
        refuses: invalid.map_or(Ok(false), refuses)?,
    }))
}

fn format(value: &Value<'_>) -> Result<Option<Format>, Problem> {
    match value.get_ref().as_str().unwrap_or_default() {
        NO_FORMAT => Ok(None),
        name => name
            .parse()
            .map(Some)
            .map_err(|known| wrong(value, format!("{known}, or {NO_FORMAT} for none"))),
    }
}

fn schema_name(value: &Value<'_>) -> Result<String, Problem> {
    let name = value
        .get_ref()
        .as_str()
        .filter(|name| !name.is_empty() && !name.contains(['{', '/']));
    name.map(str::to_owned)
        .ok_or_else(|| wrong(value, "`schema` must be the name that `heronry schema add` was given"))
}

fn refuses(value: &Value<'_>) -> Result<bool, Problem> {
    match value.get_ref().as_str() {
        Some("count") => Ok(false),
        Some("refuse") => Ok(true),
        _ => Err(wrong(value, "`invalid` must be \"count\" or \"refuse\"")),
    }
}
