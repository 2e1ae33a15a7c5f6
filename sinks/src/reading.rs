//! Readings: what one row is made of. A record is one, or with `each` has one for every element of a list.

#[cfg(test)]
mod tests;

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
};

use chrono::DateTime;
use heronry_mqtt::Property;
use heronry_payload::{Format, Kind, Node, sparkplug};

use crate::{Column, Record, Settings, Source, Type, Value, zone::Local};

/// Elements of one list. Their numbers have five digits in an id.
const ROWS_MAX: usize = 1 << 16;

/// Bytes of the values in all rows of one record.
const BYTES_MAX: usize = 64 << 20;

/// The source of the values of one row.
pub(crate) struct Reading<'a> {
    pub(crate) record: &'a Record,
    pub(crate) element: Option<Element<'a>>,
    pub(crate) local: Local,
    /// The decoded payload. It is made once, when it is first asked for.
    root: &'a dyn Fn() -> Result<Node<'a>, String>,
    /// What pointers into the payload have given for other elements. Each search passes over the whole list.
    shared: &'a RefCell<Vec<(Source, Value)>>,
}

/// An element of an array, or a member of an object.
pub(crate) struct Element<'a> {
    pub(crate) index: usize,
    name: Option<Cow<'a, str>>,
    pub(crate) node: Node<'a>,
}

/// Whether a sink writes a record.
#[derive(Debug, PartialEq)]
pub enum Selected<'s> {
    /// It does not meet this condition.
    Unmet(&'s crate::Condition),
    /// Its list has no element that is written, or it only deletes the retained value of a topic with a format.
    Empty,
    /// It gives so many rows, of about so many bytes together.
    Rows(usize, usize),
}

