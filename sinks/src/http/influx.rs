//! Points in the line protocol of InfluxDB: `MEASUREMENT,TAG=VALUE FIELD=VALUE NANOSECONDS`.

use std::{collections::BTreeMap, fmt::Write as _};

use heronry_payload::is_non_finite;
use serde_json::Value as Json;

use super::instants::Instants;
use crate::{Column, PlainFields, Record, Settings, Source, Type, Value, reading::Reading};

const MEASUREMENT: &str = "heronry_records";

/// The column that is the time of a point. InfluxDB allows no tag or field of this name.
const TIME: &str = "time";

/// Fields that one payload becomes at most.
const FIELDS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 256;

/// How the records of one sink become points.
pub(super) struct Points {
    measurement: String,
    columns: Vec<Column>,
    /// One for each column.
    roles: Vec<Role>,
    plain_fields: PlainFields,
    /// `None` if the times of points tell records apart, or their tags do.
    pub(super) instants: Option<Instants>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Tag,
    Field,
    Time,
}

impl Points {
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let mut columns = settings.columns.clone();
        if columns.is_empty() {
            columns.push(Column::of(Source::Topic));
        }
        let is_column = |name: &String| name != TIME && columns.iter().any(|column| column.name == *name);
        if let Some(tag) = settings.tags.iter().find(|tag| !is_column(tag)) {
            return Err(format!("the tag {tag:?} is no column of the sink"));
        }
        let is_tag = |column: &Column| match column.from {
            _ if !settings.tags.is_empty() => settings.tags.contains(&column.name),
            Source::Topic | Source::Level(_) | Source::Publisher | Source::Account | Source::Client => true,
            _ => false,
        };
        let mut roles = Vec::new();
        for column in &mut columns {
            escaped(&column.name)?;
            roles.push(if column.name == TIME {
                column.kind = Some(Type::Time);
                Role::Time
            } else if is_tag(column) {
                column.kind.get_or_insert(Type::Text);
                Role::Tag
            } else {
                Role::Field
            });
        }
        let measurement = settings.measurement.as_deref().unwrap_or(MEASUREMENT);
        if measurement.starts_with('#') || measurement.contains('=') {
            return Err("the name of a measurement has no = and does not begin with #".to_owned());
        }
        let has_own_times = columns.iter().any(|it| it.name == TIME && it.from != Source::Time);
        let has_id_tag = (columns.iter().zip(&roles)).any(|(it, role)| it.from == Source::Id && *role == Role::Tag);
        Ok(Self {
            measurement: escaped(measurement)?,
            columns,
            roles,
            plain_fields: settings.plain_fields.unwrap_or(PlainFields::Short),
            instants: ((has_own_times || settings.each.is_some()) && !has_id_tag).then(Instants::default),
        })
    }

    /// The line for a reading, or the reason why the reading does not fit.
    pub(super) fn line(&mut self, reading: &Reading<'_>) -> Result<String, String> {
        let record = reading.record;
        // Points with equal tags and times replace each other. The part tells two records of one microsecond apart.
        let mut time = i128::from(record.time()) * 1000 + i128::from(record.id.part % 1000);
        // The elements of a list share their record's time, as readings may share a device's.
        let mut own_time = reading.element.as_ref().and_then(|_| i64::try_from(time).ok());
        let (mut tags, mut fields) = (BTreeMap::new(), BTreeMap::new());
        for ((column, role), value) in self.columns.iter().zip(&self.roles).zip(reading.row(&self.columns)?) {
            match (role, value) {
                (Role::Time, Value::Time(at)) if column.from != Source::Time => {
                    let nanoseconds = at.timestamp_nanos_opt();
                    own_time = Some(nanoseconds.ok_or("the time is not between 1678 and 2261")?);
                }
                (Role::Time, _) | (_, Value::Null) => {}
                (Role::Tag, value) => _ = tags.insert(column.name.as_str(), value.to_text().into_owned()),
                (Role::Field, Value::Json(json)) if is_non_finite(json.trim_matches('"')) => {}
                (Role::Field, value) => _ = fields.insert(column.name.clone(), field(value)?),
            }
        }
        if !self.roles.contains(&Role::Field) {
            fields = self.fields_of_payload(reading)?;
        }
        if fields.is_empty() {
            return Err("the record has none of the fields".to_owned());
        }
        if !self.roles.contains(&Role::Tag) {
            // Without a tag, the points of devices with one time would replace each other.
            let name = if fields.contains_key("topic") {
                "heronry_topic"
            } else {
                "topic"
            };
            tags.insert(name, record.topic.clone());
        }
        let mut line = self.measurement.clone();
        for (name, value) in tags.iter().filter(|(_, value)| !value.is_empty()) {
            let _ = write!(line, ",{}={}", escaped(name)?, escaped(value)?);
        }
        if let Some(own) = own_time {
            let names = Vec::from_iter(fields.keys().map(String::as_str).filter(|name| *name != "id"));
            let of_element = reading.element.as_ref().map(|element| Record {
                payload: names
                    .iter()
                    .fold(element.index.to_string(), |all, name| all + "," + &fields[*name])
                    .into(),
                ..record.clone()
            });
            let claim =
                |instants: &mut Instants| instants.claim(&line, &names, own, of_element.as_ref().unwrap_or(record));
            time = self.instants.as_mut().map_or_else(|| own.into(), claim);
        }
        for (index, (name, value)) in fields.iter().enumerate() {
            let before = if index == 0 { ' ' } else { ',' };
            let _ = write!(line, "{before}{}={value}", escaped(name)?);
        }
        let _ = write!(line, " {time}");
        Ok(line)
    }

    /// The id, and all values of the payload or the element. A field has one type, so a plain value is named after that.
    fn fields_of_payload(&self, reading: &Reading<'_>) -> Result<BTreeMap<String, String>, String> {
        let (record, element) = (reading.record, reading.element.as_ref());
        let payload = match element.map_or_else(|| reading.root(), |it| Ok(it.node)) {
            Ok(node) => {
                serde_json::from_str(node.as_json()).map_err(|error| format!("the payload cannot be read: {error}"))?
            }
            Err(reason) if record.decoder.is_some() => return Err(reason),
            Err(_) => {
                Json::from(heronry_payload::text(&record.payload).map_err(|_| "the payload is neither JSON nor text")?)
            }
        };
        let (typed, short) = match payload {
            Json::Object(_) => ("", ""),
            Json::String(_) => ("plain_text", "text"),
            Json::Bool(_) => ("plain_boolean", "state"),
            Json::Array(_) => ("plain", "value"),
            _ => ("plain_number", "value"),
        };
        let name = if self.plain_fields == PlainFields::Typed {
            typed
        } else {
            short
        };
        let mut found = Vec::new();
        flatten(name.to_owned(), payload, &mut found)?;
        let mut fields = BTreeMap::from([("id".to_owned(), field(Value::Text(reading.id()))?)]);
        for (mut name, value) in found {
            while fields.contains_key(&name) || name == TIME || self.columns.iter().any(|column| column.name == name) {
                name.insert_str(0, "payload_");
            }
            fields.insert(name, field(value)?);
        }
        Ok(fields)
    }
}

