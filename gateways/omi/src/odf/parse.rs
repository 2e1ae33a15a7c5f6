//! Parsing of O-DF in any dialect.

use heronry_gateway::Error;
use heronry_xmpp::xml::Element;

use super::{Attributes, Details, Entry, Label, Path, Tree, Value};
use crate::{
    syntax::{attribute, bad_request, named, only},
    time::Time,
};

/// Its attributes instruct a validator and are no data.
const XSI: &str = "http://www.w3.org/2001/XMLSchema-instance";

/// Names or descriptions of one Object or InfoItem.
const LABELS_MAX: usize = 64;

impl Tree {
    /// Parses an `Objects` element. Repeated Objects and InfoItems are merged.
    pub(crate) fn parse(objects: &Element) -> Result<Self, Error> {
        only(objects, &["Object"])?;
        let mut tree = Self::default();
        for object in objects.children() {
            tree.add_object(&Path::default(), object)?;
        }
        Ok(tree)
    }

    fn add_object(&mut self, parent: &Path, object: &Element) -> Result<(), Error> {
        only(object, &["id", "description", "InfoItem", "Object"])?;
        let mut details = details(object, &["id"], &[])?;
        let id = details.names.first().filter(|id| !id.text.is_empty());
        let path = parent.object(&id.ok_or_else(|| bad_request("<Object> needs an <id>"))?.text);
        if matches!(&details.names[..], [id] if id.attributes.is_empty()) {
            details.names.clear();
        }
        self.add(
            path.clone(),
            Entry {
                details,
                values: Vec::new(),
            },
        )?;
        for item in named(object, &["InfoItem"]) {
            let (name, entry) = info_item(item)?;
            self.add(path.item(&name), entry)?;
        }
        named(object, &["Object"]).try_for_each(|child| self.add_object(&path, child))
    }

    fn add(&mut self, path: Path, entry: Entry) -> Result<(), Error> {
        if path.depth() > Path::DEPTH_MAX || path.as_str().len() > Path::BYTES_MAX {
            let (levels, bytes) = (Path::DEPTH_MAX, Path::BYTES_MAX);
            return Err(bad_request(format!(
                "a path has more than {levels} levels or {bytes} bytes"
            )));
        }
        let merged = self.0.entry(path).or_default();
        merged.merge(entry);
        match merged.details.descriptions.len().max(merged.details.names.len()) {
            ..=LABELS_MAX => Ok(()),
            _ => Err(bad_request(format!(
                "a path has more than {LABELS_MAX} names or descriptions"
            ))),
        }
    }
}

impl Value {
    pub(crate) fn parse(value: &Element) -> Result<Self, Error> {
        only(value, &["Objects"])?;
        let objects = value.children().next().map(Tree::parse).transpose()?;
        let unix_time = attribute(value, "unixTime", "seconds since 1970", Time::parse_unix)?;
        let time = match (unix_time, attribute(value, "dateTime", "an xs:dateTime", Time::parse)?) {
            // They agree, and one may lack the fraction.
            (Some(one), Some(other)) if one.whole_seconds() == other.whole_seconds() => Some(one.max(other)),
            (unix_time, date_time) => unix_time.or(date_time),
        };
        Ok(Self {
            text: if objects.is_some() { String::new() } else { value.text() },
            objects,
            type_: value.attr("type").map(str::to_owned),
            time,
            attributes: attributes(value, &["type", "unixTime", "dateTime"]),
        })
    }
}

fn info_item(item: &Element) -> Result<(String, Entry), Error> {
    only(item, &["name", "altname", "description", "MetaData", "value"])?;
    let name = item.attr("name").map(str::trim).filter(|name| !name.is_empty());
    let name = name.ok_or_else(|| bad_request("<InfoItem> needs the attribute name"))?;
    let mut details = details(item, &["name", "altname"], &["name"])?;
    for metadata in named(item, &["MetaData"]) {
        only(metadata, &["InfoItem"])?;
        let items: Vec<_> = metadata.children().map(info_item).collect::<Result<_, _>>()?;
        details.metadata.get_or_insert_default().extend(items);
    }
    let values = named(item, &["value"]).map(Value::parse).collect::<Result<_, _>>()?;
    Ok((name.to_owned(), Entry { details, values }))
}

fn details(element: &Element, name_elements: &[&str], known_attributes: &[&str]) -> Result<Details, Error> {
    Ok(Details {
        attributes: attributes(element, known_attributes),
        names: named(element, name_elements).map(label).collect::<Result<_, _>>()?,
        descriptions: named(element, &["description"]).map(label).collect::<Result<_, _>>()?,
        metadata: None,
    })
}

fn label(element: &Element) -> Result<Label, Error> {
    let mut attributes = attributes(element, &[]);
    for name in ["startDate", "endDate"] {
        if let Some(time) = attribute(element, name, "an xs:dateTime", Time::parse)? {
            attributes.insert((String::new(), name.to_owned()), time.date_time());
        }
    }
    Ok(Label {
        text: element.text().trim().to_owned(),
        attributes,
    })
}

fn attributes(element: &Element, known: &[&str]) -> Attributes {
    element
        .attrs()
        .filter(|found| found.ns() != XSI && !(found.ns().is_empty() && known.contains(&found.name())))
        .map(|found| {
            (
                (found.ns().to_owned(), found.name().to_owned()),
                found.value().to_owned(),
            )
        })
        .collect()
}