impl Settings {
    /// Whether a record is written, and how much it becomes.
    ///
    /// # Errors
    /// The reason of its dead letter.
    pub fn select(&self, record: &Record) -> Result<Selected<'_>, String> {
        if record.is_deletion() {
            return Ok(Selected::Empty);
        }
        self.read(record, |whole| {
            if let Some(condition) = self.unmet_by(whole)? {
                return Ok(Selected::Unmet(condition));
            }
            let fixed = record.topic.len() + record.properties.bytes().len();
            let decoded = record.decoder.as_ref().and_then(|_| whole.root().ok());
            let payload = decoded.map_or(0, |it| it.as_json().len()).max(record.payload.len());
            if self.each.is_none() {
                return Ok(Selected::Rows(1, fixed + payload));
            }
            let rows = self.rows_of(whole, |_| Ok(()))?.len();
            let repeated = self.sources().into_iter().filter_map(|it| whole.value(&it).ok());
            let repeated = fixed + repeated.map(|value| value.to_text().len()).sum::<usize>();
            match repeated.saturating_mul(rows).saturating_add(payload) {
                _ if rows == 0 => Ok(Selected::Empty),
                bytes @ ..=BYTES_MAX => Ok(Selected::Rows(rows, bytes)),
                _ => Err(format!("its {rows} rows would have more than {BYTES_MAX} bytes")),
            }
        })
    }

    /// What `make` gives for each reading of a selected record, or the reason why one of them does not fit.
    pub(crate) fn rows<T>(
        &self,
        record: &Record,
        make: impl FnMut(&Reading<'_>) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        if record.is_deletion() {
            return Ok(Vec::new());
        }
        self.read(record, |whole| self.rows_of(whole, make))
    }

    /// What `with` gives for a record as a whole.
    pub(crate) fn read<T>(&self, record: &Record, with: impl FnOnce(&Reading<'_>) -> T) -> T {
        let (document, shared) = (OnceCell::new(), RefCell::default());
        let root = || match document.get_or_init(|| record.document()) {
            Ok(document) => Ok(document.root()),
            Err(reason) => Err(reason.clone()),
        };
        let local = Local {
            zone: self.time_zone,
            arrived: DateTime::from_timestamp_micros(record.time().cast_signed()).unwrap_or_default(),
        };
        with(&Reading {
            record,
            element: None,
            local,
            root: &root,
            shared: &shared,
        })
    }

    fn rows_of<T>(
        &self,
        whole: &Reading<'_>,
        mut make: impl FnMut(&Reading<'_>) -> Result<T, String>,
    ) -> Result<Vec<T>, String> {
        let Some(each) = &self.each else {
            return Ok(vec![make(whole)?]);
        };
        let (topic, mut rows) = (&whole.record.topic, Vec::new());
        let names_metrics = matches!(each, Source::Pointer(it) if it == "/metrics") && topic.starts_with("spBv1.0/");
        let are_metrics = names_metrics && whole.record.format() == Some(Format::Sparkplug);
        if names_metrics && !has_readings(topic) {
            return Ok(rows);
        }
        for element in whole.elements(each)? {
            let (node, index) = (element.node, element.index);
            let of_metric = |member| are_metrics.then(|| node.get(member)?.as_str())?;
            let name = of_metric("name");
            match &name {
                _ if index == ROWS_MAX => return Err(format!("{each} has more than {ROWS_MAX} elements")),
                Some(name) if sparkplug::is_protocol(name) => continue,
                // A condition about names would skip it in silence.
                None if are_metrics => return Err(nameless(node)),
                _ => {}
            }
            let reading = Reading {
                element: Some(element),
                ..*whole
            };
            let made = match (self.unmet_by(&reading), of_metric("problem")) {
                (Ok(Some(_)), None) => continue,
                (Ok(Some(unmet)), _) if unmet.source.to_string() == "each/name" => continue,
                (_, Some(problem)) => Err(problem.into_owned()),
                (unmet, None) => unmet.and_then(|_| make(&reading)),
            };
            rows.push(made.map_err(|reason| match name {
                Some(name) => format!("metric {name}: {reason}"),
                None => format!("element {index} of {each}: {reason}"),
            })?);
        }
        Ok(rows)
    }
}

impl<'a> Reading<'a> {
    /// The values of its row. A pointer or payload without a type is [`Value::Json`].
    pub(crate) fn row(&self, columns: &[Column]) -> Result<Vec<Value>, String> {
        let value = |column: &Column| {
            let kind = column.kind.unwrap_or_else(|| column.from.natural_type());
            match self.typed(&column.from, kind) {
                Ok(Value::Null) if !column.optional => Err(format!("{} is missing", column.from)),
                Err(_) if column.optional && self.value(&column.from).is_ok_and(|it| it.is_non_finite()) => {
                    Ok(Value::Null)
                }
                value => value,
            }
        };
        let named = |column: &Column| value(column).map_err(|reason| format!("column {}: {reason}", column.name));
        columns.iter().map(named).collect()
    }

    /// As [`Self::value`], with a type. The payload as bytes is what was published, whatever its format.
    pub(crate) fn typed(&self, source: &Source, kind: Type) -> Result<Value, String> {
        if (source, kind) == (&Source::Payload, Type::Bytes) {
            return Ok(Value::Bytes(self.record.payload.clone()));
        }
        let converted = self.value(source)?.convert(kind, self.local);
        converted.map_err(|reason| format!("{source} {reason}"))
    }

    /// A value, which is null if it is missing. The error says why the payload cannot be decoded.
    pub(crate) fn value(&self, source: &Source) -> Result<Value, String> {
        let (record, element) = (self.record, self.element.as_ref());
        let text = |text: Option<&str>| text.map_or(Value::Null, |text| Value::Text(text.to_owned()));
        Ok(match source {
            Source::Id => Value::Text(self.id()),
            Source::Time => Value::Time(self.local.arrived),
            Source::Topic => text(Some(&record.topic)),
            Source::Level(level) => text(record.topic.split('/').nth(level.get() - 1)),
            Source::Publisher => text(Some(&record.publisher)),
            Source::Account => text(record.publisher.split('/').next()),
            Source::Client => text(record.publisher.split_once('/').map(|(_, resource)| resource)),
            Source::Attribute(name) => text(record.attributes.as_ref().and_then(|all| Some(&**all.get(name)?))),
            Source::Payload => match record.format() {
                None => Value::Bytes(record.payload.clone()),
                Some(Format::Json) => self.root().map(|_| Value::Bytes(record.payload.clone()))?,
                Some(_) => Value::of_json(self.root()?.as_json()),
            },
            Source::Pointer(pointer) if element.is_none() => json(self.root()?.pointer(pointer)),
            Source::Pointer(pointer) => {
                let mut shared = self.shared.borrow_mut();
                if let Some((_, value)) = shared.iter().find(|(known, _)| known == source) {
                    return Ok(value.clone());
                }
                let value = json(self.root()?.pointer(pointer));
                shared.push((source.clone(), value.clone()));
                value
            }
            Source::Each(pointer) => json(element.and_then(|it| it.node.pointer(pointer))),
            Source::EachKey => element.map_or(Value::Null, |it| {
                Value::Text(it.name.as_deref().map_or_else(|| it.index.to_string(), str::to_owned))
            }),
            Source::Qos => Value::Integer(record.qos.into()),
            Source::Retain => Value::Boolean(record.retain),
            Source::ContentType | Source::Property(_) => {
                let found = record.properties.iter().find_map(|property| match (property, source) {
                    (Property::ContentType(value), Source::ContentType) => Some(value),
                    (Property::User(name, value), Source::Property(wanted)) if name.as_str() == wanted => Some(value),
                    _ => None,
                });
                text(found.as_ref().map(heronry_mqtt::Text::as_str))
            }
        })
    }

    /// That of its record, with the number of its element. It is the same whatever the conditions leave out.
    pub(crate) fn id(&self) -> String {
        match &self.element {
            Some(element) => format!("{}-{:05}", self.record.id, element.index),
            None => self.record.id.to_string(),
        }
    }

    /// The payload as the reader of its topic sees it, or why that cannot.
    pub(crate) fn root(&self) -> Result<Node<'a>, String> {
        (self.root)()
    }

    fn elements(&self, each: &Source) -> Result<impl Iterator<Item = Element<'a>> + use<'a>, String> {
        let list = match each {
            Source::Pointer(pointer) => self.root()?.pointer(pointer),
            _ => Some(self.root()?),
        };
        let list = list.filter(|it| matches!(it.kind(), Kind::Array | Kind::Object));
        let list = list.ok_or_else(|| format!("{each} is missing, or neither an array nor an object"))?;
        let members = list.members().map(|(name, node)| (Some(name), node));
        let all = members.chain(list.elements().map(|node| (None, node))).enumerate();
        Ok(all.map(|(index, (name, node))| Element { index, name, node }))
    }
}

fn json(node: Option<Node<'_>>) -> Value {
    let node = node.filter(|it| !it.is_null());
    node.map_or(Value::Null, |it| Value::of_json(it.as_json()))
}

/// Whether a topic of Sparkplug is neither that of a command, nor of a death, nor the state of a host.
fn has_readings(topic: &str) -> bool {
    match sparkplug::Topic::parse(topic) {
        Some(topic) => matches!(topic.kind, sparkplug::Kind::Birth | sparkplug::Kind::Data),
        None => !topic.starts_with("spBv1.0/STATE/"),
    }
}

fn nameless(metric: Node<'_>) -> String {
    match metric.get("alias") {
        Some(alias) => format!(
            "the stream has no birth that names the alias {}: have the edge node publish its births again",
            alias.as_json()
        ),
        None => "a metric has neither a name nor an alias".to_owned(),
    }
}