/// Lists the values inside JSON, with names such as `air_t` and `cells_0`.
fn flatten(name: String, json: Json, found: &mut Vec<(String, Value)>) -> Result<(), String> {
    if name.len() > NAME_BYTES_MAX || found.len() >= FIELDS_MAX {
        return Err(format!(
            "the payload has more than {FIELDS_MAX} values, or a name of more than {NAME_BYTES_MAX} bytes"
        ));
    }
    let inner = |key: String| if name.is_empty() { key } else { format!("{name}_{key}") };
    let value = match json {
        Json::Object(members) => {
            return (members.into_iter()).try_for_each(|(key, member)| flatten(inner(key), member, found));
        }
        Json::Array(elements) => {
            let mut elements = elements.into_iter().enumerate();
            return elements.try_for_each(|(index, element)| flatten(inner(index.to_string()), element, found));
        }
        Json::Null => return Ok(()),
        // InfluxDB has no such floats, and refuses the whole point for a string in a field of floats.
        Json::String(text) if is_non_finite(&text) => return Ok(()),
        Json::Bool(truth) => Value::Boolean(truth),
        Json::Number(number) => Value::Float(number.as_f64().unwrap_or_default()),
        Json::String(text) => Value::Text(text),
    };
    found.push((name, value));
    Ok(())
}

/// The value of a field. A number of JSON is a float also when it is whole, or 21 would conflict with 21.5.
fn field(value: Value) -> Result<String, String> {
    if let Value::Integer(number) = value {
        return Ok(format!("{number}i"));
    }
    match value.unwrapped() {
        plain @ (Value::Integer(_) | Value::Float(_) | Value::Boolean(_)) => Ok(plain.to_text().into_owned()),
        other => string(&other.to_text()),
    }
}

/// A string, in which InfluxDB undoes only these two escapes. Other receivers of the protocol end a point at any line
/// end, so what follows one must not read as a point.
fn string(text: &str) -> Result<String, String> {
    if text.split_once('\n').is_some_and(|(_, rest)| rest.contains('=')) {
        return Err("the line protocol cannot have a text with = behind a line end".to_owned());
    }
    Ok(format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"")))
}

/// How many points of a request InfluxDB has dropped for their age, by its answer in version 1 or 2.
pub(super) fn expired(answer: &str) -> Option<usize> {
    let of_first = answer
        .split_once("points beyond retention policy dropped=")
        .map(|(_, rest)| rest);
    let of_second = || {
        answer
            .split_once(" points outside retention policy")?
            .0
            .rsplit(' ')
            .next()
    };
    of_first
        .or_else(of_second)?
        .split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

/// A name, or the value of a tag. The protocol has no way to write a line end there, and the versions of InfluxDB
/// disagree about a backslash before anything but a letter or a digit.
fn escaped(text: &str) -> Result<String, String> {
    let mut behind_backslashes = text.split('\\').skip(1);
    let is_ambiguous = behind_backslashes.any(|rest| !rest.starts_with(char::is_alphanumeric));
    if text.is_empty() || is_ambiguous || text.contains(char::is_control) {
        let beginning: String = text.chars().take(40).collect();
        return Err(format!(
            "the line protocol cannot have {beginning:?} as a name or a tag"
        ));
    }
    Ok(text.replace(',', r"\,").replace('=', r"\=").replace(' ', r"\ "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::record;

    fn line(columns: &str, tags: &[&str], topic: &str, payload: &str) -> Result<String, String> {
        let settings = Settings {
            columns: columns.split_whitespace().map(|text| text.parse().unwrap()).collect(),
            tags: tags.iter().map(ToString::to_string).collect(),
            measurement: Some("m".to_owned()),
            ..Settings::default()
        };
        let line = settings.read(&record(7, topic, payload), |it| Points::of(&settings)?.line(it))?;
        Ok(line.replace("0000000000000007-0000", "ID"))
    }

    #[test]
    fn a_payload_becomes_fields_without_a_mapping() {
        for (payload, fields) in [
            ("21", r#"id="ID",value=21.0"#),
            ("21\0", r#"id="ID",value=21.0"#),
            ("idle\0", r#"id="ID",text="idle""#),
            ("true", r#"id="ID",state=true"#),
            ("a\"\nb", "id=\"ID\",text=\"a\\\"\nb\""),
            (r#"{"a b":{"c":[1]},"d":null}"#, r#"a\ b_c_0=1.0,id="ID""#),
            (r#"{"t":1,"rh":"NaN"}"#, r#"id="ID",t=1.0"#),
            (r#"{"id":1,"time":2}"#, r#"id="ID",payload_id=1.0,payload_time=2.0"#),
        ] {
            let expected = format!(r"m,topic=a\,b\=c {fields} 7000");
            assert_eq!(line("", &[], "a,b=c", payload), Ok(expected));
        }
    }

    #[test]
    fn columns_are_tags_fields_and_the_time() {
        let payload = r#"{"t":21,"n":3,"rh":"NaN","room":"k","at":1798372800}"#;
        for (columns, tags, expected) in [
            ("d=topic.2 t=/t n:integer=/n", &[][..], "m,d=d1 n=3i,t=21 7000"),
            ("d=topic.2 room=/room", &["room"][..], r#"m,room=k d="d1" 7000"#),
            (
                "t=/t time=/at x:optional=/x",
                &[][..],
                "m,topic=air/d1 t=21 1798372800000000000",
            ),
            ("t=/t rh=/rh", &[][..], "m,topic=air/d1 t=21 7000"),
            ("id t=/t time=/at", &["id"][..], "m,id=ID t=21 1798372800000000000"),
            ("topic=/t", &[][..], "m,heronry_topic=air/d1 topic=21 7000"),
        ] {
            assert_eq!(line(columns, tags, "air/d1", payload).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn readings_with_equal_tags_and_times_do_not_replace_each_other() {
        let columns = ["site=topic.1", "t:optional=/t", "rh:optional=/rh", "time=/at"];
        let mut points = Points::of(&crate::testing::settings(serde_json::json!({"columns": columns}))).unwrap();
        let mut shift = |topic: &str, field: &str, value: u32| {
            let record = record(7, topic, format!(r#"{{"{field}":{value},"at":1798372800}}"#));
            let line = Settings::default().read(&record, |it| points.line(it));
            line.unwrap().rsplit(' ').next().unwrap().parse::<u64>().unwrap() - 1_798_372_800_000_000_000
        };
        // Many devices of one site, each with two readings in one second. A repeat replaces its own point.
        let mut round = || Vec::from_iter((0..4000).map(|n| shift(&format!("s/{}", n / 2), "t", n % 2)));
        let shifts = round();
        assert_eq!(round(), shifts);
        let distinct = std::collections::BTreeSet::from_iter(&shifts);
        assert_eq!((shifts[0], distinct.len()), (0, 4000));
        assert!(shifts.iter().all(|shift| *shift < 1_000_000));
        assert_eq!((shift("s/0", "rh", 1), shift("other/0", "t", 1)), (0, 0));
    }

    #[test]
    fn the_elements_of_a_list_do_not_replace_each_other() {
        let settings = crate::testing::settings(serde_json::json!({"each": "payload", "columns": ["t=each"]}));
        let mut points = Points::of(&settings).unwrap();
        let mut lines = || settings.rows(&record(7, "a", "[1,1,1]"), |it| points.line(it)).unwrap();
        let first = lines();
        assert_eq!(first[0], "heronry_records,topic=a t=1 7000");
        assert_eq!(std::collections::BTreeSet::from_iter(&first).len(), 3);
        assert_eq!(lines(), first);
    }

    #[test]
    fn what_the_protocol_cannot_say_is_refused() {
        for (topic, payload) in [
            ("a\nb", "1"),
            ("a\\", "1"),
            ("a", "x\nother t=1\n"),
            ("a\\,b", "1"),
            ("a", r#"{"x\n":1}"#),
        ] {
            let reason = line("", &[], topic, payload).unwrap_err();
            assert!(reason.starts_with("the line protocol cannot have"), "{reason}");
        }
        assert!(line("", &[], "a", &format!("[{}0]", "0,".repeat(FIELDS_MAX))).is_err());
    }
}
